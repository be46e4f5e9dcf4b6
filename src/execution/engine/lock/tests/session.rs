//! Locks that last as long as a connection.

use crate::config::Config;
use crate::lock::native::sessions::Ending;
use crate::testing::transcript::{Scratch, Stage, check, replay};

#[test]
fn a_session_lock_lasts_as_long_as_its_connection() {
    replay(
        r#"
        A: LOCK lock a SESSION
        A= :1700000000000000
        A: PTTL lock
        A= :10000
        B: LOCK lock b SESSION BLOCK 0
        advance 60000
        A: LOCK lock a SESSION
        A= :1700000000000000
        A.close
        B= :1700000060000000
        C: LOCK lock c PX 1000 BLOCK 0
        D: CLIENT KILL ID 2
        D= :1
        C~ :
        D: LOCK lock d SESSION BLOCK 0
        C: UNLOCK lock c
        C= :1
        D~ :
        D: RESET
        D= +RESET
        C: EXISTS lock
        C= :0
        # with a lease of its own it outlives the connection
        E: LOCK lock e SESSION
        E~ :
        E: LOCK lock e PX 20000
        E~ :
        E.close
        advance 19999
        C: EXISTS lock
        C= :1
        "#,
    );
}

#[test]
fn a_session_lock_lasts_as_long_as_any_connection_that_renewed_it() {
    for (first, last) in [("A", "B"), ("B", "A")] {
        let script = r#"
            H: LOCK lock h PX 60000
            H~ :
            A: LOCK lock a SESSION BLOCK 0
            A! nothing
            B: LOCK lock a SESSION BLOCK 0
            B! nothing
            H: UNLOCK lock h
            H= :1
            A~ :
            B~ :
            H: LOCK lock h PX 1000 BLOCK 0
            FIRST.close
            advance 60000
            H! nothing
            LAST: LOCK lock a SESSION
            LAST~ :
            LAST.close
            H~ :
        "#;
        check(&script.replace("FIRST", first).replace("LAST", last));
    }
}

#[test]
fn a_lock_that_is_renewed_before_its_release_is_kept() {
    check(
        r#"
        A: LOCK lock a SESSION
        A~ :
        B: MULTI
        B= +OK
        B: CLIENT KILL ID 1
        B= +QUEUED
        B: LOCK lock a PX 60000
        B= +QUEUED
        B: EXEC
        B= [:1, :1700000000000000]
        B: PTTL lock
        B= :60000
        "#,
    );
}

#[test]
fn a_lock_that_ended_during_a_pause_passes_to_the_next_owner() {
    check(
        r#"
        A: LOCK lock a PX 300
        A~ :
        B: LOCK lock b PX 3000 BLOCK 6000
        C: LOCK lock c PX 3000 BLOCK 100
        advance 150
        C= nil
        C: CLIENT PAUSE 2000 WRITE
        C= +OK
        advance 500
        C: GET other
        C= nil
        advance 1600
        B~ :
        B: PTTL lock
        B= :2900
        B: DBSIZE
        B= :1
        "#,
    );
}

#[test]
fn a_session_lock_survives_a_server_that_stood_still() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :");
    stage.clock.advance_us(60_000_000);
    stage.play("B: LOCK lock b PX 100\nB= nil\nB: PTTL lock\nB= :10000");
}

#[test]
fn thousands_of_session_locks_survive_a_server_that_stood_still() {
    for request_comes_first in [false, true] {
        let mut stage = Stage::new();
        (0..3000).for_each(|n| stage.play(&format!("A: LOCK lock{n} a SESSION\nA~ :")));
        stage.clock.advance_us(60_000_000);
        if !request_comes_first {
            stage.run_due_timers();
        }
        stage.play("B: LOCK lock2999 b PX 100\nB= nil");
        stage.run_due_timers();
        stage.play("B: DBSIZE\nB= :3000");
    }
}

#[test]
fn the_ttl_of_a_session_lock_does_not_depend_on_their_number() {
    let mut stage = Stage::new();
    stage.play("A: EVAL \"for i = 1, 30000 do redis.call('lock', i, 'a', 'SESSION') end\" 0\nA= nil");
    for ms in [0, 9000, 60_000] {
        stage.play(&format!("advance {ms}\nA: PTTL 1\nA= :10000\nA: PTTL 30000\nA= :10000\nA: DBSIZE\nA= :30000"));
    }
    stage.play("A: INFO keyspace\nA~ .*avg_ttl=10000");
    assert_eq!(stage.engine.dataset.state.next_deadline(), None, "idle locks need no timer");
}

