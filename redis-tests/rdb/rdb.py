"""Copies random data between redis-server and holdfast, with DUMP and RESTORE and with files. Needs only the standard
library. versions.py starts these tests.

Each round builds random data on redis-server, in compact and in full encodings. Then it copies the data in every
supported way, and compares each key: type, content, order, deadline.
"""

import os
import random
import shutil
import struct
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from lib import BINARY
from lib.resp import Error, Status, TypedConnection
from lib.server import Server

ROUNDS = 12
COMMANDS = 400
# In the year 2100. The deadlines of keys are multiples of the step after it.
FUTURE_MS = 4_102_444_800_123
STEP_MS = 100_000
REDIS = os.environ.get("REDIS_SERVER", "redis-server")
OK = Status(b"OK")


def connect(server):
    return TypedConnection(server.port)


def image_of(server):
    """Returns the RDB file that SYNC sends first."""
    with server.connect() as client:
        client.send("SYNC")
        length = next(line for line in client.file if line.startswith(b"$"))
        return client.file.read(int(length[1:]))


class Data:
    """Makes random commands for all types."""

    def __init__(self, seed, has_field_deadlines=False):
        self.random, self.has_field_deadlines = random.Random(seed), has_field_deadlines

    def text(self):
        pick = self.random.random()
        if pick < 0.4:
            edges = [0, 1, -1, 12, 127, 128, 4095, 4096, -4097, 2**31, -(2**63), 2**63 - 1]
            return str(self.random.choice(edges)).encode()
        if pick < 0.7:
            return self.random.randbytes(self.random.randrange(12))
        if pick < 0.8:
            return b"ab" * self.random.randrange(100)
        if pick < 0.97:
            return b"word%d" % self.random.randrange(300)
        return self.random.randbytes(self.random.choice([63, 64, 65, 4095, 4096, 9000, 20000]))

    def number(self):
        return str(self.random.choice([self.random.randrange(-9, 9), self.random.randrange(2**14), 2**40, -(2**62)]))

    def score(self):
        return self.random.choice(["inf", "-inf", "0", "1.5", "-0.1", "1e300", "3", str(self.random.uniform(-9, 9))])

    def many(self, *makers):
        count = self.random.choice([1, 1, 2, 5, 150, 600] if self.random.random() < 0.3 else [1, 2, 3])
        return [make() for _ in range(count) for make in makers]

    def deadline(self):
        return FUTURE_MS + self.random.randrange(1000) * STEP_MS

    def stream_command(self):
        key, group = f"stream:{self.random.randrange(2)}", self.random.choice(["g", "h"])
        consumer = self.random.choice(["one", "two"])
        return self.random.choice([
            *[["XADD", key, "*", *self.many(self.text, self.text)]] * 2,
            *[["XADD", key, "MAXLEN", "~", 200, "*", "same", self.text()]] * 3,
            *[["XGROUP", "CREATE", key, group, 0, "MKSTREAM"]] * 2,
            *[["XREADGROUP", "GROUP", group, consumer, "COUNT", 2, "STREAMS", key, ">"]] * 3,
            ["XAUTOCLAIM", key, group, consumer, 0, 0, "COUNT", 1],
        ])

    def field_command(self):
        key, fields = f"fields:{self.random.randrange(3)}", [f"f{self.random.randrange(6)}" for _ in range(3)]
        if not self.has_field_deadlines or self.random.random() < 0.5:
            return ["HSET", key, *(word for field in fields[:2] for word in (field, self.text()))]
        return ["HPEXPIREAT", key, self.deadline() + self.random.randrange(99), "FIELDS", 3, *fields]

    def command(self):
        kind = self.random.randrange(20)
        key = b"%d:%d" % (kind, self.random.randrange(6))
        return [
            lambda: ["SET", key, self.text()],
            lambda: ["RPUSH", key, *self.many(self.text)],
            lambda: ["SADD", key, *self.many(self.number)],
            lambda: ["SADD", key, *self.many(self.text)],
            lambda: ["HSET", key, *self.many(self.text, self.text)],
            lambda: ["ZADD", key, *self.many(self.score, self.text)],
            lambda: ["APPEND", b"0:%d" % self.random.randrange(6), self.text()],
            lambda: ["LPUSH", b"1:%d" % self.random.randrange(6), *self.many(self.text)],
            lambda: ["SPOP", b"3:%d" % self.random.randrange(6), self.random.randrange(4)],
            lambda: ["PEXPIREAT", b"%d:%d" % (self.random.randrange(6), self.random.randrange(6)), self.deadline()],
            lambda: ["LTRIM", b"1:%d" % self.random.randrange(6), 1, -2],
            lambda: ["SELECT", self.random.randrange(3)],
            lambda: ["SETBIT", key, self.random.randrange(5000), 1],
            lambda: ["PFADD", key, *self.many(self.text, self.number, self.score)],
            lambda: ["GEOADD", key, self.random.uniform(-180, 180), self.random.uniform(-85, 85), self.text()],
            *[self.stream_command] * 3,
            *[self.field_command] * 2,
        ][kind]()


