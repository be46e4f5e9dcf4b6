//! Transcripts of LOCK and UNLOCK.

mod check;
mod dead_waiters;
mod deadlocks;
mod forgotten;
mod max_hold;
mod model;
mod modes_model;
mod outages;
mod places;
mod queued;
mod read_write_turns;
mod redisson;
mod registry;
mod revoke;
mod session;
mod several_keys;
mod shared;
mod stalls;
mod turns;
mod wakeups;
mod watchdog;

use crate::config::Config;
use crate::execution::session::SessionFlags;
use crate::storage::journal::WriteClass;
use crate::testing::transcript::{Stage, check, replay};

#[test]
fn an_owner_takes_renews_and_releases_a_lock() {
    replay(
        r#"
        A: LOCK lock a PX 1000
        A= :1700000000000000
        A: HGETALL lock
        A= ["a", "1", "mode", "lock"]
        A: LOCK lock b PX 1000
        A= nil
        advance 500
        A: LOCK lock a EX 2
        A= :1700000000000000
        A: PTTL lock
        A= :2000
        A: LOCK lock a PX 100 XX
        A= :1700000000000000
        A: LOCK lock b PX 100 XX
        A= nil
        A: UNLOCK lock b
        A= :0
        A: UNLOCK lock a
        A= :1
        A: UNLOCK lock a
        A= :0
        A: LOCK lock a PX 100 XX
        A= nil
        A: EXISTS lock
        A= :0
        A: LOCK other a PX 100
        A= :1700000000500000
        A: LOCK lock a PX 100
        A= :1700000000500001
        "#,
    );
}

#[test]
fn refusals_name_what_is_wrong() {
    replay(
        r#"
        A: LOCK lock a
        A= -ERR wrong number of arguments for 'lock' command
        A: LOCK lock a XX
        A~ -ERR syntax error: a lock needs a lease
        A: LOCK lock a PX
        A= -ERR syntax error
        A: LOCK lock a PX 10 EX 1
        A= -ERR syntax error
        A: LOCK lock a PX 10 XX BLOCK 0
        A= -ERR syntax error
        A: LOCK lock a PX 10 KEEP
        A~ -ERR syntax error: unknown option
        A: LOCK lock a PX 0
        A= -ERR invalid expire time in 'lock' command
        A: LOCK lock a EX 9223372036854775807
        A= -ERR invalid expire time in 'lock' command
        A: LOCK lock a PX 9223372036854775807
        A= -ERR invalid expire time in 'lock' command
        A: LOCK lock a PX x
        A= -ERR value is not an integer or out of range
        A: LOCK lock a PX 10 BLOCK -1
        A= -ERR timeout is negative
        A: LOCK lock a PX 10 BLOCK 0.5
        A= -ERR timeout is not an integer or out of range
        A: LOCK lock "" PX 10
        A= -ERR invalid owner
        A: LOCK lock mode PX 10
        A= -ERR invalid owner
        A: UNLOCK lock mode
        A= -ERR invalid owner
        A: EXISTS lock
        A= :0
        "#,
    );
}

#[test]
fn locks_of_other_clients_count_as_busy_and_data_is_never_touched() {
    replay(
        r#"
        A: SET plain token PX 1000
        A= +OK
        A: LOCK plain a PX 10
        A= nil
        A: UNLOCK plain a
        A= :0
        A: UNLOCK plain token
        A= :1
        A: HSET redisson uuid:1 3
        A= :1
        A: LOCK redisson a PX 10
        A= -WRONGTYPE Operation against a key holding the wrong kind of value
        A: PEXPIRE redisson 1000
        A= :1
        A: LOCK redisson a PX 10
        A= nil
        A: UNLOCK redisson a
        A= :0
        A: UNLOCK redisson uuid:1
        A= :1
        A: HSET readers mode read uuid:1 1 uuid:2 1
        A= :3
        A: PEXPIRE readers 1000
        A= :1
        A: UNLOCK readers uuid:1
        A= :0
        A: SET text a
        A= +OK
        A: LOCK text a PX 10
        A= -WRONGTYPE Operation against a key holding the wrong kind of value
        A: UNLOCK text a
        A= -WRONGTYPE Operation against a key holding the wrong kind of value
        A: RPUSH list a
        A= :1
        A: PEXPIRE list 1000
        A= :1
        A: LOCK list a PX 10 BLOCK 0
        A= -WRONGTYPE Operation against a key holding the wrong kind of value
        A: EXISTS text list readers redisson plain
        A= :3
        "#,
    );
}

