"""`clusters.py ETCD COMMAND...` starts three nodes of holdfast and of etcd, and gives their addresses to a command."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator

from lib.nodes import Cluster
from lib.processes import free_port, listens, running
from lib.releases import LEVEL
from lib.waiting import wait_until


@contextlib.contextmanager
def etcd_nodes(binary: str, folder: str) -> Iterator[list[str]]:
    peers = {free_port(): f"http://127.0.0.1:{free_port()}" for _ in range(3)}
    members = ",".join(f"{port}={peer}" for port, peer in peers.items())
    with contextlib.ExitStack() as nodes:
        for port, peer in peers.items():
            url = f"http://127.0.0.1:{port}"
            nodes.enter_context(running([
                binary, "--name", port, "--data-dir", f"{folder}/etcd-{port}", "--log-level", "error",
                "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls", peer, "--initial-cluster", members]))
        wait_until("etcd listens", lambda: all(map(listens, peers)))
        yield [f"127.0.0.1:{port}" for port in peers]


with Cluster() as cluster, etcd_nodes(sys.argv[1], cluster.folder) as etcd:
    cluster.wait_for_level(LEVEL)
    cluster.wait_for_followers()
    status = subprocess.call([*sys.argv[2:], "-holdfast", cluster.leader().address, "-etcd", ",".join(etcd)])
sys.exit(status)
