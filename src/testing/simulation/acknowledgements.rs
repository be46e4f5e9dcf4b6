//! WAIT counts the followers that have a write.

use super::World;
use crate::testing::size::seeds;

#[test]
fn wait_counts_only_followers_that_have_the_write() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        let follower = world.ids().into_iter().find(|node| *node != leader).expect("three nodes");
        let expect = |world: &mut World, request: &str, reply: &str| {
            assert_eq!(world.ask(leader, "a", request).as_deref(), Some(reply), "{request} with seed {seed}");
        };
        expect(&mut world, "INCR count", ":1");
        expect(&mut world, "WAIT 2 0", ":2");
        expect(&mut world, "WAIT 3 100", ":2");
        world.isolate(follower);
        expect(&mut world, "INCR count", ":2");
        expect(&mut world, "WAIT 1 0", ":1");
        expect(&mut world, "WAIT 2 100", ":1");
        world.heal();
        expect(&mut world, "WAIT 2 0", ":2");
    }
}
