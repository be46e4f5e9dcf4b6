//! Slow links and slow disks, with the default election timeout.

use super::World;
use crate::base::coverage::RareCase;
use crate::storage::journal::NodeId;
use crate::testing::size::seeds;
use std::time::Duration;

/// Returns the leader and its followers.
fn start(seed: u64, round_trip_ms: i64) -> (World, [NodeId; 3]) {
    let mut world = World::new(seed);
    (world.election_timeout, world.delay_us, world.sync_us_max) = (Duration::from_secs(1), round_trip_ms * 500, 200);
    let leader = world.wait_for_leader(None);
    world.pass(500 + 37 * seed as i64);
    (world, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

/// How long the request takes.
fn time_ms(world: &mut World, node: NodeId, request: &str, reply: &str) -> i64 {
    let start_us = world.now_us;
    assert_eq!(world.ask(node, "a", request).as_deref(), Some(reply), "{request}");
    (world.now_us - start_us) / 1000
}

#[test]
fn stall_of_700_ms_causes_no_election() {
    for seed in seeds(5) {
        let (mut world, nodes @ [leader, ..]) = start(seed, 2);
        let term = world.term();
        for stall in [World::stall_disk, World::pause] {
            for stalled in [&nodes[..1], &nodes[..2], &nodes[1..], &nodes[..]] {
                stalled.iter().for_each(|id| stall(&mut world, *id, 700));
                assert!(time_ms(&mut world, leader, "SET key value", "+OK") < 800);
                world.pass(1_100);
            }
        }
        assert_eq!((world.term(), world.leader()), (term, Some(leader)));
    }
}

#[test]
fn two_followers_commit_without_the_disk_of_the_leader() {
    let (mut world, [old, ..]) = start(0, 0);
    world.stall_disk(old, 2_000);
    for count in 1..=20 {
        let increment = || time_ms(&mut world, old, "INCR count", &format!(":{count}"));
        assert!(RareCase::CommitPrecedesOwnDisk.assert_reached(increment) < 20);
    }
    world.crash(old, 0.0);
    world.restart_after(old, 10);
    world.pass(3_000);
    let new = world.wait_for_leader(None);
    time_ms(&mut world, new, "INCR count", ":21");
    world.pass(500);
    world.assert_converged();
}

#[test]
fn refused_attempt_waits_for_no_disk() {
    let (mut world, nodes @ [leader, ..]) = start(0, 0);
    time_ms(&mut world, leader, "SET lock a NX", "+OK");
    nodes.iter().for_each(|id| world.stall_disk(*id, 700));
    world.request(leader, "writer", "SET other value");
    world.pass(10);
    assert!(time_ms(&mut world, leader, "SET lock b NX", "nil") < 5);
}

#[test]
fn leader_whose_disk_hangs_steps_down_at_last() {
    let (mut world, [old, ..]) = start(0, 0);
    world.stall_disk(old, 10_000);
    time_ms(&mut world, old, "SET lock a NX", "+OK");
    world.pass(4_000);
    assert!(world.leader() == Some(old) && world.sync_time_ms(old) > 3_000);
    let new = world.wait_for_leader(Some(old));
    time_ms(&mut world, new, "SET lock b NX", "nil");
    world.pass(6_000);
    world.assert_converged();
}

#[test]
fn planned_failover_needs_no_disk_of_the_old_leader() {
    let (mut world, [old, new, _]) = start(0, 0);
    world.stall_disk(old, 3_000);
    RareCase::CommitPrecedesOwnDisk.assert_reached(|| time_ms(&mut world, old, "INCR count", ":1"));
    world.transfer_leadership(old, new);
    world.pass(500);
    assert_eq!(world.ask(new, "b", "INCR count").as_deref(), Some(":2"));
    world.pass(3_000);
    world.assert_converged();
}

#[test]
fn new_leader_serves_before_its_disk_has_an_entry_of_its_term() {
    let (mut world, [old, new, _]) = start(0, 30);
    let term = world.term();
    world.transfer_leadership(old, new);
    while world.term() == term {
        world.pass(1);
    }
    // Its vote is durable by then, and those of the others have not arrived.
    world.pass(20);
    world.stall_disk(new, 3_000);
    RareCase::CommitPrecedesOwnDisk.assert_reached(|| world.pass(200));
    time_ms(&mut world, new, "INCR count", ":1");
    world.pass(3_000);
    world.assert_converged();
}

#[test]
fn idle_node_notices_that_its_disk_is_fast_again() {
    let (mut world, [leader, slow, _]) = start(0, 0);
    world.slow_disks.insert(slow);
    for _ in 0..5 {
        time_ms(&mut world, leader, "SET key value", "+OK");
        world.pass(100);
    }
    assert!((40..60).contains(&world.sync_time_ms(slow)));
    world.heal();
    world.pass(8_000);
    assert_eq!(world.sync_time_ms(slow), 0);
}

#[test]
fn one_election_follows_the_end_of_the_leader_at_any_distance() {
    for (seed, round_trip_ms) in (0..24).zip([0, 30, 150].into_iter().cycle()) {
        let (mut world, [old, ..]) = start(seed, round_trip_ms);
        let (term, start_us, is_noticed) = (world.term(), world.now_us, seed % 2 == 0);
        if is_noticed {
            world.kill(old)
        } else {
            world.crash(old, 0.0)
        }
        world.wait_for_leader(Some(old));
        let (took_ms, silent_ms) = ((world.now_us - start_us) / 1000, if is_noticed { 100 } else { 1_700 });
        assert!(took_ms < silent_ms + 5 * round_trip_ms, "seed {seed}: {took_ms} ms");
        assert_eq!(world.term(), term + 1, "seed {seed}");
    }
}

#[test]
fn node_that_only_sends_does_not_prevent_an_election() {
    for seed in seeds(5) {
        let (mut world, [old, deaf, other]) = start(seed, 2);
        world.cut.extend([(old, deaf), (other, deaf)]);

        // It no longer hears the leader, so it already asks for votes when the others need an election.
        world.candidates.clear();
        world.pass(3_000);
        assert!(world.candidates.contains(&deaf), "seed {seed}: it has not asked for votes");

        world.kill(old);
        world.restart_after(old, 100);
        let new = world.wait_for_leader(None);
        assert_ne!(new, deaf);

        let term = world.term();
        world.candidates.clear();
        world.pass(3_000);
        assert!(world.candidates.contains(&deaf), "seed {seed}: it has stopped asking");
        assert_eq!((world.wait_for_leader(None), world.term()), (new, term), "seed {seed}");
    }
}
