//! LOCK and Redisson's clients under one lock.

use crate::testing::transcript::check;

#[test]
fn the_clients_of_redisson_are_notified_of_every_free_lock() {
    check(
        r#"
        A: CONFIG SET notify-keyspace-events Ex
        A= +OK
        R: SUBSCRIBE redisson_lock__channel:{lock}
        R~ [
        S: SSUBSCRIBE redisson_lock__channel:{lock}
        S~ [
        W: SUBSCRIBE redisson_rwlock:{lock}
        W~ [
        T: SUBSCRIBE redisson_lock__channel:{a}b redisson_lock__channel:{lock}:uuid:1
        T~ [
        T~ [
        A: SET lock token PX 100
        A= +OK
        A: PEXPIRE lock 200
        A= :1
        A: DEL lock
        A= :1
        R= ["message", "redisson_lock__channel:{lock}", "0"]
        S= ["smessage", "redisson_lock__channel:{lock}", "0"]
        W= ["message", "redisson_rwlock:{lock}", "1"]
        A: RPUSH redisson_lock_queue:{lock} uuid:1 uuid:2
        A= :2
        A: SET lock token PX 100
        A= +OK
        R! nothing
        advance 101
        R= ["message", "redisson_lock__channel:{lock}", "0"]
        T= ["message", "redisson_lock__channel:{lock}:uuid:1", "0"]
        A: LOCK {a}b a SESSION
        A~ :
        A.close
        T= ["message", "redisson_lock__channel:{a}b", "0"]
        # Redisson's own scripts publish the message.
        B: EVAL "redis.call('set', KEYS[1], 1) redis.call('del', KEYS[1]) redis.call('publish', KEYS[2], 0)" 2 lock redisson_lock__channel:{lock}
        B= nil
        R= ["message", "redisson_lock__channel:{lock}", "0"]
        R! nothing
        B: MULTI
        B= +OK
        B: SET lock 1
        B= +QUEUED
        B: DEL lock
        B= +QUEUED
        B: SET lock 2
        B= +QUEUED
        B: EXEC
        B= [+OK, :1, +OK]
        R! nothing
        "#,
    );
}

/// One transcript with a client of Redisson that uses its turn, and one that does not.
#[test]
fn owners_and_clients_of_redisson_take_turns() {
    let begin = r#"
        A: LOCK lock a PX 60000
        A~ :
        R: SUBSCRIBE redisson_lock__channel:{lock}
        R~ [
        B: LOCK lock b PX 60000 BLOCK 0
        C: LOCK lock c PX 60000 BLOCK 0
        A: UNLOCK lock a
        A= :1
        B~ :
        R! nothing
        A: UNLOCK lock b
        A= :1
        R= ["message", "redisson_lock__channel:{lock}", "0"]
        C! nothing
        A: LOCK lock a PX 10
        A= nil
        advance 19
        C! nothing
    "#;
    check(&format!(
        r#"{begin}
        A: SET lock redisson PX 1000
        A= +OK
        advance 100
        C! nothing
        A: DEL lock
        A= :1
        C~ :
        A: LOCK lock a PX 60000 BLOCK 0
        R! nothing
        # the last owner, so that only Redisson waits
        B: UNLOCK lock c
        B= :1
        R= ["message", "redisson_lock__channel:{{lock}}", "0"]
        A! nothing
        advance 20
        A~ :
        "#
    ));
    check(&format!(
        r#"{begin}
        advance 1
        C~ :
        # a turn that was not used: the next one comes after two grants
        D: LOCK lock d PX 60000 BLOCK 0
        E: LOCK lock e PX 60000 BLOCK 0
        A: UNLOCK lock c
        A= :1
        D~ :
        A: UNLOCK lock d
        A= :1
        R= ["message", "redisson_lock__channel:{{lock}}", "0"]
        E! nothing
        "#
    ));
}

#[test]
fn one_owner_cannot_keep_the_lock_from_redisson() {
    check(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        R: SUBSCRIBE redisson_lock__channel:{lock}
        R~ [
        A: UNLOCK lock a
        A= :1
        R= ["message", "redisson_lock__channel:{lock}", "0"]
        A: LOCK lock a PX 60000 BLOCK 1000
        A! nothing
        advance 20
        A~ :
        "#,
    );
}

#[test]
fn replaced_database_reports_only_the_locks_for_which_redisson_waits() {
    for (key, channel) in [("a:b", "{a:b}"), ("{a}:b", "{a}:b"), ("a:b", "{a:b}:uuid:1"), ("{a}", "{a}:uuid:1")] {
        let mut stage = crate::testing::transcript::Stage::new();
        stage.play(&format!("R: SUBSCRIBE redisson_lock__channel:{channel}\nR~ [\nA: MSET {key} 1 other 1\nA= +OK"));
        let keys = stage.engine.local.listened_keys(&stage.engine.dataset.state);
        assert_eq!(keys, [(0, key.as_bytes().into())]);
    }
    for request in ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "SWAPDB 1 0"] {
        let waiter = "R: SUBSCRIBE redisson_lock__channel:{lock}\nR~ [";
        check(&format!("{waiter}\nA: SET lock a\nA= +OK\nA: {request}\nA= +OK\nR~ [\"message\", .*"));
    }
}

#[test]
fn long_element_in_the_queue_of_a_fair_lock_is_no_name_of_a_channel() {
    let mut stage = crate::testing::transcript::Stage::new();
    let name = "x".repeat(crate::lock::NAME_BYTES_MAX + 1);
    stage.play(&format!("R: SUBSCRIBE redisson_lock__channel:{{k}}:{name}\nR~ [\nA: SET k 1\nA= +OK"));
    stage.play(&format!("A: RPUSH redisson_lock_queue:{{k}} {name}\nA= :1\nA: DEL k\nA= :1\nR! nothing"));
}

#[test]
fn lock_that_a_script_frees_twice_causes_one_message() {
    check(
        r#"
        R: SUBSCRIBE redisson_lock__channel:{k}
        R~ [
        A: EVAL "for n = 1, 2 do redis.call('set', 'k', 1) redis.call('del', 'k') end" 0
        A= nil
        R= ["message", "redisson_lock__channel:{k}", "0"]
        R! nothing
        "#,
    );
}

#[test]
fn notification_of_a_free_lock_matches_no_patterns() {
    check(
        r#"
        R: SUBSCRIBE redisson_lock__channel:{lock}
        R~ .*
        P: PSUBSCRIBE *
        P~ .*
        A: LOCK lock a PX 1000
        A~ :
        A: FLUSHDB
        A= +OK
        R= ["message", "redisson_lock__channel:{lock}", "0"]
        P! nothing
        "#,
    );
}
