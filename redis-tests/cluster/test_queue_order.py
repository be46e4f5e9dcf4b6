"""The order of a queue survives kill -9 of the leader, and of all nodes. The waiters return in the opposite order."""

import select
import time

from lib.nodes import Cluster
from lib.resp import encode

KEY = "job"
LEASE = ("PX", 600_000)
# No two shared requests are neighbours, so one waiter at a time gets the lock.
WAITERS = {
    "a": ("LOCK", KEY, "a", *LEASE),
    "b": ("LOCK", KEY, "b", *LEASE, "SHARED"),
    "c": ("MLOCK", 2, "other", KEY, "c", *LEASE),
    "d": ("LOCK", KEY, "d", *LEASE, "SHARED", "LIMIT", 3),
    "e": ("LOCK", KEY, "e", *LEASE),
    "f": ("LOCK", KEY, "f", *LEASE),
}
# The server logs a place when it is one second old.
LOGGED_S = 3
LIMIT_S = 30


def enqueue(cluster, owners):
    """Sends the requests one after the other, through all nodes. Returns the owner of each connection."""
    connections = {}
    for count, owner in enumerate(owners, 1):
        connection = cluster.nodes[count % 3].connect(LIMIT_S)
        connection.socket.sendall(encode(*WAITERS[owner], "BLOCK", 0))
        connections[connection] = owner
        cluster.wait_for_blocked_clients(count)
    return connections


def serve(connections):
    """Each waiter releases the lock as soon as it has it. Returns the owners in that order."""
    waiting, order = {connection.socket: connection for connection in connections}, []
    while waiting:
        ready = select.select(list(waiting), [], [], LIMIT_S)[0]
        assert len(ready) == 1, f"{len(ready)} waiters got the lock after {order}"
        connection = waiting.pop(ready[0])
        order.append(connections[connection])
        assert connection.reply(), f"{order[-1]} was refused"
        assert connection.ask("MUNLOCK", 2, KEY, "other", order[-1]) > 0
    return order


def order_after_kill(cluster, kills_all):
    leader = cluster.leader()
    assert leader.connect().ask("LOCK", KEY, "holder", *LEASE)
    before = enqueue(cluster, WAITERS)
    time.sleep(LOGGED_S)
    # Its reply shows that the earlier entries are committed.
    leader.connect().ask("INCR", "kills")
    victims = cluster.nodes if kills_all else [leader]
    for node in victims:
        node.kill()
    if not kills_all:
        cluster.leader()
    for node in victims:
        node.start(cluster.nodes)
    cluster.wait_for_followers()
    for connection in before:
        connection.close()
    after = enqueue(cluster, reversed(WAITERS))
    assert cluster.leader().connect().ask("UNLOCK", KEY, "holder") == 1
    return serve(after)


class PatientCluster(Cluster):
    """Keeps the places for as long as a busy machine can need to restart a node."""

    def __init__(self, *options):
        super().__init__()
        for node in self.nodes:
            node.options = ["--lock-session-timeout", "120", *options]


def test_queue_order():
    with PatientCluster() as cluster:
        for what, kills_all in (("the leader", False), ("all nodes", True)):
            cluster.wait_for_followers()
            order = order_after_kill(cluster, kills_all)
            print(f"  after a kill of {what}: {' '.join(order)}")
            assert order == list(WAITERS), "the waiters lost their places"
    with PatientCluster("--lock-queue-durable", "no") as cluster:
        cluster.wait_for_followers()
        order = order_after_kill(cluster, kills_all=False)
        print(f"  with lock-queue-durable no: {' '.join(order)}")
        assert order == list(reversed(WAITERS)), "the order does not depend on the log: the test proves nothing"
