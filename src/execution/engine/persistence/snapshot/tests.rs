//! Checks snapshots, and that saved, imported and exported files contain all data.

use super::*;
use crate::base::time::{Clock, LoggedTime, Machine};
use crate::config::{Config, Invocation};
use crate::execution::engine::DataSource;
use crate::execution::engine::ShutdownResult;
use crate::storage::journal::{Memory, Wal, WalOptions, WalReader};
use crate::testing::transcript::{BEGINNING, Scratch, Stage, state_of};

fn stage_in(dir: &Scratch, options: &[&str]) -> Stage {
    let options = [&["--enable-debug-command", "yes", "--dir", dir.text()], options].concat();
    Stage::with_options(&options)
}

/// Like [`stage_in`], with a journal that keeps its entries.
fn recording_stage_in(dir: &Scratch) -> Stage {
    let options = ["--enable-debug-command", "yes", "--dir", dir.text()].map(Into::into);
    let Ok(Invocation::Serve(config)) = Invocation::parse(&options, &mut io::empty()) else { panic!("{options:?}") };
    Stage::with_journal(*config, Box::new(Memory::keeping()))
}

/// Waits for the end of the running snapshot.
fn wait_for_save(stage: &mut Stage) {
    while stage.engine.local.persistence.running_snapshot().is_some() {
        stage.advance(1);
    }
}

#[test]
fn snapshot_contains_the_state_at_its_start() {
    let mut stage = Stage::with_options(&["--enable-debug-command", "yes"]);
    stage.play("A: DEBUG POPULATE 5000\nA= +OK\nA: SET k before PX 5\nA= +OK\nA: SELECT 3\nA= +OK\nA: SADD s 1\nA= :1");
    let before = stage.copy_of_state();
    let (sender, entries) = channel();
    let work = move |stream: SnapshotStream| {
        stream.entries(None, |entry| sender.send(entry.clone()).map_err(io::Error::other))
    };
    assert!(stage.engine.storage().begin_snapshot(SnapshotKind::Journal, Box::new(work)).expect("a thread"));
    assert!(!stage.engine.storage().begin_snapshot(SnapshotKind::Journal, Box::new(|_| Ok(()))).expect("none needed"));
    stage.play("A: FLUSHDB\nA= +OK\nA: SWAPDB 0 4\nA= +OK\nA: SELECT 4\nA= +OK\nA: SET k after\nA= +OK");
    wait_for_save(&mut stage);
    assert_eq!(state_of(&entries.iter().collect::<Vec<_>>()), before);
}

#[test]
fn few_large_values_are_copied_at_once() {
    let mut stage = Stage::new();
    stage.play("A: EVAL \"for i = 1, 40 do redis.call('SET', 'k' .. i, string.rep('x', 1200000)) end\" 0\nA= nil");
    let (end, ended) = channel::<()>();
    let work = move |_: SnapshotStream| {
        // Reads no keys, and ends when the test drops `end`.
        let _ = ended.recv();
        Ok(())
    };
    assert!(stage.engine.storage().begin_snapshot(SnapshotKind::Journal, Box::new(work)).expect("a thread"));
    (0..10).for_each(|_| stage.advance(1));
    let (.., copied, all) = stage.engine.local.persistence.snapshot_progress().expect("it runs");
    assert_eq!((copied, all), (WAITING_BATCHES_MAX + 1, 40));
    drop(end);
    wait_for_save(&mut stage);
}

#[test]
fn cancelled_snapshot_ends_with_an_error() {
    let mut stage = Stage::new();
    let (sender, outcome) = channel();
    let work = move |stream: SnapshotStream| {
        // This fails if the test has ended already.
        let _ = sender.send(stream.entries(None, |_| Ok(())).is_err());
        Ok(())
    };
    assert!(stage.engine.storage().begin_snapshot(SnapshotKind::Journal, Box::new(work)).expect("a thread"));
    stage.engine.storage().cancel_snapshot();
    assert!(!stage.engine.storage().snapshot_journal(false).expect("none needed"), "memory keeps no snapshots");
    assert_eq!(outcome.recv(), Ok(true));
    assert_eq!(stage.engine.local.persistence.running_snapshot(), None);
}

