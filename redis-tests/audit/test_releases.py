"""An operator releases a lock of each format, which its real library has taken twice in a row."""

import contextlib
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from audit.frameworks import java, php, python
from lib import BINARY, ROOT
from lib.jvm import OPTIONS, with_redisson
from lib.processes import dialogue
from lib.waiting import LIMIT_S, wait_until

# So long that only the release lets a waiter enter.
LEASE_S = 1800


def in_background(pool, *call, **options):
    """Returns a function that says whether the call has ended, and raises its exception."""
    future = pool.submit(*call, **options)
    return lambda: future.done() and future.result()


class Framework:
    """A holder and a waiter from frameworks.py. Most of them wait by trying again."""

    def __init__(self, stack, server, language, holder, waiter=None):
        self.pool = stack.enter_context(ThreadPoolExecutor())
        self.server, self.answers = server, []
        self.holder, self.waiter = (stack.enter_context(dialogue([*language(), name, server.port]))
                                    for name in (holder, waiter or holder))

    def take(self):
        assert self.holder(f"take lock:7 {LEASE_S}") == "true"

    def release(self):
        self.holder("release")

    def wait(self):
        """Returns a function that says whether the waiter has entered."""
        def enters():
            self.answers.append(self.waiter(f"take lock:7 {LEASE_S}"))
            return self.answers[-1] == "true"

        return in_background(self.pool, wait_until, "it enters", enters, pause_s=0.1)

    def has_tried(self):
        return self.answers or b"blocked_clients:1" in self.server.ask("INFO", "clients")


class Redisson:
    """Its waiters sleep until a message comes, except those of the spin lock."""

    def __init__(self, stack, server, held, wanted=None):
        program = ROOT / "redis-tests" / "redisson" / "Holds.java"
        self.tell = stack.enter_context(dialogue([*with_redisson(), *OPTIONS[:2], program, server.port]))
        self.server, self.held, self.wanted = server, held, wanted or held

    def take(self):
        self.tell(f"take {self.held} lock:7 a")

    def release(self):
        self.tell(f"release {self.held} lock:7 a")

    def wait(self):
        self.tell(f"await {self.wanted} lock:7")
        return lambda: "lock:7" in self.tell("ask")

    def has_tried(self):
        return look(self.server)["waiters"]


class Native:
    def __init__(self, stack, server, *options):
        self.pool = stack.enter_context(ThreadPoolExecutor())
        self.server, self.options = server, options

    def take(self):
        assert self.server.ask("LOCK", "lock:7", "a", "EX", LEASE_S, *self.options)

    def release(self):
        assert self.server.ask("UNLOCK", "lock:7", "a") == 1

    def wait(self):
        command = [BINARY, "lock", "--url", self.server.address, "lock:7", "--", "true"]
        return in_background(self.pool, subprocess.run, command, timeout=LIMIT_S, check=True)

    def has_tried(self):
        return look(self.server)["waiters"]


# For each case: its kind in LOCKS, and the driver with its arguments.
CASES = {
    "LOCK": ("lock", Native),
    "LOCK SHARED": ("shared", Native, "SHARED"),
    "RLock": ("redisson", Redisson, "plain"),
    "fair lock": ("redisson", Redisson, "fair"),
    "fenced lock": ("redisson", Redisson, "fenced"),
    "spin lock": ("redisson", Redisson, "spin"),
    "read lock": ("redisson-read", Redisson, "read", "write"),
    "write lock": ("redisson-write", Redisson, "write", "read"),
    "group": ("redisson-multi", Redisson, "group"),
    "Spring Integration": ("string", Framework, java, "registry"),
    "ShedLock": ("string", Framework, java, "shedlock"),
    "redis-py": ("string", Framework, python, "redis_py"),
    "python-redis-lock": ("string", Framework, python, "python_redis_lock", "python_redis_lock_waiter"),
    "Laravel": ("string", Framework, php, "laravel"),
    "Symfony": ("symfony", Framework, php, "symfony"),
    "Symfony's reader": ("symfony", Framework, php, "symfony_reader", "symfony"),
}


def look(server):
    """The only lock of the server."""
    def locks(*words):
        return json.loads(subprocess.check_output([BINARY, "locks", *words, "--json", "--url", server.address]))

    [listed] = locks()
    return locks(listed["key"])["lock"]


def unlock(server, lock):
    [holder] = lock["holders"]
    command = ["redis-cli", "-p", str(server.port), "UNLOCK", lock["key"], holder["owner"], "HOLD", holder["hold"]]
    return subprocess.check_output(command, text=True).strip()


@pytest.mark.parametrize("name", CASES)
def test_stale_identity_is_refused_and_the_right_one_wakes_a_waiter(server, name):
    kind, driver, *arguments = CASES[name]
    with contextlib.ExitStack() as stack:
        library = driver(stack, server, *arguments)
        library.take()
        first = look(server)
        assert first["kind"] == kind
        library.release()
        library.take()

        has_entered = library.wait()
        wait_until("the waiter has tried", library.has_tried)
        assert unlock(server, first).startswith("NOTHELD")
        assert not has_entered()

        assert unlock(server, look(server)) == "1"
        wait_until("the waiter enters", has_entered)
