"""Plain sockets count, pop, hold a session lock and wait, while nodes and links fail."""

import itertools
import random
import time

import pytest
from agent import faults
from agent.counting import Load, count_through
from lib import IS_SHORT
from lib.agent import PATIENT, Agent
from lib.nodes import SeparateCluster
from lib.proxy import Proxy
from lib.server import Server


@pytest.mark.gate
def test_counting_through_faults(cluster, agent):
    kinds = [faults.kill, faults.freeze, faults.restart]
    count_through(cluster, agent, [*kinds, faults.failover], kinds, 6 if IS_SHORT else 100)


@pytest.mark.gate
def test_counting_through_partitions():
    kinds = [faults.cut_from_nodes, faults.cut_from_agent, faults.cut_from_all]
    with faults.cluster_with_agent(*PATIENT, make_cluster=SeparateCluster) as (nodes, agent):
        count_through(nodes, agent, kinds, [faults.cut_from_all], 4 if IS_SHORT else 100)


@pytest.mark.gate
def test_counting_through_cut_links_and_restarts():
    with Server("--appendonly", "yes") as server, Proxy(server.port, lambda: random.randint(500, 10_000)) as cutter:
        with Agent([cutter], *PATIENT) as agent, Load(agent) as load:
            for end in itertools.islice(itertools.cycle([server.kill, server.terminate]), 3 if IS_SHORT else 100):
                load.wait_for_progress()
                end()
                server.start()
            load.wait_for_progress()
        assert cutter.cuts, "no link was cut"


# A crash keeps the places that are a second old.
@pytest.mark.parametrize(("fault", "wait_s"), [(faults.failover, 0), (faults.restart, 0), (faults.kill, 2)])
def test_waiters_keep_their_order(cluster, agent, fault, wait_s):
    cluster.wait_for_followers()
    key, waiters = fault.__name__, [agent.connect() for _ in range(20)]
    agent.ask("LOCK", key, "first", "PX", 600_000)
    for number, waiter in enumerate(waiters):
        waiter.send("LOCK", key, number, "PX", 600_000, "BLOCK", 0)
        waiter.send("UNLOCK", key, number)
        cluster.wait_for_blocked_clients(number + 1)
    time.sleep(wait_s)
    # The lock is free before the waiters come back.
    agent.stop()
    with fault(cluster, cluster.leader()):
        cluster.leader().ask("UNLOCK", key, "first")
        agent.resume()
        tokens = [waiter.reply() for waiter in waiters]
    assert tokens == sorted(tokens), tokens