#[test]
fn other_commands_do_not_shorten_the_lease_of_a_session_lock() {
    for request in ["PEXPIRE lock 100", "PEXPIREAT lock 1700000060100", "PERSIST lock"] {
        let take = "A: LOCK lock a SESSION\nA~ :\nadvance 60000";
        let renew = "advance 60000\nB: PTTL lock\nB= :10000\nA: LOCK lock a SESSION XX\nA= :1700000000000000";
        replay(&format!("{take}\nB: {request}\nB= :1\n{renew}\nA.close\nB: DBSIZE\nB= :0"));
    }
}

#[test]
fn a_key_that_leaves_its_session_expires_after_one_more_lease() {
    for request in ["RENAME lock new", "HDEL lock mode", "SET lock a KEEPTTL"] {
        let take = "A: LOCK lock a SESSION\nA~ :\nadvance 60000";
        let expire = "A.close\nadvance 10000\nB: DBSIZE\nB= :1\nadvance 1\nB: DBSIZE\nB= :0";
        replay(&format!("{take}\nB: {request}\nB~ .*\n{expire}"));
    }
}

#[test]
fn a_session_releases_no_key_that_has_replaced_its_lock() {
    for request in ["DEL lock", "FLUSHDB", "FLUSHALL", "SET lock b", "PEXPIRE lock 0"] {
        let keep = "B: SET lock b PX 5000\nB= +OK\nB: PTTL lock\nB= :5000\nA.close\nB: DBSIZE\nB= :1";
        replay(&format!("A: LOCK lock a SESSION\nA~ :\nB: {request}\nB~ .*\n{keep}"));
    }
}

#[test]
fn many_session_locks_get_the_shortest_lease_after_a_restart() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play(r#"A: EVAL "for i = 1, 30000 do redis.call('lock', i, 'a', 'SESSION') end" 0"#);
    journal.commit_all();
    stage.play("A= nil\nA: PTTL 30000\nA= :10000");
    journal.lose();
    stage.engine.tick();
    stage.play("B: PTTL 30000\nB= :10000");
}

#[test]
fn a_shorter_session_timeout_applies_to_new_locks_at_once() {
    check(
        r#"
        A: CONFIG SET lock-session-timeout 60
        A= +OK
        A: LOCK old a SESSION
        A~ :
        A: CONFIG SET lock-session-timeout 1
        A= +OK
        B: LOCK new b SESSION
        B~ :
        advance 5000
        C: EXISTS old new
        C= :2
        "#,
    );
}

#[test]
fn a_session_that_ends_during_a_pause_releases_its_locks_after_it() {
    check(
        r#"
        A: LOCK lock a SESSION
        A~ :
        B: LOCK lock b PX 1000 BLOCK 0
        C: CLIENT PAUSE 1000 WRITE
        C= +OK
        A.close
        advance 500
        C: EXISTS lock
        C= :1
        B! nothing
        advance 501
        B~ :
        "#,
    );
}

#[test]
fn a_session_lock_survives_swapdb() {
    replay(
        r#"
        A: LOCK lock a SESSION
        A= :1700000000000000
        A: LOCK deleted a SESSION
        A= :1700000000000001
        B: DEL deleted
        B= :1
        B: SELECT 1
        B= +OK
        advance 5000
        B: SWAPDB 0 1
        B= +OK
        advance 5000
        B: MULTI
        B= +OK
        B: SWAPDB 1 2
        B= +QUEUED
        B: SELECT 2
        B= +QUEUED
        B: EXEC
        B= [+OK, +OK]
        advance 60000
        A: SELECT 2
        A= +OK
        # A later lock under this name has a greater token than all before.
        A: LOCK lock a SESSION
        A= :1700000010000000
        B: LOCK lock b PX 1000 BLOCK 0
        B! nothing
        A.close
        B= :1700000070000000
        "#,
    );
}

