"""A node fails while all libraries hold, wait and observe."""

import queue
import time
from typing import NamedTuple

from lib.nodes import Cluster
from libraries import contract
from libraries.clusters import FiveNodes
from libraries.stage import urls

TTL_S = 18
# The shortest lease that outlasts the loss of any minority.
SHORT_TTL_S = 4


class Fault(NamedTuple):
    name: str
    hits_leader: bool
    hit: object
    victims: int = 1
    cluster: type = Cluster

    def strike(self, nodes):
        for node in nodes[:self.victims]:
            self.hit(node)

    def line_up(self, cluster):
        """The nodes, with the victims first."""
        nodes = [cluster.leader(), *cluster.followers()]
        return nodes if self.hits_leader else nodes[::-1]


KILLED_LEADER = Fault("a killed leader", True, lambda node: node.kill())
FROZEN_LEADER = Fault("a frozen leader", True, lambda node: node.stop())
ALL = [KILLED_LEADER, FROZEN_LEADER,
       Fault("a killed follower", False, lambda node: node.kill()),
       Fault("a frozen follower", False, lambda node: node.stop()),
       Fault("a planned failover", True, lambda node: node.manage("FAILOVER"))]
MINORITIES = [Fault("a frozen first address", False, lambda node: node.stop()), FROZEN_LEADER,
              Fault("two frozen followers of five nodes", False, lambda node: node.stop(), 2, FiveNodes),
              Fault("a frozen leader and follower of five nodes", True, lambda node: node.stop(), 2, FiveNodes)]


def keeps_short_leases(stage, wait_for_fault):
    """The holds begin at different times, so that the fault comes just before the renewal of one."""
    driver, tasks = stage.driver, []
    for _ in range(6):
        tasks.append(driver.lock(stage.key(), ttl_s=SHORT_TTL_S).held())
        time.sleep(SHORT_TTL_S / 3 / 6)

    wait_for_fault()

    time.sleep(SHORT_TTL_S + 1)
    contract.release_all(tasks)
    # A new client gets a free lock within a short limit, although its first addresses are silent.
    driver.connect(urls(stage.entrances)).lock(stage.key(), wait_s=0.5).held().release()


def stall(cause, seconds):
    """A fault of a single server, and the scenario for it. A library gives a lock up when its lease has ended by its
    own clock, so the lease is longer than the stall, and a renewal is due during that."""
    def hit(server):
        with server.stalled(cause):
            server.connect().send("SET", "other", "a")
            time.sleep(seconds)

    def keeps_its_lock(stage, wait_for_fault):
        key = stage.key()
        holder = stage.driver.lock(key, ttl_s=2 * seconds + 5).held()
        waiter = stage.enqueue(key)

        wait_for_fault()

        # Past the end of the first lease.
        time.sleep(seconds + 6)
        assert stage.state(key)["token"] == holder.token and holder.is_quiet() and waiter.is_quiet()
        holder.release()
        waiter.held().release()

    return Fault(f"a stall of the {cause} of {seconds} s", True, hit), keeps_its_lock


def holds_waits_and_observes(stage, wait_for_fault):
    key, driver = stage.key(), stage.driver
    holder = driver.begin("campaign", key, 1000 * TTL_S, "first").held()
    observer = driver.begin("observe", key)
    contract.sees_leader(observer, holder, "first")
    waiters = [stage.enqueue(key) for _ in range(5)]
    driver.grants = queue.SimpleQueue()

    wait_for_fault()

    stage.wait_for_renewal(key)
    assert stage.state(key)["token"] == holder.token
    assert all(task.is_quiet() for task in (holder, observer, *waiters))
    holder.release()
    successor = driver.grants.get(timeout=contract.LIMIT_S).held()
    assert successor.token > holder.token
    contract.sees_leader(observer, successor, successor.owner)
    successor.release()
    contract.serve(driver.grants, len(waiters) - 1)
