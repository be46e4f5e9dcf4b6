"""The durable default beside Redis with its defaults, which waits for no disk. The load is plain redis-benchmark.

Two more servers sync before they answer: Redis with `appendfsync always`, and the loop of ../load/answer.rs, which
shows the limit. All three run on the disk of this machine, and on one whose sync takes 1 ms. Nothing is pinned.
"""

import contextlib
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from hashlib import sha1

from lib import BINARY
from lib.processes import free_port, listens, running
from lib.resp import Connection
from lib.waiting import wait_until
from load import GENERATOR
from markdown import average, ratio, table
from network.lab import Lab
from setup import Setup, short_version

SCRIPT = """if redis.call('exists', KEYS[1]) == 1 then return redis.call('pttl', KEYS[1]) end
redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], ARGV[2])"""
# Nearly each key is new, and no lease ends during the run.
LOCKS = {"`SET NX PX`": "SET lock:a:__rand_int__ me NX PX 600000",
         "script": f"EVALSHA {sha1(SCRIPT.encode()).hexdigest()} 1 lock:b:__rand_int__ me 600000"}
# The options of redis-benchmark, and the number of requests on the disk of this machine.
CLIENTS = {"one client": ("-c 1", 6_000), "8 clients": ("-c 8", 24_000), "50 clients": ("-c 50", 60_000),
           "50 clients, 16 in a pipeline": ("-c 50 -P 16", 400_000)}
OWN_DISK, SLOW_DISK = "the disk of this machine", "a sync of 1 ms"
# The share of these requests that a server gets on each disk, so that each run takes about a second.
SHARES = {OWN_DISK: 1, SLOW_DISK: 1 / 4}
HOLDFAST, LIMIT, ALWAYS, REDIS = "holdfast", "limit", "Redis with `appendfsync always`", "Redis"
ROUNDS = 7


@contextlib.contextmanager
def started(setup: Setup, name: str, wrapper: Sequence[object]) -> Iterator[int]:
    """Yields the port of a server in an empty directory."""
    port = free_port()
    command = {
        HOLDFAST: [BINARY, "--port", port],
        LIMIT: [GENERATOR, f"127.0.0.1:{port}", "log"],
        ALWAYS: [setup.new_redis, "--port", port, "--appendonly", "yes", "--appendfsync", "always"],
        REDIS: [setup.new_redis, "--port", port],
    }[name]
    with tempfile.TemporaryDirectory() as folder, running([*wrapper, *command], cwd=folder, stdout=subprocess.DEVNULL):
        wait_until(f"{name} listens", lambda: listens(port))
        with Connection(port) as connection:
            connection.ask("SCRIPT", "LOAD", SCRIPT)
        yield port


def rate(port: int, count: int, arguments: str) -> float:
    """redis-benchmark fails if a reply is an error."""
    command = f"redis-benchmark -p {port} -q -r 1000000000 -n {count} {arguments}"
    output = subprocess.run(command.split(), capture_output=True, text=True, check=True).stdout
    return float(re.findall(r"([\d.]+) requests per second", output)[-1])


def measure_round(setup: Setup, lab: Lab) -> Iterator[tuple[str, str, str, float]]:
    """Yields the row, the disk and the server with each rate. The servers take turns, because the speed of a machine
    changes within seconds."""
    wrappers = {OWN_DISK: [], SLOW_DISK: [*lab.command, "disk", 0]}
    servers = [(OWN_DISK, REDIS), *((disk, name) for disk in wrappers for name in (HOLDFAST, LIMIT, ALWAYS))]
    with contextlib.ExitStack() as stack:
        ports = {(disk, name): stack.enter_context(started(setup, name, wrappers[disk])) for disk, name in servers}
        for clients, (options, count) in CLIENTS.items():
            for lock, request in LOCKS.items():
                for (disk, name), port in ports.items():
                    requests = setup.count(int(count * SHARES[disk]))
                    yield f"{clients}: {lock}", disk, name, rate(port, requests, f"{options} {request}")


def measure(setup: Setup) -> str:
    rates: dict[str, dict[tuple[str, str], list[float]]] = defaultdict(lambda: defaultdict(list))
    with Lab() as lab:
        for _ in setup.rounds(ROUNDS):
            for row, disk, name, value in measure_round(setup, lab):
                rates[row][disk, name].append(value)

    def cells(disk: str, row: str) -> list[str]:
        redis = average(rates[row][OWN_DISK, REDIS])
        ours, limit, always = (average(rates[row][disk, name]) for name in (HOLDFAST, LIMIT, ALWAYS))
        return [row, ours, *(f"{other} ({ratio(ours, other)})" for other in (redis, always, limit))]

    others = [f"{short_version(setup.new_redis)}, no fsync", ALWAYS, LIMIT]
    return "\n".join(table([f"locks per second with {disk}", HOLDFAST, *others], [cells(disk, row) for row in rates])
                     for disk in SHARES)
