"""Checks a cluster of three real nodes: no lock has two holders, no acknowledged lock is lost, and fencing tokens
grow, whatever happens to one node. The replies also fit one order of all requests."""

import contextlib
import itertools
import os
import random
import threading
import time
import uuid
from collections import Counter, defaultdict
from pathlib import Path

import pytest
from cluster.clocks import SPEEDS, SkewedCluster, check_clocks
from cluster.disturbances import LEASE_MS, SECONDS, cut_off, kill_or_stop, show
from cluster.history import History
from lib import SEED
from lib.nodes import Cluster, SeparateCluster

LOCKS = 4
PERMITS = 2

SCRIPTS = Path(__file__).resolve().parents[2] / "lua"
ACQUIRE = (SCRIPTS / "reentrant_acquire.lua").read_text()
RELEASE = (SCRIPTS / "reentrant_release.lua").read_text()


class Ledger:
    """What the clients know about the locks. No lease ends in less than `lease_ms`."""

    def __init__(self, lease_ms=LEASE_MS):
        self.lease_s = lease_ms / 1000
        self.guard = threading.Lock()
        self.holders, self.fences, self.kept = {}, {}, {}
        self.taken = 0
        # For each shared lock: the owners that work, and their highest number so far.
        self.sharers, self.most_sharers = defaultdict(set), Counter()
        self.history = History(lease_ms, ACQUIRE, RELEASE)

    def fence(self, lock):
        with self.guard:
            return self.fences.get(lock, 0)

    def take(self, lock, owner, sent, fence=None, before=0):
        """`owner` got the lock. It sent the request at the time `sent`, when the newest fencing token was `before`."""
        with self.guard:
            holder, until = self.holders.get(lock, (None, 0))
            if time.monotonic() < until:
                raise AssertionError(f"{lock} has two holders: {holder} and {owner}")
            if fence is not None:
                if fence <= before:
                    raise AssertionError(f"{lock}: the fencing token {fence} came after {before}")
                self.fences[lock] = max(fence, self.fences.get(lock, 0))
            self.holders[lock] = (owner, sent + self.lease_s)
            self.taken += 1

    def release(self, lock, owner):
        """Called before the request is sent. A client whose lease has ended does not send it."""
        with self.guard:
            holder, until = self.holders.get(lock, (None, 0))
            if holder != owner or time.monotonic() >= until:
                return False
            del self.holders[lock]
            return True

    @contextlib.contextmanager
    def share(self, lock, owner):
        """Only counts. The history decides whether the holds were allowed."""
        with self.guard:
            self.sharers[lock].add(owner)
            self.most_sharers[lock] = max(self.most_sharers[lock], len(self.sharers[lock]))
        yield
        with self.guard:
            self.sharers[lock].remove(owner)

    def check_held(self, held, lock, sent):
        """The release of a lock returned `held`. The lock was requested at the time `sent`."""
        if not held and time.monotonic() < sent + self.lease_s:
            raise AssertionError(f"{lock} was lost before the end of its lease")


class Worker(threading.Thread):
    """Takes locks at one node after another. Connects again when a connection closes."""

    def __init__(self, number, cluster, ledger, end):
        super().__init__(daemon=True)
        self.random = random.Random(f"{SEED} {number}")
        self.cluster, self.ledger, self.end = cluster, ledger, end
        self.ask = ledger.history.ask
        self.error = None

    def run(self):
        while time.monotonic() < self.end and not self.error:
            try:
                connection = self.random.choice(self.cluster.nodes).connect()
                while time.monotonic() < self.end:
                    self.step(connection)
            except OSError:
                time.sleep(0.01)
            except RuntimeError as error:
                if not str(error).startswith("READONLY"):
                    self.error = error
            except AssertionError as error:
                self.error = error

    def step(self, connection):
        self.random.choice([self.plain, self.redisson, self.fenced, self.keep])(connection)

    def hold(self, lock, owner, sent, **fence):
        """Works for a moment. Returns whether the client must release the lock: the lease still lasts."""
        self.ledger.take(lock, owner, sent, **fence)
        if lock.endswith(":0"):
            return False  # Nobody releases these, so that others can only get them after the lease.
        time.sleep(self.random.random() / 100)
        return self.ledger.release(lock, owner)

    def plain(self, connection):
        lock, owner, sent = f"plain:{self.random.randrange(LOCKS)}", str(uuid.uuid4()), time.monotonic()
        if self.ask(connection, "SET", lock, owner, "NX", "PX", LEASE_MS) and self.hold(lock, owner, sent):
            self.ledger.check_held(self.ask(connection, "DELIFEQ", lock, owner) == 1, lock, sent)

    def redisson(self, connection):
        lock, owner, sent = f"redisson:{self.random.randrange(LOCKS)}", f"{uuid.uuid4()}:1", time.monotonic()
        if self.ask(connection, "EVAL", ACQUIRE, 1, lock, owner, LEASE_MS)[0] == 1 and self.hold(lock, owner, sent):
            left = self.ask(connection, "EVAL", RELEASE, 1, lock, owner, f"{lock}:channel")
            self.ledger.check_held(left == 0, lock, sent)

    def fenced(self, connection):
        lock, owner = f"fenced:{self.random.randrange(LOCKS)}", str(uuid.uuid4())
        before, sent = self.ledger.fence(lock), time.monotonic()
        fence = self.ask(connection, "LOCK", lock, owner, "PX", LEASE_MS, "BLOCK", 100)
        if fence and self.hold(lock, owner, sent, fence=fence, before=before):
            self.ledger.check_held(self.ask(connection, "UNLOCK", lock, owner) == 1, lock, sent)

    def keep(self, connection):
        lock, owner = f"kept:{uuid.uuid4()}", str(uuid.uuid4())
        if connection.ask("SET", lock, owner, "NX", "PX", 3_600_000):
            self.ledger.kept[lock] = owner.encode()


