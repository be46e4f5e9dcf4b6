//! Dangerous mistakes in replication. For each there is a schedule that passes, and that fails if the mistake is made.

use super::World;
use super::members::add;
use super::planned::{Clients, Past, live_through};
use super::world::{ENTRIES_STORED, SNAPSHOT_REQUEST};
use crate::base::coverage::RareCase;
use crate::base::mistake::{Mistake, make};
use crate::storage::journal::Simulated;
use crate::storage::replication::MemberChange;
use crate::testing::size::seeds;

/// Plays `schedule` without the mistake and with it.
pub(super) fn reveals(mistake: Mistake, schedule: impl Fn(&mut World) + std::panic::RefUnwindSafe) {
    for seed in seeds(3) {
        make(None);
        schedule(&mut World::new(seed));
        make(Some(mistake));
        let played = std::panic::catch_unwind(|| schedule(&mut World::new(seed)));
        make(None);
        assert!(played.is_err(), "seed {seed} does not reveal {mistake:?}");
    }
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

#[test]
fn replies_whose_entries_were_replaced_are_never_sent() {
    reveals(Mistake::RevealAfterDeposition, |world| {
        let old = world.wait_for_leader(None);
        world.isolate(old);
        // A slow script keeps the engine from noticing the deposition.
        world.occupy_engine(old, 3_000);
        world.request(old, "a", "SET lock a NX");
        let new = world.wait_for_leader(Some(old));
        for n in 0..5 {
            assert_eq!(world.ask(new, "b", &format!("SET other{n} b")), text("+OK"));
        }
        world.cut.clear();
        RareCase::EntriesAreReplaced.assert_reached(|| world.pass(4_000));
        assert!(!world.replies.contains(&("a".to_owned(), text("+OK"))), "the lock was lost");
    });
}

#[test]
fn a_new_leader_knows_all_locks_before_it_runs_commands() {
    reveals(Mistake::ServeEarly, |world| {
        let old = world.wait_for_leader(None);
        world.sync_us_max = 50_000;
        world.request(old, "a", "SET lock a NX");
        world.pass(5);
        // The others have the entry, and will not learn from this leader that it is committed.
        world.cut.extend((1..4).map(|id| (old, id)));
        world.pass(200);
        assert_eq!(world.replies, [("a".to_owned(), text("+OK"))]);
        world.crash(old, 0.0);
        for attempt in 0..3_000 {
            let node = 1 + attempt % 3;
            world.pass(1);
            if node != old
                && let Some(reply) = world.ask(node, &format!("b{attempt}"), "SET lock b NX")
            {
                return assert_eq!(reply, "nil", "two clients hold the lock");
            }
        }
        panic!("no node replies");
    });
}

#[test]
fn a_deposed_leader_discards_what_others_do_not_know() {
    reveals(Mistake::KeepState, |world| {
        let old = world.wait_for_leader(None);
        world.isolate(old);
        world.request(old, "a", "SET lock a NX");
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "b", "SET other b"), text("+OK"));
        world.cut.clear();
        world.pass(2_000);
        world.assert_converged();
    });
}

#[test]
fn a_leader_that_was_replaced_during_a_pause_returns_no_old_data() {
    reveals(Mistake::ReadLocally, |world| {
        let old = world.wait_for_leader(None);
        // After a longer pause it would step down by itself.
        world.pause(old, 1_500);
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "a", "SET lock a NX"), text("+OK"));
        world.request(old, "b", "GET lock");
        world.pass(4_000);
        let reply = world.replies.iter().find(|(client, _)| client == "b").expect("a reply, or the end");
        assert!(reply.1.is_none() || reply.1 == text("\"a\""), "the reply is out of date: {reply:?}");
    });
}

#[test]
fn a_leader_with_a_slow_clock_returns_no_old_data() {
    reveals(Mistake::ReadByLease, |world| {
        let old = world.wait_for_leader(None);
        world.set_clock_speed(old, 0.1);
        world.isolate(old);
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "a", "SET lock a NX"), text("+OK"));
        assert_eq!(world.ask(old, "b", "GET lock"), None);
    });
}

#[test]
fn a_node_that_does_not_lead_runs_no_command() {
    reveals(Mistake::ExecuteUnasked, |world| {
        let leader = world.wait_for_leader(None);
        world.execute_unasked(leader % 3 + 1, "a", "SET lock a NX");
        world.pass(1_000);
        assert!(!world.replies.contains(&("a".to_owned(), text("+OK"))), "a follower runs a command");
        assert_eq!(world.ask(leader, "b", "GET lock"), text("nil"));
        world.assert_converged();
    });
}

#[test]
fn what_was_executed_in_one_term_is_not_proposed_in_a_later_one() {
    reveals(Mistake::ProposeLater, |world| {
        let old = world.wait_for_leader(None);
        // The engine does not notice that another node leads for some time.
        world.occupy_engine(old, 20_000);
        world.isolate(old);
        let mut leader = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(leader, "b", "SET lock b NX"), text("+OK"));
        world.cut.clear();
        while leader != old {
            world.pass(500);
            world.isolate(leader);
            leader = world.wait_for_leader(Some(leader));
            world.cut.clear();
        }
        world.append_late(old, "SET lock a");
        world.pass(100);
        world.occupy_engine(old, 0);
        world.pass(1_000);
        let leader = world.wait_for_leader(None);
        assert_eq!(world.ask(leader, "c", "GET lock"), text("\"b\""));
    });
}

