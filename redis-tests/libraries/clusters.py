"""Starts the nodes and the agent of a group."""

import contextlib
from pathlib import Path
from types import SimpleNamespace

from lib import BINARY
from lib.nodes import Cluster, Node
from lib.processes import free_port, listens, running
from lib.waiting import wait_until
from stage import urls


class FiveNodes(Cluster):
    def make_nodes(self):
        return [Node(Path(self.folder, str(number)), "127.0.0.1", free_port()) for number in range(5)]


@contextlib.contextmanager
def started(*options, kind=Cluster, binaries=()):
    """A cluster that has reached the feature level of QUEUE."""
    with kind(binaries, options) as cluster:
        request = ("LOCK", "probe", "probe", "PX", 1, "QUEUE", 1, "holdfast_queue:probe")
        wait_until("QUEUE works", lambda: cluster.leader().ask(*request))
        cluster.wait_for_followers()
        yield cluster


@contextlib.contextmanager
def agent_of(nodes):
    port = free_port()
    agent = SimpleNamespace(address=f"127.0.0.1:{port}")
    with (nodes[0].directory.parent / "agent.log").open("w") as log, running(
            [BINARY, "agent", "--listen", agent.address, "--url", urls(nodes)], stdout=log, stderr=log):
        wait_until("the agent listens", lambda: listens(port))
        yield agent
