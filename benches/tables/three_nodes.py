"""Three nodes of holdfast beside three of etcd, on one core and the disk of this machine."""

import contextlib
import http.client
import subprocess
import tempfile

import load
from lib.agent import Agent
from lib.nodes import Cluster
from lib.processes import free_port, running
from lib.releases import LEVEL
from lib.waiting import wait_until
from load import LOCK, REDISSON_CYCLE, Load, alternate, load_scripts, resp
from markdown import average, figure, ratio, table
from setup import Setup, on_server_core, short_version

ROUNDS, SECONDS = 12, 0.6


def start_etcd(setup: Setup, stack: contextlib.ExitStack) -> str:
    """Returns the address of the leader."""
    def leads(address: str) -> bool:
        with contextlib.closing(http.client.HTTPConnection(address, timeout=5)) as connection:
            connection.request("GET", "/metrics")
            return b"\netcd_server_is_leader 1\n" in connection.getresponse().read()

    folder = stack.enter_context(tempfile.TemporaryDirectory())
    addresses, peers = ([f"127.0.0.1:{free_port()}" for _ in range(3)] for _ in range(2))
    for node, (own, peer) in enumerate(zip(addresses, peers, strict=True)):
        stack.enter_context(running([
            setup.etcd, "--name", node, "--data-dir", f"{folder}/{node}", "--log-level", "error",
            "--listen-client-urls", f"http://{own}", "--advertise-client-urls", f"http://{own}",
            "--listen-peer-urls", f"http://{peer}", "--initial-advertise-peer-urls", f"http://{peer}",
            "--initial-cluster", ",".join(f"{each}=http://{peer}" for each, peer in enumerate(peers)),
        ], stderr=subprocess.DEVNULL))
    return str(wait_until("etcd has a leader", lambda: next(filter(leads, addresses), None), pause_s=0.2))


def measure(setup: Setup) -> str:
    etcd = f"{short_version(setup.etcd)}, at the leader"
    with contextlib.ExitStack() as stack:
        with on_server_core():
            cluster, etcd_leader = stack.enter_context(Cluster()), start_etcd(setup, stack)
        cluster.wait_for_level(LEVEL)
        cluster.wait_for_followers()
        agent, leader = stack.enter_context(Agent(cluster.nodes)), cluster.leader()
        agent.wait_until_ready()
        load_scripts(leader.connect())
        commands = {
            "`LOCK` and `UNLOCK`, at the leader": resp(leader.address, LOCK),
            "`LOCK` and `UNLOCK`, through a follower": resp(cluster.followers()[0].address, LOCK),
            "`LOCK` and `UNLOCK`, through the agent": resp(agent.address, LOCK),
            "Redisson's cycle, at the leader": resp(leader.address, REDISSON_CYCLE),
            etcd: load.etcd(etcd_leader),
        }
        loads = {name: stack.enter_context(Load(command)) for name, command in commands.items()}
        alternate(setup, loads, ROUNDS, SECONDS)
        assert cluster.leader() is leader, "the leader has changed"

    rates = {name: average(each.rates()) for name, each in loads.items()}
    return table(["cycle", "per second", "ratio to etcd", "time to lock: median, ms", "p99, ms"], [
        [name, rates[name], ratio(rates[name], rates[etcd]), figure(each.medians_ms()), figure(each.p99s_ms())]
        for name, each in loads.items()])
