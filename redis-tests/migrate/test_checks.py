"""What the switch copies, what stops it, and what it says."""

import os
import pty
import subprocess
import time

import pytest
from lib import BINARY, ROOT
from lib.agent import error_of
from lib.proxy import Proxy as Forwarder
from lib.server import Server, StartFailed
from lib.waiting import wait_for, wait_until
from migrate.moving import PATIENT, RECORD, Move, Proxy, Redis, fill, finish, keys_of, refuse, repeating, single

JOURNAL = ("--appendonly", "yes")


def conda(name):
    found = subprocess.run([ROOT / "redis-tests/conda-server", name], capture_output=True, text=True, check=True)
    return f"{found.stdout.strip()}/{name}-server"


@pytest.mark.parametrize("source", ["debian", "redis", "valkey"])
def test_all_types_and_databases_move(source):
    writes = ["SET s text", "SET t 7 PX 600000", "RPUSH l a b", "SADD set a", "ZADD z 1 a", "HSET h a 1", "PFADD p a",
              "XADD x 1-1 a 1", "XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >", "SELECT 9", "SET far 1"]
    reads = ["GET far", "SELECT 0", "GET s", "GET t", "LRANGE l 0 -1", "SMEMBERS set", "ZRANGE z 0 -1", "HGETALL h",
             "PFCOUNT p", "XRANGE x - +", "XPENDING x g", "HGETALL user:2999", "GET session:2998", "SELECT 9"]
    binary = "redis-server" if source == "debian" else conda(source)
    with Redis(binary=binary) as redis, Server(*JOURNAL) as holdfast:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        with move.proxy, move.proxy.connect() as client:
            fill(redis, 3000)
            client.ask_all([request.split() for request in writes])
            before = client.ask_all([request.split() for request in reads])
            assert "keys to move: 3009 " in move.switch("--dry-run") and keys_of(holdfast) == []
            assert "Switched 3009 keys and 1 connections" in move.switch()
            assert client.ask_all([request.split() for request in reads]) == before
            assert holdfast.ask("DBSIZE") == 3009 and holdfast.ask("PTTL", "t") >= redis.ask("PTTL", "t") - 100
            assert "already moved" in move.switch()


def test_holdfast_knows_the_copied_locks():
    with single(options=(*JOURNAL, "--lock-watchdog", "order:* 60s")) as move, move.proxy.connect() as holder:
        holder.ask("SET", "order:42", "worker-a", "NX", "PX", 6000)
        holder.ask("EVAL", "redis.call('HSET', KEYS[1], ARGV[1], 1) redis.call('PEXPIRE', KEYS[1], 6000)", 1,
                   "order:43", "8c1c52ab-7e0c-4d0c-9c7e-1f4d3a2b5c6d:1")
        holder.ask("SET", "page:1", "cached", "PX", 600_000)
        move.switch("--max-pause", 3)
        assert b"worker-a" in move.holdfast.ask("LOCKS", "GET", "order:42")
        assert move.holdfast.ask("LOCKS", "GET", "order:43") and not move.holdfast.ask("LOCKS", "GET", "page:1")
        wait_for(0, move.redis.ask, "EXISTS", "order:42", "order:43")
        time.sleep(3)
        assert holder.ask("EXISTS", "order:42", "order:43") == 2


def test_match_and_skip_choose_the_keys(move):
    for key in ("lock:1", "lock:old:1", "job:1", "cache:1"):
        move.proxy.ask("SET", key, "a", *(["NX"] if key == "job:1" else []))
    plan = move.switch("--dry-run", "--match", "lock:*", code=1)
    assert "are held, and would stay behind: job:*" in plan and "will not move: cache:*" in plan
    move.switch("--match", "lock:*", "--match", "job:*", "--skip", "*:old:*")
    assert sorted(move.proxy.ask("KEYS", "*:1")) == [b"job:1", b"lock:1"]


@pytest.mark.gate
def test_forgotten_instance_stops_the_switch_and_is_reported_later(move):
    forgotten = move.redis.connect()
    address = f"127.0.0.1:{forgotten.socket.getsockname()[1]}"
    # Like a waiter of Redisson, it writes nothing while the lock is busy.
    with repeating(forgotten, "EVAL", "return redis.call('PTTL', KEYS[1])", 1, "lock:1"):
        refuse(move, f"the client {address} uses Redis without the proxy", "--watch", 30)
    with repeating(move.redis.connect(), "SET", "cache:1", "a"), repeating(move.proxy.connect(), "INCR", "n"):
        assert "other clients of Redis: 127.0.0.1" in move.switch("--skip", "cache:*")
        with repeating(move.redis.connect(), "SET", "lock:1", "a"):
            move.proxy.wait_for_log("still writes to Redis (SET lock:*)")
    assert "cache" not in move.proxy.log()


