"""Changes of the members while some disks are much slower than others, so that the nodes apply them at different
times."""

import random
import time

import pytest
from crash.rack import Rack
from lib import SEED


@pytest.fixture
def rack(request, tmp_path):
    # Otherwise a leader with a slow disk may hand over.
    with Rack(tmp_path, random.Random(SEED), getattr(request, "param", 3), ["--cluster-move-leader", "no"]) as rack:
        rack.control.is_steady = True
        yield rack


def add_spare(rack, leader):
    spare = rack.machines[-1]
    leader.attempt("CLUSTER", "MEET", spare.host, spare.port, port=leader.sentinel_port, seconds=0.5)
    return spare


def test_new_node_stays(rack):
    """A fast follower tells the new node that it is a member, while the other nodes still state that it is none."""
    leader = rack.heal()
    rack.boot_empty(rack.machines[-1])
    for node in (leader, rack.others(leader)[0]):
        node.set_sync_ms(1000)
    spare = add_spare(rack, leader)
    rack.wait_until("the new node votes", spare.is_ready)
    assert "was removed" not in spare.log()


@pytest.mark.gate
def test_holder_keeps_its_lock_while_a_member_joins(rack):
    """The change waits for at least three syncs of the leader, which together take longer than the lease."""
    leader = rack.heal()
    rack.boot_empty(rack.machines[-1])
    leader.set_sync_ms(1200)
    with leader.connect(20) as holder:
        token = holder.ask("LOCK", "job", "holder", "PX", 3000)
        spare = add_spare(rack, leader)

        def renews_until_added():
            assert holder.ask("LOCK", "job", "holder", "PX", 3000, "XX") == token, "the holder has lost its lock"
            return spare in rack.voters(leader)

        rack.wait_until("the new node votes", renews_until_added)


@pytest.mark.parametrize("rack", [2], indirect=True)
def test_last_voter_leads_again(rack):
    """Two nodes shrink to one, and the leader loses its power while it stores that this is committed."""
    leader = rack.heal()
    [removed] = rack.others(leader)
    leader.set_sync_ms(500)
    rack.arm([leader], [leader], "*manifest", "*manifest", 1)
    rack.control.cuts_after = False
    leader.attempt("CLUSTER", "FORGET", rack.voters(leader)[removed], port=leader.sentinel_port, seconds=0.1)
    assert "manifest" in rack.await_cut(30)
    rack.cut([leader])
    # The removed node has time to stop, if it wants to.
    time.sleep(2)
    leader.set_sync_ms(1)
    leader.boot()
    rack.wait_until("the removal is made", lambda: list(rack.voters(rack.leader(removed))) == [leader], removed)
    rack.wait_until("the removed node stops", lambda: not removed.runs(), removed)
