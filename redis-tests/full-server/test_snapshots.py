"""What a snapshot keeps takes no room from writes or from a cache, and a restart needs little more than the data."""

import pytest
from lib import releases
from lib.nodes import Cluster
from lib.resp import ErrorReply
from lib.server import Server

from .applications import MB, cache_options, info, peak_megabytes


def begin_endless_save(server):
    server.ask("CONFIG", "SET", "rdb-key-save-delay", 100_000_000)
    server.ask("BGSAVE")


def write(connection, requests):
    for first in range(0, len(requests), 50):
        replies = connection.ask_all(requests[first : first + 50])
        assert not any(isinstance(reply, ErrorReply) for reply in replies), replies


def strings(prefix, count, size=1000):
    return [("SET", f"{prefix}:{number}", "x" * size) for number in range(count)]


def fields(step):
    return [("HSET", "hash", *[it for n in range(at, at + 100, step) for it in (n, "x" * 200)])
            for at in range(0, 150_000, 100)]


# The first requests fill the server, and the others add nothing.
CHANGES = {
    "fields_of_a_huge_hash": lambda: (fields(1), fields(50)),
    "deleted_queue": lambda: ([("RPUSH", "queue", *["x" * 200] * 100)] * 1000,
                              [("DEL", "queue"), *[("RPUSH", "queue", *["x" * 200] * 100)] * 900]),
    "whole_values": lambda: (strings("old", 10_000), [it for n in range(10_000) for it in
                                                      (("DEL", f"old:{n}"), ("SET", f"new:{n}", "x" * 1000))]),
    "flushed_database": lambda: (strings("old", 10_000), [("FLUSHDB",), *strings("new", 10_000)]),
}


@pytest.mark.gate
@pytest.mark.parametrize("change", CHANGES)
def test_snapshot_refuses_no_write_while_the_data_fit(change):
    fill, changes = CHANGES[change]()
    with Server() as server, server.connect() as connection:
        write(connection, [*strings("first", 3), *fill])
        maxmemory = info(server)["used_memory"] + MB
        server.ask("CONFIG", "SET", "maxmemory", maxmemory)
        begin_endless_save(server)
        write(connection, changes)

        found = info(server)
        assert found["rdb_bgsave_in_progress"] and found["used_memory"] > maxmemory + 5 * MB
        assert found["current_cow_size"] > 5 * MB
        # The copies give no room either. Only the size of a large database is not known.
        if change != "flushed_database":
            assert isinstance(connection.ask_all(strings("more", 80, 100_000))[-1], ErrorReply)
        server.kill()


@pytest.mark.gate
@pytest.mark.parametrize("size", [1000, 100_000])
@pytest.mark.parametrize("prefix", ["old", "new"], ids=["overwritten", "evicted"])
def test_cache_that_is_rewritten_during_a_snapshot_keeps_its_size(prefix, size):
    count = 12 * MB // size
    with Server(*cache_options(12)) as server, server.connect() as connection:
        write(connection, strings("old", count, size))
        before = connection.ask("DBSIZE")
        begin_endless_save(server)
        write(connection, strings(prefix, count, size))

        found = info(server)
        assert found["rdb_bgsave_in_progress"] and found["current_cow_size"] > 8 * MB
        assert 0.95 * before < connection.ask("DBSIZE") < 1.05 * before
        server.kill()


@pytest.mark.parametrize("megabytes", [32, 64])
def test_restart_of_a_single_server_keeps_the_sizing_rule(megabytes):
    with Server(*cache_options(megabytes, "--appendonly", "yes")) as server:
        with server.connect() as connection:
            write(connection, strings("page", 200 * megabytes, 10_000))
        server.terminate()
        server.start()
        assert server.ask("DBSIZE") > 80 * megabytes
        assert peak_megabytes(server) <= (megabytes + 32) * 4 // 3


@pytest.mark.parametrize("megabytes", [32, 64])
def test_restart_of_a_node_keeps_the_sizing_rule(megabytes):
    with Cluster(options=cache_options(megabytes)) as cluster:
        cluster.wait_for_level(releases.LEVEL)
        with cluster.leader().connect(60) as connection:
            write(connection, strings("page", 200 * megabytes, 10_000))
        cluster.wait_for_followers()
        node = cluster.followers()[0]
        node.terminate()
        node.start(cluster.nodes)
        cluster.wait_for_followers()
        assert peak_megabytes(node) <= (megabytes + 32) * 4 // 3