def is_error(reply):
    return isinstance(reply, Error)


def deadline_of(client, key):
    deadline = client.ask("PEXPIRETIME", key)
    if not is_error(deadline):
        return deadline
    # Redis 6.2
    ttl = client.ask("PTTL", key)
    return ttl if ttl < 0 else FUTURE_MS + round((time.time() * 1000 + ttl - FUTURE_MS) / STEP_MS) * STEP_MS


def hash_content(client, key):
    pairs = sorted(zip(*[iter(client.ask("HGETALL", key))] * 2))
    deadlines = client.ask("HPEXPIRETIME", key, "FIELDS", len(pairs), *(field for field, _ in pairs))
    return pairs, [-1] * len(pairs) if is_error(deadlines) else deadlines


def stream_content(client, key):
    """Returns the entries, and for each group its position and its pending entries without their idle times."""
    groups = {}
    for words in client.ask("XINFO", "GROUPS", key):
        group = dict(zip(words[::2], words[1::2]))
        pending = client.ask("XPENDING", key, group[b"name"], "-", "+", 10**6)
        groups[group[b"name"]] = group[b"last-delivered-id"], [(*entry[:2], entry[3]) for entry in pending]
    return client.ask("XRANGE", key, "-", "+"), groups


def content(server):
    """Returns type, sorted content and deadline of all keys in all databases."""
    client, all_keys = connect(server), {}
    for db in range(3):
        client.ask("SELECT", db)
        for key in client.ask("KEYS", "*"):
            kind = client.ask("TYPE", key).decode()
            value = {
                "string": lambda: client.ask("GET", key),
                "list": lambda: client.ask("LRANGE", key, 0, -1),
                "set": lambda: sorted(client.ask("SMEMBERS", key)),
                "hash": lambda: hash_content(client, key),
                "zset": lambda: [
                    float(word) if at % 2 else word
                    for at, word in enumerate(client.ask("ZRANGE", key, 0, -1, "WITHSCORES"))
                ],
                "stream": lambda: stream_content(client, key),
            }[kind]()
            all_keys[db, key] = (kind, value, deadline_of(client, key))
    return all_keys


def carry(source, target):
    """Copies all keys with DUMP and RESTORE."""
    one, other = connect(source), connect(target)
    other.ask("FLUSHALL")
    for db in range(3):
        one.ask("SELECT", db), other.ask("SELECT", db)
        for key in one.ask("KEYS", "*"):
            deadline = max(deadline_of(one, key), 0)
            answer = other.ask("RESTORE", key, deadline, one.ask("DUMP", key), "ABSTTL")
            if answer != OK:
                raise AssertionError(f"RESTORE of {key}: {answer}")


