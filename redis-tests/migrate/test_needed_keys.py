"""A switch moves all keys that the clients of the proxy need, or refuses: in both directions, and after a restart."""

import os
import subprocess
import uuid

import pytest
from lib.waiting import LIMIT_S, wait_for
from migrate.libraries import PROGRAMS, Redisson
from migrate.moving import NAMES, finish, keys_of, refuse, repeating, single, take

# As in BullMQ, only the script knows the key of a job.
ADD_JOB = """local id = redis.call('INCR', KEYS[1])
    redis.call('HSET', ARGV[1] .. id, 'data', 'letter') return redis.call('LPUSH', KEYS[2], id)"""
ADD_REQUEST = ("EVAL", ADD_JOB, 2, "queue:mail:id", "queue:mail:wait", "queue:mail:")
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"


def take_string(server, key, owner=None):
    return server.ask("SET", key, owner or uuid.uuid4().hex, "NX", "PX", 600_000) is not None


def restart(proxy):
    proxy.terminate()
    proxy.start()


@pytest.mark.gate
def test_job_queue_is_not_split(either):
    either.proxy.ask(*ADD_REQUEST)
    text = "from a prefix, as a job queue does, but these would stay behind: queue:mail:* (queue:mail:1)"
    refuse(either, text, "--locks-only", "--dry-run")
    restart(either.proxy)
    refuse(either, text, "--locks-only", "--leave-lock", "*")

    either.switch("--locks-only", "--match", "queue:*")
    assert either.destination.ask("HGET", "queue:mail:1", "data") == b"letter"


def test_job_queue_stays_once_it_has_its_own_client(move):
    move.proxy.ask(*ADD_REQUEST)
    assert f"`DEL {NAMES}`, and restart the proxy" in refuse(move, "from a prefix", "--locks-only")
    with repeating(move.redis.connect(), *ADD_REQUEST):
        refuse(move, f"If they no longer do, send holdfast `DEL {NAMES}`", "--locks-only", "--watch", 30)
        move.holdfast.ask("DEL", NAMES)
        restart(move.proxy)
        take(move.proxy, "orders:1")
        move.switch("--locks-only")
    assert keys_of(move.holdfast) == ["orders:1"]


def test_job_queue_that_is_first_used_after_the_checks_cancels(move):
    move.redis.ask(*ADD_REQUEST)
    count_jobs = ("EVAL", "return redis.call('LLEN', KEYS[1])", 1, "queue:mail:wait", "queue:mail:")
    switch = move.start_switch("--locks-only", after_checks=lambda: move.proxy.ask(*count_jobs))
    assert "from a prefix" in finish(switch, 1)


def test_key_of_a_script_that_serves_as_a_prefix_is_found(move):
    move.redis.ask("HSET", "dramatiq:mail.msgs", "1", "letter")
    poll = ("EVAL", "return redis.call('LLEN', KEYS[1] .. ':' .. ARGV[1])", 1, "dramatiq", "mail")
    with repeating(move.proxy.connect(), *poll):
        refuse(move, "would stay behind: dramatiq:mail.msgs", "--locks-only", "--dry-run", "--watch", 2)


def test_bullmq_keeps_the_data_of_its_jobs(move, client):
    modules = client.npm(bullmq="6.9.14", ioredis="6.2.0") / "node_modules"

    def run(task):
        return subprocess.run(["node", PROGRAMS / "jobs.cjs", str(move.proxy.port), task], capture_output=True,
                              env={**os.environ, "NODE_PATH": str(modules)}, timeout=LIMIT_S, check=True, text=True)

    run("add")
    refuse(move, "would stay behind: bull:mail:*", "--locks-only")
    move.switch("--locks-only", "--match", "bull:*")
    assert run("work").stdout.split() == [f'{{"letter":{number}}}' for number in range(5)]


def test_fair_locks_and_semaphores_of_redisson_move_without_an_option(move, client):
    cache = ["orders::1", "payments:1:receipt", "printers:list"]
    for key in cache:
        move.redis.ask("SET", key, '{"cached":true}', "PX", 600_000)
    with Redisson(client) as redisson:
        holder = redisson.start(*redisson.java, "Permits", f"redis://{move.proxy.address}")
        move.switch("--locks-only", "--watch", 2)
        assert redisson.stop(holder) == "kept"
    assert not move.holdfast.ask("EXISTS", *cache)


@pytest.mark.gate
@pytest.mark.parametrize("ending", ["terminate", "kill"])
def test_restarted_proxy_knows_the_names(either, ending):
    assert take_string(either.proxy, "report:daily", "a")
    either.proxy.ask("SET", "printers", 3)
    if ending == "kill":
        wait_for(2, either.holdfast.ask, "HLEN", NAMES)
    getattr(either.proxy, ending)()
    either.proxy.start()

    assert "names in use before that: printers, report:daily\n" in either.switch("--locks-only", "--leave-lock", "*")
    assert not take_string(either.proxy, "report:daily") and either.proxy.ask("GET", "printers") == b"3"
    assert not either.holdfast.ask("EXISTS", NAMES)


def test_names_are_stored_again_after_flushall(move):
    take(move.proxy, "orders:1")
    wait_for(1, move.holdfast.ask, "HLEN", NAMES)
    move.holdfast.ask("FLUSHALL")
    wait_for([b"orders:*"], move.holdfast.ask, "HKEYS", NAMES)


