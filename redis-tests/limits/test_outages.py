"""A million keys through an outage: locks get time to renew, and data that have expired meanwhile are never served."""

import time

import pytest
from crash.test_stalls import Stalling
from lib.nodes import Cluster
from lib.server import Server
from lib.waiting import wait_until

COUNT, BATCH = 1_000_000, 10_000
FILL = "for n = ARGV[2], ARGV[2] + ARGV[3] - 1 do redis.call('set', ARGV[1] .. n, 'owner', 'NX', 'PX', ARGV[4]) end"
# Longer than it takes to write the keys.
TTL_S = 40


def fill(server, prefix):
    """Returns when the last key expires."""
    with server.connect() as connection:
        for first in range(0, COUNT, BATCH):
            connection.ask("EVAL", FILL, 0, prefix, first, BATCH, TTL_S * 1000)
        assert connection.ask("SET", "lock:own", "me", "NX", "PX", TTL_S * 1000) == b"OK"
        assert connection.ask("DBSIZE") == COUNT + 1
    return time.monotonic() + TTL_S


def renew(connection):
    """Returns the duration in milliseconds."""
    start = time.monotonic()
    assert connection.ask("SET", "lock:own", "me", "IFEQ", "me", "PX", TTL_S * 1000) == b"OK"
    return (time.monotonic() - start) * 1000


@pytest.fixture(params=["server", "cluster"])
def restart(request):
    """Writes the keys, lets them expire without a server, and returns the next leader."""
    with Server("--appendonly", "yes") if request.param == "server" else Cluster() as setup:
        def after_outage(prefix):
            is_single = isinstance(setup, Server)
            end = fill(setup if is_single else setup.leader(), prefix)
            for node in [setup] if is_single else setup.nodes:
                node.kill()
            time.sleep(end + 1 - time.monotonic())

            if is_single:
                return setup.start()
            for node in setup.nodes:
                node.start(setup.nodes)
            return setup.leader()

        yield after_outage


def test_expired_keys_are_not_served_while_they_are_removed(restart):
    with restart("code:").connect() as connection:
        times_ms = [renew(connection)]
        assert connection.ask("MGET", *(f"code:{n}" for n in range(0, COUNT, 997))) == [None] * 1004

        def are_removed():
            times_ms.append(renew(connection))
            return connection.ask("DBSIZE") == 1

        wait_until("the keys are removed", are_removed, pause_s=0.01)
    times_ms.sort()
    print(f"{len(times_ms)} renewals: median {times_ms[len(times_ms) // 2]:.1f} ms, longest {times_ms[-1]:.1f} ms")


def test_each_lock_gets_its_lease_back(restart):
    with restart("lock:").connect() as connection:
        print(f"the first renewal took {renew(connection):.1f} ms")
        assert connection.ask("EXISTS", *(f"lock:{n}" for n in range(0, COUNT, 997))) == 1004


@pytest.mark.idle
@pytest.mark.parametrize(("prefix", "kept"), [("lock:", 1004), ("code:", 0)])
def test_first_reply_follows_a_hang_of_the_disk_within_two_seconds(tmp_path, prefix, kept):
    with Stalling(tmp_path) as server, server.connect(timeout=2 * TTL_S) as connection:
        end = fill(server, prefix)
        with server.stalled("disk"):
            connection.send("SET", "other", "a")
            time.sleep(end + 1 - time.monotonic())

        start = time.monotonic()
        assert connection.reply() == b"OK"
        first_s = time.monotonic() - start
        print(f"the first reply took {first_s:.2f} s, and a renewal then {renew(connection):.0f} ms")
        assert first_s < 2
        assert connection.ask("EXISTS", *(f"{prefix}{n}" for n in range(0, COUNT, 997))) == kept
