"""The same two commands move back to Redis. `test_faults.py` kills each process on that way."""

import subprocess

import pytest
from lib import BINARY
from lib.agent import error_of
from lib.proxy import Proxy as Forwarder
from lib.server import Server, StartFailed
from lib.waiting import LIMIT_S, wait_for, wait_until
from migrate.moving import (
    RECORD,
    Move,
    Proxy,
    Redis,
    blocked_clients,
    finish,
    keys_of,
    refuse,
    repeating,
    single,
    take,
)

JOURNAL = ("--appendonly", "yes")
COUNTER = "redisson_lock_token:{orders:1}"


@pytest.mark.gate
def test_locks_and_connections_move_back_beside_a_cache(back):
    back.redis.ask("SET", "prices::1", "9.99")
    with (back.proxy.connect() as holder, back.proxy.connect() as worker, back.proxy.connect() as subscriber,
          back.proxy.connect() as watcher, repeating(back.redis.connect(), "SET", "prices::2", "1")):
        take(holder, "orders:1")
        holder.ask_all([("SELECT", 3), ("SET", "job:1", "a", "NX", "PX", 600_000)])
        subscriber.ask("SUBSCRIBE", "news")
        watcher.ask("WATCH", "balance")
        worker.send("BRPOP", "jobs", 0)
        wait_for(1, blocked_clients, back.holdfast)

        assert "other clients of holdfast: unknown" in back.switch("--dry-run")
        assert keys_of(back.redis) == ["prices::1", "prices::2"] and not back.redis.ask("EXISTS", RECORD)
        assert "Switched 2 keys and 4 connections" in back.switch()
        back.holdfast.kill()

        assert 600_000 < holder.ask("PTTL", "job:1") <= 620_000 and not take(back.proxy, "orders:1", thread=2)
        assert back.redis.ask("LPUSH", "jobs", "a") == back.redis.ask("PUBLISH", "news", "b") == 1
        assert (worker.reply()[1], subscriber.reply()[2]) == (b"a", b"b")
        assert watcher.ask_all([("MULTI",), ("SET", "balance", 1), ("EXEC",)])[-1] is None
    assert keys_of(back.redis) == ["orders:1", "prices::1", "prices::2"]

    wait_for(1, back.redis.ask, "HEXISTS", RECORD, "returned")
    back.proxy.kill()
    assert back.proxy.start().ask("GET", "prices::1") == b"9.99"


@pytest.mark.gate
@pytest.mark.parametrize("options", [(), ("--locks-only",)], ids=["everything", "locks only"])
def test_no_stale_copy_counts_again(move, options):
    take(move.redis, "stock:1")
    with move.proxy.connect() as client:
        take(client, "orders:1")
        client.ask_all([("INCR", COUNTER), ("SET", "printers", 3), ("SET", "latch:1", 1)])
    move.switch("--locks-only")
    with move.proxy.connect() as client:
        client.ask_all([("DEL", "orders:1", "stock:1", "latch:1"), ("INCR", COUNTER), ("DECR", "printers")])
    wait_for(1, move.redis.ask, "EXISTS", RECORD)
    move.redis.ask("SET", "prices::1", "9.99")
    take(move.redis, "billing:1")
    move.redis.ask("SET", "redisson_lock_token:{billing:1}", 7)

    back = move.reverse()
    with back.proxy:
        output = back.switch(*options, code=1)
        assert "from before the move to holdfast (5)" in output and "Add --delete-stale" in output
        assert "stale keys to delete on Redis: 5: " in back.switch(*options, "--delete-stale", "--dry-run")
        assert move.redis.ask("EXISTS", "orders:1") == 1

        back.switch(*options, "--delete-stale")
        assert keys_of(move.redis) == ["billing:1", "prices::1", "printers", "redisson_lock_token:{billing:1}", COUNTER]
        assert back.proxy.ask("MGET", COUNTER, "printers") == [b"2", b"2"]

        # The first proxy would send a forgotten client to holdfast. After a restart, it is ready for another move.
        assert move.proxy.process.wait(LIMIT_S) != 0 and "moved the clients to Redis again" in move.proxy.log()
        assert move.proxy.start().ask("GET", "prices::1") == b"9.99"
    refuse(move, "send it FLUSHALL", "--locks-only")
    move.holdfast.ask("FLUSHALL")
    wait_for(1, move.holdfast.ask, "EXISTS", RECORD)
    move.switch("--locks-only", "--leave-lock", "billing:*")
    assert move.holdfast.ask("GET", COUNTER) == b"2" and not move.redis.ask("HEXISTS", RECORD, "returned")


