//! LOCKREVOKE.

use crate::storage::journal::Memory;
use crate::testing::transcript::{Stage, check, config_of, replay};

const THREAD: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1";
const MODES: [&str; 2] = ["", "SHARED LIMIT 1"];

/// Whatever the revoked owner `a` sends, it gets no lock, and frees none.
fn attempts_of_revoked_owner(mode: &str) -> String {
    format!(
        "A: LOCK k a PX 1000 {mode} XX\nA= nil\nA: LOCK k a PX 1 {mode} XX FINAL\nA= nil\nA: LOCK k a PX 1000 {mode}\n\
         A= nil\nA: LOCK k a SESSION {mode}\nA= nil\nA: LOCKCHECK k a\nA~ -NOTHELD\nA: UNLOCK k a\nA= :0"
    )
}

#[test]
fn the_holder_loses_at_once_and_the_next_owner_waits_for_the_end_of_the_lease() {
    for mode in MODES {
        let attempts = attempts_of_revoked_owner(mode);
        replay(&format!(
            r#"
            A: LOCK k a PX 1000 {mode}
            A= :1700000000000000
            B: LOCK k b PX 5000 {mode} BLOCK 0
            advance 300
            O: LOCKREVOKE k b
            O= nil
            O: LOCKREVOKE k a
            O= :700
            {attempts}
            A: LOCK k a PX 1000 {mode} BLOCK 0
            advance 700
            O: LOCKREVOKE k a
            O= :0
            O: LOCKREVOKE k "a (revoked)"
            O= :0
            O: LOCKCHECK k b
            O~ -NOTHELD
            advance 1
            B= :1700000001001000
            O: LOCKREVOKE k a
            O= nil
            B: UNLOCK k b
            B= :1
            A= :1700000001001001
            "#
        ));
    }
}

#[test]
fn a_revocation_is_in_the_journal_and_in_snapshots() {
    for mode in MODES {
        let mut stage = Stage::with_journal(config_of(&["--enable-debug-command", "yes"]), Box::new(Memory::keeping()));
        stage.play(&format!("A: LOCK k a PX 1000 {mode}\nA~ :\nO: LOCKREVOKE k a\nO= :1000"));
        stage.assert_replays();
        stage.assert_reloads();
        stage.play("O: DEBUG LOADAOF\nO= +OK");
        stage.play(&attempts_of_revoked_owner(mode));
        stage.play(&format!("advance 1000\nB: LOCK k b PX 1 {mode}\nB= nil\nadvance 1\nB: LOCK k b PX 1 {mode}\nB~ :"));
    }
}

#[test]
fn a_lease_can_be_revoked_in_its_last_millisecond_but_not_later() {
    for mode in MODES {
        for (ms, reply, keys) in [(1000, ":0", 1), (1001, "nil", 0)] {
            replay(&format!(
                "A: LOCK k a PX 1000 {mode}\nA~ :\nadvance {ms}\nO: LOCKREVOKE k a\nO= {reply}\nO: EXISTS k\n\
                 O= :{keys}\nadvance 1\nO: DBSIZE\nO= :0"
            ));
        }
    }
}

#[test]
fn other_readers_stay_and_a_writer_waits_for_the_longest_revoked_lease() {
    replay(
        r#"
        A: LOCK k a PX 3000 SHARED
        A~ :
        B: LOCK k b SESSION SHARED
        B= :1700000000000001
        O: LOCKREVOKE k a
        O= :3000
        A: LOCK k a PX 1000 SHARED
        A~ :
        O: LOCKREVOKE k "a (revoked)"
        O= :3000
        A: LOCKCHECK k a
        A= +OK
        O: LOCKREVOKE k a
        O= :3000
        A: LOCKCHECK k a
        A~ -NOTHELD
        B: LOCKCHECK k b TOKEN 1700000000000001
        B= +OK
        W: LOCK k w PX 1000 BLOCK 0
        B.close
        advance 3001
        W= :1700000003001000
        "#,
    );
}

#[test]
fn revoking_one_of_several_keys_ends_the_renewals_of_all() {
    replay(
        r#"
        A: MLOCK 2 j k a PX 1000
        A~ [:
        advance 300
        O: LOCKREVOKE k a
        O= :700
        A: MLOCK 2 j k a PX 1000 XX
        A= nil
        O: PTTL j
        O= :700
        A: MUNLOCK 2 j k a
        A= :1
        O: PTTL k
        O= :700
        "#,
    );
}

#[test]
fn a_holder_that_would_not_be_told_is_refused_and_keeps_its_lock() {
    let hash = |fields: &str| format!("A: HSET k {fields}\nA~ :\nA: PEXPIRE k 1000\nA= :1");
    let reader = format!("\nA: SETEX {{k}}:{THREAD}:rwlock_timeout:1 1 1\nA= +OK\nB: LOCK k b PX 1000 SHARED\nB~ :");
    for take in [
        format!("A: LOCK k {THREAD} SESSION\nA~ :"),
        format!("A: LOCK k {THREAD} SESSION SHARED\nA~ :"),
        format!("A: SET k {THREAD} NX PX 1000\nA= +OK"),
        format!("A: SETNX k {THREAD}\nA= :1"),
        hash(&format!("{THREAD} 1")),
        hash(&format!("mode write {THREAD}:write 1")),
        hash(&format!("mode read {THREAD} 1")) + &reader,
    ] {
        check(&format!(
            "{take}\nO: LOCKREVOKE k {THREAD}\nO~ -ERR only a lease of LOCK\nA: LOCKCHECK k {THREAD}\nA= +OK"
        ));
    }
    check("A: RPUSH k a\nA= :1\nA: LOCKREVOKE k a\nA~ -ERR only a lease\nA: LOCKREVOKE k mode\nA= -ERR invalid owner");
}

#[test]
fn observers_of_an_election_see_no_leader_and_no_lease_counts_as_expired() {
    let mut stage = Stage::new();
    stage.play(
        r#"
        A: LOCK k a PX 1000
        A= :1700000000000000
        W: LOCKWATCH k 1700000000000000 BLOCK 0
        O: LOCKREVOKE k a
        O= :1000
        W= [:0, nil]
        O: LOCKS GET k
        O~ .*"owner", "a (revoked)", .*"left-ms", :1000,
        advance 1001
        O: EXISTS k
        O= :0
        "#,
    );
    assert_eq!(stage.engine.dataset.recorder.observed().totals.expired, 0);
}

#[test]
fn it_works_while_the_memory_is_full() {
    for mode in MODES {
        check(&format!(
            "A: LOCK k a PX 1000 {mode}\nA~ :\nO: CONFIG SET maxmemory 1\nO= +OK\nB: LOCK j b PX 1000\nB~ -OOM\n\
             O: LOCKREVOKE k a\nO= :1000\nA: LOCK k a PX 1000 XX {mode}\nA= nil"
        ));
    }
}

#[test]
fn it_needs_its_own_permission_and_write_access_to_the_key() {
    for (rules, reply) in [
        ("~* +lock +unlock +locks", "-NOPERM"),
        ("%R~* +lockrevoke", "-NOPERM"),
        ("~j +lockrevoke", "-NOPERM"),
        ("~k +lockrevoke", ":1000"),
    ] {
        check(&format!(
            "A: LOCK k a PX 1000\nA~ :\nA: ACL SETUSER u on nopass {rules}\nA= +OK\nU: AUTH u x\nU= +OK\n\
             U: LOCKREVOKE k a\nU~ {reply}"
        ));
    }
}