#[test]
fn saved_keys_are_loaded_unless_they_have_expired() {
    let dir = Scratch::new();
    let mut stage = stage_in(&dir, &[]);
    stage.play(
        r##"
        A: LASTSAVE
        A= :1700000000
        A: SET a 1
        A= +OK
        A: SET soon 1 PX 500
        A= +OK
        A: FUNCTION LOAD "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
        A= "lib"
        A: SELECT 2
        A= +OK
        A: HSET h f v
        A= :1
        A: PEXPIRE h 60000
        A= :1
        A: INFO persistence
        A~ .*rdb_changes_since_last_save:5\r\nrdb_bgsave_in_progress:0\r\n.*rdb_saves:0.*
        advance 400
        A: BGSAVE
        A= +Background saving started
        A: HSET h f late
        A= :0
        A: DEL a
        A= :0
        A: BGSAVE
        A= -ERR Background save already in progress
        A: SAVE
        A= -ERR Background save already in progress
        A: BGSAVE now
        A= -ERR syntax error
        A: INFO persistence
        A~ .*current_save_keys_total:3\r\nrdb_changes_since_last_save:6\r\nrdb_bgsave_in_progress:1.*
        "##,
    );
    wait_for_save(&mut stage);
    let expected =
        ".*rdb_changes_since_last_save:1\\r\\nrdb_bgsave_in_progress:0.*rdb_last_bgsave_status:ok.*rdb_saves:1.*";
    stage.play(&format!("A: INFO persistence\nA~ {expected}"));
    let mut next = stage_in(&dir, &[]);
    next.clock.advance_us(600_000);
    next.engine.load_image().expect("what was saved");
    next.play(
        r#"
        A: KEYS *
        A= ["a"]
        A: FCALL f 0
        A= :7
        A: SELECT 2
        A= +OK
        A: HGETALL h
        A= ["f", "v"]
        A: PTTL h
        A= :59400
        A: INFO persistence
        A~ .*rdb_last_load_keys_expired:1\r\nrdb_last_load_keys_loaded:2\r\n.*
        "#,
    );
}

#[test]
fn damaged_image_is_refused() {
    let dir = Scratch::new();
    let mut stage = stage_in(&dir, &[]);
    stage.engine.load_image().expect("nothing to load");
    stage.play("A: SET key value\nA= +OK\nA: SAVE\nA= +OK");
    let file = dir.path().join("dump.rdb");
    let mut bytes = std::fs::read(&file).expect("saved");
    bytes[30] ^= 1;
    std::fs::write(&file, bytes).expect("written");
    let refused = stage.engine.load_image().expect_err("it is bad").to_string();
    assert!(refused.contains("dump.rdb") && refused.contains("near byte"), "{refused}");
}

#[test]
fn failed_save_refuses_writes_until_a_save_succeeds() {
    let dir = Scratch::new();
    let file = dir.path().join("dump.rdb");
    std::fs::create_dir(&file).expect("a directory in its place");
    let mut stage = stage_in(&dir, &["--save", "900 1"]);
    stage.play("A: SAVE\nA= -ERR\nA: SET a 1\nA= +OK\nA: BGSAVE\nA= +Background saving started");
    wait_for_save(&mut stage);
    stage.play(
        r#"
        A: SET a 2
        A~ -MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. .*
        A: PING
        A= +PONG
        A: EVAL "return redis.pcall('set', 'b', 2)" 0
        A~ -MISCONF Redis is configured to save .*
        A: GET a
        A= "1"
        A: DEL a
        A= :1
        A: INFO persistence
        A~ .*rdb_last_bgsave_status:err.*
        A: CONFIG SET stop-writes-on-bgsave-error no
        A= +OK
        A: SET a 2
        A= +OK
        A: CONFIG SET stop-writes-on-bgsave-error yes save ""
        A= +OK
        A: SET new 1
        A= +OK
        A: CONFIG SET save "900 1"
        A= +OK
        A: SET new 1
        A~ -MISCONF .*
        A: SHUTDOWN
        A= -ERR Errors trying to SHUTDOWN. Check logs.
        "#,
    );
    std::fs::remove_dir(&file).expect("still empty");
    stage.play("A: SAVE\nA= +OK\nA: SET new 1\nA= +OK");
    stage.play("A: CONFIG SET save \"\"\nA= +OK");
    let left: Vec<_> =
        std::fs::read_dir(dir.path()).expect("there").map(|entry| entry.expect("named").path()).collect();
    assert_eq!(left, [file]);
}

