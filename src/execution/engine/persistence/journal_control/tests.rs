//! Checks the start of a journal at runtime. To simulate a crash at any time, the tests load a copy of the directory.

use crate::base::time::Clock;
use crate::config::Config;
use crate::database::keyspace::State;
use crate::execution::engine::{DirectoryGuard, Environment, open_journal};
use crate::storage::journal::Memory;
use crate::testing::transcript::{BEGINNING, Scratch, Stage, config_of};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;

type Job = Box<dyn FnOnce() + Send>;

/// Keeps background jobs until the test runs them.
#[derive(Default)]
struct Jobs(Mutex<Vec<Job>>);

impl Environment for Jobs {
    fn run_in_background(&self, work: Job) -> io::Result<()> {
        self.0.lock().push(work);
        Ok(())
    }
}

impl Jobs {
    /// Runs the oldest job on a thread of its own.
    fn start_next(&self) {
        std::thread::spawn(self.0.lock().remove(0));
    }
}

fn config(dir: &Scratch, appendonly: &str) -> Config {
    config_of(&["--enable-debug-command", "yes", "--dir", dir.text(), "--appendonly", appendonly])
}

/// The data that a restart would load if the server crashed now.
fn recovered(dir: &Scratch) -> State {
    let copy = copy_of_journal(dir);
    let config = config(&copy, "yes");
    let (journal, _) = open_journal(&config, &DirectoryGuard::default()).expect("a sound journal");
    Stage::with_journal(config, journal).engine.dataset.state
}

fn copy_of_journal(dir: &Scratch) -> Scratch {
    let copy = Scratch::new();
    let journal = copy.path().join("appendonlydir");
    std::fs::create_dir(&journal).expect("a directory");
    for entry in std::fs::read_dir(dir.path().join("appendonlydir")).expect("a journal") {
        let path = entry.expect("a file").path();
        // The journal may remove a file while this copies the directory. After a crash it would be missing, too.
        let _ = std::fs::copy(&path, journal.join(path.file_name().expect("a name")));
    }
    copy
}

impl Stage {
    /// Runs timers until `done` returns true. Does not advance the clock.
    fn run_until(&mut self, mut done: impl FnMut(&Self) -> bool) {
        while !done(self) {
            self.advance(0);
            std::thread::yield_now();
        }
    }

    /// Waits until the journal has written all entries.
    fn write_journal(&mut self) {
        self.engine.journal.sync_soon();
        while self.engine.journal.status().is_some_and(|journal| journal.unsynced) {
            std::thread::yield_now();
        }
    }

    /// Runs timers until the journal contains all data and is in use.
    pub(crate) fn finish_journal_start(&mut self) {
        self.run_until(|stage| stage.engine.local.persistence.journal_start.is_none());
    }
}

#[test]
fn config_set_replies_when_the_journal_contains_all_data() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play(
        r#"
        A: SET before 1 PX 100000
        A= +OK
        A: CONFIG SET appendonly yes timeout 7
        A! nothing
        B: SET meanwhile 1
        B= +OK
        B: CONFIG GET appendonly
        B= ["appendonly", "yes"]
        B: INFO persistence
        B~ .*aof_enabled:1\r\naof_rewrite_in_progress:1\r\n.*
        B: WAITAOF 1 0 0
        C: CONFIG SET appendonly yes
        C! nothing
        D: SHUTDOWN
        D= -ERR Errors trying to SHUTDOWN. Check logs.
        D: BGREWRITEAOF
        D= -ERR Background append only file rewriting already in progress
        "#,
    );
    stage.finish_journal_start();
    stage.engine.serve_disk_waits();
    stage.play("A= +OK\nB= [:1, :0]\nC= +OK");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
    let written = stage.engine.journal.last();
    stage.play("B: SET meanwhile 2\nA: GET meanwhile\nA! nothing\nB! nothing\nC: GET before\nC= \"1\"");
    assert_eq!(stage.engine.committed(), written);
    stage.write_journal();
    stage.play("A= \"2\"\nB= +OK");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

