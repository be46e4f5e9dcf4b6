"""A node fails while all libraries hold, wait and observe."""

import queue
from typing import NamedTuple

import contract

TTL_S = 18


class Fault(NamedTuple):
    name: str
    hits_leader: bool
    strike: object

    def line_up(self, cluster):
        """The nodes, with the victim first."""
        nodes = [cluster.leader(), *cluster.followers()]
        return nodes if self.hits_leader else nodes[::-1]


KILLED_LEADER = Fault("a killed leader", True, lambda node: node.kill())
FROZEN_LEADER = Fault("a frozen leader", True, lambda node: node.stop())
ALL = [KILLED_LEADER, FROZEN_LEADER,
       Fault("a killed follower", False, lambda node: node.kill()),
       Fault("a frozen follower", False, lambda node: node.stop()),
       Fault("a planned change of the leader", True, lambda node: node.manage("FAILOVER"))]


def outlast(stage, wait_for_fault):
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
