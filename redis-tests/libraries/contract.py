"""What each library does while its servers are healthy. Each scenario gets a `Stage`."""

import queue
import random
import signal
import time

from lib.resp import fields
from lib.waiting import LIMIT_S, wait_until

# For scenarios that wait for a renewal, or for the end of a lease.
TTL_S = 6


def takes_and_hands_over(stage):
    key = stage.key()
    first = stage.driver.lock(key).held()
    assert stage.ask("LOCKCHECK", key, first.owner, "TOKEN", first.token) == b"OK"
    assert f":{stage.driver.process.pid}:" in first.owner
    second = stage.enqueue(key)
    assert second.is_quiet()
    first.release()
    assert second.held().token > first.token and second.owner != first.owner
    second.release()
    assert stage.ask("EXISTS", key) == 0


def hears_of_its_turn(stage):
    """A library that only repeats its requests, every five seconds, needs longer than the limit."""
    key, end = stage.key(), time.monotonic() + LIMIT_S
    for _ in range(15):
        stage.take(key)
        task = stage.enqueue(key)
        stage.ask("UNLOCK", key, "other")
        task.held().release()
    assert time.monotonic() < end


def gives_up_at_its_limit(stage):
    key = stage.key()
    holder = stage.driver.lock(key, wait_s=0).held()
    stage.driver.lock(key, wait_s=0).fails("busy")
    start = time.monotonic()
    stage.driver.lock(key, wait_s=2).fails("busy")
    assert time.monotonic() - start > 1.9
    # The place itself would last for 30 seconds.
    wait_until("the waiter has left the queue", lambda: stage.waiters(key) == 0, seconds=20)
    holder.release()
    stage.take(key)


def readers_share_and_a_writer_waits(stage):
    key = stage.key()
    readers = [stage.driver.lock(key, mode="shared").held() for _ in range(3)]
    writer, late_reader = stage.enqueue(key), stage.enqueue(key, mode="shared")
    for reader in readers:
        assert writer.is_quiet()
        reader.release()
    writer.held()
    assert late_reader.is_quiet()
    writer.release()
    late_reader.held().release()


def semaphore_admits_its_limit(stage):
    key = stage.key()
    first, second = (stage.driver.lock(key, mode=2).held() for _ in range(2))
    third = stage.enqueue(key, mode=2)
    assert third.is_quiet()
    first.release()
    third.held().release()
    second.release()


def takes_all_keys_or_none(stage):
    free, busy = stage.key(), stage.key()
    stage.take(busy)
    task = stage.driver.lock(free, busy)
    stage.wait_for_waiters(busy, 1)
    assert stage.ask("EXISTS", free) == 0
    stage.ask("UNLOCK", busy, "other")
    assert task.held().tokens == [stage.state(key)["token"] for key in (free, busy)]
    task.release()
    assert stage.ask("EXISTS", free, busy) == 0


def renews_each_kind_of_lock(stage):
    keys = [stage.key() for _ in range(4)]
    tasks = [stage.driver.lock(keys[0], ttl_s=TTL_S).held(), stage.driver.lock(keys[1], ttl_s=TTL_S, mode=1).held(),
             stage.driver.lock(*keys[2:], ttl_s=TTL_S).held()]
    time.sleep(TTL_S + 0.5)
    for task in tasks:
        task.release()


def signals_a_deleted_or_replaced_key(stage):
    changes = ["", "redis.call('RPUSH', KEYS[1], 'data')", "redis.call('LOCK', KEYS[1], ARGV[1], 'EX', 600)"]
    keys = [stage.key() for _ in changes]
    tasks = [stage.driver.lock(key, ttl_s=TTL_S).held() for key in keys]
    for key, task, change in zip(keys, tasks, changes, strict=True):
        stage.ask("EVAL", f"redis.call('DEL', KEYS[1]) {change}", 1, key, task.owner)
    assert tasks[0].lost.wait(LIMIT_S) and stage.ask("EXISTS", keys[0]) == 0
    for task in tasks:
        task.loses()


