//! Leases that run when the leader fails.

use super::World;
use crate::testing::size::seeds;

/// The entries alone do not show how much time has passed: nothing else is written.
#[test]
fn a_failed_leader_prolongs_a_lease_only_by_its_absence() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let old = world.wait_for_leader(None);
        assert_eq!(world.ask(old, "a", "SET lock a NX PX 10000").as_deref(), Some("+OK"));
        world.pass(8_000);
        world.crash(old, 1.0);
        let new = world.wait_for_leader(Some(old));
        assert_eq!(world.ask(new, "b", "SET lock b NX").as_deref(), Some("nil"));
        world.pass(5_000);
        assert_eq!(world.ask(new, "b", "SET lock b NX").as_deref(), Some("+OK"));
    }
}

/// The other nodes commit the entry. If the node continued to lead, it would refuse all renewals while leases run.
#[test]
fn a_leader_that_cannot_write_an_entry_steps_down() {
    let mut world = World::new(0);
    let old = world.wait_for_leader(None);
    assert_eq!(world.ask(old, "a", "SET lock a NX PX 3000").as_deref(), Some("+OK"));
    world.pass(100);
    world.set_disk_full(old, true);
    world.request(old, "a", "PEXPIRE lock 3000");
    world.pass(100);
    assert_eq!(world.leader(), None);
    // Without space for its vote, the node would end.
    world.set_disk_full(old, false);
    let new = world.wait_for_leader(None);
    assert_eq!(world.ask(new, "b", "PEXPIRE lock 3000").as_deref(), Some(":1"));
}

#[test]
fn an_idle_cluster_without_leases_writes_nothing() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    assert_eq!(world.ask(leader, "a", "SET key value").as_deref(), Some("+OK"));
    world.pass(100);
    let entries = world.entries();
    world.pass(10_000);
    assert_eq!(world.entries(), entries);
}