#[test]
fn a_session_lock_survives_debug_reload() {
    for command in ["RELOAD", "LOADAOF"] {
        let dir = Scratch::new();
        let mut stage = Stage::with_options(&["--enable-debug-command", "yes", "--dir", dir.text()]);
        let script = r#"
        A: LOCK lock a SESSION
        A= :1700000000000000
        advance 30000
        B: DEBUG COMMAND
        B= +OK
        advance 30000
        B: LOCK lock b PX 1000 BLOCK 0
        B! nothing
        A.close
        B= :1700000060000000
        "#;
        stage.play(&script.replace("COMMAND", command));
    }
}

#[test]
fn a_lock_that_the_journal_lost_is_free_again() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: LOCK session a SESSION");
    journal.commit_all();
    stage.play("A~ :\nB: LOCK lock b PX 60000\nB! nothing\nC: LOCK lock c PX 60000 BLOCK 0");
    journal.lose();
    stage.engine.tick();
    stage.play("D: LOCK lock d PX 60000\nE: LOCK session e PX 10");
    journal.commit_all();
    stage.play("D~ :\nE= nil");
    // Its connection was closed, but by the server: the owner can take it again.
    stage.play("F: LOCK session a SESSION");
    journal.commit_all();
    stage.play("F= :1700000000000000");
}

#[test]
fn a_session_lock_survives_acl_load_unless_its_user_is_removed_or_disabled() {
    let dir = Scratch::new();
    let file = dir.path().join("users.acl");
    for later_users in ["user default on nopass ~* &* +@all\n", "user app off nopass ~* +@all\n"] {
        std::fs::write(&file, "user app on nopass ~* +@all\n").expect("a directory");
        let mut stage = Stage::with_options(&["--aclfile", file.to_str().expect("text")]);
        stage.play("C: AUTH app x\nC= +OK\nC: LOCK lock c SESSION\nC~ :\nC: UNLOCK lock c\nC= :1");
        stage.play("A: AUTH app x\nA= +OK\nA: LOCK lock a SESSION\nA~ :\nB: ACL LOAD\nB= +OK\nB: EXISTS lock\nB= :1");
        stage.play("B: CLIENT KILL ID 1\nB= :0");
        std::fs::write(&file, later_users).expect("a directory");
        stage.play("B: ACL LOAD\nB= +OK\nB: EXISTS lock\nB= :0");
    }
}

#[test]
fn other_users_cannot_redirect_messages_to_the_holder_of_a_session_lock() {
    let mut stage = Stage::new();
    stage.play("A: HELLO 3\nA~ .*\nA: LOCK lock a SESSION\nA~ :.*\nA: ACL SETUSER other on nopass ~key +@all\nA= +OK");
    let id = stage.engine.open_sessions()[0].id;
    for (user, is_sent) in [("other", false), ("default", true)] {
        stage.play(&format!("B: AUTH {user} x\nB= +OK\nB: CLIENT TRACKING ON BCAST REDIRECT {id}\nB= +OK"));
        stage.play("B: SET key 1\nB= +OK\nB: CLIENT TRACKING OFF\nB= +OK");
        assert_eq!(stage.next_reply("A").is_some(), is_sent, "{user}");
    }
}

#[test]
fn restart_keeps_the_extended_lease_of_a_key_that_is_no_session_lock_any_more() {
    for request in ["RENAME lock new", "MOVE lock 1", "COPY lock new", "HDEL lock mode", "SET lock a KEEPTTL"] {
        replay(&format!("A: LOCK lock a SESSION\nA~ :\nadvance 60000\nA: {request}\nA~ .*"));
    }
}

#[test]
fn lock_with_a_long_key_is_refused() {
    check(&format!("A: LOCK {} a SESSION\nA~ -ERR the key of a session lock .*", "x".repeat(4097)));
    check(&format!("A: LOCK {} a PX 1000\nA~ -ERR the key or the owner .*", "x".repeat(1_100_000)));
}

/// The engine releases a thousand locks at once, and the timer allows the next ones after the next command. So LOCK
/// blocks, and is served in the same batch.
#[test]
fn lock_that_is_granted_in_the_turn_of_its_request_overtakes_no_reply() {
    let mut stage = Stage::new();
    (0..1500).for_each(|nth| stage.play(&format!("W: LOCK job:{nth} w SESSION\nW~ :")));
    stage.play("W.close");
    stage.engine.dataset.state.locks.sessions_mut().run_timers(stage.engine.dataset.now, false);
    stage.pipeline("B", &["UNKNOWN", "LOCK job:1499 b PX 1000 BLOCK 1000"]);
    stage.play("B~ -ERR unknown\nB~ :");
}

