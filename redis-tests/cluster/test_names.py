"""Nodes that know each other by host names, while DNS lags. Each node runs in a mount namespace in which a file of the
test is the hosts file, and the only source of names."""

import subprocess
from pathlib import Path

import pytest
from lib import BINARY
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


class OnePortCluster(NamedCluster):
    """Only the hosts differ, so an outdated name can lead to another member."""

    def make_nodes(self):
        for node in super().make_nodes():
            node.port = self.nodes[0].port
        return self.nodes


def members(node):
    return dict(line.split()[:2] for line in node.manage("CLUSTER", "NODES").decode().splitlines())


def test_members_keep_their_names_when_they_get_each_others_addresses():
    with OnePortCluster() as cluster:
        cluster.wait_for_followers()
        before = members(cluster.leader())
        hosts = [node.host for node in cluster.nodes]
        for node in cluster.nodes:
            node.kill()
        for node, host in zip(cluster.nodes, hosts[1:] + hosts[:1], strict=True):
            node.host = host
            node.start(cluster.nodes)
        cluster.wait_for_followers()
        assert [members(node) for node in cluster.nodes] == [before] * 3

        cluster.update_dns()
        for node in cluster.nodes:
            cluster.wait_until_clients_get(node, node.name)
        assert [members(node) for node in cluster.nodes] == [before] * 3
        cluster.lead(cluster.followers()[0]).close()


def test_outdated_name_of_a_lost_member_does_not_add_another_member_again():
    with OnePortCluster() as cluster:
        cluster.wait_for_followers()
        before = members(cluster.leader())
        lost, other = cluster.followers()
        lost.kill()
        lost.host = other.host
        cluster.update_dns()
        with pytest.raises(RuntimeError, match="when DNS is up to date"):
            cluster.leader().manage("CLUSTER", "MEET", lost.name, lost.port)
        assert members(cluster.leader()) == before


class SingleNode(Cluster):
    def make_nodes(self):
        first, *self.spare = super().make_nodes()
        return [first]


def test_cluster_that_began_at_the_loopback_address_grows():
    with SingleNode() as cluster:
        assert cluster.leader().ask("SET", "lock", "a")
        cluster.nodes[0].terminate()
        cluster.nodes += cluster.spare
        for node in cluster.nodes:
            node.host = "127.0.0.11"
            node.options = ["--masterauth", "secret"]
        for node in cluster.nodes:
            node.start(cluster.nodes)

        listed = [node.address for node in cluster.nodes]
        command = [BINARY, "members", "set", ",".join(listed), "--url", cluster.leader().address, "--timeout", "60"]
        subprocess.run(command, check=True)
        assert {address.split("@")[0] for address in members(cluster.nodes[0]).values()} == set(listed)
        assert cluster.lead(cluster.nodes[2]).ask("GET", "lock") == b"a"
