"""The slowest renewal of a lease while another client works on one huge collection, beside Redis.

One client sends requests with 500 elements each, or reads a hash whose other fields expire together. After each of its
requests, another client renews a lease. The figure is the most CPU time that the server has used from one renewal to
the next, as the median of five runs. No server has a journal.
"""

import contextlib
import itertools
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from lib.resp import encode
from lib.server import Server
from load import cpu_seconds
from markdown import figure, table
from setup import Setup, on_server_core, short_version

ELEMENTS, EXPIRING_FIELDS, BATCH, ROUNDS = 2_200_000, 500_000, 500, 5

# The commands that add and remove elements, and the words that add one.
TYPES: dict[str, tuple[str, str, Callable[[str], tuple[str, ...]]]] = {
    "a hash": ("HSET", "HDEL", lambda name: (name, "1")),
    "a set": ("SADD", "SREM", lambda name: (name,)),
    "a sorted set": ("ZADD", "ZREM", lambda name: (name.removeprefix("user:"), name)),
}


def batches(count: int) -> Iterator[list[str]]:
    return ([f"user:{number}" for number in range(first, first + BATCH)] for first in range(0, count, BATCH))


def slowest_renewal_ms(server: Server, requests: Iterable[bytes]) -> float:
    """Sends a renewal after each request of another client. The result is the most CPU time that the server has used
    from one renewal to the next, so other load on the machine does not distort it."""
    with server.connect() as other, server.connect() as holder:
        holder.ask("SET", "lock:job", "me", "PX", 30_000)
        times = [cpu_seconds(server.process.pid)]
        for request in requests:
            other.socket.sendall(request)
            assert holder.ask("PEXPIRE", "lock:job", 30_000) == 1
            other.reply()
            times.append(cpu_seconds(server.process.pid))
    return 1000 * max(after - before for before, after in itertools.pairwise(times))


@contextlib.contextmanager
def started(binary: Path) -> Iterator[Server]:
    with contextlib.ExitStack() as stack:
        with on_server_core():
            server = stack.enter_context(Server("--appendonly", "no", binary=binary))
        yield server


def during_expiry_ms(server: Server, count: int) -> float:
    """The fields have one deadline, as after HEXPIREAT at midnight. The other client reads a field that stays."""
    def reads() -> Iterator[bytes]:
        while time.time() < midnight + 2:
            yield encode("HGET", "huge", "stays")

    with server.connect() as connection:
        start = time.time()
        connection.ask("HSET", "huge", "stays", 1)
        for names in batches(count):
            connection.ask("HSET", "huge", *(word for name in names for word in (name, 1)))

        midnight = time.time() + 3 * (time.time() - start) + 1
        for names in batches(count):
            connection.ask("HPEXPIREAT", "huge", int(midnight * 1000), "FIELDS", len(names), *names)

    assert time.time() < midnight - 0.1, "the fields have expired before the measurement"
    time.sleep(midnight - 0.1 - time.time())
    return slowest_renewal_ms(server, reads())


def measure(setup: Setup) -> str:
    binaries = setup.servers["holdfast"], setup.new_redis
    count, expiring = setup.count(ELEMENTS), setup.count(EXPIRING_FIELDS)
    rounds: dict[str, dict[Path, list[float]]] = defaultdict(lambda: defaultdict(list))

    for name, (add, remove, words) in TYPES.items():
        adding = [encode(add, "huge", *itertools.chain(*map(words, names))) for names in batches(count)]
        removing = [encode(remove, "huge", *names) for names in batches(count)]
        for _, binary in itertools.product(setup.rounds(ROUNDS), binaries):
            with started(binary) as server:
                rounds[f"{name} grows to {count:,} elements"][binary].append(slowest_renewal_ms(server, adding))
                rounds[f"{name} shrinks again"][binary].append(slowest_renewal_ms(server, removing))

    for _, binary in itertools.product(setup.rounds(ROUNDS), binaries):
        with started(binary) as server:
            rounds[f"{expiring:,} fields of a hash expire"][binary].append(during_expiry_ms(server, expiring))

    rows = [[name, *map(figure, sides.values())] for name, sides in rounds.items()]
    return table(["slowest renewal, ms of CPU time, while", "holdfast", short_version(setup.new_redis)], rows)
