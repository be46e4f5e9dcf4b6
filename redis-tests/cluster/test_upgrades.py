"""Rolling upgrades from the last release, and the way back, as docs/operating/upgrade.md describes them."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from cluster import past
from cluster.load import Load, error_of
from lib import BINARY, releases
from lib.nodes import Cluster
from lib.releases import LAST_LEVEL
from lib.server import Server
from lib.waiting import wait_until


def held_at(level):
    return ["--cluster-feature-level-max", level]


def start_empty(cluster, node, options, binary):
    node.terminate()
    node.lose_files()
    cluster.restart(node, options, binary)


def wait_for_reason(leader, reason):
    """Waits until the leader says why the cluster stays at its level."""
    wait_until(f"INFO says '{reason}'", lambda: reason.encode() in leader.ask("INFO", "replication"))


def test_upgrade_and_downgrade_under_load():
    """From the last release to this version, back, and to this version for good."""
    old = releases.program()
    with Cluster(binaries=[old] * 3) as cluster, Load(cluster) as load:
        first, second, last = cluster.nodes
        cluster.wait_for_level(LAST_LEVEL)
        load.restart([first, second], [], BINARY)
        cluster.lead(first)
        wait_for_reason(first, f"{last.address}@{last.port + 10_000} runs an older version")
        load.restart(cluster.nodes, held_at(LAST_LEVEL), BINARY)
        cluster.lead(first)
        wait_for_reason(first, "cluster-feature-level-max")
        # The old version must also read the snapshots of the new one, and a nodes.conf that it has written.
        cluster.lead(first).ask("BGREWRITEAOF")
        wait_until("the log is compacted", first.has_snapshot)
        start_empty(cluster, last, held_at(LAST_LEVEL), BINARY)
        cluster.add(last)
        load.wait_for_progress()
        cluster.wait_for_level(LAST_LEVEL)
        load.restart(cluster.nodes, [], old)
        load.restart(cluster.nodes, [], BINARY)
        cluster.wait_for_level(releases.LEVEL)
        refuse_old_node(cluster, old)
        load.wait_for_progress()


def refuse_old_node(cluster, old):
    """After the level has risen, the old version neither starts with the files of a member nor joins without them."""
    first, _, last = cluster.nodes
    last.terminate()
    last.log_file.unlink()
    cluster.restart(last, [], old)
    assert last.process.wait(20) != 0
    assert f"feature level {releases.LEVEL}" in last.log(), last.log()
    cluster.restart(last, [], BINARY)
    cluster.wait_for_followers()
    start_empty(cluster, last, [], old)
    reason = f"version {releases.LEVEL + 1} of the cluster protocol"
    wait_until("the old node logs why it waits", lambda: reason in last.log())
    error = error_of(first.connect_to_sentinel(), "CLUSTER", "MEET", last.host, last.port)
    assert f"supports only feature level {LAST_LEVEL}" in error, error
    cluster.restart(last, [], BINARY)
    cluster.add(last)


def test_single_server_goes_back():
    """The last release opens the log and the snapshot of this version."""
    old = releases.program()
    with Server("--appendonly", "yes", binary=old) as server:
        tokens = {}
        for number, binary in enumerate((BINARY, old, BINARY, old)):
            tokens[number] = server.ask("LOCK", number, "owner", "PX", 3_600_000)
            if number == 3:
                server.ask("BGREWRITEAOF")
                wait_until("the log is compacted", server.has_snapshot)
            server.terminate()
            server.binary = binary
            server.start()
            assert {key: server.ask("LOCK", key, "owner", "PX", 3_600_000, "XX") for key in tokens} == tokens


@contextlib.contextmanager
def writing(source):
    """Meanwhile a client appends to a list, in which a lost or repeated change would show."""
    ends = threading.Event()

    def write():
        with source.connect() as client:
            length = 0
            while not ends.wait(0.01):
                length = client.ask("RPUSH", "numbers", length)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            ends.set()
        writer.result()


def while_following(first_binary, rounds):
    """The cluster follows a Redis through rolling restarts, and then takes over. `rounds` are (binary, level)."""
    with (
        Server("--repl-diskless-sync-delay", 0, binary="redis-server") as source,
        Cluster(binaries=[first_binary] * 3, options=held_at(LAST_LEVEL)) as cluster,
    ):
        def wait_for_source():
            length = source.ask("LLEN", "numbers")
            for node in cluster.nodes:
                wait_until("the cluster has the changes", lambda node=node: node.ask("LLEN", "numbers") >= length)

        cluster.wait_for_level(LAST_LEVEL)
        source.ask("SET", "lock", "first", "NX", "PX", 3_600_000)
        source.ask("RPUSH", "numbers", "before")
        cluster.leader().ask("REPLICAOF", source.host, source.port)
        with writing(source):
            wait_for_source()
            for binary, level in rounds:
                for node in cluster.nodes:
                    cluster.restart(node, held_at(level), binary)
                    wait_for_source()
                cluster.wait_for_level(level)
        wait_for_source()
        assert b"sync_full:1\r" in source.ask("INFO", "stats"), "the cluster has copied all data again"
        numbers, node = source.ask("LRANGE", "numbers", 0, -1), cluster.nodes[0]
        source.terminate()
        node.ask("REPLICAOF", "NO", "ONE")
        assert node.ask("LRANGE", "numbers", 0, -1) == numbers
        assert node.ask("SET", "lock", "second", "NX") is None
        print(f"  {len(numbers)} changes of Redis arrived once each", flush=True)


def test_upgrade_while_following_redis():
    old = releases.program()
    while_following(old, [(BINARY, LAST_LEVEL), (old, LAST_LEVEL), (BINARY, releases.LEVEL)])
    # This version also begins and ends to follow at the level of the last release.
    while_following(BINARY, [])


def test_planned_failovers_between_two_versions():
    """Connections move from the last release to this version and back, with a third node of either."""
    old = releases.program()
    for binaries in [old, BINARY, BINARY], [BINARY, old, old]:
        with Cluster(binaries=binaries) as cluster:
            cluster.wait_for_level(LAST_LEVEL)
            past.check_planned_failovers(cluster, cluster.nodes[0])
