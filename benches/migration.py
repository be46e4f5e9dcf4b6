#!/usr/bin/env python3
"""Measures the pause of `holdfast migrate switch` to three nodes, and the CPU time of the relay beside HAProxy.

The pause is the longest time that a busy client waits for a reply. It needs an idle machine, but the CPU time of each
process in the pause does not. HOLDFAST_BIN names the binary. Exits with 1 if a median misses its target.
"""

import argparse
import contextlib
import re
import socket
import socketserver
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "redis-tests"))

from lib.downloads import install
from lib.nodes import Cluster
from lib.processes import free_port, listens, running
from lib.server import Server
from lib.waiting import wait_until
from migrate.moving import Move, Redis, fill, single

# The keys, the connections, and the longest pause in seconds.
PAUSES = [(10_000, 500, 0.3), (100_000, 500, 1.5)]
# Keys that stay behind on a distant Redis may at most double the pause for some locks.
LOCKS, SKIPPED_KEYS, ROUND_TRIP_S, SKIPPED_RATIO_MAX = 100, 1_000_000, 0.002, 2.0
CPU_RATIO_MAX = 1.5
REQUESTS = 50_000
HAPROXY = """global
    nbthread 1
    maxconn 1000
listen redis
    mode tcp
    timeout connect 5s
    timeout client 1h
    timeout server 1h
    bind 127.0.0.1:{port}
    server redis {address}
"""


def cpu_s(pid: int) -> float:
    """The CPU time of all threads of a process. The clock is that of clock_getcpuclockid on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


def pause_s(keys: int, connections: int) -> float:
    """A tenth of the connections is blocked, and a tenth has a subscription."""
    with Cluster() as cluster, Redis() as redis, contextlib.ExitStack() as stack:
        cluster.wait_for_followers()
        fill(redis, keys)
        move = Move(redis, cluster, ["--url", ",".join(node.address for node in cluster.nodes)])
        stack.enter_context(move.proxy)
        busy, *others = [stack.enter_context(move.proxy.connect()) for _ in range(connections)]
        for number, connection in enumerate(others):
            connection.ask("CLIENT", "SETNAME", f"client-{number}")
            if number % 10 == 0:
                connection.send("BRPOP", "jobs", 0)
            elif number % 10 == 1:
                connection.ask("SUBSCRIBE", "news")

        pids = [server.process.pid for server in (redis, move.proxy, cluster.leader(), *cluster.followers())]
        switch, longest, used = move.start_switch("--max-pause", 50), 0.0, ""
        while switch.poll() is None:
            before, start = [cpu_s(pid) for pid in pids], time.monotonic()
            busy.ask("SET", "lock:busy", "a", "NX", "PX", 30_000)
            if time.monotonic() - start > longest:
                longest = time.monotonic() - start
                used = ", ".join(f"{cpu_s(pid) - earlier:.2f}" for pid, earlier in zip(pids, before, strict=True))
            time.sleep(0.002)
        output = switch.communicate()[0]
        assert switch.returncode == 0, output
        print(f"    {longest:.2f} s; CPU seconds of Redis, the proxy, the leader and the followers: {used}")
        return longest


def forward(source: socket.socket, destination: socket.socket, delay_s: float) -> None:
    destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with contextlib.suppress(OSError):
        while received := source.recv(1 << 20):
            time.sleep(delay_s)
            destination.sendall(received)
        destination.shutdown(socket.SHUT_WR)


def pause_beside_cache_s(skipped_keys: int) -> float:
    """The pause that the command reports. A forwarder delays each request to Redis."""
    class Delay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection((redis.host, redis.port)) as far:
                threading.Thread(target=forward, args=(far, self.request, 0), daemon=True).start()
                forward(self.request, far, ROUND_TRIP_S)

    port = free_port()
    with (Redis() as redis, Server("--appendonly", "yes") as holdfast,
          socketserver.ThreadingTCPServer(("127.0.0.1", port), Delay) as forwarder):
        threading.Thread(target=forwarder.serve_forever, daemon=True).start()
        fill(redis, skipped_keys)
        redis.ask("EVAL", "for n = 1, ARGV[1] do redis.call('SET', 'lock:' .. n, 'a', 'PX', 600000) end", 0, LOCKS)
        move = Move(redis, holdfast, ["--url", holdfast.address])
        move.proxy.source = f"127.0.0.1:{port}"
        with move.proxy:
            output = move.start_switch("--locks-only", "--match", "lock:*").communicate()[0]
        forwarder.shutdown()
    switched = re.search(rf"Switched {LOCKS} keys .* pause of (\d+) ms", output)
    print(f"    {switched[0] if switched else output}")
    return int(switched[1]) / 1000 if switched else float("inf")


def cpu_us(pid: int, port: int, requests: int) -> float:
    """The CPU time of a process for each request that 50 clients send through its port."""
    before = cpu_s(pid)
    subprocess.run(["redis-benchmark", "-p", str(port), "-n", str(requests), "-c", "50", "-r", "10000", "-q", "SET",
                    "lock:__rand_int__", "owner", "NX", "PX", "30000"], check=True, capture_output=True)
    return (cpu_s(pid) - before) * 1e6 / requests


def cpu_ratio(rounds: int, requests: int) -> float:
    install("haproxy")
    with single() as move:
        port, config = free_port(), move.redis.directory / "haproxy.cfg"
        config.write_text(HAPROXY.format(port=port, address=move.redis.address))
        with running(["haproxy", "-db", "-f", config]) as haproxy:
            wait_until("HAProxy listens", lambda: listens(port))
            proxies = [(move.proxy.process.pid, move.proxy.port), (haproxy.pid, port)]
            pairs = [[cpu_us(*proxy, requests) for proxy in proxies] for _ in range(rounds)]
    for own, other in pairs:
        print(f"    the proxy {own:.1f} µs, HAProxy {other:.1f} µs")
    return statistics.median(own / other for own, other in pairs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--short", action="store_true", help="only check that everything works")
    options = parser.parse_args()
    rounds, divisor = (1, 50) if options.short else (options.rounds, 1)

    ratio = cpu_ratio(rounds, REQUESTS // divisor)
    print(f"CPU time for a request: {ratio:.2f} times that of HAProxy (target: {CPU_RATIO_MAX})")
    has_missed = ratio > CPU_RATIO_MAX
    for all_keys, connections, target_s in PAUSES:
        keys = all_keys // divisor
        median_s = statistics.median(pause_s(keys, connections) for _ in range(rounds))
        print(f"pause with {keys:,} keys and {connections} connections: {median_s:.2f} s (target: {target_s} s)")
        has_missed |= median_s > target_s

    skipped_keys = SKIPPED_KEYS // divisor
    alone_s, beside_s = (statistics.median(pause_beside_cache_s(keys) for _ in range(rounds))
                         for keys in (0, skipped_keys))
    print(f"pause with {LOCKS} locks beside {skipped_keys:,} keys: {beside_s:.3f} s, and without them {alone_s:.3f} s "
          f"(target: {SKIPPED_RATIO_MAX} times that)")
    has_missed |= not beside_s / alone_s <= SKIPPED_RATIO_MAX
    return int(has_missed and not options.short)


if __name__ == "__main__":
    sys.exit(main())
