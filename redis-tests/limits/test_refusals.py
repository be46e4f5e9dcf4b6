"""A server with little memory refuses what exceeds a limit. It names the cause, stays up, and keeps its locks.

The kernel caps the memory and the CPU time of each server, so a busy machine changes no result. Each limit of the
reference has a test.
"""

import contextlib
import re
import resource
import time
import urllib.request
from hashlib import sha1
from pathlib import Path

import pytest
from lib import ROOT
from lib.nodes import Cluster
from lib.payloads import sealed
from lib.processes import free_port
from lib.resp import ErrorReply, encode, fields
from lib.server import Server, StartFailed
from lib.waiting import wait_until

MB = 1 << 20
CPU_SECONDS = 30
# Otherwise the allocator reserves 1 GB at the start, within which the kernel would refuse nothing.
NO_RESERVE = {"MIMALLOC_ARENA_RESERVE": "0"}
PAGE = (ROOT / "docs/reference/limits.md").read_text()
# The peak memory of a server that has refused in time. An empty one needs about a third of it.
SMALL_MB = 128
QUEUE = ("PX", 600_000, "QUEUE", 0, "holdfast_queue:test")


def limit(name):
    """The value on the reference page, as a number of bytes or things."""
    number, unit = re.search(rf"`{name}` \| (-?\d+) ?(\w*) \|", PAGE).groups()
    return int(number) * {"KB": 1 << 10, "MB": MB, "GB": 1 << 30}.get(unit, 1)


def too_long(name):
    return "x" * (limit(name) + 1)


