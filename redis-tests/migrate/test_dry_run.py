"""The dry run fails if the switch would be cancelled or would break a client, and warns if it cannot know."""

import time

import pytest
from lib.proxy import Proxy as Forwarder
from lib.server import Server
from lib.waiting import wait_for, wait_until
from migrate.moving import Move, Redis, blocked_clients, refuse, repeating, single

JOURNAL = ("--appendonly", "yes")
NO_CONFIG = ("--rename-command", "CONFIG", "")


def add_user(move, on_redis, on_holdfast):
    """Returns a connection of the new user."""
    for server, rules in ((move.redis, on_redis), (move.holdfast, on_holdfast)):
        server.ask("ACL", "SETUSER", "app", "on", ">secret", *rules.split())
    connection = move.proxy.connect()
    connection.ask("AUTH", "app", "secret")
    return connection


@pytest.mark.gate
@pytest.mark.parametrize(("rules", "request_", "text", "remedy"), [
    ("~* &* +@all -incr", "INCR n", "would refuse INCR of the user 'app'", "+incr"),
    ("~shop:v2:* &* +@all", "GET shop:v1:7", "the 'shop:v1:7' key", "~shop:*"),
    ("~* +@all", "PUBLISH news a", "the 'news' channel", "&news"),
    ("~* +@all", "EVAL return 0", "`ACL SETUSER app &*`", "&*"),
    ("~shop:* &* +@all", "EVAL return 0", "`ACL SETUSER app ~*`", "~*"),
])
def test_user_must_keep_its_permissions(move, rules, request_, text, remedy):
    with add_user(move, "~* &* +@all", rules) as client:
        client.ask("GET", "shop:v2:1")
        client.ask(*request_.split())
        assert text in move.switch("--dry-run", code=1)
        move.holdfast.ask("ACL", "SETUSER", "app", remedy)
        assert "warning" not in move.switch()
        client.ask(*request_.split())


def test_hidden_permissions_cause_a_warning(move):
    with add_user(move, "~* &* +@all", "~* &news +@all") as client:
        move.redis.ask("ACL", "SETUSER", "default", "-acl")
        client.ask("EVAL", "return 1", 0)
        assert "warning: the user 'app' runs scripts" in move.switch("--dry-run")
        move.holdfast.ask("ACL", "SETUSER", "app", "&*")
        assert "warning" not in move.switch("--dry-run")


def test_command_that_only_a_script_calls_must_exist():
    with (single(("--rename-command", "ECHO", "SAY")) as move,
          repeating(move.proxy.connect(), "EVAL", "return redis.call('SAY', 'a')", 0)):
        refuse(move, "commands that holdfast lacks: SAY", "--dry-run", "--watch", 2)


def test_events_follow_from_the_subscribers_if_redis_hides_its_setting():
    with single(("--notify-keyspace-events", "KEA", *NO_CONFIG)) as move, move.proxy.connect() as subscriber:
        def dry_run(letters, code):
            move.holdfast.ask("CONFIG", "SET", "notify-keyspace-events", letters)
            return move.switch("--dry-run", code=code)

        assert "warning" not in dry_run("", 0)
        subscriber.ask("SUBSCRIBE", "__keyevent@0__:expired")
        assert "at least `xE`" in dry_run("Eg", 1) and "warning" not in dry_run("Ex", 0)

        subscriber.ask("PSUBSCRIBE", "__keyspace@0__:*")
        move.proxy.ask("HSET", "user:1", "name", "a")
        assert subscriber.reply()[-1] == b"hset"
        assert "at least `hK`" in dry_run("KEx", 1)
        assert "warning: a client has subscribed" in dry_run("KExh", 0) and "warning" not in dry_run("KEA", 0)


def test_only_events_with_a_subscriber_are_demanded():
    with single(("--notify-keyspace-events", "Egx")) as move, move.proxy.connect() as subscriber:
        assert "set `notify-keyspace-events gxE`" in move.switch("--dry-run")
        assert "keyspace" not in move.switch("--dry-run", "--locks-only")
        subscriber.ask("PSUBSCRIBE", "__keyspace@0__:*")
        subscriber.ask("SUBSCRIBE", "__keyevent@0__:expired")
        assert move.switch("--dry-run", "--locks-only", code=1).count("with at least `xE`") == 1
        move.holdfast.ask("CONFIG", "SET", "notify-keyspace-events", "Ex")
        move.switch("--locks-only")


def test_all_problems_are_reported_at_once():
    with (single(options=()) as move, add_user(move, "~* &* +@all", "~* &* +@all -incr -sadd") as client,
          repeating(move.redis.connect(), "SET", "report:1", 1), repeating(move.redis.connect(), "SET", "mail:1", 1)):
        move.holdfast.ask("SET", "mine", 1)
        move.redis.ask("SET", "cache:lock:1", "a", "PX", 600_000)
        client.ask_all([("INCR", "n"), ("SADD", "set", "a")])
        output = move.switch("--dry-run", "--watch", 2, "--skip", "cache:*", code=1)
    for text in ("keys to move: 4 ", "no journal", "must be empty", "(SET report:*)", "(SET mail:*)", "refuse INCR",
                 "refuse SADD", "would stay behind: cache:lock:*"):
        assert text in output


def test_holdfast_must_have_the_databases_and_the_connections():
    with single(("--databases", 32), (*JOURNAL, "--maxclients", 30)) as move, move.redis.connect() as direct:
        direct.ask_all([("SELECT", 20), ("SET", "far", 1)])
        refuse(move, "holdfast has no database 20", "--dry-run")
        move.switch("--dry-run", "--skip", "far")

        clients = [move.proxy.connect() for _ in range(40)]
        refuse(move, "Raise its `maxclients`", "--dry-run", "--skip", "far")
        for client in clients:
            client.close()


