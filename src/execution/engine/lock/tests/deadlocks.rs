//! Deadlocks: those that the queue causes, refused ones, and reported ones.

use crate::execution::server_commands::deadlock_counts;
use crate::testing::transcript::{Stage, check, replay};

const CROSSED: &str = "A: LOCK x a PX 60000\nA~ :\nB: LOCK y b PX 60000\nB~ :";

#[test]
fn an_owner_overtakes_a_request_that_waits_for_it() {
    replay(
        r#"
        A: LOCK x a PX 60000
        A~ :
        M: MLOCK 2 x y m PX 60000 BLOCK 0 NODEADLOCK
        C: LOCK y c PX 60000 BLOCK 0
        A: LOCK y a PX 60000 BLOCK 0 NODEADLOCK
        advance 999
        A! nothing
        advance 20
        A~ :
        C! nothing
        A: MUNLOCK 2 x y a
        A= :2
        M~ [
        "#,
    );
}

#[test]
fn an_owner_that_is_between_calls_overtakes_with_its_next_one() {
    check(
        r#"
        A: LOCK x a PX 60000
        A~ :
        M: MLOCK 2 x y m PX 60000 BLOCK 0
        A: LOCK y a PX 60000 BLOCK 1000
        advance 1100
        A= nil
        A: LOCK y a PX 60000 BLOCK 1000
        A~ :
        "#,
    );
}

#[test]
fn the_youngest_request_of_a_promised_cycle_is_refused_and_keeps_its_holds() {
    replay(&format!(
        r#"
        {CROSSED}
        A: LOCK y a PX 60000 BLOCK 0 NODEADLOCK
        B: LOCK x b PX 60000 BLOCK 0 NODEADLOCK
        C: LOCK x c PX 60000 BLOCK 0 NODEADLOCK
        advance 1100
        B= -DEADLOCK "b" waits for "x", which "a" holds; "a" waits for "y", which "b" holds
        advance 3000
        A! nothing
        C! nothing
        B: LOCKS DEADLOCKS
        B~ [["certain", :1, "waits", [["owner", "b", "key", "x", "db", :0, "holder", "a", "waited-ms", :1009, "client-id", :2.*
        B: UNLOCK y b
        B= :1
        A~ :
        advance 60000
        B: LOCKS DEADLOCKS
        B= []
        "#
    ));
}

#[test]
fn a_cycle_with_a_request_without_a_promise_is_only_reported() {
    let mut stage = Stage::new();
    stage.play(&format!("{CROSSED}\nA: LOCK y a PX 60000 BLOCK 0\nB: LOCK x b PX 60000 BLOCK 0 NODEADLOCK"));
    stage.play(
        r#"
        advance 5000
        B! nothing
        C: LOCKS DEADLOCKS COUNT 5
        C~ [["certain", :0, "waits", [["owner", "a", "key", "y", .*"holder", "b", "waited-ms", :5000.*"owner", "b", "key", "x".*
        "#,
    );
    let counts = deadlock_counts(&mut stage.engine);
    assert_eq!((counts.lasting, counts.found), (1, 1));
    stage.play("C: UNLOCK y b\nC= :1\nA~ :\nadvance 1100\nC: LOCKS DEADLOCKS\nC= []");
}

#[test]
fn a_cycle_through_a_semaphore_is_a_deadlock_only_if_all_its_holders_are_stuck() {
    check(
        r#"
        A: LOCK s a PX 60000 SHARED LIMIT 2
        A~ :
        C: LOCK s c PX 60000 SHARED LIMIT 2
        C~ :
        B: LOCK y b PX 60000
        B~ :
        A: LOCK y a PX 60000 BLOCK 0 NODEADLOCK
        B: LOCK s b PX 60000 BLOCK 0 SHARED LIMIT 2 NODEADLOCK
        advance 5000
        B! nothing
        C: LOCKS DEADLOCKS
        C= []
        C: LOCK y c PX 60000 BLOCK 5000
        advance 3000
        D: LOCKS DEADLOCKS
        D~ [["certain", :0.*
        advance 2000
        C= nil
        C: LOCK y c PX 60000 BLOCK 0 NODEADLOCK
        advance 2100
        B~ -DEADLOCK
        "#,
    );
}

#[test]
fn reports_and_errors_hide_keys_that_the_user_may_not_read() {
    check(&format!(
        r#"
        {CROSSED}
        C: ACL SETUSER x on nopass ~x +@all
        C= +OK
        C: ACL SETUSER z on nopass ~z +@all
        C= +OK
        A: LOCK y a PX 60000 BLOCK 0 NODEADLOCK
        B: AUTH x x
        B= +OK
        B: LOCK x b PX 60000 BLOCK 0 NODEADLOCK
        advance 1100
        B= -DEADLOCK "b" waits for "x", which "a" holds; that owner waits for a key that you may not read
        B: LOCKS DEADLOCKS
        B~ [["certain", :1, .*"key", "x".*["owner", nil, "key", nil, "db", :0, "holder", nil, .*"client-id", :0.*
        C: AUTH z z
        C= +OK
        C: LOCKS DEADLOCKS
        C= []
        "#
    ));
}

#[test]
fn redisson_is_reported_at_once_but_counted_only_after_its_owners_have_tried_again() {
    const UUID: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a";
    let script = "if redis.call('exists', KEYS[1]) == 1 then return redis.call('pttl', KEYS[1]) end \
                  redis.call('hset', KEYS[1], ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])";
    let lock = |key, thread, reply| format!("R: EVAL \"{script}\" 1 {key} 5000 {UUID}:{thread}\nR~ {reply}\n");
    let mut stage = Stage::new();
    stage.play("S: SUBSCRIBE redisson_lock__channel:{x} redisson_lock__channel:{y}");
    stage.play(&[lock("x", 1, "nil"), lock("y", 2, "nil"), lock("y", 1, ":"), lock("x", 2, ":")].concat());
    // The holders renew, and the waiters try again when the leases that they have seen should end.
    stage.play("R: PEXPIRE x 30000\nR= :1\nR: PEXPIRE y 30000\nR= :1");
    stage.play(&format!("advance 5000\nC: LOCKS DEADLOCKS\nC~ [[\"certain\", :0, .*\"holder\", \"{UUID}:2\".*"));
    assert_eq!(deadlock_counts(&mut stage.engine).found, 0);
    stage.play(&[lock("y", 1, ":"), lock("x", 2, ":"), "advance 3000".to_owned()].concat());
    assert_eq!(deadlock_counts(&mut stage.engine).found, 1);
    stage.play("S.close\nadvance 3000\nC: LOCKS DEADLOCKS\nC= []");
}

#[test]
fn a_search_in_many_slices_finds_each_cycle() {
    const PAIRS: usize = 1200;
    let mut stage = Stage::new();
    let mut engine_request = |client: usize, request: String| stage.pipeline(&format!("c{client}"), &[&request]);
    for owner in 0..2 * PAIRS {
        engine_request(owner, format!("LOCK k{owner} o{owner} PX 60000"));
    }
    for owner in 0..2 * PAIRS {
        engine_request(owner, format!("LOCK k{} o{owner} PX 60000 BLOCK 0 NODEADLOCK", owner ^ 1));
    }
    stage.advance(1100);
    assert_eq!(deadlock_counts(&mut stage.engine).found, PAIRS as u64);
    assert_eq!(stage.engine.local.waiters.len(), PAIRS);
}
