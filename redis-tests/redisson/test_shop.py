"""A shop with unmodified Redisson meets faults during a burst of orders, with and without the recipe of the guide."""

import re
import statistics
import time

import pytest
from lib import IS_SHORT
from lib.jvm import OLD_REDISSON, REDISSON
from lib.resp import fields
from redisson.shop import PAUSE_S, Shop

SERVER_FAULTS = {1: [Shop.crash, Shop.restart, Shop.stall_disk], 3: [Shop.crash_leader, Shop.lose_quorum]}
SETUPS = pytest.mark.parametrize(("nodes", "has_agents"), [(1, False), (1, True), (3, False), (3, True)],
                                 ids=["server", "server_and_agents", "one_address", "nodes_and_agents"])
# `lock-watchdog` does not extend read locks. And on any server, a call that is under way can time out.
ERRORS_OF_A_PAUSE = r"reader: java\.lang\.IllegalMonitorStateException|(reader: )?\S+\.Redis\w*TimeoutException:"
# The old Redisson then repeats that call, so an unlock finds no lock.
REPEATED_UNLOCK = r"java\.lang\.IllegalMonitorStateException"
VERSIONS = pytest.mark.parametrize("version", [REDISSON, OLD_REDISSON])


def is_named(view):
    """A hold that Redisson has renewed during a recent reentry is not past its own lease, and only shows as stuck."""
    return b"reentered-ms" in view or b"stuck" in view


def survive(shop, fault):
    """No update is lost, each product is sold again, and the jobs keep their locks.

    The server cannot prove each forgotten hold, but the view must name those that stay.
    """
    fault(shop)
    start = time.monotonic()
    stuck = shop.stuck_products()
    print(f"  {fault.__name__}: {stuck or 'nothing'} stuck after {time.monotonic() - start:.0f} s", flush=True)

    if stuck:
        views = [shop.ask("LOCKS", "GET", f"orders:{product}") for product in stuck]
        print(views, flush=True)
        # Threads that wait for a stuck lock sell no other product of its kind either.
        named = {product[:-1] for product, view in zip(stuck, views, strict=True) if is_named(view)}
        assert named == {product[:-1] for product in stuck}
        shop.release(stuck)

    # Before Redisson 3.44, the watchdog stops after a renewal has failed.
    if shop.has_recipe or shop.version != OLD_REDISSON:
        assert [instance.tell("has-job") for instance in shop.instances] == ["true", "true"]


def ended_holds(shop, product):
    history = shop.ask("LOCKS", "HISTORY", "MATCH", f"orders:{product}", "COUNT", 500)
    return [fields(hold) for hold in history]


@SETUPS
@VERSIONS
def test_defaults(tmp_path, nodes, has_agents, version):
    with Shop(tmp_path, nodes=nodes, has_agents=has_agents, has_recipe=False, version=version) as shop:
        for fault in *SERVER_FAULTS[nodes], Shop.kill_agent if has_agents else Shop.kill_jvm:
            survive(shop, fault)


@pytest.mark.gate
def test_recipe_hides_restarts_of_a_server(tmp_path):
    with Shop(tmp_path, nodes=1, has_agents=True, has_recipe=True) as shop:
        survive(shop, Shop.crash)
        survive(shop, Shop.restart)
        assert [instance.take_errors() for instance in shop.instances] == [[], []]
    assert not shop.releases


@VERSIONS
def test_lock_watchdog_hides_a_pause_of_the_jvm(tmp_path, version):
    with Shop(tmp_path, nodes=1, has_agents=True, has_recipe=True, version=version) as shop:
        shop.ask("CONFIG", "SET", "lock-watchdog", "orders:* 1m")
        survive(shop, Shop.pause_jvm)

        paused, other = shop.instances
        expected = f"{ERRORS_OF_A_PAUSE}|{REPEATED_UNLOCK}" if version == OLD_REDISSON else ERRORS_OF_A_PAUSE
        assert [error for error in paused.take_errors() if not re.match(expected, error)] == []
        assert other.take_errors() == []
        for product in "plain0", "fair0", "readwrite0":
            ends = [hold["end"] for hold in ended_holds(shop, product) if hold["held-ms"] > 1000 * PAUSE_S]
            assert ends[-1:] == [b"released"], f"the slow order of {product} has lost its lock"


def test_pause_loses_an_update_without_lock_watchdog(tmp_path):
    """Shows that the ledgers find a second holder."""
    with Shop(tmp_path, nodes=1, has_agents=False, has_recipe=False) as shop:
        shop.pause_jvm()
        with pytest.raises(AssertionError, match="but written after"):
            shop.stuck_products()


@pytest.mark.parametrize("version", [REDISSON, "3.45.1"])
def test_crashes_rarely_leave_a_stuck_lock(tmp_path, version):
    """Without the rule for forgotten holds, each of these crashes leaves one."""
    crashes, times_s = 6 if IS_SHORT else 20, []
    with Shop(tmp_path, nodes=1, has_agents=False, has_recipe=False, version=version) as shop:
        for _ in range(crashes):
            start = time.monotonic()
            survive(shop, Shop.crash)
            times_s.append(time.monotonic() - start)

    print(f"{shop.releases} of {crashes} crashes left a stuck lock. Median time: {statistics.median(times_s):.0f} s")
    assert shop.releases <= 1
