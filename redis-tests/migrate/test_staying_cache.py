"""The pause scans no key that stays, and yet the copy misses no key that moves."""

import re

import pytest
from lib import IS_SHORT
from lib.resp import encode
from lib.server import Server
from lib.waiting import wait_for
from migrate.moving import RECORD, Move, Redis, blocked_clients, fill, finish, keys_of, take

RESCAN = "Scanning the keys again"


def send_all(connection, requests):
    connection.socket.sendall(b"".join(encode(*request) for request in requests))


def switch_with(move, *requests):
    """Sends the requests after the proxy has listed the keys, and before it has held all clients."""
    with move.proxy.connect() as late:
        late.ask("PING")

        def send_requests():
            send_all(late, [("WAIT", 9, 0), *requests])
            wait_for(1, blocked_clients, move.redis)

        switch = move.start_switch("--locks-only", after_checks=send_requests)
        move.proxy.wait_for_log("Pausing")
        move.end_slow_request()
        finish(switch)


@pytest.mark.gate
@pytest.mark.parametrize("options", [("--locks-only",), ("--match", "*order*"), ("--skip", "user:*", "--skip", "se*")])
def test_only_one_scan_follows_the_checks(either, options):
    fill(either.source, 100)
    take(either.proxy, "orders:1")
    with either.source.connect() as monitor:
        finish(either.start_switch(*options, after_checks=lambda: monitor.ask("MONITOR")))
        either.source.ask("ECHO", "the end")
        lines = list(iter(lambda: monitor.reply().partition(b"] ")[2], b'"ECHO" "the end"'))
    assert sum(line.startswith(b'"SCAN" "0" "MATCH" "*') for line in lines) == 1
    assert keys_of(either.destination) == ["orders:1"] and RESCAN not in either.proxy.log()


@pytest.mark.gate
def test_keys_that_are_written_after_the_scan_move(move):
    fill(move.redis, 100)
    move.proxy.ask("MSET", "orders:1", "old", "orders:2", "old")
    switch_with(move, ("DEL", "orders:1"), ("RENAME", "orders:2", "orders:3"), ("SET", "new:alice", "a", "PX", 600_000),
                ("SELECT", 3), ("EVAL", "redis.call('RPUSH', 'built:1', 'a')", 0))
    assert keys_of(move.holdfast) == ["new:alice", "orders:3"] and RESCAN not in move.proxy.log()
    with move.holdfast.connect() as client:
        assert client.ask_all([("SELECT", 3), ("LLEN", "built:1")])[1] == 1


@pytest.mark.gate
@pytest.mark.parametrize(("request_", "db", "key"), [
    (("EVAL", "return redis.call('GET', 'printers:2')", 0), 0, "printers:1"),
    (("SET", "orders:2", bytes(400_000)), 0, "orders:2"),
    (("MOVE", "orders:1", 3), 3, "orders:1"),
    (("COPY", "orders:1", "orders:2", "DB", 3), 3, "orders:2"),
    (("SWAPDB", 0, 3), 3, "orders:1"),
], ids=["new name", "long line", "MOVE", "COPY", "SWAPDB"])
def test_pause_scans_again_if_monitor_cannot_show_a_key(move, request_, db, key):
    move.redis.ask("SET", "printers:1", 3)
    take(move.proxy, "orders:1")
    switch_with(move, request_)
    with move.holdfast.connect() as client:
        assert client.ask_all([("SELECT", db), ("EXISTS", key)])[1] == 1 and RESCAN in move.proxy.log()


@pytest.mark.parametrize("waits_before_the_checks", [True, False])
def test_list_that_a_blocked_request_creates_moves(move, waits_before_the_checks):
    with move.proxy.connect() as worker, move.proxy.connect() as late:
        def wait_for_job():
            worker.send("BLMOVE", "jobs", "working", "LEFT", "LEFT", 0)
            wait_for(1, blocked_clients, move.redis)

        def add_job_in_the_pause():
            if not waits_before_the_checks:
                wait_for_job()
            send_all(late, [("WAIT", 9, 0), ("LPUSH", "jobs", "letter")])
            wait_for(2, blocked_clients, move.redis)

        if waits_before_the_checks:
            wait_for_job()
        switch = move.start_switch("--locks-only", after_checks=add_job_in_the_pause)
        move.proxy.wait_for_log("Pausing")
        move.end_slow_request()
        finish(switch)
        assert worker.reply() == b"letter" and worker.ask("LRANGE", "working", 0, -1) == [b"letter"]


def shortest_pause_ms(redis):
    """Of three switches of 100 locks."""
    pauses = []
    for _ in range(3):
        with Server("--appendonly", "yes") as holdfast:
            move = Move(redis, holdfast, ["--url", holdfast.address])
            with move.proxy, move.proxy.connect() as client:
                for number in range(100):
                    take(client, f"orders:{number}")
                pauses.append(int(re.search(r"Switched 100 keys .* pause of (\d+) ms", move.switch("--locks-only"))[1]))
                wait_for(1, redis.ask, "DEL", RECORD)
    return min(pauses)


@pytest.mark.idle
def test_pause_for_100_locks_is_at_most_twice_as_long_beside_a_million_keys():
    with Redis() as redis:
        alone_ms = shortest_pause_ms(redis)
        fill(redis, 100_000 if IS_SHORT else 1_000_000)
        beside_cache_ms = shortest_pause_ms(redis)
    print(f"{alone_ms} ms alone, and {beside_cache_ms} ms beside the cache")
    assert beside_cache_ms <= 2 * alone_ms
