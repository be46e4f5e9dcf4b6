"""Clients that take locks through all nodes, while a test restarts or disturbs these."""

import contextlib
import itertools
import threading
import time

from lib.waiting import wait_until


def error_of(connection, *request):
    try:
        connection.ask(*request)
    except RuntimeError as error:
        return str(error)
    raise AssertionError(f"{request} is not refused")


class Load:
    """One client on each node takes new locks, and tries to take one that is held. Use it with `with`: at the end each
    acknowledged lock must still have its token."""

    def __init__(self, cluster):
        self.cluster, self.ends = cluster, threading.Event()
        self.locks = {node: [] for node in cluster.nodes}
        self.second_holders = []
        self.threads = [threading.Thread(target=self.run, args=(node,)) for node in cluster.nodes]

    def __enter__(self):
        self.cluster.wait_for_followers()
        assert self.cluster.leader().connect(20).ask("LOCK", "held", "first", "PX", 3_600_000)
        for thread in self.threads:
            thread.start()
        return self

    def run(self, node):
        keys = (f"lock:{node.port}:{number}" for number in itertools.count())
        while not self.ends.wait(0.01):
            with contextlib.suppress(OSError, RuntimeError), contextlib.closing(node.connect()) as connection:
                while not self.ends.wait(0.005):
                    key = next(keys)
                    token = connection.ask("LOCK", key, "owner", "PX", 3_600_000)
                    self.locks[node].append((key, token, time.monotonic()))
                    if connection.ask("LOCK", "held", "second", "PX", 1000):
                        self.second_holders.append(node.address)

    def wait_for_progress(self):
        before = {node: len(locks) for node, locks in self.locks.items()}
        wait_until("all nodes serve", lambda: all(len(self.locks[node]) > before[node] + 20 for node in before))

    def restart(self, nodes, options, binary=None):
        """Restarts one node after the other. After each one, all three must serve clients."""
        for node in nodes:
            self.cluster.restart(node, options, binary)
            self.cluster.wait_for_followers()
            self.wait_for_progress()

    def __exit__(self, error, *_):
        self.ends.set()
        for thread in self.threads:
            thread.join()
        if error:
            return
        assert not self.second_holders, self.second_holders
        connection = self.cluster.leader().connect(20)
        for locks in self.locks.values():
            assert all(a[1] < b[1] for a, b in itertools.pairwise(locks)), "a token does not rise"
            for key, token, _ in locks:
                assert connection.ask("LOCK", key, "owner", "PX", 3_600_000, "XX") == token, f"{key} is lost"
        times = sorted(at for locks in self.locks.values() for *_, at in locks)
        pause = max(b - a for a, b in itertools.pairwise(times))
        print(f"  all {len(times)} locks are kept; longest pause {pause:.2f} s", flush=True)