#[test]
fn session_lock_survives_a_rebuild_after_the_timeout_was_lowered() {
    let mut stage = Stage::with_options(&["--lock-session-timeout", "60"]);
    stage.play("A: LOCK lock a SESSION\nA~ :\nB: CONFIG SET lock-session-timeout 1\nB= +OK");
    stage.engine.dataset.restart_session_locks();
    stage.play("advance 5000\nB: LOCK lock b PX 1000\nB= nil");
}

#[test]
fn extension_never_shortens_a_lease() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :");
    for (ttl_ms, left_ms) in [(2_000_000, 2_000_000), (1_000_000, 2_000_000), (3_000_000, 3_000_000)] {
        let deadline = crate::base::time::Deadline::after(stage.engine.dataset.now, ttl_ms).expect("no overflow");
        stage.engine.dataset.db_handle(0).extend_session_leases(deadline);
        stage.play(&format!("A: PTTL lock\nA= :{left_ms}"));
    }
}

#[test]
fn restart_with_a_shorter_timeout_keeps_the_logged_lease() {
    for attempt in ["", "B: LOCK lock a SESSION XX\nB~ :\nB.close"] {
        let mut stage = Stage::with_options(&["--lock-session-timeout", "60"]);
        stage.play("A: LOCK lock a SESSION\nA~ :\nA: CONFIG SET lock-session-timeout 1\nA= +OK");
        stage.engine.close_connections(false);
        stage.engine.dataset.restart_session_locks();
        stage.play(attempt);
        stage.play("advance 59999\nC: LOCK lock c PX 1000\nC= nil\nadvance 2\nC: LOCK lock c PX 1000\nC~ :");
    }
}

#[test]
fn long_keys_of_an_ended_connection_are_released_in_several_entries() {
    let mut stage = Stage::new();
    (0..500).for_each(|nth| stage.play(&format!("A: LOCK {nth}{} a SESSION\nA~ :", "k".repeat(4000))));
    stage.engine.dataset.state.locks.sessions_mut().end_client(1, Ending::Closed, stage.engine.dataset.now);
    stage.engine.finish_command();
    assert!((400..500).contains(&stage.engine.dataset.state.key_count()));
    (0..10).for_each(|_| stage.advance(1));
    stage.play("B: DBSIZE\nB= :0");
}

#[test]
fn deleted_session_locks_do_not_accumulate() {
    let mut stage = crate::testing::transcript::Stage::new();
    stage.play("A: LOCK held a SESSION");
    for _ in 0..100 {
        stage.play("B: LOCK key b SESSION\nB~ :\nB: DEL key\nB= :1");
    }
    assert_eq!(stage.engine.dataset.state.locks.sessions().holds().count(), 1);
    stage.advance(60_000);
    stage.play("C: EXISTS held\nC= :1");
}

#[test]
fn disconnect_visits_only_some_of_many_session_locks() {
    let mut stage = Stage::new();
    stage.play("A: EVAL \"for i = 1, 30000 do redis.call('lock', i, 'a', 'SESSION') end\" 0\nA= nil\nA.close");
    assert!(stage.engine.dataset.state.locks.sessions().holds().count() > 20_000);
    (0..40).for_each(|_| stage.advance(1));
    stage.play("B: DBSIZE\nB= :0");
}

#[test]
fn release_of_many_session_locks_does_not_delay_other_connections() {
    let mut stage = Stage::new();
    stage.play("A: EVAL \"for i = 1, 30000 do redis.call('lock', i, 'a', 'SESSION') end\" 0\nA= nil");
    stage.play("B: LOCK lock b SESSION\nB~ :\nA.close\nB.close\nadvance 1\nC: EXISTS lock\nC= :0");
    // The release of the other connection has not finished.
    stage.play("C: EXISTS 30000\nC= :1");
}

#[test]
fn lock_that_is_renewed_after_reset_is_not_released_with_the_others() {
    let mut stage = Stage::new();
    stage.play("A: EVAL \"for i = 1, 9000 do redis.call('lock', i, 'a', 'SESSION') end\" 0\nA= nil");
    stage.pipeline("A", &["RESET", "LOCK 9000 a SESSION XX"]);
    stage.play("A= +RESET\nA~ :\nadvance 60000\nB: KEYS *\nB= [\"9000\"]\nA.close\nB: DBSIZE\nB= :0");
}

