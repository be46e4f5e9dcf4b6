"""A server with little memory refuses what exceeds a limit. It names the cause, stays up, and keeps its locks.

The kernel caps the CPU time of each server, and each test checks its peak memory, so a busy machine changes no result.
"""

import contextlib
import re
from pathlib import Path

import pytest
from lib import ROOT
from lib.payloads import sealed
from lib.resp import ErrorReply, encode
from lib.server import Server, StartFailed

MB = 1 << 20
CPU_CAP = ("prlimit", "--cpu=120")
# The peak memory of a server that has refused in time. An empty one needs about a third of it.
SMALL_MB = 128
QUEUE = ("PX", 600_000, "QUEUE", 0, "holdfast_queue:test")


def limit(name):
    """The value on the reference page, as a number of bytes or things."""
    page = (ROOT / "docs/reference/limits.md").read_text()
    number, unit = re.search(rf"`{name}` \| (-?\d+) ?(\w*) \|", page).groups()
    return int(number) * {"KB": 1 << 10, "MB": MB, "GB": 1 << 30}.get(unit, 1)


def too_long(name):
    return "x" * (limit(name) + 1)


def peak_mb(server):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1]) >> 10


@contextlib.contextmanager
def capped(memory_mb, *options):
    """Yields a server with a held lock."""
    with Server(*options, wrapper=CPU_CAP) as server:
        token = server.ask("LOCK", "held", "holder", "PX", 600_000)
        yield server
        assert server.ask("LOCK", "held", "holder", "PX", 600_000, "XX") == token
        assert peak_mb(server) < memory_mb


def counted_keys(count):
    return [count, *(f"key:{nth}" for nth in range(count))]


REFUSALS = {
    "STRING_BYTES_MAX": (lambda it: ("SETRANGE", "a", limit(it), "x"), "exceeds maximum allowed size"),
    "NAME_BYTES_MAX": (lambda it: ("CLIENT", "SETNAME", too_long(it)), "longer|too long|at most"),
    "LOCK_ARGUMENT_BYTES_MAX": (lambda it: ("LOCK", too_long(it), "a", "PX", 1000), "longer|too long|at most"),
    "QUEUE_CHANNEL_BYTES_MAX": (lambda it: ("LOCK", "held", "a", *QUEUE[:-1], QUEUE[-1] + too_long(it)), "channel"),
    "MLOCK_KEYS_MAX": (lambda it: ("MLOCK", *counted_keys(limit(it) + 1), "a", "PX", 1000), "128"),
    "LOCKS_COUNT_MAX": (lambda it: ("LOCKS", "LIST", "COUNT", limit(it) + 1), "500"),
    "RANDOM_COUNT_MIN": (lambda it: ("SRANDMEMBER", "a", limit(it) - 1), "out of range"),
    "TRACKING_PREFIX_BYTES_MAX": (lambda it: ("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", too_long(it)),
                                  "(?i)prefix"),
    "FUNCTION_LOAD_TIMEOUT_US": (lambda _: ("FUNCTION", "LOAD", "#!lua name=a\nwhile true do end"), "timeout"),
}


@pytest.mark.gate
@pytest.mark.parametrize("name", REFUSALS)
def test_request_beyond_a_limit_gets_the_cause(name):
    request, cause = REFUSALS[name]
    with capped(SMALL_MB) as server, pytest.raises(ErrorReply, match=cause):
        server.ask(*request(name))


# The password of the server, the beginning of a request that never ends, and the cause.
UNFINISHED = {
    "STRING_BYTES_MAX": ("", lambda it: b"*1\r\n$%d\r\n" % (limit(it) + 1), "invalid bulk length"),
    "INLINE_REQUEST_BYTES_MAX": ("", lambda it: too_long(it).encode(), "too big inline request"),
    "LOGIN_ARGUMENT_BYTES_MAX": ("secret", lambda it: b"*1\r\n$%d\r\n" % (limit(it) + 1), "unauthenticated bulk"),
    "LOGIN_ARGUMENTS_MAX": ("secret", lambda it: b"*%d\r\n" % (limit(it) + 1), "unauthenticated multibulk"),
}


