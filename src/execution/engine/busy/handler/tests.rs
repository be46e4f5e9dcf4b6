//! Checks the replies of the busy handler, and that slow scripts can be killed.

use crate::base::time::Clock;
use crate::execution::session::{Client, ClientInfo, Session};
use crate::storage::journal::{Flaky, WriteClass};
use crate::testing::transcript::{BEGINNING, Stage, WhenSlow, check, split};
use std::sync::Arc;

/// After SCRIPT KILL, Lua runs up to ten thousand more instructions before it notices.
#[test]
fn killed_script_runs_no_further_command() {
    check(
        r##"
        C: SUBSCRIBE c
        C= ["subscribe", "c", :1]
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end pcall(redis.call, 'set', 'lock', 1) redis.call('pexpire', 'lock', 9)" 0
        | B: SCRIPT KILL
        | B= +OK
        | B: SCRIPT KILL
        | B= +OK
        A~ -ERR Script killed by user with SCRIPT KILL... script: .*
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end redis.pcall('publish', 'c', 1) redis.pcall('set', 'lock', 1)" 0
        | B: SCRIPT KILL
        | B= +OK
        A~ -ERR Script killed by user with SCRIPT KILL... script: .*
        C! nothing
        A: FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() redis.call('debug', 'sleep', 9) for i = 1, 10100 do end redis.pcall('set', 'lock', 1) return 1 end)"
        A= "l"
        A: FCALL f 0
        | B: SCRIPT KILL
        | B= -BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.
        | B: FUNCTION KILL
        | B= +OK
        A= -ERR Script killed by user with SCRIPT KILL... script: f, on @user_function:2.
        A: EXISTS lock
        A= :0
        A: EVAL "return redis.call('set', 'lock', 1)" 0
        A= +OK
        "##,
    );
}

#[test]
fn script_that_has_written_cannot_be_killed() {
    check(
        r##"
        A: EVAL "redis.call('set', 'lock', 1) redis.call('debug', 'sleep', 9) for i = 1, 20000 do end return redis.call('pexpire', 'lock', 90)" 0
        | B: SCRIPT KILL
        | B~ -UNKILLABLE Sorry the script already executed write commands against the dataset..*
        | B: FUNCTION KILL
        | B~ -UNKILLABLE .*
        A= :1
        A: FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() redis.call('del', 'lock') redis.call('debug', 'sleep', 9) for i = 1, 20000 do end return redis.call('set', 'done', 1) end)"
        A= "l"
        A: FCALL f 0
        | B: FUNCTION KILL
        | B~ -UNKILLABLE .*
        | B: SCRIPT KILL
        | B~ -UNKILLABLE .*
        A= +OK
        B: SCRIPT KILL
        B= -NOTBUSY No scripts in execution right now.
        "##,
    );
}

/// SCRIPT KILL ends the script but not its transaction, even if the transaction has written (Redis 7.0).
#[test]
fn transaction_continues_after_a_killed_script() {
    check(
        r#"
        A: MULTI
        A= +OK
        A: SET before 1
        A= +QUEUED
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end redis.call('set', 'lock', 1)" 0
        A= +QUEUED
        A: EVAL "return redis.call('set', 'after', 1)" 0
        A= +QUEUED
        A: EXEC
        | B: SCRIPT KILL
        | B= +OK
        A~ [+OK, -ERR Script killed by user with SCRIPT KILL... script: .*, +OK]
        A: EXISTS before lock after
        A= :2
        "#,
    );
}

thread_local! {
    static JOURNAL: Flaky = Flaky::new();
}

