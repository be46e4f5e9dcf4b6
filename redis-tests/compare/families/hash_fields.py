"""Hashes whose fields have deadlines. Each deadline has passed or is far away, so no field expires during the test."""

from compare.choices import damaged, maybe, shuffled

REFERENCE = "8.8"

# In the year 2100.
FUTURE_S = 4_102_444_800
# Relative times are multiples of a year, and replies with a time are rounded to a tenth of that.
YEAR_S = 30_000_000
UNITS_S = {b"HTTL": 1, b"HPTTL": 1000, b"HEXPIRETIME": 1, b"HPEXPIRETIME": 1000}
SETTERS = {"EX": "HEXPIRE", "PX": "HPEXPIRE", "EXAT": "HEXPIREAT", "PXAT": "HPEXPIREAT"}
FIELDS = ["a", "b", "c", "d", "17", "", "FIELDS", "NX", "long" * 20]
# A damaged time could be so near that the servers disagree about the field.
BAD_TIMES = ["x", "-1", "1.5", 2**46, 2**63 - 1]


class Generator:
    def __init__(self, random):
        self.random = random

    def key(self):
        return f"key{self.random.randrange(4)}"

    def field(self):
        return self.random.choice(FIELDS)

    def value(self):
        return self.random.choice(["", "1", "-7", "2.5", "WALL", "x" * 70])

    def fields(self, *makers):
        count = self.random.choice([1, 1, 2, 3, 6])
        words = ["FIELDS", count, *(make() for _ in range(count) for make in makers or [self.field])]
        return damaged(self.random, words)

    def time(self, units):
        random, unit = self.random, self.random.choice(units)
        if random.random() < 0.15:
            return [unit, random.choice([0, 0, 0, *BAD_TIMES])]
        if unit == "PXAT":
            return [unit, FUTURE_S * 1000 + random.randrange(-3, 3) * 400]
        if unit == "EXAT":
            return [unit, FUTURE_S + random.randrange(-2, 2)]
        return [unit, random.randrange(1, 4) * YEAR_S * (1000 if unit == "PX" else 1)]

    def expire(self):
        random = self.random
        conditions = [maybe(random, name, chance=0.12) for name in ("NX", "XX", "GT", "LT")]
        # Two equal relative times would be compared by the moments of their commands.
        unit, time = self.time(["EXAT", "PXAT"] if conditions[2] or conditions[3] else list(SETTERS))
        return [SETTERS[unit], self.key(), time, *shuffled(random, self.fields(), *conditions)]

    def combined(self, name, keywords, fields):
        random = self.random
        options = [maybe(random, keyword, chance=0.15) for keyword in keywords]
        return [name, self.key(), *shuffled(random, fields, maybe(random, *self.time(list(SETTERS))), *options)]

    def command(self):
        random, key, field = self.random, self.key, self.field
        makers = [
            *[self.expire] * 4,
            *[lambda: self.combined("HSETEX", ["FNX", "FXX", "KEEPTTL"], self.fields(field, self.value))] * 4,
            *[lambda: self.combined("HGETEX", ["PERSIST"], self.fields())] * 2,
            *[lambda: [random.choice(list(UNITS_S)), key(), *self.fields()]] * 3,
            lambda: [random.choice(["HPERSIST", "HGETDEL"]), key(), *self.fields()],
            lambda: ["HSET", key(), field(), self.value(), field(), self.value()],
            lambda: ["HSETNX", key(), field(), self.value()],
            lambda: [random.choice(["HINCRBY", "HINCRBYFLOAT"]), key(), field(), 2],
            lambda: [random.choice(["HGET", "HDEL", "HEXISTS", "HSTRLEN"]), key(), field()],
            lambda: [random.choice(["HLEN", "HGETALL", "EXISTS"]), key()],
            lambda: random.choice([["RENAME", key(), key()], ["COPY", key(), key(), "REPLACE"], ["DEL", key()]]),
            lambda: random.choice([["PEXPIREAT", key(), FUTURE_S * 1000], ["SET", key(), "wrong type", "NX"]]),
        ]
        return random.choice(makers)()


def commands(random):
    generator = Generator(random)
    while True:
        yield generator.command()


def normalize(command, reply):
    if command[0] == b"HGETALL" and isinstance(reply, list):
        # Redis sorts a small hash by deadline.
        return type(reply)(word for pair in sorted(zip(reply[::2], reply[1::2])) for word in pair)
    if command[0] not in UNITS_S or not isinstance(reply, list):
        return reply
    per_s, is_date = UNITS_S[command[0]], b"TIME" in command[0]
    is_exact = [time < 0 or (is_date and time > (FUTURE_S - 10) * per_s) for time in reply]
    return [time if exact else round(time / per_s / YEAR_S, 1) for time, exact in zip(reply, is_exact)]


def inspect(key, kind):
    return [["HPEXPIRETIME", key, "FIELDS", len(FIELDS), *FIELDS]] if kind == "hash" else []
