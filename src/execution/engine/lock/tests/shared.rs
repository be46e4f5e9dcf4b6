//! LOCK .. SHARED: readers, semaphores, and Redisson's read-write lock on the same key.

use crate::config::Config;
use crate::testing::transcript::{Stage, check, replay};

#[test]
fn each_reader_has_its_own_lease_and_token() {
    replay(
        r#"
        A: LOCK k a PX 5000 SHARED
        A= :1700000000000000
        A: LOCK k b PX 1000 SHARED
        A= :1700000000000001
        A: HGETALL k
        A= ["mode", "read", "a", "1", "b", "1"]
        A: GET {k}:b:rwlock_timeout:1
        A= "k"
        A: PTTL k
        A= :5000
        A: LOCK k w PX 1000
        A= nil
        A: LOCK k b PX 2000 XX SHARED
        A= :1700000000000001
        A: LOCK k c PX 2000 XX SHARED
        A= nil
        W: LOCK k w PX 1000 BLOCK 0
        A: UNLOCK k a
        A= :1
        A: UNLOCK k a
        A= :0
        advance 2000
        W! nothing
        # the hash ends with its last hold, not with the longer lease of a
        advance 1
        W= :1700000002001000
        A: DBSIZE
        A= :1
        A: LOCK k a PX 1000 SHARED
        A= nil
        "#,
    );
}

#[test]
fn a_semaphore_admits_as_many_as_each_request_allows() {
    replay(
        r#"
        A: LOCK k a PX 100 SHARED LIMIT 2
        A~ :
        B: LOCK k b SESSION SHARED LIMIT 2
        B~ :
        C: LOCK k c PX 9000 SHARED LIMIT 2
        C= nil
        C: LOCK k c PX 9000 SHARED LIMIT 3
        C~ :
        A: LOCK k a PX 100 SHARED LIMIT 1
        A~ :
        D: LOCK k d PX 9000 BLOCK 0 SHARED LIMIT 3
        E: LOCK k e PX 9000 BLOCK 0 SHARED LIMIT 3
        advance 101
        D~ :
        E! nothing
        B.close
        E~ :
        A: HKEYS k
        A= ["mode", "c", "d", "e"]
        "#,
    );
}

#[test]
fn a_writer_that_repeats_its_request_is_not_overtaken_by_readers() {
    replay(
        r#"
        A: LOCK k a PX 60000 SHARED
        A~ :
        W: LOCK k w PX 1000 BLOCK 100
        advance 100
        W= nil
        B: LOCK k b PX 1000 SHARED
        B= nil
        B: LOCK k b PX 1000 BLOCK 0 SHARED
        A: LOCK k a PX 60000 SHARED
        A~ :
        A: UNLOCK k a
        A= :1
        B! nothing
        W: LOCK k w PX 1000 BLOCK 100
        W~ :
        W: UNLOCK k w
        W= :1
        B~ :
        "#,
    );
}

#[test]
fn wrong_requests_get_an_error_and_change_nothing() {
    replay(
        r#"
        A: LOCK k a PX 10 LIMIT 2
        A= -ERR LIMIT needs SHARED
        A: LOCK k a PX 10 SHARED LIMIT 0
        A= -ERR LIMIT must be at least 1
        A: LOCK k a PX 10 SHARED LIMIT
        A= -ERR syntax error
        A: LOCK k a PX 10 SHARED SHARED
        A= -ERR syntax error
        A: SET {k}:a:rwlock_timeout:1 data PX 5000
        A= +OK
        A: LOCK k a PX 10 SHARED
        A~ -ERR another key has the name
        A: DBSIZE
        A= :1
        A: LOCK k b PX 1000 SHARED
        A~ :
        A: LOCK k b PX 1000
        A~ -ERR the owner holds the lock in the other mode
        # both locks have the same hold keys
        A: LOCK {k} b PX 1000 SHARED
        A~ -ERR another key has the name
        A: UNLOCK {k} b
        A= :0
        A: LOCK x b PX 1000
        A~ :
        A: LOCK x b PX 1000 XX SHARED
        A~ -ERR the owner holds the lock in the other mode
        A: HSET settings mode read visits 7
        A= :2
        A: LOCK settings a PX 10 SHARED
        A~ -WRONGTYPE
        A: EXPIRE settings 10
        A= :1
        A: LOCK settings a PX 10 SHARED
        A= nil
        A: DBSIZE
        A= :5
        "#,
    );
}

#[test]
fn a_hold_that_loses_one_part_loses_the_other_in_the_same_entry() {
    for (command, keys_left) in [
        ("DEL k", 0),
        ("SET k data", 1),
        ("RENAME k other", 1),
        ("MOVE k 1", 0),
        ("HDEL k mode", 1),
        ("HDEL k a", 2),
        ("HDEL k a b", 0),
        ("DEL {k}:a:rwlock_timeout:1", 2),
        ("SET {k}:a:rwlock_timeout:1 data", 3),
        ("RENAME {k}:a:rwlock_timeout:1 other", 3),
    ] {
        for lease in ["PX 5000", "SESSION"] {
            replay(&format!(
                "A: LOCK k a {lease} SHARED\nA~ :\nA: LOCK k b {lease} SHARED\nA~ :\nadvance 100\nA: {command}\nA~ .*\n\
                 A: DBSIZE\nA= :{keys_left}\nA: LOCKCHECK k a\nA~ -NOTHELD"
            ));
        }
    }
}