/// As in Redis 7.0, a script that has written can finish its writes.
#[test]
fn scripts_and_transactions_finish_although_the_disk_becomes_full() {
    let journal = JOURNAL.with(Flaky::clone);
    let mut stage = Stage::with_journal(Default::default(), Box::new(journal.clone()));
    stage.engine.local.debug.scripts_call_all = true;
    stage.engine.local.env = Arc::new(WhenSlow(|| JOURNAL.with(|journal| journal.refuse(WriteClass::ALL))));
    stage.play(
        r#"
        A: EVAL "redis.call('set', 'a', 1) redis.call('debug', 'sleep', 9) for i = 1, 10100 do end return redis.call('pexpire', 'a', 90)" 0
        "#,
    );
    journal.refuse(&[]);
    stage.play(
        r#"
        A: MULTI
        A: SET b 1
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end" 0
        A: EVAL "return redis.call('pexpire', 'b', 90)" 0
        A: EXEC
        A: SET c 1
        "#,
    );
    journal.commit_all();
    stage.play(
        r#"
        A= :1
        A= +OK
        A= +QUEUED
        A= +QUEUED
        A= +QUEUED
        A= [+OK, nil, :1]
        A= -MISCONF Errors writing to the AOF file: No space left on device
        "#,
    );
}

/// Recorded from redis-server 7.0.15.
#[test]
fn commands_flagged_allow_busy_run_during_a_slow_script() {
    check(
        r#"
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end" 0
        | B: GET k
        | B= -BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.
        | B: GET
        | B= -ERR wrong number of arguments for 'get' command
        | B: AUTH default x
        | B= +OK
        | B: HELLO 3
        | B~ {"server": "redis", .*"proto": :3.*}
        | B: RESET
        | B= +RESET
        | B: HELLO 4
        | B= -NOPROTO unsupported protocol version
        | B: HELLO 2 WITHIDS
        | B~ -BUSY .*
        | B: REPLCONF listening-port 1
        | B= +OK
        | B: REPLCONF ack 1
        | B! nothing
        | B: REPLCONF a
        | B= -ERR syntax error
        | B: FUNCTION STATS
        | B~ -BUSY .*
        | B: FUNCTION KILL
        | B~ -BUSY .*
        | B: SHUTDOWN ABORT
        | B= -ERR No shutdown in progress.
        | B: SHUTDOWN
        | B~ -BUSY .*
        | B: SHUTDOWN SAVE
        | B~ -BUSY .*
        | B: SHUTDOWN FOO
        | B= -ERR syntax error
        | B: UNWATCH
        | B= +OK
        | B: DISCARD
        | B= -ERR DISCARD without MULTI
        | B: CLIENT REPLY OFF
        | B~ -BUSY .*
        A= nil
        "#,
    );
}

#[test]
fn transactions_are_queued_during_a_slow_script() {
    check(
        r#"
        B: MULTI
        B= +OK
        C: MULTI
        C= +OK
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end" 0
        | B: WATCH k
        | B= -ERR WATCH inside MULTI is not allowed
        | B: MULTI
        | B= -ERR MULTI calls can not be nested
        | B: UNWATCH
        | B= +QUEUED
        | B: SHUTDOWN NOSAVE
        | B= -ERR Command not allowed inside a transaction
        | B: EXEC
        | B= -EXECABORT Transaction discarded because of: BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.
        | B: MULTI
        | B= +OK
        | B: MULTI
        | B= -ERR MULTI calls can not be nested
        | C: SET k 1
        | C~ -BUSY .*
        | D: MULTI
        | D= +OK
        | D: DISCARD
        | D= +OK
        A= nil
        # A failed MULTI does not abort the transaction.
        B: EXEC
        B= []
        C: EXEC
        C= -EXECABORT Transaction discarded because of previous errors.
        "#,
    );
}

/// Otherwise a client that sends WATCH, MULTI and EXEC at once could miss a change.
#[test]
fn watch_during_a_slow_script_takes_effect_at_once() {
    check(
        r#"
        B: WATCH before
        B= +OK
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end redis.call('set', 'before', 1) redis.call('set', 'k', 1)" 0
        | B: UNWATCH
        | B= +OK
        | B: WATCH other
        | B= +OK
        | C: WATCH k
        | C= +OK
        | D: WATCH other
        | D= +OK
        | E: WATCH k
        | E= +OK
        | E: RESET
        | E= +RESET
        A= nil
        D: SET other 1
        D= +OK
        B: MULTI
        B= +OK
        B: EXEC
        B= *nil
        C: MULTI
        C= +OK
        C: EXEC
        C= *nil
        E: MULTI
        E= +OK
        E: EXEC
        E= []
        "#,
    );
}

