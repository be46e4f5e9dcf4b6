"""Redisson while the leader fails: clients that wait go on although nobody notifies them, and others get new locks.
Clients with default settings can read after each change, and while a node is down."""

import subprocess
import threading
import time

import pytest
from cluster.redisson import HERE, START_S, VERSIONS, Steps, java
from cluster.sentinel import LATE_REPLY_S, Program
from lib.nodes import Cluster
from lib.processes import bound

WAITERS = {"lock", "fair-lock", "reader-1", "reader-2", "semaphore-1", "semaphore-2", "permits", "latch"}
# The keys whose deletion releases what the clients wait for.
HELD = ("lock", "fair-lock", "read-write-lock", "latch")
ROUNDS = 3
# Redisson asks a Sentinel port each second, and then opens its connections.
SCAN_S = 3


class Waiters:
    """Clients that wait. `awake` has the time at which each went on."""

    def __init__(self, command, nodes):
        command = [*bound(*command), HERE / "programs" / "Waiters.java",
                   *(str(node.sentinel_port) for node in nodes)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.awake, self.is_waiting = {}, threading.Event()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            match line.split():
                case ["waiting"]:
                    self.is_waiting.set()
                case [name, time_ms]:
                    self.awake[name] = int(time_ms) / 1000


def changes(cluster):
    """Makes one change after another, and yields its description."""
    for _ in range(ROUNDS):
        cluster.leader().connect_to_sentinel().ask("FAILOVER")
        yield "after FAILOVER"
    for role, choose in (("the leader", cluster.leader), ("a follower", lambda: cluster.followers()[0])):
        node = choose()
        node.kill()
        cluster.leader()
        yield f"after the loss of {role}"
        cluster.leader().connect_to_sentinel().ask("FAILOVER")
        yield "after FAILOVER between two nodes"
        node.start(cluster.nodes)
        cluster.wait_for_followers()
        yield "after a restart"
    cluster.followers()[0].stop()
    yield "while a follower is frozen"


@pytest.mark.parametrize("version", VERSIONS)
def test_reads(version):
    """Locks, reads and subscriptions work after each change. Several clients, because a race in each one decides."""
    with Cluster() as cluster, Steps(version, cluster.nodes, clients=3) as steps:
        steps.run("use")
        times = []
        for change in changes(cluster):
            # An earlier step would still use the connections from before the change.
            time.sleep(SCAN_S)
            start = time.monotonic()
            steps.run("use", change)
            times.append(f"{time.monotonic() - start:.1f}")
    print(f"  Redisson {version} locked, read and waited after each change: {' '.join(times)} s", flush=True)


def release_silently(leader):
    """Releases everything while no client is subscribed, so that all messages are lost."""
    connection = leader.connect()
    requests = (["MULTI"], ["CLIENT", "KILL", "TYPE", "pubsub"], ["DEL", *HELD], ["SET", "semaphore", "2"],
                ["SET", "permits", "1"])
    [connection.ask(*request) for request in requests]
    assert connection.ask("EXEC")[1] == len(HELD), "everything was held"


def test_waiters_and_new_locks_after_a_crash():
    command = java()
    with Cluster() as cluster:
        waiters = Waiters(command, cluster.nodes)
        try:
            assert waiters.is_waiting.wait(START_S), "Redisson does not start"
            assert not waiters.awake, f"{waiters.awake} did not wait"
            leader = cluster.leader()
            release_silently(leader)
            leader.kill()
            killed = time.time()
            # The leases last for a minute.
            while set(waiters.awake) < WAITERS and time.time() < killed + 30:
                time.sleep(0.05)
        finally:
            waiters.process.kill()
        assert set(waiters.awake) == WAITERS, f"still waiting: {sorted(WAITERS - set(waiters.awake))}"
        print(f"  Redisson's waiting clients went on after {max(waiters.awake.values()) - killed:.1f} s", flush=True)

        leader.start(cluster.nodes)
        program = Program([*command, HERE / "programs" / "Locks.java"], cluster.nodes, {})
        times = []
        try:
            program.time_to_lock(time.time(), START_S)
            for _ in range(ROUNDS):
                time.sleep(2)
                cluster.wait_for_followers()
                leader = cluster.leader()
                leader.kill()
                times.append(program.time_to_lock(time.time() + LATE_REPLY_S) + LATE_REPLY_S)
                leader.start(cluster.nodes)
        finally:
            program.process.kill()
        print(f"  Redisson {' '.join(f'{1000 * value:.0f}' for value in times)} ms until the next lock", flush=True)