def release_reports_a_deleted_key(stage):
    for keys in ([stage.key()], [stage.key(), stage.key()]):
        task = stage.driver.lock(*keys).held()
        stage.ask("DEL", keys[-1])
        task.tell("release").fails("lost")
        assert stage.ask("EXISTS", *keys) == 0


def refuses_bad_requests(stage):
    data, key = stage.key(), stage.key()
    stage.ask("SET", data, "data")
    stage.driver.lock(data).fails("wrongtype")
    for task in (stage.driver.lock(key, ttl_s=0), stage.driver.lock(key, mode=0), stage.driver.lock(key, key)):
        task.fails("other")
    assert stage.ask("GET", data) == b"data"
    stage.driver.lock(key, wait_s=0).held().release()


def cancellation_at_the_grant_leaves_no_lock(stage):
    chance = random.Random(1)
    with stage.nodes[-1].connect(LIMIT_S) as other:
        for number in range(20 if stage.is_short else 200):
            key = stage.key()
            stage.take(key)
            task = stage.enqueue(key)
            if number == 0:
                task.tell("cancel").fails("cancelled")
                assert other.ask("UNLOCK", key, "other") == 1
            else:
                other.send("UNLOCK", key, "other")
                time.sleep(0.0001 * 2 ** chance.uniform(0, 8))
                outcome = task.tell("cancel").line()
                assert other.reply() == 1
                if outcome[0] == "held":
                    task.release()
                else:
                    assert outcome[:2] == ["error", "cancelled"], outcome
            stage.take(key)


def nested_request_for_a_held_key_fails(stage):
    key, another, shared = stage.key(), stage.key(), stage.key()
    outer = stage.driver.lock(key).held()
    inner = stage.driver.lock(shared, mode="shared", inside=outer).held()
    stage.driver.lock(another, key, inside=inner, wait_s=1).fails("deadlock")
    stage.driver.lock(shared, mode="shared", inside=inner).held().release()
    inner.release()
    outer.release()


def server_reports_a_nested_deadlock(stage):
    x, y = stage.key(), stage.key()
    has_x, has_y = stage.driver.lock(x).held(), stage.driver.lock(y).held()
    wants_y, wants_x = stage.enqueue(y, inside=has_x), stage.enqueue(x, inside=has_y)

    def cycles():
        return [{fields(wait)["holder"].decode() for wait in fields(cycle)["waits"]}
                for cycle in stage.ask("LOCKS", "DEADLOCKS")]

    wait_until("the server reports the cycle", lambda: {has_x.owner, has_y.owner} in cycles(), pause_s=0.2)
    wants_x.tell("cancel").fails("cancelled")
    has_y.release()
    wants_y.held().release()
    has_x.release()


def observer_follows_an_election(stage):
    key = stage.key()
    observer = stage.driver.begin("observe", key)
    observer.expect("leader", "0", "-")
    first = stage.driver.begin("campaign", key, 600_000, "http://a:80/x").held()
    observer.expect("leader", str(first.token), "http://a:80/x")
    second = stage.driver.begin("campaign", key, 600_000, "b")
    stage.wait_for_waiters(key, 1)
    first.release()
    sees_leader(observer, second.held(), "b")
    second.release()
    observer.expect("leader", "0", "-")


def sees_leader(observer, leader, name):
    """Between two leaders, an observer may see none."""
    if (seen := observer.expect("leader")) == ["0", "-"]:
        seen = observer.expect("leader")
    assert seen == [str(leader.token), name], seen


def tasks_get_one_key_in_order(stage):
    key = stage.key()
    stage.take(key)
    tasks = [stage.enqueue(key) for _ in range(50 if stage.is_short else 1000)]
    stage.driver.grants = queue.SimpleQueue()
    stage.ask("UNLOCK", key, "other")
    assert serve(stage.driver.grants, len(tasks)) == tasks, "another order than that of the requests"


