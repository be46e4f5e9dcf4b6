"""Many agents with a pool of connections each. As in the pools of Redisson, most connections are idle.

Ten callers take about 500 locks a second, each time on a random connection, and 20 holders renew leases of 5 seconds.
"""

import contextlib
import json
import random
import resource
import sys
import threading
import time

from lib import ROOT
from lib.agent import Agent
from lib.processes import dialogue
from lib.resp import Connection, ErrorReply
from lib.secure import PASSWORD
from lib.waiting import LIMIT_S

CALLERS, HOLDERS, LEASE_MS = 10, 20, 5000
CONNECTIONS_PER_PROCESS = 10_000
# The kinds of problems.
ERROR, CLOSE, LOST_LEASE = "error", "close", "lost lease"


class Fleet(contextlib.ExitStack):
    """Use it with `with`. `addresses` are those of nodes with these `certificates`."""

    def __init__(self, addresses, certificates, agents, *options, **settings):
        super().__init__()
        urls = [f"rediss://{address}" for address in addresses]
        self.agents = [Agent(urls, "--cacert", certificates.ca, *options, **settings) for _ in range(agents)]
        self.loads = []

    def connect(self, pool_size):
        for agent in self.agents:
            self.callback(agent.__exit__)
            agent.start().wait_until_ready()
        count = -(-len(self.agents) * pool_size // CONNECTIONS_PER_PROCESS)
        for number in range(count):
            ports = [agent.port for agent in self.agents[number::count]]
            command = [sys.executable, "-B", "-m", "lib.fleet", count, pool_size, *ports]
            self.loads.append(self.enter_context(dialogue(command, cwd=ROOT / "redis-tests")))
            # The processes log in one after the other, so that they leave the agents enough of their core.
            assert self.loads[-1]("check"), "the clients cannot log in"

    def _tell(self, line):
        return [json.loads(tell(line)) for tell in self.loads]

    @contextlib.contextmanager
    def working(self):
        """Afterwards, `pause_ms` is the longest request, and `problems` has the kind and the text of each problem."""
        self._tell("start")
        yield
        self.pause_ms = max(self._tell("stop"))
        self.problems = [tuple(problem) for problems in self._tell("check") for problem in problems]


class Load:
    """The part of the clients that one of so many `processes` runs."""

    def __init__(self, processes, pool_size, *ports):
        self.processes, self.problems = processes, []
        self.broken = set()
        # The port of each connection.
        self.pool = {}
        self.log_in([port for port in ports for _ in range(pool_size)])
        assert not self.problems, self.problems[:5]

    def log_in(self, ports):
        new = {Connection(port, timeout=LIMIT_S): port for port in ports}
        self.ask_all(list(new), b"OK", "AUTH", PASSWORD)
        self.pool |= new

    @contextlib.contextmanager
    def noting_problems(self, connection):
        try:
            yield
        except (ErrorReply, AssertionError) as error:
            self.problems.append((ERROR, repr(error)))
        except OSError as error:
            # Each later request on this connection fails too, but it counts only once.
            if connection not in self.broken:
                self.broken.add(connection)
                self.problems.append((CLOSE if isinstance(error, ConnectionError) else ERROR, repr(error)))

    def ask_all(self, connections, expected, *words):
        for start in range(0, len(connections), 200):
            for connection in (part := connections[start:start + 200]):
                with contextlib.suppress(OSError):
                    connection.send(*words)
            for connection in part:
                with self.noting_problems(connection):
                    assert connection.reply() == expected

    def timed(self, connection, *words):
        start = time.monotonic()
        try:
            return connection.ask(*words)
        finally:
            self.times.append(time.monotonic() - start)

    def takes(self, connection, *words):
        with self.noting_problems(connection):
            assert self.timed(connection, *words), "a free lock is refused"
            return True
        return False

    def has_lost(self, connection, *words):
        """Renews or releases a lock. An error does not say that the lease is lost, so the holder continues."""
        with self.noting_problems(connection):
            if self.timed(connection, *words) != 1:
                self.problems.append((LOST_LEASE, words[0]))
                return True
        return False

    def call(self, pool):
        while not self.stops.wait(0.02):
            key = f"orders:{random.getrandbits(40)}"
            connection = random.choice(pool)
            if self.takes(connection, "LOCK", key, "me", "PX", 30_000):
                self.has_lost(connection, "UNLOCK", key, "me")

    def hold(self, pool):
        key = f"job:{random.getrandbits(40)}"
        if not self.takes(random.choice(pool), "SET", key, "me", "NX", "PX", LEASE_MS):
            return
        while not self.stops.wait(LEASE_MS / 3000):
            if self.has_lost(random.choice(pool), "PEXPIRE", key, LEASE_MS):
                return
        self.has_lost(random.choice(pool), "DEL", key)

    def start(self):
        self.stops, self.times = threading.Event(), []
        works = [self.call] * (CALLERS // self.processes) + [self.hold] * (HOLDERS // self.processes)
        pool = random.sample(list(self.pool), len(self.pool))
        self.threads = [threading.Thread(target=work, args=[pool[number::len(works)]])
                        for number, work in enumerate(works)]
        for thread in self.threads:
            thread.start()
        time.sleep(0.1)

    def stop(self):
        self.stops.set()
        for thread in self.threads:
            thread.join()
        return 1000 * max(self.times)

    def check(self):
        self.ask_all(list(self.pool), b"PONG", "PING")

        # As a real pool does, so that the next failover meets a fleet of the same size.
        ports = [self.pool.pop(connection) for connection in self.broken]
        while self.broken:
            self.broken.pop().close()
        self.log_in(ports)

        problems, self.problems = self.problems, []
        return problems


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    load = Load(*map(int, sys.argv[1:]))
    for line in sys.stdin:
        print(json.dumps(getattr(load, line.strip())()), flush=True)
