"""Shared code of the stories: it downloads redis-py and pottery, starts processes, and records the results.

Each story is a program. It starts its servers and runs with the lock, and then again without it. The problem must occur
in the second run, because otherwise the story proves nothing.
"""

import traceback
import uuid
from contextlib import contextmanager
from pathlib import Path

from lib import ROOT, harness
from lib.downloads import Missing
from lib.processes import Worker, forks
from lib.waiting import LIMIT_S

HERE = Path(__file__).resolve().parent
PACKAGES = ("redis==8.1.0", "pottery==3.0.1")
RECIPES = ROOT / "lua"


def run_story(title, body):
    """Runs a story: `body(story)`."""
    def run(client):
        client.make_importable(*PACKAGES)
        import redis  # noqa: F401 (once, instead of in each process)
        try:
            body(Story(client))
        except Missing:
            raise
        except Exception:
            client.record("the story runs to its end", "failed", traceback.format_exc())
            traceback.print_exc()

    harness.run("stories", title, run)


class Story:
    """Gives a story its servers and records its checks."""

    def __init__(self, client):
        self.client, self.server = client, client.server

    def check(self, what, truth, found):
        """Records whether `what` is true. `found` shows the reader the observed values."""
        print(f"  {'ok' if truth else 'NOT OK'}: {what} ({found})", flush=True)
        self.client.record(what, "passed" if truth else "failed", str(found))


def connect(port, **options):
    """A redis-py client for this port. `run_story` installs redis-py, so this file cannot import it at the top."""
    import redis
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
