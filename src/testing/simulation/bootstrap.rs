//! How a cluster begins. Node 1 is the first leader.

use super::World;
use crate::base::time::Millis;
use crate::storage::journal::{Entry, Simulated};
use crate::testing::size::seeds;

#[test]
fn empty_nodes_wait_for_the_first_leader() {
    let mut world = World::new(0);
    world.pass(1);
    world.crash(1, 0.0);
    world.pass(5_000);
    assert_eq!(world.leader(), None);
    world.restart_after(1, 0);
    assert_eq!(world.wait_for_leader(None), 1);
    world.pass(100);
    // The others have entries now.
    world.crash(1, 1.0);
    world.wait_for_leader(Some(1));
}

#[test]
fn all_nodes_get_the_data_of_the_single_server_that_bootstraps_the_cluster() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let entry = |n: u8| {
            let mut entry = Entry { at: Millis(5_000 + i64::from(n)), ..Entry::default() };
            entry.effects.push(0, &[b"SET", &[b'a' + n], b"value"]);
            entry
        };
        world.found_with(Simulated::with_log(&(0..10).map(entry).collect::<Vec<_>>()));
        let leader = world.wait_for_leader(None);
        assert_eq!(leader, 1);
        world.pass(1_000);
        world.assert_converged();
        world.crash(1, 1.0);
        let new = world.wait_for_leader(Some(1));
        assert_eq!(world.ask(new, "a", "DBSIZE").as_deref(), Some(":10"));
    }
}
