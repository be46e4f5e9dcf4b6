//! Nodes join and leave the cluster.

use super::World;
use crate::storage::journal::NodeId;
use crate::storage::replication::MemberChange;
use crate::testing::size::seeds;

pub(super) fn add(node: NodeId, replaces: Option<NodeId>) -> MemberChange {
    MemberChange::Add { node, address: format!("host{node}"), replaces }
}

/// The entries that the new node needs are in the log, or only in a snapshot.
#[test]
fn a_new_node_replaces_one_that_was_lost_with_its_disk() {
    for seed in seeds(6) {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        let (lost, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
        if seed % 2 == 0 {
            // The leader sends a snapshot only instead of a much longer log.
            assert_eq!(world.ask(leader, "a", &format!("SET large {}", "x".repeat(10_000))).as_deref(), Some("+OK"));
            assert_eq!(world.ask(leader, "a", "DEL large").as_deref(), Some(":1"));
            world.request(leader, "a", "BGREWRITEAOF");
            world.pass(500);
        }
        world.destroy(lost);
        world.add_node(4);
        let mut voters = vec![leader, other, 4];
        voters.sort_unstable();
        world.wait_for_voters(&add(4, Some(lost)), &voters);
        assert_eq!(world.snapshot_parts > 0, seed % 2 == 0);
        // Only the new node and one of the old ones are left.
        world.destroy(leader);
        let new = world.wait_for_leader(Some(leader));
        assert_eq!(world.ask(new, "b", "SET lock b NX").as_deref(), Some("nil"));
    }
}

#[test]
fn five_nodes_survive_the_loss_of_two() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    world.add_node(4);
    world.add_node(5);
    world.wait_for_voters(&add(4, None), &[1, 2, 3, 4]);
    world.wait_for_voters(&add(5, None), &[1, 2, 3, 4, 5]);
    assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
    world.destroy(leader);
    let second = world.wait_for_leader(Some(leader));
    world.destroy(second);
    let third = world.wait_for_leader(Some(second));
    assert_eq!(world.ask(third, "b", "SET lock b NX").as_deref(), Some("nil"));
}

/// It does not know that it was removed, and wants to lead.
#[test]
fn a_removed_node_does_not_disturb_the_others() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        let removed = leader % 3 + 1;
        world.isolate(removed);
        let left: Vec<_> = (1..4).filter(|id| *id != removed).collect();
        world.wait_for_voters(&MemberChange::Remove(removed), &left);
        world.cut.clear();
        let terms = world.terms();
        for n in 0..100 {
            assert_eq!(world.ask(leader, "a", &format!("SET key{n} a")).as_deref(), Some("+OK"));
            world.pass(50);
        }
        assert_eq!(world.terms(), terms);
    }
}

/// Replaces a lost node, until the leader knows that the new one votes. Returns the leader and the other old node.
fn replace_until_new_node_votes(world: &mut World) -> (NodeId, NodeId) {
    let leader = world.wait_for_leader(None);
    let (lost, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
    world.destroy(lost);
    world.add_node(4);
    world.change_members(add(4, Some(lost)));
    while !world.members().is_some_and(|members| members.voters.contains_key(&4)) {
        // Less than any message takes.
        world.run(world.now_us + 40);
    }
    (leader, other)
}

/// The leader sends the others the news before it knows them itself.
#[test]
fn the_leader_can_be_lost_as_soon_as_a_new_node_votes() {
    for seed in seeds(10) {
        let mut world = World::new(seed);
        let (leader, _) = replace_until_new_node_votes(&mut world);
        world.destroy(leader);
        let new = world.wait_for_leader(Some(leader));
        assert_eq!(world.ask(new, "b", "SET lock b NX").as_deref(), Some("nil"));
    }
}

/// Members change when the entry that says so is committed, not when it is written. So here the other old node still
/// needs the vote of the leader, as if it had been lost before the new node voted. Nothing is lost: the leader returns,
/// or the administrator sends CLUSTER RESET.
#[test]
fn a_vote_that_only_the_leader_knows_of_does_not_count() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let (leader, other) = replace_until_new_node_votes(&mut world);
        world.lose_messages(leader);
        world.crash(leader, 1.0);
        world.pass(3_000);
        assert_eq!(world.leader(), None);
        assert_eq!(world.ask(other, "b", "SET lock b NX"), None);
        world.restart_after(leader, 0);
        let new = world.wait_for_leader(None);
        assert_eq!(world.ask(new, "c", "SET lock c NX").as_deref(), Some("nil"));
    }
}

