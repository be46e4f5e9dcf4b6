//! Plays the workloads with many seeds, on all cores.
//!
//! `SIMULATION_SEEDS=1000..2000` chooses the seeds. `SIMULATION_SEEDS=1000..` has no end, until the Unix time
//! `SIMULATION_UNTIL`.
//!
//! `cargo test --profile ci` plays a seed in a fifth of the time.

use super::workload::play;
use crate::base::coverage::RareCase;
use crate::base::time::Clock;
use crate::testing::size::cases;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{available_parallelism, scope};

/// After so many failures no new seed begins.
const FAILURES_MAX: usize = 10;

/// A search of so many seeds must meet each of these cases, or the faults have become too mild.
const LONG_SEARCH_SEEDS: u64 = 100;
const CASES: [RareCase; 5] = [
    RareCase::LeaderDiscardsState,
    RareCase::FollowerDiscardsState,
    RareCase::CommitPrecedesOwnDisk,
    RareCase::EntriesAreReplaced,
    RareCase::EntriesAreSentFromDisk,
];

#[derive(Default)]
struct Results {
    passed: u64,
    /// What went wrong, by seed.
    failures: BTreeMap<u64, String>,
    snapshots_installed: u64,
    nodes_added: u64,
    /// How often each of the [`CASES`] was met.
    cases: BTreeMap<RareCase, u64>,
}

fn play_all(next: &AtomicU64, end: u64, until_s: i64, results: &Mutex<Results>) {
    let clock = Clock::system();
    while clock.wall_us() / 1_000_000 < until_s && results.lock().failures.len() < FAILURES_MAX {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            break;
        }
        let played = catch_unwind(|| {
            super::agents::play(seed);
            super::forgotten::play(seed);
            super::modes::play(seed);
            super::planned::play(seed);
            super::promise::play(seed);
            super::turns::play(seed);
            super::watchdog::play(&mut super::World::new(seed));
            play(seed)
        });
        let mut results = results.lock();
        match played {
            Ok((snapshots_installed, nodes_added)) => {
                results.passed += 1;
                results.snapshots_installed += snapshots_installed;
                results.nodes_added += nodes_added;
            }
            Err(error) => {
                let text = error.downcast_ref::<String>().cloned();
                let text = text.or_else(|| error.downcast_ref::<&str>().map(|text| (*text).to_owned()));
                results.failures.insert(seed, text.unwrap_or_default());
            }
        }
    }

    for case in CASES {
        *results.lock().cases.entry(case).or_default() += case.count();
    }
}

#[test]
fn locks_survive_random_faults() {
    let seeds = std::env::var("SIMULATION_SEEDS").unwrap_or_else(|_| format!("0..{}", cases(16).max(2)));
    let (first, end) = seeds.split_once("..").expect("a range");
    let first: u64 = first.parse().expect("a number");
    let end = if end.is_empty() { u64::MAX } else { end.parse().expect("a number") };
    let until_s = std::env::var("SIMULATION_UNTIL").map_or(i64::MAX, |time| time.parse().expect("a Unix time"));
    let (next, results) = (AtomicU64::new(first), Mutex::default());
    scope(|scope| {
        for _ in 0..available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| play_all(&next, end, until_s, &results));
        }
    });
    let Results { passed, failures, snapshots_installed, nodes_added, cases } = results.into_inner();
    let played = passed + failures.len() as u64;
    let mut summary = format!("{passed} of {played} seeds passed: {first}..{}. Cases: {cases:?}\n", first + played);
    for (seed, error) in &failures {
        let command = format!("SIMULATION_SEEDS={seed}..{} cargo test locks_survive_random_faults", seed + 1);
        let _ = writeln!(summary, "Seed {seed} fails: {error}\nTo repeat it: {command}");
    }
    // Shown even if the test passes.
    io::stdout().write_all(summary.as_bytes()).expect("an open output");
    assert!(failures.is_empty(), "locks do not survive with the seeds {:?}", failures.keys());
    assert!(passed > 0, "no seed was played");
    if passed >= LONG_SEARCH_SEEDS {
        assert!(snapshots_installed > 0, "no follower needed a snapshot");
        assert!(nodes_added > 0, "no node was added");
        assert!(cases.values().all(|count| *count > 0), "a case was never met");
    }
}