#[test]
fn a_free_lock_goes_to_the_first_in_the_queue() {
    replay(
        r#"
        A: LOCK lock a PX 1000
        A= :1700000000000000
        B: LOCK lock b PX 1000 BLOCK 0
        C: LOCK lock c PX 1000 BLOCK 0
        D: LOCK lock d PX 1000 BLOCK 0
        E: LOCK lock e PX 1000 BLOCK 0
        F: LOCK lock f PX 1000 BLOCK 0
        G: LOCK lock g PX 1000 BLOCK 50
        advance 50
        G= nil
        B! nothing
        A: UNLOCK lock a
        A= :1
        B= :1700000000050000
        C! nothing
        A: DEL lock
        A= :1
        C= :1700000000050001
        # its deadline passes
        advance 1000
        D! nothing
        advance 1
        D= :1700000001051000
        A: FLUSHALL
        A= +OK
        E= :1700000001051001
        A: RENAME lock other
        A= +OK
        F= :1700000001051002
        A: HKEYS lock
        A= ["f", "mode"]
        "#,
    );
}

#[test]
fn a_thousand_owners_get_the_lock_in_the_order_of_their_requests() {
    let mut stage = Stage::new();
    stage.play("admin: LOCK lock first PX 60000\nadmin~ :\nadmin: UNLOCK lock first");
    // The names are in another order than the requests.
    let order: Vec<usize> = (0..1000).map(|n| n * 7 % 1000).collect();
    for n in &order {
        stage.play(&format!("c{n}: LOCK lock c{n} PX 60000 BLOCK 0"));
    }
    for n in &order {
        stage.play(&format!("c{n}~ :\nadmin= :1\nadmin: UNLOCK lock c{n}"));
    }
    stage.play("admin= :1\nadmin: EXISTS lock\nadmin= :0");
}

#[test]
fn an_owner_that_gets_an_error_leaves_the_lock_to_the_next() {
    check(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        # valid now, but not later: the deadline would not fit
        B: LOCK lock b PX 9223370336854775807 BLOCK 0
        C: LOCK lock c PX 60000 BLOCK 0
        advance 10
        A: UNLOCK lock a
        A= :1
        B= -ERR invalid expire time in 'lock' command
        C~ :
        "#,
    );
}

#[test]
fn a_request_never_overtakes_the_queue_when_a_lock_expires() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a PX 100\nA~ :\nB: LOCK lock b PX 100 BLOCK 0");
    // No timer has run yet.
    stage.clock.advance_us(101_000);
    stage.play("C: SET lock c NX PX 100\nC= nil\nB~ :");
    stage.clock.advance_us(101_000);
    stage.play("C: LOCK lock c PX 100\nC~ :\nD: HKEYS lock\nD= [\"c\", \"mode\"]");
}

#[test]
fn a_place_belongs_to_the_owner_and_is_kept_for_a_second() {
    replay(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        B: LOCK lock b PX 60000 BLOCK 100
        C: LOCK lock c PX 60000 BLOCK 0
        advance 100
        B= nil
        advance 999
        B2: LOCK lock b PX 60000 BLOCK 0
        B2.close
        advance 999
        B3: LOCK lock b PX 60000 BLOCK 0
        A: UNLOCK lock a
        A= :1
        B3~ :
        C! nothing
        D: LOCK lock d PX 60000 BLOCK 100
        E: LOCK lock e PX 60000 BLOCK 0
        advance 1100
        D= nil
        D: LOCK lock d PX 60000 BLOCK 0
        A: UNLOCK lock b
        A= :1
        C~ :
        A: UNLOCK lock c
        A= :1
        E~ :
        D! nothing
        "#,
    );
}

#[test]
fn an_owner_without_a_call_blocks_no_other_owner() {
    replay(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        B: LOCK lock b PX 60000 BLOCK 1
        C: LOCK lock c PX 60000 BLOCK 0
        advance 1
        B= nil
        A: UNLOCK lock a
        A= :1
        C~ :
        D: LOCK lock d PX 60000 BLOCK 0
        # b is still before d
        B: LOCK lock b PX 60000 BLOCK 0
        A: UNLOCK lock c
        A= :1
        B~ :
        D! nothing
        "#,
    );
}