/// The engine throttles clients by the written position, so that it also does so during the first snapshot.
#[test]
fn entries_are_committed_before_they_are_written_during_the_start() {
    let (dir, jobs) = (Scratch::new(), Arc::new(Jobs::default()));
    let journal = Box::new(Memory::new());
    let mut stage = Stage::with_environment(config(&dir, "no"), journal, Clock::manual(BEGINNING), jobs.clone());
    stage.play("A: CONFIG SET appendonly yes");
    jobs.start_next();
    stage.run_until(|stage| stage.engine.journal.records());
    stage.play("B: SET key 1\nB= +OK");
    assert!(stage.engine.journal.written() < stage.engine.committed());
    stage.engine.journal.wait_until_durable();
    assert_eq!(stage.engine.journal.written(), stage.engine.committed());
}

#[test]
fn crash_during_the_start_keeps_the_old_journal() {
    let (dir, jobs) = (Scratch::new(), Arc::new(Jobs::default()));
    let journal = Box::new(Memory::new());
    let mut stage = Stage::with_environment(config(&dir, "no"), journal, Clock::manual(BEGINNING), jobs.clone());
    let mut older = State::new(Config::default().databases, BEGINNING);
    for round in 0..4 {
        stage.play(&format!("A: SET round {round}\nA= +OK\nA: CONFIG SET appendonly yes\nA! nothing"));
        jobs.start_next();
        stage.run_until(|stage| stage.engine.journal.records());
        stage.play(&format!("B: SET key{round} 1\nB= +OK\nB: DEL round\nB= :1"));
        stage.write_journal();
        assert_eq!(recovered(&dir), older, "round {round}");
        if round % 2 == 0 {
            jobs.start_next();
            stage.finish_journal_start();
            stage.play("A= +OK");
            older = recovered(&dir);
            assert_eq!(older, stage.engine.dataset.state, "round {round}");
            stage.play("A: CONFIG SET appendonly no\nA= +OK");
        } else {
            stage.play("B: CONFIG SET appendonly no\nB= +OK\nA~ -ERR appendonly was set to no.*");
            jobs.0.lock().clear();
        }
    }
}

