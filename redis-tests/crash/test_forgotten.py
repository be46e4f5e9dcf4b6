"""Holds that their thread has forgotten, with real processes and the commands of Redisson.

In each test one thread loses track of its hold in a fault, and then goes on to lock and unlock. A job beside it has
reentered its own hold before the fault, and outlasts its lease in the same way. Only the first hold may be refused.
"""

import subprocess
import time
import urllib.request
import uuid

import pytest
from lib import BINARY, ROOT, releases
from lib.agent import Agent
from lib.nodes import Cluster
from lib.processes import free_port
from lib.resp import ErrorReply
from lib.server import Server
from lib.waiting import wait_until

ACQUIRE, RELEASE = ((ROOT / "benches" / name).read_text() for name in ("acquire.lua", "release.lua"))
THREAD = "8743c9c0-0795-4907-87fd-6c719a6b0001:1"
LEASE_MS = 4000
# Longer than each fault, also on a busy machine.
INNER_LEASE_MS = 120_000
DURABLE = ["--appendonly", "yes"]


def lock(key, lease_ms=LEASE_MS):
    return "EVAL", ACQUIRE, 1, key, lease_ms, THREAD


def order(server, key, lease_ms=INNER_LEASE_MS):
    """Returns whether the lock is still held afterwards."""
    latch = f"latch:{uuid.uuid4()}"
    with server.connect(timeout=30) as connection:
        assert connection.ask(*lock(key, lease_ms)) is None
        connection.ask("EVAL", RELEASE, 3, key, "channel", latch, 0, lease_ms, THREAD, "PUBLISH", 1000)
        return bool(connection.ask("EXISTS", key))


def is_refused(server, key):
    try:
        assert order(server, key, LEASE_MS), "the hold has ended without an error"
    except ErrorReply as error:
        assert str(error).startswith("ERR forgotten hold"), error
        return True
    return False


def begin_job(server):
    assert server.ask(*lock("job")) is None
    assert order(server, "job")


def is_alone(server):
    return b"connected_clients:1\r" in server.ask("INFO", "clients")


def assert_only_forgotten_hold_ends(server):
    wait_until("the forgotten hold is refused", lambda: is_refused(server, "stock"), pause_s=0.2)
    wait_until("it expires", lambda: not server.ask("EXISTS", "stock"))
    assert not order(server, "stock")
    assert order(server, "job")


@pytest.mark.gate
def test_forgotten_hold_ends_after_a_crash_and_the_server_says_so():
    http_port = free_port()
    with Server(*DURABLE, "--http-port", http_port) as server:
        begin_job(server)
        server.ask(*lock("stock"))
        server.kill()
        server.start()
        assert_only_forgotten_hold_ends(server)

        def tool(*words):
            return subprocess.check_output([BINARY, "locks", *words, "--url", f"redis://{server.address}"], text=True)

        wait_until("the log names the lock", lambda: 'Lock "stock" has expired as a forgotten hold' in server.log())
        assert "forgotten" in tool("stock", "--history", "--count", "50")
        assert "only reentries have kept it" in tool("job")
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{http_port}/metrics") as response:
            assert "holdfast_lock_holds_forgotten_total 1\n" in response.read().decode()


@pytest.mark.parametrize("options", [DURABLE, []], ids=["journal", "memory"])
def test_grant_that_has_waited_for_a_frozen_server_ends(options):
    with Server(*options) as server, server.connect(timeout=30) as connection:
        begin_job(server)
        server.stop()
        connection.send(*lock("stock"))
        time.sleep(3.5)
        server.resume()
        assert connection.reply() is None

        # The lease of an order at the end of the stall would count as the hold's own.
        time.sleep(1)
        assert_only_forgotten_hold_ends(server)


def test_grant_through_a_killed_agent_ends():
    with Server(*DURABLE) as server, Agent([server]) as agent:
        agent.wait_until_ready()
        begin_job(agent)
        with agent.connect() as connection:
            connection.ask(*lock("stock"))
            agent.kill()
            wait_until("the server has lost the agent", lambda: is_alone(server))
        assert_only_forgotten_hold_ends(server)


def assert_no_doubt(server):
    assert order(server, "job")
    time.sleep(2 * LEASE_MS / 1000 + 2)
    assert not is_refused(server, "job")


def test_agent_that_drains_puts_no_hold_in_doubt():
    with Server(*DURABLE) as server, Agent([server]) as agent:
        agent.wait_until_ready()
        with agent.connect() as connection:
            connection.ask(*lock("job", 2 * LEASE_MS))
            agent.terminate()
        wait_until("the server has lost the agent", lambda: is_alone(server))
        assert_no_doubt(server)


def test_short_restart_puts_no_hold_in_doubt():
    with Server(*DURABLE) as server:
        def restarts_quickly():
            server.ask("DEL", "job")
            server.ask(*lock("job", 2 * LEASE_MS))
            began = time.monotonic()
            server.terminate()
            server.start()
            return time.monotonic() - began < 1.8

        wait_until("a restart takes less than two seconds", restarts_quickly)
        assert_no_doubt(server)


def test_last_release_opens_a_journal_and_a_snapshot_with_all_hints():
    # First, because its build can take longer than the leases.
    last_release = releases.program()
    with Server(*DURABLE) as server:
        server.ask(*lock("stock"))
        server.ask("SET", "orders:1", THREAD, "NX", "PX", INNER_LEASE_MS)
        server.ask("SET", "orders:1", THREAD, "XX", "PX", INNER_LEASE_MS)
        server.kill()
        server.start()
        assert order(server, "stock")
        wait_until("the own lease has ended", lambda: b"reentered-ms" in server.ask("LOCKS", "GET", "stock"))
        assert is_refused(server, "stock")

        for compacts in False, True:
            if compacts:
                server.ask("BGREWRITEAOF")
                wait_until("the compaction ends", lambda: b"aof_rewrites:1" in (info := server.ask("INFO")) and
                           b"aof_rewrite_in_progress:0" in info)
            for server.binary in last_release, BINARY:
                server.terminate()
                server.start()
                assert server.ask("PTTL", "stock") > 50_000
                assert server.ask("GET", "orders:1") == THREAD.encode()
            assert compacts or is_refused(server, "stock")


def test_forgotten_hold_ends_after_a_failover_beside_a_node_of_the_last_release():
    with Cluster(binaries=[BINARY, BINARY, releases.program()]) as cluster:
        first, _, old = cluster.nodes
        cluster.lead(first).close()
        begin_job(first)
        first.ask(*lock("stock", 20_000))
        cluster.wait_for_followers()

        first.kill()
        first.start(cluster.nodes)

        # The doubt outlasts planned failovers to the other version and back.
        cluster.lead(old).close()
        with cluster.lead(first):
            assert order(first, "stock")
            assert_only_forgotten_hold_ends(first)
        cluster.wait_for_followers()
