"""A process takes the lock and then pauses for longer than its lease, for example because of a garbage collection.
Another process takes the lock and writes. Then the first process continues, believes that it still holds the lock, and
writes.

A lock that expires cannot prevent this. A fencing token can: a number that increases with each holder, and that the
process sends with each write (lua/fenced_acquire.lua, lua/fenced_write.lua). `LOCK` also returns one.
"""

import os
import signal
import time
import uuid
from contextlib import contextmanager

from lib.processes import Worker
from stories.story import command_lock, connect, recipe

LEASE_MS = 500


@contextmanager
def recipe_lock(client, name, lease_ms):
    """Holds a lock by the recipes in lua/, and returns its fencing token."""
    token, taken = str(uuid.uuid4()), False
    while not taken:
        taken, number = recipe(client, "fenced_acquire")(keys=[name, f"{name}:fence"], args=[token, lease_ms])
        time.sleep(0 if taken else number / 1000)
    yield number
    recipe(client, "compare_and_delete")(keys=[name], args=[token])


def write(port, value, lock, fenced, pause=False):
    """Takes the lock and writes. Returns whether the write was accepted."""
    client = connect(port)
    with lock(client, "lock:page", LEASE_MS) as number:
        if pause:
            os.kill(os.getpid(), signal.SIGSTOP)
        if fenced:
            return bool(recipe(client, "fenced_write")(keys=["page"], args=[number, value]))
        return client.hset("page", "value", value) >= 0


def late_write(port, lock, fenced):
    """Returns whether the late write was accepted, and the final content of the page."""
    connect(port).flushall()
    first = Worker(write, port, "old", lock, fenced, True)
    _, status = os.waitpid(first.pid, os.WUNTRACED)
    assert os.WIFSTOPPED(status), "the first process has ended instead of pausing"
    try:
        assert Worker(write, port, "new", lock, fenced).result(), "the second process cannot write"
    finally:
        os.kill(first.pid, signal.SIGCONT)
    return first.result(), connect(port).hget("page", "value")


def test_paused_holder(story):
    with story.server() as server:
        for name, lock in (("the recipe", recipe_lock), ("LOCK", command_lock)):
            written, value = late_write(server.port, lock, fenced=True)
            story.check(f"the fencing token of {name} stops the late write", (written, value) == (False, "new"),
                        f"the page is {value}")
        written, value = late_write(server.port, command_lock, fenced=False)
        story.check("without the token, the late write replaces the newer one", (written, value) == (True, "old"),
                    f"the page is {value}")
