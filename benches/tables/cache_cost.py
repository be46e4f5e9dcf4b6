"""The CPU time of the leader for the requests of a cache, beside a master of Redis with two replicas.

The table compares the leader of three nodes with a master of Redis that has `appendonly yes` and two replicas, each
with `maxmemory 64mb`. Each `GET` of `redis-benchmark` finds its key, and each `SET` evicts one. The time includes
compactions. Only holdfast waits for a quorum before it replies.
"""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from eviction import MB, POLICY, info, store
from lib.nodes import Cluster
from lib.releases import LEVEL
from lib.server import Server, ServerProcess
from lib.waiting import wait_until
from load import cpu_seconds
from markdown import compared, table
from setup import Setup, on_server_core, short_version

MAXMEMORY = 64 * MB
OPTIONS = ["--maxmemory", MAXMEMORY, *POLICY]
# The bytes of a value, the number of clients, and the requests in one round.
LOADS = {"1 KB": (1000, 50, 40_000), "50 KB": (50_000, 20, 4000)}
ROUNDS = 7
# With so many names, nearly each SET makes a new key, and evicts another one.
NEW_KEYS = 2_000_000_000


@contextlib.contextmanager
def leader_and_master(setup: Setup) -> Iterator[list[ServerProcess]]:
    with contextlib.ExitStack() as stack:
        def redis(*options: object) -> Server:
            return stack.enter_context(Server(*OPTIONS, "--appendonly", "yes", *options, binary=setup.new_redis))

        with on_server_core():
            cluster = stack.enter_context(Cluster(options=OPTIONS))
            # Without the limit, a replica that falls behind would be dropped, and the master would have less to do.
            master = redis("--repl-diskless-sync-delay", 0, "--client-output-buffer-limit", "replica 0 0 0")
            for _ in range(2):
                redis("--replicaof", master.host, master.port)

        cluster.wait_for_level(LEVEL)
        wait_until("both replicas are online", lambda: master.ask("INFO", "replication").count(b"state=online") == 2)
        yield [cluster.leader(), master]


def cpu_seconds_with_children(server: ServerProcess) -> float:
    """Redis compacts its log in a child process, whose time counts once it has ended."""
    fields = Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(") ")[2].split()
    return cpu_seconds(server.process.pid) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def wait_for_rest(server: ServerProcess) -> None:
    """Waits for the work that requests leave behind."""
    assert server.ask("WAIT", 2, 10_000) == 2
    wait_until("the compaction has ended", lambda: not info(server, "aof_rewrite_in_progress"), pause_s=0.02)


def microseconds_per_request(server: ServerProcess, count: int, arguments: str) -> float:
    """redis-benchmark fails if a reply is an error."""
    before = cpu_seconds_with_children(server)
    command = f"redis-benchmark -p {server.port} -q -n {count} {arguments}"
    subprocess.run(command.split(), check=True, stdout=subprocess.DEVNULL)
    wait_for_rest(server)
    return 1e6 * (cpu_seconds_with_children(server) - before) / count


def measure_load(setup: Setup, name: str) -> list[list[str]]:
    value_bytes, clients, count = LOADS[name]
    stored_keys = MAXMEMORY // 2 // value_bytes

    def row(servers: list[ServerProcess], command: str, keys: int) -> list[str]:
        arguments = f"-t {command} -r {keys} -d {value_bytes} -c {clients}"
        rounds = [[microseconds_per_request(server, setup.count(count), arguments) for server in servers]
                  for _ in setup.rounds(ROUNDS)]
        return [f"`{command}` of {name}, {clients} clients", *compared(*zip(*rounds, strict=True))]

    def fill(servers: list[ServerProcess], prefix: str, keys: int) -> None:
        for server in servers:
            with server.connect(60) as connection:
                store(connection, [f"{prefix}:{number:012}" for number in range(keys)], b"x" * value_bytes)
            wait_for_rest(server)

    with leader_and_master(setup) as servers:
        # Each GET finds its key, and each SET finds the cache full.
        fill(servers, "key", stored_keys)
        reads = row(servers, "GET", stored_keys)
        fill(servers, "other", stored_keys)
        return [row(servers, "SET", NEW_KEYS), reads]


def measure(setup: Setup) -> str:
    head = ["CPU time of the leader for one request, µs", "holdfast", short_version(setup.new_redis), "ratio"]
    return table(head, [row for name in LOADS for row in measure_load(setup, name)])
