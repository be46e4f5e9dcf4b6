//! Checks a disk that is full of expired keys, and has no space to log their deletion.

use crate::config::Config;
use crate::journal::{Simulated, WriteClass};
use crate::transcript::{BEGINNING, Stage};
use std::time::{Duration, Instant};

const SEGMENT_BYTES: u64 = 256 << 10;

fn request(stage: &mut Stage, request: &str) -> String {
    stage.play(&format!("A: {request}"));
    assert!(stage.engine.journal.wait_until_durable());
    stage.next_reply("A").expect("a reply")
}

/// A server that has run the request `lock`. Keys with this `lifetime` fill its disk.
fn fill_disk(lock: &str, lifetime: &str) -> Stage {
    let disk = Simulated::default();
    disk.set_capacity(Some(4 * SEGMENT_BYTES as usize));
    let mut stage = Stage::with_journal(Config::default(), Box::new(disk.open_log(SEGMENT_BYTES).expect("a new log")));
    request(&mut stage, lock);
    let taken = (0..).take_while(|n| request(&mut stage, &format!("SET {n:01000} A {lifetime}")) == "+OK");
    assert!(taken.count() > 500);
    stage
}

/// Runs a compaction but no other timers, and checks that it succeeds.
fn compact(stage: &mut Stage) {
    stage.engine.compact().expect("it begins");
    let start = Instant::now();
    while stage.engine.running_snapshot().is_some() || stage.engine.journal.check_space(WriteClass::Growth).is_err() {
        assert!(stage.engine.local.compactions.failures == 0 && start.elapsed() < Duration::from_secs(60));
        stage.engine.snapshot_slice(1000);
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn compaction_frees_the_space_and_no_step_of_the_clock_restores_the_keys() {
    for lifetime in ["PX 1000".to_owned(), format!("PXAT {}", BEGINNING.0 + 1000)] {
        let mut stage = fill_disk("SET held A PX 100000000", &lifetime);
        stage.advance(2000);
        compact(&mut stage);
        assert!(stage.engine.replica.state.key_count() > 300);
        stage.clock.step_wall_us(-3_600_000_000);
        assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
        stage.engine.reload_log().expect("a sound log");
        assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
        assert_eq!(request(&mut stage, "SET new A NX PX 1000"), "+OK");
    }
}

#[test]
fn compaction_keeps_a_session_lock_whose_extension_is_late() {
    let mut stage = fill_disk("LOCK held A SESSION", "PX 1000");
    stage.clock.advance_us(3_600_000_000);
    stage.engine.replica.read_clock();
    compact(&mut stage);
    stage.engine.reload_log().expect("a sound log");
    assert_eq!(request(&mut stage, "KEYS *"), r#"["held"]"#);
}
