//! Keys of any type that count as locks because of their names, and the locks of Symfony.

use super::{ask, listed, send};
use crate::storage::journal::Memory;
use crate::testing::transcript::{BEGINNING, Stage, config_of};

const FIRST: &str = "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=";
const SECOND: &str = "/ty6mHZUMhD+3LqYdlQyEP7cuph2VDIQ/ty6mHZUMhA=";
const CREATIONS: [&str; 6] = ["SET @ a", "HSET @ a 1", "ZADD @ 1 a", "SADD @ a", "RPUSH @ a", "XADD @ * a 1"];

/// Runs a request in which `@` stands for the key, and gives the key a TTL.
fn create(stage: &mut Stage, key: &str, request: &str) {
    send(stage, "A", &[&request.replace('@', key), &format!("PEXPIRE {key} 60000")]);
}

#[test]
fn small_key_of_each_type_needs_the_whole_word() {
    let locks = ["LOCK_1", "OrderLock", "a.lock.b", "block-lock", "lock", "lock7", "lock:forever", "lockOrder"];
    for request in CREATIONS {
        let mut stage = Stage::with_journal(config_of(&["--enable-debug-command", "yes"]), Box::new(Memory::keeping()));
        for key in locks.iter().filter(|key| **key != "lock:forever").chain(&[
            "blocklist",
            "BLOCK",
            "Clock",
            "locked:1",
            "unlock-code",
            "orders",
        ]) {
            create(&mut stage, key, request);
        }
        send(&mut stage, "A", &[&request.replace('@', "lock:forever")]);
        assert_eq!(listed(&mut stage, "LOCKS LIST"), locks, "{request}");
        send(&mut stage, "A", &["DEBUG LOADAOF"]);
        assert_eq!(listed(&mut stage, "LOCKS LIST"), locks, "{request}, after a restart");
        stage.advance(60_001);
        assert_eq!((stage.engine.state().lock_count(), stage.engine.view().observation.totals.expired), (1, 0));
    }
}

#[test]
fn large_keys_and_the_helpers_of_libraries_are_data() {
    let (mut stage, many) = (Stage::new(), " a".repeat(33));
    create(&mut stage, "lock:long", &format!("RPUSH @{many}"));
    create(&mut stage, "lock:wide", &format!("HSET @ a {}", "x".repeat(10_000)));
    create(&mut stage, "lock-signal:job", "RPUSH @ 1");
    create(&mut stage, "lock:grown", "RPUSH @ a");
    create(&mut stage, "lock:grown", &format!("RPUSH @{many}"));
    stage.play("A: LOCKS LIST\nA= []\nA: LOCKS GET lock:grown\nA= nil");
}

#[test]
fn new_pattern_shows_older_keys_at_once() {
    for request in CREATIONS {
        let mut stage = Stage::new();
        create(&mut stage, "mutex:1", request);
        create(&mut stage, "mutex:2", request);
        stage.advance(1600);
        stage.pipeline("A", &["CONFIG SET lock-names mutex:*", "LOCKS GET mutex:1", "LOCKS LIST MATCH *2"]);
        stage.play("A= +OK\nA~ .*\"held-ms\", :1600, .*\"client-id\", :1,\nA~ [[\"key\", \"mutex:2\"");
    }
}

#[test]
fn default_names_of_libraries_are_locks() {
    let (mut stage, schedule) = (Stage::new(), format!("shop:framework/schedule-{}", "5e".repeat(20)));
    let locks = ["bull:mail:7:lock", "job-lock:default:a", "redlock:a", "rueidislock:0:a", &schedule];
    let locks = [&locks[..], &["shop:laravel-queue-overlap:Mail:7", "shop:laravel_unique_job:Mail"]].concat();
    for key in locks.iter().chain(&[&*format!("{schedule}0930"), "laravel_cache:users:7"]) {
        create(&mut stage, key, "SET @ a NX");
    }
    assert_eq!(listed(&mut stage, "LOCKS LIST"), locks);
}

#[test]
fn owner_that_may_be_data_needs_the_right_to_read_it() {
    let mut stage = Stage::new();
    create(&mut stage, "lock:hash", "HSET @ secret 2");
    create(&mut stage, "lock:plain", "SET @ secret");
    create(&mut stage, "lock:set", "SADD @ secret");
    stage.play(
        r#"
        A: LOCKS GET lock:hash
        A~ .*"kind", "hash", "owner", "secret", "owners", :1, "holds", :2,
        A: LOCKS GET lock:set
        A~ .*"kind", "set", "owner", "", "owners", :0, .*"left-ms", :60000, "client-id", :1,
        "#,
    );
    send(&mut stage, "U", &["ACL SETUSER u on nopass +locks (~* +ping)", "AUTH u x"]);
    assert_eq!(ask(&mut stage, "U", "LOCKS LIST OWNER s*"), "[]");
    for (wait_ms, request) in [(0, "LOCKS LIST"), (20_000, "LOCKS SLOW"), (60_000, "LOCKS SLOW")] {
        stage.advance(wait_ms);
        let reply = ask(&mut stage, "U", request);
        assert!(!reply.contains("secret") && reply.matches("digest:").count() == 2, "{reply}");
    }
}

#[test]
fn only_a_deletion_forces_the_release_of_what_may_be_data() {
    for (request, ending, end) in [
        ("SET @ a", "SET lock b", "released"),
        ("RPUSH @ a", "LPOP lock", "released"),
        ("SADD @ a", "DEL lock", "forced"),
    ] {
        let mut stage = Stage::new();
        create(&mut stage, "lock", request);
        send(&mut stage, "B", &["CLIENT SETNAME other", ending]);
        stage.play(&format!("A: LOCKS HISTORY\nA~ .*\"end\", \"{end}\""));
    }
}

#[test]
fn lock_of_symfony_has_holders_waiters_and_a_history() {
    let (mut stage, end) = (Stage::new(), BEGINNING.0 + 9000);
    create(&mut stage, "invoice", &format!("ZADD @ {end} {FIRST} {end} __write__"));
    for key in ["prices-lock", "digests"] {
        create(&mut stage, key, &format!("ZADD @ {} {FIRST} {end} {SECOND}", end - 1));
    }
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["invoice", "prices-lock"]);
    stage.play(&format!(
        r#"
        B: EVAL "return false" 1 invoice 1700000000.5 {SECOND} 300000
        B= nil
        B: EVAL "return false" 1 invoice 1700000000.6 {SECOND} 300000
        B= nil
        A: LOCKS GET invoice
        A~ .*"kind", "symfony", "owner", "{FIRST}", "owners", :1, .*"waiting", [["owner", "{SECOND}",
        A: LOCKS GET prices-lock
        A~ .*"kind", "symfony", "owner", "{SECOND}", "owners", :2,
        A: UNLOCK digests {FIRST}
        A~ -WRONGTYPE
        A: LOCKCHECK invoice {FIRST}
        A= +OK
        A: UNLOCK invoice {SECOND}
        A= :0
        A: UNLOCK invoice {FIRST}
        A= :1
        A: LOCKS HISTORY
        A~ [["key", "invoice", "db", :0, "owner", "{FIRST}", .*"end", "released",
        "#
    ));
}
