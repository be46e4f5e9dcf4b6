"""Clients that ask the Sentinel ports for the leader."""

import os
import subprocess
import threading
import time
from pathlib import Path

from lib import THIRD_PARTY
from lib.harness import Client
from lib.processes import bound
from lib.resp import ErrorReply

HERE = Path(__file__).resolve().parent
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


def commands_of_clients():
    """The command of each client, and the variables that they need."""
    client = Client("cluster")
    environment = {"NODE_PATH": str(client.npm(ioredis="6.2.0", redis="6.4.0") / "node_modules")}
    commands = {"redis-py": [client.venv("redis==8.2.1"), HERE / "programs" / "locks.py"]}
    commands |= {name: ["node", HERE / "programs" / "locks.js", name] for name in ("ioredis", "node-redis")}
    commands["Predis"] = [*client.php_with_predis(), HERE / "programs" / "locks.php"]
    return commands | more_programs(client), environment


def leader_of(node):
    """The port of the leader that `node` names, or None."""
    try:
        return int(node.manage("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1])
    except ErrorReply as error:
        if not str(error).startswith("IDONTKNOW"):
            raise
        return None