#[test]
fn no_command_runs_after_the_last_save() {
    let dir = Scratch::new();
    let mut stage = stage_in(&dir, &["--save", "900 1"]);
    stage.play("A: SET a 1\nA= +OK");
    stage.engine.schedule_shutdown(true);
    assert_eq!(stage.engine.run_scheduled_shutdown(), ShutdownResult::Done);
    stage.play("A: SET a 2\nA! nothing\nB: SET b 1\nB! nothing");
}

#[test]
fn node_without_a_cluster_keeps_the_dump_of_a_single_server() {
    let dir = Scratch::new();
    let options = ["--save", "900 1", "--dir", dir.text()].map(Into::into);
    let Ok(Invocation::Serve(config)) = Invocation::parse(&options, &mut io::empty()) else { panic!("{options:?}") };
    let file = dir.path().join("dump.rdb");
    std::fs::write(&file, "data").expect("a disk with space");
    let mut stage = Stage::with_journal(*config, Box::new(Memory::following()));
    stage.engine.schedule_shutdown(true);
    assert_eq!(stage.engine.run_scheduled_shutdown(), ShutdownResult::Done);
    assert_eq!(std::fs::read(&file).expect("it is there"), b"data");
}

#[test]
fn no_command_runs_after_the_journal_was_closed() {
    let mut stage = Stage::new();
    stage.play("A: SET a 1\nA= +OK");
    stage.engine.close_journal().expect("the disk works");
    stage.play("A: SET a 2\nA! nothing\nB: SET b 1\nB! nothing");
}

#[test]
fn save_point_starts_a_save() {
    let dir = Scratch::new();
    let mut stage = stage_in(&dir, &["--save", "3 2"]);
    let saved = |stage: &mut Stage| {
        stage.engine.tick();
        wait_for_save(stage);
        dir.path().join("dump.rdb").exists()
    };
    stage.play("A: SET a 1\nA= +OK\nadvance 4000");
    assert!(!saved(&mut stage), "one change is too few");
    stage.play("A: SET b 1\nA= +OK");
    assert!(saved(&mut stage));
    stage.play("A: FLUSHALL\nA= +OK\nA: INFO persistence\nA~ .*rdb_changes_since_last_save:0.*");
    let mut next = stage_in(&dir, &[]);
    next.engine.load_image().expect("what FLUSHALL saved");
    next.play("A: DBSIZE\nA= :0");
}

#[test]
fn step_of_the_wall_clock_does_not_delay_the_next_attempt_to_save() {
    let dir = Scratch::new();
    let file = dir.path().join("dump.rdb");
    std::fs::create_dir(&file).expect("a directory in its place");
    let mut stage = stage_in(&dir, &["--save", "1 1"]);
    stage.play("A: SET a 1\nA= +OK\nA: BGSAVE\nA= +Background saving started");
    wait_for_save(&mut stage);
    std::fs::remove_dir(&file).expect("still empty");
    stage.clock.step_wall_us(-86_400_000_000);
    stage.play("A: SET lock A\nA~ -MISCONF .*\nadvance 7000");
    stage.engine.tick();
    wait_for_save(&mut stage);
    stage.play("A: SET lock A\nA= +OK");
}

#[test]
fn bgsave_inside_a_transaction_is_scheduled() {
    let dir = Scratch::new();
    let mut stage = stage_in(&dir, &[]);
    stage.play(
        r#"
        A: SET a 1
        A= +OK
        A: MULTI
        A= +OK
        A: SAVE
        A= -ERR Command not allowed inside a transaction
        A: DISCARD
        A= +OK
        A: MULTI
        A= +OK
        A: BGSAVE
        A= +QUEUED
        A: EXEC
        A= [+Background saving scheduled]
        "#,
    );
    stage.engine.tick();
    assert_eq!(stage.engine.local.persistence.running_snapshot(), Some(SnapshotKind::Image));
    stage.play("A: DEBUG RELOAD\nA= +OK\nA: GET a\nA= \"1\"");
    wait_for_save(&mut stage);
    stage.play("A: INFO persistence\nA~ .*rdb_last_bgsave_status:ok.*rdb_saves:2.*");
}

#[test]
fn imported_append_only_file_is_written_to_the_journal() {
    let dir = Scratch::new();
    let files = dir.path().join("appendonlydir");
    std::fs::create_dir(&files).expect("a directory");
    std::fs::write(files.join("appendonly.aof.manifest"), "file one seq 1 type i\n").expect("written");
    std::fs::write(files.join("one"), "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n*1\r\n").expect("written");
    let mut stage = recording_stage_in(&dir);
    assert_eq!(stage.engine.open_stored_data(), Ok(DataSource::Aof));
    stage.play("A: GET k\nA= \"v\"\nA: SET l w\nA= +OK");
    stage.assert_replays();
    let other = Scratch::new();
    assert_eq!(recording_stage_in(&other).engine.open_stored_data(), Ok(DataSource::Nothing));
}

