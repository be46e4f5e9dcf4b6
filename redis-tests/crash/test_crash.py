"""Checks that acknowledged data exist after a crash. It kills the real server and uses disks that fail.

Each client has its own keys. It knows their values at its last reply, and the possible effect of the request that got
no reply. After the restart, each key must have one of the two values. A reader watches the counters of other clients: a
value that it has read must never decrease.
"""

import contextlib
import os
import random
import select
import shutil
import subprocess
import threading
import time

import pytest
from lib import IS_SHORT, SEED
from lib.resp import Connection, ErrorReply
from lib.server import Server, StartFailed
from lib.waiting import wait_until

SECONDS = 20 if IS_SHORT else 240
LEASE_MS = 3_600_000

ACQUIRE = """
if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[2]) == 1 then
  redis.call('hincrby', KEYS[1], ARGV[2], 1)
  redis.call('pexpire', KEYS[1], ARGV[1])
  return nil
end
return redis.call('pttl', KEYS[1])
"""
RELEASE = """
if redis.call('hincrby', KEYS[1], ARGV[1], -1) > 0 then return 0 end
redis.call('del', KEYS[1])
redis.call('publish', KEYS[2], '0')
return 1
"""
COMPARE_AND_DELETE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"
BOTH = "redis.call('set', KEYS[1], ARGV[1]) redis.call('set', KEYS[2], ARGV[1]) return 1"


def started(directory, *options, wrapper=()):
    return Server("--appendonly", "yes", *options, directory=directory, wrapper=wrapper).start()


def is_silent(client, seconds):
    return not select.select([client.socket], [], [], seconds)[0]


class Worker(threading.Thread):
    """A client with its own keys that sends one request at a time."""

    def __init__(self, name, seed):
        super().__init__(daemon=True)
        self.name = name
        self.random = random.Random(seed)
        self.known = {}
        self.unsure = None
        self.acknowledged = 0
        self.error = None
        self.port = None

    def begin(self, port):
        fresh = Worker(self.name, self.random.random())
        fresh.known, fresh.port = self.known, port
        fresh.start()
        return fresh

    def key(self, kind):
        return f"{kind}:{self.name}:{self.random.randrange(6)}"

    def run(self):
        try:
            client = Connection(self.port, timeout=20)
            while True:
                self.step(client)
        except ConnectionError:
            pass
        except Exception as error:  # noqa: BLE001 - the main thread raises it again
            self.error = error

    def attempt(self, client, keys, after, words, expected):
        """Sends a request that sets `keys` to the values `after` if its reply is `expected`."""
        self.unsure = (keys, after)
        reply = client.ask(*words)
        if reply != expected:
            raise AssertionError(f"{words} returned {reply!r}, not {expected!r}")
        self.known.update(zip(keys, after))
        self.unsure = None
        self.acknowledged += 1

    def step(self, client):
        kind = self.random.choice(["plain", "hash", "token", "transaction", "script"])
        if kind == "plain":
            key = self.key("lock")
            held = self.known.get(key)
            if held is None:
                token = f"{self.name}-{self.random.random()}".encode()
                self.attempt(client, [key], [token], ["SET", key, token, "NX", "PX", LEASE_MS], b"OK")
            else:
                self.attempt(client, [key], [None], ["EVAL", COMPARE_AND_DELETE, 1, key, held], 1)
        elif kind == "hash":
            key = self.key("hash")
            count = self.known.get(key) or 0
            if count == 0 or (count < 3 and self.random.random() < 0.5):
                self.attempt(client, [key], [count + 1], ["EVAL", ACQUIRE, 1, key, LEASE_MS, self.name], None)
            else:
                words = ["EVAL", RELEASE, 2, key, "channel", self.name]
                self.attempt(client, [key], [count - 1], words, 1 if count == 1 else 0)
        elif kind == "token":
            key = f"token:{self.name}"
            count = (self.known.get(key) or 0) + 1
            self.attempt(client, [key], [count], ["INCR", key], count)
        elif kind == "transaction":
            keys, value = [f"half:{self.name}:a", f"half:{self.name}:b"], str(self.random.random()).encode()
            for words in (["MULTI"], ["SET", keys[0], value], ["SET", keys[1], value]):
                client.ask(*words)
            self.attempt(client, keys, [value, value], ["EXEC"], [b"OK", b"OK"])
        else:
            keys, value = [f"pair:{self.name}:a", f"pair:{self.name}:b"], str(self.random.random()).encode()
            self.attempt(client, keys, [value, value], ["EVAL", BOTH, 2, *keys, value], 1)

    def check(self, client):
        """Compares keys with their acknowledged values. A request without a reply changed all its keys or none."""
        keys, after = self.unsure or ([], [])
        now = {key: look(client, key, self.name) for key in {*self.known, *keys}}
        done = bool(keys) and [now[key] for key in keys] == after
        for key in now:
            expected = self.known.get(key)
            if done and key in keys:
                expected = after[keys.index(key)]
            if (now[key] or None) != (expected or None):
                raise AssertionError(f"{key} is {now[key]!r}, not {self.known.get(key)!r}; without a reply: {after}")
        self.known, self.unsure = now, None


