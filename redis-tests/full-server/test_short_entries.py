"""A declared cache whose entries look like locks keeps turning over: they are short, and come from `SET NX`."""

import pytest
from lib.jvm import OPTIONS
from lib.server import Server

from .applications import MB, PROGRAMS, Program, PythonLocks, RedissonLocks, django_get_or_set, downloads, info

SETTINGS = ["--maxmemory-policy", "allkeys-lru", "--maxmemory", 100 * MB, "--cache-names", ":1:* bucket:* redisson*"]
TURNOVERS = 10
# For the entries, in addition to what the server needs without them.
ROOM = 2 * MB


def bucket4j(port):
    libraries = downloads().maven(PROGRAMS / "bucket4j") / "lib"
    return Program("java", *OPTIONS, "-cp", f"{libraries}/*", PROGRAMS / "Buckets.java", port)


def django(port):
    return Program(*django_get_or_set(), port, 200)


@pytest.mark.parametrize("cache", [django, bucket4j])
def test_short_entries_turn_over_beside_idle_locks(cache):
    with (Server(*SETTINGS) as server, RedissonLocks(server.port) as java, PythonLocks(server.port) as python,
          PythonLocks(server.port, ":1:report:lock") as declared, cache(server.port) as program):
        holders = [java, python, declared]
        for holder in holders:
            holder.take()
        assert program.ask(1) == "0"
        server.ask("CONFIG", "SET", "maxmemory", info(server)["used_memory"] + ROOM)

        most_keys = 1
        while info(server)["evicted_keys"] < TURNOVERS * most_keys:
            assert program.ask(1000) == "0", "the server has refused writes"
            most_keys = max(most_keys, server.ask("DBSIZE"))

        assert most_keys > 3000
        assert server.ask("SET", "order:42", "me", "NX", "PX", 5000)
        assert [name for holder in holders for name in holder.release()] == []
