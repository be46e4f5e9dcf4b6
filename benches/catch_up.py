#!/usr/bin/env python3
"""Measures how three nodes with a large cache get through restarts, while clients rewrite it and renew short leases.

First a follower is killed, and misses a compaction. Then each node restarts in turn. The clients use an agent, and the
cache nearly fills `maxmemory`. HOLDFAST_BIN names the server. Exits with 1 if a figure misses its target.
"""

import argparse
import random
import re
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "redis-tests"))

from lib.agent import PATIENT, Agent
from lib.nodes import Cluster, Node
from lib.processes import free_port
from lib.resp import Connection
from lib.waiting import wait_until

MB = 1 << 20
BLOB = random.randbytes(100_000)
# The values have 1 to 100 KB, with a uniform logarithm.
KEYS_PER_MB = MB / 21_500
BATCH = 50
LEASES = 20
LEASE_MS = 5000
TIMEOUT_S = 120
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def memory_limit_mb(maxmemory_mb: int) -> int:
    """The lowest limit that docs/operating/sizing.md allows."""
    return (maxmemory_mb + 32) * 4 // 3


def write(connection: Connection, keys: range | list[int]) -> float:
    """Returns the written megabytes."""
    values = {key: BLOB[: int(1000 * 100 ** random.random())] for key in keys}
    replies = connection.ask_all([("SET", f"cache:{key}", value) for key, value in values.items()])
    assert set(replies) == {b"OK"}, set(replies)
    return sum(map(len, values.values())) / MB


def rewrite(agent: Agent, keys: int, mb_per_second: float, done: threading.Event) -> float:
    """Returns the rate that it has reached."""
    start = time.monotonic()
    written_mb = 0.0
    with agent.connect() as connection:
        while not done.wait(max(0, start + written_mb / mb_per_second - time.monotonic())):
            written_mb += write(connection, random.sample(range(keys), BATCH))
    return written_mb / (time.monotonic() - start)


def renew(agent: Agent, done: threading.Event) -> tuple[int, float]:
    """Returns the number of lost leases, which come back with another token, and the seconds of the slowest renewal."""
    requests = [("LOCK", f"job:{number}", "owner", "PX", LEASE_MS) for number in range(LEASES)]
    tokens: set[tuple[int, int]] = set()
    slowest = 0.0
    with agent.connect() as connection:
        while True:
            is_last = done.is_set()
            start = time.monotonic()
            replies = connection.ask_all(requests)
            slowest = max(slowest, time.monotonic() - start)
            assert all(isinstance(reply, int) for reply in replies), replies
            tokens.update(enumerate(replies))
            if is_last:
                return len(tokens) - LEASES, slowest
            done.wait(LEASE_MS / 3000)


def peak_mb(node: Node) -> int:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[0]) >> 10


def count(node: Node, text: str) -> int:
    return int(node.log_file.read_text().count(text))


def begin_compaction(cluster: Cluster) -> None:
    wait_until("a compaction begins", lambda: cluster.leader().ask("BGREWRITEAOF"), TIMEOUT_S, pause_s=0.2)


def wait_for_compaction(cluster: Cluster) -> None:
    idle = b"aof_rewrite_in_progress:0"
    wait_until("it ends", lambda: idle in cluster.leader().ask("INFO", "persistence"), TIMEOUT_S, pause_s=0.2)


def start(cluster: Cluster, node: Node) -> tuple[float, float]:
    """Returns the seconds until the node has loaded its files, and until it has applied what the leader has."""
    starts = count(node, "Ready to accept")
    port = free_port()
    node.environment["HOLDFAST_HTTP_PORT"] = str(port)
    begin = time.monotonic()
    node.start(cluster.nodes)

    wait_until("it has loaded", lambda: count(node, "Ready to accept") > starts, TIMEOUT_S, pause_s=0.02)
    loaded = time.monotonic() - begin

    url = f"http://127.0.0.1:{port}/readyz"
    wait_until("it is current", lambda: HTTP.open(url, timeout=TIMEOUT_S).read(), TIMEOUT_S, pause_s=0.02)
    return loaded, time.monotonic() - begin


def report(name: str, value: float, target: float | None = None) -> bool:
    print(f"| {name} | {round(value, 2)} | {'' if target is None else round(target, 2)} |", flush=True)
    return target is None or value <= target


def restart_nodes(cluster: Cluster, down_s: float, limit_mb: int) -> list[bool]:
    follower = cluster.followers()[0]
    peaks = [peak_mb(follower)]
    snapshots_before = sum(count(node, "Received a snapshot") for node in cluster.nodes)
    follower.kill()
    time.sleep(down_s / 3)
    begin_compaction(cluster)
    time.sleep(down_s * 2 / 3)

    loaded, current = start(cluster, follower)
    report("seconds until the follower has loaded its files", loaded)
    is_quick = report("seconds until it is current", current, 2 * loaded)
    time.sleep(down_s)

    begin = time.monotonic()
    for node in [cluster.leader(), *cluster.followers()]:
        peaks.append(peak_mb(node))
        node.terminate()
        start(cluster, node)
    report("seconds for the rolling restart", time.monotonic() - begin)

    # The memory also peaks later, while new values replace the loaded ones.
    begin_compaction(cluster)
    time.sleep(2 * down_s)
    peaks += map(peak_mb, cluster.nodes)
    snapshots = sum(count(node, "Received a snapshot") for node in cluster.nodes) - snapshots_before
    return [is_quick, report("snapshots sent", snapshots, 0), report("peak memory in MB", max(peaks), limit_mb)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1024, help="the size of the cache")
    parser.add_argument("--rate", type=float, default=10, help="rewritten megabytes per second")
    parser.add_argument("--down", type=float, default=15, help="the seconds for which the follower is down")
    parser.add_argument("--short", action="store_true", help="only check that everything works")
    options = parser.parse_args()
    if options.short:
        options.megabytes, options.rate, options.down = 16, 1, 1
    keys = int(options.megabytes * KEYS_PER_MB)
    maxmemory_mb = options.megabytes * 103 // 100 + 32

    with Cluster(options=["--maxmemory", f"{maxmemory_mb}mb"]) as cluster, Agent(cluster.nodes, *PATIENT) as agent:
        agent.wait_until_ready()
        with agent.connect() as connection:
            for first in range(0, keys, BATCH):
                write(connection, range(first, min(first + BATCH, keys)))
        wait_for_compaction(cluster)
        cluster.wait_for_followers(TIMEOUT_S)

        print(f"| {options.megabytes} MB, `maxmemory {maxmemory_mb}mb` | measured | at most |\n|---|---:|---:|")
        done = threading.Event()
        with ThreadPoolExecutor() as pool:
            rewrites = pool.submit(rewrite, agent, keys, options.rate, done)
            renewals = pool.submit(renew, agent, done)
            try:
                time.sleep(options.down / 3)
                results = restart_nodes(cluster, options.down, memory_limit_mb(maxmemory_mb))
            finally:
                done.set()

    lost, slowest = renewals.result()
    results.append(report("lost leases", lost, 0))
    report("seconds for the slowest renewal", slowest)
    report("rewritten MB per second", rewrites.result())
    sys.exit(0 if all(results) or options.short else 1)


if __name__ == "__main__":
    main()