/// The others commit without the disk of the leader, which applies each change much later than they do.
#[test]
fn replies_continue_while_the_leader_stores_a_change_of_the_members() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        world.add_node(4);
        world.add_node(5);
        world.wait_for_voters(&add(4, None), &[1, 2, 3, 4]);
        for (change, voters) in [(add(5, None), &[1, 2, 3, 4, 5][..]), (MemberChange::Remove(4), &[1, 2, 3, 5])] {
            assert_eq!(world.ask(leader, "a", "SET lock a PX 1000").as_deref(), Some("+OK"));
            world.stall_disk(leader, 3_000);
            world.change_members(change.clone());
            for _ in 0..10 {
                world.pass(200);
                assert_eq!(world.ask(leader, "a", "PEXPIRE lock 1000").as_deref(), Some(":1"));
            }
            assert_ne!(world.voters_of(leader), voters);
            world.wait_for_voters(&change, voters);
        }
        assert_eq!(world.leader(), Some(leader));
    }
}

/// The engine takes the snapshot after the change, but before that has taken effect on this node.
#[test]
fn a_snapshot_has_the_members_of_its_last_entry() {
    for seed in seeds(10) {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        let removed = leader % 3 + 1;
        let left: Vec<_> = (1..4).filter(|id| *id != removed).collect();
        world.stall_disk(leader, 1_000);
        world.change_members(MemberChange::Remove(removed));
        world.pass(100);
        assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
        world.compact(leader);
        world.pass(2_000);
        world.isolate(leader);
        world.crash(leader, 1.0);
        world.restart_after(leader, 0);
        world.pass(10);
        assert_eq!(world.voters_of(leader), left);
    }
}

/// The leader loses its power before it has stored the commit, so it needs the removed node once more. That one can
/// have more entries, and then it tells the commit with its refusal.
#[test]
fn a_removed_node_helps_the_last_voter_to_lead_again() {
    for has_more_entries in [false, true] {
        let mut world = World::new(0);
        let leader = world.wait_for_leader(None);
        let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let pair: Vec<_> = (1..4).filter(|id| *id != first).collect();
        world.wait_for_voters(&MemberChange::Remove(first), &pair);
        world.destroy(first);
        assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
        world.stall_disk(second, 100);
        world.change_members(MemberChange::Remove(second));
        world.pass(90);
        world.stall_disk(leader, 500);
        world.pass(100);
        if has_more_entries {
            world.request(leader, "a", "SET other a");
        }
        world.pass(200);
        assert_eq!([world.voters_of(leader), world.voters_of(second)], [pair, vec![leader]]);
        world.crash(leader, 0.0);
        world.restart_after(leader, 200);
        assert_eq!(world.wait_for_leader(None), leader);
        assert_eq!(world.ask(leader, "b", "SET lock b NX").as_deref(), Some("nil"));
    }
}

/// With its vote, the node that lacks the lock would be elected.
#[test]
fn a_node_that_finds_confirmed_entries_missing_does_not_vote() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    let (restored, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.pass(200);
    let copy = world.copy_disk(restored);
    world.isolate(other);
    assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
    world.restore_disk(restored, copy);
    world.pass(200);
    world.crash(leader, 1.0);
    world.cut.clear();
    world.pass(3_000);
    assert_eq!(world.leader(), None);
    world.restart_after(leader, 0);
    let new = world.wait_for_leader(None);
    assert_eq!(world.ask(new, "b", "SET lock b NX").as_deref(), Some("nil"));
}
