"""The way to break a lock in docs/operating/inspect-locks.md."""

from lib import BINARY
from lib.releases import LEVEL
from lib.waiting import LIMIT_S, wait_until
from recipes.deployment import KEY


def test_revoked_holder_stops_before_the_next_begins_through_a_failover(shop):
    shop.cluster.wait_for_level(LEVEL)
    holder = shop.start("holder", "python hanging.py")
    wait_until("the holder hangs", shop.journal)
    waiter = shop.start("waiter", "python callers.py queue 1")
    shop.wait_for_waiters(1)
    assert shop.start("operator", f"{BINARY} unlock {KEY} --revoke --yes").wait(LIMIT_S) == 0
    leader = shop.cluster.leader()
    leader.kill()
    leader.start(shop.cluster.nodes)
    assert (holder.wait(LIMIT_S), waiter.wait(LIMIT_S)) == (1, 0) and "LockLost" in shop.output("holder")
    assert shop.sales() == ["holder", "waiter"]
