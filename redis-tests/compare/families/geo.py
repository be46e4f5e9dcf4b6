"""Geo commands. Replies are compared unchanged, also the order of unsorted results."""

from compare.choices import damaged, maybe, shuffled

REFERENCE = "7.0"

UNITS_M = {"m": 1, "KM": 1000, "ft": 0.3048, "mi": 1609.34}


def commands(random):
    # Each seed has its own region, from a few kilometres to the whole map. Some are at an edge of the map. In a smaller
    # region, two members could have the same distance, and then their order is not defined.
    degrees = max(10 ** random.uniform(-4, 2.5), 0.02)
    middle = [random.choice([random.uniform(-limit, limit)] * 3 + [limit, -limit, 0]) for limit in (180, 85)]

    def key():
        return f"key{random.randrange(3)}"

    def destination():
        return random.choice(["result", "result", "result", "other", key()])

    def member():
        return f"place{random.randrange(30)}"

    def point():
        longitude, latitude = (angle + random.uniform(-degrees, degrees) for angle in middle)
        return [(longitude + 180) % 360 - 180, (latitude + 85.05) % 170.1 - 85.05]

    def lengths(count):
        unit = random.choice(list(UNITS_M))
        return [*(degrees * 111_000 * 10 ** random.uniform(-1, 0.5) / UNITS_M[unit] for _ in range(count)), unit]

    def selection():
        count = maybe(random, "COUNT", random.randint(1, 9), *maybe(random, "ANY"))
        return [random.choice([["ASC"], ["DESC"], []]), count]

    def details():
        return [maybe(random, name, chance=0.3) for name in ("WITHCOORD", "WITHDIST", "WITHHASH")]

    def area():
        center = random.choice([["FROMMEMBER", member()], ["FROMLONLAT", *point()]])
        return [center, random.choice([["BYRADIUS", *lengths(1)], ["BYBOX", *lengths(2)]])]

    def radius(suffix, options):
        name, center = random.choice([("GEORADIUS", point()), ("GEORADIUSBYMEMBER", [member()])])
        return [name + suffix, key(), *center, *lengths(1), *shuffled(random, *selection(), *options)]

    def geoadd():
        options = shuffled(random, *(maybe(random, name, chance=0.15) for name in ("NX", "XX", "CH")))
        places = (word for _ in range(random.randint(1, 5)) for word in (*point(), member()))
        return ["GEOADD", key(), *options, *places]

    makers = {
        geoadd: 8,
        lambda: [random.choice(["GEOPOS", "GEOHASH"]), key(), member(), member()]: 2,
        lambda: ["GEODIST", key(), member(), member(), *maybe(random, random.choice(list(UNITS_M)))]: 2,
        lambda: ["GEOSEARCH", key(), *shuffled(random, *area(), *selection(), *details())]: 6,
        lambda: ["GEOSEARCHSTORE", destination(), key(), *shuffled(random, *area(), *selection())]: 1,
        lambda: ["GEOSEARCHSTORE", "result", key(), *shuffled(random, *area(), *selection(), ["STOREDIST"])]: 1,
        lambda: radius(random.choice(["", "_RO"]), details()): 4,
        lambda: radius("", [random.choice([["STORE", destination()], ["STOREDIST", "result"]])]): 1,
        lambda: ["ZRANGE", "result", 0, -1, "WITHSCORES"]: 1,
        lambda: random.choice([["DEL", key()], ["SET", key(), "wrong type", "NX"]]): 0.3,
    }
    while True:
        yield damaged(random, random.choices(list(makers), list(makers.values()))[0]())