def old_formats():
    """Yields values in the formats of older servers: types 1, 3, 9, 10 and 12 to 14."""

    def element(value):
        if isinstance(value, int):
            return bytes([0xF1 + value]) if 0 <= value <= 12 else b"\xd0" + struct.pack("<i", value)
        if len(value) < 64:
            return bytes([len(value)]) + value
        return struct.pack(">H", 0x4000 | len(value)) + value

    def ziplist(*values):
        body, previous, last = b"", 0, 0
        for value in values:
            last = len(body)
            before = bytes([previous]) if previous < 254 else b"\xfe" + struct.pack("<I", previous)
            body += before + element(value)
            previous = len(body) - last
        return struct.pack("<IIH", len(body) + 11, last + 10, len(values)) + body + b"\xff"

    def string(value):
        return struct.pack(">H", 0x4000 | len(value)) + value

    long = b"l" * 300
    yield b"\x0a" + string(ziplist(b"a", 1, -70000, long, b"end"))
    yield b"\x0d" + string(ziplist(b"f", 12, b"g", long))
    yield b"\x0c" + string(ziplist(b"a", b"-1.5", b"b", 3))
    yield b"\x0e\x02" + string(ziplist(b"a", 2)) + string(ziplist(long))
    yield b"\x09" + string(b"\x02\x01a\x02\x02xy__\x01b\x01\x001\xff")
    yield b"\x01\x02\x01a\xc0\x07"
    yield b"\x03\x02\x01a\x032.5\x01b\xfe"


def checksum(data):
    """Returns the CRC-64 with the polynomial of Jones."""
    crc = 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return struct.pack("<Q", crc)


passed = failed = 0


def check(name, good, note=""):
    global passed, failed
    passed, failed = passed + bool(good), failed + (not good)
    if not good:
        print(f"FAILED {name} {note}", flush=True)


def compare(name, expected, found):
    keys = sorted(expected.keys() | found.keys())
    different = [key for key in keys if expected.get(key) != found.get(key)]
    shown = [(key, expected.get(key), found.get(key)) for key in different[:2]]
    check(name, not different, f"{len(different)} keys differ: " + repr(shown)[:600])


def one_round(seed, redis, holdfast):
    data, client = Data(seed), connect(redis)
    client.ask("FLUSHALL")
    for _ in range(COMMANDS):
        answer = client.ask(*data.command())
        if is_error(answer) and not answer.startswith((b"WRONGTYPE", b"BUSYGROUP", b"NOGROUP")):
            raise AssertionError(f"redis-server refused: {answer}")
    expected = content(redis)
    carry(redis, holdfast)
    compare(f"seed {seed}: DUMP in redis-server, RESTORE in holdfast", expected, content(holdfast))
    carry(holdfast, redis)
    compare(f"seed {seed}: DUMP in holdfast, RESTORE in redis-server", expected, content(redis))
    # Both servers now have only values from RESTORE, so that earlier commands do not affect the encodings.
    encodings(seed, redis, holdfast)
    with tempfile.TemporaryDirectory() as directory:
        (Path(directory) / "dump.rdb").write_bytes(image_of(holdfast))
        with Server(binary=REDIS, directory=directory) as loaded:
            compare(f"seed {seed}: RDB file from SYNC, loaded by redis-server", expected, content(loaded))
    files(seed, redis, holdfast, expected)


