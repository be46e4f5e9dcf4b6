"""Locks and counters stay protected from eviction after they have moved: from Redis, through a backup, or from the last
release. And the buffers of a client do not push the cache out."""

import contextlib
import itertools
import random
import re
import subprocess
import time

import redis
from lib import BINARY, SEED, releases
from lib.agent import PATIENT, Agent
from lib.nodes import Cluster
from lib.server import Server
from lib.waiting import wait_until

from .applications import MAXMEMORY, MB, PythonLocks, info

LIMIT = ["--maxmemory", MAXMEMORY]
EVICTION = [*LIMIT, "--maxmemory-policy", "allkeys-lru"]
PAGE = b"<p>A cached page.</p>" * 1000
numbers = itertools.count()


def write_cache(server, megabytes, prefix="cache"):
    """Writes pages and as many short entries."""
    with server.connect() as connection:
        for _ in range(int(megabytes * MB / len(PAGE) / 10)):
            requests = [("SET", f"{prefix}:{kind}:{next(numbers)}", value, "EX", 3600)
                        for kind, value in [("page", PAGE), ("short", "a name")] * 10]
            assert set(connection.ask_all(requests)) == {b"OK"}


def count(server, pattern):
    return len(server.ask("KEYS", pattern))


def turn_over(server):
    """Writes four times as much as fits, and checks that both short and long entries have made room."""
    megabytes = 4 * MAXMEMORY / MB
    write_cache(server, megabytes)
    for kind in "page", "short":
        assert 0 < count(server, f"cache:{kind}:*") < megabytes * MB / len(PAGE) / 2


def write_protected(server, prefix):
    """Writes each kind of string that must stay, and returns the values by their keys."""
    chance = random.Random(SEED)
    with redis.Redis(port=server.port) as client:
        assert client.lock(f"{prefix}:leased", timeout=3600).acquire(blocking=False)
        assert client.lock(f"{prefix}:unleased").acquire(blocking=False)
        assert client.setnx(f"{prefix}:setnx", "owner") and client.expire(f"{prefix}:setnx", 3600)
        client.eval("redis.call('SET', KEYS[1], 'owner', 'PX', 3600000)", 1, f"{prefix}:scripted")
        client.set(f"{prefix}:stock", 100)
        client.incr(f"{prefix}:fence")
        client.incrbyfloat(f"{prefix}:balance", 1.5)
        client.pfadd(f"{prefix}:few-visitors", *range(10))
        client.pfadd(f"{prefix}:visitors", *range(10_000))
        for name, bits in ("active-users", 100), ("bloom-filter", 10_000):
            fields = client.bitfield(f"{prefix}:{name}")
            for offset in chance.sample(range(20_000), bits):
                fields.set("u1", offset, 1)
            fields.execute()
        for name in "visitors", "active-users":
            client.expire(f"{prefix}:{name}", 3600)
        return {key: client.get(key) for key in client.keys(f"{prefix}:*")}


def changed_keys(server, values):
    return sorted(key for key, value in values.items() if server.ask("GET", key) != value)


def test_keys_from_a_live_migration_stay():
    with Server("--repl-diskless-sync-delay", 0, binary="redis-server") as source, Cluster(options=EVICTION) as cluster:
        cluster.wait_for_level(releases.LEVEL)
        target = cluster.leader()
        values = write_protected(source, "copied")
        write_cache(source, 2, "old")
        target.ask("REPLICAOF", source.host, source.port)
        wait_until("it follows", lambda: b"master_link_status:up" in target.ask("INFO", "replication"))
        # Redis sends these writes without their NX.
        values |= write_protected(source, "streamed")
        offset = info(source)["master_repl_offset"]
        wait_until("it has all writes", lambda: info(target)["slave_repl_offset"] >= offset)
        target.ask("REPLICAOF", "NO", "ONE")

        turn_over(target)
        assert changed_keys(target, values) == []
        assert count(target, "old:page:*") < count(source, "old:page:*") / 2

        # The other nodes have got the same keys through the log.
        target.kill()
        turn_over(cluster.leader())
        assert changed_keys(cluster.leader(), values) == []


def test_keys_from_a_backup_stay():
    restored = Cluster(options=EVICTION)
    with Server(*EVICTION) as original:
        values = write_protected(original, "saved")
        write_cache(original, 2, "old")
        pages = count(original, "old:page:*")
        subprocess.run([BINARY, "backup", restored.nodes[0].directory / "dump.rdb", "--url", original.address],
                       check=True)
    with restored:
        restored.wait_for_level(releases.LEVEL)
        assert count(restored.leader(), "old:page:*") == pages
        for node in restored.nodes[:2]:
            restored.lead(node).close()
            turn_over(node)
            assert changed_keys(node, values) == []
        assert count(restored.leader(), "old:page:*") < pages / 2


def test_eviction_after_a_rolling_upgrade_takes_only_cache_entries():
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(binaries=[releases.program()] * 3, options=LIMIT))
        cluster.wait_for_level(releases.LAST_LEVEL)
        agent = stack.enter_context(Agent(cluster.nodes, *PATIENT))
        agent.wait_until_ready()
        locks = stack.enter_context(PythonLocks(agent.port))
        locks.take()
        token = agent.ask("LOCK", "job", "owner", "PX", 3_600_000)
        values = write_protected(agent, "before")
        write_cache(agent, 2, "old")
        entries = count(agent, "old:short:*")

        for number, node in enumerate(cluster.nodes):
            cluster.wait_for_followers()
            cluster.restart(node, node.options, BINARY)
            cluster.wait_for_followers()
            values |= write_protected(agent, f"during-{number}")
        cluster.wait_for_level(releases.LEVEL)
        assert agent.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru") == b"OK"

        # The policy applies to the whole cluster.
        for node in cluster.followers()[0], cluster.leader():
            cluster.lead(node).close()
            turn_over(agent)
        assert changed_keys(agent, values) == []
        assert locks.release() == []
        assert agent.ask("LOCK", "job", "owner", "PX", 1000, "XX") == token
        assert count(agent, "old:page:*") < entries / 2


def test_unread_replies_do_not_empty_the_cache():
    with Server(*EVICTION) as server, server.connect() as reader:
        turn_over(server)
        pages = count(server, "cache:page:*")
        server.ask("SET", "popular", PAGE)
        copies = 24 * MB // len(PAGE)
        reader.send("MGET", *["popular"] * copies)

        def unread_bytes():
            return max(map(int, re.findall(rb" omem=(\d+)", server.ask("CLIENT", "LIST"))))

        wait_until("10 MB of replies are unread", lambda: unread_bytes() > 10 * MB)
        # The server reviews its memory once a second.
        for _ in range(10):
            write_cache(server, 0.25)
            time.sleep(0.5)
        assert unread_bytes() > 10 * MB
        assert count(server, "cache:page:*") > pages * 3 / 4
        assert reader.reply() == [PAGE] * copies
