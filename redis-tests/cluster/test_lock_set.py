"""The workload `lock-set`, known from Jepsen: clients take a lock, read a set, add an element, write the set back and
release the lock. Meanwhile nodes fail, and clients pause for longer than their lease.

The store is a server of its own, which does not fail. With fencing tokens it must keep each element that it has
accepted. Without them it must lose some, or the test proves nothing."""

import contextlib
import ctypes
import itertools
import json
import os
import random
import signal
import subprocess
import time
import uuid
from functools import partial

import pytest
from cluster.clocks import SkewedCluster
from cluster.disturbances import SECONDS, cut_off, kill_or_stop, show
from lib import ROOT, SEED, evidence
from lib.nodes import SeparateCluster
from lib.processes import Worker
from lib.resp import Connection
from lib.server import Server

LEASE_MS = 1000
PAUSE_S = 1.8
# The first one never pauses. Otherwise all could pause in turn, and no element would be newer than a late write.
CLIENTS = 5
READ, WRITE = ((ROOT / "lua" / f"fenced_{name}.lua").read_text() for name in ("read", "write"))


class SkewedSeparateCluster(SkewedCluster, SeparateCluster):
    pass


class Fenced:
    """LOCK. The client sends its fencing token with each read and write."""

    name = "LOCK with its fencing token"

    def __init__(self, cluster, store):
        """Both are connections."""
        self.cluster, self.store = cluster, store

    def take(self, owner):
        return self.cluster.ask("LOCK", self.name, owner, "PX", LEASE_MS, "BLOCK", 1000)

    def release(self, owner):
        self.cluster.ask("UNLOCK", self.name, owner)

    def read(self, token):
        """Returns the set as text. None if the client has lost the lock."""
        accepted, *value = self.store.ask("EVAL", READ, 1, self.name, token)
        return (value or [b""])[0] if accepted else None

    def write(self, token, value):
        """Returns whether the store has accepted the value."""
        return self.store.ask("EVAL", WRITE, 1, self.name, token, value) == 1


class Unfenced(Fenced):
    """The same lock. The store accepts all writes."""

    name = "LOCK alone"

    def read(self, token):
        return self.store.ask("HGET", self.name, "value") or b""

    def write(self, token, value):
        self.store.ask("HSET", self.name, "value", value)
        return True


class Plain(Unfenced):
    """A lock that has no fencing token."""

    name = "SET NX PX alone"

    def take(self, owner):
        return self.cluster.ask("SET", self.name, owner, "NX", "PX", LEASE_MS)

    def release(self, owner):
        self.cluster.ask("DELIFEQ", self.name, owner)


LOCKS = (Fenced, Unfenced, Plain)


def pause():
    """Stops this process for longer than its lease, as if its machine were suspended."""
    subprocess.Popen(["sh", "-c", f"sleep {PAUSE_S}; kill -CONT {os.getpid()}"])
    os.kill(os.getpid(), signal.SIGSTOP)


def add_elements(kind, client, nodes, store_port, end):
    """Runs in a process of its own. Returns the elements that the store has accepted."""
    # Ends with the test, even if that is killed.
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)
    chance, numbers, accepted = random.Random(f"{kind.name} {client}"), itertools.count(), []
    next_pause = time.monotonic() + chance.uniform(1, 5)
    while time.monotonic() < end:
        with contextlib.suppress(OSError, RuntimeError):
            lock = kind(chance.choice(nodes).connect(), Connection(store_port))
            while time.monotonic() < end:
                owner = str(uuid.uuid4())
                token = lock.take(owner)
                if not token:
                    time.sleep(0.002)
                    continue
                # After how many of the following steps this client pauses.
                pause_at = chance.randrange(3) if client > 0 and time.monotonic() > next_pause else None
                elements = lock.read(token)
                if pause_at == 0:
                    pause()
                if elements is not None:
                    time.sleep(0.002)
                    element = f"{client}-{next(numbers)}"
                    if pause_at == 1:
                        pause()
                    if lock.write(token, elements + element.encode() + b" "):
                        accepted.append(element)
                if pause_at == 2:
                    pause()
                if pause_at is not None:
                    next_pause = time.monotonic() + chance.uniform(3, 6)
                lock.release(owner)
    return accepted


@pytest.mark.gate
def test_lock_set():
    chance, times, lost = random.Random(SEED), {}, {}
    with Server() as store, SkewedSeparateCluster() as cluster:
        end = time.monotonic() + SECONDS
        workers = {kind: [Worker(add_elements, kind, client, cluster.nodes, store.port, end)
                          for client in range(CLIENTS)] for kind in LOCKS}
        while time.monotonic() < end:
            cluster.change_clocks(chance)
            chance.choice([kill_or_stop, cut_off])(cluster, chance, times)
        for kind in LOCKS:
            accepted = {element for worker in workers[kind] for element in worker.result()}
            found = set(Connection(store.port).ask("HGET", kind.name, "value").decode().split())
            evidence.keep(f"{kind.name}.json", partial(json.dumps, {"accepted": [*accepted], "stored": [*found]}))
            lost[kind] = len(accepted - found)
            print(f"  {kind.name:32} {len(accepted)} elements accepted, {lost[kind]} lost")
            assert len(accepted) > 20, "the clients added too little"
    show(times)
    assert lost[Fenced] == 0, "the store has lost elements in spite of fencing tokens"
    assert lost[Unfenced] and lost[Plain], "no client has overwritten newer elements: the test proves nothing"