def look(client, key, owner):
    if key.startswith("hash:"):
        count = client.ask("HGET", key, owner)
        if count is not None and client.ask("PTTL", key) <= 0:
            raise AssertionError(f"{key} has no lease")
        return int(count or 0)
    if key.startswith("token:"):
        return int(client.ask("GET", key) or 0)
    value = client.ask("GET", key)
    if value is not None and key.startswith("lock:") and client.ask("PTTL", key) <= 0:
        raise AssertionError(f"{key} has no lease")
    return value


class Reader(threading.Thread):
    """A client that reads the counters of the other clients."""

    def __init__(self, names):
        super().__init__(daemon=True)
        self.names, self.seen, self.port = names, {}, None

    def begin(self, port):
        fresh = Reader(self.names)
        fresh.seen, fresh.port = self.seen, port
        fresh.start()
        return fresh

    def run(self):
        try:
            client = Connection(self.port, timeout=20)
            while True:
                for name in self.names:
                    self.seen[name] = int(client.ask("GET", f"token:{name}") or 0)
        except ConnectionError:
            pass

    def check(self, client):
        for name, seen in self.seen.items():
            now = int(client.ask("GET", f"token:{name}") or 0)
            if now < seen:
                raise AssertionError(f"a reader got token {seen} of {name}, and now it is {now}")


@pytest.mark.gate
def test_kills_under_load(tmp_path):
    """Kills the server at random times under load, many times with the same files."""
    chance = random.Random(SEED)
    workers = [Worker(f"worker-{nth}", chance.random()) for nth in range(5)]
    reader = Reader([worker.name for worker in workers])
    end = time.monotonic() + SECONDS
    rounds = acknowledged = rewrites = 0
    while time.monotonic() < end or rounds == 0:
        server = started(tmp_path, "--appendfsync", "always")
        client = server.connect()
        for checked in [*workers, reader]:
            checked.check(client)
        workers = [worker.begin(server.port) for worker in workers]
        reader = reader.begin(server.port)
        if chance.random() < 0.3:
            client.ask("BGREWRITEAOF")
            rewrites += 1
        time.sleep(chance.uniform(0.01, 0.4))
        server.kill()
        for thread in [*workers, reader]:
            thread.join()
        for worker in workers:
            if worker.error:
                raise worker.error
            acknowledged += worker.acknowledged
        client.close()
        rounds += 1
    server = started(tmp_path)
    client = server.connect()
    for checked in [*workers, reader]:
        checked.check(client)
    server.kill()
    print(f"{rounds} kills, {acknowledged} acknowledged changes, {rewrites} compactions started")


@pytest.mark.gate
def test_failing_sync(tmp_path):
    """fdatasync fails: the server acknowledges no further write and ends. All acknowledged writes are kept."""
    inject = ["strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=30+"]
    server = started(tmp_path, wrapper=inject)
    client, count = server.connect(), 0
    try:
        while count < 1000:
            count = client.ask("INCR", "token")
    except ConnectionError:
        pass
    if count >= 1000:
        raise AssertionError("the server acknowledged writes after a failed sync")
    status = server.process.wait(timeout=20)
    if status == 0:
        raise AssertionError("the server ended with exit status 0")
    server = started(tmp_path)
    now = int(server.ask("GET", "token") or 0)
    server.kill()
    if not count <= now <= count + 1:
        raise AssertionError(f"{count} writes were acknowledged, and {now} were kept")
    print(f"{count} writes acknowledged before syncs failed, exit status {status}")