def test_write_during_the_pause_cancels(move):
    with move.proxy.connect() as slow:
        switch = move.start_switch("--watch", 1)
        slow.send("WAIT", 1, 4000)
        move.proxy.wait_for_log("Pausing")
        move.redis.ask("SET", "report:1", 1)
        assert "uses Redis without the proxy (SET report:*)" in finish(switch, 1)
    assert move.holdfast.ask("DBSIZE") == 1


def test_own_clients_are_known_behind_address_translation():
    with Redis() as redis, Server(*JOURNAL) as holdfast, Forwarder(redis.port) as translator:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        move.proxy.source = translator.address
        with move.proxy, repeating(move.proxy.connect(), "EVAL", "return redis.call('INCR', KEYS[1])", 1, "n"):
            with repeating(redis.connect(), "INCR", "n"):
                refuse(move, "uses Redis without the proxy", "--watch", 30)
            move.proxy.ask("SET", "lock:short", "a", "NX", "PX", 20_000)
            move.switch("--watch", 1)


def test_source_needs_only_ordinary_commands():
    rules = ("--user", "mover", "on", ">secret", "~*", "+scan", "+dump", "+pttl", "+select", "+hgetall", "+hset")
    with Redis(*rules) as redis, Server(*JOURNAL) as holdfast:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        (secret := redis.directory / "password").write_text("secret\n")
        move.proxy.source = f"redis://mover@{redis.address}"
        move.proxy.options += ["--from-password-file", secret]
        with move.proxy, redis.connect() as direct:
            direct.ask_all([("SELECT", 5), ("SET", "far", 1)])
            refuse(move, "add --unchecked")
            assert "Switched 2 keys" in move.switch("--unchecked")


@pytest.mark.parametrize(("redis_options", "options", "text"), [
    ((), (), "holdfast has no journal"),
    (("--replicaof", "127.0.0.1", 1), JOURNAL, "is a replica"),
])
def test_unsuitable_server_is_refused(redis_options, options, text):
    with single(redis_options, options) as move:
        assert text in move.switch(code=1)


def test_logins_must_work_on_holdfast(move):
    move.redis.ask("ACL", "SETUSER", "app", "on", ">hunter2", "+@all", "~*")
    move.proxy.ask("AUTH", "app", "hunter2")
    output = move.switch(code=1)
    assert "refuses the login of clients as the user 'app'" in output and "hunter2" not in output + move.proxy.log()
    move.holdfast.ask("ACL", "SETUSER", "app", "on", ">hunter2", "+@all", "~*", "resetchannels")
    move.redis.ask("ACL", "SETUSER", "app", "&*")
    with move.proxy.connect() as subscriber:
        subscriber.ask_all([("AUTH", "app", "hunter2"), ("SUBSCRIBE", "news")])
        refuse(move, "cannot move: the server refuses subscribe: NOPERM")
        assert move.proxy.ask("PUBLISH", "news", "a") == 1


def test_client_never_gets_the_login_of_the_proxy():
    with Redis("--requirepass", "secret") as redis, Server(*JOURNAL, "--requirepass", "secret") as holdfast:
        move = Move(redis, holdfast, ["--url", f"redis://:secret@{holdfast.address}"])
        move.proxy.source = f"redis://:secret@{redis.address}"
        with move.proxy, move.proxy.connect() as stranger:
            assert "NOAUTH" in error_of(stranger.ask, "GET", "a")
            assert error_of(move.proxy.ask, "SET", "a", bytes(1_000_000))
            move.switch()
            assert "NOAUTH" in error_of(stranger.ask, "GET", "a") and "NOAUTH" in error_of(move.proxy.ask, "GET", "a")


def test_failed_select_does_not_stop_the_switch(move):
    with move.proxy.connect() as client:
        client.ask_all([("SELECT", 99), ("SET", "lock:1", "a", "NX", "PX", 600_000)])
        move.switch()
        assert client.ask("GET", "lock:1") == b"a"


def test_target_must_be_empty(move):
    move.holdfast.ask("SET", "mine", 1)
    refuse(move, "holdfast must be empty")
    assert move.holdfast.ask("GET", "mine") == b"1"


def test_foreign_write_on_holdfast_cancels_and_stays(move):
    fill(move.redis, 50_000)
    switch = move.start_switch()
    wait_until("the copy has begun", lambda: move.holdfast.ask("HEXISTS", RECORD, "copying"), pause_s=0.001)
    move.holdfast.ask("SET", "early", 1)
    assert "another client has written to holdfast" in finish(switch, 1)
    wait_for(2, move.holdfast.ask, "DBSIZE")
    assert move.holdfast.ask("GET", "early") == b"1"


