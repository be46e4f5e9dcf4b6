"""A cache whose entries change their size stays within the sizing rule, and keeps the keys that are in use."""

import itertools
import random
import time

import pytest
from lib import IS_LONG, SEED, releases
from lib.nodes import Cluster
from lib.resp import PIPELINE
from lib.server import Server
from lib.waiting import wait_until

from .applications import MB, cache_options, info, peak_megabytes

# The sizes of the values in each phase.
PHASES = {"small": [(100, 900), (20_000, 100_000), (100, 900)], "tiny": [(10, 60), (3000, 7000), (20_000, 100_000)]}
# The share of the entries of each phase that stay in use.
HOT_SHARE = 0.02


def turn_over(server, megabytes, phases, command="SET"):
    """Returns the share of the hot keys that were evicted."""
    chance, numbers, hot = random.Random(SEED), itertools.count(), []
    field = ["data"] if command == "HSET" else []
    with server.connect() as connection:
        def touch():
            return connection.ask("TOUCH", *hot) if hot else 0

        for low, high in phases:
            for step in range(30):
                count = megabytes * MB // 20 // ((low + high) // 2 + 100)
                keys = [f"cache:entry:{number:012}" for number in itertools.islice(numbers, count)]
                writes = [(command, key, *field, b"x" * chance.randint(low, high)) for key in keys]
                batch = max(1, min(PIPELINE, MB // high))
                for first in range(0, count, batch):
                    assert set(connection.ask_all(writes[first : first + batch])) <= {b"OK", 1}
                hot += [key for key in keys if step < 20 and chance.random() < HOT_SHARE]
                # The server knows the last access to a sixteenth of a second.
                time.sleep(0.07)
                touch()
        return 1 - touch() / len(hot)


@pytest.mark.parametrize("phases,command", [("small", "SET"), ("tiny", "SET"), ("small", "HSET")])
def test_single_server_keeps_the_sizing_rule(phases, command):
    megabytes = 513 if IS_LONG else 200
    with Server(*cache_options(megabytes, "--cache-names", "cache:*")) as server:
        lost = turn_over(server, megabytes, PHASES[phases], command)
        print(f"peak {peak_megabytes(server)} MB at maxmemory {megabytes} MB; {lost:.2%} of the hot keys were evicted")
        assert peak_megabytes(server) <= (megabytes + 32) * 4 // 3
        assert lost < 0.001


def test_leader_and_followers_keep_the_sizing_rule():
    with Cluster(options=cache_options(128)) as cluster:
        cluster.wait_for_level(releases.LEVEL)
        lost = turn_over(cluster.leader(), 128, PHASES["small"])
        cluster.wait_for_followers()
        peaks = [peak_megabytes(node) for node in cluster.nodes]
        print(f"peaks {peaks} MB at maxmemory 128 MB; {lost:.2%} of the hot keys were evicted")
        assert max(peaks) <= (128 + 32) * 4 // 3
        assert lost < 0.001


def test_cache_of_tiny_entries_shrinks_with_maxmemory_and_keeps_its_hot_keys():
    with Server(*cache_options(100)) as server, server.connect() as connection:
        def write(numbers):
            requests = [("MSET", *[it for n in range(at, at + 100) for it in (n, "ok")]) for at in numbers[::100]]
            assert set(connection.ask_all(requests)) == {b"OK"}

        write(range(1_000_000))
        hot = range(0, 1_000_000, 500)
        time.sleep(0.2)
        connection.ask("TOUCH", *hot)
        connection.ask("CONFIG", "SET", "maxmemory", 16 * MB)
        for first in range(1_000_000, 1_500_000, 20_000):
            write(range(first, first + 20_000))
            time.sleep(0.07)
            assert connection.ask("TOUCH", *hot) == len(hot)
        assert connection.ask("DBSIZE") > 100_000
        assert info(server)["used_memory"] < 34 * MB


def test_new_sessions_stay_once_the_resident_memory_has_fallen():
    """A queue takes most of the memory, so that eviction soon finds nothing more."""
    numbers = itertools.count()
    with Server(*cache_options(150)) as server, server.connect() as connection:
        def log_in(count):
            keys = [f"session:{next(numbers)}" for _ in range(count)]
            connection.ask_all([("SET", key, "x" * 1000) for key in keys])
            return keys

        def new_sessions_survive():
            keys = log_in(200)
            time.sleep(2.5)
            return connection.ask("EXISTS", *keys) == len(keys)

        for _ in range(217):
            connection.ask("RPUSH", "jobs", *["x" * 4000] * 100)
        while not info(server)["evicted_keys"]:
            log_in(200)
        connection.ask("CONFIG", "SET", "maxmemory", 100 * MB)
        wait_until("new sessions survive", new_sessions_survive)