#[test]
fn a_lease_does_not_end_early_whatever_the_clocks_say() {
    reveals(Mistake::TrustOwnClock, |world| {
        let old = world.wait_for_leader(None);
        (1..4).filter(|id| *id != old).for_each(|id| world.skew_clock(id, 3_600_000));
        assert_eq!(world.ask(old, "a", "SET lock a NX PX 10000"), text("+OK"));
        world.crash(old, 1.0);
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "b", "SET lock b NX"), text("nil"));
        world.pass(12_000);
        assert_eq!(world.ask(new, "b", "SET lock b NX"), text("+OK"));
    });
}

#[test]
fn a_reply_waits_until_a_majority_has_synced() {
    reveals(Mistake::ConfirmBeforeSync, |world| {
        let old = world.wait_for_leader(None);
        world.slow_disks.extend((1..4).filter(|id| *id != old));
        assert_eq!(world.ask(old, "a", "SET lock a NX"), text("+OK"));
        for id in 1..4 {
            world.crash(id, 0.0);
            if id != old {
                world.restart_after(id, 10);
            }
        }
        world.pass(100);
        let new = world.wait_for_leader(None);
        assert_eq!(world.ask(new, "b", "GET lock"), text("\"a\""));
    });
}

#[test]
fn a_sync_does_not_count_for_entries_that_arrive_during_it() {
    reveals(Mistake::ConfirmLaterEntries, |world| {
        let old = world.wait_for_leader(None);
        world.pass(300);
        world.slow_disks.extend(1..4);
        world.request(old, "other", "SET other a");
        world.pass(20);
        assert_eq!(world.ask(old, "a", "SET lock a NX"), text("+OK"));
        for id in 1..4 {
            world.crash(id, 0.0);
            world.restart_after(id, 10);
        }
        let new = world.wait_for_leader(None);
        world.pass(200);
        assert_eq!(world.ask(new, "b", "GET lock"), text("\"a\""));
    });
}

#[test]
fn a_vote_leaves_only_when_it_is_durable() {
    reveals(Mistake::VoteBeforeSync, |world| {
        let old = world.wait_for_leader(None);
        world.pass(300);
        let stalled = old % 3 + 1;
        world.stall_disk(stalled, 2_000);
        world.kill(old);
        world.pass(1_000);
        world.crash(stalled, 0.0);
        world.isolate(stalled);
        world.restart_after(stalled, 10);
        world.pass(100);
    });
}

#[test]
fn a_deposed_leader_keeps_the_committed_entries_that_its_disk_lacks() {
    reveals(Mistake::ReadUnstoredEntries, |world| {
        let old = world.wait_for_leader(None);
        world.pass(300);
        world.stall_disk(old, 3_000);
        assert_eq!(world.ask(old, "a", "SET lock a NX"), text("+OK"));
        world.isolate(old);
        world.wait_for_leader(Some(old));
        world.cut.clear();
        world.pass(4_000);
        world.assert_converged();
    });
}

#[test]
fn a_node_remembers_its_term_and_vote() {
    reveals(Mistake::ForgetVote, |world| {
        world.wait_for_leader(None);
        world.pass(100);
        for id in 1..4 {
            world.crash(id, 0.0);
            world.restart_after(id, 10);
        }
        world.pass(1_000);
    });
}

#[test]
fn a_snapshot_contains_only_committed_entries() {
    reveals(Mistake::SaveUncommitted, |world| {
        let old = world.wait_for_leader(None);
        assert_eq!(world.ask(old, "a", "SET other a"), text("+OK"));
        world.isolate(old);
        world.request(old, "a", "SET lock a NX");
        world.request(old, "a", "BGREWRITEAOF");
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "b", "SET other b"), text("+OK"));
        world.cut.clear();
        world.pass(2_000);
        world.assert_converged();
    });
}

#[test]
fn a_node_knows_after_a_restart_that_its_snapshot_is_committed() {
    reveals(Mistake::ForgetCommitted, |world| {
        let leader = world.wait_for_leader(None);
        assert_eq!(world.ask(leader, "a", "SET lock a NX"), text("+OK"));
        world.request(leader, "a", "BGREWRITEAOF");
        world.pass(500);
        world.crash(leader, 1.0);
        world.restart_after(leader, 10);
        world.pass(2_000);
        world.assert_converged();
    });
}

#[test]
fn a_follower_gets_a_snapshot_though_messages_are_lost() {
    reveals(Mistake::AskOnce, |world| {
        let (_, follower) = world.strand_follower();
        // Random losses alone could spare all requests.
        world.lost = Some((follower, SNAPSHOT_REQUEST));
        while world.snapshot_requests == 0 {
            world.pass(1);
        }

        (world.lost, world.loss) = (None, 0.3);
        world.pass(1_000);
        world.loss = 0.0;
        world.pass(3_000);
        world.assert_converged();
    });
}

