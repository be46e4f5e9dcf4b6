"""A Compose file for Redis in which only the name of the image has changed. In each cell of the table, a held lock
stays held through the swap and through `kill -9`, or the start is refused with the remedy."""

import os
import re
import shutil
from dataclasses import dataclass, field, replace

import pytest
import redis
from deploy.containers import Container, Machine
from deploy.images import Builder
from lib.waiting import LIMIT_S, wait_until

PASSWORD = "password-of-the-test"
CONFIG = "/redis/config/redis.conf"
ELSEWHERE = "/redis/data"
REDIS_USER = (999, 999)
# Debian's redis-check-rdb is redis-server under another name.
ENTRY_POINT_OF_REDIS = """#!/bin/bash
umask 077
[ "$1" != redis-server ] || shift
exec -a redis-server redis-check-rdb "$@" $REDIS_ARGS $VALKEY_EXTRA_FLAGS --protected-mode no
"""
BUS = "--cluster-enabled yes --cluster-config-file nodes.conf --cluster-node-timeout 5000 --appendonly yes"


@dataclass(frozen=True)
class Service:
    """`outcomes` has a letter for each of VOLUMES: the server starts (S), or it starts as the user that its refusal
    names (U), or it is refused, and the message names `cluster-nodes` (C). Its volume is at `target`."""

    outcomes: str
    command: str = ""
    config: str = ""
    environment: dict = field(default_factory=dict)
    target: str = "/data"
    working_dir: str = "/data"
    password: str | None = None


SERVICES = {
    "no command": Service("SUUUSU"),
    "journal": Service("SUUUSU", "redis-server --appendonly yes"),
    "dump": Service("SUUUSU", "redis-server --save 60 1 --appendonly no"),
    "password": Service("SUUUSU", f"redis-server --requirepass {PASSWORD}", password=PASSWORD),
    "stock config": Service("SUUUSU", f"redis-server {CONFIG}", "dir ./\nappendonly no"),
    "dir in config": Service("UUUUSS", f"redis-server {CONFIG}", f"dir {ELSEWHERE}\nappendonly yes", target=ELSEWHERE),
    "dir in config, dump": Service("UUUUSS", f"{CONFIG} --appendonly no", f"dir {ELSEWHERE}", target=ELSEWHERE),
    "dir as option": Service("UUUUUU", f"redis-server --dir {ELSEWHERE}", target=ELSEWHERE),
    "working_dir": Service("UUUUSS", target=ELSEWHERE, working_dir=ELSEWHERE),
    "REDIS_ARGS": Service("SUUUSU", environment={"REDIS_ARGS": f"--requirepass {PASSWORD}"}, password=PASSWORD),
    "VALKEY_EXTRA_FLAGS": Service("UUUUSS", target=ELSEWHERE, password=PASSWORD,
                                  environment={"VALKEY_EXTRA_FLAGS": f"--requirepass {PASSWORD} --dir {ELSEWHERE}"}),
    "cluster-enabled": Service("SUUUSU", "redis-server --cluster-enabled yes"),
    "Redis Cluster": Service("CCCCCC", f"redis-server {BUS}"),
    "misspelt nodes": Service("CCCCCC", environment={"HOLDFAST_CLUSTER_NODE": "a,b,c"}),
    "replica": Service("CCCCCC", "redis-server --replicaof 127.0.0.1 6380"),
    "Sentinel": Service("CCCCCC", f"redis-sentinel {CONFIG}", "sentinel monitor mymaster 127.0.0.1 6380 2"),
}


