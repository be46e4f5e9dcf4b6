//! LOCKS as clients see it.

mod clients;
mod corpus;
mod evidence;
mod formats;
mod history;
mod holds;
mod names;
mod overlaps;
mod releases;
mod search;
mod stats;
mod strings;
mod verdicts;
mod waits;

use crate::testing::transcript::{Stage, check, split};

const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
const OTHER: &str = "9d1f2a3b-1c2d-4e5f-a0b1-c2d3e4f5a6b7:12";

const TEST_AND_SET: &str =
    "if not redis.call('get', KEYS[1]) then return redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2]) end";
const RELEASE: &str = "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])";

/// What Redisson's lock script does, as far as the server is concerned.
fn redisson_lock(key: &str, owner: &str) -> String {
    let script = "if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[2]) == 1 then \
                  redis.call('hincrby', KEYS[1], ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1]) return nil end \
                  return redis.call('pttl', KEYS[1])";
    format!("EVAL \"{script}\" 1 {key} 30000 {owner}")
}

fn ask(stage: &mut Stage, client: &str, request: &str) -> String {
    stage.send(client, split(request));
    stage.next_reply(client).expect("a reply")
}

fn send(stage: &mut Stage, client: &str, requests: &[&str]) {
    for request in requests {
        assert!(!ask(stage, client, request).starts_with('-'), "{request}");
    }
}

