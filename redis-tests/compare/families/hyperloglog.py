"""HyperLogLog. Replies are compared unchanged, so both servers must store the same bytes."""

from compare.choices import damaged

REFERENCE = "7.0"


def commands(random):
    def key():
        return f"key{random.randrange(5)}"

    def keys():
        return [key() for _ in range(random.randint(1, 3))]

    def elements():
        count = random.choice([0, 1, 1, 2, 5, 100])
        return [random.choice([random.randrange(999), random.randbytes(random.randrange(20))]) for _ in range(count)]

    makers = {
        lambda: ["PFADD", key(), *elements()]: 60,
        lambda: ["PFCOUNT", key()]: 8,
        lambda: ["PFCOUNT", *keys()]: 3,
        lambda: ["PFMERGE", *keys()]: 2,
        lambda: ["PFDEBUG", random.choice(["ENCODING", "decode"]), key()]: 3,
        lambda: ["PFDEBUG", "TODENSE", key()]: 0.3,
        lambda: ["GET", key()]: 8,
        lambda: ["DEL", key()]: 2,
        lambda: random.choice([["SET", key(), "HYLL", "NX"], ["SADD", key(), "wrong type"]]): 1,
        # Each seed changes the setting, and the replay must not depend on it.
        lambda: ["CONFIG", "SET", "hll-sparse-max-bytes", random.choice([0, 100, 1000, 3000, 3000, 3000])]: 0.3,
    }
    yield ["CONFIG", "SET", "hll-sparse-max-bytes", 3000]
    while True:
        command = random.choices(list(makers), list(makers.values()))[0]()
        yield command if command[0] == "CONFIG" else damaged(random, command)
