"""Nodes that start from a copy of other nodes' files, or whose files are replaced."""

import contextlib
import shutil
import subprocess
from types import SimpleNamespace

import pytest
from lib import BINARY
from lib.nodes import Cluster
from lib.processes import free_port
from lib.waiting import wait_until

REFUSAL = "uses a copy of the files of node"


@pytest.fixture
def copies(cluster):
    """Three nodes on other ports, not yet started, with snapshots of the files of `cluster`."""
    assert cluster.leader().ask("LOCK", "job", "a", "PX", 600_000)
    cluster.wait_for_followers()
    with contextlib.ExitStack() as cleanup:
        copied = cleanup.push(Cluster())
        for original, copy in zip(cluster.nodes, copied.nodes, strict=True):
            original.stop()
            subprocess.run(["cp", "-a", "--sparse=always", f"{original.directory}/.", copy.directory], check=True)
            original.resume()
            copy.log_file.write_text("")
        cluster.wait_for_followers()
        yield copied


def wait_for_log(node, text):
    wait_until(f"{node.address} logs '{text}'", lambda: text in node.log_file.read_text())


def addresses(node):
    return {line.split()[1].split("@")[0] for line in node.manage("CLUSTER", "NODES").decode().splitlines()}


def has_own_members(cluster):
    return all(addresses(node) == {each.address for each in cluster.nodes} for node in cluster.nodes)


def status(cluster):
    command = [BINARY, "status", "--url", cluster.leader().address]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


@pytest.mark.gate
def test_copy_of_the_leader_stops_and_remembers_why(cluster, copies):
    original = cluster.leader()
    copy = copies.nodes[cluster.nodes.index(original)]
    copy.options = ["--cluster-announce-ip", copy.host]
    copy.start(cluster.nodes)
    assert copy.process.wait(60) == 1
    wait_until("the status names the copy", lambda: REFUSAL in status(cluster))

    original.terminate()
    copy.start(cluster.nodes)
    assert copy.process.wait(60) == 1
    assert copy.log_file.read_text().count("The files of this node are a copy") == 2
    original.start(cluster.nodes)
    cluster.wait_for_followers()
    assert has_own_members(cluster)


def test_former_copy_replaces_its_original_only_on_command(cluster, copies):
    original, copy = cluster.nodes[0], copies.nodes[0]
    copy.options = ["--cluster-rejoin", "yes"]
    copy.start(cluster.nodes)
    assert copy.process.wait(60) == 1
    original.kill()
    copy.port, cluster.nodes[0] = original.port, copy
    copy.start(cluster.nodes)
    wait_for_log(copy, "this node is no member yet")
    cluster.add(copy)
    assert cluster.lead(copy).ask("LOCK", "job", "b", "PX", 1000) is None


def test_copy_does_not_replace_an_original_that_hangs(cluster, copies):
    original = cluster.followers()[0]
    copy = copies.nodes[cluster.nodes.index(original)]
    original.stop()
    copy.start(cluster.nodes)
    wait_for_log(copy, "Lost the connection")
    original.resume()
    assert copy.process.wait(60) == 1
    assert has_own_members(cluster)


@pytest.mark.gate
def test_copy_of_a_whole_cluster_runs_separately(cluster, copies):
    # The first copy restarts before it has found the others, and while its original is down.
    first = copies.nodes[0]
    cluster.nodes[0].kill()
    first.start(copies.nodes)
    wait_for_log(first, "runs separately")
    wait_for_log(first, "has moved from")
    first.terminate()
    for copy in copies.nodes:
        copy.start(copies.nodes)
    cluster.nodes[0].start(cluster.nodes)
    wait_until("the copies have found each other", lambda: has_own_members(copies))
    wait_until("the copy takes a write", lambda: copies.leader().ask("SET", "drill", 1))
    wait_until("the copy has the lock", lambda: copies.leader().ask("EXISTS", "job"))
    wait_until("the addresses are saved", lambda: first.address in (first.directory / "nodes.conf").read_text())
    cluster.wait_for_followers()
    assert cluster.leader().ask("EXISTS", "drill") == 0
    assert has_own_members(cluster) and REFUSAL not in status(cluster)

    copy = copies.nodes[cluster.nodes.index(cluster.followers()[0])]
    with pytest.raises(RuntimeError, match="a copy of"):
        cluster.leader().manage("CLUSTER", "MEET", copy.host, copy.port)


def test_node_at_its_stored_address_finds_its_members_with_any_list(cluster, copies):
    cluster.nodes[0].terminate()
    cluster.nodes[0].start(copies.nodes)
    cluster.wait_for_followers()
    assert "runs separately" not in cluster.nodes[0].log_file.read_text()


@pytest.mark.gate
def test_nodes_change_their_ports_one_at_a_time(cluster):
    """Each node gets the final list, as when `port` changes and the list has only hosts."""
    assert cluster.leader().ask("LOCK", "job", "a", "PX", 600_000)
    cluster.wait_for_followers()
    ports = [free_port() for _ in cluster.nodes]
    final = [SimpleNamespace(address=f"127.0.0.1:{port}") for port in ports]

    for node, port in zip(cluster.nodes, ports, strict=True):
        node.terminate()
        node.port = port
        node.start(final)
        cluster.wait_for_followers()
        wait_until("all nodes know the new port", lambda: has_own_members(cluster))
        assert "runs separately" not in node.log_file.read_text()
    assert cluster.leader().ask("LOCK", "job", "b", "PX", 1000) is None


def test_node_that_moves_with_the_final_list_names_the_remedy(cluster, copies):
    moved = copies.nodes[0]
    cluster.nodes[0].terminate()
    shutil.rmtree(moved.directory)
    shutil.copytree(cluster.nodes[0].directory, moved.directory)
    cluster.nodes[0] = moved
    moved.start(copies.nodes)
    wait_for_log(moved, "add the current address of another member to its `cluster-nodes`")

    moved.terminate()
    moved.start([*copies.nodes, cluster.nodes[1]])
    cluster.wait_for_followers()


@pytest.mark.gate
def test_waiting_node_stops_when_a_late_volume_hides_its_file():
    with contextlib.ExitStack() as cleanup:
        nodes = cleanup.push(Cluster()).nodes
        nodes[0].start(nodes)
        wait_for_log(nodes[0], "Waiting for the cluster")
        # Until then, the node may still be writing its file.
        wait_for_log(nodes[0], "Ready to accept connections")
        file = nodes[0].directory / "nodes.conf"
        file.write_text("node 7\n")
        assert nodes[0].process.wait(60) == 1
        assert "mounted late" in nodes[0].log() and file.read_text() == "node 7\n"
