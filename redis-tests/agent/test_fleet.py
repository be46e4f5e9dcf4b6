"""A whole fleet notices no failover, with TLS and a password."""

import os
import re
import time

import pytest
from agent import faults
from lib import BINARY, releases
from lib.agent import PATIENT
from lib.cycles import Cycles
from lib.fleet import Fleet
from lib.jvm import REDISSON
from lib.secure import PASSWORD, SecureCluster
from lib.waiting import wait_until

POOL_SIZE = 25


def fleet_of(cluster, agents, *options, **settings):
    return Fleet([node.address for node in cluster.nodes], cluster.certificates, agents, *options, **settings)


def wait_for_links(cluster, fleet):
    """Idle clients must reach the leader without sending a request."""
    def clients():
        return int(re.search(rb"connected_clients:(\d+)", cluster.leader().ask("INFO", "clients"))[1])

    wait_until("all clients are back", lambda: clients() >= POOL_SIZE * len(fleet.agents), pause_s=0.2)


def open_files(node):
    return len(os.listdir(f"/proc/{node.process.pid}/fd"))


@pytest.mark.parametrize(("agents", "options"), [pytest.param(40, PATIENT, marks=pytest.mark.gate), (200, ())],
                         ids=["1000", "5000"])
def test_fleet_loses_nothing(agents, options):
    with SecureCluster() as cluster, fleet_of(cluster, agents, *options) as fleet:
        cluster.wait_for_level(releases.LEVEL)
        fleet.connect(POOL_SIZE)
        assert cluster.leader().ask("CLIENT", "LIST").count(b" fd=-1 ") >= POOL_SIZE * agents, "some use sockets"
        redisson = fleet.enter_context(Cycles(REDISSON, [fleet.agents[0].port], PASSWORD))
        rolling_restart = [(faults.restart, node) for node in cluster.nodes]
        for fault, node in [(faults.failover, None), (faults.kill, None), (faults.freeze, None), *rolling_restart]:
            redisson.start()
            with fleet.working():
                with fault(cluster, node or cluster.leader()):
                    redisson.wait_for_progress()
                    wait_for_links(cluster, fleet)
                cluster.wait_for_followers()
            redisson.stop_and_check(cluster.leader())
            print(f"{fault.__name__}: the longest request took {fleet.pause_ms:.0f} ms")
            assert fleet.problems == [], fault.__name__
        assert [closed for agent in fleet.agents if (closed := agent.closed())] == []
        assert open_files(cluster.leader()) < 3 * agents + 100


@pytest.mark.parametrize("old_agents", [False, True])
def test_idle_clients_move_between_this_version_and_the_last_release(old_agents):
    old = releases.program()
    program = old if old_agents else BINARY
    with SecureCluster([old, BINARY, BINARY]) as cluster, fleet_of(cluster, 4, *PATIENT, binary=program) as fleet:
        cluster.wait_for_level(releases.LAST_LEVEL)
        fleet.connect(POOL_SIZE)
        idle = fleet.enter_context(fleet.agents[0].connect())
        *_, number = idle.ask_all([["AUTH", PASSWORD], ["CLIENT", "ID"]])
        with fleet.working():
            for node in cluster.nodes * 2:
                cluster.lead(node)
                # The agent's next question reaches this leader.
                time.sleep(1.5)
                assert idle.ask("CLIENT", "ID") == number
            with faults.kill(cluster, cluster.leader()):
                wait_for_links(cluster, fleet)
        assert fleet.problems == []
        assert not any("AGENT" in agent.log() for agent in fleet.agents)
