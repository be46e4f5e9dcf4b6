"""How far a group has read a stream that is trimmed."""

import itertools

REFERENCE = "8.8"


def commands(random):
    for group in "gh":
        yield ["XGROUP", "CREATE", "s", group, 0, "MKSTREAM"]
    for ms in itertools.count(1):
        group = random.choice("gh")
        kinds = {
            ("XADD", "s", ms, "f", "v"): 10,
            ("XADD", "s", "MAXLEN", random.randint(0, 9), ms, "f", "v"): 1,
            ("XTRIM", "s", "MAXLEN", random.randint(0, 9)): 1,
            ("XTRIM", "s", "MINID", max(0, ms - random.randint(0, 20))): 1,
            ("XREADGROUP", "GROUP", group, "c", "COUNT", random.randint(1, 3), "STREAMS", "s", ">"): 6,
            ("XINFO", "GROUPS", "s"): 8,
        }
        yield list(random.choices(list(kinds), kinds.values())[0])


def normalize(command, reply):
    """Redis 8.8 also creates the consumer of a read that finds nothing."""
    if command[0] != b"XINFO":
        return reply
    return [[group[group.index(name) + 1] for name in (b"entries-read", b"lag")] for group in reply]