#[test]
fn reset_works_during_a_slow_script() {
    let mut stage = Stage::new();
    stage.send("E", split("SYNC"));
    stage.take_bytes("E");
    stage.play(
        r#"
        B: SUBSCRIBE c
        B= ["subscribe", "c", :1]
        C: HELLO 3 SETNAME me
        C~ {.*
        C: CLIENT TRACKING ON
        C= +OK
        C: GET k
        C= nil
        C: SELECT 3
        C= +OK
        D: CLIENT REPLY OFF
        A: EVAL "redis.call('publish', 'c', 1) redis.call('debug', 'sleep', 9) for i = 1, 10100 do end redis.call('publish', 'c', 1) redis.call('set', 'k', 1)" 0
        | B: MULTI
        | B= -ERR Can't execute 'multi': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context
        | B: PING
        | B~ -BUSY .*
        | B: RESET
        | B= +RESET
        | B: MULTI
        | B= +OK
        | C: RESET
        | C= +RESET
        | D: PING
        | D! nothing
        | D: RESET
        | D= +RESET
        | E: RESET
        | E= -ERR can only reset normal client connections
        A= nil
        B! nothing
        C! nothing
        C: GET k
        C= "1"
        C: CLIENT GETNAME
        C= nil
        D: PING
        D= +PONG
        "#,
    );
}

#[test]
fn connection_closed_during_a_slow_script_is_removed_after_it() {
    let mut stage = Stage::new();
    stage.play(
        r#"
        B: WATCH k
        B= +OK
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end redis.call('set', 'k', 1)" 0
        | B.close
        A= nil
        "#,
    );
    assert!(stage.engine.local.clients.watched_keys().next().is_none());
}

#[test]
fn refused_requests_do_not_count_against_the_limit_of_watch() {
    let long = "x".repeat(600_000);
    check(&format!(
        r#"
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end" 0
        | B: SUBSCRIBE {long}
        | B~ -BUSY .*
        | B: WATCH {long}
        | B~ -BUSY .*
        | B: WATCH lock
        | B= +OK
        A= nil
        "#
    ));
}

#[test]
fn transaction_does_not_grow_without_a_limit_during_a_slow_script() {
    let long = "x".repeat(300_000);
    check(&format!(
        r#"
        A: EVAL "redis.call('debug', 'sleep', 9) for i = 1, 10100 do end" 0
        | B: MULTI
        | B= +OK
        | B: AUTH {long}
        | B= +QUEUED
        | B: AUTH {long}
        | B~ -BUSY .*
        | B: DISCARD
        | B= +OK
        A= nil
        "#
    ));
}

#[test]
fn measured_time_of_reset_does_not_depend_on_the_messages_of_others() {
    let mut stage = Stage::new();
    stage.play("S: SUBSCRIBE c");
    (0..200_000).for_each(|_| assert_eq!(stage.engine.local.clients.publish(b"c", b""), 1));
    let session = Session::new(9, 0, BEGINNING, ClientInfo::default());
    let (handler, mut client) = (stage.engine.busy_handler(), Client::new(session, false));
    handler.set_busy(None);
    (0..20_000).for_each(|_| {
        for request in [&[&b"HELLO"[..], b"3"][..], &[b"RESET"]] {
            assert!(handler.execute(&mut client, request, &mut Vec::new()).is_some());
        }
    });
    let clock = Clock::system();
    let start_us = clock.now_us();
    stage.engine.apply_deferred_changes();
    assert!(clock.now_us() - start_us < 5_000_000, "four billion visits take longer");
}