class Cell:
    """One service and its folders. Without a mount at /data, Compose keeps an anonymous volume there."""

    def __init__(self, machine, old_image, service):
        self.machine, self.old_image, self.service = machine, old_image, service
        self.image = replace(machine.image, directory=service.working_dir)
        self.folder, self.files, self.held = machine.new_folder(), machine.new_folder(), []
        (self.files / "redis.conf").write_text(service.config)
        self.volumes = {"/data": self.image.fill_volume(machine.new_folder()), service.target: self.folder}

    def run(self, image, service=None, mounts=(), **variables):
        service = service or self.service
        mounts = [*mounts, (self.files, os.path.dirname(CONFIG), True),
                  *((folder, target, False) for target, folder in self.volumes.items())]
        environment = {"HOLDFAST_PROTECTED_MODE": "no", **service.environment, **variables}
        container = Container(self.machine, environment, mounts, service.command.split(), image=image)
        wait_until("it starts or ends", lambda: "Ready to accept" in container.log() or not container.runs())
        return container

    def take_lock(self, container, password):
        """Also checks that the earlier locks are held."""
        assert container.runs(), container.log()
        client = redis.Redis(container.address, password=password)
        assert not any(client.set(key, "second", nx=True, ex=600) for key in self.held), container.log()
        self.held.append(f"lock:{len(self.held)}")
        assert client.set(self.held[-1], "first", nx=True, ex=600)
        # Only a journal keeps a lock through a crash.
        if "--appendonly no" in self.service.command:
            client.save()

    def earlier_service(self):
        """A replica and a Sentinel take no locks, so a plain server leaves their data."""
        return Service("") if re.search("replicaof|sentinel", self.service.command) else self.service

    def named_volume(self):
        self.image.fill_volume(self.folder, self.service.target)

    def folder_of_root(self):
        """As Docker creates it."""

    def data_of_redis(self):
        os.chown(self.folder, REDIS_USER[0], 0)
        self.run_redis()

    def data_of_redis_in_open_folder(self):
        self.folder.chmod(0o777)
        self.run_redis()

    def data_of_0_11(self):
        self.named_volume()
        self.run_0_11()

    def data_of_both(self):
        """0.11.0 has ignored the data of Redis, unless they were in /data."""
        self.data_of_redis()
        if self.service.target != "/data" and "--dir" not in self.service.command:
            self.held.clear()
        self.run_0_11()

    def run_redis(self):
        script = self.machine.new_folder() / "entrypoint"
        script.write_text(ENTRY_POINT_OF_REDIS)
        script.chmod(0o755)
        mounts = [(script, "/usr/local/bin/docker-entrypoint.sh", True)]
        container = self.run(replace(self.image, user=REDIS_USER), self.earlier_service(), mounts)

        client = redis.Redis(container.address, password=self.service.password)
        if client.info("cluster")["cluster_enabled"]:
            client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
            wait_until("its cluster is up", lambda: client.cluster("info")["cluster_state"] == "ok")
        self.take_lock(container, self.service.password)
        container.stop(LIMIT_S)

    def run_0_11(self):
        """That image had HOLDFAST_DIR, and did not read the variables of other images."""
        ignored = dict.fromkeys(["REDIS_ARGS", "VALKEY_EXTRA_FLAGS", "HOLDFAST_CLUSTER_NODE"], "")
        # Its operator has chosen a user who can write there.
        owner = self.folder.stat()
        uses_folder = self.service.target == "/data" or "--dir" in self.service.command
        user = (owner.st_uid, owner.st_gid) if uses_folder else self.old_image.user
        image = replace(self.old_image, directory=self.service.working_dir, user=user)
        service = replace(self.earlier_service(), command=self.earlier_service().command.replace(BUS, ""))
        container = self.run(image, service, HOLDFAST_DIR="/data", **ignored)
        self.take_lock(container, self.service.password if "--requirepass" in service.command else None)
        container.stop(LIMIT_S)

    def swap(self):
        """Returns the letter of the outcome."""
        container = self.run(self.image)
        if not container.runs() and re.search("`cluster-nodes`|_CLUSTER_NODES", container.log().splitlines()[-1]):
            assert container.process.returncode == 1
            return "C"

        image = self.image
        if not container.runs():
            owner = re.search(r'add the line `user: "(\d+):(\d+)"`', container.log())
            assert owner, container.log()
            image = replace(image, user=tuple(map(int, owner.groups())))
            container = self.run(image)
        self.take_lock(container, self.service.password)
        if self.service.password:
            with pytest.raises(redis.AuthenticationError):
                redis.Redis(container.address, retry=None).ping()

        # A server that had no data in /data must survive `docker compose down`, which abandons an anonymous volume.
        container.remove()
        if self.service.target != "/data" and "The server uses /data instead" not in container.log():
            self.volumes["/data"] = image.fill_volume(self.machine.new_folder())
        self.take_lock(self.run(image), self.service.password)
        return "S" if image is self.image else "U"


