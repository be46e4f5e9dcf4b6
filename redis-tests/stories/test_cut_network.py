"""A client holds a lock for as long as its connection lives (LOCK .. SESSION). Then the network fails, so the server
gets no sign that the connection has ended. A short failure must not release the lock. After a long one the server must
give it to the next client, although nobody closed the connection.
"""

import time

import pytest
from lib.network import isolate
from lib.waiting import wait_until
from stories.story import connect

TIMEOUT_S = 3


def cut(set_network, port, lease, seconds):
    """Returns whether the lock is still held after the network was cut for so long."""
    holder = connect(port, single_connection_client=True)
    assert holder.execute_command("LOCK", "report", "host-a", *lease), "the lock is free"
    set_network(up=False)
    time.sleep(seconds)
    set_network(up=True)
    watch = connect(port)
    held = watch.execute_command("LOCK", "report", "host-b", "PX", 1000) is None
    watch.delete("report")
    return held


@pytest.mark.gate
@pytest.mark.forked
def test_cut_network(story):
    network = isolate()
    with story.server("--lock-session-timeout", TIMEOUT_S) as server:
        wait_until("the server answers", lambda: connect(server.port).ping())
        story.check("a short failure of the network does not release the lock",
                    cut(network, server.port, ["SESSION"], 1), "1 s")
        long_s = TIMEOUT_S * 3
        story.check("a long one does", not cut(network, server.port, ["SESSION"], long_s), f"{long_s} s")
        story.check("a lock with a lease of its own is held until that ends",
                    cut(network, server.port, ["PX", 60_000], long_s), f"{long_s} s")
