//! LOCKS HISTORY.

use super::{OTHER, OWNER, ask, listed, redisson_lock};
use crate::base::limits::HISTORY_HOLDS_MAX;
use crate::config::Config;
use crate::testing::transcript::{Stage, check};

#[test]
fn each_hold_has_its_times_its_clients_and_its_end() {
    check(
        r#"
        A: CLIENT SETNAME billing
        A= +OK
        A: LOCK orders:42 a PX 60000
        A~ :
        B: LOCK orders:42 b PX 3000 BLOCK 0
        advance 1600
        A: UNLOCK orders:42 a
        A= :1
        B~ :
        advance 3001
        C: LOCK orders:42 c SESSION
        C~ :
        C.close
        advance 7
        A: SET lock:other t NX PX 1000
        A= +OK
        A: DELEX lock:other IFEQ t
        A= :1
        A.close
        D: LOCKS HISTORY COUNT 1
        D~ [["key", "lock:other", "db", :0, "owner", "t", "taken-at", :1700000004608, "ended-at", :1700000004608, "held-ms", :0, "waited-ms", :0, "end", "released", "client-id", :1, "client-addr", "127.0.0.1:.*", "client-name", "billing", "by-user", "default", "by-addr", "127.0.0.1:.*", "by-name", "billing"]]
        D: LOCKS HISTORY MATCH orders:*
        D~ [[.*"owner", "c", .*"end", "session-closed", "client-id", :3, .*"by-user", "", .*], [.*"owner", "b", "taken-at", :1700000001600, .*"waited-ms", :1600, "end", "expired", "client-id", :2, .*], [.*"owner", "a", "taken-at", :1700000000000, "ended-at", :1700000001600, "held-ms", :1600, "waited-ms", :0, "end", "released", .*]]
        D: LOCKS HISTORY MATCH
        D= -ERR syntax error
        D: LOCKS HISTORY COUNT 0
        D= -ERR COUNT must be between 1 and 500
        "#,
    );
}

