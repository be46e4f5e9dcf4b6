"""Starts the nodes of a test."""

import contextlib
from pathlib import Path

from lib.nodes import Cluster, Node
from lib.processes import free_port


class FiveNodes(Cluster):
    def make_nodes(self):
        return [Node(Path(self.folder, str(number)), "127.0.0.1", free_port()) for number in range(5)]


@contextlib.contextmanager
def started(*options, kind=Cluster, binaries=()):
    with kind(binaries, options) as cluster:
        cluster.wait_for_followers()
        yield cluster
