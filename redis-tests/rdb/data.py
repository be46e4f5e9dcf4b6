"""Makes random data, copies it between servers, and compares each key: type, content, order, deadline."""

import os
import random
import time

from lib.resp import Error, Status, TypedConnection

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


def compare(name, expected, found):
    keys = sorted(expected.keys() | found.keys())
    different = [key for key in keys if expected.get(key) != found.get(key)]
    shown = [(key, expected.get(key), found.get(key)) for key in different[:2]]
    assert not different, f"{name}: {len(different)} keys differ: {shown!r:.600}"
