"""The faults. Each is a context manager that takes the cluster and a node: its exit repairs the fault."""

import contextlib
import select
import socket
import threading
import time
from contextlib import contextmanager

from lib import releases
from lib.agent import Agent
from lib.nodes import Cluster, ip
from lib.processes import free_port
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


class Cutter:
    """A proxy that closes each connection after `next_budget()` bytes, within a request or a reply. It delays each
    piece by `delay_s`."""

    def __init__(self, port, next_budget, delay_s=0):
        self.delay_s, self.connections = delay_s, 0
        self.target, self.next_budget, self.cuts = ("127.0.0.1", port), next_budget, 0
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            threading.Thread(target=self._copy, args=[self.listener.accept()[0]], daemon=True).start()
            self.connections += 1

    def _copy(self, near):
        with contextlib.suppress(OSError), near, socket.create_connection(self.target) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            budget = self.next_budget()
            while budget:
                source = select.select([far, near], [], [])[0][0]
                if not (received := source.recv(min(budget, 4096))):
                    return
                time.sleep(self.delay_s)
                (near if source is far else far).sendall(received)
                budget -= len(received)
            self.cuts += 1
