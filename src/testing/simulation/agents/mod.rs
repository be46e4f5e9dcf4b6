//! Clients behind agents, with the shipped relay: each request runs once, in its order, whatever fails.
//!
//! `workload.rs` plays random programs under random faults. `mistakes.rs` has a schedule for each planted mistake.
//! `subscribers.rs` checks that no message is lost or repeated, and `watches.rs` that WATCH misses no change.

mod mistakes;
mod subscribers;
mod watches;
mod workload;

use super::World;
use crate::storage::journal::NodeId;
use crate::storage::replication::FeatureLevel;

pub(super) fn play(seed: u64) {
    workload::play(seed);
    subscribers::play(seed);
    watches::play(seed);
}

/// Lets the cluster reach the newest feature level. Returns the leader.
fn upgrade(world: &mut World) -> NodeId {
    world.old_until_us.clear();
    world.wait_for_leader(None);
    while world.ids().into_iter().any(|id| world.level_of(id) < FeatureLevel::SUPPORTED) {
        assert!(world.now_us < 20_000_000, "the level does not rise");
        world.pass(50);
    }
    world.wait_for_leader(None)
}

/// The leader forgets all receipts, as it does if they are old or too large.
fn forget_receipts(world: &mut World, leader: NodeId) {
    world.on_node(leader, |stage| {
        if stage.engine.runs_requests() {
            stage.engine.forget_all_receipts();
        }
    });
}
