//! LOCKCHECK and LOCKWATCH.

use crate::testing::transcript::{check, replay};

#[test]
fn lockcheck_knows_the_holders_of_all_formats() {
    const THREAD: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1";
    let hash = |fields: &str| format!("A: HSET k {fields}\nA~ :\nA: PEXPIRE k 1000\nA= :1");
    for (take, token) in [
        (format!("A: LOCK k {THREAD} PX 1000\nA~ :"), Some(1_700_000_000_000_000_i64)),
        (
            format!("A: LOCK k x PX 9000 SHARED\nA~ :\nA: LOCK k {THREAD} PX 1000 SHARED\nA~ :"),
            Some(1_700_000_000_000_001),
        ),
        (format!("A: SET k {THREAD} NX PX 1000\nA= +OK"), None),
        (hash(&format!("{THREAD} 2")), None),
        (hash(&format!("{THREAD} 1")) + "\nA: SET redisson_lock_token:{k} 7\nA= +OK", Some(7)),
        (hash(&format!("mode write {THREAD}:write 1")), None),
        (
            hash(&format!("mode read {THREAD} 1")) + &format!("\nA: SETEX {{k}}:{THREAD}:rwlock_timeout:1 1 1\nA= +OK"),
            None,
        ),
    ] {
        let with_token = token.map_or(String::new(), |token| format!("A: LOCKCHECK k {THREAD} TOKEN {token}\nA= +OK"));
        check(&format!(
            "{take}\nA: LOCKCHECK k {THREAD}\nA= +OK\n{with_token}\nA: LOCKCHECK k {THREAD} TOKEN 1\nA~ -NOTHELD\n\
             A: LOCKCHECK k other\nA~ -NOTHELD\nA: LOCKCHECK k mode\nA~ -NOTHELD\n\
             advance 1001\nA: LOCKCHECK k {THREAD}\nA= -NOTHELD the owner does not hold the lock"
        ));
    }
}

#[test]
fn a_transaction_or_script_runs_only_while_its_owner_holds_the_lock() {
    replay(
        r#"
        A: LOCK k a PX 1000
        A~ :
        A: MULTI
        A= +OK
        A: INCR n
        A= +QUEUED
        A: UNLOCK k a
        A= +QUEUED
        A: LOCKCHECK k a
        A= +QUEUED
        A: EXEC
        A= [:1, :1, +OK]
        A: MULTI
        A= +OK
        A: INCR n
        A= +QUEUED
        A: LOCKCHECK k a
        A= +QUEUED
        A: EXEC
        A= -EXECABORT Transaction discarded because of: NOTHELD the owner does not hold the lock
        A: EVAL "redis.call('lockcheck', KEYS[1], 'a') return redis.call('incr', KEYS[2])" 2 k n
        A~ -NOTHELD
        A: GET n
        A= "1"
        "#,
    );
}

#[test]
fn a_check_that_cannot_run_as_written_discards_the_transaction() {
    let transaction = |first: &str, check: &str, meanwhile: &str, reply: &str| {
        format!(
            "A: LOCK k a PX 1000\nA~ :\nA: MULTI\nA= +OK\nA: {first}\nA= +QUEUED\nA: {check}\nA= +QUEUED\n\
             A: INCR n\nA= +QUEUED\nB: {meanwhile}\nB~ +\nA: EXEC\nA~ -EXECABORT .*{reply}\nB: EXISTS n\nB= :0"
        )
    };
    check(&transaction("PING", "LOCKCHECK k a TOKEN", "PING", "syntax error"));
    check(&transaction("SELECT 1", "LOCKCHECK k a", "PING", "NOTHELD"));
    check(&transaction("PING", "LOCKCHECK k a", "ACL SETUSER default -lockcheck", "NOPERM"));
}

#[test]
fn an_observer_gets_the_present_leader_when_it_differs() {
    replay(
        r#"
        O: LOCKWATCH leader 0
        O= nil
        O: LOCKWATCH leader -1
        O= [:0, nil]
        O: LOCKWATCH leader 0 BLOCK 0
        A: LOCK leader a PX 1000 BLOCK 0
        A= :1700000000000000
        O= [:1700000000000000, "a"]
        B: LOCK leader b PX 1000 BLOCK 0
        O: LOCKWATCH leader 1700000000000000 BLOCK 100
        A: LOCK leader a PX 1000
        A~ :
        advance 100
        O= nil
        O: LOCKWATCH leader 1700000000000000 BLOCK 0
        A: UNLOCK leader a
        A= :1
        O= [:1700000000100000, "b"]
        O: LOCKWATCH leader 1700000000100000 BLOCK 0
        advance 1001
        O= [:0, nil]
        O: LOCKWATCH leader 0 BLOCK 0
        A: LOCK leader a PX 1000 SHARED
        A~ :
        O! nothing
        A: EVAL "return redis.call('lockwatch', KEYS[1], 0, 'block', 0)" 1 leader
        A= nil
        A: LOCKWATCH leader x
        A= -ERR value is not an integer or out of range
        A: LOCKWATCH leader 0 BLOCK
        A= -ERR syntax error
        A: FLUSHALL
        A= +OK
        A: LOCK leader a PX 1000
        A~ :
        O~ [
        O: LOCKWATCH leader 1700000001101001 BLOCK 0
        A: FLUSHALL
        A= +OK
        O= [:0, nil]
        "#,
    );
}

#[test]
fn both_need_only_the_right_to_read() {
    check(
        r#"
        A: ACL SETUSER reader on nopass %R~k +@read
        A= +OK
        A: LOCK k a PX 1000
        A~ :
        A: AUTH reader x
        A= +OK
        A: LOCKCHECK k a
        A= +OK
        A: LOCKWATCH k 0
        A~ [
        A: LOCKWATCH other 0
        A~ -NOPERM
        "#,
    );
}
