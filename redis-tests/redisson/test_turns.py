"""Turns on a hot lock harm nobody, whatever happens to the JVM whose turn it is, or to the leader.

Without turns, a release wakes each JVM, so the lock is idle only for the round trips of a handover while a running JVM
has a waiter. Turns may add `TURN_S` to that. Leases last half an hour, so a waiter that misses a message hangs.

Which JVM wins a race is chance, so a test repeats its sale until the counters show what it wants to see. Each sale
must keep the limits, and prints its longest idle time. With HOLDFAST_BIN of a server without turns, `-s` shows the
figures to compare, before each test fails for the lack of turns.
"""

import contextlib
import os
import time

import pytest
from lib import IS_SHORT, releases
from lib.agent import PATIENT, Agent
from lib.jvm import OLD_REDISSON, REDISSON
from lib.nodes import Cluster
from lib.server import Server
from lib.waiting import wait_until
from redisson.sale import Jvm, Sale, compile_buyers

CHECKS_SPEED = os.environ.get("CHECK_SPEED") != "no"
TURN_S = 0.02
# After delays that were in vain, readers get none for this time.
READER_REST_S = 5
# For the round trips of a handover, and for stalls of the machine.
HANDOVER_S = 0.5 if CHECKS_SPEED else 5
DEFAULT_POOL, WAITERS, SALES_MAX = 64, 8, 10
ORDERS = 100 if IS_SHORT else 400
SHORT_LEASE_S = 3


class Shop:
    """Three JVMs, and the sales of one test. The first JVM is the victim of a fault."""

    def __init__(self, stack, command, jvms, folder):
        self.stack, self.command, self.jvms, self.folder = stack, command, list(jvms), folder

    def connect(self, entrance, pool=DEFAULT_POOL):
        self.entrance = entrance
        for jvm in self.jvms:
            jvm.tell("connect", entrance.address, pool)
            self.stack.callback(jvm.tell, "disconnect")

    def start_server(self, pool=DEFAULT_POOL):
        self.connect(self.stack.enter_context(Server()), pool)

    def start_cluster(self):
        cluster = self.stack.enter_context(Cluster())
        cluster.wait_for_level(releases.LEVEL)
        agent = self.stack.enter_context(Agent(cluster.nodes, *PATIENT))
        agent.wait_until_ready()
        self.connect(agent)
        return cluster, agent

    def new_victim(self):
        """A JVM that may be killed."""
        self.jvms[0] = self.stack.enter_context(Jvm(self.command))
        self.jvms[0].tell("connect", self.entrance.address, DEFAULT_POOL)
        return self.jvms[0]

    def sale(self, kind="plain", leader=None):
        return self.stack.enter_context(Sale(self.jvms, leader or self.entrance, self.folder, kind))


def both_versions(*marks_of_newest):
    versions = [pytest.param(REDISSON, marks=marks_of_newest), OLD_REDISSON]
    return pytest.mark.parametrize("warm_jvms", versions, indirect=True, scope="module")


@pytest.fixture(scope="module")
def warm_jvms(request, tmp_path_factory):
    """Their first requests are slow, because they load classes."""
    folder = tmp_path_factory.mktemp("buyers")
    command = compile_buyers(request.param, folder)
    with contextlib.ExitStack() as lasting:
        jvms = [lasting.enter_context(Jvm(command)) for _ in range(3)]
        with contextlib.ExitStack() as stack:
            shop = Shop(stack, command, jvms, folder)
            shop.start_server()
            sell(shop.sale(), jvms, WAITERS)
        yield command, jvms