def test_failing_stat(tmp_path):
    """stat of the lock file fails: the server starts, and holds the lock on that file."""
    path = os.path.join(tmp_path, "holdfast.lock")
    trace = tmp_path / "trace"
    server = started(tmp_path, wrapper=["strace", "-f", "-o", trace, "-P", path, "-e", "inject=statx:error=EIO"])
    wait_until("strace has made a stat of the lock file fail", lambda: "(INJECTED)" in trace.read_text())
    expect(server.connect(), b"OK", "SET", "lock", "token", "NX", "PX", LEASE_MS)
    if subprocess.run(["flock", "--nonblock", path, "true"]).returncode == 0:
        raise AssertionError("another process could lock the file")
    server.kill()
    print("the server starts and locks the file")


@pytest.mark.idle
def test_slow_sync(tmp_path):
    """fdatasync takes 0.4 s: replies and messages that depend on it are delayed until it is done, and no others."""
    prepared = started(tmp_path)
    prepared.ask("SET", "other", "1")
    prepared.kill()
    inject = ["strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=400000"]
    server = started(tmp_path, "--notify-keyspace-events", "KEA", wrapper=inject)
    talk = [server.connect() for _ in range(6)]
    writer, reader, other_client, listener, blocked, monitor = talk
    listener.ask("PSUBSCRIBE", "*")
    monitor.ask("MONITOR")
    blocked.send("BLPOP", "list", "0")
    time.sleep(0.5)
    start = time.monotonic()
    writer.send("EVAL", "redis.call('set', KEYS[1], 'v') redis.call('rpush', KEYS[2], 'e') "
                "redis.call('publish', 'c', 'm') return 1", 2, "key", "list")
    time.sleep(0.02)
    reader.send("SET", "key", "w", "NX")
    other_client.send("PING")
    other_client.send("GET", "other")
    answers = (other_client.reply(), other_client.reply())
    took = time.monotonic() - start
    if answers != (b"PONG", b"1") or took > 0.2:
        raise AssertionError(f"a client of another key got {answers} after {took:.3f} s")
    for name, client in [("writer", writer), ("reader", reader), ("listener", listener), ("blocked", blocked)]:
        if not is_silent(client, max(0.0, 0.3 - (time.monotonic() - start)) or 0.001):
            raise AssertionError(f"the {name} got a reply before the sync was done")
    if writer.reply() != 1 or reader.reply() is not None:
        raise AssertionError("wrong replies")
    waited = time.monotonic() - start
    if waited < 0.35:
        raise AssertionError(f"the sync takes 0.4 s, and the reply came after {waited:.3f} s")
    events = [listener.reply() for _ in range(2)]
    if blocked.reply() != [b"list", b"e"]:
        raise AssertionError("wrong element")
    server.kill()
    print(f"delayed replies after {waited:.2f} s, others after {took:.3f} s, {len(events)} messages after the sync")


@contextlib.contextmanager
def small_disk(directory, megabytes):
    place = os.path.join(directory, "small")
    os.mkdir(place)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", place], check=True)
    try:
        yield place
    finally:
        subprocess.run(["umount", "-l", place], check=True)


def count_until_refused(client, request):
    """Sends `request(0)`, `request(1)` and so on until the disk is full."""
    for count in range(5000):
        try:
            client.ask(*request(count))
        except ErrorReply as refused:
            if not str(refused).startswith("MISCONF Errors writing to the AOF file: No space left on device"):
                raise AssertionError(f"refused with {refused}") from refused
            return count
    raise AssertionError("the disk never filled")


def expect(client, expected, *words):
    reply = client.ask(*words)
    if reply != expected:
        raise AssertionError(f"{words} returned {reply!r}, not {expected!r}")


def wait_until_admitted(client, *words):
    assert wait_until("the write is admitted", lambda: client.ask(*words), 20) == b"OK"


