"""The string commands of Redis 7.0. Replies are compared unchanged."""

from compare.choices import damaged, maybe, shuffled

REFERENCE = "7.0"

# In the year 2100, so that no key expires.
FUTURE_S = 4_102_444_800


def commands(random):
    def key():
        return f"key{random.randrange(6)}"

    def value():
        return random.choice(["", random.randrange(-99, 99), 2**63 - 1, random.randbytes(random.randrange(60))])

    def index():
        return random.randrange(-70, 70)

    def deadline():
        return random.choice([["EXAT", FUTURE_S + index()], ["PXAT", FUTURE_S * 1000 + index()], []])

    def condition():
        return random.choice([["NX"], ["XX"], []])

    makers = [
        lambda: ["SET", key(), value(), *shuffled(random, condition(), deadline(), maybe(random, "GET"))],
        lambda: ["SET", key(), value(), "KEEPTTL"],
        lambda: [random.choice(["SETNX", "GETSET", "APPEND"]), key(), value()],
        lambda: [random.choice(["MSET", "MSETNX"]), key(), value(), key(), value()],
        lambda: [random.choice(["GET", "GETDEL", "STRLEN", "INCR", "DECR", "PEXPIRETIME"]), key()],
        lambda: [random.choice(["INCRBY", "DECRBY"]), key(), index()],
        lambda: ["GETEX", key(), *(deadline() or ["PERSIST"])],
        lambda: ["GETRANGE", key(), index(), index()],
        lambda: ["SETRANGE", key(), index(), value()],
        lambda: ["MGET", key(), key()],
        lambda: ["SADD", key(), "wrong type"],
    ]
    while True:
        yield damaged(random, random.choice(makers)())
