"""The faults. Each is a context manager that takes the cluster and a node: its exit repairs the fault."""

from contextlib import contextmanager

from lib import releases
from lib.agent import Agent
from lib.nodes import Cluster, ip
from lib.waiting import wait_until


@contextmanager
def cluster_with_agent(*options, make_cluster=Cluster, make_agent=Agent):
    with make_cluster() as cluster:
        cluster.wait_for_level(releases.LEVEL)
        with make_agent(cluster.nodes, *options) as agent:
            agent.wait_until_ready()
            yield cluster, agent


@contextmanager
def down(cluster, node, end):
    end()
    yield
    node.start(cluster.nodes)


def kill(cluster, node):
    return down(cluster, node, node.kill)


def restart(cluster, node):
    return down(cluster, node, node.terminate)


@contextmanager
def freeze(_, node):
    node.stop()
    yield
    node.resume()


@contextmanager
def failover(cluster, _):
    wait_until("the leader changes", lambda: cluster.leader().manage("FAILOVER"))
    yield


@contextmanager
def cut_from_nodes(cluster, node):
    cluster.separate(node, [other for other in cluster.nodes if other is not node])
    yield
    cluster.heal()


def near_address(node):
    """The address of this machine in the network of a node that has its own namespace."""
    return node.host.removesuffix("2") + "1"


@contextmanager
def cut_from_agent(cluster, node):
    ip(f"-n {cluster.names[cluster.nodes.index(node)]} route add blackhole {near_address(node)}")
    yield
    cluster.heal()


@contextmanager
def cut_from_all(cluster, node):
    with cut_from_nodes(cluster, node), cut_from_agent(cluster, node):
        yield