/// The sorted keys of the entries that the client `A` gets.
fn listed(stage: &mut Stage, request: &str) -> Vec<String> {
    let reply = ask(stage, "A", request);
    assert!(reply.starts_with('['), "{reply}");
    let entries = reply.split(r#"["key", ""#).skip(1);
    let mut keys: Vec<_> = entries.map(|entry| entry.split('"').next().expect("a key").to_owned()).collect();
    keys.sort();
    keys
}

#[test]
fn locks_of_redisson_and_strings_are_shown() {
    let (take, again) = (redisson_lock("orders:42", OWNER), redisson_lock("orders:42", OTHER));
    check(&format!(
        r#"
        A: CLIENT SETNAME billing
        A= +OK
        A: {take}
        A= nil
        advance 1600
        A: {take}
        A= nil
        advance 1600
        B: SET my-lock token-b NX PX 10000
        B= +OK
        B: SET other token-b NX PX 10000
        B= +OK
        C: {again}
        C= :28400
        C: {again}
        C= :28400
        C: SUBSCRIBE redisson_lock__channel:{{orders:42}}
        C~ .*
        C: SET my-lock token-c NX PX 10000
        C~ -ERR .*
        D: LOCKS LIST
        D~ [["key", "orders:42", "db", :0, "kind", "redisson", "owner", "{OWNER}", "owners", :1, "holds", :2, "token", nil, "held-ms", :3200, "renewed-ms", :3200, "left-ms", :28400, "client-id", :1, "client-addr", "127.0.0.1:.*", "client-name", "billing", "waiters", :1], ["key", "my-lock", .*"kind", "string", "owner", "token-b", .* "waiters", :0]]
        D: LOCKS LIST BY WAITERS COUNT 1
        D~ [["key", "orders:42", .*]]
        D: LOCKS LIST MATCH my* BY AGE
        D~ [["key", "my-lock", .*]]
        D: LOCKS GET orders:42
        D~ .*"waiters", :1, "waiting", [["owner", "{OTHER}", "waited-ms", :0, "client-id", :3, .*]], "holders", [["owner", "{OWNER}", "token", nil, "left-ms", :28400, "client-id", :1, .*"billing", "revocable", :0, "held-ms", :3200, "hold", .*]], "outage", "extended"]
        D: LOCKS GET other
        D~ ["key", "other", "db", :0, "kind", "string", "owner", "token-b", .*
        D: LOCKS GET nosuch
        D= nil
        "#
    ));
}

#[test]
fn only_a_hold_that_a_session_keeps_is_marked() {
    check(
        r#"
        A: LOCK k a SESSION SHARED
        A~ :
        B: LOCKS LIST
        B~ [[.*"waiters", :0, "session", :1]]
        B: LOCK k b PX 60000 SHARED
        B~ :
        B: LOCKS GET k
        B~ .*"holders", [["owner", "a", .*"session", :1], ["owner", "b", .*"hold", .*"]], "outage", "extended"]
        "#,
    );
}

#[test]
fn arguments_are_checked() {
    check(
        r#"
        A: LOCKS LIST BY SIZE
        A= -ERR syntax error
        A: LOCKS LIST MATCH
        A= -ERR syntax error
        A: LOCKS LIST COUNT 0
        A= -ERR COUNT must be between 1 and 500
        A: LOCKS SLOW COUNT 501
        A= -ERR COUNT must be between 1 and 500
        A: LOCKS SLOW 5
        A= -ERR syntax error
        A: LOCKS NOSUCH
        A= -ERR unknown subcommand 'NOSUCH'. Try LOCKS HELP.
        "#,
    );
}

#[test]
fn slow_holds_and_waits_are_kept_while_they_last_and_when_they_end() {
    let mut stage = Stage::new();
    stage.play("A: CLIENT SETNAME billing\nA= +OK\nA: SET lock a NX PX 60000\nA= +OK\n");
    for _ in 0..30 {
        stage.play("B: SET lock b NX PX 60000\nB= nil\nadvance 500\n");
    }
    stage.play("A.close\n");
    stage.play(
        r#"
        C: LOCKS SLOW
        C~ [["what", "hold", "key", "lock", "db", :0, "owner", "a", "ms", :1.*, "state", "lasts", "client-id", :1, "client-addr", "127.*", "client-name", "billing", "stuck", :1, "left-ms", :.*, "waiters", :1], ["what", "wait", .* "owner", "b", .* "state", "lasts", .*]]
        C: DEL lock
        C= :1
        B: SET lock b NX PX 60000
        B= +OK
        C: LOCKS SLOW
        C~ [["what", "wait", .* "owner", "b", "ms", :15.*, "state", "taken", .*], ["what", "hold", .* "owner", "a", "ms", :15.*, "state", "forced", .* "billing"]]
        advance 60001
        C: LOCKS SLOW COUNT 1
        C~ [["what", "hold", .* "owner", "b", "ms", :600.*, "state", "expired", .*]]
        "#,
    );
}

#[test]
fn a_lock_that_others_need_comes_before_locks_that_are_held_for_long_on_purpose() {
    let mut stage = Stage::new();
    stage.play("A: SET lock:leader a NX PX 6000000\nA= +OK\nadvance 60000\nB: SET lock:job b NX PX 600000\nB= +OK\n");
    stage.play("advance 11000\nC: SET lock:job c NX PX 1000\nC= nil\n");
    stage.play(
        r#"
        C: LOCKS SLOW COUNT 1
        C~ [["what", "hold", "key", "lock:job", .*]]
        C: LOCKS SLOW
        C~ [["what", "hold", "key", "lock:job", .*], ["what", "hold", "key", "lock:leader", .*]]
        "#,
    );
}

#[test]
fn locks_of_lock_show_their_token_and_their_queue() {
    let mut stage = Stage::new();
    stage.play(
        r#"
        A: LOCK orders:42 worker-a PX 600000
        A= :1700000000000000
        B: CLIENT SETNAME billing
        B= +OK
        B: LOCK orders:42 worker-b PX 60000 BLOCK 0
        C: LOCK orders:42 worker-c PX 60000 BLOCK 1000
        D: LOCK orders:42 worker-d PX 60000
        D= nil
        D: LOCK orders:42 worker-d PX 60000
        D= nil
        advance 900
        E: LOCKS GET orders:42
        E~ .*"kind", "lock", "owner", "worker-a", "owners", :1, "holds", :1, "token", :1700000000000000, "held-ms", :9.*, "waiters", :3, "waiting", [["owner", "worker-b", "waited-ms", :900, "client-id", :2, .*"billing"], ["owner", "worker-c", .*], ["owner", "worker-d", .*]], "holders", [["owner", "worker-a", "token", :1700000000000000, "left-ms", :599100, .*"revocable", :1, "held-ms", :9.*]], "outage", "extended"]
        E: UNLOCK orders:42 worker-c
        E= :0
        C= nil
        advance 60000
        E: LOCKS LIST
        E~ [["key", "orders:42", .*"token", :1700000000000000, .*"waiters", :1, "stuck", :1]]
        E: LOCKS SLOW
        E~ [["what", "hold", .*"worker-a", .*"lasts", .*], ["what", "wait", .*"worker-b", "ms", :60900, "state", "lasts", .*"billing"]]
        E: UNLOCK orders:42 worker-a
        E= :1
        B~ :
        advance 5000
        E: LOCKS SLOW
        E~ [["what", "wait", .*"worker-b", "ms", :60900, "state", "taken", .*"billing"], ["what", "hold", .*"worker-a", .*"released", .*]]
        E: LOCKS GET orders:42
        E~ .*"owner", "worker-b", .*"waiting", [], 
        "#,
    );
}

#[test]
fn only_the_first_owners_of_a_long_fair_queue_are_read() {
    check(
        r#"
        A: LOCK l a PX 600000
        A~ :.*
        A: EVAL "for i = 1, 1500 do redis.call('RPUSH', KEYS[1], 'w' .. i) end" 1 redisson_lock_queue:{l}
        A= nil
        B: LOCK l b PX 600000
        B= nil
        B: LOCK l b PX 600000
        B= nil
        A: LOCKS GET l
        A~ .*"waiters", :1501, "waiting", .*"w1000", "waited-ms", nil, "client-id", :0, "client-addr", "", "client-name", ""], ["owner", "b", .*
        "#,
    );
}

#[test]
fn long_argument_of_a_script_is_not_kept_as_an_owner() {
    let (take, again) = (redisson_lock("lock", OWNER), redisson_lock("lock", &"x".repeat(5000)));
    let subscribe = "SUBSCRIBE redisson_lock__channel:{lock}";
    check(&format!(
        "A: {take}\nA= nil\nB: {again}\nB~ :\nB: {subscribe}\nB~ .*\nA: LOCKS GET lock\nA~ .*\"waiting\", [[\"owner\", \"\", .*"
    ));
}

#[test]
fn list_omits_long_keys_and_shortens_long_owners() {
    let (long, shortened) = ("x".repeat(5000), "x".repeat(4096));
    check(&format!(
        r#"
        A: LOCK {long} a PX 1000
        A~ :
        A: LOCKS LIST
        A= []
        A: LOCK lock {long} PX 1000
        A~ :
        A: LOCKS LIST
        A~ [["key", "lock", .*"owner", "{shortened}", .*
        "#
    ));
}

#[test]
fn long_owners_of_waiters_are_shortened() {
    let (mut stage, long) = (Stage::new(), "x".repeat(100_000));
    stage.play(&format!("A: LOCK lock a PX 1000\nA~ :\nB: LOCK lock b{long} PX 1000 BLOCK 0"));
    stage.play(&format!("A: RPUSH redisson_lock_queue:{{lock}} c{long}\nA= :1"));
    stage.play("A: LOCKS GET lock");
    let reply = stage.next_reply("A").expect("a reply");
    assert!(reply.contains(r#""waiters", :2"#) && reply.len() < 10_000, "{} bytes", reply.len());
}

#[test]
fn long_name_of_a_disconnected_client_is_cut() {
    let mut stage = Stage::new();
    stage.play(&format!("A: CLIENT SETNAME {}\nA= +OK\nA: LOCK lock a PX 1000\nA~ :\nA.close", "x".repeat(4000)));
    stage.play("B: LOCKS GET lock");
    let reply = stage.next_reply("B").expect("a reply");
    assert!(reply.contains(&format!("\"{}\"", "x".repeat(256))), "{reply}");
}

#[test]
fn list_refuses_a_long_pattern() {
    let pattern = "*".repeat(4097);
    Stage::new().play(&format!("A: LOCKS LIST MATCH {pattern}\nA= -ERR the pattern is longer than 4096 bytes"));
}
