#!/usr/bin/env python3
"""Compares holdfast with Redis 8.8: CPU time for streams, bitmaps and HyperLogLog, and the memory of a stream.

    data_types.py HOLDFAST [OPERATIONS]     (default: 100,000 operations in each round)

See docs/reference/benchmarks.md. Environment: REDIS_BIN (default: that of redis-tests/conda-server).
"""

import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

PIPELINE = 50
ROUNDS = 3
# The memory is measured with this many times the operations of a round, in entries.
MEMORY_FACTOR = 5
JOURNALS = {"no": [], "everysec": ["--appendonly", "yes", "--appendfsync", "everysec"]}

# Returns the requests of the operation with a number, one in each line.
Operation = Callable[[int], str]


def event(n: int) -> str:
    return f"event completed job {n} owner {n * 0x9E3779B97F4A7C15 % 2**64:016x}"


def add_numbered(n: int) -> str:
    return f"XADD s {n}-0 {event(n)}"


def consume(n: int) -> str:
    return f"XREADGROUP GROUP g c{n % 10} COUNT 1 STREAMS s >\nXACK s g {n}-0"


# For each workload: what fills the server first, and what is measured.
CPU_WORKLOADS: dict[str, tuple[Operation | None, Operation]] = {
    "`XADD`": (None, lambda n: f"XADD s * {event(n)}"),
    "`XADD .. MAXLEN ~ 10000`": (None, lambda n: f"XADD s MAXLEN ~ 10000 * {event(n)}"),
    "`XREADGROUP .. COUNT 1`, `XACK`": (add_numbered, consume),
    "`SETBIT`": (None, lambda n: f"SETBIT b {n * 7919 % 1_000_000} 1"),
    "`PFADD`, one key": (None, lambda n: f"PFADD h visitor:{n}"),
    "`PFADD`, 1,000 keys": (None, lambda n: f"PFADD h{n % 1000} visitor:{n}"),
}
MEMORY_WORKLOADS: dict[str, Operation] = {
    "one number": lambda n: f"XADD s * temperature {n % 40}",
    "three short fields": lambda n: f"XADD s * {event(n)}",
    "200 bytes of text": lambda n: f"XADD s * payload {n:x>200}",
}


def encode(lines: str) -> bytes:
    requests = (line.split(" ") for line in lines.split("\n"))
    arrays = (f"*{len(argv)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in argv) for argv in requests)
    return "".join(arrays).encode()


def batches(operation: Operation, count: int) -> list[bytes]:
    numbers = range(1, count + 1)
    return [encode("\n".join(map(operation, numbers[at : at + PIPELINE]))) for at in range(0, count, PIPELINE)]


@dataclass
class Server:
    pid: int
    connection: socket.socket

    def send(self, pipelines: Iterable[bytes]) -> None:
        """Sends each pipeline after the replies to the one before. No reply may be an error or nil."""
        for pipeline in pipelines:
            self.connection.sendall(pipeline + b"PING\r\n")
            replies = b"\n"
            while not replies.endswith(b"+PONG\r\n"):
                replies += self.connection.recv(1 << 20) or sys.exit("the server has closed the connection")
            if b"\n-" in replies or b"\n*-1" in replies:
                sys.exit(f"the server replies {replies[:200]!r}")

    def cpu_ns(self) -> int:
        """Of all threads, with their time in the kernel."""
        return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{self.pid}/task").glob("*/schedstat"))

    def resident_bytes(self) -> int:
        return 1024 * int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())[0])


@contextmanager
def started(binary: str, options: list[str]) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX) as connection:
        path = f"{directory}/socket"
        command = [binary, "--port", "0", "--unixsocket", path, "--dir", directory, "--save", "", *options]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            try:
                while connection.connect_ex(path) != 0:
                    if process.poll() is not None:
                        sys.exit(f"{binary} does not start")
                    time.sleep(0.01)
                server = Server(process.pid, connection)
                server.send([encode("XGROUP CREATE s g 0 MKSTREAM")])
                yield server
            finally:
                process.kill()


def cpu_ns(binary: str, options: list[str], preparation: list[bytes], measured: list[bytes]) -> int:
    with started(binary, options) as server:
        server.send(preparation)
        before = server.cpu_ns()
        server.send(measured)
        return server.cpu_ns() - before


def memory_bytes(binary: str, pipelines: list[bytes]) -> int:
    """The first entries do not count, because the allocator takes its memory in large steps at the start."""
    with started(binary, []) as server:
        server.send(pipelines)
        before = server.resident_bytes()
        server.send(pipelines * MEMORY_FACTOR)
        return max(1, server.resident_bytes() - before)


def main(holdfast: str, count: int) -> None:
    conda_server = [str(Path(__file__).resolve().parent.parent / "redis-tests" / "conda-server"), "redis"]
    redis = os.environ.get("REDIS_BIN") or subprocess.check_output(conda_server, text=True).strip() + "/redis-server"
    print("| workload | journal | holdfast CPU us | Redis 8.8 CPU us |\n|---|---|---:|---:|")
    for name, (prepare, operation) in CPU_WORKLOADS.items():
        preparation, measured = batches(prepare, count) if prepare else [], batches(operation, count)
        for journal, options in JOURNALS.items():
            rounds = [[cpu_ns(it, options, preparation, measured) for it in (holdfast, redis)] for _ in range(ROUNDS)]
            ours, theirs = (statistics.median(times) / count / 1000 for times in zip(*rounds, strict=True))
            print(f"| {name} | {journal} | {ours:.2f} | {theirs:.2f} ({theirs / ours:.2f}x) |", flush=True)
    print("\n| entry of a stream | holdfast bytes | Redis 8.8 bytes |\n|---|---:|---:|")
    for name, operation in MEMORY_WORKLOADS.items():
        pipelines = batches(operation, count)
        ours, theirs = (memory_bytes(it, pipelines) / count / MEMORY_FACTOR for it in (holdfast, redis))
        print(f"| {name} | {ours:.1f} | {theirs:.1f} ({theirs / ours:.2f}x) |", flush=True)


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) == 3 else 100_000)
