"""A full server keeps the sizing rule while new values replace those that it has loaded, however it has loaded them.

The allocator gives each thread its own pages, so what one thread has loaded is of no use to the others while it runs.
"""

import subprocess

import pytest
from lib import BINARY, releases
from lib.nodes import Cluster
from lib.server import Server

from .applications import MB, cache_options, peak_megabytes

MAXMEMORY_MB = 160
RULE_MB = (MAXMEMORY_MB + 32) * 4 // 3
# So many values fill 95 % of `maxmemory`.
VALUE, KEYS = "x" * 10_000, 15_500
OPTIONS = cache_options(MAXMEMORY_MB)


def write(server, prefix, count=KEYS):
    with server.connect(60) as connection:
        for first in range(0, count, 50):
            replies = connection.ask_all([("SET", f"{prefix}:{key}", VALUE) for key in range(first, first + 50)])
            assert set(replies) == {b"OK"}


def assert_keeps_rule(*servers):
    peaks = [peak_megabytes(server) for server in servers]
    print(f"peaks of {peaks} MB, where the rule allows {RULE_MB}")
    assert max(peaks) <= RULE_MB


@pytest.mark.parametrize("persistence", [pytest.param("yes", marks=pytest.mark.gate, id="journal"),
                                         pytest.param("no", id="dump")])
def test_cache_keeps_its_size_after_a_restart(persistence):
    with Server(*OPTIONS, "--appendonly", persistence, "--shutdown-on-sigterm", "save") as server:
        write(server, "old", KEYS + 2000)
        size = server.ask("DBSIZE")
        server.terminate(60)

        write(server.start(), "new", KEYS + 2000)
        assert_keeps_rule(server)
        assert server.ask("DBSIZE") > 0.95 * size


def test_values_are_overwritten_after_a_restart():
    with Server("--maxmemory", MAXMEMORY_MB * MB, "--appendonly", "yes") as server:
        write(server, "page")
        before = peak_megabytes(server)
        server.kill()
        write(server.start(), "page")
        assert_keeps_rule(server)
        # A small server has no room for even one unused segment of the allocator, which has 32 MB.
        assert peak_megabytes(server) < before + 20


def test_values_are_overwritten_after_a_slow_script():
    wait = "for n = 1, 5e7 do end"
    with Server("--maxmemory", MAXMEMORY_MB * MB, "--busy-reply-threshold", 10) as server:
        write(server, "page")
        before = peak_megabytes(server)
        server.ask("EVAL", wait, 0)
        assert "Slow script detected" in server.log()
        write(server, "page")
        assert peak_megabytes(server) < before + 20


def test_cluster_that_starts_from_a_backup():
    restored = Cluster(options=OPTIONS)
    with Server() as source:
        write(source, "old")
        subprocess.run([BINARY, "backup", restored.nodes[0].directory / "dump.rdb", "--url", source.address],
                       check=True)
    with restored as cluster:
        cluster.wait_for_level(releases.LEVEL)
        write(cluster.leader(), "new", KEYS + 2000)
        cluster.wait_for_followers()
        assert_keeps_rule(*cluster.nodes)


def test_node_that_catches_up_with_a_snapshot():
    with Cluster(options=OPTIONS) as cluster:
        cluster.wait_for_level(releases.LEVEL)
        leader, node = cluster.leader(), cluster.followers()[0]
        write(leader, "old", KEYS + 2000)
        cluster.wait_for_followers()
        node.terminate()
        write(leader, "missed", 3 * KEYS)

        node.start(cluster.nodes)
        write(leader, "new", 2 * KEYS)
        cluster.wait_for_followers()
        assert "Received a snapshot" in node.log_file.read_text()
        assert_keeps_rule(node)