def test_whole_first_move_is_replaced(move):
    move.proxy.ask("MSET", "user:1", "old", "user:2", "old", "cache:1", "page")
    move.switch("--skip", "cache:*")
    move.holdfast.ask("SET", "user:1", "new")
    move.holdfast.ask("DEL", "user:2")
    with (back := move.reverse()).proxy:
        back.switch("--delete-stale")
    assert move.redis.ask("MGET", "user:1", "user:2", "cache:1") == [b"new", None, b"page"]


def test_keys_that_are_in_use_on_redis_are_not_deleted(back):
    take(back.proxy, "orders:1")
    back.holdfast.ask("SET", COUNTER, 5)
    back.redis.ask("SET", COUNTER, 6)
    with repeating(back.redis.connect(), "SET", "orders:2", "a", "NX", "PX", 600_000):
        output = refuse(back, "uses Redis without the proxy (SET orders:*)", "--delete-stale", "--watch", 2)
    assert "higher on Redis than on holdfast" in output and keys_of(back.redis) == ["orders:2", COUNTER]


def test_key_that_appears_on_redis_cancels_and_stays(back):
    back.proxy.ask("MSET", "a", "ours", "b", "ours")
    switch = back.start_switch(after_checks=lambda: back.redis.ask("SET", "b", "theirs"))
    assert "has created a key on Redis" in finish(switch, 1)
    assert back.redis.ask("MGET", "a", "b") == [None, b"theirs"] and back.proxy.ask("GET", "b") == b"ours"


def test_client_of_holdfast_without_the_proxy_stops_the_switch(back):
    with repeating(back.proxy.connect(), "INCR", "n"):
        with repeating(back.holdfast.connect(), "SET", "lock:1", "a", "NX", "PX", 10):
            refuse(back, "uses holdfast without the proxy (SET lock:*)", "--watch", 30)
        back.switch("--watch", 1)
    with repeating(back.holdfast.connect(), "SET", "lock:1", "a"):
        back.proxy.wait_for_log("still writes to holdfast (SET lock:*)")


def test_all_that_redis_lacks_is_reported_at_once():
    evicts = ("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")
    with (single(evicts, (*JOURNAL, "--lock-watchdog", "job:* 5m", "--lock-names-exclude", "job:*"), back=True) as back,
          back.proxy.connect() as client,
          repeating(back.proxy.connect(), "EVAL", "return redis.call('DELIFEQ', KEYS[1], 'a')", 1, "lease")):
        client.ask_all([("LOCK", "report", "a", "PX", 600_000), ("SET", "job:1", "a", "NX", "PX", 50),
                        ("SET", "lease", "a", "IFEQ", "a"), ("HSET", "cart", "a", 1)])
        back.holdfast.ask("HEXPIRE", "cart", 600, "FIELDS", 1, "a")
        wait_for(1000, client.ask, "PTTL", "job:1")
        output = refuse(back, "commands that Redis lacks: DELIFEQ, LOCK, SET IFEQ.", "--dry-run", "--watch", 2)
    for text in ("held with LOCK, which Redis lacks: report", "keeps them, which Redis lacks: job:* (job:1)",
                 "`maxmemory-policy` allkeys-lru", "cannot store the key 'cart'"):
        assert text in output


