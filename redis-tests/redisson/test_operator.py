"""An operator finds and releases each kind of Redisson's locks with `holdfast locks` and `holdfast unlock`."""

import contextlib
import hashlib
import json
import subprocess
import time
from pathlib import Path

import pytest
from lib import BINARY, releases
from lib.agent import PATIENT, Agent
from lib.jvm import OPTIONS, with_redisson
from lib.nodes import Cluster
from lib.processes import dialogue
from lib.server import Server
from lib.waiting import wait_for, wait_until

SLOW_MS = 1500
SETTINGS = ["--lock-log-slower-than", SLOW_MS]
# For each case: the holds as (lock, thread), the lock that a waiter wants, the kind in the list, and the owners.
LOCKS = {
    "plain": ([("plain", "a"), ("plain", "a")], "plain", "redisson", 1),
    "fair": ([("fair", "a")], "fair", "redisson", 1),
    "read": ([("read", "a"), ("read", "a"), ("read", "b")], "write", "redisson-read", 2),
    "write": ([("write", "a")], "read", "redisson-write", 1),
    "write-and-read": ([("write", "a"), ("read", "a")], "write", "redisson-write", 2),
    "fenced": ([("fenced", "a")], "fenced", "redisson", 1),
    "spin": ([("spin", "a")], "spin", "redisson", 1),
    "group": ([("group", "a")], "group", "redisson-multi", 1),
}
COUNTERS = ["semaphore", "permits", "latch"]


class Scene:
    """Redisson and the tools, which reach `leader` through `entrance`."""

    def __init__(self, stack, has_cluster):
        if has_cluster:
            self.cluster = stack.enter_context(Cluster(options=SETTINGS))
            self.cluster.wait_for_level(releases.LEVEL)
            self.entrance = stack.enter_context(Agent(self.cluster.nodes, *PATIENT))
            self.entrance.wait_until_ready()
            self.leader = self.cluster.leader()
        else:
            self.cluster = None
            self.entrance = self.leader = stack.enter_context(Server(*SETTINGS))
        program = [*with_redisson(), *OPTIONS[:2], Path(__file__).parent / "Holds.java", self.entrance.port]
        self.tell = stack.enter_context(dialogue(program))

    def lose_leader(self):
        if self.cluster:
            self.cluster.wait_for_followers()
            self.leader.kill()
            self.leader = self.cluster.leader()

    def redisson(self, *words):
        """Returns the locks that a waiter has got so far."""
        answer = self.tell(" ".join(words)).split()
        assert answer[:1] == ["entered:"], f"Redisson has failed at {words}"
        return set(answer[1:])

    def tool(self, *words):
        command = [BINARY, *words, "--url", f"redis://{self.entrance.address}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    def show(self, key):
        return json.loads(self.tool("locks", key, "--json").stdout)

    def listed(self):
        return {lock["key"]: lock for lock in json.loads(self.tool("locks", "--json").stdout)}

    def keys_beside(self, name):
        """Without the result of each release, which Redisson deletes a moment later."""
        keys = [key.decode() for key in self.entrance.ask("KEYS", f"*{name}*")]
        return sorted(key.replace(name, "NAME") for key in keys if not key.startswith("redisson_unlock_latch:"))

    def logged(self, key, text):
        """The log has a hash instead of the number at the end of the key."""
        name = f'"{key.removesuffix("1")}<sha256:{hashlib.sha256(key.encode()).hexdigest()[:8]}>"'
        return [line for line in self.leader.log_file.read_text().splitlines() if name in line and text in line]


@pytest.fixture(params=[pytest.param(False, id="server", marks=pytest.mark.gate), pytest.param(True, id="failover")])
def scene(request):
    with contextlib.ExitStack() as stack:
        yield Scene(stack, request.param)


def test_each_lock_is_listed_reported_and_released(scene):
    """Each case has two locks: its owner releases the first, and an operator the second."""
    keys = {f"{by}-{case}-1": LOCKS[case] for case in LOCKS for by in ("own", "forced")}
    for key, (holds, *_) in keys.items():
        for lock, thread in holds:
            scene.redisson("take", lock, key, thread)
    scene.lose_leader()

    listed = scene.listed()
    assert {key: (lock["kind"], lock["owners"]) for key, lock in listed.items()} == {
        key: (kind, owners) for key, (*_, kind, owners) in keys.items()}
    assert not any("stuck" in lock for lock in listed.values())
    # A crash loses the clients until the next renewal.
    assert {lock["client-name"] for lock in listed.values()} == {"" if scene.cluster else "holder"}

    for key, (_, wanted, *_) in keys.items():
        scene.redisson("await", wanted, key)
    wait_for(set(keys), lambda: {key for key, lock in scene.listed().items() if "stuck" in lock})
    wait_for(set(keys), lambda: {entry[3].decode() for entry in scene.entrance.ask("LOCKS", "SLOW", "COUNT", 99)
                                 if b"stuck" in entry and entry[7].decode() == listed[entry[3].decode()]["owner"]})
    assert scene.redisson("ask") == set()

    for case, (holds, *_) in LOCKS.items():
        own, forced = f"own-{case}-1", f"forced-{case}-1"
        for lock, thread in holds:
            scene.redisson("release", lock, own, thread)
        owners = [holder["owner"] for holder in scene.show(forced)["lock"]["holders"]]
        for owner in owners:
            done = scene.tool("unlock", forced, "--yes", "--owner", owner)
            assert done.returncode == 0 and "Released" in done.stdout, done

        wait_until(f"the waiters of {case} enter", lambda: {own, forced} <= scene.redisson("ask"))  # noqa: B023
        assert scene.keys_beside(forced) == scene.keys_beside(own)
        ends = {key: [(hold["owner"], hold["end"]) for hold in scene.show(key)["history"]] for key in (own, forced)}
        assert {end for _, end in ends[own]} == {"released"}, ends
        assert sorted(owner for owner, end in ends[forced] if end == "forced") == sorted(owners), ends
        wait_for(len(owners), lambda key: len(scene.logged(key, "released by force")), forced)
        assert scene.logged(own, "by force") == []


def test_counters_have_no_owner_and_cannot_be_released(scene):
    """Their names and TTLs are those of locks."""
    keys = {kind: f"lock:{kind}" for kind in COUNTERS}
    for kind, key in keys.items():
        scene.redisson("count", "create", kind, key)
        assert scene.entrance.ask("PEXPIRE", key, 3_600_000) == 1
    scene.lose_leader()

    def check_refusals(reasons):
        assert all((lock["owners"], lock["owner"]) == (0, "") for lock in scene.listed().values())
        for key in keys.values():
            done = scene.tool("unlock", key, "--yes")
            assert done.returncode == 1 and any(text in done.stderr for text in reasons), done
            assert "has ended" not in done.stderr, done
            assert scene.entrance.ask("EXISTS", key) == 1

    assert scene.listed() == {}
    check_refusals(["does not count as a lock"])
    for kind, key in keys.items():
        scene.redisson("count", "use", kind, key)

    awaited_while_old, created = set(), time.monotonic()

    def have_all_been_awaited_while_old():
        listed = scene.listed()
        assert not any("stuck" in lock for lock in listed.values()), listed
        if time.monotonic() > created + 2 * SLOW_MS / 1000:
            awaited_while_old.update(key for key, lock in listed.items() if lock["waiters"])
        return awaited_while_old == set(keys.values())

    wait_until("each counter is old and has a waiter", have_all_been_awaited_while_old)
    # A semaphore is listed only while somebody waits for it.
    check_refusals(["a count", "does not count as a lock"])
    assert "may be stuck" not in scene.leader.log_file.read_text()
