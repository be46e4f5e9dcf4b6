"""A new node joins a cluster that holds a million locks. Clients must hardly notice, not even those of the new node."""

import os
import threading
import time

import pytest
from lib.nodes import Cluster, Node
from lib.processes import free_port
from lib.resp import encode

LOCKS = 1_000_000
BATCH = 10_000
# Time between two requests of the client whose latency counts.
PAUSE_S = 0.002


def take_locks(connection):
    for first in range(0, LOCKS, BATCH):
        requests = (encode("SET", f"lock:{number}", "owner", "NX", "PX", 3_600_000)
                    for number in range(first, first + BATCH))
        connection.pour(b"".join(requests), len(b"+OK\r\n") * BATCH)


class Client(threading.Thread):
    """Takes and releases a lock until `is_done`, and notes how long each request takes. `ask` sends a request."""

    def __init__(self, ask):
        super().__init__(daemon=True)
        self.ask, self.is_done, self.seconds, self.error = ask, False, [], None

    def run(self):
        try:
            while not self.is_done:
                for request in (("LOCK", "job", "one", "PX", 10_000), ("UNLOCK", "job", "one")):
                    start = time.monotonic()
                    self.ask(*request)
                    self.seconds.append(time.monotonic() - start)
                    time.sleep(PAUSE_S)
        except (OSError, RuntimeError) as error:
            self.error = error

    def finish(self):
        """Returns the median, the 99th percentile and the maximum in milliseconds."""
        self.is_done = True
        self.join()
        if self.error:
            raise self.error
        times = sorted(self.seconds)
        return [1000 * times[min(int(share * len(times)), len(times) - 1)] for share in (0.5, 0.99, 1)]


@pytest.mark.idle
def test_new_node():
    with Cluster() as cluster:
        leader = cluster.leader()
        take_locks(leader.connect(60))
        cluster.wait_for_followers()
        quiet = Client(leader.connect().ask)
        quiet.start()
        time.sleep(2)
        before = quiet.finish()

        node = Node(os.path.join(cluster.folder, "4"), "127.0.0.1", free_port())
        cluster.nodes.append(node)
        node.start(cluster.nodes)
        administrator = leader.connect_to_sentinel()
        client = Client(leader.connect().ask)
        newcomer = Client(lambda *request: node.connect(30).ask(*request))
        client.start()
        time.sleep(0.5)
        start = time.monotonic()
        assert administrator.ask("CLUSTER", "MEET", node.host, node.port) == b"OK"
        newcomer.start()
        while not votes(administrator, node):
            assert time.monotonic() < start + 60, "the new node does not get a vote"
            time.sleep(0.02)
        took = time.monotonic() - start
        time.sleep(0.5)
        meanwhile = client.finish()
        forwarded = newcomer.finish()
        assert node.connect().ask("DBSIZE") == LOCKS, "the new node forwards clients"
    for what, (median, p99, longest) in (("before", before), ("meanwhile", meanwhile), ("forwarded", forwarded)):
        print(f"  latency {what:9} {median:.1f} ms, p99 {p99:.1f} ms, at most {longest:.0f} ms")
    print(f"  the new node got {LOCKS} locks and its vote after {took:.1f} s")
    assert took < 10, "this takes too long"
    assert forwarded[2] < 2000, "the new node forwards no clients while it loads the locks"


def votes(administrator, node):
    """Whether the new node is a member with a vote."""
    lines = administrator.ask("CLUSTER", "NODES").decode().splitlines()
    return any(f":{node.port}@" in line and "learner" not in line for line in lines)
