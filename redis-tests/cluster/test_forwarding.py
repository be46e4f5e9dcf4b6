"""Any client can use any node."""

import time

import pytest
from lib.nodes import Cluster
from lib.waiting import wait_until


def refusal(node):
    """The error that a node without a majority gives for a write."""
    try:
        reply = node.ask("SET", "alone", 1)
    except RuntimeError as error:
        assert "no leader" in str(error), error
        return str(error)
    raise AssertionError(f"a node without a majority replied {reply}")


@pytest.mark.gate
def test_follower_serves_as_if_it_were_the_only_server():
    with Cluster() as cluster:
        cluster.wait_for_followers()
        leader, (follower, other) = cluster.leader(), cluster.followers()
        here, there = follower.connect(), other.connect()

        there.ask("SET", "a", 1)
        peers = [line for line in leader.connect().ask("INFO", "replication").splitlines() if b"cluster_peer" in line]
        assert [b",state=online," in peer for peer in peers] == [True, True], peers

        role, _, port, state, _ = here.ask("ROLE")
        assert [role, int(port), state] == [b"slave", leader.port, b"connected"], "ROLE is that of the node"
        info = dict(line.split(b":", 1) for line in here.ask("INFO", "replication").splitlines() if b":" in line)
        assert info[b"role"] == b"slave" and info[b"master_port"] == str(leader.port).encode(), info
        assert info[b"connected_slaves"] == b"0", info
        hello = here.ask("HELLO", 2)
        assert hello[hello.index(b"role") + 1] == b"replica", hello

        here.ask("MULTI")
        here.ask("SET", "a", 1)
        here.ask("INCR", "a")
        assert here.ask("EXEC") == [b"OK", 2], "a transaction runs"

        assert here.ask("LOCK", "job", "one", "PX", 30_000) > 0
        there.socket.sendall(b"LOCK job two PX 30000 BLOCK 3000\r\n")
        time.sleep(0.1)
        assert here.ask("UNLOCK", "job", "one") == 1
        assert there.reply() > 0, "a blocked client gets the lock"

        here.ask("SUBSCRIBE", "news")
        assert there.ask("PUBLISH", "news", "x" * 1_000_000) == 1
        assert here.reply() == [b"message", b"news", b"x" * 1_000_000], "a message of 1 MB arrives"

        administrator = leader.connect()
        administrator.ask("CONFIG", "SET", "maxclients", 1)
        for _ in range(20):
            try:
                raise AssertionError(f"one client too many got {follower.connect().ask('PING')}")
            except RuntimeError as error:
                assert "max number of clients" in str(error), error
        administrator.ask("CONFIG", "SET", "maxclients", 1000)

        address = "{}:{}".format(*there.socket.getsockname())
        assert f"addr={address} laddr={other.address} ".encode() in there.ask("CLIENT", "LIST"), "the client's address"

        there.socket.sendall(b"PING\r\n")
        there.socket.shutdown(1)
        assert there.reply() == b"PONG", "a half-closed client gets its reply"

        leader.stop()
        start = time.monotonic()
        assert here.socket.recv(1) == b"", "subscriptions close when the leader's machine vanishes"
        print(f"  a subscription closed after {1000 * (time.monotonic() - start):.0f} ms")
        leader.resume()
        cluster.wait_for_followers()

        old = cluster.leader()
        survivors = [node for node in cluster.nodes if node is not old]
        for node in survivors:
            node.stop()
        wait_until("the leader steps down", lambda: b"no-leader" in old.manage("INFO", "nodes"))
        # For a moment after that, it still closes the connections of its leadership.
        wait_until("the node refuses requests", lambda: refusal(old))
        quiet, start = old.connect(), time.monotonic()
        print(f"  without a majority: {refusal(old)} after {1000 * (time.monotonic() - start):.0f} ms")
        for node in survivors:
            node.resume()
        cluster.wait_for_followers()
        assert quiet.ask("PING") == b"PONG", "a client that sent nothing waited"