#[test]
fn clients_are_served_while_the_first_snapshot_is_written() {
    const KEYS: usize = 50_000;
    let (dir, jobs) = (Scratch::new(), Arc::new(Jobs::default()));
    let journal = Box::new(Memory::new());
    let mut stage = Stage::with_environment(config(&dir, "no"), journal, Clock::manual(BEGINNING), jobs.clone());
    stage.play(&format!("A: DEBUG POPULATE {KEYS}\nA= +OK\nA: CONFIG SET appendonly yes"));
    stage.advance(5);
    assert!(!stage.engine.journal.records(), "the engine does not open the journal itself");
    jobs.start_next();
    stage.run_until(|stage| stage.engine.journal.records());
    // No thread receives the keys, so the engine pauses the scan.
    stage.advance(100);
    let scanned = stage.engine.local.persistence.snapshot_progress().map_or(KEYS, |(_, _, scanned, _)| scanned);
    assert!(scanned < KEYS / 10, "{scanned} keys are scanned ahead");
    stage.play("B: SET key:7 changed\nB= +OK");
    jobs.start_next();
    stage.finish_journal_start();
    stage.play("A= +OK\nB: DBSIZE\nB= :50000");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

#[test]
fn appendonly_stays_off_if_the_journal_cannot_be_opened() {
    let dir = Scratch::new();
    std::fs::write(dir.path().join("appendonlydir"), "a file").expect("written");
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: CONFIG SET appendonly yes timeout 7\nB: WAITAOF 1 0 0\nC: BLPOP l 0");
    stage.finish_journal_start();
    stage.play(
        r#"
        A= -ERR Unable to turn on AOF, so appendonly is no again. Check server logs.
        B= -ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.
        A: CONFIG GET appendonly timeout
        A= ["appendonly", "no", "timeout", "7"]
        A: RPUSH l x
        A= :1
        C= ["l", "x"]
        "#,
    );
    std::fs::remove_file(dir.path().join("appendonlydir")).expect("a file");
    stage.play("A: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    stage.play("A= +OK");
}

#[test]
fn journal_can_be_started_and_stopped_repeatedly() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--enable-debug-command", "yes", "--dir", dir.text()]);
    stage.play("A: DEBUG POPULATE 3000\nA= +OK\nW: BLPOP queue 0");
    for round in 0..30 {
        stage.play("A: MULTI\nA= +OK\nA: INCR count\nA= +QUEUED\nA: CONFIG SET appendonly yes\nA= +QUEUED");
        stage.play(&format!("A: INCR count\nA= +QUEUED\nA: EXEC\nA= [:{}, +OK, :{}]", 2 * round + 1, 2 * round + 2));
        // Stopped in all stages of the start.
        for _ in 0..round * 5 {
            stage.advance(1);
        }
        stage.play("B: SET key:7 x\nC: CONFIG SET appendonly no\nC= +OK\nB= +OK");
        assert_eq!(stage.engine.committed(), stage.engine.journal.last());
    }
    stage.play("A: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    stage.play("A= +OK\nA: RPUSH queue x\nA! nothing\nW! nothing");
    stage.write_journal();
    stage.play("A= :1\nW= [\"queue\", \"x\"]");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

#[test]
fn no_command_runs_after_a_journal_could_not_be_reloaded() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text(), "--enable-debug-command", "yes"]);
    stage.play("A: SET lock a\nA= +OK\nA: CONFIG SET appendonly yes\nA! nothing");
    stage.finish_journal_start();
    stage.play("A= +OK\nA: DEBUG LOADAOF\nA= +OK\nA: GET lock\nA= \"a\"");
    std::fs::remove_dir_all(dir.path().join("appendonlydir")).expect("a journal");
    stage.play("A: DEBUG LOADAOF\nA! nothing\nB: SET lock b NX\nB! nothing");
}

impl Stage {
    /// Runs all periodic work until `done` returns true.
    fn tick_until(&mut self, done: impl Fn(&Self) -> bool) {
        while !done(self) {
            self.engine.tick();
            self.advance(0);
            std::thread::yield_now();
        }
    }
}

