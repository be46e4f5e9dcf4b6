"""Two owners compete for each kind of lock that has no program in `lib`: redis-py, LOCK, and the recipes of lua/."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import redis
from lib import ROOT
from lib.waiting import wait_until

LEASE_MS = 600_000
# Only the keys of redis-py match, so the server must recognize the recipes by their writes.
LOCK_NAMES = "orders:*"


def run(connection, recipe, keys, *arguments):
    return connection.ask("EVAL", (ROOT / "lua" / f"{recipe}.lua").read_text(), len(keys), *keys, *arguments)


def redis_py(agent, key):
    with redis.Redis(port=agent.port) as client:
        first, second = (client.lock(f"orders:{key}", timeout=LEASE_MS / 1000, sleep=0.01) for _ in range(2))
        assert first.acquire(blocking=False)
        assert not second.acquire(blocking_timeout=0.03)
        assert first.extend(60) and first.reacquire()
        first.release()
        assert second.acquire(blocking=False)
        second.release()


def lock_command(agent, key):
    with agent.connect() as first, agent.connect() as second:
        token = first.ask("LOCK", key, "first", "PX", LEASE_MS)
        assert token
        second.send("LOCK", key, "second", "PX", LEASE_MS, "BLOCK", 0)
        assert first.ask("LOCK", key, "third", "PX", LEASE_MS, "BLOCK", 20) is None
        # An owner that gives up leaves the queue, which would otherwise keep its place for a while.
        first.ask("UNLOCK", key, "third")
        assert first.ask("LOCK", key, "first", "PX", LEASE_MS, "XX") == token
        assert first.ask("UNLOCK", key, "first") == 1
        assert second.reply() > token
        assert second.ask("UNLOCK", key, "second") == 1


def simple_recipe(agent, key):
    with agent.connect() as client:
        assert client.ask("SET", key, "first", "NX", "PX", LEASE_MS) == b"OK"
        assert client.ask("SET", key, "second", "NX", "PX", LEASE_MS) is None
        assert run(client, "compare_and_extend", [key], "first", LEASE_MS) == 1
        assert run(client, "compare_and_delete", [key], "first") == 1


def fenced_recipe(agent, key):
    keys = [key, f"{key}:fence"]
    with agent.connect() as client:
        is_held, fence = run(client, "fenced_acquire", keys, "first", LEASE_MS)
        assert is_held and not run(client, "fenced_acquire", keys, "second", LEASE_MS)[0]
        assert run(client, "compare_and_extend", [key], "first", LEASE_MS) == 1
        assert run(client, "compare_and_delete", [key], "first") == 1
        assert run(client, "fenced_acquire", keys, "second", LEASE_MS) == [1, fence + 1]
        assert run(client, "compare_and_delete", [key], "second") == 1


def fair_recipe(agent, key):
    keys = [key, f"{key}:queue", f"{key}:deadlines"]
    with agent.connect() as client:
        def acquire(owner):
            return run(client, "fair_acquire", keys, owner, LEASE_MS, LEASE_MS)[0]

        assert acquire("first") and not acquire("second") and not acquire("third") and not acquire("second")
        assert run(client, "compare_and_extend", [key], "first", LEASE_MS) == 1
        assert run(client, "fair_release", keys, "first", "turn:") == 1
        assert not acquire("third") and acquire("second")
        assert run(client, "fair_cancel", keys, "third", "turn:") == 1
        assert run(client, "fair_release", keys, "second", "turn:") == 1


def reentrant_recipe(agent, key):
    with agent.connect() as client:
        assert [run(client, "reentrant_acquire", [key], "first", LEASE_MS) for _ in range(2)] == [[1, 1], [1, 2]]
        assert not run(client, "reentrant_acquire", [key], "second", LEASE_MS)[0]
        assert run(client, "reentrant_extend", [key], "first", LEASE_MS) == 1
        assert [run(client, "reentrant_release", [key], "first", "free") for _ in range(2)] == [1, 0]


def read_write_recipe(agent, key):
    with agent.connect() as client:
        for reader in "first", "second":
            assert run(client, "read_acquire", [key], reader, LEASE_MS) == [1, 1]
        for reader in "first", "second":
            assert not run(client, "write_acquire", [key], "writer", LEASE_MS)[0]
            assert run(client, "read_release", [key], reader, "free") == 0
        assert run(client, "write_acquire", [key], "writer", LEASE_MS) == [1, 1]
        assert run(client, "write_release", [key], "writer", "free") == 0


KINDS = (redis_py, lock_command, simple_recipe, fenced_recipe, fair_recipe, reentrant_recipe, read_write_recipe)


class Contests(contextlib.ExitStack):
    """Repeats each contest in a thread of its own. The end of `with` raises the error of a contest that has failed."""

    def __init__(self, agent):
        super().__init__()
        self.agent, self.done = agent, threading.Event()
        # Part of each key, and for each kind the last one with which it has finished a contest.
        self.generation, self.finished = 0, dict.fromkeys(KINDS, -1)
        pool = self.enter_context(ThreadPoolExecutor(len(KINDS)))
        self.threads = [pool.submit(self._repeat, kind) for kind in KINDS]
        self.callback(self._stop)

    def _repeat(self, kind):
        while not self.done.wait(0.2):
            generation = self.generation
            kind(self.agent, f"{kind.__name__}:{generation}")
            self.finished[kind] = generation

    def _stop(self):
        self.done.set()
        for thread in self.threads:
            thread.result()

    def wait_for_progress(self):
        """Waits until each kind has finished a whole contest for a key that it has not used before."""
        def have_finished():
            return min(self.finished.values()) == self.generation or any(thread.done() for thread in self.threads)

        self.generation += 1
        wait_until("each contest has finished", have_finished)
        if any(thread.done() for thread in self.threads):
            self._stop()
