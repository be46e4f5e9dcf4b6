//! A cache turns over beside idle locks, while leaders change, crash and compact their logs.

use super::World;
use super::mistakes::reveals;
use crate::base::mistake::Mistake;
use rand::RngExt;

const TAKE: [&str; 4] = [
    "SET a me NX PX 600000",
    "SET a later PX 600000",
    r#"EVAL "redis.call('set', 'b', 'me', 'px', 600000)" 0"#,
    "MSETNX c me",
];

/// Panics if a lock is evicted, if a cache write is refused, or if the nodes end up with different keys.
fn play(world: &mut World) {
    world.old_until_us.clear();
    let leader = world.wait_for_leader(None);
    world.synchronize_wall_clocks();
    let is_on = (0..50).any(|_| {
        world.pass(100);
        world.ask(leader, "admin", "CONFIG SET maxmemory 4kb maxmemory-policy allkeys-lru").as_deref() == Some("+OK")
    });
    assert!(is_on, "the feature level does not rise");
    for request in TAKE {
        world.ask(leader, "holder", request).expect("a reply");
    }

    for round in 0..5 {
        let leader = world.wait_for_leader(None);
        for nth in 0..20 {
            world.pass(20);
            let request = format!("SET page:{round}:{nth} {}", "x".repeat(200));
            let reply = world.ask(leader, &format!("cache{round}"), &request);
            assert!(reply.is_none_or(|reply| !reply.starts_with("-OOM")), "a cache write is refused");
        }
        fault(world, leader);
    }

    let leader = world.wait_for_leader(None);
    assert_eq!(world.ask(leader, "check", "EXISTS a b c").as_deref(), Some(":3"), "a lock was evicted");
    assert_eq!(world.ask(leader, "check", "EXISTS page:0:0 page:1:0").as_deref(), Some(":0"), "old entries stay");
    world.pass(1500);
    world.assert_converged();
}

fn fault(world: &mut World, leader: u64) {
    let compacting = world.random.random_range(1..=3);
    world.compact(compacting);
    world.pass(200);

    let crashing = if world.random.random_bool(0.5) { vec![leader] } else { world.ids() };
    for id in crashing {
        world.crash(id, 0.5);
        world.restart_after(id, 100);
    }
    world.pass(3000);
}

#[test]
fn eviction_takes_no_lock_through_crashes_and_compactions() {
    reveals(Mistake::EvictShortStrings, play);
}
