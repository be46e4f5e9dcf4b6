//! Checks a disk that is full of expired keys, and has no space to log their deletion.

use crate::config::Config;
use crate::storage::journal::{Simulated, WriteClass};
use crate::testing::transcript::{BEGINNING, Stage};
use std::time::Duration;

const SEGMENT_BYTES: u64 = 256 << 10;

fn request(stage: &mut Stage, request: &str) -> String {
    stage.play(&format!("A: {request}"));
    assert!(stage.engine.journal.wait_until_durable());
    stage.next_reply("A").expect("a reply")
}

/// A server that has run the request `lock`. Another client fills its disk by `command` with this `lifetime`.
fn fill_disk(lock: &str, command: &str, lifetime: &str) -> Stage {
    let disk = Simulated::default();
    let mut stage = Stage::with_journal(Config::default(), Box::new(disk.open_log(SEGMENT_BYTES).expect("a new log")));
    // The tests decide when a compaction begins.
    stage.engine.local.debug.tick_paused = true;
    stage.play(&format!("B: {lock}"));
    for n in 0..300 {
        assert!(!request(&mut stage, &format!("{command} {n:01000} A {lifetime}")).starts_with('-'));
    }
    disk.set_capacity(Some(disk.used()));
    while stage.engine.journal.check_space(WriteClass::Expiry).is_ok() {
        assert_eq!(request(&mut stage, &format!("PEXPIRE {:01000} 1000", 0)), ":1");
    }
    stage
}

/// Runs the compaction that is due but no other timers, and checks that it writes a small snapshot.
fn compact(stage: &mut Stage) {
    stage.engine.compact_if_due();
    assert!(stage.engine.local.persistence.running_snapshot().is_some());
    for waited_ms in 0.. {
        assert!(stage.engine.local.persistence.compactions().failures == 0 && waited_ms < 60_000);
        if stage.engine.local.persistence.running_snapshot().is_none()
            && stage.engine.journal.check_space(WriteClass::Growth).is_ok()
        {
            return assert!(stage.engine.journal.status().is_some_and(|log| log.snapshot_bytes < SEGMENT_BYTES / 4));
        }
        stage.engine.snapshot_slice(1000);
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn compaction_frees_the_space_and_no_step_of_the_clock_restores_the_keys() {
    for lifetime in ["PX 1000".to_owned(), format!("PXAT {}", BEGINNING.0 + 1000)] {
        let mut stage = fill_disk("SET held A PX 100000000", "SET", &lifetime);
        stage.advance(2000);
        compact(&mut stage);
        assert!(stage.engine.dataset.state.key_count() > 200);
        stage.clock.step_wall_us(-3_600_000_000);
        assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
        stage.engine.reload_journal().expect("a sound log");
        assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
        assert_eq!(request(&mut stage, "SET new A NX PX 1000"), "+OK");
    }
}

#[test]
fn compaction_keeps_a_session_lock_whose_extension_is_late() {
    let mut stage = fill_disk("LOCK held A SESSION", "SET", "PX 1000");
    stage.clock.advance_us(3_600_000_000);
    stage.engine.dataset.read_clock();
    compact(&mut stage);
    stage.engine.reload_journal().expect("a sound log");
    assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
}

#[test]
fn locks_of_a_closed_connection_leave_space_for_renewals_and_for_a_compaction() {
    let mut stage = fill_disk("SET held A PX 100000000", "LOCK", "SESSION");
    stage.play("A.close\nadvance 100000");
    assert_eq!(request(&mut stage, "PEXPIRE held 100000000"), ":1");
    compact(&mut stage);
    stage.engine.reload_journal().expect("a sound log");
    assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
}

#[test]
fn journal_is_loaded_only_after_the_thread_of_the_compaction_has_ended() {
    let mut stage = fill_disk("SET held A PX 100000000", "SET", "PX 1000");
    stage.advance(2000);
    stage.engine.compact().expect("it begins");
    while stage.engine.local.persistence.scanned_keys().is_some() {
        stage.engine.snapshot_slice(1000);
    }
    stage.engine.storage().cancel_snapshot();
    stage.engine.rebuild().expect("a sound log");
    assert_eq!(stage.engine.dataset.state.key_count(), 1);
}

#[test]
fn compaction_begins_after_a_large_value_has_expired() {
    let disk = Simulated::default();
    let mut stage = Stage::with_journal(Config::default(), Box::new(disk.open_log(SEGMENT_BYTES).expect("a new log")));
    request(&mut stage, &format!("SET large {} PX 5000000", "x".repeat(SEGMENT_BYTES as usize * 2 / 5)));
    let rewrite = |stage: &mut Stage| {
        stage.engine.compact().expect("it begins");
        while stage.engine.local.persistence.running_snapshot().is_some() {
            stage.engine.snapshot_slice(1000);
        }
    };
    rewrite(&mut stage);
    disk.set_capacity(Some(disk.used()));
    while stage.engine.journal.check_space(WriteClass::Growth).is_ok() {
        request(&mut stage, &format!("SET small {:01000}", 0));
    }
    rewrite(&mut stage);
    let log = stage.engine.journal.status().expect("a log");
    assert!(log.write_error.is_some() && !log.wants_snapshot, "{log:?}");
    stage.advance(6_000_000);
    assert!(stage.engine.journal.wait_until_durable());
    compact(&mut stage);
}

#[test]
fn compaction_keeps_a_lock_that_the_watchdog_extends() {
    let mut stage = fill_disk("CONFIG SET lock-watchdog 'held 5s'\nB: SET held A NX PX 500", "SET", "PX 1000");
    stage.advance(2000);
    compact(&mut stage);
    stage.engine.reload_journal().expect("a sound log");
    stage.advance(3000);
    assert_eq!(request(&mut stage, "PTTL held"), ":500");
}