#[test]
fn journal_can_be_exported_while_the_server_writes_it() {
    let dir = Scratch::new();
    let journal = Wal::open(&dir.path().join("journal"), &WalOptions::default(), 0).expect("a new journal");
    let mut stage = Stage::with_journal(Config::default(), Box::new(journal));
    stage.play("A: SET k v PX 100000\nA: SELECT 3\nA: SADD s 1 2");
    let flush = stage.engine.journal_flush().expect("a journal");
    let last = stage.engine.journal.last();
    flush(None);
    while stage.engine.committed() < last {
        std::thread::yield_now();
    }
    assert!(stage.engine.storage().snapshot_journal(false).expect("a thread"));
    wait_for_save(&mut stage);
    stage.play("A: SADD s 3");
    flush(None);
    while stage.engine.committed() == last {
        std::thread::yield_now();
    }
    let reader = WalReader::open(&dir.path().join("journal")).expect("it is there");
    let mut copy = Stage::with_journal(Config::default(), Box::new(reader));
    assert_eq!(copy.engine.dataset.state, stage.engine.dataset.state);
    assert_eq!(copy.engine.export_aof(&dir.path().join("aof")).ok(), Some(2));
    assert!(dir.path().join("aof/appendonly.aof.manifest").exists());
}

#[test]
fn debug_reload_is_written_to_the_journal() {
    let dir = Scratch::new();
    let mut stage = recording_stage_in(&dir);
    stage.play("A: SET k 1 PX 5000\nA= +OK\nA: SADD s a\nA= :1\nA: DEBUG RELOAD\nA= +OK\nA: SADD s b\nA= :1");
    stage.assert_replays();
    stage.play("A: SET later 1\nA= +OK\nA: DEL k\nA= :1\nA: DEBUG RELOAD NOSAVE\nA= +OK\nA: EXISTS later k\nA= :1");
    stage.assert_replays();
    stage.play("A: SELECT 2\nA= +OK\nA: SET t 1\nA= +OK\nA: DEBUG RELOAD NOSAVE NOFLUSH MERGE\nA= +OK");
    stage.play("A: INCR t\nA= :2");
    stage.assert_replays();
}

/// Starts a server without a journal, which loads the image in `dir`.
fn start_from_image(dir: &Scratch, machine: &Machine) -> Stage {
    let options = ["--dir", dir.text(), "--appendonly", "no"].map(Into::into);
    let Ok(Invocation::Serve(config)) = Invocation::parse(&options, &mut io::empty()) else { panic!("{options:?}") };
    let clock = Clock::resume(machine.clone(), LoggedTime::default());
    let mut stage = Stage::with_clock(*config, Box::new(Memory::new()), clock);
    stage.engine.finish_startup(0).expect("a sound image");
    stage
}

#[test]
fn leases_in_an_image_ignore_steps_of_the_wall_clock() {
    const HOUR_US: i64 = 3_600_000_000;
    for step_us in [HOUR_US, -HOUR_US] {
        let dir = Scratch::new();
        let machine = Machine::manual(BEGINNING);
        let start = || start_from_image(&dir, &machine);
        let mut first = start();
        first.play("A: SET lock token PX 30000\nA= +OK\nA: SET dated x PXAT 1700100000000\nA= +OK");
        first.play(if step_us > 0 { "A: SAVE\nA= +OK" } else { "A: BGSAVE\nA= +Background saving started" });
        wait_for_save(&mut first);
        first.clock.step_wall_us(step_us);
        let passed_ms = 10_000 - first.clock.now().since(BEGINNING);
        first.clock.advance_us(passed_ms * 1000);
        let mut second = start();
        let dated = "A: PEXPIRETIME dated\nA= :1700100000000";
        second.play(&format!("A: PTTL lock\nA= :20000\n{dated}"));
        second.clock.step_wall_us(step_us);
        second.engine.tick();
        second.play(&format!("A: PTTL lock\nA= :20000\n{dated}"));
    }
}