#[test]
fn an_owner_that_got_the_lock_comes_last_the_next_time() {
    replay(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        B: LOCK lock b PX 60000 BLOCK 1
        advance 1
        B= nil
        A: UNLOCK lock a
        A= :1
        B: LOCK lock b PX 60000
        B~ :
        C: LOCK lock c PX 60000 BLOCK 0
        A: UNLOCK lock b
        A= :1
        C~ :
        D: LOCK lock d PX 60000 BLOCK 0
        B: LOCK lock b PX 60000 BLOCK 0
        A: UNLOCK lock c
        A= :1
        D~ :
        B! nothing
        "#,
    );
}

#[test]
fn all_calls_of_an_owner_get_its_token() {
    replay(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        B: LOCK lock b PX 5000 BLOCK 0
        B2: LOCK lock b PX 7000 BLOCK 0
        A: UNLOCK lock a
        A= :1
        B= :1700000000000001
        B2= :1700000000000001
        A: PTTL lock
        A= :7000
        "#,
    );
}

#[test]
fn unlock_takes_a_waiting_owner_out_of_the_queue() {
    replay(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        B: LOCK lock b PX 60000 BLOCK 0
        C: LOCK lock c PX 60000 BLOCK 0
        D: UNLOCK lock b
        D= :0
        B= nil
        B: LOCK lock b PX 60000 BLOCK 0
        D: UNLOCK lock a
        D= :1
        C~ :
        B! nothing
        "#,
    );
}

#[test]
fn transactions_and_scripts_never_wait() {
    replay(
        r#"
        A: MULTI
        A= +OK
        A: LOCK lock a PX 1000 BLOCK 0
        A= +QUEUED
        A: LOCK lock b PX 1000 BLOCK 0
        A= +QUEUED
        A: EXEC
        A= [:1700000000000000, nil]
        A: EVAL "return redis.call('lock', KEYS[1], 'b', 'px', 10, 'block', 0)" 1 lock
        A= nil
        A: EVAL "return redis.call('unlock', KEYS[1], 'a')" 1 lock
        A= :1
        A: EVAL "return redis.call('lock', KEYS[1], 'b', 'px', 10, 'block', 0)" 1 lock
        A= :1700000000000001
        B: LOCK lock c PX 1000 BLOCK 0
        # free for a moment only: the waiter gets nothing
        A: EVAL "redis.call('unlock', KEYS[1], 'b') return redis.call('set', KEYS[1], 'x', 'nx', 'px', 10)" 1 lock
        A= +OK
        B! nothing
        advance 11
        B~ :
        "#,
    );
}

#[test]
fn client_unblock_ends_a_wait() {
    check(
        r#"
        A: LOCK lock a PX 60000
        A~ :
        B: CLIENT ID
        B= :2
        B: LOCK lock b PX 60000 BLOCK 0
        A: CLIENT UNBLOCK 2
        A= :1
        B= nil
        B: LOCK lock b PX 60000 BLOCK 0
        A: CLIENT UNBLOCK 2 ERROR
        A= :1
        B= -UNBLOCKED client unblocked via CLIENT UNBLOCK
        "#,
    );
}

#[test]
fn no_owner_gets_a_lock_that_cannot_be_logged() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    let mut play = |text: &str| {
        stage.play(text);
        journal.commit_all();
    };
    play("A: LOCK lock a PX 60000\nA: LOCK free a PX 60000");
    play("A~ :\nA~ :\nA: UNLOCK free a");
    play("A= :1\nB: LOCK lock b PX 60000 BLOCK 0");
    journal.refuse(&[WriteClass::Growth]);
    play("A: LOCK lock a PX 50000");
    play("A= :1700000000000000\nC: LOCK free c PX 10\nC~ -MISCONF\nC: LOCK free c PX 10 XX\nC= nil");
    play("C: MULTI\nC= +OK\nC: DEL lock\nC= +QUEUED\nC: LOCK free c PX 10\nC~ -MISCONF\nC: EXEC\nC~ -EXECABORT");
    play("A: UNLOCK lock a");
    play("A= :1\nB! nothing\nC: LOCK lock c PX 10 BLOCK 5\nC~ -MISCONF");
    journal.refuse(&[]);
    stage.engine.tick();
    // The owner gets its token once the lock is on disk.
    stage.play("B! nothing");
    journal.commit_all();
    stage.play("B~ :");
    stage.assert_replays();
}