#[test]
fn writes_are_refused_while_a_deleted_journal_cannot_be_replaced() {
    let dir = Scratch::new();
    let journal = dir.path().join("appendonlydir");
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: SET lock a PX 100000\nA= +OK\nA: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    stage.play("A= +OK");
    std::fs::remove_dir_all(&journal).and_then(|()| std::fs::write(&journal, "a file")).expect("a journal");
    stage.tick_until(|stage| {
        stage.engine.local.persistence.journal_is_deleted && stage.engine.local.persistence.journal_start.is_none()
    });
    stage.play(
        r#"
        A: CONFIG GET appendonly
        A= ["appendonly", "yes"]
        A: SET other a NX
        A~ -MISCONF .*
        A: GET lock
        A= "a"
        "#,
    );
    stage.play("A: SHUTDOWN\nA= -ERR Errors trying to SHUTDOWN. Check logs.");
    std::fs::remove_file(&journal).expect("a file");
    stage.tick_until(|stage| !stage.engine.local.persistence.journal_is_deleted);
    stage.play("A: SET other a NX");
    stage.write_journal();
    stage.play("A= +OK");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

#[test]
fn journal_whose_directory_was_replaced_is_written_anew() {
    let dir = Scratch::new();
    let (journal, before) = (dir.path().join("appendonlydir"), dir.path().join("before"));
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: SET lock a NX\nA= +OK\nA: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    stage.play("A= +OK");
    std::fs::rename(&journal, &before).and_then(|()| std::fs::create_dir(&journal)).expect("a journal");
    for entry in std::fs::read_dir(&before).expect("a directory") {
        let path = entry.expect("a file").path();
        std::fs::copy(&path, journal.join(path.file_name().expect("a name"))).expect("copied");
    }
    stage.play("A: SET lock b XX PX 1000");
    stage.write_journal();
    stage.play("A= +OK");
    stage.tick_until(|stage| stage.engine.local.persistence.journal_is_deleted);
    stage.play("A: SET other a NX\nA~ -MISCONF .*\nA: PEXPIRE lock 9000\nA! nothing");
    stage.advance(2000);
    stage.tick_until(|stage| !stage.engine.local.persistence.journal_is_deleted);
    stage.write_journal();
    stage.play("A= :1");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

#[test]
fn journal_reloaded_in_a_transaction_has_its_changes() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text(), "--enable-debug-command", "yes"]);
    stage.play("A: CONFIG SET appendonly yes\nA! nothing");
    stage.finish_journal_start();
    stage.play(
        r#"
        A= +OK
        A: MULTI
        A= +OK
        A: SET k v
        A= +QUEUED
        A: DEBUG LOADAOF
        A= +QUEUED
        A: HINCRBY k f 1
        A= +QUEUED
        A: EXEC
        "#,
    );
    stage.write_journal();
    stage.play("A= [+OK, +OK, -WRONGTYPE Operation against a key holding the wrong kind of value]");
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
    stage.play("A: MULTI\nA= +OK\nA: SET k w\nA= +QUEUED\nA: CONFIG SET appendonly no\nA= +QUEUED\nA: SET l w");
    stage.play("A= +QUEUED\nA: EXEC\nA= [+OK, +OK, +OK]");
}

#[test]
fn shutdown_waits_until_a_deleted_journal_is_replaced() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: SET lock a\nA= +OK\nA: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    std::fs::remove_dir_all(dir.path().join("appendonlydir")).expect("a journal");
    stage.engine.schedule_shutdown(true);
    assert_eq!(stage.engine.run_scheduled_shutdown(), crate::execution::engine::ShutdownResult::Retry);
    stage.finish_journal_start();
    assert_eq!(stage.engine.run_scheduled_shutdown(), crate::execution::engine::ShutdownResult::Done);
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

#[test]
fn sync_waits_for_the_first_snapshot_of_a_journal() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    let access =
        stage.engine.local.persistence.directory_locks.lock(dir.path()).expect("it is free").journal.lock_arc();
    stage.play("A: CONFIG SET appendonly yes\nF: SYNC");
    stage.advance(1);
    assert_eq!(stage.engine.local.persistence.running_snapshot(), None);
    assert!(stage.take_bytes("F").is_empty());
    drop(access);
    stage.finish_journal_start();
    stage.play("A= +OK");
}

#[test]
fn waiters_and_watchers_end_no_lease_while_a_journal_is_replaced() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: LOCK lock a PX 1000\nA~ :\nB: LOCK lock b PX 9000 BLOCK 1500\nC: LOCK lock c PX 9000 BLOCK 0");
    stage.play("A: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    std::fs::remove_file(dir.path().join("appendonlydir/holdfast.manifest")).expect("a journal");
    stage.engine.check_journal_files();
    stage.clock.advance_us(2_000_000);
    stage.play("D: WATCH lock");
    stage.tick_until(|stage| !stage.engine.local.persistence.journal_is_deleted);
    stage.write_journal();
    stage.play("E: HEXISTS lock a\nE= :1");
}

#[test]
fn leases_are_extended_if_the_journal_is_turned_off_while_it_is_replaced() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: SET lock a NX PX 1000\nA: SET code a NX PX 1000\nA: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    std::fs::remove_dir_all(dir.path().join("appendonlydir")).expect("a journal");
    stage.engine.check_journal_files();
    stage.clock.advance_us(2_000_000);
    stage.play("B: CONFIG SET appendonly no\nB= +OK\nB: PTTL lock\nB= :1000\nB: PTTL code\nB= :-2");
}

