"""The load from which `make release` learns which branches are frequent. It measures nothing.

The compiler optimises code that does not run here for its size. So this has each kind of work whose speed matters.
"""

import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from instructions import ACQUIRE, DELETE, OWNER, RELEASE, WORKLOADS
from lib.agent import PATIENT, Agent
from lib.nodes import Cluster
from lib.releases import LEVEL
from lib.resp import Connection, ErrorReply
from lib.server import Server, ServerProcess
from lib.waiting import LIMIT_S, wait_until

CLIENTS = 8


def send(connection: Connection, requests: Sequence[list[str]], pipeline: int) -> None:
    for first in range(0, len(requests), pipeline):
        for reply in connection.ask_all(requests[first : first + pipeline]):
            if isinstance(reply, ErrorReply):
                raise reply


def other_requests(n: int) -> Iterator[str]:
    yield from (f"LOCK held:{n} {OWNER} PX 600000", f"LOCK held:{n} {OWNER} PX 600000 XX", f"LOCK held:{n} other PX 1")
    yield from (f"LOCK short:{n} {OWNER} PX 5", f"SET text:{n} {n} EX 600", f"GET text:{n}", f"PUBLISH news {n}")
    yield from ("PING", "MULTI", f"INCR count:{n % 99}", f"HSET hash:{n % 99} {n} {n}", "EXEC", f"HGET hash:1 {n}")
    yield from (f"RPUSH list {n} {n}", "LPOP list", f"SADD set member:{n}", f"ZADD sorted {n % 999} {n}")
    yield from ("ZRANGE sorted 0 1", f"SETBIT bits {n * 7} 1", f"PFADD all {n}", f"PFADD some:{n % 999} {n}")
    event = f"event completed job {n} owner {n * 0x9E3779B97F4A7C15 % 2**64:016x}"
    yield from (f"XADD s {n}-0 {event}", f"XREADGROUP GROUP g c{n % 10} COUNT 1 STREAMS s >", f"XACK s g {n}-0")
    yield f"XADD events MAXLEN ~ 1000 * {event}"


def waits(owner: str, n: int) -> Iterator[str]:
    yield from (f"LOCK busy {owner} PX 30000 BLOCK 0 {'SHARED' * (n % 2)}", f"UNLOCK busy {owner}")
    yield from (f"MLOCK 2 a:{n % 3} b {owner} PX 30000 BLOCK 0", f"MUNLOCK 2 a:{n % 3} b {owner}")
    yield f"LOCK queued:{n % 3} {owner} PX 30000 QUEUE 5000 holdfast_queue:{owner}"
    yield f"UNLOCK queued:{n % 3} {owner}"


def take_locks(server: ServerProcess, cycles: int) -> None:
    def work(client: int) -> None:
        with server.connect(LIMIT_S) as connection:
            send(connection, [["SCRIPT", "LOAD", script] for script in (ACQUIRE, RELEASE, DELETE)], 1)
            for cycle in WORKLOADS.values():
                for count, pipeline in (cycles, 1), (8 * cycles, 32):
                    send(connection, [words for n in range(count) for words in cycle(f"lock:{client}:{n}")], pipeline)
            send(connection, [line.split() for n in range(cycles) for line in waits(f"{OWNER}:{client}", n)], 1)

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(work, range(CLIENTS)))


def store_data(server: ServerProcess, count: int) -> None:
    with server.connect(LIMIT_S) as connection, server.connect() as subscriber:
        subscriber.ask("SUBSCRIBE", "news")
        connection.ask("XGROUP", "CREATE", "s", "g", "0", "MKSTREAM")
        send(connection, [line.split() for n in range(1, count) for line in other_requests(n)], 50)


def end(server: ServerProcess) -> None:
    """A process writes its counts only if it ends normally."""
    server.terminate()
    if server.process.returncode != 0:
        sys.exit(f"the program has failed:\n{server.log()}")


def train_single_server(has_journal: bool) -> None:
    with Server("--appendonly", "yes" if has_journal else "no", "--auto-aof-rewrite-percentage", 0) as server:
        take_locks(server, 300)
        store_data(server, 20_000)
        for command in "SAVE", "BGREWRITEAOF" if has_journal else "SAVE":
            server.ask(command)
            wait_until("no compaction runs", lambda: b"aof_rewrite_in_progress:0" in server.ask("INFO", "persistence"))
            end(server)
            server.start()


def train_cache() -> None:
    with Server("--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru") as server:
        with server.connect(LIMIT_S) as connection:
            send(connection, [["SET", f"page:{n}", "x" * (50 + n % 700)] for n in range(60_000)], 16)
        end(server)


def train_cluster() -> None:
    with Cluster(options=("--cluster-election-timeout", "5000", "--cluster-move-leader", "no")) as cluster:
        cluster.wait_for_level(LEVEL)
        cluster.wait_for_followers()
        with Agent(cluster.nodes, *PATIENT) as agent:
            agent.wait_until_ready()
            for server in cluster.leader(), cluster.followers()[0], agent:
                take_locks(server, 150)
            end(agent)
        store_data(cluster.leader(), 2000)
        for node in cluster.leader(), *cluster.followers():
            end(node)


if __name__ == "__main__":
    train_single_server(has_journal=False)
    train_single_server(has_journal=True)
    train_cache()
    train_cluster()
