//! Locks that the watchdog keeps past their leases, while leaders change, crash and compact their logs.

use super::World;
use super::mistakes::reveals;
use crate::base::mistake::Mistake;
use crate::testing::size::seeds;
use rand::RngExt;

const MAXIMUM_MS: i64 = 2000;
const TAKE: [&str; 3] = [
    "SET KEY a NX PX LEASE",
    r#"EVAL "redis.call('set', 'KEY', 'a') redis.call('pexpire', 'KEY', LEASE)" 0"#,
    r#"EVAL "redis.call('hset', 'KEY', ARGV[1], 1) redis.call('pexpire', 'KEY', LEASE)" 0 OWNER"#,
];

/// A lock must exist through the first server time, and must not exist after the second.
struct Bounds {
    key: String,
    earliest_end: i64,
    latest_end: i64,
}

/// Panics if a lock ends before its lease, ends before its maximum although its holder lives, or outlasts that maximum.
pub(super) fn play(world: &mut World) {
    let locks = take_locks(world);
    for step in 0..1000 {
        world.pass(50);
        let Some(leader) = world.leader() else { continue };
        if check(world, leader, &locks) {
            world.heal();
            world.pass(1500);
            return world.assert_converged();
        }
        if step % 15 == 5 && step < 60 {
            fault(world, leader);
        }
    }
    panic!("server time does not reach the maximum");
}

/// Keys that begin with `w` follow the client name, and those with `c` the connection. Returns the leader.
fn turn_on(world: &mut World) -> u64 {
    world.old_until_us.clear();
    let leader = world.wait_for_leader(None);
    world.synchronize_wall_clocks();
    let request =
        format!("CONFIG SET lock-watchdog 'w* {MAXIMUM_MS}ms c* {MAXIMUM_MS}ms connection long* 1h connection'");
    let is_on = (0..50).any(|_| {
        world.pass(100);
        world.ask(leader, "admin", &request).as_deref() == Some("+OK")
    });
    assert!(is_on, "the feature level does not rise");
    leader
}

/// Takes each kind of lock twice under each form of rule. The holder of the second one leaves.
fn take_locks(world: &mut World) -> Vec<Bounds> {
    let leader = turn_on(world);
    let take = |(nth, request): (usize, &&str)| {
        let key = format!("{}{nth}", if nth < 2 * TAKE.len() { 'w' } else { 'c' });
        let leaves = nth / TAKE.len() % 2 == 1;
        let request = request.replace("KEY", &key).replace("OWNER", "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1");
        let request = request.replace("LEASE", &world.random.random_range(200..1500).to_string());
        world.ask(leader, &key, &format!("CLIENT SETNAME {key}")).expect("a reply");
        world.ask(leader, &key, &request).expect("a reply");

        let deadline = world.on_node(leader, |stage| {
            if leaves {
                stage.close(&key);
            }
            stage.engine.state().deadline_of(0, key.as_bytes())
        });
        let lease_end = deadline.flatten().expect("the lock is held").at.0;
        let latest_end = lease_end + MAXIMUM_MS;
        Bounds { key, earliest_end: if leaves { lease_end } else { latest_end }, latest_end }
    };
    TAKE.iter().cycle().take(4 * TAKE.len()).enumerate().map(take).collect()
}

/// Returns whether all locks are past their maximum.
fn check(world: &mut World, leader: u64, locks: &[Bounds]) -> bool {
    let checked = world.on_node(leader, |stage| {
        let now = stage.clock.now();
        for Bounds { key, earliest_end, latest_end } in locks.iter().filter(|_| stage.engine.leads()) {
            let is_held = stage.engine.state().live_value(0, key.as_bytes(), now).is_some();
            assert!(is_held || now.0 > *earliest_end, "{key} has ended early");
            assert!(!is_held || now.0 <= *latest_end, "{key} outlasts its maximum");
        }
        stage.engine.leads() && locks.iter().all(|lock| now.0 > lock.latest_end)
    });
    checked == Some(true)
}

fn fault(world: &mut World, leader: u64) {
    world.heal();
    let compacting = world.random.random_range(1..=3);
    world.compact(compacting);

    let crashing = match world.random.random_range(0..4) {
        0 => return world.transfer_leadership(leader, leader % 3 + 1),
        1 => return world.isolate(leader),
        2 => vec![leader],
        _ => world.ids(),
    };
    for id in crashing {
        world.crash(id, 0.5);
        world.restart_after(id, 100);
    }
}

#[test]
fn no_failover_ends_an_extension_or_restarts_its_maximum() {
    reveals(Mistake::RestartMaximum, play);
    reveals(Mistake::ForgetScriptedOrigin, play);
}

#[test]
fn lock_follows_the_connection_that_renews_it_after_a_fault() {
    for seed in seeds(6) {
        let mut world = World::new(seed);
        let old = turn_on(&mut world);
        for key in ["long-renewed", "long-in-doubt"] {
            assert_eq!(world.ask(old, "first", &format!("SET {key} token NX PX 500")).as_deref(), Some("+OK"));
        }
        fault(&mut world, old);
        world.pass(5000);

        let leader = world.wait_for_leader(None);
        let renew = r#"EVAL "return redis.call('pexpire', KEYS[1], 500)" 1 long-renewed token"#;
        assert_eq!(world.ask(leader, "second", renew).as_deref(), Some(":1"));
        world.pass(1000);
        assert_eq!(world.ask(leader, "sibling", "DBSIZE").as_deref(), Some(":2"));

        world.on_node(leader, |stage| stage.close("second"));
        world.pass(200);
        let exist = ["long-renewed", "long-in-doubt"].map(|key| world.ask(leader, "sibling", &format!("EXISTS {key}")));
        assert_eq!(exist.each_ref().map(Option::as_deref), [Some(":0"), Some(":1")], "seed {seed}");
    }
}

#[test]
fn extended_locks_add_only_the_clock_to_the_journal() {
    let mut world = World::new(0);
    take_locks(&mut world);
    let leader = world.wait_for_leader(None);
    assert_eq!(world.ask(leader, "admin", "CONFIG SET lock-watchdog 'w* 1h'").as_deref(), Some("+OK"));
    world.pass(3000);

    let entries = world.entries();
    world.pass(10_000);
    assert!((9..=12).contains(&(world.entries() - entries)), "{} entries", world.entries() - entries);
    assert_eq!(world.ask(leader, "admin", "DBSIZE").as_deref(), Some(":3"));
}