#[test]
fn a_release_is_forced_if_it_comes_from_another_program() {
    let redisson = redisson_lock("lock", OWNER);
    let unlock = format!("EVAL \"redis.call('hincrby', 'lock', '{OWNER}', -1) return redis.call('del', 'lock')\" 0");
    let (lock, set) = ("LOCK lock a PX 9000", "SET lock a NX");
    for (take, introduction, release, end) in [
        (lock, "PING", "UNLOCK lock a", "released"),
        (lock, "CLIENT SETNAME worker", "UNLOCK lock a", "released"),
        (lock, "CLIENT SETNAME http-release", "UNLOCK lock a", "forced"),
        (lock, "CLIENT SETINFO LIB-NAME other", "UNLOCK lock a", "forced"),
        (lock, "AUTH admin x", "UNLOCK lock a", "forced"),
        (lock, "PING", "DEL lock", "forced"),
        (lock, "PING", "SET lock data", "forced"),
        (set, "PING", "DEL lock", "released"),
        (set, "CLIENT SETNAME operator", "DEL lock", "forced"),
        (&redisson, "PING", &unlock, "released"),
        (&redisson, "CLIENT SETNAME other-pod", "EVAL \"return redis.call('del', 'lock')\" 0", "forced"),
    ] {
        let mut stage = Stage::new();
        for (client, request) in
            [("A", "ACL SETUSER admin on nopass ~* +@all"), ("A", take), ("B", introduction), ("B", release)]
        {
            assert!(!ask(&mut stage, client, request).starts_with('-'), "{request}");
        }
        let history = ask(&mut stage, "A", "LOCKS HISTORY");
        assert!(
            history.contains(&format!(r#""end", "{end}", "client-id", :1"#)),
            "{introduction}, {release}: {history}"
        );
        assert_eq!(history.contains(r#""by-user", "admin""#), introduction.starts_with("AUTH"));
    }
}

#[test]
fn frequent_holds_do_not_replace_rare_ones() {
    let mut stage = Stage::new();
    stage.play("A: LOCK long a PX 9000\nA~ :\nA: LOCK expired a PX 5\nA~ :\nA: LOCK forced a PX 9000\nA~ :");
    stage.play("A: LOCK awaited a PX 9000\nA~ :\nB: LOCK awaited b PX 9000\nB= nil\nA: UNLOCK awaited a\nA= :1");
    stage.play("B: DEL forced\nB= :1\nadvance 1100\nA: UNLOCK long a\nA= :1");
    let script =
        format!("for i = 0, {HISTORY_HOLDS_MAX} do redis.call('SETNX', 'x' .. i, 1) redis.call('DEL', 'x' .. i) end");
    stage.play(&format!("A: EVAL \"{script}\" 0\nA= nil"));
    assert_eq!(listed(&mut stage, "LOCKS HISTORY MATCH [^x]*"), ["awaited", "expired", "forced", "long"]);
    assert!(listed(&mut stage, "LOCKS HISTORY MATCH x0").is_empty());
    assert_eq!(listed(&mut stage, "LOCKS HISTORY COUNT 1"), [format!("x{HISTORY_HOLDS_MAX}")]);
}

#[test]
fn pages_have_each_hold_once_and_say_since_when_none_is_missing() {
    let mut stage = Stage::new();
    for nth in 0..10 {
        let end = if nth % 3 == 0 { format!("DEL k{nth}") } else { format!("UNLOCK k{nth} a") };
        stage.play(&format!("A: LOCK k{nth} a PX 9000\nA~ :\nB: {end}\nB= :1\nadvance {}", nth % 2));
    }
    let (mut cursor, mut pages) = ("0".to_owned(), Vec::new());
    while pages.is_empty() || cursor != "0" {
        let request = format!("LOCKS HISTORY CURSOR {cursor} COUNT 3");
        pages.push(listed(&mut stage, &request).join(" "));
        cursor = ask(&mut stage, "A", &request).split('"').nth(5).expect("a cursor").to_owned();
        stage.play("A: LOCK newer a PX 9000\nA~ :\nA: UNLOCK newer a\nA= :1");
    }
    assert_eq!(pages, ["k7 k8 k9", "k4 k5 k6", "k1 k2 k3", "k0"]);

    let flood = format!("for i = 0, {HISTORY_HOLDS_MAX} do redis.call('SETNX', 'x', 1) redis.call('DEL', 'x') end");
    stage.play(&format!(
        r#"
        A: LOCKS HISTORY CURSOR 0 MATCH none
        A= ["since", :1700000000000, "cursor", "0", "found", []]
        advance 995
        A: EVAL "{flood}" 0
        A= nil
        A: LOCKS HISTORY CURSOR 0 MATCH none
        A= ["since", :1700000001000, "cursor", "0", "found", []]
        A: LOCKS HISTORY CURSOR 0 OVERLAPS
        A= ["since", :1700000000000, "cursor", "0", "found", []]
        A: LOCKS HISTORY CURSOR x
        A~ -ERR invalid cursor
        "#
    ));
}

#[test]
fn revocation_is_no_renewal_and_keeps_the_lock_taken_until_its_placeholder_ends() {
    for mode in ["", "SHARED"] {
        check(&format!(
            r#"
            A: LOCK k a PX 8192 {mode}
            A~ :
            advance 1600
            B: LOCKREVOKE k a
            B= :6592
            B: LOCKS LIST
            B~ [[.*"held-ms", :1600, "renewed-ms", :1600, "left-ms", :6592, .*"revoked", :1]]
            B: LOCKS HISTORY
            B~ [[.*"ended-at", :1700000001600, .*"end", "revoked", .*"blocked-until", :1700000008192]]
            advance 400
            B: DEL k
            B= :1
            B: LOCKS HISTORY OWNER a
            B~ [[.*"end", "revoked", .*"blocked-until", :1700000002000]]
            "#
        ));
    }
}

#[test]
fn readers_and_writers_of_redisson_have_one_entry_each() {
    let script = |calls: &[&str], owner: &str| {
        let calls: Vec<_> = calls.iter().map(|call| format!("redis.call({call})")).collect();
        format!("EVAL \"local hold = '{{rw}}:' .. ARGV[1] .. ':rwlock_timeout:1' {}\" 0 {owner}", calls.join(" "))
    };
    let read = [
        "'hset', 'rw', 'mode', 'read', ARGV[1], 1",
        "'set', hold, 1",
        "'pexpire', hold, 9000",
        "'pexpire', 'rw', 9000",
    ];
    let write = ["'hset', 'rw', 'mode', 'write', ARGV[1], 1", "'pexpire', 'rw', 9000"];
    let (leave, writer) = (["'hdel', 'rw', ARGV[1]", "'del', hold", "'del', 'rw'"], format!("{OWNER}:write"));
    let mut stage = Stage::new();
    for (client, calls, owner) in [("A", &read[..], OWNER), ("B", &read, OTHER), ("B", &leave[..2], OWNER)] {
        assert_eq!(ask(&mut stage, client, &script(calls, owner)), "nil");
    }
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["rw"]);
    for (client, calls, owner) in [("A", &leave[..], OTHER), ("A", &write, &writer), ("B", &leave, &writer)] {
        assert_eq!(ask(&mut stage, client, &script(calls, owner)), "nil");
    }
    assert_eq!(listed(&mut stage, "LOCKS HISTORY"), ["rw"; 3]);
    let entry = |owner: &str| format!(r#"[.*"owner", "{owner}", .*"end", "released", .*]"#);
    stage.play(&format!("A: LOCKS HISTORY\nA~ [{}, {}, {}]", entry(&writer), entry(OTHER), entry(OWNER)));
}

#[test]
fn each_shared_hold_has_one_entry_under_the_key_of_its_lock() {
    let mut stage = Stage::new();
    stage.play(
        r#"
        W: LOCK 42 w PX 9000
        W~ :
        A: LOCK 42 a PX 9000 BLOCK 0 SHARED
        B: LOCK 42 b PX 500 BLOCK 0 SHARED
        C: LOCK 42 c SESSION BLOCK 0 SHARED
        advance 320
        D: LOCK 42 d PX 8000 BLOCK 0 SHARED
        W: UNLOCK 42 w
        W= :1
        A~ :
        W: LOCKS LIST
        W~ [["key", "42", "db", :0, "kind", "shared", "owner", "a", "owners", :4, .*"waiters", :0]]
        W: LOCKS GET 42
        W~ .*"holders", [["owner", "a", "token", :17.*, "left-ms", :9000, .*], ["owner", "b", "token", :17.*, "left-ms", :500, .*], .*
        advance 501
        C.close
        A: UNLOCK 42 a
        A= :1
        W: DEL 42
        W= :1
        W: LOCKS HISTORY
        W~ [[.*"owner", "d", .*"end", "forced", "client-id", :5, .*], [.*"owner", "a", .*"held-ms", :501, "waited-ms", :320, "end", "released", .*], [.*"owner", "c", .*"end", "session-closed", .*], [.*"owner", "b", .*"waited-ms", :320, "end", "expired", .*], [.*"owner", "w", .*]]
        "#,
    );
    assert_eq!(listed(&mut stage, "LOCKS HISTORY COUNT 9"), ["42"; 5]);
    let locks = &stage.engine.view().observation.totals;
    assert_eq!((locks.taken, locks.expired), (5, 1));
}

#[test]
fn a_user_sees_only_keys_that_it_may_read() {
    let mut stage = Stage::new();
    for key in ["mine", "written", "other", "secret"] {
        stage.play(&format!("A: LOCK {key} a PX 1000\nA~ :\nA: UNLOCK {key} a\nA= :1"));
    }
    stage.play(
        "A: ACL SETUSER u on nopass %R~mine %W~written +locks|history (~other +set)\nA= +OK\nA: AUTH u x\nA= +OK",
    );
    assert_eq!(listed(&mut stage, "LOCKS HISTORY COUNT 1"), ["mine"]);
}

#[test]
fn unusual_holds_are_remembered_after_the_journal_has_lost_entries() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: LOCK orders:42 a PX 600000\nadvance 600001");
    journal.commit_all();
    journal.lose();
    stage.engine.tick();

    for request in ["LOCKS HISTORY", "LOCKS SLOW"] {
        stage.play(&format!("B: {request}"));
        journal.commit_all();
        stage.play(r#"B~ [[.*"orders:42", .*"expired", .*]]"#);
    }
}
