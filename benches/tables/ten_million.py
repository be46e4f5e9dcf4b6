"""Ten million locks beside a million, for the rules of docs/operating/sizing.md. The page has no such table."""

import contextlib
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from lib.nodes import Cluster
from lib.releases import LEVEL
from lib.resp import ErrorReply
from lib.server import Server, ServerProcess
from lib.waiting import wait_until
from load import resident_bytes
from markdown import rounded, table
from memory import OF_REDISSON, WITH_LEASE, compact, restart_seconds, take
from setup import Setup, on_server_core

# For each row: its figure, and the longest wait of a renewal meanwhile.
Figures = dict[str, list[str]]


@contextlib.contextmanager
def timed(figures: Figures, name: str, servers: Sequence[ServerProcess]) -> Iterator[None]:
    """Meanwhile a client renews a lock without a pause. After an error it tries the next server."""
    def renew() -> None:
        while not has_ended.is_set():
            for server in servers:
                time.sleep(0.002)
                with contextlib.suppress(OSError, ErrorReply), server.connect(600) as connection:
                    while not has_ended.wait(0.002):
                        connection.ask("LOCK", "renewed", "owner", "PX", 3_600_000)
                        replies.append(time.monotonic())

    def await_renewal() -> None:
        count = len(replies)
        wait_until("a renewal succeeds", lambda: len(replies) > count + 1, 600)

    replies: list[float] = []
    has_ended, thread = threading.Event(), threading.Thread(target=renew, daemon=True)
    thread.start()
    await_renewal()
    start = time.monotonic()
    yield
    seconds = time.monotonic() - start
    await_renewal()
    has_ended.set()
    thread.join()
    figures[f"{name}, s"] = [rounded(seconds), rounded(max(map(float.__sub__, replies[1:], replies)))]


def grow(leader: ServerProcess, servers: Sequence[ServerProcess], count: int) -> Figures:
    figures: Figures = {}
    with timed(figures, "take all locks", servers), leader.connect(600) as connection:
        take(connection, OF_REDISSON, range(0, count, 2))
        take(connection, WITH_LEASE, range(1, count, 2))
    # Otherwise the next step could include a compaction that the growth has started.
    compact(leader)
    with timed(figures, "compaction", servers):
        compact(leader)
    figures["resident memory, MB"] = [rounded(max(resident_bytes(each.process.pid) for each in servers) / 1e6), "-"]
    return figures


def one_server(count: int) -> Figures:
    with contextlib.ExitStack() as stack:
        with on_server_core():
            server = stack.enter_context(Server("--appendonly", "yes", "--appendfsync", "always"))
        figures = grow(server, [server], count)
        with timed(figures, "restart", [server]):
            restart_seconds(server, count + 1)
    return figures


def three_nodes(count: int) -> Figures:
    with contextlib.ExitStack() as stack:
        with on_server_core():
            cluster = stack.enter_context(Cluster())
        cluster.wait_for_level(LEVEL)
        old, nodes = cluster.leader(), cluster.nodes
        figures = grow(old, nodes, count)
        with timed(figures, "crash of the leader", nodes):
            old.kill()
            assert cluster.leader(600).ask("DBSIZE") == count + 1
        # After only one compaction, the follower would get the entries that it has missed.
        for _ in range(2):
            cluster.compact(random.Random(0))
            compact(cluster.leader())
        with timed(figures, "restart of a follower that needs a snapshot", [cluster.leader()]):
            with on_server_core():
                old.start(nodes)
            cluster.wait_for_followers(600)
        with timed(figures, "`FAILOVER` to that node", nodes):
            cluster.lead(old).close()
    return figures


def measure(setup: Setup) -> str:
    count = 5000 if setup.is_short else 1_000_000
    kinds: dict[str, Callable[[int], Figures]] = {"one server": one_server, "three nodes": three_nodes}
    tables = []
    for name, kind in kinds.items():
        few, many = kind(count), kind(10 * count)
        tables.append(table([name, f"{count:,} locks", f"{10 * count:,} locks", "longest renewal, s"],
                            [[row, few[row][0], *cells] for row, cells in many.items()]))
    return "\n".join(tables)