def test_each_lock_that_stays_behind_is_listed(move):
    names = [f"{word}:lock" for word in "abcdefghijkl"]
    for name in names:
        move.redis.ask("SET", f"{name}:1", "a", "PX", 600_000)
    for key in ("shop:v2:order:1", "shop:v1:order:7"):
        move.proxy.ask("SET", key, "a", "NX", "PX", 600_000)
    move.redis.ask("SET", "cache:1", "a", "PX", 600_000)

    output = move.switch("--dry-run", "--match", "shop:v2:*", code=1)
    [line] = [line for line in output.splitlines() if "would stay behind" in line]
    assert all(f"{name}:*" in line for name in names) and "shop:*:order:* (shop:v1:order:7)" in line
    assert "cache" not in line


def test_deadline_in_a_value_or_a_score_causes_a_warning(move):
    now = time.time()
    move.proxy.ask("SET", "lock:plain", "token", "NX", "PXAT", int(now + 600) * 1000)
    move.proxy.ask("ZADD", "schedule", now + 600, "job")
    assert "deadline" not in move.switch("--dry-run")

    move.proxy.ask("SETNX", "report", int(now + 600))
    brief = "redis.call('ZADD', KEYS[1], ARGV[1], 'a') return redis.call('DEL', KEYS[1])"
    with repeating(move.proxy.connect(), "EVAL", brief, 1, "permits", int(now + 600) * 1000):
        assert "a lease can end in the pause: permits, report" in move.switch("--dry-run", "--watch", 2)


@pytest.mark.gate
def test_fencing_counter_causes_a_warning_of_large_tokens(either):
    assert "64 bits" not in either.switch("--dry-run")
    either.proxy.ask("INCR", "redisson_lock_token:{orders:1}")
    assert ("will jump to numbers that need 64 bits" in either.switch("--dry-run")) == (not either.back)


def test_proxy_counts_a_replica_and_hides_its_address(move):
    with Redis("--replicaof", move.redis.host, move.redis.port):
        wait_until("Redis has a replica", lambda: b"slave0:" in move.redis.ask("INFO"))
        for protocol in (2, 3):
            with move.proxy.connect() as client:
                client.ask("HELLO", protocol)
                info = client.ask("INFO")
                assert b"connected_slaves:1\r\nslave0:ip=0.0.0.0,port=0,state=offline," in info
                assert client.ask("ROLE")[2] == []


def test_failed_login_in_a_pipeline_blocks_no_switch(move):
    with move.proxy.connect() as client:
        replies = client.ask_all([("AUTH", "nobody", "x"), ("MULTI",), ("SET", "a", 1), ("EXEC",)])
    assert "WRONGPASS" in str(replies[0]) and replies[-1] == [b"OK"]
    move.switch()
    assert move.holdfast.ask("GET", "a") == b"1"


def test_other_clients_are_found_behind_address_translation():
    with Redis() as redis, Server(*JOURNAL) as holdfast, Forwarder(redis.port) as translator:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        move.proxy.source = translator.address
        with move.proxy, repeating(move.proxy.connect(), "BLPOP", "jobs", 0.01):
            plan = move.switch("--dry-run", "--watch", 2)
            assert "other clients of Redis: unknown" in plan and "warning: an idle client" in plan
            with repeating(redis.connect(), "GET", "lock:report"):
                assert "other clients of Redis: 127.0.0.1" in move.switch("--dry-run", "--watch", 2)


def test_key_of_a_service_has_a_way_out(move):
    with (repeating(move.redis.connect(), "SET", "ElastiCacheMasterReplicationTimestamp", 1),
          repeating(move.redis.connect(), "SET", "ServiceHeartbeat", 1)):
        refuse(move, "--skip 'ServiceHeartbeat'", "--watch", 30)
        assert "ServiceHeartbeat" not in move.proxy.log()
        move.switch("--skip", "ServiceHeartbeat")


def test_huge_key_is_not_read(move):
    move.redis.ask("SETRANGE", "archive", 20_000_000, "a")
    assert "were not checked, because reading them stalls Redis: archive" in move.switch("--dry-run")
    assert b"cmdstat_dump" not in move.redis.ask("INFO", "commandstats")
    move.redis.ask("SETRANGE", "report", 1_000_000, "a")
    refuse(move, "too large for a pause of 150ms: archive", "--max-pause", "150ms")
    assert "keys to move: 3 " in move.switch()
    assert move.holdfast.ask("STRLEN", "archive") == 20_000_001


def test_proxy_must_be_able_to_extend_leases(move):
    move.proxy.ask("SET", "lock:1", "a", "PX", 600_000)
    deadline = move.redis.ask("PEXPIRETIME", "lock:1")
    move.switch("--dry-run")
    assert move.redis.ask("PEXPIRETIME", "lock:1") == deadline
    move.redis.ask("ACL", "SETUSER", "default", "-pexpire")
    refuse(move, "needs EVAL, PTTL and PEXPIRE", "--dry-run")


def test_request_that_would_cancel_each_switch_causes_a_warning(move):
    with move.proxy.connect() as stuck, move.proxy.connect() as reader:
        move.proxy.ask("XGROUP", "CREATE", "log", "group", "$", "MKSTREAM")
        reader.send("XREADGROUP", "BLOCK", 0, "GROUP", "group", "a", "STREAMS", "log", ">")
        stuck.send("WAIT", 9, 0)
        wait_for(2, blocked_clients, move.redis)
        plan = move.switch("--dry-run", "--watch", 2, "--max-pause", 1)
        assert f"or do not read: 127.0.0.1:{stuck.socket.getsockname()[1]}\n" in plan