VOLUMES = [Cell.named_volume, Cell.folder_of_root, Cell.data_of_redis, Cell.data_of_redis_in_open_folder,
           Cell.data_of_0_11, Cell.data_of_both]


@pytest.fixture(scope="module")
def old_image():
    return Builder().build_last_release()


@pytest.mark.forked
@pytest.mark.parametrize("name", SERVICES)
def test_held_lock_stays_held_or_the_start_names_the_remedy(client, image, old_image, name):
    machine = Machine(client.folder("machine"), image)
    for prepare, outcome in zip(VOLUMES, SERVICES[name].outcomes, strict=True):
        with client.check(f"{name}, {prepare.__name__}"), machine:
            cell = Cell(machine, old_image, SERVICES[name])
            prepare(cell)
            assert cell.swap() == outcome
        # Each journal has a large reserve.
        for folder in cell.volumes.values():
            shutil.rmtree(folder)


def folder_that_all_may_write(cell):
    """Earlier images of Redis made no file private."""
    cell.data_of_redis()
    for path in [cell.folder, *cell.folder.rglob("*")]:
        path.chmod(0o777)
    assert cell.swap() == "S"


def folder_that_only_root_may_enter(cell):
    cell.folder.chmod(0o700)
    assert cell.swap() == "U"


def volume_in_both_places(cell):
    cell.volumes["/data"] = cell.image.fill_volume(cell.folder)
    cell.run_0_11()
    cell.take_lock(cell.run(cell.image), None)


def only_data_are_in_the_volume(cell):
    other = Cell(cell.machine, cell.old_image, Service(""))
    other.data_of_redis()
    cell.volumes["/data"], cell.held = other.folder, other.held
    assert cell.swap() == "U"


def two_journals(cell):
    """After a rollback to 0.11.0."""
    cell.folder.chmod(0o777)
    assert cell.swap() == "S"
    cell.machine.containers[-1].stop(LIMIT_S)
    in_folder, cell.held = cell.held, []
    cell.run_0_11()

    refused = cell.run(cell.image)
    assert not refused.runs() and "Set HOLDFAST_DIR to one of them" in refused.log(), refused.log()
    for directory, held in [("/data", cell.held), (ELSEWHERE, in_folder)]:
        cell.held = held
        cell.take_lock(cell.run(cell.image, HOLDFAST_DIR=directory), None)


def folder_of_bitnami(cell):
    target = "/bitnami/redis/data"
    cell = Cell(cell.machine, cell.old_image, Service("", target=target, working_dir=target))
    cell.data_of_redis()
    image = replace(cell.machine.image, user=REDIS_USER)
    refused = cell.run(cell.machine.image)
    assert not refused.runs() and f"Set HOLDFAST_DIR={target}" in refused.log(), refused.log()
    cell.take_lock(cell.run(image, HOLDFAST_DIR=target), None)


@pytest.mark.forked
@pytest.mark.parametrize("scenario", [folder_that_all_may_write, folder_that_only_root_may_enter, volume_in_both_places,
                                      only_data_are_in_the_volume, two_journals, folder_of_bitnami])
def test_dir_in_a_config_file(client, image, old_image, scenario):
    with Machine(client.folder("machine"), image) as machine:
        scenario(Cell(machine, old_image, SERVICES["dir in config"]))
