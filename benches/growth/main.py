"""Compares the CPU time of holdfast and of Redis for each data command, and for each way to load data.

Each runs on each of the `SHAPES`, at two sizes that differ by a factor of ten. The tables list the worst cases. Exits
with 1 if a case grows much faster than on Redis. HOLDFAST_BIN names the binary.
"""

import argparse
import contextlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from lib import BINARY, ROOT
from lib.resp import Connection, ErrorReply, encode
from lib.server import Server
from lib.waiting import wait_until
from shapes import SHAPES, Shape
from syntax import Command, Request, declared_commands

# Between the two sizes, a quadratic time grows ten times as much as a linear one. Caches explain a factor of two.
GROWTH_MAX = 3
RATIO_MAX = 2
# Two starts of a server differ by about this much CPU time.
NOISE_SECONDS = 0.005
END = b"end of the pipeline"
# The value stays in database 1, and each request gets a copy of its own in database 0. With `SYNC`, no other thread
# frees the earlier copies during the measurement.
PREPARE = """for _, db in ipairs({2, 0}) do redis.call('SELECT', db) redis.call('FLUSHDB', 'SYNC') end
             redis.call('SELECT', 1) redis.call('COPY', 'value', 'other', 'DB', 0)
             for n = 1, tonumber(ARGV[1]) do redis.call('COPY', 'value', 'key:' .. n, 'DB', 0) end"""


@dataclass(frozen=True)
class Effort:
    """How much is measured for one figure."""

    rounds: int
    # A pipeline takes about so long, unless it has this many requests.
    seconds: float
    requests_max: int
    loaded_bytes: int


@dataclass(frozen=True)
class Case:
    name: str
    shape: Shape
    # The seconds at the two sizes.
    holdfast: list[float]
    redis: list[float]

    def ratio(self) -> float:
        return max(own / other for own, other in zip(self.holdfast, self.redis, strict=True))

    def growth(self) -> float:
        """As a multiple of the growth on Redis."""
        return self.holdfast[1] / self.holdfast[0] / (self.redis[1] / self.redis[0])

    def row(self) -> str:
        times = " | ".join(" / ".join(f"{it * 1e6:,.1f}" for it in side) for side in (self.holdfast, self.redis))
        sizes = f"{self.shape.size} / {10 * self.shape.size}"
        return f"| {self.name} | {self.shape.name} | {sizes} | {times} | {self.ratio():.1f} | {self.growth():.1f} |"


def cpu_seconds(server: Server) -> float:
    """Of all threads. The clock is that of clock_getcpuclockid on Linux."""
    return time.clock_gettime(~server.process.pid << 3 | 2)


def start(binary: Path, shape: Shape, *options: str) -> Server:
    return Server("--appendonly", "no", *shape.options(), *options, binary=binary)


def create(client: Connection, shape: Shape, size: int) -> bytes:
    """Stores the value that `PREPARE` copies, and returns its payload."""
    client.ask("SELECT", 1)
    client.ask("DEL", "value")
    client.ask("EVAL", shape.script(size), 1, "value")
    payload: bytes = client.ask("DUMP", "value")
    client.ask("SELECT", 0)
    return payload


def pipeline_seconds(server: Server, client: Connection, request: Request, count: int, is_new: bool) -> float:
    """The time of one of `count` requests. Raises `ErrorReply` if the server refuses the first."""
    is_read = b"readonly" in request.command.flags
    client.ask("EVAL", PREPARE, 0, 0 if is_new else 1 if is_read else count)
    requests = b"".join(encode(*request.words(f"key:{1 if is_read else nth}")) for nth in range(1, count + 1))

    before = cpu_seconds(server)
    client.socket.sendall(requests + encode("ECHO", END))
    first = tail = client.file.readline()
    while not tail.endswith(END + b"\r\n"):
        tail = tail[-2 * len(END) :] + (client.file.read1() or sys.exit(f"{request.command.name} has ended the server"))
    # The kernel adds the time of a running thread only at a tick, or when that thread sleeps.
    while (seconds := cpu_seconds(server) - before) == 0:
        time.sleep(0.001)
    if first.startswith(b"-"):
        raise ErrorReply(first.decode().strip())
    return seconds / count


def request_seconds(server: Server, client: Connection, request: Request, is_new: bool, effort: Effort) -> float:
    measure = partial(pipeline_seconds, server, client, request, is_new=is_new)
    # The first request after another command can be much slower than later ones.
    count = max(2, min(effort.requests_max, int(effort.seconds / min(measure(1), measure(1)))))
    return min(measure(count) for _ in range(effort.rounds))


def variants(command: Command, shape: Shape, size: int, payload: bytes) -> Iterator[tuple[str, Request, bool]]:
    """Each has a name, a request, and whether its key is new."""
    name, one = f"`{command.name.upper()}`", Request(command, shape, size, 1, payload)
    yield name, one, False
    if replace(one, size=10, width=10).words("key") != replace(one, size=10).words("key"):
        yield f"{name}, all elements", replace(one, width=size), False
        if b"denyoom" in command.flags:
            yield f"{name}, all elements, new key", replace(one, width=size), True


def time_commands(binary: Path, shape: Shape, commands: list[Command], effort: Effort) -> dict[str, list[float]]:
    """The seconds at each size. A request that the server refuses has none."""
    times: dict[str, list[float]] = {}
    with start(binary, shape) as server, server.connect(600) as client:
        for size in (shape.size, 10 * shape.size):
            payload = create(client, shape, size)
            for command in commands:
                for name, request, is_new in variants(command, shape, size, payload):
                    with contextlib.suppress(ErrorReply):
                        seconds = request_seconds(server, client, request, is_new, effort)
                        times.setdefault(name, []).append(seconds)
    return times