#[test]
fn a_grant_breaks_watches_and_clears_caches() {
    check(
        r#"
        A: CONFIG SET notify-keyspace-events KEA
        A= +OK
        T: HELLO 3
        T~ {
        T: CLIENT TRACKING ON
        T= +OK
        E: PSUBSCRIBE __keyevent@0__:*
        E~ [
        A: LOCK lock a PX 60000
        A~ :
        E~ ["pmessage", "__keyevent@0__:*", "__keyevent@0__:hset", "lock"]
        E~ ["pmessage", "__keyevent@0__:*", "__keyevent@0__:expire", "lock"]
        B: LOCK lock b PX 60000 BLOCK 0
        T: HGETALL lock
        T~ {
        W: WATCH lock
        W= +OK
        A: UNLOCK lock a
        A= :1
        B~ :
        T= >["invalidate", ["lock"]]
        E~ ["pmessage", "__keyevent@0__:*", "__keyevent@0__:del", "lock"]
        E~ ["pmessage", "__keyevent@0__:*", "__keyevent@0__:hset", "lock"]
        E~ ["pmessage", "__keyevent@0__:*", "__keyevent@0__:expire", "lock"]
        W: MULTI
        W= +OK
        W: EXEC
        W= *nil
        "#,
    );
}

#[test]
fn a_queue_that_all_owners_have_left_ends_with_the_lock() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a PX 60000\nA~ :\nB: LOCK lock b PX 1000 BLOCK 10\nadvance 2000\nB= nil");
    stage.play("A: UNLOCK lock a\nA= :1");
    assert!(stage.engine.local.waiters.locks().is_empty());
    assert!(!stage.engine.local.has_listeners());
}

#[test]
fn the_server_soon_notices_that_the_machine_of_a_waiting_client_is_gone() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a PX 1000\nA~ :\nB: LOCK lock b PX 1000 BLOCK 0");
    let needs_keepalive =
        |id| stage.engine.sessions().get(&id).is_some_and(|session| session.has(SessionFlags::NEEDS_KEEPALIVE));
    assert_eq!([1, 2].map(needs_keepalive), [false, true]);
}

#[test]
fn killed_waiter_does_not_end_a_later_call_of_its_owner() {
    let mut stage = Stage::new();
    stage.play("H: LOCK k h PX 9000\nH~ :\nA: LOCK k o PX 9000 BLOCK 0\nB: LOCK k o PX 9000 BLOCK 0");
    stage.engine.sessions().get(&2).expect("it is open").set_flags(crate::execution::session::SessionFlags::KILLED);
    stage.play("H: UNLOCK k h\nH= :1\nB~ :\nH: DEL k\nH= :1\nH: SET k h PX 9000\nH= +OK");
    stage.play("B: LOCK k o PX 9000 BLOCK 300\nA.close\nadvance 2000\nB= nil\nadvance 2000");
    assert_eq!(stage.engine.local.waiters.locks().owner_count(0, b"k"), 0);
}

#[test]
fn postponed_grant_takes_memory_only_once_and_only_while_an_owner_waits() {
    let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
    stage.play("A: LOCK lock a PX 60000\nB: LOCK lock b PX 1000 BLOCK 0");
    journal.refuse(&[WriteClass::Growth]);
    stage.play("A: MOVE lock 1\nC: SELECT 1\nC: MOVE lock 0\nA: MOVE lock 1");
    assert!(stage.engine.local.waiters.locks().has_postponed());
    stage.play("B.close");
    stage.advance(2000);
    assert!(!stage.engine.local.waiters.locks().has_postponed());
}

#[test]
fn place_of_a_closed_connection_gets_a_timer() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a PX 60000\nB: LOCK lock b PX 1000 BLOCK 0");
    stage.engine.take_next_wakeup();
    stage.play("B.close");
    stage.engine.tick();
    assert_eq!(stage.engine.take_next_wakeup().map(|at| at.since(stage.engine.dataset.now)), Some(1000));
}

/// The server has saved its data or closed its log, so the lock would be free after a restart.
#[test]
fn no_waiter_gets_a_lock_after_the_shutdown_has_begun() {
    let mut stage = Stage::new();
    stage.play("A: LOCK lock a PX 100\nA~ :\nB: LOCK lock b PX 60000 BLOCK 0\nB! nothing");
    stage.engine.schedule_shutdown(true);
    assert_eq!(stage.engine.run_scheduled_shutdown(), crate::execution::engine::ShutdownResult::Done);
    stage.play("advance 200\nC: PING\nB! nothing");
}
