"""Checks the Dockerfile and the Compose files, and runs the built image in namespaces, without a container engine.
The client is redis-py with its default settings."""

import random
import re
import socket
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from deploy import sidecars
from deploy.compose import SECRETS, Compose, http_status, read_compose_file, write_secrets
from deploy.containers import Container, Machine
from deploy.images import DOCKERFILE
from lib import BINARY, ROOT
from lib.image import Image, output
from lib.waiting import wait_until

PASSWORD = SECRETS["password"]
LEASE_MS = 3_600_000


def connect(nodes):
    """A client of a service: each new connection goes to one of the ready nodes."""
    class ServiceConnection(redis.Connection):
        def _connect(self):
            self.host, self.port = random.choice(nodes.endpoints())
            return super()._connect()

    client = redis.Redis(password=PASSWORD)
    client.connection_pool.connection_class = ServiceConnection
    return client


class HeldLocks:
    """A lock of LOCK and one of redis-py, which must outlast all events."""

    def __init__(self, nodes):
        self.nodes = nodes
        client = connect(nodes)
        self.token = client.execute_command("LOCK", "held", "holder", "PX", LEASE_MS)
        assert self.token and client.lock("held-too", timeout=LEASE_MS / 1000).acquire(blocking=False)

    def check(self):
        assert self.nodes.endpoints(), "no node is ready"
        for host, port in self.nodes.endpoints():
            client = redis.Redis(host, port, password=PASSWORD)
            assert client.execute_command("LOCK", "held", "other", "PX", 1000) is None
            assert not client.lock("held-too").acquire(blocking=False)
            assert client.execute_command("LOCK", "held", "holder", "PX", LEASE_MS) == self.token


@contextmanager
def working(nodes):
    """Meanwhile two clients take and release locks. They must get no error, and rising tokens."""
    must_end, errors, counts = threading.Event(), [], []

    def work(key):
        client, tokens = connect(nodes), [0]
        try:
            while not must_end.wait(0.02):
                tokens.append(client.execute_command("LOCK", key, "worker", "PX", LEASE_MS))
                assert tokens[-1] > tokens[-2], tokens[-2:]
                client.execute_command("UNLOCK", key, "worker")
        except Exception as error:  # noqa: BLE001 (the main thread reports it)
            errors.append(repr(error))
        counts.append(len(tokens) - 1)

    threads = [threading.Thread(target=work, args=(f"job:{number}",)) for number in (1, 2)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        must_end.set()
        for thread in threads:
            thread.join()
    assert not errors and all(counts), (errors, counts)
    print(f"  {sum(counts)} locks taken meanwhile", flush=True)


def check_protection(container):
    status = Path(f"/proc/{container.pid}/status").read_text()
    assert re.search(r"^Uid:\t[1-9]", status, re.MULTILINE) and re.search(r"^NSpid:.*\t1$", status, re.MULTILINE)
    assert "Read-only file system" in container.execute(["touch", "/file"]).stderr
    with socket.create_connection((container.address, 6379), 10) as connection:
        connection.sendall(b"GET a\r\n")
        assert connection.recv(100).startswith(b"-NOAUTH")
    shown = container.log() + Path(f"/proc/{container.pid}/cmdline").read_text()
    assert not any(secret in shown for secret in SECRETS.values()) and "is ignored" not in shown, shown


def test_validators(client, programs):
    image = Image(ROOT / DOCKERFILE, BINARY)
    with client.check("hadolint accepts the Dockerfile"):
        output(programs["hadolint"], image.path)
    with client.check("the context of the build has all sources, and Cargo.lock is current"):
        context = image.copy_context(client.folder("context"))
        assert (context / ".cargo/config.toml").exists() and not (context / "docs/deploy/chart").exists()
        assert all((context / script).exists() for script in image.scripts)
        output("cargo", "tree", "--locked", "--depth", "0", cwd=context)
        for source in {*context.glob("src/**/*.rs")} - {*context.glob("src/**/tests/*.rs")}:
            for name in re.findall(r'include_(?:str|bytes)!\("(.*?)"\)', source.read_text().split("#[cfg(test)]")[0]):
                assert (source.parent / name).exists(), f"{source} includes {name}"
    with client.check("Compose accepts its file, and finds the Dockerfile"):
        folder = client.folder("validated")
        project = read_compose_file(programs["docker-compose"], image.path.with_name("compose.yaml"), folder)
        for service in project["services"].values():
            assert service["build"] == {"context": str(folder), "dockerfile": str(image.path.relative_to(image.top))}


def single_server(client, machine, _):
    image = machine.image
    data, secrets = image.fill_volume(machine.new_folder()), write_secrets(machine.new_folder())
    mounts = [(data, image.volume, False), (secrets, "/run/secrets", True)]
    variables = {"HOLDFAST_REQUIREPASS_FILE": "/run/secrets/password"}

    def start(more):
        container = Container(machine, variables | more, mounts)
        wait_until("the container is healthy", lambda: container.execute(image.health_check).returncode == 0)
        return container

    with client.check("image: a single server keeps its locks in the volume"):
        for owner, gets_lock in (("a", True), ("b", False)):
            container = start({})
            check_protection(container)
            locks = redis.Redis(container.address, password=PASSWORD)
            assert bool(locks.execute_command("LOCK", "held", owner, "PX", LEASE_MS)) == gets_lock
            container.stop(10)
    with client.check("image: with TLS, only the health checks need no certificate"):
        output(ROOT / "redis-tests/tls/certificates", secrets)
        (secrets / "key-password").write_text("secret\n")
        output("chmod", "-R", "a+r", secrets)
        files = {"CERT_FILE": "server.crt", "KEY_FILE": "sealed.key", "KEY_FILE_PASS_FILE": "key-password",
                 "CA_CERT_FILE": "ca.crt"}
        container = start({"HOLDFAST_PORT": 0, "HOLDFAST_TLS_PORT": 6379,
                           **{f"HOLDFAST_TLS_{name}": f"/run/secrets/{file}" for name, file in files.items()}})
        for path, status in {"/healthz": 200, "/readyz": 200, "/metrics": 403, "/locks": 403}.items():
            assert http_status(container.address, 9121, path, 10, "HTTPS") == status, path


def compose(client, machine, programs):
    path = ROOT / "docs/deploy/compose.yaml"
    nodes = Compose(machine, read_compose_file(programs["docker-compose"], path, machine.new_folder()))

    def start_all():
        for action in (nodes.start, nodes.wait_until_ready):
            for name in nodes.names:
                action(name)

    with client.check("compose: first start"):
        start_all()
        for container in nodes.containers.values():
            check_protection(container)
        held = HeldLocks(nodes)
    with client.check("compose: each container is replaced while clients work"):
        with working(nodes), sidecars.counting(*sidecars.in_compose(machine, programs["docker-compose"])):
            for name in nodes.names:
                nodes.stop(name)
                nodes.start(name)
                nodes.wait_until_ready(name)
        held.check()
    with client.check("compose: down and up, with the addresses of each other"):
        for name in nodes.names:
            nodes.stop(name)
        nodes.names.append(nodes.names.pop(0))
        start_all()
        held.check()


@pytest.mark.forked
@pytest.mark.parametrize("scenario", [single_server, compose])
def test_containers(client, image, programs, scenario):
    with Machine(client.folder("machine"), image) as machine:
        scenario(client, machine, programs)
