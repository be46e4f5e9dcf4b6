//! A follower that needs a snapshot of the leader.

use super::World;
use crate::base::coverage::RareCase;
use crate::storage::journal::NodeId;
use crate::testing::size::seeds;

/// The power fails after each operation of the disk in turn.
#[test]
fn a_follower_that_loses_power_while_it_receives_a_snapshot_has_a_usable_log() {
    let mut installed = 0;
    for operations in (0..60).step_by(2) {
        let mut world = World::new(operations);
        let (_, follower) = world.strand_follower();
        world.crash_after_operations(follower, operations);
        world.pass(3_000);
        world.assert_converged();
        let leader = world.wait_for_leader(None);
        assert_eq!(world.ask(leader, "a", "SET lock a NX").as_deref(), Some("+OK"));
        // The follower learns from a heartbeat that the entry is committed, and then the world counts the snapshot.
        world.pass(100);
        installed += world.snapshots_installed;
    }
    assert!(installed > 0);
}

#[test]
fn a_follower_asks_for_a_snapshot_only_when_it_has_space() {
    let mut world = World::new(0);
    let (_, follower) = world.strand_follower();
    world.set_free_bytes(follower, Some(300));
    RareCase::SnapshotDoesNotFit.assert_reached(|| world.pass(3_000));
    assert_eq!(world.snapshot_requests, 0);
    world.set_free_bytes(follower, None);
    world.pass(3_000);
    assert!(world.snapshot_requests > 0);
    world.assert_converged();
}

#[test]
fn a_follower_survives_if_its_disk_has_space_for_little_more_than_the_snapshot() {
    for free_bytes in [2_000, 16_000, 32_000] {
        let mut world = World::new(0);
        let (_, follower) = world.strand_follower();
        world.set_free_bytes(follower, Some(free_bytes));
        world.pass(3_000);
        let requests = world.snapshot_requests;
        world.pass(3_000);
        assert_eq!(world.snapshot_requests, requests, "the follower repeats the download");
        world.set_free_bytes(follower, None);
        world.pass(3_000);
        world.assert_converged();
    }
}

#[test]
fn a_follower_removes_its_old_files_to_store_the_snapshot() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    for _ in 0..200 {
        assert_eq!(world.ask(leader, "a", &format!("SET key {:01000}", 0)).as_deref(), Some("+OK"));
    }
    // With a larger snapshot, the leader would send the missed entries instead.
    assert_eq!(world.ask(leader, "a", "DEL key").as_deref(), Some(":1"));
    world.pass(100);
    world.compact(leader % 3 + 1);
    world.pass(500);
    let (_, follower) = world.strand_follower();
    world.set_free_bytes(follower, Some(300));
    RareCase::SnapshotDoesNotFit.assert_reached(|| world.pass(5_000));
    assert_eq!(RareCase::FollowerDiscardsState.count(), 1, "the follower has loaded the snapshot");
    world.assert_converged();
}

/// Returns a cluster with 100 KB of data, and its leader. A follower is cut off, and has missed 40 KB before each of
/// the leader's `compactions`.
fn miss_compactions(compactions: usize) -> (World, NodeId) {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    let write = |world: &mut World, keys| {
        for n in 0..keys {
            let request = format!("SET key{n} {:01000}", world.now_us);
            assert_eq!(world.ask(leader, "a", &request).as_deref(), Some("+OK"));
        }
        world.compact(leader);
        world.pass(500);
    };

    write(&mut world, 100);
    world.isolate(leader % 3 + 1);
    (0..compactions).for_each(|_| write(&mut world, 40));
    (world, leader)
}

#[test]
fn a_follower_gets_a_snapshot_only_if_the_journal_lacks_the_missed_entries() {
    for (compactions, loses_older_files, needs_snapshot) in [(1, false, false), (2, false, true), (1, true, true)] {
        let (mut world, leader) = miss_compactions(compactions);
        if loses_older_files {
            world.remove_spare_files(leader);
        }

        world.heal();
        let reads = RareCase::EntriesAreSentFromDisk.count();
        world.pass(15_000);
        assert!(needs_snapshot || RareCase::EntriesAreSentFromDisk.count() > reads, "the entries were still in memory");
        world.assert_converged();
        assert_eq!(world.snapshot_parts > 0, needs_snapshot, "{compactions}, {loses_older_files}");
    }
}

/// Returns a cluster in which a follower has begun to download a snapshot, the leader, and the third node.
fn begin_download(seed: u64) -> (World, NodeId, NodeId) {
    let mut world = World::new(seed);
    let leader = world.wait_for_leader(None);
    let (follower, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    world.isolate(follower);

    // After only one compaction, the follower would get the entries.
    for keys in [0..50, 50..100] {
        for n in keys {
            assert_eq!(world.ask(leader, "a", &format!("SET key{n} {n:0100}")).as_deref(), Some("+OK"));
        }
        world.pass(100);
        world.compact(leader);
        world.compact(third);
        world.pass(500);
    }

    world.heal();
    let deadline_us = world.now_us + 10_000_000;
    while world.snapshot_requests < 10 {
        assert!(world.now_us < deadline_us, "no download begins");
        world.pass(1);
    }
    (world, leader, third)
}

/// Two nodes write different files for the same entries, so their parts do not fit together.
#[test]
fn a_follower_begins_its_download_again_with_a_new_leader() {
    let (mut world, old, new) = begin_download(0);
    world.crash(old, 1.0);
    // The new leader can commit only together with the follower.
    RareCase::DownloadBeginsAgain.assert_reached(|| world.pass(1_500));
    assert_eq!(world.leader(), Some(new));
}

/// The old leader still answers requests. If the follower took its parts, each of the two would interrupt the other.
#[test]
fn a_download_ends_after_a_transfer_of_the_leadership() {
    for seed in seeds(10) {
        let (mut world, old, new) = begin_download(seed);
        world.transfer_leadership(old, new);
        world.pass(1_500);
        assert_eq!(world.leader(), Some(new));
        world.assert_converged();
    }
    assert!(RareCase::FormerLeaderSendsPart.count() > 0);
}

/// The records of a deposed leader stay in its log when others replace them. So the last record in the log is not the
/// last one that it has applied.
#[test]
fn a_deposed_leader_compacts_its_log_after_its_last_entries_were_replaced() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let old = world.wait_for_leader(None);
        world.isolate(old);
        for n in 0..30 {
            world.request(old, "a", &format!("SET key{n} value"));
        }
        let new = world.wait_for_leader(Some(old));
        world.cut.clear();
        RareCase::EntriesAreReplaced.assert_reached(|| world.pass(1_000));
        world.compact(old);
        world.pass(500);
        assert_eq!(world.ask(new, "b", "SET lock b NX").as_deref(), Some("+OK"));
        world.crash(old, 1.0);
        world.restart_after(old, 10);
        world.pass(2_000);
        world.assert_converged();
        // It can lead, and its replies wait for the right entries.
        world.crash(new, 1.0);
        let third = world.wait_for_leader(Some(new));
        assert_eq!(world.ask(third, "c", "GET lock").as_deref(), Some("\"b\""));
    }
}
