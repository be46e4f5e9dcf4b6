"""Real libraries keep their locks through work that takes five leases."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from lib import IS_SHORT
from lib.jvm import REDISSON
from lib.waiting import wait_until
from watchdog.workers import LEASE_S, SLACK_S, workers

REDISSONS = ["redisson-3.20.0", f"redisson-{REDISSON}"]


def turn_on(cluster):
    cluster.leader().ask("CONFIG", "SET", "lock-watchdog", "job:* 5m")


def lost_updates(slow, other, key, counter, fault=lambda: None):
    """Both workers increment a file under the lock. The first takes five leases, during which `fault` runs."""
    def increment():
        assert other.tell(key) == "locked"
        counter.write_text(str(int(counter.read_text()) + 1))
        other.tell("release")

    counter.write_text("0")
    assert slow.tell(key) == "locked"
    count = int(counter.read_text())
    waiter = threading.Thread(target=increment)
    waiter.start()

    time.sleep(2 * LEASE_S)
    fault()
    time.sleep(3 * LEASE_S)
    slow.process.send_signal(signal.SIGCONT)

    counter.write_text(str(count + 1))
    outcome = slow.tell("release")
    waiter.join()
    return 2 - int(counter.read_text()), outcome


@pytest.mark.parametrize("library", [pytest.param("redis-py", marks=pytest.mark.gate), *REDISSONS, "node-redlock",
                                     "redsync", "spring-lettuce", "spring-jedis"])
def test_slow_work_loses_no_update(cluster, library, tmp_path):
    def freeze():
        slow.process.send_signal(signal.SIGSTOP)

    def fail_over():
        cluster.lead(cluster.followers()[0]).close()

    def crash():
        leader = cluster.leader()
        leader.kill()
        leader.start(cluster.nodes)
        cluster.wait_for_followers()

    def all_faults():
        freeze()
        fail_over()
        crash()

    with workers(library, cluster) as (slow, other):
        assert lost_updates(slow, other, "job:1", tmp_path / "counter") == (1, "lost")

        turn_on(cluster)
        cluster.leader().ask("SET", "job:cached-page", "text", "EX", LEASE_S)
        cluster.leader().ask("SET", "pwreset:token", "user", "NX", "EX", LEASE_S)
        rounds = [("job:1", fault) for fault in ([all_faults] if IS_SHORT else [freeze, fail_over, crash])]
        rounds += [(key, all_faults) for key in ("job:fair", "job:write") if library in REDISSONS]
        for key, fault in rounds:
            assert lost_updates(slow, other, key, tmp_path / "counter", fault) == (0, "released"), (key, fault)
        assert cluster.leader().ask("EXISTS", "job:cached-page", "pwreset:token") == 0

        assert slow.tell("job:1") == "locked"
        slow.process.kill()
        killed_at = time.monotonic()
        assert other.tell("job:1") == "locked"
        assert time.monotonic() - killed_at < LEASE_S + 2 + SLACK_S


@pytest.mark.parametrize("library", REDISSONS)
def test_locks_outlast_a_shrinking_pool_and_nested_releases(cluster, library):
    def connections():
        return leader.ask("CLIENT", "LIST").count(b"name=worker-0")

    turn_on(cluster)
    leader = cluster.leader()
    with workers(library, cluster, 1) as (worker,):
        # While the replies are delayed, each request needs a connection of its own.
        leader.ask("CLIENT", "PAUSE", 1000, "WRITE")
        assert worker.tell("burst") == "locked"
        grown = connections()

        for line, answer in [("job:write", "locked")] * 2 + [("release", "released")] * 2:
            time.sleep(3 * LEASE_S)
            assert worker.tell(line) == answer
        assert leader.ask("EXISTS", "job:write") == 0

        wait_until("the pool closes idle connections", lambda: connections() < grown, pause_s=1)
        time.sleep(2)
        assert len(leader.ask("KEYS", "job:burst:*")) == 100


@pytest.mark.parametrize("library", REDISSONS)
def test_renewing_holder_is_known_again_after_a_failover(cluster, library):
    turn_on(cluster)
    with workers(library, cluster) as (renewing, other):
        assert renewing.tell("job:renewed") == "locked"
        cluster.lead(cluster.followers()[0]).close()
        time.sleep(3 * LEASE_S)
        assert cluster.leader().ask("EXISTS", "job:renewed") == 1, "the lock has outlived the failover"

        renewing.process.kill()
        killed_at = time.monotonic()
        assert other.tell("job:renewed") == "locked"
        assert time.monotonic() - killed_at < LEASE_S + 2 + SLACK_S


def test_fair_waiters_wake_after_their_wait_slots(cluster):
    def hold(worker):
        return worker.tell("job:short-slot"), worker.tell("release")

    turn_on(cluster)
    with ThreadPoolExecutor() as pool, workers(REDISSONS[0], cluster, 3) as (slow, *others):
        assert slow.tell("job:short-slot") == "locked"
        outcomes = pool.map(hold, others)
        time.sleep(8)
        assert slow.tell("release") == "released"
        assert list(outcomes) == [("locked", "released")] * 2
