"""The resident memory of small collections, beside Redis.

Each server is new and has no journal. The figure is the growth of its resident memory for each of 40,000 keys with
names of 15 bytes, including the auxiliary keys that Redisson stores with them.
"""

import time
from collections.abc import Callable
from pathlib import Path

from lib.resp import ErrorReply
from lib.server import Server
from load import resident_bytes
from markdown import ratio, table
from setup import Setup, short_version

KEYS, BATCH = 40_000, 20
TTL_MS = 3_600_000
NOW_MS = int(time.time() * 1000)

Request = tuple[str | bytes | int, ...]


def owner(number: int) -> str:
    return f"8743c9c0-0795-4907-87fd-6c719a6b458{number}:1"


def lock(key: str) -> list[Request]:
    return [("HINCRBY", key, owner(0), 1), ("PEXPIRE", key, TTL_MS)]


def read_lock(key: str) -> list[Request]:
    requests: list[Request] = [("HSET", key, "mode", "read"), ("PEXPIRE", key, TTL_MS)]
    for reader in map(owner, range(8)):
        requests += [("HINCRBY", key, reader, 1), ("SET", f"{{{key}}}:{reader}:rwlock_timeout:1", 1, "PX", TTL_MS)]
    return requests


def fair_lock(key: str) -> list[Request]:
    requests = lock(key)
    for place in range(1, 4):
        requests += [("RPUSH", f"redisson_lock_queue:{{{key}}}", owner(place)),
                     ("ZADD", f"redisson_lock_timeout:{{{key}}}", NOW_MS + place * 300_000, owner(place))]
    return requests


def semaphore(key: str) -> list[Request]:
    return [("SET", key, 5), *(("ZADD", f"{{{key}}}:timeout", NOW_MS + nth, f"permit-{nth:09}") for nth in range(5))]


def job(key: str) -> list[Request]:
    fields = {"name": "send-welcome-email", "data": "d" * 300, "opts": '{"attempts":3,"backoff":1000}', "delay": 0,
              "priority": 0, "attemptsMade": 1, "timestamp": NOW_MS, "processedOn": NOW_MS}
    return [("HSET", key, field, str(value)) for field, value in fields.items()]


# The requests that store each shape under a key. Those of Redisson are what its scripts call.
SHAPES: dict[str, Callable[[str], list[Request]]] = {
    "Redisson's lock": lock,
    "its read lock with 8 readers": read_lock,
    "its fair lock with 3 waiters": fair_lock,
    "its semaphore with 5 leased permits": semaphore,
    "a job: hash of 8 fields, one of 300 bytes": job,
    "a session: hash of 6 fields of 60 bytes":
        lambda key: [("HSET", key, f"sessionAttr:name{nth}", "v" * 60) for nth in range(6)],
    "a rate limit: sorted set of 20 times":
        lambda key: [("ZADD", key, NOW_MS + nth, f"{NOW_MS + nth}") for nth in range(20)],
    "a list of 10 ids": lambda key: [("RPUSH", key, 100_000 + nth) for nth in range(10)],
    "a hash of 20 short fields": lambda key: [("HSET", key, f"field{nth:03}", f"value{nth:05}") for nth in range(20)],
    "a set of 3 short members": lambda key: [("SADD", key, f"member{nth:07}") for nth in range(3)],
    "a hash of one field with a TTL":
        lambda key: [("HSETEX", key, "PX", TTL_MS, "FIELDS", 1, "field001", "value00001")],
}


def bytes_per_key(binary: Path, shape: Callable[[str], list[Request]], count: int) -> str:
    """The server is new, because an allocator keeps freed memory."""
    with Server("--appendonly", "no", binary=binary) as server, server.connect() as connection:
        def store(numbers: range) -> None:
            for first in numbers[::BATCH]:
                keys = [f"order:{number:09}" for number in range(first, first + BATCH)]
                replies = connection.ask_all([request for key in keys for request in shape(key)])
                assert not any(isinstance(reply, ErrorReply) for reply in replies), replies

        # The first keys cause allocations that belong to no single key.
        store(range(count, count + 10 * BATCH))
        before = resident_bytes(server.process.pid)
        store(range(count))
        return f"{(resident_bytes(server.process.pid) - before) / count:,.0f}"


def measure(setup: Setup) -> str:
    binaries, rows = (setup.servers["holdfast"], setup.new_redis), []
    for name, shape in SHAPES.items():
        shown = [bytes_per_key(binary, shape, setup.count(KEYS)) for binary in binaries]
        rows.append([name, *shown, ratio(*shown)])
    return table(["bytes of memory per key", "holdfast", short_version(setup.new_redis), "ratio"], rows)
