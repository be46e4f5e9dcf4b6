"""Whole Lua numbers as arguments of commands. Above 2^62, Redis rounds the last digits and holdfast does not."""

REFERENCE = "8.8"

CALLS = ["'echo'", "'incrby', 'counter'", "'set', 'counter'", "'sadd', 'members'", "'hincrby', 'hash', 'field'"]


def commands(random):
    while True:
        bits = random.randrange(63)
        number = random.choice([random.getrandbits(bits), 2**bits, 10 ** random.randrange(19)])
        script = f"return redis.pcall({random.choice(CALLS)}, {random.choice(['', '-'])}tonumber(ARGV[1]))"
        yield ["EVAL", script, 0, number]
