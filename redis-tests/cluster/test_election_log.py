"""The log gives the term, the leader and the reason for each change of a role."""

import re

import pytest
from lib import ROOT
from lib.nodes import Cluster
from lib.waiting import wait_until


def wait_for_line(nodes, pattern):
    wait_until(f"a node logs '{pattern}'", lambda: any(re.search(pattern, node.log_file.read_text()) for node in nodes))


def test_each_fault_has_its_reason():
    with Cluster(options=["--loglevel", "verbose"]) as cluster:
        old = cluster.leader()
        new, third = cluster.followers()
        cluster.lead(new).close()
        leader = rf"\(term \d+, leader \w+ at {new.address}@\d+\)"
        wait_for_line([old], f"is a follower {leader} after an operator requested a failover")
        wait_for_line([new], f"is the leader {leader} after the leader began a planned failover")
        wait_for_line([old, third], rf"- This node grants its vote to node \w+ at {new.address}")

        new.stop()
        wait_for_line([old, third], "is the leader .* after the leader sent no heartbeat in time")
        new.resume()
        cluster.lead(new).close()
        cluster.wait_for_followers()

        new.kill()
        wait_for_line([old, third], "is the leader .* after the connection to the leader closed")

        last = cluster.leader()
        (third if last is old else old).stop()
        wait_for_line([last], r"# This node is a follower \(term \d+, no leader\) after this node lost its quorum")


@pytest.mark.gate
def test_manual_lists_each_reason():
    reasons = re.findall(r'Self::\w+ => "(.+)"', (ROOT / "src/storage/replication/core/events.rs").read_text())
    manual = (ROOT / "docs/operating/troubleshooting.md").read_text()
    assert reasons and [reason for reason in reasons if f"`{reason}`" not in manual] == []
