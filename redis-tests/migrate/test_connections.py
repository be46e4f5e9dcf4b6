"""A connection through the proxy continues after a switch, whether that commits or is cancelled."""

import contextlib
import socket
import time

import pytest
from lib.agent import error_of
from lib.resp import Connection, TypedConnection, encode
from lib.waiting import wait_for, wait_until
from migrate.moving import NAMES, RECORD, blocked_clients, finish, single

USERS = ("--user", "app", "on", ">secret", "~*", "&*", "+@all", "-ping")
SCRIPT = "return redis.call('INCR', KEYS[1])"
LIBRARY = "#!lua name=shop\nredis.register_function('double', function(_, args) return 2 * args[1] end)"


def switch_or_cancel(move, commits):
    """Returns the server that the clients use afterwards. A database that holdfast lacks cancels the copy."""
    if commits:
        move.switch()
        return move.holdfast

    def add_key():
        with move.proxy.connect() as client:
            client.ask_all([("SELECT", 20), ("SET", "far", 1)])

    assert "holdfast has no database 20" in finish(move.start_switch(after_checks=add_key), 1)
    assert set(move.holdfast.ask("KEYS", "*")) - {NAMES.encode()} == {RECORD.encode()}
    return move.redis


@pytest.mark.gate
@pytest.mark.parametrize("commits", [True, False], ids=["committed", "cancelled"])
def test_connections_keep_their_state(commits):
    with single((*USERS, "--databases", 32), (*USERS, "--appendonly", "yes")) as move, contextlib.ExitStack() as stack:
        def client(*requests):
            connection = stack.enter_context(move.proxy.connect())
            for request in requests:
                connection.ask(*request.split())
            return connection

        named = client("HELLO 3 AUTH app secret SETNAME web", "SELECT 3", "SET a 1")
        sha = named.ask("SCRIPT", "LOAD", SCRIPT)
        named.ask("FUNCTION", "LOAD", LIBRARY)
        subscribers = [client("AUTH app secret", "SUBSCRIBE news"), client("HELLO 3", "PSUBSCRIBE n*")]
        queuing, watching = client("MULTI", "INCR b"), client("WATCH c")
        silent, worker, reader, impatient = client(), client("AUTH app secret"), client(), client()
        silent.socket.sendall(encode("CLIENT", "REPLY", "OFF") + encode("INCR", "d"))
        worker.socket.sendall(encode("BRPOP", "jobs", 0) + encode("INCR", "e"))
        reader.send("XREAD", "BLOCK", 600_000, "STREAMS", "log", "$")
        impatient.send("BLPOP", "nothing", 4)
        half = client("PING")
        half.socket.sendall(encode("SET", "f", "whole")[:-4])
        wait_for(3, blocked_clients, move.redis)

        server = switch_or_cancel(move, commits)

        assert [named.ask("CLIENT", "GETNAME"), named.ask("ACL", "WHOAMI")] == [b"web", b"app"]
        assert [named.ask("EVALSHA", sha, 1, "a"), named.ask("FCALL", "double", 0, 4)] == [2, 8]
        assert server.ask("PUBLISH", "news", "hello") == 2
        assert [subscriber.reply()[-1] for subscriber in subscribers] == [b"hello", b"hello"]
        assert queuing.ask("EXEC") == [1]
        # The proxy cannot tell holdfast whether the key has changed on Redis.
        assert watching.ask_all([("MULTI",), ("SET", "c", 1), ("EXEC",)])[-1] == (None if commits else [b"OK"])
        silent.send("INCR", "d")
        assert [silent.ask("CLIENT", "REPLY", "ON"), server.ask("GET", "d")] == [b"OK", b"2"]
        assert server.ask("GET", "e") is None and server.ask("LPUSH", "jobs", "job")
        assert [worker.reply(), worker.reply()] == [[b"jobs", b"job"], 1]
        wait_until("the reader waits", lambda: b"cmd=xread" in server.ask("CLIENT", "LIST"))
        entry = server.ask("XADD", "log", "*", "n", 1)
        assert reader.reply()[0][1][0][0] == entry and impatient.reply() is None
        half.socket.sendall(b"le\r\n")
        assert [half.reply(), server.ask("GET", "f")] == [b"OK", b"whole"]