def test_full_disk(tmp_path):
    """New data are refused; locks can be released and renewed, after crashes too, until the reserve is used up."""
    value = b"x" * 100_000
    with small_disk(tmp_path, 40) as place:
        server = started(place)
        client = server.connect()
        locks = list(range(60))
        for nth in locks:
            expect(client, b"OK", "SET", f"lock:{nth}", "token", "NX", "PX", LEASE_MS)
            expect(client, None, "EVAL", ACQUIRE, 1, f"hash:{nth}", LEASE_MS, "me")
        stored = count_until_refused(client, lambda nth: ("SET", f"key:{nth}", value))
        for _ in range(5):
            for _ in range(10):
                nth = locks.pop()
                expect(client, 1, "EVAL", COMPARE_AND_DELETE, 1, f"lock:{nth}", "token")
                expect(client, 1, "EVAL", RELEASE, 2, f"hash:{nth}", "channel", "me")
                expect(client, 1, "PEXPIRE", "lock:0", LEASE_MS)
            server.kill()
            server = started(place)
            client = server.connect()
            expect(client, stored + 2 * len(locks), "DBSIZE")
            expect(client, value, "GET", "key:0")
        expect(client, 1, "PEXPIRE", "lock:0", 300)
        renewed = count_until_refused(client, lambda _: ("SET", "key:0", value, "XX"))
        time.sleep(0.4)
        # Its expiry cannot be logged.
        expect(client, 0, "EXISTS", "lock:0")
        subprocess.run(["mount", "-o", "remount,size=400m", place], check=True)
        wait_until_admitted(client, "SET", "lock:0", "other", "NX")
        server.kill()
        server = started(place)
        client = server.connect()
        expect(client, stored + 2 * len(locks), "DBSIZE")
        expect(client, b"other", "GET", "lock:0")
        server.kill()
        print(f"{stored} values of 100 kB until it was full, then 100 releases, and {renewed} values replaced")


def test_filled_disk(tmp_path):
    """Another program takes all space: the log is compacted, and new data are stored again."""
    value = b"x" * 100_000
    # On a smaller disk, a compaction would free the first segment before the other program runs.
    with small_disk(tmp_path, 400) as place:
        server = started(place)
        client = server.connect()
        for nth in range(500):
            expect(client, b"OK", "SET", f"key:{nth % 10}", value)
        # The same could happen while the disk becomes full.
        server.stop()
        with open(os.path.join(place, "other"), "wb", buffering=0) as other, contextlib.suppress(OSError):
            while True:
                other.write(value)
        server.resume()
        for nth in range(1500):
            wait_until_admitted(client, "SET", f"key:{nth % 10}", value)
        wait_until_admitted(client, "SET", "lock", "token")
        server.kill()
        server = started(place)
        expect(server.connect(), 11, "DBSIZE")
        server.kill()
        print("1500 values of 100 kB stored on the full disk")


@pytest.mark.gate
def test_flipped_bits(tmp_path):
    """One bit of a file is flipped: the server names the file and the place and does not start, or no data are lost."""
    place = os.path.join(tmp_path, "sound")
    os.mkdir(place)
    server = started(place)
    client = server.connect()
    for nth in range(300):
        client.ask("SET", f"key:{nth}", "v" * nth)
        if nth == 150:
            client.ask("BGREWRITEAOF")
            time.sleep(0.3)
    time.sleep(0.1)
    server.kill()
    chance = random.Random(SEED)
    logs = os.path.join(place, "appendonlydir")
    refused = whole = 0
    for _ in range(60):
        copy = os.path.join(tmp_path, "copy")
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(place, copy, ignore=shutil.ignore_patterns("log"))
        name = chance.choice(sorted(file.name for file in os.scandir(logs) if file.stat().st_size > 0))
        path = os.path.join(copy, "appendonlydir", name)
        with open(path, "r+b") as file:
            content = file.read().rstrip(b"\0")
            at = chance.randrange(max(len(content), 1))
            file.seek(at)
            file.write(bytes([(content[at] if content else 0) ^ (1 << chance.randrange(8))]))
        try:
            server = started(copy)
        except StartFailed as error:
            if "holdfast." not in str(error) or "is damaged at byte" not in str(error):
                raise AssertionError(f"the error does not name the damage:\n{error}") from None
            refused += 1
            continue
        if server.ask("DBSIZE") != 300:
            raise AssertionError(f"a bit of byte {at} of {name} was flipped, and keys are missing")
        whole += 1
        server.kill()
    if refused == 0:
        raise AssertionError("the server noticed no flipped bit")
    print(f"{refused} times refused to start, {whole} times no data lost")
