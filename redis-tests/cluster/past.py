"""Planned failovers keep all connections, also in a cluster that has a past. Each function in `PASTS` gives a cluster
one, and returns the node whose files now differ most from those of the others."""

import contextlib
import os
import random
import shutil
import subprocess
from pathlib import Path

from cluster.load import Load
from lib import BINARY
from lib.waiting import LIMIT_S, wait_until


def others(cluster, node):
    return [other for other in cluster.nodes if other is not node]


def wait_for_other_leader(cluster, old):
    wait_until("another node leads", lambda: any(node.leads() for node in others(cluster, old)))


def freeze(cluster):
    """A leader that continues runs the requests that have waited, until it learns that another node leads."""
    frozen = cluster.leader()
    with Load(cluster) as load:
        for _ in range(3):
            with cluster.lead(frozen) as client:
                load.wait_for_progress()
                frozen.stop()
                client.send("INCR", "late")
                wait_for_other_leader(cluster, frozen)
                frozen.resume()
                load.wait_for_progress()
    return frozen


def kill(cluster):
    """The leader is killed with a write in its log that no other node has."""
    leader, value = cluster.leader(), b"only the leader has this"

    def is_logged():
        return any(value in file.read_bytes() for file in leader.directory.glob("*/*.log"))

    with leader.connect(LIMIT_S) as client:
        client.ask("PING")
        for node in others(cluster, leader):
            node.stop()
            # Until all its threads have got the signal, it could still store the write.
            os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
        client.send("SET", "lost", value)
        wait_until("the leader has logged the write", is_logged)
        for node in cluster.nodes:
            node.kill()
    for node in others(cluster, leader):
        node.start(cluster.nodes)
    assert wait_until("the others serve", lambda: cluster.leader().ask("MGET", "lost")) == [None]
    leader.start(cluster.nodes)
    return leader


def replacement(cluster):
    """A node loses its files, and its replacement gets a snapshot."""
    node = cluster.followers()[0]
    node.kill()
    node.lose_files()
    cluster.compact(random.Random(0))
    wait_until("the log is compacted", cluster.leader().has_snapshot)
    node.start(cluster.nodes)
    cluster.add(node)
    wait_until("the node has got a snapshot", node.has_snapshot)
    return node


def restore(cluster):
    """The steps of docs/operating/backup.md."""
    leader, backup = cluster.leader(), Path(cluster.folder, "backup", "appendonlydir")
    assert leader.ask("LOCK", "restored", "first", "PX", 3_600_000)
    # The last release has no such flag.
    flags = ["--allow-stale"] if leader.binary == BINARY else []
    subprocess.run([leader.binary, "export-aof", backup, "--appendonly", "yes", "--dir", leader.directory, *flags],
                   check=True, stdout=subprocess.DEVNULL)
    for node in cluster.nodes:
        node.kill()
        node.lose_files()
    shutil.move(backup, leader.directory)
    for node in cluster.nodes:
        node.start(cluster.nodes)
    assert cluster.leader().ask("LOCK", "restored", "second", "PX", 1000) is None
    return leader


PASTS = (freeze, kill, replacement, restore)


class Clients(contextlib.ExitStack):
    """The holder of a session lock and a subscriber on one node. Neither connects again."""

    def __init__(self, node):
        super().__init__()
        self.node, self.name = node, f"kept:{node.port}"
        self.holder, self.subscriber = (self.enter_context(node.connect(LIMIT_S)) for _ in range(2))
        self.token = self.holder.ask("LOCK", self.name, "holder", "SESSION")
        self.subscriber.ask("SUBSCRIBE", self.name)

    def check(self, change):
        try:
            assert self.holder.ask("LOCKCHECK", self.name, "holder", "TOKEN", self.token), f"{change} ended a lock"
            self.holder.ask("PUBLISH", self.name, change)
            assert self.subscriber.reply()[2] == change.encode()
        except ConnectionError:
            raise AssertionError(f"{change} closed a connection to {self.node.address}") from None


def check_planned_failovers(cluster, node):
    """Five FAILOVERs, among them one from `node` to each other node and back, and then a SIGTERM of `node`."""
    first, second = others(cluster, node)
    cluster.lead(second).close()
    with contextlib.ExitStack() as stack:
        clients = {each: stack.enter_context(Clients(each)) for each in cluster.nodes}
        for number, target in enumerate((node, first, node, second, node), 1):
            cluster.lead(target).close()
            for each in clients.values():
                each.check(f"FAILOVER {number}, to {target.address},")
        node.terminate()
        for other in first, second:
            clients[other].check("SIGTERM of the leader")
    node.start(cluster.nodes)
    cluster.wait_for_followers()
