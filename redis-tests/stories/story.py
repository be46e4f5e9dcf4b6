"""Shared code of the stories.

Each story starts its servers and runs with the lock, and then again without it. The problem must occur
in the second run, because otherwise the story proves nothing.
"""

import uuid
from contextlib import contextmanager
from pathlib import Path

import redis
from lib import ROOT
from lib.processes import Worker, forks
from lib.waiting import LIMIT_S

HERE = Path(__file__).resolve().parent
RECIPES = ROOT / "lua"


def connect(port, **options):
    return redis.Redis(port=port, decode_responses=True, **options)


def recipe(client, name):
    """A recipe from lua/, to be called with `keys` and `args`."""
    return client.register_script((RECIPES / f"{name}.lua").read_text())


@contextmanager
def command_lock(client, name, lease_ms=30_000):
    """Holds a lock by LOCK, and returns its fencing token."""
    owner, token = str(uuid.uuid4()), None
    while token is None:
        token = client.execute_command("LOCK", name, owner, "PX", lease_ms, "BLOCK", 1000)
    try:
        yield token
    finally:
        client.execute_command("UNLOCK", name, owner)


def together(count, work, *arguments, **options):
    """Runs `work(number, *arguments, **options)` in `count` processes that start together. Returns all results."""
    barrier = forks.Barrier(count)

    def begin(number):
        barrier.wait(LIMIT_S)
        return work(number, *arguments, **options)

    return [part.result() for part in [Worker(begin, number) for number in range(count)]]