@pytest.fixture
def shop(warm_jvms, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Shop(stack, *warm_jvms, tmp_path)


def sell(sale, jvms, threads):
    for jvm in jvms:
        jvm.tell("repeat", threads)
    sale.wait_for_orders(ORDERS)
    for jvm in jvms:
        jvm.finish()


def queue_up(jvms, way):
    """The last JVM holds the lock, and the waiters of the first one have waited longest. With the way `once`, no
    newcomer can hide a missing message. With `repeat`, attempts of newcomers wait during each turn."""
    jvms[-1].tell("hold")
    for jvm in jvms:
        jvm.queue_up(way, WAITERS)


def finish(sale, jvms, way):
    if way == "repeat":
        sale.wait_for_orders(ORDERS)
    for jvm in jvms:
        jvm.finish()


def check_idle_times(sale, without_turns_s=0):
    """Returns the longest one."""
    longest = max(sale.idle_times())
    print(f"  {len(sale.holds())} orders, idle for at most {longest * 1000:.0f} ms", flush=True)
    assert longest <= without_turns_s + HANDOVER_S + TURN_S
    return longest


def repeat_until(what, sell_once):
    assert any(sell_once() for _ in range(SALES_MAX)), f"in {SALES_MAX} sales, it has not happened that {what}"


@both_versions(pytest.mark.gate)
@pytest.mark.parametrize(("way", "kind"), [("once", "plain"), ("repeat", "plain"), ("repeat", "fenced")])
def test_paused_jvm_delays_the_others_for_one_turn(shop, way, kind):
    """The limit of each sale leaves room for a stall, but the best one shows the length of a turn."""
    def sell_once():
        sale, (victim, *others) = shop.sale(kind), shop.jvms
        queue_up(shop.jvms, way)
        with victim.paused():
            others[-1].tell("release")
            finish(sale, others, way)
            longest, missed, orders = check_idle_times(sale), sale.missed_turns(), len(sale.holds())

        victim.finish()
        assert len(sale.holds()) >= orders + WAITERS
        is_cheap = longest < 2 * TURN_S and missed < max(orders / 10, 5)
        return missed and (is_cheap or not CHECKS_SPEED)

    shop.start_server()
    repeat_until("the paused JVM misses a few short turns", sell_once)


@both_versions()
@pytest.mark.parametrize("way", ["once", "repeat"])
def test_jvm_that_is_killed_in_its_turn_delays_the_others_for_one_turn(shop, way):
    """It is paused first, so that it cannot use its turn."""
    def sell_once():
        victim, others, sale = shop.new_victim(), shop.jvms[1:], shop.sale()
        queue_up(shop.jvms, way)
        with victim.paused():
            others[-1].tell("release")
            sale.wait_for_first_turn(2 * WAITERS)
            is_in_turn = sale.turns() and not sale.missed_turns()
            victim.kill()

        finish(sale, others, way)
        check_idle_times(sale)
        return is_in_turn

    shop.start_server()
    repeat_until("the JVM is killed in its turn", sell_once)


@both_versions()
def test_holder_that_is_killed_after_its_turn_keeps_the_lock_only_for_its_lease(shop):
    """The others were not woken for that turn, so they only know the much longer lease of an earlier holder."""
    def sell_once():
        victim, others, sale = shop.new_victim(), shop.jvms[1:], shop.sale()
        others[-1].tell("hold")
        victim.queue_up("keep", SHORT_LEASE_S * 1000)
        for jvm in others:
            jvm.queue_up("once", WAITERS)
        others[-1].tell("release")
        wait_until("the victim has the lock", lambda: victim.tell("kept"))
        turns, waiters = sale.turns(), sum(jvm.tell("running") for jvm in others)
        victim.kill()

        finish(sale, others, "once")
        check_idle_times(sale, SHORT_LEASE_S)
        assert len(sale.holds()) == 1 + 2 * WAITERS
        return turns and waiters

    shop.start_server()
    repeat_until("the victim dies with the lock, during turns, and before other waiters", sell_once)


@both_versions(pytest.mark.gate)
@pytest.mark.parametrize("interrupted", [WAITERS // 2, WAITERS], ids=["some", "all"])
def test_interrupted_waiters_delay_the_others_for_one_turn(shop, interrupted):
    """They have waited longest, and tell the server nothing unless the last one of their JVM has gone."""
    def sell_once():
        sale, victim = shop.sale(), shop.jvms[0]
        queue_up(shop.jvms, "once")
        victim.tell("interrupt", interrupted)
        wait_until("the waiters have gone", lambda: victim.tell("running") == WAITERS - interrupted)
        shop.jvms[-1].tell("release")

        finish(sale, shop.jvms, "once")
        check_idle_times(sale)
        assert len(sale.holds()) == 1 + 3 * WAITERS - interrupted
        return sale.turns()

    shop.start_server()
    repeat_until("turns are given", sell_once)


@both_versions()
def test_only_an_interrupted_request_orphans_the_lock_and_only_for_its_lease(shop):
    """Redisson forgets a request if its thread is interrupted, so on any server it can take the lock for nobody."""
    def sell_once():
        sale, (victim, *others) = shop.sale(), shop.jvms
        victim.tell("impatient", SHORT_LEASE_S * 1000, WAITERS)
        sell(sale, others, 2 * WAITERS)
        idle_times = sale.idle_times()
        victim.finish()

        # One orphan can follow another, without an order in between.
        leases = [round(each / SHORT_LEASE_S) for each in idle_times]
        abandoned = victim.tell("abandoned")
        print(f"  {abandoned} interrupted requests, {sum(leases)} orphaned holds", flush=True)
        assert sum(leases) <= abandoned
        for each, count in zip(idle_times, leases, strict=True):
            assert each <= count * SHORT_LEASE_S + (count + 1) * (HANDOVER_S + TURN_S)
        assert len(sale.holds()) > ORDERS
        return sale.turns() and abandoned

    shop.start_server()
    repeat_until("a request is interrupted while turns are given", sell_once)


@both_versions(pytest.mark.gate)
def test_try_lock_without_a_wait_returns_within_one_turn(shop):
    """Its attempts wait longest in the turns of a paused JVM. They subscribe to nothing, so they get no turn."""
    def sell_once():
        sale, (victim, *others) = shop.sale(), shop.jvms
        queue_up(shop.jvms, "repeat")
        with victim.paused():
            for jvm in others:
                jvm.tell("try", 2)
            others[-1].tell("release")
            finish(sale, others, "repeat")
            check_idle_times(sale)
            missed = sale.missed_turns()

        victim.finish()
        longest = max(jvm.tell("longest-try") for jvm in others) / 1e9
        print(f"  tryLock() took at most {longest * 1000:.0f} ms", flush=True)
        assert 0 < longest <= HANDOVER_S + TURN_S
        return missed and (longest < 2 * TURN_S or not CHECKS_SPEED)

    shop.start_server()
    repeat_until("each tryLock() is quick although turns are missed", sell_once)


@both_versions(pytest.mark.gate)
@pytest.mark.parametrize("pool", [1, 10])
def test_small_pool_does_not_keep_the_woken_caller_from_trying(shop, pool):
    """If waiting attempts could take all connections of a JVM, it would miss its turns. The first JVM has more
    newcomers than connections."""
    def sell_once():
        sale = shop.sale()
        shop.jvms[0].tell("try", pool + 2)
        sell(sale, shop.jvms, 25)
        check_idle_times(sale)
        turns, missed = sale.turns(), sale.missed_turns()
        print(f"  {missed} of {turns} turns were missed", flush=True)
        return turns > missed * (50 if CHECKS_SPEED else 1) and turns > ORDERS / 10

    shop.start_server(pool)
    repeat_until("nearly all turns are used", sell_once)


@both_versions(pytest.mark.gate)
@pytest.mark.parametrize("way", ["once", "repeat"])
def test_crash_of_the_leader_in_a_turn_costs_only_the_failover(shop, way):
    """The turn is that of a paused JVM, so the others have got no message, and the new leader must wake them."""
    def sell_once():
        cluster.wait_for_followers()
        leader = cluster.leader()
        sale, (victim, *others) = shop.sale(leader=leader), shop.jvms
        queue_up(shop.jvms, way)
        with victim.paused():
            others[-1].tell("release")
            sale.wait_for_first_turn(2 * WAITERS)
            turns, missed, *_ = (now - before for now, before in zip(sale.counters(), sale.before, strict=True))
            crash = time.monotonic()
            leader.kill()
            agent.ask("SET", "probe", 1)
            failover_s = time.monotonic() - crash

            finish(sale, others, way)
            print(f"  the failover took {failover_s * 1000:.0f} ms", flush=True)
            check_idle_times(sale, failover_s)

        victim.finish()
        assert len(sale.holds()) >= 1 + 3 * WAITERS
        assert agent.ask("KEYS", "lock:*") == [] and not agent.closed()
        leader.start(cluster.nodes)
        # On a busy machine, a turn can be over before this test has learned of it.
        return turns and (not missed or not CHECKS_SPEED)

    cluster, agent = shop.start_cluster()
    repeat_until("the leader crashes in a turn", sell_once)


def keep_reading(jvms, way="read", threads=WAITERS):
    """Returns once the reads overlap, so that on Redis the lock would not be free again."""
    for jvm in jvms:
        jvm.tell(way, threads)
    wait_for_reads(jvms, threads)


def wait_for_reads(jvms, count):
    goals = {jvm: jvm.tell("reads") + count for jvm in jvms}
    wait_until("each JVM goes on reading", lambda: all(jvm.tell("reads") >= goal for jvm, goal in goals.items()))


@both_versions(pytest.mark.gate)
@pytest.mark.parametrize(("reader", "writer", "pool"), [
    ("read", "once", DEFAULT_POOL),
    ("read", "once", 10),
    ("reenter", "once", DEFAULT_POOL),
    ("read", "downgrade", DEFAULT_POOL),
])
def test_writers_get_in_between_overlapping_readers(shop, reader, writer, pool):
    """If a reentry or a release were delayed, the lock could not become free before the limit."""
    def sell_once():
        sale = shop.sale("write")
        keep_reading(shop.jvms, reader)
        for jvm in shop.jvms:
            jvm.tell(writer, 2)
        wait_until("each writer has had the lock", lambda: len(sale.holds()) == 2 * len(shop.jvms), pause_s=0.05)

        wait_for_reads(shop.jvms, WAITERS)
        finish(sale, shop.jvms, "once")
        delays, failed = sale.reader_delays()
        return delays > failed and (not failed or not CHECKS_SPEED)

    shop.start_server(pool)
    repeat_until("each delay of the readers lets a writer in", sell_once)


@both_versions()
@pytest.mark.parametrize(("reader", "threads", "pool", "delays_max"), [
    ("delegate", WAITERS, DEFAULT_POOL, 2),
    ("read", 25, 10, 2),
    ("read", WAITERS, 1, 0),
])
def test_readers_go_on_where_a_delay_cannot_help(shop, reader, threads, pool, delays_max):
    """One reader stays, so each delay is in vain. The writer waits until the readers stop, as on Redis."""
    shop.start_server(pool)
    sale, start = shop.sale("write"), time.monotonic()
    shop.jvms[0].tell("hold-read")
    keep_reading(shop.jvms, reader, threads)

    shop.jvms[0].tell("once", 1)
    wait_until("the delays have failed", lambda: sale.reader_delays()[1] >= delays_max, pause_s=0.05)
    wait_for_reads(shop.jvms, 10 * threads)
    assert sale.reader_delays()[0] <= delays_max * (1 + (time.monotonic() - start) // READER_REST_S)

    shop.jvms[0].tell("release-read")
    for jvm in shop.jvms:
        jvm.tell("stop")
    finish(sale, shop.jvms, "once")
    assert len(sale.holds()) == 1


@both_versions(pytest.mark.gate)
def test_crash_of_the_leader_while_readers_are_delayed_loses_no_call(shop):
    """Each delayed attempt runs once on the new leader, which also gives the writer its turn."""
    def sell_once():
        cluster.wait_for_followers()
        leader = cluster.leader()
        sale = shop.sale("write", leader)
        shop.jvms[0].tell("hold-read")
        keep_reading(shop.jvms)

        shop.jvms[1].tell("once", 1)
        wait_until("readers are delayed", lambda: sale.reader_delays()[0], pause_s=0)
        delays, failed = sale.reader_delays()
        leader.kill()
        wait_for_reads(shop.jvms, WAITERS)

        shop.jvms[0].tell("release-read")
        wait_until("the writer has had the lock", sale.holds, pause_s=0.05)
        finish(sale, shop.jvms, "once")
        assert agent.ask("KEYS", "lock:*") == [] and not agent.closed()
        leader.start(cluster.nodes)
        return delays > failed

    cluster, agent = shop.start_cluster()
    repeat_until("the leader crashes while readers are delayed", sell_once)
