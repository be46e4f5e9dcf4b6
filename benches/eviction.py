#!/usr/bin/env python3
"""Measures eviction with `allkeys-lru`: the hit ratio and the cost of a SET beside Redis 8.8, and the delay of locks.

The two sides of each row take turns within one run, so that a change in the speed of the machine affects both. The
servers run on one core, and the clients on another. HOLDFAST_BIN names the server. Exits with 1 if a row misses its
target.
"""

import argparse
import contextlib
import itertools
import random
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parent / folder) for folder in ("../redis-tests", "tables")]

from lib import BINARY
from lib.nodes import Cluster
from lib.processes import Worker
from lib.releases import LEVEL
from lib.resp import Connection
from lib.server import Server, ServerProcess
from setup import from_conda, on_server_core

MB = 1 << 20
MAXMEMORY = 32 * MB
POLICY = ["--maxmemory-policy", "allkeys-lru"]
ROUNDS = 7

# The hit ratio. The rate is fixed, because the servers know the last access of a key only roughly.
ENTRY = b"x" * 400
ZIPF_EXPONENT = 0.99
READS_PER_SECOND, READS_PER_BATCH = 40_000, 200
READ_SECONDS = 40

# The cost of a SET.
SETS_PER_ROUND = 400_000

# The delay of locks.
PAGE = b"<p>A cached page.</p>" * 240
PAGES_PER_BATCH = 20
WRITE_MB_PER_SECOND = 10
LOCK_SECONDS = 3


def info(server: ServerProcess, field: str) -> int:
    return int(re.findall(rf"(?m)^{field}:(\d+)", server.ask("INFO").decode())[0])


