#!/usr/bin/env python3
"""Compares `holdfast backup` with BGSAVE on a server whose data cannot be compressed and nearly fill `maxmemory`.

Meanwhile a client renews a lease, and takes and releases another lock. Each round starts a new server, because the
allocator keeps memory from earlier rounds. HOLDFAST_BIN names the server. Exits with 1 if a figure misses its target.
"""

import argparse
import random
import re
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "redis-tests"))

from lib import BINARY
from lib.resp import ErrorReply
from lib.server import Server
from lib.waiting import wait_until

MB = 1 << 20
NOISE = random.Random(1).randbytes(MB)
BATCH = 50
PAUSE_S = 0.002
TIMEOUT_S = 1200
MEMORY_RATIO_MAX = 1.1
RENEWAL_RATIO_MAX = 2


class Round(NamedTuple):
    seconds: float
    peak_mb: float
    refused_locks: int
    slowest_renewal_ms: float


def info(server: Server, field: str) -> str:
    return str(re.findall(rf"^{field}:(\S+)", server.ask("INFO").decode(), re.MULTILINE)[0])


def wait_for_info(server: Server, field: str, value: str) -> None:
    wait_until(f"{field} is {value}", lambda: info(server, field) == value, TIMEOUT_S, pause_s=0.05)


def fill(server: Server, megabytes: int) -> None:
    """Stores values of 1 to 100 KB, with a uniform logarithm. They are the same in each round."""
    sizes = random.Random(2)
    keys = stored_bytes = 0
    with server.connect(TIMEOUT_S) as connection:
        while stored_bytes < megabytes * MB:
            values = [NOISE[: int(1000 * 100 ** sizes.random())] for _ in range(BATCH)]
            replies = connection.ask_all([("SET", f"cache:{keys + at}", value) for at, value in enumerate(values)])
            assert set(replies) == {b"OK"}, set(replies)
            keys += BATCH
            stored_bytes += sum(map(len, values))


def use_locks(server: Server, done: threading.Event) -> tuple[int, float]:
    """Returns the number of refused new locks, and the milliseconds of the slowest renewal."""
    refused, slowest_s = 0, 0.0
    with server.connect(TIMEOUT_S) as connection:
        while not slowest_s or not done.wait(PAUSE_S):
            start = time.monotonic()
            assert connection.ask("PEXPIRE", "lock:held", TIMEOUT_S * 1000) == 1
            slowest_s = max(slowest_s, time.monotonic() - start)

            try:
                assert connection.ask("SET", "lock:new", "owner", "NX", "PX", 30_000) == b"OK"
            except ErrorReply:
                refused += 1
            connection.ask("DEL", "lock:new")
    return refused, slowest_s * 1000


def bgsave(server: Server) -> None:
    server.ask("BGSAVE")
    wait_for_info(server, "rdb_bgsave_in_progress", "0")
    assert info(server, "rdb_last_bgsave_status") == "ok"


def backup(server: Server) -> None:
    """Discards the image, because a real backup does not go to the disk of the server."""
    command = [BINARY, "backup", "-", "--url", f"redis://{server.address}"]
    ended = subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, timeout=TIMEOUT_S, check=False)
    assert ended.returncode == 0, ended.stderr


def measure(action: Callable[[Server], None], megabytes: int, has_journal: bool) -> Round:
    with Server("--appendonly", "yes" if has_journal else "no") as server, ThreadPoolExecutor() as pool:
        fill(server, megabytes)
        server.ask("SET", "lock:held", "owner", "NX", "PX", TIMEOUT_S * 1000)
        server.ask("CONFIG", "SET", "auto-aof-rewrite-percentage", 0)
        wait_for_info(server, "aof_rewrite_in_progress", "0")
        # Space for the keys that a snapshot has in its queue, but not for a copy of the data.
        server.ask("CONFIG", "SET", "maxmemory", int(info(server, "used_memory")) * 21 // 20 + 32 * MB)

        # Resets the peak, so that it does not come from filling the server.
        process = Path(f"/proc/{server.process.pid}")
        (process / "clear_refs").write_text("5")
        done = threading.Event()
        locks = pool.submit(use_locks, server, done)
        start = time.monotonic()
        try:
            action(server)
        finally:
            done.set()

        seconds = time.monotonic() - start
        peak_kb = int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0])
        return Round(seconds, peak_kb / 1024, *locks.result())


def report(name: str, saves: list[float], backups: list[float], ratio_max: float | None = None) -> bool:
    """Prints the medians of the rounds, and returns whether their ratio is within `ratio_max`."""
    saved, backed_up = statistics.median(saves), statistics.median(backups)
    ratio = backed_up / saved
    print(f"| {name} | {saved:.1f} | {backed_up:.1f} | {ratio:.2f} | {ratio_max or ''} |")
    return ratio_max is None or ratio <= ratio_max


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1024, help="the size of the data")
    parser.add_argument("--rounds", type=int, default=3, help="how often BGSAVE and a backup alternate")
    parser.add_argument("--journal", action="store_true", help="use `appendonly yes`, so that renewals need the disk")
    parser.add_argument("--short", action="store_true", help="only check that everything works")
    options = parser.parse_args()
    if options.short:
        options.megabytes, options.rounds = 32, 1

    saves, backups = [], []
    for _ in range(options.rounds):
        saves.append(measure(bgsave, options.megabytes, options.journal))
        backups.append(measure(backup, options.megabytes, options.journal))

    print(f"| {options.megabytes} MB | `BGSAVE` | `holdfast backup` | ratio | at most |\n|---|---:|---:|---:|---:|")
    report("seconds", [it.seconds for it in saves], [it.seconds for it in backups])
    is_small = report(
        "peak memory in MB", [it.peak_mb for it in saves], [it.peak_mb for it in backups], MEMORY_RATIO_MAX
    )
    is_quick = report(
        "slowest renewal in ms",
        [it.slowest_renewal_ms for it in saves],
        [it.slowest_renewal_ms for it in backups],
        RENEWAL_RATIO_MAX,
    )
    refused = [sum(it.refused_locks for it in rounds) for rounds in (saves, backups)]
    print(f"| refused locks in all rounds | {refused[0]} | {refused[1]} | | 0 |")
    meets_targets = is_small and is_quick and refused[1] == 0
    sys.exit(0 if meets_targets or options.short else 1)


if __name__ == "__main__":
    main()
