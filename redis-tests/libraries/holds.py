"""The life of a hold, and what a library tells about it. Each scenario gets a `Stage`."""

import re
import signal
import time

from lib.resp import fields
from lib.waiting import LIMIT_S, wait_until
from libraries.contract import TTL_S


def shortest_hold_outlasts_the_release(stage):
    for count, mode in ((1, "exclusive"), (2, "exclusive"), (1, 1)):
        keys = [stage.key() for _ in range(count)]
        stage.driver.lock(*keys, mode=mode, least_s=900).held().release()
        assert all(800_000 < stage.ask("PTTL", key) <= 900_001 for key in keys)
        stage.driver.lock(*keys, mode=mode, wait_s=0).fails("busy")


def shortest_hold_ends_as_a_release(stage):
    for least_s in (0.001, 1):
        key = stage.key()
        stage.driver.lock(key, least_s=least_s).held().release()
        stage.take(key)
        (hold,) = map(fields, stage.ask("LOCKS", "HISTORY", "MATCH", key))
        assert hold["end"] == b"released" and hold["held-ms"] >= 1000 * least_s - 20, hold


def shortest_hold_does_not_take_a_lost_lock_again(stage):
    key = stage.key()
    task = stage.driver.lock(key, least_s=300).held()
    stage.ask("DEL", key)
    task.tell("release").expect("error", "lost", "deleted")
    assert stage.ask("EXISTS", key) == 0


def scheduled_job_runs_once(stage):
    key = stage.key()
    stage.driver.scoped(key, skips=True, least_s=300).held().release()
    stage.driver.scoped(key, skips=True, least_s=300).expect("skipped")


def longest_hold_shortens_the_lease(stage):
    key = stage.key()
    stage.driver.lock(key, most_s=10, least_s=20).fails("other")
    task = stage.driver.lock(key, most_s=2).held()
    assert stage.ask("PTTL", key) <= 2001
    stage.take(key)
    task.loses("longest_hold")


def longest_hold_ends_the_renewals(stage):
    key, most_s, asked_at = stage.key(), 11, time.monotonic()
    task = stage.driver.lock(key, ttl_s=9, most_s=most_s).held()
    held_at = time.monotonic()
    assert task.lost.wait(LIMIT_S) and asked_at + most_s - 1.2 < task.lost_at < held_at + most_s
    stage.take(key)
    (hold,) = map(fields, stage.ask("LOCKS", "HISTORY", "MATCH", key))
    assert hold["held-ms"] < 1000 * (most_s + 0.9), hold
    task.loses("longest_hold")


def longest_hold_lasts_as_long_after_a_wait(stage):
    """The grant comes near the end of the short BLOCK. The signal is due a tenth of the lease before the end."""
    key = stage.key()
    for wait_s in (0.1, 0.8):  # the first one also opens the connection for BLOCK
        stage.take(key)
        task = stage.enqueue(key, most_s=4)
        time.sleep(wait_s)
        released_at = time.monotonic()
        stage.ask("UNLOCK", key, "other")
        task.held().loses("longest_hold")
        assert task.lost_at - released_at > 3.5, f"lost after {task.lost_at - released_at:.2f} s"


def owner_ends_with_the_name_of_the_request(stage):
    key, inner_key, driver = stage.key(), stage.key(), stage.driver
    stage.take(key)
    outer = stage.enqueue(key, name="Checkout.pay")
    stage.ask("UNLOCK", key, "other")
    assert re.fullmatch(rf"\S+:{driver.process.pid}:\w+ Checkout\.pay", outer.held().owner), outer.owner
    assert stage.state(key)["owner"].decode() == outer.owner
    # The limit of 64 bytes falls inside a character.
    inner = driver.lock(inner_key, inside=outer, name="x" + 40 * "é").held()
    owner = stage.state(inner_key)["owner"].decode()
    assert re.fullmatch(rf"{re.escape(outer.owner)}~~\w+ xé{{31}}", owner), owner
    inner.release()
    outer.release()


