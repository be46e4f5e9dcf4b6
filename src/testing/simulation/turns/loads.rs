//! The loads of the benchmark, and those that turns could harm. Each runs with turns, and without them as on Redis.
//!
//! Requests take no CPU time here, so the scripts for each call stand for that cost.

use super::crowd::{App, Crowd, Lock};
use super::ledger::{Call, Ledger};
use super::servers::{OneServer, Servers};

/// The calls of the first moments do not count for the waits, because the lock is not hot yet.
const WARM_UP_US: i64 = 500_000;

struct Run {
    ledger: Ledger,
    start_us: i64,
    end_us: i64,
}

impl Run {
    fn new(gives_turns: &str, apps: &[App], ms: i64) -> Self {
        let mut crowd = Crowd::new(OneServer::new(1, gives_turns), apps, 1);
        let start_us = crowd.servers.now_us();
        crowd.run(ms);
        Self { end_us: crowd.servers.now_us(), ledger: crowd.finish(), start_us }
    }

    /// With turns and without.
    fn both(apps: &[App], ms: i64) -> [Self; 2] {
        ["yes", "no"].map(|gives_turns| Self::new(gives_turns, apps, ms))
    }

    fn grants(&self) -> f64 {
        self.ledger.calls.iter().filter(|call| call.is_granted && call.ended_us <= self.end_us).count() as f64
    }

    fn scripts_per_grant(&self) -> f64 {
        self.ledger.scripts as f64 / self.ledger.calls.iter().filter(|call| call.is_granted).count() as f64
    }

    fn mean_pool_wait_us(&self) -> f64 {
        self.ledger.pool_wait_us as f64 / self.ledger.scripts as f64
    }

    fn timeouts(&self, counts: impl Fn(&Call) -> bool) -> usize {
        self.ledger.calls.iter().filter(|call| !call.is_granted && counts(call)).count()
    }

    /// Of all waits except those of readers.
    fn p99_ms(&self) -> i64 {
        let calls = self.ledger.calls.iter().filter(|it| !it.is_reader && it.began_us > self.start_us + WARM_UP_US);
        let mut waits_us: Vec<_> = calls.map(|call| call.ended_us - call.began_us).collect();
        waits_us.sort_unstable();
        waits_us.get(waits_us.len() * 99 / 100).map_or(0, |us| us / 1000)
    }
}

fn read_write(one_writer_in: u32, threads: usize, work_ms: i64) -> App {
    App { lock: Lock::ReadWrite { one_writer_in }, threads, work_ms, ..App::default() }
}

/// 60 calls a second, of which the lock can serve 20.
fn overloaded() -> App {
    App { threads: 60, wait_ms: 500, work_ms: 50, pause_ms: 500, ..App::default() }
}

#[test]
fn threads_of_large_and_small_processes_wait_about_one_round() {
    for sizes in [[25, 25, 25, 25], [50, 5, 5, 5]] {
        let [with, without] = Run::both(&sizes.map(|threads| App { threads, ..App::default() }), 2000);
        let round_ms = sizes.iter().sum::<usize>() as f64 * 2000.0 / with.grants();
        assert!((with.p99_ms() as f64) < 1.3 * round_ms && without.p99_ms() as f64 > 2.0 * round_ms);
        assert!(with.grants() >= 0.9 * without.grants());
    }
}

#[test]
fn writer_among_overlapping_readers_waits_little_longer_than_they_read() {
    let [with, without] = Run::both(&[read_write(200, 10, 10); 4], 2000);
    assert!(with.p99_ms() < 200 && without.p99_ms() > 1000);
    assert!(with.grants() >= 0.95 * without.grants() && with.timeouts(|_| true) == 0);
}

#[test]
fn release_of_a_writer_wakes_one_of_the_others() {
    let with = Run::new("yes", &[read_write(1, 25, 2); 4], 3000);
    assert!(with.scripts_per_grant() < 5.0 && with.p99_ms() < 400);
}

#[test]
fn many_readers_and_writers_alternate() {
    let [with, without] = Run::both(&[read_write(20, 25, 2); 4], 1500);
    assert!(with.p99_ms() * 3 < without.p99_ms() && with.scripts_per_grant() < without.scripts_per_grant());
    assert!(with.grants() >= without.grants() && with.timeouts(|_| true) == 0);
}