#[test]
fn lock_of_an_ended_connection_expires_while_its_release_is_delayed() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :\nB: CLIENT PAUSE 60000 WRITE\nB= +OK\nA.close");
    stage.play("advance 11000\nB: EXISTS lock\nB= :0");
}

#[test]
fn owner_of_an_interrupted_connection_can_connect_again() {
    let mut stage = Stage::new();
    stage.play("A: LOCK kept a SESSION\nA~ :\nA: LOCK left a SESSION\nA~ :\nadvance 3000");
    stage.engine.open_sessions()[0].set_flags(crate::execution::session::SessionFlags::INTERRUPTED);
    stage.play("A.close\nB: LOCK left b PX 1000 BLOCK 0\nadvance 9999\nB! nothing\nC: LOCK kept a SESSION XX\nC~ :");
    stage.play("advance 1\nB~ :\nadvance 60000\nB: EXISTS kept\nB= :1\nC.close\nB: EXISTS kept\nB= :0");
}

#[test]
fn unreachable_owner_keeps_its_lock_for_the_timeout_after_its_last_lock_command() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :\nadvance 20000\nA: LOCK lock a SESSION XX\nA~ :\nadvance 3000");
    stage.engine.open_sessions()[0].set_flags(crate::execution::session::SessionFlags::UNREACHABLE);
    stage.play("A.close\nB: LOCK lock b SESSION BLOCK 0\nadvance 6999\nB! nothing\nadvance 1\nB~ :\nadvance 20000");
    stage.engine.open_sessions()[0].set_flags(crate::execution::session::SessionFlags::UNREACHABLE);
    stage.play("B.close\nadvance 1\nC: EXISTS lock\nC= :0");
}

#[test]
fn owner_keeps_its_lock_when_messages_exceed_its_output_limit() {
    let mut stage = Stage::with_options(&["--client-output-buffer-limit", "pubsub", "100", "0", "0"]);
    stage.play("A: LOCK lock a SESSION\nA~ :\nA: SUBSCRIBE news\nA~ [");
    stage.play(&format!("B: PUBLISH news {}\nB~ :\nA.close", "x".repeat(200)));
    stage.play("B: LOCK lock b PX 1000 BLOCK 0\nadvance 9999\nB! nothing\nadvance 1\nB~ :");
}

#[test]
fn interrupted_session_does_not_end_while_its_owner_waits_for_a_pause() {
    for pause_ms in [1000, 5000] {
        let mut stage = Stage::new();
        stage.play("A: LOCK kept a SESSION\nA~ :\nA: LOCK left a SESSION\nA~ :");
        stage.engine.open_sessions()[0].interrupt();
        stage.play(&format!("A.close\nadvance 9000\nB: CLIENT PAUSE {pause_ms} WRITE\nB= +OK"));
        stage.play(&format!("C: LOCK kept a SESSION XX\nadvance {pause_ms}\nC~ :"));
        stage.play("advance 1000\nB: EXISTS left\nB= :0");
    }
}

#[test]
fn interrupted_session_gets_the_timeout_of_its_last_lock_command() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :\nB: CONFIG SET lock-session-timeout 1\nB= +OK");
    stage.engine.open_sessions()[0].interrupt();
    stage.play("A.close\nB: LOCK lock b PX 1000 BLOCK 0\nadvance 9999\nB! nothing\nadvance 1\nB~ :");
}

#[test]
fn owner_keeps_its_lock_when_it_loses_the_right_to_a_channel() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a SESSION\nA~ :\nA: SUBSCRIBE news\nA~ [");
    stage.play("B: ACL SETUSER default resetchannels\nB= +OK\nA.close");
    stage.play("B: LOCK lock b PX 1000 BLOCK 0\nadvance 9999\nB! nothing\nadvance 1\nB~ :");
}

#[test]
fn commands_of_others_do_not_continue_a_long_release() {
    let mut stage = Stage::new();
    (0..2500).for_each(|nth| stage.play(&format!("A: LOCK {nth} a SESSION")));
    stage.play("A.close\nB: DBSIZE\nB= :1500\nB: DBSIZE\nB= :1500\nadvance 1\nB: DBSIZE\nB= :0");
}