def busy_error_names_the_holder_after_a_wait(stage):
    free, key, driver = stage.key(), stage.key(), stage.driver
    holder = driver.lock(key, name="restock").held()
    assert "held by" not in driver.lock(key, wait_s=0).fails("busy")
    pattern = re.compile(rf"{re.escape(key)} is held by {re.escape(holder.owner)}, for (\d+\.\d) s")
    # On a busy machine, the answer can come after the limit.
    found = wait_until("the error names the holder",
                       lambda: pattern.search(driver.lock(free, key, wait_s=1).fails("busy")))
    assert 0.9 <= float(found[1]) < 2 * LIMIT_S
    holder.release()


def scoped_call_releases_after_work_that_fails(stage):
    key = stage.key()
    stage.driver.scoped(key).held().release()
    stage.driver.scoped(key, wait_s=0).held().tell("fail").fails("other")
    assert stage.ask("EXISTS", key) == 0


def scoped_call_reports_a_loss(stage):
    key = stage.key()
    task = stage.driver.scoped(key).held()
    stage.ask("DEL", key)
    task.tell("release").expect("error", "lost", "deleted")


def guessed_deadlock_waits_for_the_release(stage):
    key, driver = stage.key(), stage.driver
    outer = getattr(driver, stage.library.guesses)(key).held()
    inner = driver.begin("guessed", key, 600_000, -1, outer.name)
    driver.wait_for_log(key)
    assert inner.is_quiet()
    outer.release()
    inner.held().release()


def guessed_deadlock_fails_at_its_limit_or_after_a_lease(stage):
    key, driver = stage.key(), stage.driver
    outer = getattr(driver, stage.library.guesses)(key).held()
    for ttl_ms, wait_ms in ((600_000, 1500), (1500, -1)):
        start = time.monotonic()
        driver.begin("guessed", key, ttl_ms, wait_ms, outer.name).fails("deadlock")
        assert time.monotonic() - start > 1.4
    outer.release()
    stage.take(key)


def lists_the_holders(stage):
    key, driver = stage.key(), stage.driver
    assert driver.holders(key) == []
    for count, mode in ((1, "exclusive"), (2, "shared")):
        tasks = [driver.lock(key, mode=mode).held() for _ in range(count)]
        time.sleep(0.1)
        holders = driver.holders(key)
        assert {(each.owner, each.token) for each in holders} == {(task.owner, task.token) for task in tasks}
        assert all(50 < each.held_ms < 100_000 and 500_000 < each.left_ms <= 600_000 for each in holders), holders
        for task in tasks:
            task.release()


def drain_renews_the_holds_and_refuses_requests(stage):
    key, driver = stage.key(), stage.start()
    holder = driver.lock(key, ttl_s=TTL_S).held()
    waiter = stage.enqueue(key, driver)
    drain = driver.begin("drain", 600_000)
    waiter.expect("error")
    driver.lock(stage.key()).expect("error")
    stage.wait_for_renewal(key)
    assert drain.is_quiet()
    holder.release()
    drain.expect("drained", "true")
    stage.take(key)


def drain_serves_requests_from_inside_a_hold(stage):
    order, stock, driver = stage.key(), stage.key(), stage.start()
    job = driver.lock(order).held()
    stage.take(stock)
    waiting, unrelated = stage.enqueue(stock, driver, inside=job), stage.enqueue(stock, driver)
    drain = driver.begin("drain", 600_000)
    unrelated.expect("error")
    stage.ask("UNLOCK", stock, "other")
    waiting.held().release()
    driver.lock(stage.key(), inside=job).held().release()
    assert drain.is_quiet()
    job.release()
    drain.expect("drained", "true")


def close_ends_a_wait_inside_a_hold(stage):
    key, driver = stage.key(), stage.start()
    stage.take(key)
    waiting = stage.enqueue(key, driver, inside=driver.lock(stage.key()).held())
    driver.begin("drain", 100).expect("drained", "false")
    waiting.expect("error")
    stage.wait_for_waiters(key, 0)


def release_after_the_end_of_the_client_reaches_the_server(stage):
    for command, answer in ((["close"], ["closed"]), (["drain", 100], ["drained", "false"])):
        key, driver = stage.key(), stage.start()
        task = driver.lock(key).held()
        driver.begin(*command).expect(*answer)
        assert stage.ask("LOCKCHECK", key, task.owner) == b"OK"
        assert (outcome := task.tell("release").line())[:3] in (["released"], ["error", "lost", "closed"]), outcome
        stage.take(key)


