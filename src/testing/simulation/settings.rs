//! Settings and users that were changed at a leader, when another server begins to lead.

use super::World;
use crate::storage::journal::NodeId;
use crate::testing::size::seeds;

const REFUSED: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

fn expect(world: &mut World, node: NodeId, client: &str, exchanges: &[(&str, &str)]) {
    for (request, reply) in exchanges {
        assert_eq!(world.ask(node, client, request).as_deref(), Some(*reply), "{request}");
    }
}

#[test]
fn a_new_leader_has_the_settings_and_users_of_the_cluster() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let first = world.wait_for_leader(None);
        expect(
            &mut world,
            first,
            "a",
            &[
                ("CONFIG SET maxmemory 1gb notify-keyspace-events Ex loglevel warning", "+OK"),
                ("ACL SETUSER eve on >old ~* +@all", "+OK"),
                ("ACL SETUSER bob on >secret ~lock:* +get (~free:* +set)", "+OK"),
                ("ACL DELUSER eve", ":1"),
            ],
        );
        world.crash(first, 1.0);
        world.restart_after(first, 1_000);
        let second = world.wait_for_leader(Some(first));
        expect(
            &mut world,
            second,
            "b",
            &[
                ("CONFIG GET maxmemory", "[\"maxmemory\", \"1073741824\"]"),
                ("CONFIG GET notify-keyspace-events", "[\"notify-keyspace-events\", \"xE\"]"),
                // It belongs to the node.
                ("CONFIG GET loglevel", "[\"loglevel\", \"notice\"]"),
                ("AUTH eve old", REFUSED),
                ("AUTH bob secret", "+OK"),
                ("GET lock:1", "nil"),
                ("SET free:1 x", "+OK"),
                ("GET other", "-NOPERM this user has no permissions to access one of the keys used as arguments"),
            ],
        );
        expect(
            &mut world,
            second,
            "c",
            &[
                ("CONFIG SET requirepass \"top secret\"", "+OK"),
                ("CONFIG SET maxmemory 2gb", "+OK"),
                ("ACL DELUSER bob", ":1"),
            ],
        );
        world.pass(1_500);
        world.crash(second, 1.0);
        let third = world.wait_for_leader(Some(second));
        expect(
            &mut world,
            third,
            "d",
            &[
                ("PING", "-NOAUTH Authentication required."),
                ("AUTH bob secret", REFUSED),
                ("AUTH \"top secret\"", "+OK"),
                ("CONFIG GET maxmemory", "[\"maxmemory\", \"2147483648\"]"),
            ],
        );
    }
}

#[test]
fn a_deposed_leader_forgets_settings_that_no_other_node_has() {
    let mut world = World::new(0);
    let old = world.wait_for_leader(None);
    expect(&mut world, old, "a", &[("CONFIG SET timeout 100", "+OK"), ("ACL SETUSER bob on >secret", "+OK")]);
    world.isolate(old);
    world.request(old, "a", "CONFIG SET timeout 200 maxmemory 1gb");
    world.request(old, "a", "ACL SETUSER eve on >secret");
    world.wait_for_leader(Some(old));
    world.cut.clear();
    world.pass(1_000);
    world.assert_converged();
    let leader = loop {
        match world.wait_for_leader(None) {
            leader if leader == old => break leader,
            other => {
                world.crash(other, 1.0);
                world.restart_after(other, 1_000);
                world.wait_for_leader(Some(other));
                world.pass(1_500);
            }
        }
    };
    expect(
        &mut world,
        leader,
        "b",
        &[
            ("CONFIG GET timeout", "[\"timeout\", \"100\"]"),
            ("CONFIG GET maxmemory", "[\"maxmemory\", \"0\"]"),
            ("AUTH eve secret", REFUSED),
            ("AUTH bob secret", "+OK"),
        ],
    );
}

#[test]
fn a_follower_gets_settings_and_users_with_a_snapshot() {
    let mut world = World::new(1);
    let leader = world.wait_for_leader(None);
    expect(&mut world, leader, "a", &[("CONFIG SET timeout 100", "+OK"), ("ACL SETUSER bob on >secret", "+OK")]);
    world.pass(100);
    world.send_snapshot();
}
