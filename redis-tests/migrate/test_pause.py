"""The pause costs no lease and changes no request, whether the switch commits or is cancelled."""

import contextlib
import socket
import time
from pathlib import Path

import pytest
from lib.resp import encode
from lib.waiting import wait_for, wait_until
from migrate.moving import blocked_clients, fill, finish, repeating, single

both_outcomes = pytest.mark.parametrize("commits", [True, False], ids=["committed", "cancelled"])
JOURNAL = ("--appendonly", "yes")
# Takes or renews a lease in a key that the request does not name. Returns whether it has been held before.
DERIVED = "return redis.call('SET', KEYS[1] .. ':timeout', 1, 'PX', ARGV[1], 'GET')"


def end_pause(move, switch, commits):
    """Returns the server that the clients use afterwards. A write that bypasses the proxy cancels the switch."""
    if not commits:
        move.redis.ask("SET", "foreign", 1)
    move.end_slow_request()
    finish(switch, 0 if commits else 1)
    return move.holdfast if commits else move.redis


def deadline_ms(server, key):
    return server.ask("PEXPIRETIME", key)


def peak_rss_mb(server):
    return int(Path(f"/proc/{server.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


@pytest.mark.gate
@both_outcomes
def test_each_lease_gets_the_pause_once(move, commits):
    with move.proxy.connect() as slow:
        for key, lease_ms in (("short", 39_000), ("long", 600_000)):
            move.proxy.ask("EVAL", DERIVED, 1, key, lease_ms)
        move.proxy.ask("SET", "forever", 1)
        before = {key: deadline_ms(move.redis, key) for key in ("short:timeout", "long:timeout")}

        switch = move.start_pause(slow, 0)
        time.sleep(1)
        server = end_pause(move, switch, commits)
        short, long = (deadline_ms(server, key) - deadline for key, deadline in before.items())
        assert 19_990 <= short < 39_000 and (19_990 if commits else 1000) <= long < 39_000
        assert server.ask("PTTL", "forever") == -1


@both_outcomes
@pytest.mark.parametrize("has_monitor", [True, False], ids=["with MONITOR", "without MONITOR"])
def test_lease_that_a_script_takes_as_the_pause_begins_lasts(has_monitor, commits):
    with single(() if has_monitor else ("--rename-command", "MONITOR", "")) as move, move.proxy.connect() as slow:
        # The script runs in the pause, and its lease would end before the second request.
        requests = [("WAIT", 9, 1000), ("EVAL", DERIVED, 1, "job", 700), ("WAIT", 9, 2000 if commits else 5000)]
        switch = move.start_switch("--unchecked", "--max-pause", 5,
                                   after_checks=lambda: slow.socket.sendall(b"".join(encode(*it) for it in requests)))
        finish(switch, 0 if commits else 1)
        assert move.proxy.ask("EXISTS", "job:timeout") == 1


def test_subscriber_gets_each_expiry_once():
    events = ("--notify-keyspace-events", "Ex")
    with single(events, (*JOURNAL, *events)) as move, move.proxy.connect() as subscriber:
        subscriber.ask("SUBSCRIBE", "__keyevent@0__:expired")
        fill(move.redis, 20_000)
        timers = "for n = 1, 1000 do redis.call('SET', 'timer:' .. n, 1, 'PX', 3 * n) end"
        finish(move.start_switch("--max-pause", 5, after_checks=lambda: move.proxy.ask("EVAL", timers, 0)))
        move.proxy.ask("SET", "last", 1, "PX", 10_000)
        heard = list(iter(lambda: subscriber.reply()[2], b"last"))
        assert sorted(heard) == sorted(b"timer:%d" % number for number in range(1, 1001))


@pytest.mark.gate
@both_outcomes
def test_request_that_its_client_has_given_up_does_not_run(move, commits):
    with move.proxy.connect() as slow:
        switch = move.start_pause(slow, 0)
        with move.proxy.connect() as small, move.proxy.connect() as large:
            small.send("SET", "given-up:small", 1)
            large.send("SET", "given-up:large", bytes(300_000))
            time.sleep(1)
        with move.proxy.connect() as hasty:
            # With this option, the request leaves together with the end of the connection.
            hasty.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
            hasty.send("SET", "unanswered", 1)

        server = end_pause(move, switch, commits)
        wait_for(b"1", server.ask, "GET", "unanswered")
        assert server.ask("KEYS", "given-up:*") == []


@pytest.mark.gate
def test_cancel_leaves_blocked_readers_and_subscribers_on_redis(move):
    with move.proxy.connect() as reader, move.proxy.connect() as subscriber:
        reader.send("XREAD", "BLOCK", 0, "STREAMS", "log", "$")
        subscriber.ask_all([("HELLO", 3), ("SUBSCRIBE", "news")])
        subscriber.send("BLPOP", "jobs", 0)
        wait_for(2, blocked_clients, move.redis)

        # holdfast hangs, so the pause stops at the start of the copy.
        with move.proxy.connect() as slow:
            switch = move.start_pause(slow, 0)
            move.holdfast.stop()
            move.end_slow_request()
            move.proxy.wait_for_log("Copying")
            move.redis.ask("PUBLISH", "news", "hello")
            entry = move.redis.ask("XADD", "log", "*", "n", 1)
            move.holdfast.resume()
            finish(switch, 1)
        assert reader.reply()[0][1][0][0] == entry and subscriber.reply()[-1] == b"hello"


def test_owner_releases_a_copied_lock_without_a_warning(move):
    with move.proxy.connect() as holder:
        for key in ("lock:script", "lock:plain"):
            holder.ask("SET", key, "token", "NX", "PX", 600_000)
        move.switch()
        holder.ask("CLIENT", "SETINFO", "LIB-NAME", "redis-py")
        holder.ask("EVAL", "return redis.call('DEL', KEYS[1])", 1, "lock:script", "token")
        holder.ask("DEL", "lock:plain")
        holder.ask("SET", "lock:control", "token", "NX", "PX", 600_000)
        move.holdfast.ask("DEL", "lock:control")
    wait_until("the forced release is logged", lambda: "lock:control" in move.holdfast.log())
    assert move.holdfast.log().count("by force") == 1


def test_snapshot_on_holdfast_cancels_no_copy(move):
    fill(move.redis, 50_000)
    switch = move.start_switch()
    wait_until("keys arrive", lambda: move.holdfast.ask("DBSIZE") > 100, pause_s=0.001)
    move.holdfast.ask("SAVE")
    finish(switch)


def test_client_that_does_not_read_cancels_and_takes_little_memory(move):
    with move.proxy.connect() as lazy, move.proxy.connect() as subscriber, contextlib.ExitStack() as stack:
        move.redis.ask("CONFIG", "SET", "client-output-buffer-limit", "pubsub 0 0 0")
        value = bytes(1_000_000)
        move.proxy.ask("SET", "large", value)
        subscriber.ask_all([("HELLO", 3), ("SUBSCRIBE", "news")])
        subscriber.send("BLPOP", "jobs", 0)
        wait_for(1, blocked_clients, move.redis)
        idle_mb = peak_rss_mb(move.proxy)

        for _ in range(200):
            move.redis.ask("PUBLISH", "news", value)
        lazy.socket.sendall(encode("GET", "large") * 200)
        replies = stack.enter_context(repeating(move.proxy.connect(), "PING"))
        assert "does not read its replies" in move.switch(code=1)
        assert peak_rss_mb(move.proxy) < idle_mb + 100

        assert all(lazy.reply() == value and subscriber.reply()[-1] == value for _ in range(200))
        move.switch()
        assert replies == {b"PONG"}


def test_open_watch_of_a_user_with_a_key_pattern_moves():
    users = ("--user", "app", "on", ">own", "~app:*", "+@all")
    with single(users, (*JOURNAL, *users)) as move:
        move.holdfast.ask("ACL", "SETUSER", "admin", "on", ">key", "~*", "&*", "+@all")
        move.proxy.terminate()
        move.proxy.target = move.target = ["--url", f"redis://admin:key@{move.holdfast.address}"]
        move.proxy.start()
        with move.proxy.connect() as named, move.proxy.connect() as anonymous:
            named.ask("AUTH", "app", "own")
            for connection in (named, anonymous):
                connection.ask("WATCH", "app:a")
            move.switch()
            for connection, user in ((named, b"app"), (anonymous, b"default")):
                assert connection.ask_all([("MULTI",), ("SET", "app:a", 1), ("EXEC",)])[-1] is None
                assert connection.ask("ACL", "WHOAMI") == user