def burst_of_tasks_gets_one_key(stage):
    key, count = stage.key(), 100 if stage.is_short else 1000
    stage.driver.grants = queue.SimpleQueue()
    for _ in range(count):
        stage.driver.lock(key)
    serve(stage.driver.grants, count)


def serve(grants, count):
    """Releases each holder of one key, and returns them in their order. Fails if two hold it at once."""
    holders = []
    for _ in range(count):
        holders.append(grants.get(timeout=LIMIT_S).held())
        time.sleep(0.001)
        assert grants.empty(), "two tasks hold the lock"
        holders[-1].release()
    tokens = [holder.token for holder in holders if holder.token]
    assert tokens == sorted(set(tokens)), "the tokens do not grow"
    return holders


def holds_and_waits_share_ten_connections(stage):
    """In steps, so that no limit depends on how fast a driver starts its threads."""
    driver, steps = stage.driver, []
    for _ in range(1 if stage.is_short else 50):
        keys = [stage.key() for _ in range(100)]
        holders = [task.held() for task in [driver.lock(key, ttl_s=60) for key in keys]]
        steps.append((keys, holders, [driver.lock(key) for key in keys]))
        stage.wait_for_waiters(keys[-1], 1)
    if not stage.is_short:
        stage.wait_for_renewal(keys[-1])
    for keys, holders, waiters in steps:
        # A search for the leader opens more for a moment.
        wait_until(lambda: f"at most ten connections are open: {driver.peer_ports()}",
                   lambda: 0 < len(driver.peer_ports()) <= 10, seconds=10)
        assert all(task.is_quiet() for task in holders + waiters), "a hold or a wait has ended"
        release_all(holders)
        release_all([task.held() for task in waiters])
        assert stage.ask("EXISTS", *keys) == 0


def release_all(tasks):
    for task in [task.tell("release") for task in tasks]:
        task.expect("released")


def killed_client_delays_others_for_one_lease(stage):
    _, _, _, successor = hand_over_from_victim(stage, signal.SIGKILL)
    successor.release()


def frozen_client_loses_its_lock_and_waits_again(stage):
    victim, holder, waiters, successor = hand_over_from_victim(stage, signal.SIGSTOP)
    victim.grants = queue.SimpleQueue()
    victim.process.send_signal(signal.SIGCONT)
    holder.loses()
    assert victim.grants.empty()
    successor.release()
    serve(victim.grants, len(waiters))


def hand_over_from_victim(stage, signal_number):
    """A process with a hold and many waits gets a signal. Another one waits behind all of them."""
    key, victim = stage.key(), stage.start()
    holder = victim.lock(key, ttl_s=TTL_S).held()
    waiters = [victim.lock(key) for _ in range(100)]
    stage.wait_for_waiters(key, len(waiters))
    successor = stage.enqueue(key)
    victim.process.send_signal(signal_number)
    assert successor.held().token > holder.token
    return victim, holder, waiters, successor


def finished_program_ends_without_closing(stage):
    key, driver = stage.key(), stage.start()
    stage.take(key)
    task = stage.enqueue(key, driver)
    stage.ask("UNLOCK", key, "other")
    task.held()
    driver.finish()


QUICK = [takes_and_hands_over, readers_share_and_a_writer_waits, semaphore_admits_its_limit, takes_all_keys_or_none,
         release_reports_a_deleted_key, refuses_bad_requests, nested_request_for_a_held_key_fails, hears_of_its_turn,
         cancellation_at_the_grant_leaves_no_lock, burst_of_tasks_gets_one_key, observer_follows_an_election]
# These also hold on a server without QUEUE.
SHORT = [*QUICK, gives_up_at_its_limit, signals_a_deleted_or_replaced_key, holds_and_waits_share_ten_connections,
         tasks_get_one_key_in_order, server_reports_a_nested_deadlock]
ALL = [*SHORT, renews_each_kind_of_lock, killed_client_delays_others_for_one_lease,
       frozen_client_loses_its_lock_and_waits_again, finished_program_ends_without_closing]
