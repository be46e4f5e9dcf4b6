//! Checks the recovery after the journal has lost entries: during a script, a transaction, a save or a pause.

use super::*;
use crate::config::{Config, Invocation};
use crate::execution::engine::{Environment, Observer, ShutdownResult, SnapshotKind};
use crate::storage::journal::{Entry, Flaky, Journal};
use crate::testing::transcript::{Scratch, Stage, WhenSlow};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

/// A server that has committed 1 as the value of `k`, and then set it to 2 without a commit.
fn with_uncommitted_change(config: Config) -> (Stage, Flaky) {
    let (mut stage, journal) = Stage::with_flaky_journal(config);
    stage.play("A: SET k 1");
    journal.commit_all();
    stage.play("A= +OK\nA: SET k 2\nA! nothing");
    (stage, journal)
}

#[test]
fn no_command_runs_between_the_loss_and_the_recovery() {
    let (mut stage, journal) = with_uncommitted_change(Config::default());
    stage.play("B: MULTI\nB= +OK\nB: CONFIG SET timeout 7\nB= +QUEUED\nB: GET k\nB= +QUEUED\nC: PING\nC= +PONG");
    journal.lose();
    stage.play("B: EXEC\nB! nothing\nA! nothing\nC! nothing");
    // That request has closed all connections. New ones see the committed data.
    stage.play(
        r#"
        N: CONFIG GET timeout
        N= ["timeout", "0"]
        N: GET k
        N= "1"
    "#,
    );
}

/// Makes a recovery take a minute.
struct SlowRecovery;

impl Observer for SlowRecovery {
    fn journal_lost(&mut self, engine: &mut Engine) {
        engine.dataset.clock.advance_us(60_000_000);
    }
}

#[test]
fn time_of_the_recovery_counts_for_no_lease() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: SET lock A PX 1000\nB: LOCK session B SESSION");
    journal.commit_all();
    stage.engine.local.observers.add(SlowRecovery);
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    journal.commit_all();
    stage.play("N: PTTL lock\nN= :999\nN: EXISTS session\nN= :1");
}

#[test]
fn a_log_that_changes_during_the_recovery_is_read_again() {
    let (mut stage, journal) = with_uncommitted_change(Config::default());
    journal.fail_recoveries(READINGS_MAX - 1);
    journal.lose();
    RareCase::JournalIsReadAgain.assert_reached(|| stage.play("B: PING\nB! nothing\nN: GET k\nN= \"1\""));
}

thread_local! {
    static JOURNAL: Flaky = Flaky::new();
}

#[test]
fn loss_ends_a_slow_script_that_has_written() {
    let journal = JOURNAL.with(Flaky::clone);
    let mut stage = Stage::with_journal(Config::default(), Box::new(journal));
    stage.engine.local.debug.scripts_call_all = true;
    stage.engine.local.env = Arc::new(WhenSlow(|| JOURNAL.with(Flaky::lose)));
    stage.play(
        r#"
        A: EVAL "redis.call('set', 'k', 1) redis.call('debug', 'sleep', 9) while true do end" 0
        A! nothing
        B: EVAL "redis.call('set', 'k', 1) redis.call('debug', 'sleep', 9) while true do pcall(redis.call, 'set', 'k', 2) end" 0
        B! nothing
        N: EXISTS k
        N= :0
        "#,
    );
}

#[test]
fn recovery_removes_all_state_of_connections() {
    let (mut stage, journal) = with_uncommitted_change(Config::default());
    stage.play(
        r#"
        B: BLPOP l 0
        C: HELLO 3
        C~ {.*
        C: CLIENT TRACKING ON BCAST
        C= +OK
        D: WATCH l
        D= +OK
        E: SUBSCRIBE c
        E= ["subscribe", "c", :1]
        F: CLIENT PAUSE 100000 WRITE
        F= +OK
        G: SET k 3
        "#,
    );
    let replid = stage.engine.local.identity.replid.clone();
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    let local = &stage.engine.local;
    assert!(
        local.waiters.len() == 0
            && local.clients.watched_keys().next().is_none()
            && local.clients.tracking().is_empty()
    );
    assert_eq!((local.pause.client_count(), local.pause.until().is_some()), (0, true), "the pause continues");
    assert_ne!(local.identity.replid, replid);
    stage.play("N: PUBSUB NUMSUB c\nN= [\"c\", :0]\nN: CLIENT UNPAUSE\nN= +OK\nN: RPUSH l x\nN: LLEN l");
    journal.commit_all();
    stage.play("N= :1\nN= :1");
}

#[test]
fn keys_expire_on_time_after_the_recovery() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: SET k 1 PX 50");
    journal.commit_all();
    stage.play("A= +OK\nA: PERSIST k\nA! nothing");
    stage.engine.take_next_wakeup();
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    assert!(stage.engine.take_next_wakeup().is_some(), "the timer is set for the new deadlines");
    stage.advance(60);
    journal.commit_all();
    stage.play("N: DBSIZE\nN= :0");
}

fn saving_in(dir: &Scratch) -> Config {
    config(&["--save", "1 1", "--dir", dir.text()])
}

fn config(options: &[&str]) -> Config {
    let options: Vec<_> = options.iter().map(Into::into).collect();
    match Invocation::parse(&options, &mut std::io::empty()) {
        Ok(Invocation::Serve(config)) => *config,
        other => panic!("{other:?}"),
    }
}

#[test]
fn image_from_before_the_loss_is_saved_again() {
    let dir = Scratch::new();
    let (mut stage, journal) = with_uncommitted_change(saving_in(&dir));
    stage.play("B: SAVE\nB= +OK");
    assert_eq!(stage.engine.local.persistence.saves().unsaved_changes(&stage.engine.dataset.recorder), 0);
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    assert_eq!(stage.engine.local.persistence.saves().unsaved_changes(&stage.engine.dataset.recorder), 1);
    stage.clock.advance_us(3_000_000);
    stage.engine.tick();
    assert_eq!(stage.engine.local.persistence.running_snapshot(), Some(SnapshotKind::Image));
}

#[test]
fn running_save_starts_again() {
    let dir = Scratch::new();
    let (mut stage, journal) = with_uncommitted_change(saving_in(&dir));
    stage.play("B: BGSAVE\nB= +Background saving started");
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    assert_eq!(stage.engine.local.persistence.running_snapshot(), None);
    stage.engine.tick();
    assert_eq!(stage.engine.local.persistence.running_snapshot(), Some(SnapshotKind::Image));
}

static STATUS: AtomicI32 = AtomicI32::new(0);

struct Exit;

impl Environment for Exit {
    fn shut_down(&self, status: i32) {
        STATUS.store(status, Ordering::Relaxed);
    }
}

#[test]
fn server_exits_if_state_cannot_be_rebuilt() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.engine.local.env = Arc::new(Exit);
    let mut unknown = Entry::default();
    unknown.effects.push(0, &[b"NOSUCH"]);
    journal.clone().append(&unknown);
    journal.commit_all();
    journal.lose();
    stage.play("A: PING\nA! nothing\nB: PING\nB! nothing");
    assert_eq!(STATUS.load(Ordering::Relaxed), 1);
    assert_eq!(stage.engine.run_timers(i64::MAX), None);
    stage.engine.schedule_shutdown(true);
    assert_eq!(stage.engine.run_scheduled_shutdown(), ShutdownResult::Done);
}
