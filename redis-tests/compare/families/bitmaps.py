"""Bitmaps and BITFIELD. Replies are compared unchanged."""

from compare.choices import damaged, maybe

REFERENCE = "7.0"


def commands(random):
    def key():
        return f"key{random.randrange(5)}"

    def string():
        runs = (random.choice([b"\0", b"\xff", random.randbytes(1)]) * random.randrange(20) for _ in range(3))
        return random.choice([b"".join(runs), random.randrange(10**6), ""])

    def offset():
        return random.randrange(random.choice([20, 200, 2000]))

    def index():
        return random.choice([random.randrange(-9, 9), random.randrange(-500, 500)])

    def unit():
        return maybe(random, random.choice(["BIT", "byte"]))

    def field():
        kind = random.choice(["i64", "u63", f"i{random.randint(1, 64)}", f"u{random.randint(1, 63)}", "u8", "i5"])
        return [kind, random.choice([offset(), f"#{random.randrange(9)}"])]

    def number():
        # Near the ends of 64 bits, the check for an overflow in Redis overflows itself.
        return random.choice([-1, 1]) * random.getrandbits(random.randrange(63))

    def operation():
        overflow = maybe(random, "OVERFLOW", random.choice(["WRAP", "SAT", "fail"]))
        return random.choice([["GET", *field()], [*overflow, random.choice(["SET", "INCRBY"]), *field(), number()]])

    def several(make):
        return [word for _ in range(random.randrange(4)) for word in make()]

    makers = [
        lambda: ["SETBIT", key(), offset(), random.randrange(2)],
        lambda: ["GETBIT", key(), offset()],
        lambda: ["BITCOUNT", key(), *maybe(random, index(), index(), *unit(), chance=0.8)],
        lambda: ["BITPOS", key(), random.randrange(2), *maybe(random, index(), *maybe(random, index(), *unit()))],
        lambda: ["BITOP", random.choice(["AND", "OR", "xor"]), key(), key(), *several(lambda: [key()])],
        lambda: ["BITOP", "NOT", key(), key()],
        lambda: ["BITFIELD", key(), *several(operation)],
        lambda: ["BITFIELD_RO", key(), *several(lambda: ["GET", *field()]), *maybe(random, *operation(), chance=0.1)],
        lambda: random.choice([["SET", key(), string()], ["GET", key()], ["DEL", key()], ["SADD", key(), "x"]]),
        lambda: random.choice([["PEXPIREAT", key(), 4_102_444_800_000], ["PEXPIRETIME", key()]]),
    ]
    while True:
        command = damaged(random, random.choice(makers)())
        if command[0] != "BITFIELD" or str(-(2**63)) not in command:
            yield command
