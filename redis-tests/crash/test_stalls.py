"""A hanging disk, a frozen process and a slow script cost no living holder its lock, and keep no dead holder's."""

import concurrent.futures
import contextlib
import re
import threading
import time
import urllib.request

import pytest
import redis
from cluster.clocks import build
from crash.test_forgotten import assert_only_forgotten_hold_ends, begin_job, lock
from lib import IS_SHORT
from lib.processes import free_port
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

LEASE_S = 6
SLOW_SCRIPT = """local function now() local time = redis.call('time') return time[1] + time[2] / 1e6 end
local till = now() + ARGV[1] while now() < till do end"""


class Stalling(Server):
    def __init__(self, folder, sync_ms=0):
        self.http_port, self.mark = free_port(), folder / "hangs"
        super().__init__("--appendonly", "yes", "--http-port", self.http_port, directory=folder)
        self.environment = {"LD_PRELOAD": str(build(folder, "hung_disk")), "HUNG_DISK": str(self.mark),
                            "HUNG_DISK_MS": str(sync_ms)}

    @contextlib.contextmanager
    def stalled(self, cause):
        begin, end = (self.mark.touch, self.mark.unlink) if cause == "disk" else (self.stop, self.resume)
        begin()
        try:
            yield
        finally:
            end()

    def get(self, path):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{self.http_port}{path}", timeout=LIMIT_S) as response:
            return response.read().decode()

    def logged_stalls(self, cause):
        """Their lengths in seconds."""
        return list(map(float, re.findall(rf"The server stalled for ([\d.]+) seconds, because {cause}", self.log())))


@contextlib.contextmanager
def renewed(server, key):
    """A lock of redis-py that a thread renews each second. Raises at the end if a renewal has failed."""
    held = redis.Redis(port=server.port, socket_timeout=None).lock(key, LEASE_S, thread_local=False)
    done = threading.Event()
    assert held.acquire(blocking=False) and held.reacquire()

    def renew():
        while not done.wait(1):
            held.reacquire()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        renewals = pool.submit(renew)
        try:
            yield
        finally:
            done.set()
        renewals.result()
    held.release()


@pytest.mark.parametrize("cause", ["disk", "process"])
@pytest.mark.parametrize("stall_s", [pytest.param(9, marks=pytest.mark.gate), *([] if IS_SHORT else [5, 45, 90])])
def test_stall_keeps_locks_and_counts_for_other_keys(tmp_path, cause, stall_s):
    with Stalling(tmp_path) as server, renewed(server, "lock:7"), renewed(server, "orders:7"), renewed(server, "4711"):
        assert server.ask("SET", "482913", "code", "NX", "EX", 4) == b"OK"
        with server.stalled(cause):
            time.sleep(stall_s)
        assert server.ask("EXISTS", "lock:7", "orders:7", "4711") == 3
        assert server.ask("GET", "482913") is None

        # A busy machine can stall the server too, but not for so long.
        words = {"disk": "it was waiting for a disk", "process": "its process did not run|a command"}[cause]
        wait_until("the log names the stall", lambda: "The server stalled" in server.log())
        assert len([it for it in server.logged_stalls(f"(?:{words})") if it > stall_s - 2.5]) == 1, server.log()
        seconds = re.findall(r"holdfast_stall_seconds_total\S+ (\S+)", server.get("/metrics"))
        assert max(map(float, seconds)) > stall_s - 2.5


@pytest.mark.gate
def test_server_reports_its_state_while_its_disk_hangs_and_keeps_no_abandoned_connection(tmp_path):
    with Stalling(tmp_path) as server, server.connect() as writer, server.stalled("disk"):
        writer.send("SET", "lock", "a", "NX", "EX", 60)
        wait_until("the log names the disk", lambda: "The disk hangs" in server.log())
        time.sleep(1)
        for _ in range(20):
            with server.connect() as abandoned:
                abandoned.send("SET", "lock:abandoned", "a", "NX", "EX", 60)

        assert server.ask("PING") == b"PONG" and server.get("/healthz").strip() == "ok"
        assert "holdfast_locks 1\n" in server.get("/metrics")
        wait_until("the connections are closed", lambda: b"connected_clients:2\r" in server.ask("INFO", "clients"))


def assert_dead_holder_ends(server, meanwhile):
    with server.connect(timeout=60) as connection:
        assert connection.ask("SET", "lock", "dead", "NX", "EX", LEASE_S) == b"OK"
        granted = time.monotonic()
        while connection.ask("EXISTS", "lock"):
            meanwhile(connection)
        leases = (time.monotonic() - granted) / LEASE_S
    print(f"  the lock has ended after {leases:.1f} leases")
    assert leases <= 4


def test_lock_of_a_dead_holder_ends_although_each_sync_takes_three_seconds(tmp_path):
    with Stalling(tmp_path, sync_ms=3000) as server, server.stalled("disk"), server.connect() as writer:
        def write(_):
            writer.send("SET", "other", "a")
            time.sleep(0.2)

        assert_dead_holder_ends(server, write)
        assert len(server.logged_stalls("it was waiting")) > 2, server.log()


def test_lock_of_a_dead_holder_ends_although_a_slow_script_runs_again_and_again(tmp_path):
    with Stalling(tmp_path) as server:
        assert_dead_holder_ends(server, lambda connection: connection.ask("EVAL", SLOW_SCRIPT, 0, 3))
        assert len(server.logged_stalls("a command or script was slow")) > 2, server.log()


def test_late_grant_is_a_break_without_a_stall(tmp_path):
    with Stalling(tmp_path, sync_ms=1800) as server, server.connect() as writer, server.connect() as late:
        begin_job(server)
        with server.stalled("disk"):
            # The grant waits for the sync that has just begun, and then for its own.
            writer.send("SET", "other", "a")
            time.sleep(0.2)
            assert late.ask(*lock("stock", 8000)) is None
        assert not server.logged_stalls("")
        assert_only_forgotten_hold_ends(server)
