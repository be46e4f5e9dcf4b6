"""Planned failovers: FAILOVER, and SIGTERM to any node, while clients work. Each request must either get
its reply, or not be executed."""

import itertools
import random
import statistics
import threading
import time

from cluster.disturbances import SECONDS
from lib import SEED
from lib.nodes import Cluster

WORKERS = 8


class Counter(threading.Thread):
    """Counts in a key, at one node after another. Connects again when a connection closes."""

    def __init__(self, number, nodes, end):
        super().__init__(daemon=True)
        self.key, self.end = f"count:{number}", end
        # Each client begins with another node.
        self.nodes = itertools.cycle(nodes[number % 3:] + nodes[:number % 3])
        self.count, self.unknown, self.refused, self.error = 0, 0, 0, None
        self.replied = []

    def run(self):
        connection = None
        while time.monotonic() < self.end:
            try:
                if not connection:
                    connection = next(self.nodes).connect()
                    found = int(connection.ask("GET", self.key) or 0)
                    # The last request got no reply. If it was executed, its outcome was unknown to the client.
                    self.unknown += found - self.count
                    self.count = found
                reply = self.step(connection)
                assert reply == self.count + 1, f"{self.key}: {reply} after {self.count}"
                self.count = reply
                self.replied.append(time.monotonic())
            except (OSError, RuntimeError):
                self.refused += 1
                connection = None
            except AssertionError as error:
                self.error = error
                return

    def step(self, connection):
        """Adds one, in one of several ways."""
        kind = self.count % 3
        if kind == 0:
            return connection.ask("INCR", self.key)
        if kind == 1:
            return connection.ask("EVAL", "return redis.call('INCR', KEYS[1])", 1, self.key)
        connection.ask("MULTI")
        connection.ask("INCR", self.key)
        return connection.ask("EXEC")[0]

    def interruption(self, since, until):
        """The longest time without a reply in this period."""
        times = [since, *(at for at in self.replied if since < at < until), until]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


def test_transfers():
    """Counts requests whose outcome the client cannot know. There must be none."""
    chance, periods = random.Random(SEED), {}
    with Cluster() as cluster:
        end = time.monotonic() + SECONDS
        workers = [Counter(number, cluster.nodes, end) for number in range(WORKERS)]
        [worker.start() for worker in workers]
        while time.monotonic() < end - 2:
            time.sleep(0.5)
            since = time.monotonic()
            what = chance.choice(["FAILOVER", "SIGTERM to the leader", "SIGTERM to a follower"])
            if what == "FAILOVER":
                administrator = chance.choice(cluster.nodes).connect_to_sentinel()
                assert administrator.ask("FAILOVER") == b"OK"
                administrator.close()
            else:
                victim = cluster.leader() if what.endswith("leader") else chance.choice(cluster.followers())
                victim.terminate()
                victim.start(cluster.nodes)
            time.sleep(0.5)
            periods.setdefault(what, []).append((since, time.monotonic()))
            cluster.wait_for_followers()
        [worker.join(20) for worker in workers]
    for worker in workers:
        if worker.error:
            raise worker.error
        assert not worker.is_alive(), "a client hangs"
    for what, times in sorted(periods.items()):
        longest = [max(worker.interruption(*period) for worker in workers) * 1000 for period in times]
        print(f"  {what:22} {len(times):3} times, interrupted for {statistics.median(longest):.0f} ms, "
              f"at most {max(longest):.0f} ms")
    unknown = sum(worker.unknown for worker in workers)
    print(f"  {sum(worker.count for worker in workers)} requests, {sum(worker.refused for worker in workers)} were not "
          f"executed because a connection closed, {unknown} had an unknown outcome")
    assert unknown == 0, "requests were executed without a reply"
