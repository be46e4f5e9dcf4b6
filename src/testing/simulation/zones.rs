//! What happens while a commit is on its way: further commits begin, and Redisson's waiters wake up.

use super::World;
use crate::storage::journal::NodeId;
use crate::testing::size::seeds;

const CHANNEL: &str = "redisson_lock__channel:{l}";

/// A script that runs two commands.
fn script(first: &str, second: &str) -> String {
    let call = |command: &str| format!("redis.call('{}')", command.replace(' ', "','"));
    format!("EVAL \"{} {} return 1\" 0", call(first), call(second))
}

/// A leader on which `a` holds the lock `l`, and on which each of the listeners has subscribed.
fn start(seed: u64, listeners: &[(&str, &str)]) -> (World, NodeId) {
    let mut world = World::new(seed);
    let leader = world.wait_for_leader(None);
    assert_eq!(world.ask(leader, "a", "HSET l a 1").as_deref(), Some(":1"));
    for (name, request) in listeners {
        assert!(world.ask(leader, &format!("{name}.listener"), request).is_some());
    }
    // A subscriber of a free lock may have missed a release at an earlier leader, so it gets a message.
    world.pass(100);
    world.replies.clear();
    (world, leader)
}

/// The clients that get something within 50 ms.
fn receivers(world: &mut World) -> Vec<String> {
    world.pass(50);
    world.replies.drain(..).filter_map(|(client, text)| text.and(Some(client))).collect()
}

#[test]
fn release_that_is_lost_wakes_a_waiter_but_grants_nothing() {
    for seed in seeds(3) {
        let subscribe = format!("SUBSCRIBE {CHANNEL}");
        let listeners = [("waiter", &*subscribe), ("pattern", "PSUBSCRIBE redisson_*"), ("other", "SUBSCRIBE news")];
        let (mut world, old) = start(seed, &listeners);
        world.isolate(old);
        world.request(old, "a", &script("del l", &format!("publish {CHANNEL} 0")));
        assert_eq!(receivers(&mut world), ["waiter.listener"]);
        world.request(old, "b", "HSETNX l owner b");
        world.request(old, "c", "PUBLISH news released");
        assert_eq!(receivers(&mut world), [""; 0]);

        let new = world.wait_for_leader(Some(old));
        world.heal();
        world.pass(1_000);
        assert_eq!(receivers(&mut world), [""; 0]);
        assert_eq!(world.ask(new, "d", "HKEYS l").as_deref(), Some(r#"["a"]"#));
        world.assert_converged();
    }
}

#[test]
fn only_the_message_of_a_release_leaves_before_its_commit() {
    let fair = "redisson_lock__channel:{l}:5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
    for (change, prefix, channel, message, is_early) in [
        ("del l", "", CHANNEL, "0", true),
        ("del l", "s", CHANNEL, "0", true),
        ("del l", "", fair, "0", true),
        ("hdel l a", "", "redisson_rwlock:{l}", "1", true),
        ("del l", "", CHANNEL, "data", false),
        ("hset l b 1", "", CHANNEL, "0", false),
        ("del l", "", "redisson_lock__channel:{m}", "0", false),
        ("del l", "", "redisson_sc:{l}", "1", false),
        ("del l", "", "l", "0", false),
    ] {
        let subscribe = format!("{prefix}subscribe {channel}");
        let (mut world, leader) = start(0, &[("waiter", &subscribe), ("bystander", "SUBSCRIBE redisson_rwlock:{n}")]);
        world.isolate(leader);
        world.request(leader, "a", &script(change, &format!("{prefix}publish {channel} {message}")));
        assert_eq!(receivers(&mut world).len(), usize::from(is_early), "{change}, {channel} {message}");
    }
}

#[test]
fn between_zones_a_write_does_not_wait_for_the_commit_before_it() {
    let mut world = World::new(0);
    (world.delay_us, world.sync_us_max) = (2_000, 1_000);
    let leader = world.wait_for_leader(None);
    for _ in 0..10 {
        assert_eq!(world.ask(leader, "a", "SET key a").as_deref(), Some("+OK"));
        world.pass(50);
    }
    // The second entry is in the log before the first one can be committed.
    let before = world.last_entry(leader);
    for client in ["a", "b"] {
        world.request(leader, client, "SET key b");
        world.pass(1);
    }
    assert_eq!((world.last_entry(leader) - before, world.replies.len()), (2, 0));
}
