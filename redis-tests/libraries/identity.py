"""The servers behind the addresses change while all libraries are connected.

Each change is a context manager. It yields the nodes in the clients' list, and a function that makes the change.
"""

import contextlib
import subprocess
import threading
from pathlib import Path

from lib import BINARY
from lib.nodes import Node
from lib.processes import free_port
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until
from libraries.clusters import started
from libraries.stage import urls


def reinstall(node):
    """The node returns as an empty single server, because its configuration lacks `cluster-nodes`."""
    node.kill()
    node.lose_files()
    node.spawn()
    wait_until("the single server answers", node.leads)


def add_spare_nodes(cluster, count):
    """They do not run yet, and they end with the cluster."""
    nodes = [Node(Path(cluster.folder, f"spare-{number}"), "127.0.0.1", free_port()) for number in range(count)]
    cluster.nodes += nodes
    return nodes


def bootstrap(nodes):
    for node in nodes:
        node.start(nodes)
    wait_until("the new cluster serves", lambda: all(node.ask("PING") for node in nodes))


@contextlib.contextmanager
def a_reinstalled_leader():
    with started() as cluster:
        nodes = sorted(cluster.nodes, key=Node.leads, reverse=True)

        def change():
            reinstall(nodes[0])
            wait_until("another node leads", lambda: any(map(Node.leads, nodes[1:])))

        yield nodes, change


@contextlib.contextmanager
def redis_in_the_place_of_the_leader():
    with started() as cluster, contextlib.ExitStack() as servers:
        nodes = sorted(cluster.nodes, key=Node.leads, reverse=True)

        def change():
            nodes[0].kill()
            redis = Server(binary="redis-server")
            redis.port = nodes[0].port
            servers.enter_context(redis)

        yield nodes, change


@contextlib.contextmanager
def two_reinstalled_nodes_and_a_crash():
    """The two are separate servers, so they are no majority."""
    with started() as cluster:
        def change():
            cluster.nodes[2].kill()
            reinstall(cluster.nodes[1])
            reinstall(cluster.nodes[0])

        yield cluster.nodes, change


@contextlib.contextmanager
def a_new_cluster_at_two_of_three_addresses():
    with started() as cluster:
        def change():
            for node in cluster.nodes:
                node.kill()
                node.lose_files()
            bootstrap(cluster.nodes[1:])

        yield cluster.nodes, change


@contextlib.contextmanager
def a_stall_beside_a_larger_cluster():
    """The own node answers last. On an overloaded machine, that can be after the timeout of the probes."""
    with started("--cluster-move-leader", "no") as cluster:
        own, others = cluster.followers()[0], add_spare_nodes(cluster, 2)

        def change():
            bootstrap(others)
            own.stop()
            threading.Timer(0.8, own.resume).start()

        yield [*others, own], change


@contextlib.contextmanager
def the_replacement_of_all_members():
    """Three of six addresses are no majority, so only the permanent id lets a client follow."""
    with started() as cluster:
        old = cluster.nodes.copy()
        new = add_spare_nodes(cluster, 3)

        def change():
            for node in new:
                node.options += ["--cluster-bootstrap", "no"]
                node.start(cluster.nodes)
            subprocess.run([BINARY, "members", "set", ",".join(node.address for node in new), "--url", urls(old)],
                           check=True, timeout=2 * LIMIT_S)
            for node in old:
                node.kill()

        yield [*old, *new], change


def make_contact(stage):
    """A client gives up early until a server has replied, which takes a new JVM too long on a busy machine."""
    wait_until("the client gets its first lock", lambda: stage.driver.lock(stage.key()).line()[0] == "held", 100)


def stays_with_its_cluster(stage, wait_for_change):
    make_contact(stage)
    key = stage.key()
    holder = stage.driver.lock(stage.key()).held()
    stage.take(key)
    wait_for_change()
    stage.driver.lock(key, wait_s=0).fails("busy")
    holder.release()
    assert b"lock:" not in stage.nodes[0].ask("INFO", "commandstats")


def advises_a_restart(stage, wait_for_change):
    make_contact(stage)
    wait_for_change()
    text = stage.driver.lock(stage.key(), wait_s=8).fails("unavailable")
    assert "grants its own locks" in text and "restart this client" in text, text
    assert sum("grants its own locks" in line for line in stage.driver.log) == 2, stage.driver.log


def adopts_the_cluster_and_loses_its_lock(stage, wait_for_change):
    make_contact(stage)
    holder = stage.driver.lock(stage.key(), ttl_s=30).held()
    wait_for_change()
    stage.driver.lock(stage.key()).held().release()
    stage.driver.wait_for_log("using the new cluster")
    holder.loses("deleted")


def follows_its_cluster(stage, wait_for_change):
    make_contact(stage)
    key = stage.key()
    holder = stage.driver.lock(key).held()
    wait_for_change()
    stage.driver.lock(key, wait_s=0).fails("busy")
    holder.release()
    assert stage.driver.lock(key).held().token > holder.token


REINSTALLED = (a_reinstalled_leader, stays_with_its_cluster)
MOVED = (the_replacement_of_all_members, follows_its_cluster)
SHORT = [REINSTALLED, MOVED]
ALL = [*SHORT, (redis_in_the_place_of_the_leader, stays_with_its_cluster),
       (two_reinstalled_nodes_and_a_crash, advises_a_restart),
       (a_new_cluster_at_two_of_three_addresses, adopts_the_cluster_and_loses_its_lock),
       (a_stall_beside_a_larger_cluster, stays_with_its_cluster)]
