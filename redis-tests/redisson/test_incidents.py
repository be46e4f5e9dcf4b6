"""What the guide promises for each incident, with 100 busy threads and 150 job locks. `-s` shows the table.

On a busy machine or with a debug build, choose a few incidents, as with INCIDENTS="hung_disk-45 crash-2".
"""

import os

import pytest
from lib import IS_SHORT
from lib.jvm import OLD_REDISSON, REDISSON
from redisson.incidents import HOT_LOCKS_S_MAX, JOBS, LEASE_S, Setup, Shop, run

DEFAULTS = Setup("defaults")
DIRECT = Setup("direct", agent_options=None)
REDIS = Setup("redis", agent_options=None, is_redis=True)
RETRIES = Setup("retries", settings="retries")
UPGRADED = Setup("upgraded", "long-timeouts", ("--request-timeout", 115), is_last_release=True)

# Each with the seconds for which the threads stay busy.
UNNOTICED = {1: [("crash", 2), ("restart", 2)],
             3: [("crash", 2), ("restart", 2), ("failover", 2), ("hung_leader", 10)]}
STALLS = ("hung_disk", "frozen")
OUTAGES = {1: ("no_server", *STALLS), 3: ("no_server", "no_quorum", *STALLS)}
LENGTHS_S = (45,) if IS_SHORT else (10, 45, 90)
CHOSEN = os.environ.get("INCIDENTS", "").split()
SPARE_S = 5 if os.environ.get("CHECK_SPEED") == "no" else 0

pytestmark = pytest.mark.idle
NODES = pytest.mark.parametrize("nodes", [1, 3], ids=["server", "cluster"])


def shops(nodes, setup, incidents):
    return [Shop(nodes, setup, *incident) for incident in incidents
            if not CHOSEN or "{}-{}".format(*incident) in CHOSEN]


def all_incidents(nodes):
    outages = [(name, seconds) for name in OUTAGES[nodes] for seconds in LENGTHS_S]
    return [*UNNOTICED[nodes], *outages, ("agent_crash", 10), ("killed_pod", 0)]


def flaws(shop, outcome):
    """What the guide promises for this shop, and has not kept."""
    if outcome.overlaps:
        yield "had a second holder"
    if shop.incident == "killed_pod":
        if max(outcome.free_jobs_s, outcome.hot_locks_s) > LEASE_S + 2 + SPARE_S:
            yield f"was blocked for {max(outcome.free_jobs_s, outcome.hot_locks_s):.1f} s"
        return

    if len(outcome.kept_jobs) < JOBS:
        yield f"has lost {JOBS - len(outcome.kept_jobs)} jobs"
    if outcome.hot_locks_s > HOT_LOCKS_S_MAX:
        yield "has a stuck lock"
    if shop.setup == DIRECT:
        return

    if outcome.new_lock_s > 5 + SPARE_S:
        yield f"got a new lock only after {outcome.new_lock_s:.1f} s"
    if shop.setup == DEFAULTS and outcome.slowest_call_s > 15 + SPARE_S:
        yield f"had a call of {outcome.slowest_call_s:.1f} s"

    if (shop.incident, shop.seconds) in UNNOTICED[shop.nodes]:
        if outcome.errors:
            yield f"has thrown {outcome.first_error}"
        if outcome.hot_locks_s > 5 + SPARE_S:
            yield f"had a hot lock blocked for {outcome.hot_locks_s:.1f} s"
    elif not outcome.errors and outcome.slowest_call_s < 3:
        yield "was not hit by its incident"


def assert_no_flaws(outcomes):
    found = [f"{shop.name} {flaw}" for shop, outcome in outcomes.items() for flaw in flaws(shop, outcome)]
    assert not found, "\n".join(found)


def take_controls(outcomes, setup):
    """Removes the shops for which nothing is promised. Those that lose locks prove that the test notices a loss."""
    controls = {shop: outcomes.pop(shop) for shop in list(outcomes) if shop.setup == setup}
    for shop, outcome in controls.items():
        if shop.incident == "no_server" and shop.seconds > LEASE_S:
            assert not outcome.kept_jobs, f"{shop.name} has kept its jobs"


@NODES
@pytest.mark.parametrize("version", [REDISSON, "3.45.1"])
def test_defaults_keep_all_locks(tmp_path, version, nodes):
    """On one server, a durable Redis is the control, and a stall ends no lock without an agent either."""
    chosen = shops(nodes, DEFAULTS, all_incidents(nodes))
    if nodes == 1:
        chosen += shops(1, REDIS, [incident for incident in all_incidents(1) if incident[0] != "agent_crash"])
        chosen += shops(1, DIRECT, [(name, seconds) for name in STALLS for seconds in (5, *LENGTHS_S[-2:])])

    outcomes = run(chosen, tmp_path, version)
    take_controls(outcomes, REDIS)
    assert_no_flaws(outcomes)


@NODES
def test_old_redisson_keeps_its_locks_with_retries(tmp_path, nodes):
    """With the defaults, its watchdog stops."""
    chosen = shops(nodes, RETRIES, all_incidents(nodes)) + shops(nodes, DEFAULTS, [("no_server", 45)])
    outcomes = run(chosen, tmp_path, OLD_REDISSON)
    take_controls(outcomes, DEFAULTS)
    assert_no_flaws(outcomes)


@NODES
@pytest.mark.parametrize("version", [REDISSON, "3.45.1", OLD_REDISSON])
def test_long_timeouts_keep_their_locks_through_the_upgrade(tmp_path, version, nodes):
    """A shop with the settings of 0.12.0 holds its jobs while it gets new servers and a new agent, and then meets an
    outage. An old Redisson keeps the old agent, because it must lose its timeout together with that."""
    chosen = shops(nodes, UPGRADED, [(name, 45) for name in OUTAGES[nodes]])
    assert_no_flaws(run(chosen, tmp_path, version, upgrades_agent=version != OLD_REDISSON))