def memory_mb(server, field):
    return int(re.search(rf"{field}:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1]) >> 10


def cap(server, allowed_mb, seconds=CPU_SECONDS):
    """From now on, the kernel refuses more than so much further memory, and ends the server after so much CPU time."""
    data_bytes = (memory_mb(server, "VmData") + allowed_mb) * MB
    resource.prlimit(server.process.pid, resource.RLIMIT_DATA, (data_bytes, data_bytes))
    resource.prlimit(server.process.pid, resource.RLIMIT_CPU, (seconds, seconds))


@contextlib.contextmanager
def holding(server):
    """Checks that a lock outlives the block."""
    token = server.ask("LOCK", "held", "holder", "PX", 600_000)
    yield
    assert server.ask("LOCK", "held", "holder", "PX", 600_000, "XX") == token


@contextlib.contextmanager
def capped(allowed_mb, *options, seconds=CPU_SECONDS):
    """Yields a server with a held lock."""
    server = Server(*options)
    server.environment = NO_RESERVE
    with server:
        cap(server, allowed_mb, seconds)
        with holding(server):
            yield server
        assert memory_mb(server, "VmHWM") < allowed_mb


def listed(server, *words):
    """The keys in a reply of LOCKS."""
    return [fields(entry)["key"] for entry in server.ask("LOCKS", *words, "COUNT", limit("LOCKS_COUNT_MAX"))]


def cycles(keys):
    return [request for key in keys for request in (("LOCK", key, "a", "PX", 600_000), ("UNLOCK", key, "a"))]


@pytest.mark.gate
def test_each_limit_of_the_reference_has_a_test():
    names, tests = re.findall(r"(?m)^\| `(\w+)` \|", PAGE), Path(__file__).read_text()
    assert names
    assert [name for name in names if f'"{name}"' not in tests] == []


@pytest.mark.gate
def test_cap_refuses_what_no_limit_of_the_server_does():
    request = "EVAL", "return #('x'):rep(ARGV[1])", 0, 40 * MB
    with capped(4 * SMALL_MB) as server:
        cap(server, 16)
        with pytest.raises(ErrorReply, match="not enough memory"):
            server.ask(*request)
    with capped(4 * SMALL_MB) as server:
        assert server.ask(*request) == 40 * MB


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
        wait_until("the log names the cause", lambda: "output buffer limits" in server.log())


def test_full_queues_refuse_only_new_places():
    places, batch = limit("QUEUE_PLACES_MAX"), 1000
    with (capped(320, "--maxmemory", "20mb", seconds=120) as server, server.connect() as listener,
          server.connect() as client):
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
def test_full_server_keeps_a_token_and_evicts_a_longer_value():
    token = "x" * limit("TOKEN_BYTES_MAX")
    with capped(SMALL_MB, "--maxmemory", "16mb", "--maxmemory-policy", "allkeys-lru") as server:
        server.ask("SET", "short", token, "NX", "PX", 600_000)
        server.ask("SET", "long", token + "x", "NX", "PX", 600_000)
        with server.connect() as client:
            client.ask_all([("SET", f"page:{nth}", "x" * 10_000) for nth in range(6000)])
        assert server.ask("MGET", "short", "long") == [token.encode(), None]


# The request that makes a key of a size.
LOCK_SIZES = {
    "STRING_LOCK_OWNER_BYTES_MAX": lambda key, size: ("SET", key, "x" * size, "NX"),
    "NAMED_LOCK_ELEMENTS_MAX": lambda key, size: ("SADD", key, *range(size)),
}


@pytest.mark.gate
@pytest.mark.parametrize("name", LOCK_SIZES)
def test_larger_value_is_not_listed_as_a_lock(name):
    with capped(SMALL_MB) as server:
        for key, size in ("lock:small", limit(name)), ("lock:large", limit(name) + 1):
            server.ask(*LOCK_SIZES[name](key, size))
            server.ask("PEXPIRE", key, 600_000)
        assert sorted(listed(server, "LIST")) == [b"held", b"lock:small"]


@pytest.mark.gate
def test_further_slow_holds_are_omitted():
    most = limit("SLOW_LOCKS_MAX")
    with capped(SMALL_MB, "--lock-log-slower-than", 1) as server, server.connect() as client:
        client.ask_all([("LOCK", f"job:{nth}", "a", "PX", 600_000) for nth in range(3 * most)])
        wait_until("the holds are slow", lambda: len(listed(server, "SLOW")) > 0.9 * most)
        assert len(listed(server, "SLOW")) <= most


@pytest.mark.gate
def test_history_forgets_its_oldest_holds():
    most = limit("HISTORY_HOLDS_MAX")
    with capped(SMALL_MB) as server, server.connect() as client:
        client.ask_all(cycles(f"job:{nth}" for nth in range(most + 1)))
        assert listed(server, "HISTORY", "MATCH", "job:0") == []
        assert listed(server, "HISTORY", "MATCH", f"job:{most // 2}") == [b"job:%d" % (most // 2)]


@pytest.mark.gate
def test_statistics_count_further_names_together():
    port, words = free_port(), [first + second for first in "abcdefghijklmnopqrst" for second in "aeiouy"]
    keys = [f"{word}job:{kind}:1" for word in words for kind in ("open", "close")]
    with capped(SMALL_MB, "--http-port", port) as server, server.connect() as client:
        client.ask_all(cycles(key for key in keys for _ in range(20)))
        rows = [fields(row) for row in fields(server.ask("LOCKS", "STATS", "COUNT", 500))["found"]]
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as metrics:
            labels = set(re.findall(rb'[{,]name="(.*?)"', metrics.read()))

    assert len([row for row in rows if row["name"] != b"*"]) <= limit("STATS_NAMES_MAX") < len(keys)
    assert sum(row["granted"] for row in rows) == 20 * len(keys) + 1
    assert b"other" in labels
    assert 0 < len(labels - {b"other"}) <= limit("STATS_LABELS_MAX")


@pytest.mark.gate
def test_oldest_script_of_eval_is_forgotten():
    scripts = [f"return {nth}" for nth in range(limit("EVAL_SCRIPTS_MAX") + 1)]
    oldest, second = (sha1(script.encode()).hexdigest() for script in scripts[:2])
    with capped(SMALL_MB) as server, server.connect() as client:
        client.ask_all([("EVAL", script, 0) for script in scripts])
        assert client.ask("EVALSHA", second, 0) == 1
        with pytest.raises(ErrorReply, match="NOSCRIPT"):
            client.ask("EVALSHA", oldest, 0)


def test_request_without_a_leader_gets_the_cause():
    cluster = Cluster()
    for node in cluster.nodes:
        node.environment = NO_RESERVE
    with cluster:
        cluster.wait_for_followers()
        last, *others = *cluster.followers(), cluster.leader()
        cap(last, SMALL_MB)
        with holding(last):
            for node in others:
                node.kill()
            # The first request also waits for the election, or is lost with the old leader.
            with pytest.raises((ErrorReply, ConnectionError)):
                last.ask("LOCK", "free", "a", "PX", 1000)
            start = time.monotonic()
            with pytest.raises(ErrorReply, match="READONLY"):
                last.ask("LOCK", "free", "a", "PX", 1000)
            assert time.monotonic() - start >= limit("LEADER_TIMEOUT") / 1000

            for node in others:
                node.start(cluster.nodes)
            cluster.wait_for_followers()


def start_with_databases(count, directory):
    """The cap leaves no room for a million databases."""
    server = Server("--appendonly", "yes", "--databases", count, directory=directory,
                    wrapper=("prlimit", f"--cpu={CPU_SECONDS}", f"--data={512 * MB}"))
    server.environment = NO_RESERVE
    return server


def assert_refuses_a_million_databases(directory):
    cause = f"`databases` must be at most {limit('DATABASES_MAX')}"
    with pytest.raises(StartFailed, match=cause), start_with_databases(1_000_000, directory):
        pass


@pytest.mark.gate
def test_too_many_databases_are_refused_with_and_without_data(tmp_path):
    most = limit("DATABASES_MAX")
    assert_refuses_a_million_databases(tmp_path)
    with start_with_databases(most, tmp_path) as server, holding(server):
        server.kill()
        assert_refuses_a_million_databases(tmp_path)
        server.start()


@pytest.mark.gate
def test_data_that_need_more_databases_open(tmp_path):
    most = limit("DATABASES_MAX")
    # The key `a` in the first database beyond the limit. A checksum of zero is not checked.
    (tmp_path / "dump.rdb").write_bytes(b"REDIS0010\xfe\x80" + most.to_bytes(4, "big") + b"\0\1a\0011\xff" + bytes(8))
    for expected in (2, 3):
        with start_with_databases(most + 1, tmp_path) as server, server.connect() as client:
            client.ask("SELECT", most)
            assert client.ask("INCR", "a") == expected
