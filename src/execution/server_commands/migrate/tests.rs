//! Transcripts of MIGRATE without a target server, as redis-server 7.0.15 replies, and with a simulated one.
//! tests/migration.rs migrates keys between two servers.

use super::*;
use crate::config::Config;
use crate::execution::engine::Environment;
use crate::storage::journal::Flaky;
use crate::testing::transcript::{Stage, check};
use parking_lot::Mutex;
use std::io;
use std::thread::JoinHandle;

#[test]
fn arguments_and_keys_are_checked_before_connecting() {
    check(
        r#"
        A: MIGRATE h 1 k 0 100
        A= +NOKEY
        A: MIGRATE h 1 k 0
        A= -ERR wrong number of arguments for 'migrate' command
        A: SET k v
        A= +OK
        A: MIGRATE h 1 k x 100
        A= -ERR value is not an integer or out of range
        A: MIGRATE h 1 k 0 x
        A= -ERR value is not an integer or out of range
        A: MIGRATE h 1 k 0 100 AUTH
        A= -ERR syntax error
        A: MIGRATE h 1 k 0 100 AUTH2 x
        A= -ERR syntax error
        A: MIGRATE h 1 k 0 x nosuch
        A= -ERR syntax error
        A: MIGRATE h 1 k 0 100 KEYS a
        A= -ERR When using MIGRATE KEYS option, the key argument must be set to the empty string
        A: MIGRATE h 1 "" 0 100 KEYS
        A= +NOKEY
        A: MIGRATE h 1 "" 0 100 COPY REPLACE AUTH2 KEYS KEYS KEYS a b
        A= +NOKEY
        "#,
    );
}

#[test]
fn transactions_and_scripts_cannot_migrate() {
    check(
        r#"
        A: SET k v
        A= +OK
        A: MULTI
        A= +OK
        A: MIGRATE h 1 k 0 100
        A= +QUEUED
        A: GET k
        A= +QUEUED
        A: EXEC
        A= [-ERR MIGRATE is not allowed in a transaction or a script, "v"]
        A: EVAL "return redis.pcall('MIGRATE', 'h', 1, 'k', 0, 100).err" 0
        A= "ERR MIGRATE is not allowed in a transaction or a script"
        "#,
    );
}