class Sharer(Worker):
    """Takes one lock again and again: mostly shared, sometimes exclusively."""

    lock, mode = "readers", ("SHARED",)

    def step(self, connection):
        lock, owner, mode = self.lock, str(uuid.uuid4()), self.mode if self.random.random() < 0.8 else ()
        # Long enough for the place to be logged.
        for _ in range(3):
            if self.ask(connection, "LOCK", lock, owner, "PX", LEASE_MS, "BLOCK", 700, *mode):
                with self.ledger.share(lock, owner):
                    time.sleep(self.random.random() / 25)
                break
        self.ask(connection, "UNLOCK", lock, owner)


class PermitHolder(Sharer):
    lock, mode = "permits", ("SHARED", "LIMIT", PERMITS)


def check_kept(cluster, ledger):
    """Compares all kept locks with what one of the nodes returns."""
    for _ in range(10):
        cluster.leader()
        try:
            connection = random.choice(cluster.nodes).connect()
            found = {lock: connection.ask("GET", lock) for lock in ledger.kept}
        except (OSError, RuntimeError):
            continue  # The leader has just changed.
        lost = {lock for lock, owner in ledger.kept.items() if found[lock] != owner}
        assert not lost, f"{len(lost)} of {len(found)} acknowledged locks are lost, such as {lost.pop()}"
        return
    raise AssertionError("the leader changes all the time")


def run_workers(cluster, ledger, seconds, disturb):
    """Calls `disturb` again and again while clients take locks."""
    end = time.monotonic() + seconds
    kinds = 9 * [Worker] + 5 * [Sharer] + 4 * [PermitHolder]
    workers = [kind(number, cluster, ledger, end) for number, kind in enumerate(kinds)]
    [worker.start() for worker in workers]
    while time.monotonic() < end:
        disturb()
        errors = [worker.error for worker in workers if worker.error]
        if errors:
            raise errors[0]
    for worker in workers:
        worker.join(20)
        if worker.error:
            raise worker.error
        assert not worker.is_alive(), "a client hangs"
    check_kept(cluster, ledger)
    ledger.history.check()


def report(ledger, times):
    """Prints the times until the next lock, and checks that the clients took locks."""
    show(times)
    print(f"  {ledger.taken} locks taken, {len(ledger.kept)} kept")
    assert ledger.taken > 100 and ledger.kept, "the clients took no locks"
    readers, permits = ledger.most_sharers[Sharer.lock], ledger.most_sharers[PermitHolder.lock]
    print(f"  at most {readers} readers and {permits} holders of a permit at the same time")
    assert readers > PERMITS and permits >= PERMITS, "the clients shared too little to test the limit"


def check_times(times):
    worst = max(itertools.chain(*times.values()))
    assert worst < 4 or os.environ.get("CHECK_SPEED") == "no", f"a client waited {worst:.1f} s for a lock"


@pytest.mark.gate
def test_kills_and_freezes():
    """Kills, stops and restarts the leader or a follower, again and again, while clients take locks."""
    with Cluster() as cluster:
        ledger, chance, times = Ledger(), random.Random(SEED), {}
        run_workers(cluster, ledger, SECONDS, lambda: kill_or_stop(cluster, chance, times))
    report(ledger, times)
    check_times(times)


@pytest.mark.gate
def test_skewed_clocks():
    """Does the same while the clocks of the nodes run at different speeds, and the wall clocks step."""
    with SkewedCluster() as cluster:
        check_clocks(cluster)
        # The leader measures a lease with its own clock.
        ledger, chance, times = Ledger(int(LEASE_MS / max(SPEEDS))), random.Random(SEED), {}

        def disturb():
            cluster.change_clocks(chance)
            kill_or_stop(cluster, chance, times)

        run_workers(cluster, ledger, SECONDS, disturb)
    report(ledger, times)
    check_times(times)


@pytest.mark.gate
def test_partitions():
    """Cuts the leader or a follower off from one or both other nodes, while clients reach all nodes."""
    with SeparateCluster() as cluster:
        ledger, chance, times = Ledger(), random.Random(SEED), {}
        run_workers(cluster, ledger, SECONDS, lambda: cut_off(cluster, chance, times))
    report(ledger, times)
