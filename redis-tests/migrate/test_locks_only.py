"""`--locks-only` finds the locks without a list of prefixes, and no switch leaves a held lock behind."""

import pytest
from migrate.moving import CLIENT_ID, finish, keys_of, refuse, repeating, take

HOLD_KEY = f"{{doc}}:{CLIENT_ID}:1:rwlock_timeout:1"


def add_cache(server):
    with server.connect() as client:
        client.ask_all([("SET", "prices::1", "9.99", "PX", 600_000), ("HSET", "session:1", "user", "a", "mode", "read"),
                        ("ZADD", "ranking", 1, "a"), ("SET", "reset:x7Lock9qTz", "token", "PX", 600_000)])
    return ["prices::1", "ranking", "reset:x7Lock9qTz", "session:1"]


@pytest.mark.gate
def test_locks_move_and_the_cache_stays(move):
    cache = add_cache(move.redis)
    # These are from before the proxy.
    with move.redis.connect() as old:
        take(old, "stock:1")
        old.ask_all([("HSET", "doc", "mode", "read", f"{CLIENT_ID}:1", 1), ("SET", HOLD_KEY, 1, "PX", 600_000),
                     ("SET", "redisson_lock_token:{idle}", 41), ("SET", "job:1", "old", "NX", "PX", 600_000),
                     ("ZADD", "symfony", 1, "__write__", 1, "a" * 43 + "="), ("PEXPIRE", "symfony", 600_000)])
    with move.proxy.connect() as client, repeating(move.redis.connect(), "SET", "prices::1", "9.99", "PX", 600_000):
        take(client, "orders:1")
        client.ask("SET", "job:2", "new", "NX", "PX", 600_000)
        client.ask("EVAL", "redis.call('GET', KEYS[1]) redis.call('GET', KEYS[2])", 2, "test1", "test2")
        plan = move.switch("--locks-only", "--dry-run")
        assert " ago: job:*, orders:*\n" in plan and "test1" not in plan and "will not move" not in plan
        assert "another application: doc, stock:* (stock:1), symfony\n" in plan
        assert "other keys that stay: prices::*, ranking, reset:*, session:*\n" in plan

        move.switch("--locks-only")
        assert keys_of(move.holdfast) == ["doc", "job:1", "job:2", "orders:1", "redisson_lock_token:{idle}", "stock:1",
                                          "symfony", HOLD_KEY]
        assert not take(client, "stock:1", thread=2) and set(cache) <= set(keys_of(move.redis))
    assert "still writes" not in move.proxy.log()


def test_lock_with_a_new_name_after_the_checks_moves(move):
    def take_locks():
        move.proxy.ask("SET", "settle:1", "a", "NX", "PX", 600_000)
        move.proxy.ask("EVAL", "redis.call('SET', 'undeclared:1', 'a', 'PX', 600000)", 0)

    finish(move.start_switch("--locks-only", after_checks=take_locks))
    assert keys_of(move.holdfast) == ["settle:1", "undeclared:1"]


def test_more_names_than_the_proxy_lists_all_move(move):
    names = ["user:" + "".join("ghijklmnop"[int(digit)] for digit in str(number)) for number in range(12_000)]
    with move.proxy.connect() as client:
        client.ask_all([("SET", name, "a", "NX", "PX", 600_000) for name in names])
    add_cache(move.redis)
    move.switch("--locks-only")
    assert keys_of(move.holdfast) == sorted(names)


def test_possible_locks_of_direct_clients_are_listed_and_stay(move):
    move.redis.ask("SET", "printers", 3)
    with repeating(move.redis.connect(), "SET", "settle:1", "a", "NX", "PX", 600_000):
        output = move.switch("--locks-only", "--watch", 2)
    assert "may be locks or semaphores, and will not move: printers, settle:* (settle:1)\n" in output
    assert keys_of(move.holdfast) == []


def test_held_lock_of_a_direct_client_must_be_named(move):
    move.redis.ask("SET", "job-lock:default:report", "ADDED:now@host", "NX", "PX", 600_000)
    refuse(move, "would stay behind: job-lock:default:report", "--locks-only")
    move.switch("--locks-only", "--dry-run", "--leave-lock", "job-lock:*")
    move.switch("--locks-only", "--match", "job-lock:*")
    assert "job-lock:default:report" in keys_of(move.holdfast)


def test_lock_of_another_application_stays_with_its_helper_keys(move):
    take(move.redis, "billing:1")
    move.redis.ask("SET", "redisson_lock_token:{billing:1}", 7)
    with repeating(move.redis.connect(), "SET", "redisson_unlock_latch:{billing:2}:5f1c", 1, "PX", 600_000):
        assert "--skip" not in refuse(move, "--leave-lock 'billing:*'", "--locks-only", "--watch", 30)
        move.switch("--locks-only", "--leave-lock", "billing:*")
    assert keys_of(move.holdfast) == ["still-there"]


@pytest.mark.gate
@pytest.mark.parametrize("options", [("--match", "orders:*"), ("--skip", "stock:*"), ("--locks-only", "--skip", "st*")])
def test_no_selection_leaves_a_held_lock_behind(move, options):
    take(move.redis, "stock:1")
    refuse(move, "would stay behind: stock:* (stock:1)", *options, "--dry-run")
    refuse(move, "would stay behind: stock:* (stock:1)", *options)
    move.switch(*options, "--leave-lock", "stock:*", "--dry-run")
    # Now a client of the proxy uses the lock, so only its whole key leaves it behind.
    assert not take(move.proxy, "stock:1", thread=2)
    refuse(move, "would stay behind: stock:* (stock:1)", *options, "--leave-lock", "stock:*")
    move.switch(*options, "--leave-lock", "stock:1")
    assert "stock:1" not in keys_of(move.holdfast)


@pytest.mark.parametrize("has_monitor", [True, False])
def test_lock_that_is_taken_after_the_checks_cancels(move, has_monitor):
    if not has_monitor:
        move.redis.ask("ACL", "SETUSER", "default", "-monitor")
    switch = move.start_switch("--match", "orders:*", "--unchecked", after_checks=lambda: take(move.proxy, "stock:1"))
    assert "would stay behind: stock:*" in finish(switch, 1)
    assert not take(move.proxy, "stock:1", thread=2)


def test_match_takes_the_helper_keys_of_its_locks(move):
    with move.proxy.connect() as client:
        client.ask_all([("HSET", "doc", "mode", "read", f"{CLIENT_ID}:1", 1), ("SET", HOLD_KEY, 1, "PX", 600_000),
                        ("SET", "redisson_lock_token:{doc}", 41), ("SET", "redisson_lock_token:{idle}", 1)])
    assert "will not move: redisson_lock_token:{idle}" in move.switch("--match", "doc")
    assert keys_of(move.holdfast) == ["doc", "redisson_lock_token:{doc}", HOLD_KEY]
