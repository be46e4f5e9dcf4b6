"""The values on which each command runs: each type, on both sides of each conversion."""

from dataclasses import dataclass

# The limits of the packed encodings, which differ between the versions of Redis.
LIMITS = {"hash-max-listpack-entries": 512, "zset-max-listpack-entries": 128, "set-max-intset-entries": 512}


@dataclass(frozen=True)
class Shape:
    name: str
    # The group of its commands, as in COMMAND DOCS.
    group: str
    # It is measured with so many elements, and with ten times as many. Both sizes have the same encoding.
    size: int
    # The arguments of `redis.call` that add the element `n` to `key`. `name` is the text of that element.
    addition: str
    prefix: str = "element:"
    # Replaces each of `LIMITS`.
    limit: int | None = None

    def options(self) -> list[str | int]:
        return [word for name, limit in LIMITS.items() for word in (f"--{name}", self.limit or limit)]

    def script(self, size: int) -> str:
        """Creates the value under `KEYS[1]`. A stream gets a group that has read all entries."""
        loop = f"for n = 1, {size} do local name = '{self.prefix}' .. n redis.call({self.addition}) end"
        group = """redis.call('XGROUP', 'CREATE', key, 'group', 0)
                   redis.call('XREADGROUP', 'GROUP', 'group', 'consumer', 'STREAMS', key, '>')"""
        return f"local key = KEYS[1] {loop} {group if self.group == 'stream' else ''}"


HSET = "'HSET', key, name, n"
HSETEX = "'HSETEX', key, 'EX', 90000, 'FIELDS', 1, name, n"
ZADD = "'ZADD', key, n, name"
SADD = "'SADD', key, name"
RPUSH = "'RPUSH', key, name"
GEOADD = "'GEOADD', key, 10 + n / 10000, 10, name"
PFADD = "'PFADD', key, name"
XADD = "'XADD', key, n .. '-0', 'field', name"

SHAPES = [
    Shape("counter", "string", 1, "'INCR', key"),
    Shape("string", "string", 10, "'APPEND', key, name"),
    Shape("bitmap", "bitmap", 1000, "'SETBIT', key, 7 * n, 1"),
    Shape("sparse HyperLogLog", "hyperloglog", 50, PFADD),
    Shape("dense HyperLogLog", "hyperloglog", 3000, PFADD),
    Shape("packed hash", "hash", 51, HSET),
    Shape("large hash", "hash", 513, HSET),
    Shape("packed hash, limit 10000", "hash", 999, HSET, limit=10_000),
    Shape("packed hash with TTLs", "hash", 51, HSETEX),
    Shape("large hash with TTLs", "hash", 513, HSETEX),
    Shape("packed sorted set", "sorted-set", 12, ZADD),
    Shape("large sorted set", "sorted-set", 129, ZADD),
    Shape("packed sorted set, limit 10000", "sorted-set", 999, ZADD, limit=10_000),
    Shape("packed places", "geo", 12, GEOADD),
    Shape("large set of places", "geo", 129, GEOADD),
    Shape("packed set", "set", 12, SADD),
    Shape("large set", "set", 129, SADD),
    Shape("packed integers", "set", 51, SADD, prefix=""),
    Shape("large set of integers", "set", 513, SADD, prefix=""),
    Shape("packed list", "list", 12, RPUSH),
    Shape("long list", "list", 129, RPUSH),
    Shape("short stream", "stream", 10, XADD),
    Shape("long stream", "stream", 101, XADD),
]
