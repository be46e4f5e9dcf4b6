"""A rule with `connection` under gunicorn and Celery, whose workers share their address and have no client name."""

import contextlib
import os
import signal
import socket
import time

import pytest
from lib import IS_SHORT
from lib.agent import PATIENT, Agent
from lib.downloads import Downloads
from lib.processes import dialogue, end_group, free_port, listens, running
from lib.waiting import wait_until
from watchdog.workers import LEASE_S, PROGRAMS, SLACK_S

PACKAGES = ("redis==8.2.1", "django==6.1.4", "django-redis==7.0.0", "gunicorn==27.0.1", "celery==5.7.0",
            "packaging==26.4")


@contextlib.contextmanager
def shop(framework, server, folder):
    """Runs two workers of programs/shop.py. Yields a function that starts a job with a name and its seconds of work."""
    python = Downloads("watchdog").venv(*PACKAGES)
    port = free_port()
    where = {"cwd": folder, "env": {**os.environ, "URL": f"redis://{server.address}", "PYTHONPATH": str(PROGRAMS)}}
    arguments = {"gunicorn": f"shop --preload --workers 2 --bind 127.0.0.1:{port}",
                 "celery": "--app shop worker --concurrency 2"}[framework]

    def request(name, seconds):
        connection = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        connection.sendall(f"GET /{name}/{seconds} HTTP/1.0\r\n\r\n".encode())

    with contextlib.ExitStack() as stack:
        parent = stack.enter_context(running([python, "-m", framework, *arguments.split()], start_new_session=True,
                                             **where))
        stack.callback(end_group, parent)
        if framework == "gunicorn":
            wait_until("gunicorn listens", lambda: listens(port))
            yield request
        else:
            tell = stack.enter_context(dialogue([python, "-m", "shop"], **where))
            yield lambda name, seconds: tell(f"{name} {seconds}")


@pytest.mark.parametrize(("framework", "way"), [
    pytest.param("gunicorn", "direct", marks=pytest.mark.gate), ("gunicorn", "agent"),
    ("celery", "direct"), pytest.param("celery", "agent", marks=pytest.mark.gate)])
def test_slow_worker_keeps_its_lock_and_killed_worker_does_not(server, framework, way, tmp_path):
    def holder_of(name):
        return int(wait_until(f"{name} has the lock", (tmp_path / f"{name}.pid").read_text))

    def lost_updates(prefix):
        counter.write_text("0")
        start(f"{prefix}-slow", 3 * LEASE_S)
        holder_of(f"{prefix}-slow")
        start(f"{prefix}-fast", 0)
        wait_until("both jobs end", lambda: len(list(tmp_path.glob(f"{prefix}-*.done"))) == 2)
        return 2 - int(counter.read_text())

    counter = tmp_path / "counter"
    with contextlib.ExitStack() as stack:
        target = stack.enter_context(Agent([server], *PATIENT)) if way == "agent" else server
        start = stack.enter_context(shop(framework, target, tmp_path))
        if not IS_SHORT:
            assert lost_updates("control") == 1

        server.ask("CONFIG", "SET", "lock-watchdog", ":1:orders:* 5m connection")
        assert lost_updates("watched") == 0

        start("killed", 600)
        holder = holder_of("killed")
        start("next", 0)
        time.sleep(1.5 * LEASE_S)
        assert not (tmp_path / "next.pid").exists()

        os.kill(holder, signal.SIGKILL)
        killed_at = time.monotonic()
        assert holder_of("next") != holder
        took_s = time.monotonic() - killed_at
        print(f"the next worker had the lock after {took_s:.2f} s")
        assert took_s < LEASE_S + 2 + SLACK_S