#[test]
fn readers_are_rarely_delayed_where_that_cannot_help() {
    let long_reads = App { pause_ms: 500, ..read_write(50, 20, 1000) };
    let small_pool = App { pool: 2, pause_ms: 0, ..read_write(500, 10, 50) };
    let crowded_pool = App { pause_ms: 50, ..read_write(500, 100, 100) };
    for (app, ms) in [(long_reads, 10_000), (small_pool, 5000), (crowded_pool, 5000)] {
        let [with, without] = Run::both(&[app; 2], ms);
        assert!(with.grants() >= 0.9 * without.grants());
    }
}

#[test]
fn patient_caller_beside_an_overloaded_process_never_times_out() {
    let patient = App { threads: 1, wait_ms: 2000, pause_ms: 50, start_ms: 3000, ..overloaded() };
    let [with, without] = Run::both(&[overloaded(), patient], 10_000);
    assert_eq!(with.timeouts(|call| call.app == 1), 0);
    assert!(with.ledger.grants(1) * 10 >= without.ledger.grants(1) * 8);
}

#[test]
fn process_with_one_impatient_caller_gets_its_share_beside_patient_ones() {
    let patient = App { threads: 8, wait_ms: 30_000, work_ms: 100, pause_ms: 20, ..App::default() };
    for listeners in [1, 5] {
        let impatient = App { threads: 1, wait_ms: 1000, listeners, ..patient };
        let with = Run::new("yes", &[patient, patient, patient, impatient], 30_000);
        assert!(with.ledger.grants(3) as f64 >= with.grants() / 20.0);
    }
}

#[test]
fn slow_processes_with_many_hot_locks_wait_little_longer_for_a_connection() {
    let slow = App { keys: 40, threads: 40, pool: 10, listeners: 5, lag_ms: 25, work_ms: 200, ..App::default() };
    let [with, without] = Run::both(&[App { pause_ms: 0, ..slow }; 3], 5000);
    assert!(with.mean_pool_wait_us() <= 1.2 * without.mean_pool_wait_us());
    assert!(with.grants() >= 0.95 * without.grants());
}

#[test]
fn process_that_joins_an_overload_gets_its_share() {
    for threads in [60, 15] {
        let [with, without] = Run::both(&[overloaded(), App { threads, start_ms: 3000, ..overloaded() }], 10_000);
        assert!(with.ledger.grants(1) * 10 >= without.ledger.grants(1) * 8);
    }
}

#[test]
fn turns_that_go_to_the_wrong_subscribers_cost_few_grants() {
    let short_waits = [App { keys: 12, threads: 10, wait_ms: 100, work_ms: 20, ..App::default() }; 6];
    let two_databases = [0, 1, 0, 1].map(|db| App { db, threads: 10, work_ms: 10, ..App::default() });
    let mut listeners = vec![App { threads: 0, ..App::default() }; 50];
    listeners.extend([App { threads: 10, work_ms: 10, ..App::default() }; 4]);

    for apps in [&short_waits[..], &two_databases, &listeners] {
        let [with, without] = Run::both(apps, 4000);
        assert!(with.grants() >= 0.95 * without.grants());
    }
}

/// The exception is the turn of a reader: those that are delayed meanwhile enter with it, at most once for each thread.
#[test]
fn delayed_attempts_lose_although_a_process_misses_its_turns() {
    let plain = App { threads: 10, work_ms: 5, ..App::default() };
    for (app, late_grants_max) in [(plain, 0), (read_write(20, 10, 10), 40)] {
        let mut crowd = Crowd::new(OneServer::new(1, "yes"), &[app; 4], 1);
        for victim in 0..4 {
            crowd.run(600);
            crowd.pause(victim, 30);
        }
        assert!(crowd.finish().late_grants <= late_grants_max);
    }
}

#[test]
fn interrupts_orphan_few_more_holds_than_without_turns() {
    for app in [App { threads: 10, work_ms: 5, ..App::default() }, read_write(50, 10, 20), read_write(50, 10, 300)] {
        let [with, without] = Run::both(&[App { interrupted_percent: 30, pause_ms: 30, ..app }; 4], 5000);
        assert!(with.ledger.orphans <= without.ledger.orphans + 4);
    }
}
