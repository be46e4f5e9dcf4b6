//! Turns, with random callers that give up, are interrupted, pause and die, and while leaders crash and change.
//!
//! `crowd.rs` has processes that wait for locks as Redisson does, and `ledger.rs` checks and counts what they get.
//! `servers.rs` connects them to one server or to a cluster. `loads.rs` compares known loads with and without turns.

mod crowd;
mod ledger;
mod loads;
mod servers;

use crowd::{App, Crowd, Lock};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use servers::{Cluster, OneServer};

const PAUSE_MS: i64 = 400;

/// Plays one seed. Panics if two threads hold a lock, if a process is not woken in time, or if turns take too much
/// of its pool.
pub(super) fn play(seed: u64) {
    play_faults_of_callers(seed);
    play_faults_of_leaders(seed);
}

fn random_lock(random: &mut SmallRng) -> Lock {
    let read_write = Lock::ReadWrite { one_writer_in: *[1, 3, 30].choose(random).expect("a choice") };
    if random.random() { Lock::Plain } else { read_write }
}

fn play_faults_of_callers(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let (lock, count) = (random_lock(&mut random), random.random_range(2..=6));
    let mut pick = |choices: &[i64]| *choices.choose(&mut random).expect("a choice");
    let keys = pick(&[1, 1, 2, 6]) as usize;
    let app = |_| App {
        lock,
        keys,
        threads: pick(&[0, 1, 2, 5, 30]) as usize,
        pool: pick(&[1, 10, 64, 64]) as usize,
        listeners: pick(&[1, 1, 5]) as usize,
        db: pick(&[0, 0, 0, 0, 1]) as usize,
        start_ms: pick(&[0, 0, 500]),
        wait_ms: pick(&[0, 30, 200, 5000]),
        work_ms: pick(&[0, 5, 5, 20]),
        pause_ms: pick(&[20, 100]),
        lag_ms: pick(&[0, 0, 0, 10, 30]),
        interrupted_percent: pick(&[0, 0, 30]) as u32,
    };
    let mut apps: Vec<_> = (0..count).map(app).collect();
    apps.push(App { lock, keys, threads: 8 * keys, work_ms: 10, ..App::default() });

    let mut crowd = Crowd::new(OneServer::new(seed, "yes"), &apps, seed);
    for _ in 0..3 {
        crowd.run(random.random_range(200..800));
        let victim = random.random_range(0..count);
        if random.random_ratio(1, 3) { crowd.kill(victim) } else { crowd.pause(victim, PAUSE_MS) }
    }
    crowd.run(PAUSE_MS);
    assert!(crowd.finish().grants(count) > 0, "the process without a fault never gets the lock");
}

/// A thread sleeps until a message wakes it, however long that takes. So a run only ends if no free lock stays
/// unannounced. Only callers of a read-write lock give up, because Redisson itself can miss the message for them.
fn play_faults_of_leaders(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let lock = random_lock(&mut random);
    let wait_ms = if lock == Lock::Plain { 600_000 } else { 3000 };
    let apps = [8, 2, 2].map(|threads| App { lock, threads, wait_ms, work_ms: 10, pause_ms: 20, ..App::default() });

    let mut crowd = Crowd::new(Cluster::new(seed), &apps, seed);
    for _ in 0..3 {
        crowd.run(random.random_range(PAUSE_MS..3 * PAUSE_MS));
        match random.random_range(0..3) {
            0 => crowd.servers.crash_leader(),
            1 => crowd.servers.change_leader(),
            _ => crowd.pause(random.random_range(0..apps.len()), PAUSE_MS),
        }
    }
    let ledger = crowd.finish();
    assert!((0..apps.len()).all(|app| ledger.grants(app) > 0), "a process never gets the lock");
    crowd.servers.assert_converged();
}

#[test]
fn no_fault_of_a_caller_starves_a_process_or_hides_a_free_lock() {
    (1000..1000 + crate::testing::size::cases(20) as u64).for_each(play_faults_of_callers);
}