#[test]
fn fencing_tokens_grow_after_a_restart_from_an_image() {
    for save in ["A: SAVE\nA= +OK", "A: BGSAVE\nA= +Background saving started"] {
        let dir = Scratch::new();
        let machine = Machine::manual(BEGINNING);
        let mut first = start_from_image(&dir, &machine);
        first.play("A: LOCK lock a PX 1000\nA= :1700000000000000\nA: UNLOCK lock a\nA= :1");
        first.play(save);
        wait_for_save(&mut first);
        first.clock.step_wall_us(-3_600_000_000);
        start_from_image(&dir, &machine).play("A: LOCK lock b PX 1000\nA= :1700000000000001");
    }
}

#[test]
fn restarts_from_an_image_do_not_shorten_a_lease() {
    let dir = Scratch::new();
    let machine = Machine::manual(BEGINNING);
    let start = || start_from_image(&dir, &machine);
    start().play("A: SET lock token PX 30000\nA= +OK\nA: SAVE\nA= +OK");
    for _ in 0..100 {
        let mut stage = start();
        stage.clock.step_wall_us(-300);
        stage.play("A: SAVE\nA= +OK");
    }
    let mut last = start();
    last.play("A: PTTL lock");
    let left_ms: i64 = last.next_reply("A").and_then(|reply| reply[1..].parse().ok()).expect("a number");
    assert!((30_000..30_200).contains(&left_ms), "{left_ms}");
}

#[test]
fn image_keeps_session_locks_and_gives_them_new_tokens() {
    for save in ["A: SAVE\nA= +OK", "A: BGSAVE\nA= +Background saving started"] {
        let (dir, machine) = (Scratch::new(), Machine::manual(BEGINNING));
        let lock = "A: LOCK session a SESSION";
        let mut first = start_from_image(&dir, &machine);
        first.play(&format!("{lock}\nA= :1700000000000000\n{save}"));
        wait_for_save(&mut first);
        machine.advance_us(1_000_000_000);
        start_from_image(&dir, &machine).play(&format!("A: PTTL session\nA= :10000\n{lock}\nA~ :17000010"));
    }
}

#[test]
fn cancelled_background_save_does_not_replace_a_newer_image() {
    /// Starts no thread: the test runs the work later.
    struct LateThreads(std::sync::mpsc::Sender<Box<dyn FnOnce() + Send>>);
    impl crate::execution::engine::Environment for LateThreads {
        fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
            self.0.send(work).map_err(|_| io::ErrorKind::BrokenPipe.into())
        }
    }
    let saves: [fn(&mut Stage); 2] = [
        |stage| {
            assert_eq!(stage.engine.try_shut_down(crate::config::ShutdownOptions::SAVE, false), ShutdownResult::Done)
        },
        |stage| stage.engine.reload_image(&[]).expect("a sound image"),
    ];
    for save in saves {
        let (dir, (sender, works)) = (Scratch::new(), channel());
        let (config, env) =
            (crate::testing::transcript::config_of(&["--dir", dir.text()]), std::sync::Arc::new(LateThreads(sender)));
        let mut stage = Stage::with_environment(config, Box::new(Memory::new()), Clock::manual(BEGINNING), env);
        stage.play("A: BGSAVE\nA~ +Background.*\nadvance 1\nadvance 1\nA: SET lock new\nA= +OK");
        save(&mut stage);
        works.try_iter().for_each(|work| work());
        let mut restarted = stage_in(&dir, &[]);
        restarted.engine.finish_startup(0).expect("a sound image");
        restarted.play("A: GET lock\nA= \"new\"");
    }
}

#[test]
fn push_during_a_snapshot_does_not_copy_the_list() {
    use crate::data_types::value::{IntBuffer, Value};

    let mut stage = Stage::new();
    stage.play("A: EVAL \"for n = 1, 100 do redis.call('RPUSH', 'jobs', 'job number ' .. n) end\" 0\nA= nil");
    stage.engine.dataset.state.begin_snapshot_scan();
    stage.play("A: RPUSH jobs last\nA= :101");

    let (state, mut items) = (&mut stage.engine.dataset.state, Vec::new());
    while state.scan_snapshot(1, &mut items, &mut Vec::new()) {}
    let (Value::List(saved), Some(Value::List(list))) = (&items[0].value, state.value(0, b"jobs")) else {
        panic!("both are lists")
    };
    let addresses = [saved, list].map(|list| list.get(50).map(|job| job.bytes(&mut IntBuffer::new()).as_ptr()));
    assert_eq!((saved.len(), addresses[0]), (100, addresses[1]));
}