def test_keys_that_expire_during_the_copy_do_not_cancel(move):
    move.redis.ask("EVAL", "for n = 1, 20000 do redis.call('SET', 'a:' .. n, 1, 'PX', n) end", 0)
    move.switch("--max-pause", 10)
    wait_for(1, move.holdfast.ask, "DBSIZE")


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_full_holdfast_cancels(policy):
    with single(options=(*JOURNAL, "--maxmemory", "20mb", "--maxmemory-policy", policy)) as move:
        def add_pages():
            for number in range(400):
                move.proxy.ask("SET", f"page:{number}", "a page " * 15_000)

        assert "continue on Redis" in finish(move.start_switch(after_checks=add_pages), 1)
        wait_for([], keys_of, move.holdfast)
        refuse(move, "Raise its `maxmemory`", "--dry-run")


def test_too_much_data_is_refused_without_a_pause(move):
    fill(move.redis, 300_000)
    refuse(move, "too much data for a pause of 100ms", "--max-pause", "100ms")
    assert "Pausing" not in move.proxy.log()


def test_key_that_holdfast_cannot_store_is_named():
    with Redis(binary=conda("redis")) as redis, Server(*JOURNAL) as holdfast:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        with move.proxy:
            move.proxy.ask("ARSET", "scores", 0, "a")
            refuse(move, "cannot store the key 'scores': the type array is not supported")
            refuse(move, "commands that holdfast lacks: ARSET", "--skip", "scores")
            move.proxy.terminate()
            move.proxy.start()
            move.switch("--skip", "scores")


def test_source_with_several_shards_is_refused():
    options = ("--cluster-enabled", "yes")
    with Redis(*options) as one, Redis(*options) as other, Server(*JOURNAL) as holdfast:
        one.ask("CLUSTER", "ADDSLOTSRANGE", 0, 8000)
        other.ask("CLUSTER", "ADDSLOTSRANGE", 8001, 16383)
        one.ask("CLUSTER", "MEET", "127.0.0.1", other.port)
        wait_until("the cluster works", lambda: b"cluster_state:ok" in one.ask("CLUSTER", "INFO"))
        move = Move(one, holdfast, ["--url", holdfast.address])
        with move.proxy:
            assert "one of 2 shards" in move.switch(code=1)


def test_command_asks_before_it_pauses(move):
    assert "confirm with --yes" in finish(move.start("switch", "--watch", 0), 64)
    for answer, code in ((b"n\n", 1), (b"y\n", 0)):
        assert "Pausing" not in move.proxy.log()
        near, far = pty.openpty()
        os.write(near, answer)
        command = [BINARY, "migrate", "switch", "--watch", 0, *PATIENT, *move.target]
        assert subprocess.run(list(map(str, command)), stdin=far, check=False).returncode == code
        os.close(near)
        os.close(far)


def test_markers_survive_flushall_and_protect_other_migrations(move):
    move.switch()
    wait_for(1, move.redis.ask, "EXISTS", RECORD)
    move.proxy.ask("FLUSHALL")
    wait_for(1, move.holdfast.ask, "HEXISTS", RECORD, "committed")
    move.proxy.kill()
    move.holdfast.ask("FLUSHALL")
    assert b"holdfast_version" in move.proxy.start().ask("INFO")

    wait_for(1, move.holdfast.ask, "HEXISTS", RECORD, "committed")
    with Redis() as other_redis, Server(*JOURNAL) as other_holdfast:
        with pytest.raises(StartFailed, match="already taken over"), Proxy(other_redis, move.target):
            pass
        with pytest.raises(StartFailed, match="another holdfast"), Proxy(move.redis, ["--url", other_holdfast.address]):
            pass


def test_replication_names_the_command_if_the_source_refuses_it(server):
    for command in ("PSYNC", "REPLCONF"):
        with Redis("--rename-command", command, "") as redis:
            server.ask("REPLICAOF", redis.host, redis.port)
            wait_until("the error has the advice", lambda command=command: all(
                text.encode() in server.ask("INFO", "replication") for text in (command, "`holdfast migrate`")))


def test_idle_replica_keeps_its_link_during_a_pause(server):
    with Redis("--replicaof", server.host, server.port, "--repl-timeout", 14) as replica:
        wait_until("the link is up", lambda: b"master_link_status:up" in replica.ask("INFO", "replication"))
        server.ask("CLIENT", "PAUSE", 30_000, "WRITE")
        time.sleep(27)
        assert replica.log_file.read_text().count("Finished with success") == 1
        assert b"unexpected_error_replies:0" in replica.ask("INFO", "stats")
