"""A request that has had no reply for `--connection-timeout` ends, although the server still answers the agent."""

import time

import pytest
from cluster.clocks import build
from lib.agent import Agent, error_of
from lib.server import Server
from lib.waiting import wait_until

OWNER = "8743c9c0-0795-4907-87fd-6c719a6b4586:1"
TAKE = "redis.call('hincrby', KEYS[1], ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])"
LEASE_MS = 300_000
REQUESTS = {"string": ("SET", "lock", "a", "NX", "PX", LEASE_MS),
            "redisson": ("EVAL", TAKE, 1, "lock", LEASE_MS, OWNER)}


@pytest.mark.parametrize("request_timeout", [2.5, 115])
@pytest.mark.parametrize("kind", REQUESTS)
def test_grant_behind_a_hanging_disk_becomes_an_error(tmp_path, kind, request_timeout):
    hangs = tmp_path / "hangs"
    server = Server("--appendonly", "yes")
    server.environment = {"LD_PRELOAD": str(build(tmp_path, "hung_disk")), "HUNG_DISK": str(hangs)}
    with (server, Agent([server], "--request-timeout", request_timeout) as agent, agent.connect() as holder,
          agent.connect() as waiter):
        assert holder.ask("PING") == waiter.ask("PING")
        waiter.send("BLPOP", "list", 0)
        wait_until("the client waits", lambda: b"blocked_clients:1" in server.ask("INFO", "clients"))

        hangs.touch()
        start = time.monotonic()
        try:
            assert "The request may have run" in error_of(holder.ask, *REQUESTS[kind])
            assert 10 <= time.monotonic() - start < 20
            with pytest.raises(ConnectionError):
                holder.reply()
        finally:
            hangs.unlink()

        assert LEASE_MS / 2 < server.ask("PTTL", "lock") <= LEASE_MS
        assert server.ask("RPUSH", "list", "a") and waiter.reply() == [b"list", b"a"]
        assert agent.closed() == {"no_leader": 1}


def test_client_that_reads_slowly_gets_all_replies(server):
    value = b"x" * 500_000
    server.ask("SET", "large", value)
    with Agent([server], "--connection-timeout", 3) as agent, agent.connect() as connection:
        for _ in range(60):
            connection.send("GET", "large")
        time.sleep(7)
        assert all(connection.reply() == value for _ in range(60))