#[test]
fn a_leader_stops_offering_a_snapshot_that_the_follower_has() {
    reveals(Mistake::IgnoreOldSnapshot, |world| {
        let (_, follower) = world.strand_follower();
        while world.snapshot_parts == 0 {
            world.pass(1);
        }
        // The leader does not learn that the follower has the snapshot.
        world.lost = Some((follower, ENTRIES_STORED));
        world.wait_for_entries(follower);
        world.pass(100);
        world.lost = None;
        let leader = world.wait_for_leader(None);
        assert_eq!(world.ask(leader, "a", "SET lock a NX"), text("+OK"));
        world.pass(1_000);
        world.assert_converged();
    });
}

#[test]
fn a_received_snapshot_is_durable_before_it_counts() {
    reveals(Mistake::InstallBeforeSync, |world| {
        let (_, follower) = world.strand_follower();
        world.wait_for_entries(follower);
        world.crash(follower, 0.0);
        world.restart_after(follower, 10);
        world.pass(2_000);
        world.assert_converged();
    });
}

#[test]
fn a_leader_that_was_removed_makes_way_for_another() {
    reveals(Mistake::LeadAfterRemoval, |world| {
        let old = world.wait_for_leader(None);
        assert_eq!(world.ask(old, "a", "SET lock a NX"), text("+OK"));
        world.change_members(MemberChange::Remove(old));
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "b", "SET lock b NX"), text("nil"));
    });
}

/// A node learns late, and at once, that the cluster has grown from three nodes to five. Two nodes are no majority
/// then.
#[test]
fn a_node_does_not_return_to_earlier_members() {
    reveals(Mistake::ForgetMembers, |world| {
        // The leader keeps its entries in memory, so that one message has both changes.
        world.compaction.1 = usize::MAX;
        let leader = world.wait_for_leader(None);
        let (late, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        world.add_node(4);
        world.add_node(5);
        world.isolate(late);
        world.wait_for_voters(&add(4, None), &[1, 2, 3, 4]);
        world.wait_for_voters(&add(5, None), &[1, 2, 3, 4, 5]);
        world.cut.clear();
        world.wait_for_entries(late);
        world.crash(late, 1.0);
        for (one, another) in [leader, 4, 5].into_iter().flat_map(|node| [(node, late), (node, other)]) {
            world.cut.extend([(one, another), (another, one)]);
        }
        world.restart_after(late, 10);
        assert_eq!(world.ask(leader, "a", "SET lock a NX"), text("+OK"));
        world.pass(3_000);
        for node in [late, other] {
            assert_eq!(world.ask(node, "b", "SET lock b NX"), None);
        }
    });
}

/// Each new leader adds an entry to the log.
#[test]
fn only_entries_of_clients_release_replies() {
    reveals(Mistake::CountAllEntries, |world| {
        let old = world.wait_for_leader(None);
        world.isolate(old);
        world.request(old, "a", "SET lock a NX");
        world.pass(100);
        assert_eq!(world.replies, []);
    });
}

/// A node whose disk was replaced must not return under its old id: others count on what it had confirmed.
#[test]
fn a_node_with_an_empty_disk_under_an_old_id_loses_locks() {
    let is_lock_kept = |is_wiped| {
        let mut world = World::new(0);
        let leader = world.wait_for_leader(None);
        let (wiped, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        world.isolate(other);
        assert_eq!(world.ask(leader, "a", "SET lock a NX"), text("+OK"));
        world.crash(leader, 1.0);
        world.crash(wiped, 1.0);
        if is_wiped {
            world.set_disk(wiped, Simulated::default());
        }
        world.cut.clear();
        world.restart_after(wiped, 10);
        world.pass(100);
        let leader = world.wait_for_leader(None);
        world.ask(leader, "b", "GET lock") == text("\"a\"")
    };
    assert!(is_lock_kept(false));
    assert!(!std::panic::catch_unwind(|| is_lock_kept(true)).unwrap_or(false));
}

#[test]
fn connections_survive_a_transfer_whatever_the_nodes_have_counted() {
    for past in [Past::Crash, Past::Replacement, Past::Snapshot] {
        reveals(Mistake::CompareOwnPositions, |world| {
            live_through(world, past);
            let (mut successors, leader) = (world.ids(), world.wait_for_leader(None));
            successors.sort_by_key(|id| *id == leader);
            let mut clients = Clients::connect(world);
            successors.into_iter().for_each(|id| clients.fail_over(id));
            clients.finish();
        });
    }
}

#[test]
fn a_node_that_stops_at_once_loses_no_reply_and_no_session_lock() {
    for mistake in [Mistake::ExitBeforeLastReply, Mistake::StopUnannounced] {
        reveals(mistake, |world| {
            world.wait_for_leader(None);
            // Each counter waits for a reply almost all the time.
            world.slow_disks.extend(world.ids());
            let mut clients = Clients::connect(world);
            clients.stop_follower(false);
            clients.finish();
        });
    }
}
