"""Starts the nodes of a test."""

import contextlib
from pathlib import Path

from lib.nodes import Cluster, Node
from lib.processes import free_port
from lib.waiting import wait_until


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