#[test]
fn scheduled_compaction_starts_before_the_next_bgsave() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    stage.play("A= +OK\nA: BGSAVE\nA~ .*started\nA: BGREWRITEAOF\nA~ .*scheduled");
    stage.run_until(|stage| stage.engine.local.persistence.running_snapshot() != Some(super::SnapshotKind::Image));
    assert!(!stage.engine.local.persistence.compactions().scheduled);
}

#[test]
fn start_is_refused_after_a_crash_while_a_deleted_journal_was_replaced() {
    let dir = Scratch::new();
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.play("A: SET lock a\nA= +OK\nA: CONFIG SET appendonly yes");
    stage.finish_journal_start();
    std::fs::remove_dir_all(dir.path().join("appendonlydir")).expect("a journal");
    stage.engine.check_journal_files();
    // The journal is open, but the scan for its snapshot has not begun.
    while !stage.engine.writes_first_snapshot() {
        assert!(stage.engine.local.persistence.is_starting_journal(), "the journal cannot be opened");
        stage.engine.continue_journal_start();
    }
    let copy = copy_of_journal(&dir);
    let normal = config(&copy, "yes");
    let open = |config: &Config| open_journal(config, &DirectoryGuard::default()).map(drop);
    assert!(open(&normal).is_err_and(|error| error.contains("later changes may be missing")));
    let repairing = config_of(&["--dir", copy.text(), "--appendonly", "yes", "--repair"]);
    assert_eq!((open(&repairing), open(&normal)), (Ok(()), Ok(())));
    stage.finish_journal_start();
    assert_eq!(recovered(&dir), stage.engine.dataset.state);
}

#[test]
fn cancelled_starts_leave_one_thread() {
    let (dir, jobs) = (Scratch::new(), Arc::<Jobs>::default());
    let mut stage = Stage::with_options(&["--dir", dir.text()]);
    stage.engine.local.env = Arc::<Jobs>::clone(&jobs);
    let toggle = ["CONFIG SET appendonly yes", "CONFIG SET appendonly no"];
    stage.pipeline("A", &[&["MULTI"][..], &toggle.repeat(10), &["EXEC"]].concat());
    assert_eq!(jobs.0.lock().len(), 1);
}

#[test]
fn loss_right_after_the_first_snapshot_ends_the_start_of_the_journal() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    let start = super::JournalStart { phase: super::Phase::Snapshot, clients: Vec::new(), next_poll: BEGINNING };
    stage.engine.local.persistence.journal_start = Some(start);
    journal.lose();
    assert!(stage.engine.recover_if_lost());
    assert!(stage.engine.local.persistence.journal_start.is_none(), "the server would refuse to shut down");
}

#[test]
fn damaged_old_journal_is_replaced() {
    for suffix in [".log", ".snapshot", ".manifest"] {
        for is_removed in [false, true] {
            let dir = Scratch::new();
            let mut stage = Stage::with_options(&["--dir", dir.text()]);
            stage.play("A: SET first a\nA= +OK\nA: CONFIG SET appendonly yes");
            stage.finish_journal_start();
            stage.play("A= +OK\nB: SET second b\nC: CONFIG SET appendonly no");
            let files = std::fs::read_dir(dir.path().join("appendonlydir")).expect("a journal").flatten();
            for path in files.map(|file| file.path()).filter(|path| path.to_string_lossy().ends_with(suffix)) {
                if is_removed { std::fs::remove_file(path) } else { std::fs::write(path, [7; 100]) }.expect("a file");
            }
            stage.play("A: SET third c\nA= +OK\nA: CONFIG SET appendonly yes");
            stage.finish_journal_start();
            stage.play("A= +OK");
            assert_eq!(recovered(&dir), stage.engine.dataset.state, "{suffix}, removed: {is_removed}");
        }
    }
}