#[test]
fn an_owner_that_takes_an_expired_lock_again_gets_a_new_hold() {
    let mut stage = Stage::new();
    stage.play("A: LOCK k a PX 100 SHARED\nA= :1700000000000000");
    // No timer has run yet.
    stage.clock.advance_us(101_000);
    stage.play("A: LOCK k a PX 100 XX SHARED\nA= nil\nA: LOCK k a PX 100 SHARED\nA= :1700000000101000");
    stage.clock.advance_us(101_000);
    stage.play("A: LOCK k a PX 100 SHARED\nA= :1700000000202000\nadvance 50\nA: LOCKCHECK k a\nA= +OK");
}

#[test]
fn redisson_neither_shortens_nor_extends_a_hold() {
    const READER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1";
    replay(&format!(
        r#"
        A: LOCK k a PX 60000 SHARED
        A~ :
        R: HSET k {READER} 1
        R= :1
        R: SET {{k}}:{READER}:rwlock_timeout:1 1 PX 9000
        R= +OK
        R: PEXPIRE {{k}}:{READER}:rwlock_timeout:1 1500
        R= :1
        R: PEXPIRE k 1500
        R= :1
        R: PEXPIRE k 0
        R= :1
        R: PEXPIRE {{k}}:a:rwlock_timeout:1 1500
        R= :0
        R: PEXPIRE {{k}}:a:rwlock_timeout:1 90000
        R= :0
        R: PERSIST {{k}}:a:rwlock_timeout:1
        R= :0
        R: GETEX {{k}}:a:rwlock_timeout:1 PX 1
        R= "k"
        R: PTTL {{k}}:a:rwlock_timeout:1
        R= :60000
        R: PTTL k
        R= :60000
        A: UNLOCK k a
        A= :1
        R: PTTL k
        R= :1500
        R: PEXPIRE k 1000
        R= :1
        A: LOCK k b PX 100 SHARED
        A~ :
        R: PTTL k
        R= :1000
        R: HDEL k {READER}
        R= :1
        A: LOCKCHECK k b
        A= +OK
        "#
    ));
}

#[test]
fn release_among_many_readers_of_redisson_keeps_the_deadline_unless_a_session_would_extend_it() {
    for (lease, readers_ms, ttl) in [("PX 60000", 9000, 60_000), ("SESSION", 9000, 9000), ("PX 60000", 1, -2)] {
        let mut stage = Stage::new();
        stage.play(&format!("A: LOCK k a {lease} SHARED\nA~ :"));
        for nth in 0..100 {
            let reader = format!("5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{nth}");
            stage.play(&format!("R: HSET k {reader} 1\nR: SET {{k}}:{reader}:rwlock_timeout:1 1 PX {readers_ms}"));
        }
        stage.advance(2);
        let ttl = if ttl > 0 { ttl - 2 } else { ttl };
        stage.play(&format!("A: UNLOCK k a\nA= :1\nA: PTTL k\nA= :{ttl}"));
    }
}

#[test]
fn sessions_keep_the_hash_as_long_as_their_holds_and_through_a_restart() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    let play = |stage: &mut Stage, requests: &str, replies: &str| {
        stage.play(requests);
        journal.commit_all();
        stage.play(replies);
    };
    play(&mut stage, "A: LOCK k a SESSION SHARED\nB: LOCK k b SESSION SHARED", "A= :1700000000000000\nB~ :");
    play(&mut stage, "advance 60000\nB.close\nadvance 60000\nW: HKEYS k\nW: PTTL k", "W= [\"mode\", \"a\"]\nW= :10000");
    stage.assert_replays();
    journal.lose();
    stage.engine.tick();
    play(&mut stage, "advance 9000\nA2: LOCK k a SESSION SHARED", "A2= :1700000000000000");
    play(&mut stage, "advance 60000\nW2: LOCK k w PX 1000 BLOCK 0", "W2! nothing");
    play(&mut stage, "A2.close", "W2~ :");
    assert_eq!(stage.engine.dataset.state.key_count(), 1);
    stage.assert_replays();
}

#[test]
fn holds_without_tokens_still_exclude_writers_and_get_new_tokens() {
    replay(
        r#"
        A: LOCK k a PX 5000 SHARED
        A= :1700000000000000
        A: LOCK k b PX 1000 SHARED
        A~ :
        A: SWAPDB 0 1
        A= +OK
        A: SELECT 1
        A= +OK
        A: LOCK k b PX 1000 XX SHARED
        A= :1700000000000002
        A: UNLOCK k b
        A= :1
        A: LOCK k w PX 1000
        A= nil
        A: LOCK k b PX 9000 SHARED LIMIT 2
        A~ :
        advance 5001
        A: LOCK k c PX 1000 SHARED LIMIT 2
        A~ :
        A: UNLOCK k b
        A= :1
        A: UNLOCK k c
        A= :1
        A: DBSIZE
        A= :0
        "#,
    );
}

#[test]
fn permissions_on_the_key_of_a_lock_govern_its_hold_keys() {
    check(
        r#"
        A: ACL SETUSER app on nopass ~orders:* +@all
        A= +OK
        A: AUTH app x
        A= +OK
        A: LOCK orders:1 a PX 1000 SHARED
        A~ :
        B: ACL SETUSER braces on nopass ~{orders* +@all
        B= +OK
        B: AUTH braces x
        B= +OK
        B: DEL {orders:1}:a:rwlock_timeout:1
        B~ -NOPERM
        A: LOCK other a PX 1000 SHARED
        A~ -NOPERM
        A: MLOCK 2 orders:2 other a PX 1000
        A~ -NOPERM
        A: UNLOCK orders:1 a
        A= :1
        A: DBSIZE
        A= :0
        "#,
    );
}
