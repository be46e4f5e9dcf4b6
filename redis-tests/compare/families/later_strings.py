"""MSETEX, DIGEST, comparisons in SET and DELEX, and the later operations of BITOP. Replies are compared unchanged."""

from compare.choices import damaged, maybe, shuffled

REFERENCE = "8.8"

# In the year 2100, so that no key expires.
FUTURE_S = 4_102_444_800
DIGESTS = {"": "2d06800538d394c2", "hello": "9555e8555c62dcfd"}


def commands(random):
    def key():
        return f"key{random.randrange(6)}"

    def value():
        return random.choice([*DIGESTS, random.randrange(99), random.randbytes(random.randrange(300))])

    def deadline():
        later = random.randrange(1000)
        return random.choice([["EXAT", FUTURE_S + later], ["PXAT", FUTURE_S * 1000 + later], ["KEEPTTL"], []])

    def comparison():
        digest = random.choice([str.lower, str.upper])(random.choice(list(DIGESTS.values())))
        return random.choice([["IFEQ", value()], ["IFNE", value()], ["IFDEQ", digest], ["IFDNE", digest]])

    def msetex():
        count = random.randint(1, 3)
        pairs = [word for _ in range(count) for word in (key(), value())]
        return ["MSETEX", count, *pairs, *shuffled(random, random.choice([["NX"], ["XX"], []]), deadline())]

    def bitop():
        sources = [key() for _ in range(random.randint(1, 4))]
        return ["BITOP", random.choice(["DIFF", "diff1", "ANDOR", "ONE"]), key(), *sources]

    makers = [
        lambda: damaged(random, msetex()),
        lambda: damaged(random, bitop()),
        lambda: damaged(random, ["SET", key(), value(), *shuffled(random, comparison(), deadline())]),
        # With GET and an invalid digest, Redis 8.8 sends two replies.
        lambda: ["SET", key(), value(), *comparison(), "GET"],
        lambda: damaged(random, ["DELEX", key(), *maybe(random, *comparison(), chance=0.9)]),
        lambda: [random.choice(["DIGEST", "DIGEST", "GET", "PEXPIRETIME"]), key()],
        lambda: random.choice([["SADD", key(), "wrong type"], ["DEL", key()]]),
    ]
    while True:
        yield random.choice(makers)()
