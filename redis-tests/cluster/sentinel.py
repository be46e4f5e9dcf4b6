"""Clients that ask the Sentinel ports for the leader. The leader is killed, and each client must get a new lock."""

import itertools
import os
import subprocess
import threading
import time
from pathlib import Path

from lib import THIRD_PARTY
from lib.harness import Client
from lib.nodes import Cluster
from lib.processes import bound
from lib.resp import Connection, ErrorReply
from lib.waiting import wait_until

HERE = Path(__file__).resolve().parent
ROUNDS = 3
START_S = 90
# A reply that comes within this time may have been sent before the kill. So no shorter pause is measured.
LATE_REPLY_S = 0.1


class Program:
    """A client that takes new locks all the time. `taken` has the time of each."""

    def __init__(self, command, nodes, environment):
        command = bound(*command, *(node.sentinel_port for node in nodes))
        self.process = subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE,
                                        stderr=subprocess.DEVNULL, env={**os.environ, **environment})
        self.taken = []
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            self.taken.append(int(line) / 1000)

    def time_to_lock(self, since, limit=15.0):
        """Seconds from `since` until the next lock."""
        while time.time() < since + limit:
            if self.taken and self.taken[-1] > since:
                return next(taken for taken in self.taken if taken > since) - since
            time.sleep(0.02)
        raise AssertionError(f"{self.process.args[3:6]} gets no lock")


def more_programs(client):
    """Commands of the clients whose programs take minutes to build."""
    java = client.maven(THIRD_PARTY / "programs" / "java")
    java = ["java", "-Xmx128m", "-cp", f"{java}/classes:{java}/lib/*", "holdfast.locks.SentinelLocks"]
    go, module = client.home / "locks", THIRD_PARTY / "programs" / "go"
    status, out = client.go(module, "build", "-o", go, ".")
    assert status == 0, out[-1500:]
    rust = client.cargo(HERE / "programs" / "redis-rs", "build", "--examples") / "examples/sentinel-locks"
    return {"Jedis": [*java, "jedis"], "Lettuce": [*java, "lettuce"], "go-redis": [go, "sentinel", "go-redis"],
            "rueidis": [go, "sentinel", "rueidis"], "redis-rs": [rust]}


def commands_of_clients(has_more):
    """The command of each client, and the variables that they need."""
    client = Client("cluster", "clients that use Sentinel")
    environment = {"NODE_PATH": str(client.npm(ioredis="6.2.0", redis="6.4.0") / "node_modules")}
    commands = {"redis-py": [client.venv("redis==8.2.1"), HERE / "programs" / "locks.py"]}
    commands |= {name: ["node", HERE / "programs" / "locks.js", name] for name in ("ioredis", "node-redis")}
    commands["Predis"] = [*client.php_with_predis(), HERE / "programs" / "locks.php"]
    return commands | (more_programs(client) if has_more else {}), environment


def programs(nodes, has_more):
    commands, environment = commands_of_clients(has_more)
    return {name: Program(command, nodes, environment) for name, command in commands.items()}


def leader_of(node):
    """The port of the leader that `node` names, or None."""
    try:
        return int(node.manage("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1])
    except ErrorReply as error:
        if not str(error).startswith("IDONTKNOW"):
            raise
        return None


def sentinel(has_more=False):
    """Kills the leader of clients that use Sentinel."""
    rounds = 10 if has_more else ROUNDS
    with Cluster() as cluster:
        running = programs(cluster.nodes, has_more)
        times = {name: [] for name in running}
        try:
            start = time.time()
            [program.time_to_lock(start, START_S) for program in running.values()]
            for _ in range(rounds):
                cluster.wait_for_followers()
                leader, follower = cluster.leader(), cluster.followers()[0]
                assert {leader_of(node) for node in cluster.nodes} == {leader.port}, "all nodes name the leader"
                events = Connection(follower.sentinel_port, timeout=10)
                events.ask("SUBSCRIBE", "+switch-master")
                leader.kill()
                killed = time.time()
                _, _, message = events.reply()
                new = cluster.leader()
                assert message == f"mymaster 127.0.0.1 {leader.port} 127.0.0.1 {new.port}".encode(), message
                for name, program in running.items():
                    times[name].append(program.time_to_lock(killed + LATE_REPLY_S) + LATE_REPLY_S)
                leader.start(cluster.nodes)
                time.sleep(1)
        finally:
            [program.process.kill() for program in running.values()]

        alone, *others = cluster.nodes
        [node.stop() for node in others]
        wait_until("a node without a majority names no leader", lambda: leader_of(alone) is None, 5)
        [node.resume() for node in others]
    for name, seconds in times.items():
        print(f"  {name:32} {' '.join(f'{1000 * value:.0f}' for value in seconds)} ms until the next lock", flush=True)
    assert max(itertools.chain(*times.values())) < 8, "a client waited too long"
