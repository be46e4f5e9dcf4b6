//! The quota on a bare engine. This file checks the levels that the engine reports, and the limits of the disk.

mod eviction;
mod reserve;
mod scripts;
mod workers;

use super::LockChange;
use crate::config::Config;
use crate::lock::native::request::{Acquire, Lease, LockRequest, Mode};
use crate::storage::journal::{Memory, WriteClass};
use crate::testing::transcript::Stage;

fn assert_levels(stage: &mut Stage, [highest, memory, disk]: [&str; 3]) {
    stage.play("A: INFO");
    let info = stage.next_reply("A").expect("a reply");
    for (field, level) in [("quota_level", highest), ("quota_memory_level", memory), ("quota_disk_level", disk)] {
        assert!(info.contains(&format!("\\n{field}:{level}\\r")), "{field}:{level} in {info}");
    }
}

const REQUEST: LockRequest<'_> = LockRequest {
    db: 0,
    keys: &[b"lock"],
    owner: b"owner",
    mode: Mode::Exclusive,
    lease: Lease::Session,
    acquire: Acquire::Try,
    refuses_deadlock: false,
};

#[test]
fn info_shows_the_level_of_the_disk() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    for (refused, level) in [(0, "normal"), (1, "tight"), (3, "critical"), (4, "exhausted"), (5, "exhausted")] {
        journal.refuse(&WriteClass::ALL[..refused]);
        assert_levels(&mut stage, [level, "normal", level]);
    }
}

#[test]
fn script_that_is_too_long_can_still_store_the_result_of_its_release() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    journal.limit_size(2 << 20);
    let script = "while pcall(redis.call, 'rpush', 'list', 1) do end \
                  redis.call('del', 'list') return redis.call('set', 'result', 1)";
    stage.play(&format!("A: EVAL \"{script}\" 0"));
    journal.commit_all();
    stage.play("A= +OK");
}

#[test]
fn renewal_with_the_same_token_runs_on_a_tight_disk() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: SET lock token PX 1000");
    journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    stage.play("A: SET lock token PX 2000\nA: PSETEX lock 3000 token\nA: PSETEX lock 4000 other");
    journal.commit_all();
    stage.play("A= +OK\nA= +OK\nA= +OK\nA~ -MISCONF");
}

#[test]
fn limits_refuse_new_locks_but_no_grant_and_no_renewal() {
    let admitted = |stage: &mut Stage| {
        [LockChange::Take, LockChange::Grant, LockChange::Renew { adds_connection: false }]
            .map(|change| stage.engine.check_lock_change(change, &REQUEST).is_ok())
    };
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    assert_eq!(admitted(&mut stage), [true; 3]);
    journal.refuse(&[WriteClass::Growth]);
    assert_eq!(admitted(&mut stage), [false, true, true]);
    assert_eq!(admitted(&mut Stage::with_options(&["--maxmemory", "1"])), [false, true, true]);
}

/// Adds 3000 entries to the stream `s`, which has the group `g`. The group has not delivered them, and is at the end.
fn fill_stream(stage: &mut Stage) {
    let script = "for i = 1, 3000 do redis.call('xadd', 's', i .. '-1', 'f', 'v') end return 1";
    stage.play(&format!("A: EVAL \"{script}\" 0\nA= :1\nA: XGROUP CREATE s g $\nA= +OK"));
}

#[test]
fn deliveries_to_a_long_name_cannot_exceed_the_limit_of_an_entry() {
    let mut stage = Stage::with_journal(Config::default(), Box::new(Memory::keeping()));
    fill_stream(&mut stage);
    let (name, refused) = ("c".repeat(1 << 20), "-ERR The changes exceed 2 GB");
    stage.play(&format!("B: XREADGROUP GROUP g {name} COUNT 100000000 BLOCK 0 STREAMS s >\nB! nothing"));
    stage.play(&format!("A: XGROUP SETID s g 0\nA= +OK\nB~ {refused}"));
    stage.play("A: EVAL \"return #redis.call('xreadgroup', 'group', 'g', 'c', 'streams', 's', '>')[1][2]\" 0");
    stage.play("A= :3000");
    stage.play(&format!("A: XAUTOCLAIM s g {name} 0 0 COUNT 10000 JUSTID\nA~ {refused}"));
    stage.play(&format!("A: XCLAIM s g {name} 0{} JUSTID\nA~ {refused}", " 1-1".repeat(3000)));
    stage.play("A: XCLAIM s g other 0 1-1 JUSTID\nA= [\"1-1\"]");
}

#[test]
fn woken_consumer_cannot_use_the_reserve_for_locks() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    for request in ["XADD s 1-1 f v", "XGROUP CREATE s g $"] {
        stage.play(&format!("A: {request}"));
        journal.commit_all();
        stage.next_reply("A").expect("a reply");
    }
    stage.play("B: XREADGROUP GROUP g c BLOCK 0 STREAMS s >\nB! nothing");
    journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    stage.play("A: XGROUP SETID s g 0");
    journal.commit_all();
    stage.play("A= +OK\nB~ -MISCONF");
}