#[test]
fn keys_are_found_before_the_options_and_after_keys() {
    check(
        r#"
        A: COMMAND GETKEYS migrate h p k 0 100 copy
        A= ["k"]
        A: COMMAND GETKEYS migrate h p "" 0 100 auth keys COPY KEYS a keys b
        A= ["a", "keys", "b"]
        A: COMMAND GETKEYS migrate h p k 0 100 KEYS a
        A= -ERR Invalid arguments specified for command
        A: COMMAND GETKEYSANDFLAGS migrate h p "" 0 100 KEYS a b
        A= [["a", [+RW, +access, +delete]], ["b", [+RW, +access, +delete]]]
        A: COMMAND INFO migrate
        A~ [["migrate", :-6, [+write, +movablekeys], :3, :3, :1, [+@keyspace, +@write, +@slow, +@dangerous], ["nondeterministic_output"], .*
        "#,
    );
}

#[test]
fn passwords_are_redacted() {
    check(
        r#"
        M: MONITOR
        M= +OK
        A: MIGRATE h 1 k 0 100 COPY AUTH secret
        A= +NOKEY
        M~ +.* "k" "0" "100" "COPY" "AUTH" "(redacted)"
        A: MIGRATE h 1 k 0 100 auth2 me secret copy
        A= +NOKEY
        M~ +.* "k" "0" "100" "auth2" "(redacted)" "(redacted)" "copy"
        A: MIGRATE h 1 "" 0 100 KEYS auth shown
        A= +NOKEY
        M~ +.* "KEYS" "auth" "shown"
        "#,
    );
}

/// A target server that stores all keys.
#[derive(Default)]
struct Target {
    threads: Mutex<Vec<JoinHandle<()>>>,
    batches: Mutex<usize>,
}

impl Environment for Target {
    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        self.threads.lock().push(std::thread::spawn(work));
        Ok(())
    }

    fn send_migrate(&self, batch: &MigrateBatch) -> MigrateReply {
        *self.batches.lock() += 1;
        MigrateReply { replies: vec![b"+OK".to_vec(); batch.replies], error: None }
    }
}

fn start_migrate() -> (Stage, Flaky, Arc<Target>) {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    let target = Arc::<Target>::default();
    stage.engine.set_environment(Arc::<Target>::clone(&target));
    stage.play("A: SET k v\nA: MIGRATE h 1 k 0 100\nB: SET j 1\nadvance 5");
    (stage, journal, target)
}

#[test]
fn keys_are_sent_after_they_are_committed() {
    let (mut stage, journal, target) = start_migrate();
    journal.commit_all();
    stage.advance(2);
    // The clock stands still meanwhile, so MIGRATE cannot time out on a slow machine.
    target.threads.lock().drain(..).for_each(|thread| thread.join().expect("it ends"));
    stage.advance(2);
    assert_eq!((*target.batches.lock(), journal.len()), (1, 3));
    journal.commit_all();
    stage.play("A= +OK\nA= +OK\nB= +OK\nB: EXISTS k\nB= :0");
}

#[test]
fn keys_that_the_journal_lost_are_not_sent() {
    let (mut stage, journal, target) = start_migrate();
    journal.lose();
    stage.play("advance 5\nN: SET k w");
    journal.commit_all();
    stage.play("N= +OK\nadvance 5\nN: GET k\nN= \"w\"");
    target.threads.lock().drain(..).for_each(|thread| thread.join().expect("it ends"));
    assert_eq!(*target.batches.lock(), 0);
}

#[test]
fn keys_stay_if_the_target_is_no_redis_server() {
    let transfer = Transfer { db: 0, keys: vec![Box::from(&b"lock"[..])], copy: false, setup_requests: 1 };
    for lines in [["HTTP/1.1 400 Bad Request", "connection: close"], ["+OK", ""], ["", "+OK"]] {
        let replies = lines.iter().map(|line| line.as_bytes().to_vec()).collect();
        let (stored, result) = transfer.result(&MigrateReply { replies, error: None });
        assert!(stored.is_empty() && result.is_err(), "{lines:?}");
    }
}

/// A target server that replies only when the test ends.
struct SilentTarget(Mutex<Receiver<()>>);

impl Environment for SilentTarget {
    fn send_migrate(&self, _: &MigrateBatch) -> MigrateReply {
        // Fails when the test ends.
        let _ = self.0.lock().recv();
        MigrateReply::default()
    }
}

#[test]
fn clients_can_renew_locks_after_two_seconds_of_migrate() {
    let (_end, ended) = channel();
    let mut stage = Stage::new();
    stage.engine.set_environment(Arc::new(SilentTarget(Mutex::new(ended))));
    stage.play(
        r#"
        A: SET lock token PX 30000
        A= +OK
        A: MIGRATE h 1 lock 0 3600000
        B: SET lock token IFEQ token PX 30000
        advance 1999
        B! nothing
        advance 2
        A= -IOERR error or timeout reading to target instance
        B= +OK
        "#,
    );
}

#[test]
fn node_of_a_cluster_refuses_to_migrate() {
    crate::testing::transcript::check_with(
        &["--cluster-nodes", "a,b,c"],
        "A: MIGRATE h 1 k 0 100\nA= -ERR MIGRATE is not supported on a node of a cluster",
    );
}

#[test]
fn sync_stream_gets_the_deletion_of_a_migrated_key() {
    let (mut stage, mut stream) = (Stage::new(), Vec::new());
    stage.engine.set_environment(Arc::<Target>::default());
    stage.play("A: SET k v\nA= +OK\nF: SYNC");
    while stream.is_empty() {
        stage.advance(1);
        stream = stage.take_bytes("F");
    }
    stage.play("A: MIGRATE h 1 k 0 2000");
    while stage.take_bytes("A").is_empty() {
        stage.advance(1);
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    assert!(stage.take_bytes("F").ends_with(b"DEL\r\n$1\r\nk\r\n"));
}
