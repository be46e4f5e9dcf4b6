"""The tests need the installed package, pytest, gevent and eventlet. HOLDFAST_BIN names the server's program."""

import subprocess
import sys
import textwrap
import time

import pytest
import redis

LIMIT_S = 60


def wait_until(condition):
    deadline = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.01)


@pytest.fixture
def locks(holdfast_locks):
    return holdfast_locks


@pytest.fixture
def admin(holdfast_url):
    with redis.Redis.from_url(holdfast_url) as client:
        yield client


@pytest.fixture
def run_program(holdfast_url):
    """Runs the parts of a program that finds the server in `URL`. Returns its standard error."""

    def run(*parts):
        code = "\n".join([f"URL = {holdfast_url!r}", *map(textwrap.dedent, parts)])
        done = subprocess.run(
            [sys.executable, "-c", code], capture_output=True, text=True, timeout=LIMIT_S, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stderr

    return run