def test_only_a_client_with_tracking_is_closed(move):
    with move.proxy.connect() as caching, move.proxy.connect() as monitor, move.proxy.connect() as unused:
        caching.ask_all([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("GET", "a")])
        monitor.ask("MONITOR")
        move.switch()
        assert error_of(caching.ask, "GET", "a")
        assert unused.ask("SET", "after", 1) == b"OK"
        wait_until("the monitor sees holdfast", lambda: b'"after"' in monitor.reply(), pause_s=0)


def test_reader_of_a_stream_misses_no_entry_that_was_held(move):
    with move.proxy.connect() as reader, move.proxy.connect() as writer, move.proxy.connect() as slow:
        reader.send("XREAD", "BLOCK", 0, "STREAMS", "log", "$")
        switch = move.start_switch("--watch", 1)
        slow.send("WAIT", 1, 4000)
        move.proxy.wait_for_log("Pausing")
        entry = writer.ask("XADD", "log", "*", "n", 1)
        finish(switch)
        assert reader.reply()[0][1][0][0] == entry and slow.reply() == 0 and not move.redis.ask("EXISTS", "log")


@pytest.mark.parametrize("commits", [True, False], ids=["committed", "cancelled"])
def test_pause_costs_no_holder_its_short_lease(move, commits):
    with move.proxy.connect() as holder, move.proxy.connect() as slow:
        switch = move.start_switch("--max-pause", 20 if commits else 5, "--watch", 1)
        slow.send("WAIT", 1, 6000 if commits else 12_000)
        holder.ask("SET", "order:42", "a", "NX", "PX", 2000)
        while b"Pausing" not in move.proxy.log_file.read_bytes():
            assert holder.ask("PEXPIRE", "order:42", 2000) == 1
            time.sleep(0.05)
        assert holder.ask("GET", "order:42") == b"a"
        output = finish(switch, 0 if commits else 1)
        assert commits or f"a request of the client 127.0.0.1:{slow.socket.getsockname()[1]}" in output
        wait_for(commits, move.redis.ask, "EXISTS", "holdfast:migrate")


def test_large_values_and_a_client_that_does_not_read(move):
    value = bytes(range(256)) * 40_000
    with move.proxy.connect() as lazy:
        lazy.ask("SET", "large", value)
        lazy.socket.sendall(encode("GET", "large") * 3)
        move.switch()
        assert [lazy.reply() == value for _ in range(3)] == [True] * 3 and lazy.ask("GET", "large") == value


def test_replies_are_those_of_redis(move):
    requests = [("HELLO", 3), ("HSET", "h", "a", 1), ("HGETALL", "h"), ("ZADD", "z", 1.5, "a"), ("ZSCORE", "z", "a"),
                ("NOPE",), ("SET", "a"), ("BLPOP",), ("BLPOP", "a", "x"), ("BLPOP", "a", 0.01), ("CLIENT", "NOPE"),
                ("XREAD", "BLOCK"), ("EVAL", "syntax error", 0), ("EVAL", "return 1", 5), ("SUBSCRIBE",), ("EXEC",),
                ("SUBSCRIBE", "a"), ("GET", "b"), ("UNSUBSCRIBE",), ("RESET",), ("HGETALL", "h"), ("FLUSHALL",)]
    with TypedConnection(move.redis.port) as direct, TypedConnection(move.proxy.port) as relayed:
        assert direct.ask_all(requests)[1:] == relayed.ask_all(requests)[1:]
    for sent in (b"SET a 1\r\nGET a\r\n\r\n", b"PING\r\n*1\r\n!\r\n"):
        received = []
        for server in (move.redis, move.proxy):
            with Connection(server.port, timeout=20) as connection:
                connection.socket.sendall(sent)
                connection.socket.shutdown(socket.SHUT_WR)
                received.append(connection.file.read())
        assert received[0] == received[1]


def test_requests_that_lead_around_the_proxy_are_refused(move):
    for request in ("CLUSTER SLOTS", "CLUSTER REPLICAS a", "SENTINEL masters", "CLIENT MAINT_NOTIFICATIONS ON",
                    "PSYNC ? -1"):
        assert "not available through holdfast migrate proxy" in error_of(move.proxy.ask, *request.split())


def test_client_that_leaves_while_blocked_takes_no_job(move):
    with move.proxy.connect() as worker:
        worker.send("BRPOP", "jobs", 0)
        wait_for(1, blocked_clients, move.redis)
    wait_for(0, blocked_clients, move.redis)
    assert "connections through the proxy: 0" in move.switch("--dry-run")