def test_functions_move_after_a_restart(move):
    move.redis.ask("FUNCTION", "LOAD", "#!lua name=shop\nredis.register_function('one', function() return 1 end)")
    move.proxy.ask("FCALL", "one", 1, "orders:1")
    restart(move.proxy)
    move.switch("--locks-only")
    assert move.proxy.ask("FCALL", "one", 1, "orders:1") == 1


@pytest.mark.gate
@pytest.mark.parametrize("options", [("--locks-only",), ("--match", "orders:*")])
def test_possible_lock_from_before_the_proxy_must_be_named(move, options):
    take_string(move.redis, "report:daily")
    take_string(move.redis, "import:7", "1")
    move.redis.ask("SET", "reset:7", uuid.uuid4().hex, "PX", 600_000)
    with move.redis.connect() as direct:
        direct.ask_all([("HSET", "export", uuid.uuid4().hex, 1), ("PEXPIRE", "export", 600_000)])
        direct.ask_all([("SET", f"import:{number}", "9.99", "PX", 600_000) for number in range(100, 500)])

    text = "may be held locks, and would stay behind: export, import:* (import:7), report:daily, reset:* (reset:7)."
    refuse(move, text, *options, "--dry-run")
    refuse(move, text, *options)
    move.switch(*options, "--match", "report:*", "--match", "export", "--skip", "reset:*", "--leave-lock", "import:*")
    assert not take_string(move.proxy, "report:daily") and move.holdfast.ask("EXISTS", "export", "reset:7") == 1


def test_possible_lock_is_found_if_redis_refuses_memory_usage():
    with single(("--rename-command", "MEMORY", "")) as move:
        take_string(move.redis, "report:daily")
        refuse(move, "may be held locks, and would stay behind: report:daily", "--locks-only")


def test_possible_lock_is_found_among_many_names(move):
    names = ["user:" + "".join("ghijklmnop"[int(digit)] for digit in str(number)) for number in range(30_000)]
    with move.redis.connect() as direct:
        direct.ask_all([("SET", name, "9.99", "PX", 600_000) for name in names])
    for key in ("backup", "export", "report"):
        take_string(move.redis, key)
    refuse(move, "would stay behind: backup, export, report.", "--locks-only", "--dry-run")


@pytest.mark.gate
@pytest.mark.parametrize("pattern", ["*", "*:*", "orders:*", "orders:1*"])
def test_no_wildcard_leaves_a_lock_that_the_clients_use(move, pattern):
    take(move.proxy, "orders:1")
    move.proxy.ask("INCR", "redisson_lock_token:{orders:1}")
    refuse(move, "would stay behind: orders:* (orders:1)", "--match", "stock:*", "--leave-lock", pattern)
    move.switch("--locks-only", "--leave-lock", pattern)
    assert not take(move.proxy, "orders:1", thread=2) and move.proxy.ask("INCR", "redisson_lock_token:{orders:1}") == 2


def test_one_pattern_accepts_all_caches(move):
    for key in ("session:1", "reset:1", "csrf:1"):
        move.redis.ask("SET", key, uuid.uuid4().hex, "PX", 600_000)
    take_string(move.redis, "report:daily")
    take_string(move.proxy, "orders:1")
    move.switch("--locks-only", "--leave-lock", "*", "--match", "report:*")
    assert keys_of(move.holdfast) == ["orders:1", "report:daily"]


def test_lock_of_another_application_stays_although_it_has_the_same_name(move):
    take(move.proxy, "app1:lock:7")
    with repeating(move.redis.connect(), "SET", "app2:lock:7", "owner", "NX", "PX", 600_000):
        move.switch("--locks-only", "--leave-lock", "app2:*")
    assert keys_of(move.holdfast) == ["app1:lock:7"]


def test_fencing_counter_in_use_must_move(move):
    move.proxy.ask("EVAL", "return redis.call('INCR', KEYS[2])", 2, "stock:1", "redisson_lock_token:{stock:1}")
    refuse(move, "would stay behind: redisson_lock_token:{stock:*}", "--match", "orders:*")


def test_way_back_takes_what_the_first_move_has_taken(move):
    move.proxy.ask(*ADD_REQUEST)
    move.proxy.ask("MSET", "printers:1", 3, "billing:1", 3)
    move.switch("--locks-only", "--match", "queue:*")
    move.proxy.ask(*ADD_REQUEST)
    move.proxy.ask("MSET", "printers:1", 2, "billing:1", 2)
    with (back := move.reverse()).proxy:
        back.switch("--locks-only", "--delete-stale", "--leave-lock", "*", "--leave-lock", "billing:*")
    assert move.redis.ask("HGET", "queue:mail:2", "data") == b"letter"
    assert move.redis.ask("MGET", "printers:1", "billing:1") == [b"2", b"3"]


@pytest.mark.gate
def test_way_back_leaves_no_lock_that_holdfast_knows(back):
    with back.holdfast.connect() as direct:
        for number in range(20):
            owner = uuid.uuid4().hex
            take_string(direct, f"reports:{number}", owner)
            direct.ask("EVAL", RELEASE, 1, f"reports:{number}", owner)
        take_string(direct, "reports:77", "a")
        direct.ask_all([("SETNX", f"job:{number}", "a") for number in range(1200)])

    refuse(back, "may be held locks, and would stay behind: job:*", "--locks-only")
    back.switch("--locks-only", "--skip", "job:*")
    assert keys_of(back.redis) == ["reports:77", "still-there"]
