"""The agent and the command line stay with their cluster, whatever answers at its addresses."""

import subprocess

import pytest
from lib import BINARY, releases
from lib.nodes import Node
from lib.processes import bound, free_port
from lib.waiting import wait_until


def urls(nodes):
    return ",".join(node.address for node in nodes)


def ids(node):
    return set(node.ask("HELLO", 2, "WITHIDS")[-1].split())


def start_lock(nodes, *command, binary=BINARY):
    words = bound(binary, "lock", "--url", urls(nodes), "job", "--", *command)
    return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


@pytest.fixture
def waiter(cluster):
    """`holdfast lock`, which waits for the lock `job` of the owner `a`."""
    assert cluster.leader().ask("LOCK", "job", "a", "PX", 600_000)
    with start_lock(cluster.nodes, "echo", "ran") as process:
        try:
            cluster.wait_for_blocked_clients(1)
            yield process
        finally:
            process.kill()


@pytest.mark.gate
def test_reinstalled_machine_is_refused_while_the_cluster_is_down(cluster, agent, waiter):
    for node in cluster.nodes:
        node.kill()
    reinstalled, *others = cluster.nodes
    reinstalled.lose_files()
    reinstalled.spawn()
    assert any("restart this command" in line for line in waiter.stderr)
    wait_until("the agent refuses it", lambda: "restart the agent" in agent.log())

    for node in others:
        node.start(cluster.nodes)
    assert agent.ask("UNLOCK", "job", "a") == 1
    assert waiter.communicate(timeout=60)[0] == "ran\n"
    assert b"cmdstat_lock" not in reinstalled.ask("INFO", "commandstats")


def test_new_cluster_at_the_same_addresses_is_accepted(cluster, agent, waiter):
    before = ids(cluster.leader())
    for node in cluster.nodes:
        node.kill()
        node.lose_files()
    for node in cluster.nodes:
        node.start(cluster.nodes)
    assert waiter.communicate(timeout=60)[0] == "ran\n"
    wait_until("the agent serves", lambda: agent.ask("LOCK", "job", "b", "PX", 1000))
    assert not before & ids(cluster.leader())


@pytest.mark.parametrize("is_last_release", [False, True])
def test_holder_follows_a_cluster_whose_members_are_all_replaced(cluster, is_last_release):
    before, old = ids(cluster.leader()), list(cluster.nodes)
    new = [Node(f"{cluster.folder}/new-{number}", "127.0.0.1", free_port()) for number in range(3)]
    cluster.nodes += new
    with start_lock(cluster.nodes, "cat", binary=releases.program() if is_last_release else BINARY) as holder:
        wait_until("the lock is held", lambda: cluster.leader().ask("EXISTS", "job"))
        for node in new:
            node.start(cluster.nodes)
        subprocess.run([BINARY, "members", "set", urls(new), "--url", urls(cluster.nodes)], check=True)
        for node in old:
            node.process.wait(60)
        assert "same cluster" not in holder.communicate(timeout=60)[1]
    assert (holder.returncode, cluster.leader().ask("EXISTS", "job")) == (0, 0)
    [permanent] = before & ids(cluster.leader())
    assert permanent.startswith(b"cluster:")
