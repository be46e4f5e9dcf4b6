"""Nodes that know each other by host names, while DNS lags. Each node runs in a mount namespace in which a file of the
test is the hosts file, and the only source of names."""

from pathlib import Path

import pytest
from lib.nodes import Cluster, Node
from lib.processes import free_port
from lib.waiting import wait_until

MOUNT = 'mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf && exec "$@"'
# Connections between local addresses come from this one, so the others find a node here without its name.
SOURCE = "127.0.0.1"


class NamedNode(Node):
    def __init__(self, folder, number, announces):
        super().__init__(f"{folder}/{number}", f"127.0.0.1{number}", free_port())
        self.name = f"node-{number}"
        self.announcement = ["--cluster-announce-ip", self.name] if announces else []
        self.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT, folder]

    @property
    def address(self):
        return f"{self.name}:{self.port}"

    def start(self, nodes):
        self.options = ["--bind", self.host, "--masterauth", "secret", *self.announcement]
        super().start(nodes)


class NamedCluster(Cluster):
    announces = False

    def make_nodes(self):
        Path(self.folder, "nsswitch.conf").write_text("hosts: files\n")
        self.nodes = [NamedNode(self.folder, number, self.announces) for number in (1, 2, 3)]
        self.update_dns()
        return self.nodes

    def update_dns(self):
        Path(self.folder, "hosts").write_text("".join(f"{node.host} {node.name}\n" for node in self.nodes))

    def move(self, node, host):
        node.kill()
        node.host = host
        node.start(self.nodes)
        self.wait_for_followers()

    def check_names(self):
        for node in self.nodes:
            lines = node.connect_to_sentinel().ask("CLUSTER", "NODES").decode().splitlines()
            found = sorted(line.split()[1].split("@")[0] for line in lines)
            assert found == [each.address for each in self.nodes], f"{node.name} knows {found}"

    def wait_until_clients_get(self, moved, host):
        """Waits until the other nodes send their clients to this host."""
        def is_known(node):
            others = node.connect_to_sentinel().ask("SENTINEL", "SENTINELS", "mymaster")
            return any(fields[3] == host.encode() for fields in others)

        wait_until(f"clients get {host}", lambda: all(is_known(node) for node in self.nodes if node is not moved))


class AnnouncingCluster(NamedCluster):
    """Each node announces its name, as in the files for Compose and Kubernetes."""

    announces = True


@pytest.mark.parametrize("kind", [NamedCluster, AnnouncingCluster])
def test_name_returns(kind):
    with kind() as cluster:
        cluster.wait_for_followers()
        moved = cluster.followers()[0]
        cluster.move(moved, SOURCE)
        cluster.wait_until_clients_get(moved, SOURCE)
        cluster.check_names()
        cluster.update_dns()
        cluster.wait_until_clients_get(moved, moved.name)


@pytest.mark.parametrize("kind", [NamedCluster, AnnouncingCluster])
def test_name_decides_replacement(kind):
    """The name never leads to the moved node before that loses its files. All others restart meanwhile."""
    with kind() as cluster:
        cluster.wait_for_followers()
        cluster.leader().connect().ask("SET", "lock", "a")
        moved = cluster.followers()[0]
        others = [node for node in cluster.nodes if node is not moved]
        cluster.move(moved, SOURCE)
        cluster.wait_until_clients_get(moved, SOURCE)
        for node in others:
            cluster.move(node, node.host)

        moved.kill()
        moved.lose_files()
        moved.host = "127.0.0.33"
        leader = cluster.leader()
        cluster.update_dns()
        moved.start(cluster.nodes)
        command = f"holdfast members add {moved.address}"
        wait_until("the node logs the command", lambda: command in moved.log())
        administrator = leader.connect_to_sentinel()
        administrator.ask("CLUSTER", "MEET", moved.name, moved.port)
        wait_until("the new node votes", lambda: b"learner" not in administrator.ask("CLUSTER", "NODES"))
        assert b"cluster_size:3" in administrator.ask("CLUSTER", "INFO"), "the lost node still votes"
        cluster.wait_for_followers()
        cluster.check_names()
        leader.kill()
        assert cluster.leader().connect().ask("GET", "lock") == b"a", "the cluster survives another loss"
