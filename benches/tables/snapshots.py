"""The peak memory of a backup and of a compaction while clients use one large collection, beside Redis.

One server with `maxmemory 100mb` and a journal holds a single collection of 80 MB, while a client adds and removes
2,000 elements per second. Elements of the sorted set have 100 bytes, and the others 1 KB. The client removes the oldest
ones, except in the rows with a random order. The figures of Redis include the pages that its child does not share. The
limit is the memory that the manual recommends for this `maxmemory`. A snapshot keeps removed elements until it has
written their collection, so a slower machine has a higher peak.
"""

import contextlib
import hashlib
import itertools
import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from eviction import MB, info
from lib import BINARY
from lib.processes import children
from lib.resp import ErrorReply
from lib.server import Server
from lib.waiting import wait_until
from markdown import ratio, table
from setup import Setup, short_version

MAXMEMORY_MB, DATA_MB = 100, 80
OPTIONS = ["--maxmemory", MAXMEMORY_MB * MB, "--appendonly", "yes", "--auto-aof-rewrite-percentage", 0]
RULE_MB = (MAXMEMORY_MB + 32) * 4 // 3
JOBS_PER_SECOND, JOBS_PER_BATCH = 2000, 20
TIMEOUT_S = 120

Request = tuple[str | int, ...]


class Backlog(NamedTuple):
    """The request that adds the job with a number, and the one that takes a job after so many others."""

    add: Callable[[int], Request]
    take: Callable[[int], Request]


def job(number: int, length: int) -> str:
    return hashlib.shake_128(b"%d" % number).hexdigest(length // 2)


def schedule(number: int) -> Request:
    return "ZADD", "jobs", number, job(number, 100)


BACKLOGS = {
    "list": Backlog(lambda number: ("LPUSH", "jobs", job(number, 1000)), lambda _: ("RPOP", "jobs")),
    "sorted set": Backlog(schedule, lambda _: ("ZPOPMIN", "jobs")),
    "sorted set, in random order": Backlog(
        schedule, lambda taken: ("ZREM", "jobs", job(taken * 7919 % 300_000, 100))),
    "stream": Backlog(lambda number: ("XADD", "jobs", f"{number}-1", "job", job(number, 1000)),
                      lambda taken: ("XDEL", "jobs", f"{taken}-1")),
}


def back_up(server: Server) -> None:
    command = ["redis-cli", "-p", str(server.port), "--rdb", server.directory / "backup.rdb"]
    subprocess.run(command, check=True, capture_output=True, timeout=TIMEOUT_S)


def compact(server: Server) -> None:
    server.ask("BGREWRITEAOF")
    wait_until("the compaction has ended", lambda: not info(server, "aof_rewrite_in_progress"), TIMEOUT_S, pause_s=0.02)


def proc_mb(pid: int, file: str, field: str) -> float:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text())[0]) / 1024


def resident_mb(pid: int) -> float:
    """With the pages that a child does not share with its parent."""
    total = proc_mb(pid, "status", "VmRSS")
    for child in children(pid):
        with contextlib.suppress(OSError, IndexError):
            total += proc_mb(child, "smaps_rollup", "Private_Dirty")
    return total


def fill(server: Server, backlog: Backlog, data_mb: int) -> int:
    """Returns the number of jobs."""
    count = 0
    with server.connect(TIMEOUT_S) as connection:
        while info(server, "used_memory") < data_mb * MB:
            connection.ask_all([backlog.add(number) for number in range(count, count + 1000)])
            count += 1000
    return count


def peak_mb(binary: Path, backlog: Backlog, action: Callable[[Server], None], data_mb: int) -> tuple[float, int]:
    """Also returns the number of refused requests. The server is new, because an allocator keeps freed memory."""
    with Server(*OPTIONS, "--repl-diskless-sync-delay", 0, binary=binary) as server, ThreadPoolExecutor() as pool:
        count = fill(server, backlog, data_mb)
        pid = server.process.pid
        # Resets the peak, so that it does not come from filling the server.
        Path(f"/proc/{pid}/clear_refs").write_text("5")

        running = pool.submit(action, server)
        peak, refused, taken = 0.0, 0, 0
        with server.connect(TIMEOUT_S) as connection:
            while not running.done():
                batch_end = time.monotonic() + JOBS_PER_BATCH / JOBS_PER_SECOND
                pairs = [(backlog.add(count + nth), backlog.take(nth)) for nth in range(taken, taken + JOBS_PER_BATCH)]
                replies = connection.ask_all([request for pair in pairs for request in pair])
                taken += JOBS_PER_BATCH
                refused += sum(isinstance(reply, ErrorReply) for reply in replies)
                peak = max(peak, resident_mb(pid))
                time.sleep(max(0, batch_end - time.monotonic()))

        running.result()
        return max(peak, proc_mb(pid, "status", "VmHWM")), refused


def measure(setup: Setup) -> str:
    rows, data_mb = [], setup.count(DATA_MB)
    for (name, backlog), (purpose, action) in itertools.product(
            BACKLOGS.items(), {"backup": back_up, "compaction": compact}.items()):
        (own, refused), (other, _) = (peak_mb(binary, backlog, action, data_mb) for binary in (BINARY, setup.new_redis))
        shown = f"{own:.0f}", f"{other:.0f}"
        rows.append([f"{name}: {purpose}", *shown, ratio(*shown), str(refused)])

    head = [f"peak RSS, MB; limit {RULE_MB}", "holdfast", short_version(setup.new_redis), "ratio"]
    return table([*head, "requests that holdfast refused"], rows)
