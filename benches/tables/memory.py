"""The memory of a million held locks, and the restart of a server that has them."""

import contextlib
import sys
import time
from pathlib import Path

from lib.resp import Connection, encode
from lib.server import Server, ServerProcess
from lib.waiting import wait_until
from load import OWNER, resident_bytes
from markdown import figure, rounded, table
from setup import Setup, on_server_core

# The requests that take a lock with a key of 17 bytes and an owner of 38. Those of Redisson are what its script calls.
KEY, HOLDER = "order:###########", OWNER.replace("#", "0001")
OF_REDISSON = [f"HINCRBY {KEY} {HOLDER} 1", f"PEXPIRE {KEY} 3600000"]
WITH_LEASE, WITH_SESSION = [f"LOCK {KEY} {HOLDER} PX 3600000"], [f"LOCK {KEY} {HOLDER} SESSION"]
BATCH, ROUNDS = 1000, 5


def take(connection: Connection, requests: list[str], numbers: range) -> None:
    """Prepares each batch while the server works on the one before. Each reply must be an integer."""
    def await_replies(count: int) -> None:
        replies = b""
        while replies.count(b"\n") < count:
            replies += connection.file.read1() or sys.exit("the server has closed the connection")
        assert (b"\n" + replies).count(b"\n:") == count, replies[:200]

    template, owed = b"".join(encode(*request.split()) for request in requests), 0
    for first in range(0, len(numbers), BATCH):
        batch = numbers[first : first + BATCH]
        encoded = b"".join(template.replace(b"#" * 11, b"%011d" % number) for number in batch)
        await_replies(owed)
        connection.socket.sendall(encoded)
        owed = len(batch) * len(requests)
    await_replies(owed)


def info(server: ServerProcess, field: str) -> int:
    return int(server.ask("INFO", "persistence").decode().split(f"\n{field}:")[1].split()[0])


def compact(server: ServerProcess) -> None:
    # The server may be running a compaction that it has started itself.
    wait_until("a compaction starts", lambda: server.ask("BGREWRITEAOF"), 600)
    wait_until("the compaction ends",
               lambda: info(server, "aof_rewrite_in_progress") + info(server, "aof_rewrite_scheduled") == 0, 600)


def restart_seconds(server: Server, keys: int) -> float:
    server.kill()
    start = time.monotonic()
    with on_server_core():
        server.spawn()
    found = wait_until("the server has its keys", lambda: server.ask("DBSIZE"), 600, pause_s=0.01)
    assert found == keys, found
    return time.monotonic() - start


def bytes_per_lock(binary: Path, requests: list[str], count: int) -> str:
    with Server("--appendonly", "no", binary=binary) as server, server.connect() as connection:
        # The first locks cause allocations that belong to no single lock.
        take(connection, requests, range(count, count + BATCH))
        before = resident_bytes(server.process.pid)
        take(connection, requests, range(count))
        assert connection.ask("DBSIZE") == count + BATCH
        return rounded((resident_bytes(server.process.pid) - before) / count)


def measure(setup: Setup) -> str:
    count, ours = 20_000 if setup.is_short else 1_000_000, setup.servers["holdfast"]
    rows = [["bytes of memory per lock of Redisson",
             *(bytes_per_lock(binary, OF_REDISSON, count) for binary in setup.servers.values())]]
    for name, requests in ("`LOCK .. PX`", WITH_LEASE), ("`LOCK .. SESSION`", WITH_SESSION):
        rows.append([f"bytes of memory per {name}", bytes_per_lock(ours, requests, count), *"-" * len(setup.peers)])
    with contextlib.ExitStack() as stack:
        options = "--appendonly", "yes", "--appendfsync", "everysec", "--auto-aof-rewrite-percentage", 0
        servers = [stack.enter_context(Server(*options, binary=binary)) for binary in setup.servers.values()]
        for server in servers:
            with server.connect() as connection:
                take(connection, OF_REDISSON, range(count))
            compact(server)
        rows.append(["bytes on disk per lock of Redisson",
                     *(rounded(info(server, "aof_base_size") / count) for server in servers)])
        rounds = [[restart_seconds(server, count) for server in servers] for _ in setup.rounds(ROUNDS)]
    rows.append(["seconds to restart after a crash", *map(figure, zip(*rounds, strict=True))])
    return table([f"{count:,} locks", *setup.servers], rows)
