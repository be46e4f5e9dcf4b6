//! Checks how the engine depends on the journal: replies wait for a commit, a full disk refuses writes, and lost
//! entries are undone. The submodules check the details.

mod delayed_replies;
mod expired_on_full_disk;
mod full_journal;
mod probes;

use crate::config::Config;
use crate::storage::journal::WriteClass;
use crate::testing::transcript::Stage;

#[test]
fn reply_waits_for_the_last_write_to_its_keys() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: SET k v\nA! nothing\nB: GET k\nB! nothing\nC: GET other\nC= nil\nC: DBSIZE\nC! nothing");
    journal.commit_all();
    stage.play("A= +OK\nB= \"v\"\nC= :1");
}

#[test]
fn full_disk_refuses_writes_and_allows_reads() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: SET k v");
    journal.commit_all();
    stage.play("A= +OK");
    journal.refuse(&[WriteClass::Growth]);
    stage.play("A: SET k w\nA= -MISCONF Errors writing to the AOF file: No space left on device\nA: GET k\nA= \"v\"");
    journal.refuse(&[]);
    stage.play("A: SET k w");
    journal.commit_all();
    stage.play("A= +OK");
}

/// Redisson closes a connection whose PING fails.
#[test]
fn ping_fails_if_even_releases_are_refused() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    journal.refuse(&[WriteClass::Growth]);
    stage.play("A: PING\nA= +PONG");
    journal.refuse(&[WriteClass::Growth, WriteClass::Release]);
    stage.play("A: PING\nA= -MISCONF Errors writing to the AOF file: No space left on device");
}

#[test]
fn changes_that_the_journal_lost_are_undone() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: SET k old");
    journal.commit_all();
    stage.play("A= +OK\nA: SET k new\nA! nothing");
    assert!(!stage.engine.recover_if_lost());
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    stage.play("A! nothing\nB: GET k\nB= \"old\"");
}