def files(seed, redis, holdfast, expected):
    """Each server loads the file that the other has saved, and redis-server loads the export of holdfast."""
    with tempfile.TemporaryDirectory() as directory:
        check(f"seed {seed}: SAVE in redis-server", connect(redis).ask("SAVE") == OK)
        shutil.copy(redis.directory / "dump.rdb", directory)
        with Server(directory=directory) as loaded:
            compare(f"seed {seed}: saved by redis-server, loaded by holdfast", expected, content(loaded))
    with tempfile.TemporaryDirectory() as directory:
        client = connect(holdfast)
        before = client.ask("LASTSAVE")
        time.sleep(max(0, before + 1.05 - time.time()))
        check(f"seed {seed}: BGSAVE", client.ask("BGSAVE") == Status(b"Background saving started"))
        # The file must contain the data at the start of BGSAVE, without these changes.
        client.ask("SWAPDB", 0, 1), client.ask("FLUSHDB"), client.ask("SET", "late", "1")
        for _ in range(500):
            if client.ask("LASTSAVE") != before:
                break
            time.sleep(0.01)
        shutil.copy(holdfast.directory / "dump.rdb", directory)
        with Server(binary=REDIS, directory=directory) as loaded:
            compare(f"seed {seed}: saved by holdfast, loaded by redis-server", expected, content(loaded))
        aof = Path(directory) / "aof"
        command = [BINARY, "export-aof", str(aof / "appendonlydir"), "--dir", str(directory)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        output = done.stdout + done.stderr
        check(f"seed {seed}: export-aof", output.startswith(f"{len(expected)} keys written"), output)
        with Server("--appendonly", "yes", binary=REDIS, directory=aof) as loaded:
            compare(f"seed {seed}: exported by holdfast, loaded by redis-server", expected, content(loaded))


def save_under_load():
    """Saves files under load. Each file must contain both changes of a transaction or neither."""
    pairs, stop = 20000, threading.Event()

    def load(port, seed):
        client, chosen = TypedConnection(port), random.Random(seed)
        while not stop.is_set():
            n = chosen.randrange(pairs)
            change = ["INCR"] if chosen.random() < 0.8 else ["DEL"]
            for words in (["MULTI"], [*change, f"left:{n}"], [*change, f"{n}:right"], ["EXEC"]):
                client.ask(*words)

    with tempfile.TemporaryDirectory() as one, tempfile.TemporaryDirectory() as other:
        with Server("--rdb-key-save-delay", "-10", directory=one) as server:
            client = connect(server)
            for n in range(pairs):
                client.ask("MSET", f"left:{n}", 1, f"{n}:right", 1)
            threads = [threading.Thread(target=load, args=(server.port, seed)) for seed in range(3)]
            for thread in threads:
                thread.start()
            files = []
            for at in range(3):
                saves = client.ask("BGSAVE")
                while b"rdb_bgsave_in_progress:1" in client.ask("INFO", "persistence"):
                    time.sleep(0.01)
                files.append(Path(other) / f"{at}.rdb")
                shutil.copy(server.directory / "dump.rdb", files[-1])
                check("BGSAVE under load", saves == Status(b"Background saving started"), repr(saves))
            stop.set()
            for thread in threads:
                thread.join()
        for file in files:
            with Server("--dbfilename", file.name, binary=REDIS, directory=other) as loaded:
                client, different = connect(loaded), []
                for n in range(pairs):
                    left, right = client.ask("MGET", f"left:{n}", f"{n}:right")
                    if left != right:
                        different.append((n, left, right))
            check(f"{file.name} contains whole transactions", not different,
                  f"{len(different)} pairs differ: {different[:3]}")


def encodings(seed, redis, holdfast):
    one, other = connect(redis), connect(holdfast)
    for key in one.ask("KEYS", "*"):
        names = one.ask("OBJECT", "ENCODING", key), other.ask("OBJECT", "ENCODING", key)
        check(f"seed {seed}: encoding of {key}", names[0] == names[1], repr(names))


def old_values(redis, holdfast):
    connect(redis).ask("FLUSHALL"), connect(holdfast).ask("FLUSHALL")
    for at, body in enumerate(old_formats()):
        body += b"\x09\x00"
        body += checksum(body)
        answers = [connect(server).ask("RESTORE", f"old{at}", 0, body) for server in (redis, holdfast)]
        check(f"old format {at}", answers == [OK] * 2, repr(answers))
    compare("values of old servers", content(redis), content(holdfast))


def run(first):
    """Runs all tests of this file; `first` is the first seed."""
    with tempfile.TemporaryDirectory() as one, tempfile.TemporaryDirectory() as other:
        with Server(binary=REDIS, directory=one) as redis, Server(directory=other) as holdfast:
            old_values(redis, holdfast)
            save_under_load()
            for seed in range(first, first + ROUNDS):
                one_round(seed, redis, holdfast)