def fill(server: Server, shape: Shape, size: int, count: int) -> None:
    with server.connect(600) as client:
        create(client, shape, size)
        client.ask("EVAL", PREPARE, 0, count)


def shows(server: Server, section: str, *lines: bytes) -> bool:
    return set(lines) <= set(server.ask("INFO", section).split())


def restart_seconds(has_journal: bool, binary: Path, shape: Shape, add: Callable[[Server], None]) -> float:
    with start(binary, shape, *(["--appendonly", "yes"] if has_journal else [])) as server:
        add(server)
        server.ask("BGREWRITEAOF" if has_journal else "SAVE")
        is_idle = partial(shows, server, "persistence", b"aof_rewrite_in_progress:0", b"aof_rewrite_scheduled:0")
        wait_until("the files are written", is_idle, 600)
        keys = server.ask("DBSIZE")
        server.kill()
        assert server.start(600).ask("DBSIZE") == keys
        return cpu_seconds(server)


def replication_seconds(redis: Path, binary: Path, shape: Shape, add: Callable[[Server], None]) -> float:
    with start(redis, shape, "--repl-diskless-sync-delay", "0") as source, start(binary, shape) as server:
        add(source)
        server.ask("REPLICAOF", source.host, source.port)
        wait_until("the copy is complete", partial(shows, server, "replication", b"master_link_status:up"), 600, 0.1)
        assert server.ask("DBSIZE") == source.ask("DBSIZE")
        return cpu_seconds(server)


def key_count(redis: Path, shape: Shape, size: int, total_bytes: int) -> int:
    """So many values of this size take `total_bytes` on Redis."""
    with start(redis, shape) as server, server.connect(600) as client:
        create(client, shape, size)
        client.ask("SELECT", 1)
        return max(2, total_bytes // int(client.ask("MEMORY", "USAGE", "value")))


def time_loads(binary: Path, redis: Path, shape: Shape, effort: Effort) -> dict[str, list[float]]:
    """The seconds for one key at each size, without the time that a server needs for hardly any data."""
    ways = {
        "start from `dump.rdb`": partial(restart_seconds, False),
        "start from the journal": partial(restart_seconds, True),
        "`REPLICAOF`": partial(replication_seconds, redis),
    }
    counts = {size: key_count(redis, shape, size, effort.loaded_bytes) for size in (shape.size, 10 * shape.size)}
    times = {}
    for name, load in ways.items():
        empty, *filled = (load(binary, shape, partial(fill, shape=shape, size=size, count=count))
                          for size, count in [(1, 0), *counts.items()])
        times[name] = [max(seconds - empty, NOISE_SECONDS) / count
                       for seconds, count in zip(filled, counts.values(), strict=True)]
    return times


def compare(redis: Path, shapes: list[Shape], effort: Effort) -> tuple[list[Case], list[str]]:
    """Returns the cases, and the commands that no case has."""
    with start(BINARY, shapes[0]) as server, server.connect() as client:
        groups = {shape.group for shape in shapes} | {"generic"}
        commands = [command for command in declared_commands(client) if command.group in groups]

    cases = []
    for shape in shapes:
        print(f"measuring: {shape.name}", file=sys.stderr, flush=True)
        own = [command for command in commands if command.group in (shape.group, "generic")]
        times = [time_commands(binary, shape, own, effort) | time_loads(binary, redis, shape, effort)
                 for binary in (BINARY, redis)]
        complete = [name for name in times[0] if all(len(side.get(name, [])) == 2 for side in times)]
        cases += [Case(name, shape, times[0][name], times[1][name]) for name in complete]
    measured = {case.name for case in cases}
    return cases, [command.name.upper() for command in commands if f"`{command.name.upper()}`" not in measured]


def print_table(title: str, cases: list[Case]) -> None:
    print(f"\n## {title}\n\n| case | value | elements | holdfast, µs | Redis, µs | ratio | growth |")
    print("|---|---|---:|---:|---:|---:|---:|", *(case.row() for case in cases), sep="\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shapes", nargs="*", help="measure only the values whose names contain one of these texts")
    parser.add_argument("--rows", type=int, default=10, help="the length of each table")
    parser.add_argument("--short", action="store_true", help="only check that everything works")
    options = parser.parse_args()
    shapes = [shape for shape in SHAPES if any(text in shape.name for text in options.shapes or [""])]
    if not shapes:
        parser.error("the values are: " + "; ".join(shape.name for shape in SHAPES))

    folder = subprocess.check_output([ROOT / "redis-tests" / "conda-server", "redis"], text=True).strip()
    effort = Effort(3, 0.02, 200, 16 << 20)
    if options.short:
        effort, shapes = Effort(1, 0, 2, 0), list({shape.group: replace(shape, size=2) for shape in shapes}.values())
    cases, unmeasured = compare(Path(folder, "redis-server"), shapes, effort)

    print_table("The worst ratios", sorted(cases, key=Case.ratio, reverse=True)[: options.rows])
    print_table("The fastest growth", sorted(cases, key=Case.growth, reverse=True)[: options.rows])
    slow = sum(case.ratio() > RATIO_MAX for case in cases)
    # A case that is still faster than on Redis has only lost a part of its lead.
    growing = sum(case.growth() > GROWTH_MAX and case.holdfast[1] > case.redis[1] for case in cases)
    print(f"\nOf {len(cases)} cases, {slow} cost more than {RATIO_MAX} times as much as on Redis, and {growing} grow "
          f"more than {GROWTH_MAX} times as fast.\nA server has refused: {', '.join(unmeasured) or 'nothing'}")
    return int(growing > 0 and not options.short)


if __name__ == "__main__":
    sys.exit(main())
