"""Plain sockets that never connect again: no error, no gap, no repeat and no stale read, whatever fails."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

from lib.waiting import wait_until


class Load:
    """Each worker is a generator with its own connections. Use it with `with`."""

    def __init__(self, agent):
        self.agent, self.stops, self.shared = agent, threading.Event(), 0
        workers = [self.count(1), self.count(2), self.count(20), self.write(), self.read(), self.pop(), self.hold()]
        self.steps, self.pool = [0] * len(workers), ThreadPoolExecutor(len(workers))
        self.results = [self.pool.submit(self._run, *worker) for worker in enumerate(workers)]

    def _run(self, number, worker):
        for _ in worker:
            self.steps[number] += 1
            if self.stops.wait(0.001):
                return

    def count(self, depth):
        connection, key = self.agent.connect(), f"counter{depth}"
        connection.ask("SELECT", 1)
        for first in itertools.count(1, depth):
            replies = connection.ask_all([["INCR", key], ["GET", key]] * depth)
            expected = [reply for count in range(first, first + depth) for reply in (count, b"%d" % count)]
            assert replies == expected, f"{replies}, not {expected}"
            yield

    def write(self):
        connection = self.agent.connect()
        while True:
            replies = [connection.ask("MULTI"), connection.ask("INCR", "shared"), connection.ask("EXEC")]
            assert replies == [b"OK", b"QUEUED", [self.shared + 1]], f"{replies} after {self.shared}"
            self.shared += 1
            yield

    def read(self):
        connection = self.agent.connect()
        while True:
            written = self.shared
            assert int(connection.ask("GET", "shared") or 0) >= written, "a stale read"
            yield

    def pop(self):
        consumer, producer = self.agent.connect(), self.agent.connect()
        for number in itertools.count():
            consumer.send("BLPOP", "jobs", 0)
            assert producer.ask("RPUSH", "jobs", number) == 1, "an element is left"
            assert consumer.reply() == [b"jobs", b"%d" % number], "another element"
            yield

    def hold(self):
        holder, rival = self.agent.connect(), self.agent.connect()
        assert holder.ask("LOCK", "session", "holder", "SESSION")
        while True:
            assert rival.ask("LOCK", "session", "rival", "PX", 1000) is None, "the session lock is lost"
            assert holder.ask("ROLE")[0] == b"master"
            yield

    def wait_for_progress(self):
        before = list(self.steps)
        wait_until("all clients continue", lambda: any(result.done() for result in self.results)
                   or all(now > then + 2 for then, now in zip(before, self.steps, strict=True)))
        for result in self.results:
            assert not result.done(), repr(result.exception())

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        self.stops.set()
        if not error:
            for result in self.results:
                result.result()
            assert not self.agent.closed(), self.agent.closed()
            counts = [f"{self.agent.metric(name + '_total')} {name.replace('_', ' ')}"
                      for name in ("replies", "replies_from_receipts", "repeated_requests", "leader_changes")]
            print(f"  {', '.join(counts)}", flush=True)


def count_through(nodes, agent, of_leader, of_follower, count):
    kinds = [(fault, True) for fault in of_leader] + [(fault, False) for fault in of_follower]
    with Load(agent) as load:
        load.wait_for_progress()
        for fault, hits_leader in itertools.islice(itertools.cycle(kinds), count):
            with fault(nodes, nodes.leader() if hits_leader else nodes.followers()[0]):
                load.wait_for_progress()
            nodes.wait_for_followers()
            load.wait_for_progress()