@pytest.mark.gate
@pytest.mark.parametrize("name", UNFINISHED)
def test_request_is_refused_before_it_has_arrived(name):
    password, beginning, cause = UNFINISHED[name]
    with capped(SMALL_MB) as server, server.connect() as administrator:
        administrator.ask("CONFIG", "SET", "requirepass", password)
        with server.connect() as client, pytest.raises(ErrorReply, match=cause):
            client.pour(beginning(name), 0)
            client.reply()
        administrator.ask("CONFIG", "SET", "requirepass", "")


@pytest.mark.gate
@pytest.mark.parametrize("function", ["table.concat", "cjson.encode", "cmsgpack.pack"])
def test_script_is_refused_near_its_memory_limit(function):
    script = f"local text, all = ('x'):rep(1e6), {{}} for n = 1, 200 do all[n] = text end return #{function}(all)"
    with capped(256, "--lua-memory-limit", "128mb") as server, pytest.raises(ErrorReply, match="not enough memory"):
        server.ask("EVAL", script, 0)


@pytest.mark.gate
def test_restore_refuses_a_short_payload_of_a_huge_value():
    # One letter, and then references of three bytes that each repeat it 264 times.
    references = limit("RESTORE_BYTES_MAX") // 200
    text = b"\x00x" + b"\xe0\xff\x00" * references
    lengths = b"".join(b"\x80" + length.to_bytes(4, "big") for length in (len(text), 1 + 264 * references))
    payload = sealed(b"\x00\xc3" + lengths + text, 10)
    with capped(SMALL_MB) as server, pytest.raises(ErrorReply, match="too large"):
        server.ask("RESTORE", "a", 0, payload)


def test_client_that_asks_for_a_huge_reply_is_closed():
    with capped(SMALL_MB + 2 * limit("REPLY_BYTES_MAX") // MB) as server:
        server.ask("SADD", "a", "x" * MB)
        with pytest.raises(ConnectionError):
            server.ask("SRANDMEMBER", "a", -100_000)


def test_full_queues_refuse_only_new_places():
    places, batch = limit("QUEUE_PLACES_MAX"), 1000
    with capped(320, "--maxmemory", "20mb") as server, server.connect() as listener, server.connect() as client:
        listener.ask("SUBSCRIBE", QUEUE[-1])
        for first in range(0, places, batch):
            requests = b"".join(encode("LOCK", "held", owner, *QUEUE) for owner in range(first, first + batch))
            assert client.pour(requests, 5 * batch) == b"$-1\r\n" * batch
        with pytest.raises(ErrorReply, match=f"the queues have {places} places"):
            client.ask("LOCK", "held", "late", *QUEUE)

        assert client.ask("LOCK", "held", 7, *QUEUE) is None
        assert client.ask("LOCK", "free", "late", *QUEUE)
        client.ask("UNLOCK", "held", 7)
        assert client.ask("LOCK", "held", "late", *QUEUE) is None


@pytest.mark.gate
def test_only_a_server_without_data_refuses_too_many_databases(tmp_path):
    most = limit("DATABASES_MAX")
    for _ in range(2):
        server = Server("--appendonly", "yes", "--databases", 1_000_000, directory=tmp_path)
        with pytest.raises(StartFailed, match=f"`databases` must be at most {most}"), server:
            pass

    with Server("--appendonly", "yes", "--databases", most, directory=tmp_path) as server:
        server.ask("SET", "a", 1)
    for expected in (None, b"1"):
        server = Server("--appendonly", "yes", "--databases", most + 1, directory=tmp_path)
        with server, server.connect() as client:
            client.ask("SELECT", most)
            assert client.ask("SET", "b", 1, "GET") == expected
