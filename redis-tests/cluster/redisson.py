"""Redisson while the leader fails: clients that wait go on although nobody notifies them, and others get new locks."""

import subprocess
import threading
import time
from pathlib import Path

from nodes import Cluster
from sentinel import ELECTION_MIN_S, Program

HERE = Path(__file__).resolve().parent
WAITERS = {"lock", "fair-lock", "reader-1", "reader-2", "semaphore-1", "semaphore-2", "permits", "latch"}
# The keys whose deletion releases what the clients wait for.
HELD = ("lock", "fair-lock", "read-write-lock", "latch")
START_S = 90
ROUNDS = 3


def java():
    """The command that runs a program with Redisson, which Maven downloads."""
    project = HERE.parent / "redisson"
    file = project / "target" / "cluster-classpath"
    subprocess.run(["mvn", "-B", "-q", "-f", project / "pom.xml", "dependency:build-classpath",
                    f"-Dmdep.outputFile={file}"], check=True, timeout=300, stdout=subprocess.DEVNULL)
    return ["java", "-Xmx256m", "-cp", file.read_text().strip()]


class Waiters:
    """Clients that wait. `awake` has the time at which each went on."""

    def __init__(self, command, nodes):
        command = ["setpriv", "--pdeathsig", "KILL", *command, HERE / "programs" / "Waiters.java",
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


def release_silently(leader):
    """Releases everything while no client is subscribed, so that all messages are lost."""
    connection = leader.connect()
    requests = (["MULTI"], ["CLIENT", "KILL", "TYPE", "pubsub"], ["DEL", *HELD], ["SET", "semaphore", "2"],
                ["SET", "permits", "1"])
    [connection.ask(*request) for request in requests]
    assert connection.ask("EXEC")[1] == len(HELD), "everything was held"


def redisson():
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
                times.append(program.time_to_lock(time.time() + ELECTION_MIN_S) + ELECTION_MIN_S)
                leader.start(cluster.nodes)
        finally:
            program.process.kill()
        print(f"  Redisson {' '.join(f'{1000 * value:.0f}' for value in times)} ms until the next lock", flush=True)
