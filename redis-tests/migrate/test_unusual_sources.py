"""A Redis that stalls at the commit, or that is newer than holdfast. A relay in front of it imitates both."""

import contextlib
import socket
import threading
import time

import pytest
from lib.payloads import sealed
from lib.proxy import Proxy as Forwarder
from lib.server import Server
from lib.waiting import wait_for
from migrate.moving import Move, Proxy, Redis, blocked_clients, refuse

STALL_S = 3


class Imitation(Forwarder):
    """Replaces parts of replies as `replacements` says. After a client has closed, it waits for `stall_s`, and sends
    that client `last_reply`. Only then does Redis learn of the close."""

    def __init__(self, target):
        self.replacements, self.stall_s, self.last_reply = {}, 0, b""
        super().__init__(target)

    def finish_request(self, near, _address):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.pass_requests, args=(near, far), daemon=True).start()
            while replies := far.recv(1 << 20):
                for old, new in self.replacements.items():
                    replies = replies.replace(old, new)
                near.sendall(replies)

    def pass_requests(self, near, far):
        with contextlib.suppress(OSError):
            while requests := near.recv(1 << 20):
                far.sendall(requests)
            time.sleep(self.stall_s)
            near.sendall(self.last_reply)
            far.shutdown(socket.SHUT_WR)


@pytest.fixture
def imitated():
    with Redis() as redis, Server("--appendonly", "yes") as holdfast, Imitation(redis.port) as imitation:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        move.proxy = Proxy(redis, move.target, source=f"redis://{imitation.address}")
        with move.proxy:
            yield move, imitation


def switch_beside(reader, move, imitation):
    """Switches while Redis is slow to end the reader's XREAD, and then adds two entries."""
    reader.send("XREAD", "BLOCK", 0, "STREAMS", "events", "$")
    wait_for(1, blocked_clients, move.redis)
    imitation.stall_s = STALL_S
    move.switch("--max-pause", STALL_S - 1)
    move.proxy.ask("XADD", "events", "1-1", "n", 1)
    time.sleep(STALL_S)
    move.proxy.ask("XADD", "events", "2-2", "n", 2)


def test_reader_misses_no_entry_while_redis_stalls(imitated):
    move, imitation = imitated
    with move.proxy.connect() as reader:
        switch_beside(reader, move, imitation)
        assert reader.reply()[0][1][0][0] == b"1-1"
        assert reader.ask("XLEN", "events") == 2


def test_reader_gets_only_the_late_reply_of_redis(imitated):
    move, imitation = imitated
    imitation.last_reply = b"*-1\r\n"
    with move.proxy.connect() as reader:
        reader.ask("CLIENT", "SETNAME", "reader")
        switch_beside(reader, move, imitation)
        assert reader.reply() is None
        assert reader.ask_all([("XLEN", "events"), ("CLIENT", "GETNAME")]) == [2, b"reader"]


def test_reader_that_comes_too_late_is_closed(imitated):
    move, imitation = imitated
    with move.proxy.connect() as reader:
        # With a watched key, the reader moves only after Redis has ended its command.
        reader.ask("WATCH", "a")
        switch_beside(reader, move, imitation)
        with pytest.raises(ConnectionError):
            reader.reply()
    move.proxy.wait_for_log("its XREAD may have missed an entry")


@pytest.mark.parametrize("version", [18, 82])
def test_known_types_move_from_a_newer_version(imitated, version):
    move, imitation = imitated
    move.redis.ask("SET", "lock:report", "worker", "NX", "PX", 600_000)
    move.redis.ask("HSET", "orders:42", "owner:1", 1)
    move.redis.ask("FUNCTION", "LOAD", "#!lua name=shop\nredis.register_function('one', function() return 1 end)")
    payloads = [move.redis.ask(*request) for request in [("DUMP", "lock:report"), ("DUMP", "orders:42"),
                                                         ("FUNCTION", "DUMP")]]

    imitation.replacements = {payloads[1]: sealed(b"\x40" + payloads[1][1:-10], version)}
    refuse(move, f"the key 'orders:<sha256:8a5f217d>': its type is from RDB version {version}")

    imitation.replacements = {payload: sealed(payload[:-10], version) for payload in payloads}
    move.switch()
    with move.holdfast.connect() as client:
        assert client.ask_all([("GET", "lock:report"), ("HGETALL", "orders:42"), ("FCALL", "one", 0)]) == [
            b"worker", [b"owner:1", b"1"], 1]