def cpu_seconds(server: Server) -> float:
    """Of all its threads, with their time in the kernel."""
    threads = Path(f"/proc/{server.process.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def store(connection: Connection, keys: list[str], value: bytes) -> None:
    replies = set(connection.ask_all([("SET", key, value) for key in keys]))
    assert replies <= {b"OK"}, replies


def report(what: str, measured: str, compared: str, result: str, target: str, is_met: bool) -> bool:
    print(f"| {what} | {measured} | {compared} | {result} | {target}{'' if is_met else ' (missed)'} |", flush=True)
    return is_met


def describe(ratios: list[float]) -> str:
    return f"{statistics.median(ratios):.2f}x ({min(ratios):.2f} to {max(ratios):.2f})"


@contextlib.contextmanager
def holdfast_and_redis() -> Iterator[list[Server]]:
    binaries = BINARY, from_conda("redis")
    with contextlib.ExitStack() as stack:
        with on_server_core():
            servers = [stack.enter_context(Server("--appendonly", "no", "--maxmemory", MAXMEMORY, *POLICY, binary=each))
                       for each in binaries]
        yield servers


def measure_hit_ratio(scale: float) -> bool:
    """An application reads keys with a Zipf distribution, and writes those that it misses."""
    chance = random.Random(1)
    with holdfast_and_redis() as servers:
        connections = [server.connect() for server in servers]
        # Both caches begin full, with keys that are never read. The data are four times what fits into Redis.
        for connection in connections:
            store(connection, [f"stale:{number:07}" for number in range(MAXMEMORY // len(ENTRY))], ENTRY)
        keys = [f"entry:{number:07}" for number in range(4 * connections[1].ask("DBSIZE"))]
        weights = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, len(keys) + 1)))

        batches = int(READ_SECONDS * scale * READS_PER_SECOND / READS_PER_BATCH)
        misses: list[list[int]] = [[], []]
        start = time.monotonic()
        for batch in range(batches):
            time.sleep(max(0, start + batch * READS_PER_BATCH / READS_PER_SECOND - time.monotonic()))
            wanted = chance.choices(keys, cum_weights=weights, k=READS_PER_BATCH)
            for connection, counts in zip(connections, misses, strict=True):
                values = connection.ask("MGET", *wanted)
                missing = [key for key, value in zip(wanted, values, strict=True) if value is None]
                store(connection, missing, ENTRY)
                counts.append(len(missing))
        sizes = [connection.ask("DBSIZE") for connection in connections]

    # The first half warms the caches up.
    ours, theirs = (100 - 100 * statistics.mean(counts[batches // 2 :]) / READS_PER_BATCH for counts in misses)
    return report(f"hit ratio, {len(keys):,} keys", f"{ours:.1f} % with {sizes[0]:,} keys",
                  f"Redis: {theirs:.1f} % with {sizes[1]:,} keys", f"{ours - theirs:+.1f} points", "at least -2",
                  ours - theirs >= -2)


def sets_per_cpu_second(server: Server, count: int) -> float:
    """Nearly each key is new. redis-benchmark fails if a reply is an error."""
    before = cpu_seconds(server)
    command = f"redis-benchmark -p {server.port} -t set -n {count} -r 2000000000 -d 100 -c 50 -P 16 -q"
    subprocess.run(command.split(), check=True, stdout=subprocess.DEVNULL)
    return count / (cpu_seconds(server) - before)


def measure_set(scale: float) -> bool:
    count = int(SETS_PER_ROUND * scale)
    with holdfast_and_redis() as servers:
        for server in servers:
            while not info(server, "evicted_keys"):
                sets_per_cpu_second(server, SETS_PER_ROUND // 4)
        rounds = [[sets_per_cpu_second(server, count) for server in servers] for _ in range(ROUNDS)]

    ours, theirs = map(statistics.median, zip(*rounds, strict=True))
    ratios = [holdfast / redis for holdfast, redis in rounds]
    return report("pipelined `SET` that evicts, per CPU second", f"{ours:,.0f}", f"Redis: {theirs:,.0f}",
                  describe(ratios), "at least 1.5x", statistics.median(ratios) >= 1.5)


def write_pages(leader: ServerProcess, prefix: str, seconds: float) -> float:
    """Returns the megabytes per second that it has reached."""
    start, written = time.monotonic(), 0
    with leader.connect() as connection:
        while time.monotonic() < start + seconds:
            store(connection, [f"{prefix}:{written + number}" for number in range(PAGES_PER_BATCH)], PAGE)
            written += PAGES_PER_BATCH
            time.sleep(max(0, start + written * len(PAGE) / MB / WRITE_MB_PER_SECOND - time.monotonic()))
    return written * len(PAGE) / MB / (time.monotonic() - start)


def time_locks(leader: ServerProcess, prefix: str, seconds: float) -> tuple[list[float], float]:
    """Returns the milliseconds of each LOCK, and the rate of the writes beside them."""
    writer, end = Worker(write_pages, leader, prefix, seconds), time.monotonic() + seconds
    times_ms = []
    with leader.connect() as connection:
        while (start := time.monotonic()) < end:
            assert connection.ask("LOCK", "order", "owner", "PX", 30_000)
            times_ms.append(1000 * (time.monotonic() - start))
            assert connection.ask("UNLOCK", "order", "owner")
    return times_ms, writer.result()


def p99(times: list[float]) -> float:
    return sorted(times)[len(times) * 99 // 100]


def measure_lock(scale: float) -> bool:
    """One cluster is full, and the other has room for all writes."""
    with contextlib.ExitStack() as stack:
        with on_server_core():
            clusters = [stack.enter_context(Cluster(options=["--maxmemory", limit, *POLICY]))
                        for limit in (MAXMEMORY, 2048 * MB)]
        for cluster in clusters:
            cluster.wait_for_level(LEVEL)
            with cluster.leader().connect(60) as connection:
                store(connection, [f"first:{number}" for number in range(2 * MAXMEMORY // len(PAGE))], PAGE)
            cluster.wait_for_followers()

        leaders = [cluster.leader() for cluster in clusters]
        rounds = [[time_locks(leader, f"round-{number}", LOCK_SECONDS * scale) for leader in leaders]
                  for number in range(ROUNDS)]
        assert [info(leader, "evicted_keys") > 0 for leader in leaders] == [True, False]

    full, roomy = ([p99(times_ms) for times_ms, _ in side] for side in zip(*rounds, strict=True))
    ratios = [evicting / other for evicting, other in zip(full, roomy, strict=True)]
    rate = statistics.median(rate for sides in rounds for _, rate in sides)
    return report(f"p99 of `LOCK` on three nodes, beside {rate:.1f} MB/s of evicting writes",
                  f"{statistics.median(full):.2f} ms", f"with room: {statistics.median(roomy):.2f} ms",
                  describe(ratios), "at most 1.2x", statistics.median(ratios) <= 1.2)


ROWS = {"hits": measure_hit_ratio, "set": measure_set, "lock": measure_lock}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--short", action="store_true", help="only check that everything works")
    options = parser.parse_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"unknown rows: {', '.join(sorted(unknown))}")

    print("| | holdfast | compared with | result | target |\n|---|---:|---:|---:|---|", flush=True)
    results = [ROWS[row](0.1 if options.short else 1) for row in options.rows or ROWS]
    sys.exit(0 if options.short or all(results) else 1)


if __name__ == "__main__":
    main()
