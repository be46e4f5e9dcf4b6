"""Eviction with `allkeys-lru`: the hit ratio and the cost of a SET beside Redis, and the delay of locks.

The servers are shared caches with `maxmemory 32mb` and `allkeys-lru`. For the hits, a client reads entries of 400 bytes
with a Zipf distribution, and writes those that it misses. There are four times as many entries as fit into Redis. The
pipelined `SET`s write 100 bytes to new keys. Neither server has a journal.

In the second table, one client repeats `LOCK` and `UNLOCK` on three nodes, while another writes entries of 5 KB. One
cluster must evict, and the other has room for all writes.
"""

import contextlib
import itertools
import random
import re
import statistics
import subprocess
import time
from collections.abc import Iterator

from lib import BINARY
from lib.nodes import Cluster
from lib.processes import Worker
from lib.releases import LEVEL
from lib.resp import Connection
from lib.server import Server, ServerProcess
from load import cpu_seconds
from markdown import compared, ratio, rounded, table
from setup import Setup, on_server_core, short_version

MB = 1 << 20
MAXMEMORY = 32 * MB
POLICY = ["--maxmemory-policy", "allkeys-lru"]
ROUNDS = 15

# The hit ratio. The rate is fixed, because the servers know the last access of a key only roughly.
ENTRY = b"x" * 400
ZIPF_EXPONENT = 0.99
READS_PER_SECOND, READS_PER_BATCH = 40_000, 200
READ_SECONDS = 40

# The cost of a SET.
SETS_PER_ROUND = 200_000

# The delay of locks.
PAGE = b"<p>A cached page.</p>" * 240
PAGES_PER_BATCH = 20
WRITE_MB_PER_SECOND = 10
LOCK_SECONDS = 1.2


def info(server: ServerProcess, field: str) -> int:
    return int(re.findall(rf"(?m)^{field}:(\d+)", server.ask("INFO").decode())[0])


def store(connection: Connection, keys: list[str], value: bytes) -> None:
    replies = set(connection.ask_all([("SET", key, value) for key in keys]))
    assert replies <= {b"OK"}, replies


@contextlib.contextmanager
def holdfast_and_redis(setup: Setup) -> Iterator[list[Server]]:
    binaries = BINARY, setup.new_redis
    with contextlib.ExitStack() as stack:
        with on_server_core():
            servers = [stack.enter_context(Server("--appendonly", "no", "--maxmemory", MAXMEMORY, *POLICY, binary=each))
                       for each in binaries]
        yield servers


def hit_ratio(setup: Setup) -> list[list[str]]:
    """An application reads keys with a Zipf distribution, and writes those that it misses."""
    chance = random.Random(1)
    with holdfast_and_redis(setup) as servers:
        connections = [server.connect() for server in servers]
        # Both caches begin full, with keys that are never read. The data are four times what fits into Redis.
        for connection in connections:
            store(connection, [f"stale:{number:07}" for number in range(MAXMEMORY // len(ENTRY))], ENTRY)
        keys = [f"entry:{number:07}" for number in range(4 * connections[1].ask("DBSIZE"))]
        weights = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, len(keys) + 1)))

        batches = setup.count(READ_SECONDS * READS_PER_SECOND // READS_PER_BATCH)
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
    hits = ([100 - 100 * count / READS_PER_BATCH for count in counts[batches // 2 :]] for counts in misses)
    return [["hits, % of reads", *compared(*hits)], ["entries that fit", *compared(*([size] for size in sizes))]]


def sets_per_cpu_second(server: Server, count: int) -> float:
    """Nearly each key is new. redis-benchmark fails if a reply is an error."""
    before = cpu_seconds(server.process.pid)
    command = f"redis-benchmark -p {server.port} -t set -n {count} -r 2000000000 -d 100 -c 50 -P 16 -q"
    subprocess.run(command.split(), check=True, stdout=subprocess.DEVNULL)
    return count / (cpu_seconds(server.process.pid) - before)


def evicting_sets(setup: Setup) -> list[str]:
    count = setup.count(SETS_PER_ROUND)
    with holdfast_and_redis(setup) as servers:
        for server in servers:
            while not info(server, "evicted_keys"):
                sets_per_cpu_second(server, SETS_PER_ROUND // 4)
        rounds = [[sets_per_cpu_second(server, count) for server in servers] for _ in setup.rounds(ROUNDS)]
    return ["pipelined `SET`s that evict, per CPU second", *compared(*zip(*rounds, strict=True))]


def write_pages(leader: ServerProcess, prefix: str, seconds: float) -> float:
    """Returns the megabytes per second that it has reached."""
    start, written = time.monotonic(), 0
    with leader.connect(60) as connection:
        while time.monotonic() < start + seconds:
            store(connection, [f"{prefix}:{written + number}" for number in range(PAGES_PER_BATCH)], PAGE)
            written += PAGES_PER_BATCH
            time.sleep(max(0, start + written * len(PAGE) / MB / WRITE_MB_PER_SECOND - time.monotonic()))
    return written * len(PAGE) / MB / (time.monotonic() - start)


def time_locks(leader: ServerProcess, prefix: str, seconds: float) -> tuple[list[float], float]:
    """Returns the milliseconds of each LOCK, and the rate of the writes beside them."""
    writer, end = Worker(write_pages, leader, prefix, seconds), time.monotonic() + seconds
    times_ms = []
    with leader.connect(60) as connection:
        while (start := time.monotonic()) < end:
            assert connection.ask("LOCK", "order", "owner", "PX", 30_000)
            times_ms.append(1000 * (time.monotonic() - start))
            assert connection.ask("UNLOCK", "order", "owner")
    return times_ms, writer.result()


def percentile(times: list[float], percent: int) -> float:
    return sorted(times)[len(times) * percent // 100]


def lock_delay(setup: Setup) -> str:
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
        rounds = [[time_locks(leader, f"round-{number}", LOCK_SECONDS) for leader in leaders]
                  for number in setup.rounds(ROUNDS)]
        assert [info(leader, "evicted_keys") > 0 for leader in leaders] == [True, False]

    sides = list(zip(*rounds, strict=True))
    rows = [["cache writes, MB per second", *compared(*([rate for _, rate in side] for side in sides))]]
    for name, percent in ("median", 50), ("p99", 99):
        shown = [rounded(statistics.median(percentile(times_ms, percent) for times_ms, _ in side), 3) for side in sides]
        rows.append([f"time to lock: {name}, ms", *shown, ratio(*shown)])
    return table(["three nodes", "full, evicting", "with free memory", "ratio"], rows)


def measure(setup: Setup) -> str:
    head = ["one server", "holdfast", short_version(setup.new_redis), "ratio"]
    return table(head, [*hit_ratio(setup), evicting_sets(setup)]) + "\n" + lock_delay(setup)