def prefix_applies_to_each_key(stage):
    key, another, driver = stage.key(), stage.key(), stage.start(DRIVER_PREFIX="shop:")
    task = driver.lock(key, another).held()
    assert stage.ask("EXISTS", f"shop:{key}", f"shop:{another}") == 2 and stage.ask("EXISTS", key, another) == 0
    assert [each.owner for each in driver.holders(key)] == [task.owner]
    leader = driver.begin("campaign", key, 600_000, "first")
    stage.wait_for_waiters(f"shop:{key}", 1)
    task.release()
    leader.held()
    driver.begin("observe", key).expect("leader", str(leader.token), "first")


def listener_and_log_tell_what_happens(stage):
    key, driver = stage.key(), stage.start(DRIVER_EVENTS="1")
    first = driver.lock(key).held()
    driver.event("granted", key)
    driver.lock(key, wait_s=0).fails("busy")
    driver.event("refused", key)
    second = stage.enqueue(key, driver, ttl_s=TTL_S)
    time.sleep(0.3)
    stage.ask("DEL", key)
    assert 250 < driver.event("granted", key) < 100_000
    assert not any(key in line for line in driver.log), driver.log
    first.tell("release").fails("lost")
    assert 250 < driver.event("lost", key, "deleted") < 100_000
    stage.ask("DEL", key)
    second.held().loses("deleted")
    driver.event("lost", key, "deleted")
    driver.wait_for_log(key, "deleted")
    third = driver.lock(key).held()
    driver.event("granted", key)
    time.sleep(0.3)
    third.release()
    assert 250 < driver.event("released", key) < 100_000


def frozen_process_learns_that_it_was_blocked(stage):
    key, driver = stage.key(), stage.start()
    task = driver.lock(key, ttl_s=TTL_S).held()
    driver.process.send_signal(signal.SIGSTOP)
    stage.take(key)
    driver.process.send_signal(signal.SIGCONT)
    task.loses("blocked")
    driver.wait_for_log(key, "blocked")


def first_waiter_gets_the_lock_with_the_release(stage):
    """Only a BLOCK is granted before the next command of the pipeline. It is short, so an attempt can miss it."""
    def is_granted_at_once():
        key = stage.key()
        stage.take(key)
        task = stage.enqueue(key)
        time.sleep(0.2)
        with stage.nodes[-1].connect(LIMIT_S) as other:
            _, exists = other.ask_all([("UNLOCK", key, "other"), ("EXISTS", key)])
        task.held().release()
        return exists

    wait_until("a hand-over needs no further request", is_granted_at_once, seconds=20)


def first_waiter_keeps_its_place_after_the_block(stage):
    key = stage.key()
    stage.take(key)
    first, second = stage.enqueue(key), stage.enqueue(key)
    time.sleep(3)
    stage.ask("UNLOCK", key, "other")
    first.held().release()
    second.held().release()


# These need no second driver, and work through each client of the user.
QUICK = [shortest_hold_outlasts_the_release, shortest_hold_does_not_take_a_lost_lock_again, scheduled_job_runs_once,
         scoped_call_releases_after_work_that_fails, scoped_call_reports_a_loss, lists_the_holders]
SHORT = [*QUICK, longest_hold_shortens_the_lease, guessed_deadlock_waits_for_the_release,
         drain_renews_the_holds_and_refuses_requests, listener_and_log_tell_what_happens,
         first_waiter_gets_the_lock_with_the_release, drain_serves_requests_from_inside_a_hold,
         owner_ends_with_the_name_of_the_request, busy_error_names_the_holder_after_a_wait]
ALL = [*SHORT, shortest_hold_ends_as_a_release, longest_hold_ends_the_renewals, prefix_applies_to_each_key,
       guessed_deadlock_fails_at_its_limit_or_after_a_lease, release_after_the_end_of_the_client_reaches_the_server,
       frozen_process_learns_that_it_was_blocked, first_waiter_keeps_its_place_after_the_block,
       longest_hold_lasts_as_long_after_a_wait, close_ends_a_wait_inside_a_hold]