def test_lock_of_the_watchdog_moves_after_its_renewal():
    with single(options=(*JOURNAL, "--lock-watchdog", "job:* 5m"), back=True) as back, back.proxy.connect() as holder:
        def outlast_lease():
            holder.ask("SET", "job:1", "a", "NX", "PX", 50)
            wait_for(1000, holder.ask, "PTTL", "job:1")

        assert "only `lock-watchdog` keeps them" in finish(back.start_switch(after_checks=outlast_lease), 1)
        holder.ask("PEXPIRE", "job:1", 600_000)
        assert "warning: Redis has no `lock-watchdog`" in back.switch()
        assert back.redis.ask("SET", "job:1", "b", "NX") is None


def test_redis_that_evicts_needs_the_flag():
    with single(("--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"), back=True) as back:
        refuse(back, "--allow-eviction")
        assert "now use Redis" in back.switch("--allow-eviction")
        assert "already moved to Redis" in back.switch()


def test_locks_only_leaves_no_lock_of_holdfast_behind(back):
    back.holdfast.ask("LOCK", "report", "a", "PX", 600_000)
    refuse(back, "held with LOCK, which Redis lacks: report", "--locks-only")
    back.switch("--locks-only", "--leave-lock", "report")
    assert keys_of(back.redis) == ["still-there"]


def test_login_must_work_on_redis(back):
    back.holdfast.ask("ACL", "SETUSER", "app", "on", ">secret", "+@all", "~*")
    with back.proxy.connect() as client:
        client.ask_all([("AUTH", "app", "secret"), ("SET", "a", 1)])
        assert refuse(back, "Redis refuses the login of clients as the user 'app'").count("'app'") == 1
        back.redis.ask("ACL", "SETUSER", "app", "on", ">secret", "+@all", "~*")
        back.switch()
        assert client.ask("ACL", "WHOAMI") == b"app"


def test_moved_clients_follow_a_failover_of_redis():
    with Redis() as old, Redis() as new, Server(*JOURNAL) as holdfast, Forwarder(old.port) as virtual:
        back = Move(old, holdfast, ["--url", holdfast.address], back=True)
        back.proxy.source = virtual.address
        with back.proxy, back.proxy.connect() as subscriber:
            subscriber.ask("SUBSCRIBE", "news")
            back.switch()
            old.ask("REPLICAOF", new.host, new.port)
            virtual.target = new.port
            assert error_of(subscriber.reply)
            assert back.proxy.ask("INCR", "n") == int(new.ask("GET", "n"))


def test_wrong_servers_and_options_are_refused(back):
    with Proxy(back.redis, back.target):
        assert "several are registered" in back.switch(code=1)
    back.switch()
    wait_until("Redis has the marker", lambda: back.redis.ask("HEXISTS", RECORD, "returned"))
    with Redis() as other_redis, Server(*JOURNAL) as other_holdfast:
        with pytest.raises(StartFailed, match="Give --to the same"), Proxy(other_redis, back.target, back=True):
            pass
        with (pytest.raises(StartFailed, match="another holdfast"),
              Proxy(back.redis, ["--url", other_holdfast.address], back=True)):
            pass

    with back.reverse().proxy:
        assert "started with --to" in back.switch("--delete-stale", code=64)
    for options in ([], ["--from", back.redis.url, "--to", back.redis.url]):
        assert subprocess.run([BINARY, "migrate", "proxy", *options, *back.target], check=False).returncode == 64


def test_cluster_is_no_target():
    with Redis("--cluster-enabled", "yes") as redis, Server(*JOURNAL) as holdfast:
        redis.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until("the cluster works", lambda: b"cluster_state:ok" in redis.ask("CLUSTER", "INFO"))
        back = Move(redis, holdfast, ["--url", holdfast.address], back=True)
        with back.proxy:
            refuse(back, "Move back to a single Redis")
