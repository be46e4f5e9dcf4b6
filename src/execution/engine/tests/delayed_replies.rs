//! Checks that replies and messages wait until the journal has committed the changes that they depend on, and that a
//! loss of entries drops them. The journal in these tests commits only when the test requests it.

use crate::config::Config;
use crate::execution::session::SessionFlags;
use crate::storage::journal::{Flaky, WriteClass};
use crate::testing::transcript::{Stage, split};

struct Fixture {
    journal: Flaky,
    stage: Stage,
}

impl Fixture {
    fn new() -> Self {
        let (stage, journal) = Stage::with_flaky_journal(Config::default());
        Self { journal, stage }
    }

    fn play(&mut self, text: &str) {
        self.stage.play(text);
    }

    fn send(&mut self, who: &str, request: &str) {
        self.stage.send(who, split(request));
    }
}

#[test]
fn reply_waits_for_its_own_write() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1\nA! nothing\nA: SET j 1\nA! nothing");
    fixture.journal.commit(1);
    fixture.play("A= +OK\nA! nothing");
    fixture.journal.commit(1);
    fixture.play("A= +OK\nA! nothing");
}

#[test]
fn replies_wait_for_a_journal_that_was_replaced_at_runtime() {
    let journal = Flaky::new();
    let mut stage = Stage::new();
    stage.play("A: SET k 0\nA= +OK");
    let before = stage.engine.replace_journal(Box::new(journal.clone()));
    stage.play("A: SET k 1\nA! nothing\nB: GET k\nB! nothing\nC: GET other\nC= nil");
    journal.commit_all();
    stage.play("A= +OK\nB= \"1\"");
    stage.engine.replace_journal(before);
    stage.play("A: SET k 2\nA= +OK\nB: GET k\nB= \"2\"");
}

#[test]
fn only_readers_of_a_changed_key_wait() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1");
    fixture.play("B: GET k\nB! nothing\nC: GET other\nC= nil\nC: PING\nC= +PONG");
    fixture.play("C: SET k 2 NX\nC! nothing\nD: TTL k\nD! nothing");
    fixture.play("E: DBSIZE\nE! nothing\nF: WATCH other\nF= +OK");
    fixture.play("G: RANDOMKEY\nG! nothing\nH: KEYS *\nH! nothing");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nB= \"1\"\nC= nil\nD= :-1\nE= :1\nG= \"k\"\nH= [\"k\"]");
}

#[test]
fn no_client_sees_a_deletion_before_it_is_committed() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nA: DEL k\nB: EXISTS k\nB! nothing\nC: SET k 2 NX\nC! nothing");
    fixture.journal.commit(1);
    fixture.play("A= :1\nB= :0\nC! nothing");
    fixture.journal.commit(1);
    fixture.play("C= +OK");
}

#[test]
fn no_client_sees_an_extended_lease_before_it_is_committed() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET lock owner NX PX 5000");
    fixture.journal.commit_all();
    fixture.stage.engine.watch_for_stalls();
    fixture.stage.clock.advance_us(60_000_000);
    fixture.stage.run_due_timers();
    fixture.play("A= +OK\nA: PTTL lock\nA! nothing");
    fixture.journal.commit_all();
    fixture.play("A= :4000");
}

#[test]
fn replies_of_one_connection_stay_in_order() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1\nA: PING\nA! nothing");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nA= +PONG");
}

#[test]
fn messages_events_and_monitor_lines_wait_for_the_change() {
    let mut fixture = Fixture::new();
    fixture.play(
        r#"
        A: CONFIG SET notify-keyspace-events KEA
        A= +OK
        S: PSUBSCRIBE *
        S= ["psubscribe", "*", :1]
        M: MONITOR
        M= +OK
        A: EVAL "redis.call('set', KEYS[1], 'v'); return redis.call('publish', 'c', 'm')" 1 k
        A! nothing
        S! nothing
        M! nothing
        "#,
    );
    fixture.journal.commit_all();
    fixture.play(
        r#"
        A= :1
        S= ["pmessage", "*", "__keyspace@0__:k", "set"]
        S= ["pmessage", "*", "__keyevent@0__:set", "k"]
        S= ["pmessage", "*", "c", "m"]
        M~ +.*"EVAL".*
        M~ +.*"set".*
        M~ +.*"publish".*
        "#,
    );
}

#[test]
fn invalidations_wait_for_the_change() {
    let mut fixture = Fixture::new();
    fixture.play("A: HELLO 3\nA~ {.*\nA: CLIENT TRACKING ON\nA= +OK\nA: MGET k own\nA= [nil, nil]");
    fixture.play("B: HELLO 3\nB~ {.*\nB: CLIENT TRACKING ON BCAST\nB= +OK");
    fixture.play("W: SET k 1\nW! nothing\nA! nothing\nB! nothing\nA: SET own 1\nA! nothing");
    fixture.journal.commit(1);
    fixture.play("W= +OK\nA= >[\"invalidate\", [\"k\"]]\nB= >[\"invalidate\", [\"k\"]]\nA! nothing\nB! nothing");
    fixture.journal.commit(1);
    fixture.play("A= +OK\nA= >[\"invalidate\", [\"own\"]]\nB= >[\"invalidate\", [\"own\"]]");
    fixture.play("W: FLUSHALL\nA! nothing\nB! nothing");
    fixture.journal.commit_all();
    fixture.play("W= +OK\nA= >[\"invalidate\", nil]\nB= >[\"invalidate\", nil]");
    fixture.play("W: SET k 1 PX 10");
    fixture.journal.commit_all();
    fixture.play("W= +OK\nB= >[\"invalidate\", [\"k\"]]\nadvance 20\nB! nothing");
    fixture.journal.commit_all();
    fixture.play("B= >[\"invalidate\", [\"k\"]]");
}

#[test]
fn reply_of_a_served_client_waits_for_its_entry() {
    let mut fixture = Fixture::new();
    fixture.play("B: BLPOP l 0\nB! nothing\nA: RPUSH l x\nA! nothing\nB! nothing");
    fixture.journal.commit(1);
    fixture.play("B! nothing");
    fixture.journal.commit(1);
    fixture.play("A= :1\nB= [\"l\", \"x\"]");
}

#[test]
fn timeout_reply_waits_for_the_changes_that_the_client_has_seen() {
    let mut fixture = Fixture::new();
    fixture.play("A: RPUSH l x\nA: DEL l\nB: BLPOP l 1\nadvance 2000\nB! nothing");
    fixture.journal.commit_all();
    fixture.play("B= *nil");
}

#[test]
fn expiry_delays_only_readers_of_the_same_key() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1 PX 100\nA: SET m 1 PX 200");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nA= +OK\nadvance 300");
    assert_eq!(fixture.journal.len(), 4, "each expired key has its own entry");
    fixture.play("B: GET other\nB= nil\nB: PING\nB= +PONG\nC: GET k\nC! nothing\nD: GET m\nD! nothing");
    fixture.journal.commit(1);
    fixture.play("C= nil\nD! nothing");
    fixture.journal.commit(1);
    fixture.play("D= nil");
}

#[test]
fn transaction_or_script_is_one_entry_and_a_failed_attempt_none() {
    let mut fixture = Fixture::new();
    fixture.play("A: MULTI\nA= +OK\nA: SET a 1\nA= +QUEUED\nA: SET b 1\nA= +QUEUED\nA: EXEC\nA! nothing");
    assert_eq!(fixture.journal.len(), 1);
    fixture.journal.commit_all();
    fixture.play("A= [+OK, +OK]");
    fixture.play("A: SET a 2 NX\nA= nil\nA: EVAL \"return redis.call('set', KEYS[1], 1, 'NX')\" 1 a\nA= nil");
    assert_eq!(fixture.journal.len(), 1, "a failed attempt logs nothing");
    fixture.play("B: WATCH a\nB= +OK\nA: SET a 3\nB: MULTI\nB= +OK\nB: PING\nB= +QUEUED\nB: EXEC\nB! nothing");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nB= *nil");
}

#[test]
fn full_journal_refuses_writes_before_they_run() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1\nB: BLPOP l 0\nC: MULTI\nC= +OK\nC: SET k 2\nC= +QUEUED\nC: GET k\nC= +QUEUED");
    fixture.journal.commit_all();
    fixture.play("A= +OK");
    fixture.journal.refuse(WriteClass::ALL);
    fixture.play(
        r#"
        A: SET k 2
        A= -MISCONF Errors writing to the AOF file: No space left on device
        A: RPUSH l x
        A= -MISCONF Errors writing to the AOF file: No space left on device
        A: GET k
        A= "1"
        A: EVAL "return redis.call('set', KEYS[1], 2)" 1 k
        A~ -MISCONF Errors writing to the AOF file: No space left on device.*
        A: PUBLISH c m
        A= :0
        C: EXEC
        C= -EXECABORT Transaction discarded because of: MISCONF Errors writing to the AOF file: No space left on device
        C: EXEC
        C= -ERR EXEC without MULTI
        A: GET k
        A= "1"
        B! nothing
        "#,
    );
    assert_eq!(fixture.journal.len(), 1);
    fixture.journal.refuse(&[]);
    fixture.play("A: RPUSH l x");
    fixture.journal.commit_all();
    fixture.play("A= :1\nB= [\"l\", \"x\"]");
}

#[test]
fn loss_drops_delayed_replies_closes_all_connections_and_rebuilds_state() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET k 1\nA: SET t 1 PX 5000");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nA= +OK\nA: SET k 2\nA: DEL t\nB: GET k\nB! nothing\nC: PING\nC= +PONG");
    fixture.play("D: BLPOP l 0\nE: WATCH k\nE! nothing\nF: SUBSCRIBE c\nF= [\"subscribe\", \"c\", :1]");
    fixture.journal.lose();
    assert!(fixture.stage.engine.recover_if_lost());
    for session in fixture.stage.engine.sessions().iter() {
        assert!(session.has(SessionFlags::KILLED), "client {} is still open", session.id);
        assert!(session.outbox.lock().is_empty(), "client {} has a delayed reply", session.id);
    }
    // The connections may send more requests before they close. These get no reply.
    fixture.send("A", "GET k");
    fixture.send("A", "PING");
    fixture.play("A! nothing\nB! nothing\nE! nothing");
    fixture.play("N: PUBLISH c m\nN= :0\nN: GET k\nN= \"1\"\nN: PTTL t\nN= :5000");
    assert!(!fixture.stage.engine.recover_if_lost(), "the engine handles a loss once");
    // A killed client that was blocked takes no element.
    fixture.play("N: RPUSH l x\nN: LLEN l");
    fixture.journal.commit_all();
    fixture.play("N= :1\nN= :1\nD! nothing");
    fixture.play("advance 6000\nN: EXISTS t\nN! nothing");
    fixture.journal.commit_all();
    fixture.play("N= :0");
}

#[test]
fn step_of_the_wall_clock_moves_only_deadlines_in_unix_time() {
    let mut fixture = Fixture::new();
    fixture.play("A: SET at 1 EXAT 1700000010\nA: SET ttl 1 PX 10000\nA: EXPIRETIME at\nA: TTL at");
    fixture.journal.commit_all();
    fixture.play("A= +OK\nA= +OK\nA= :1700000010\nA= :10");
    fixture.stage.clock.step_wall_us(4_000_000);
    fixture.stage.engine.tick();
    let next_timer = fixture.stage.engine.take_next_wakeup();
    assert!(
        next_timer.is_some_and(|at| at.since(crate::testing::transcript::BEGINNING) <= 6_001),
        "the timer runs earlier, too"
    );
    fixture.journal.commit_all();
    fixture.play("A: PTTL at\nA= :6000\nA: PTTL ttl\nA= :10000\nA: EXPIRETIME at\nA= :1700000010");
    fixture.stage.assert_replays();
    fixture.play("advance 6001\nA: EXISTS at ttl\nA! nothing");
    fixture.journal.commit_all();
    fixture.play("A= :1");
    fixture.stage.clock.step_wall_us(i64::from(i32::MAX) * -1_000_000);
    fixture.play("A: SET far 1 PXAT 9223372036854775807\nA: SET far2 1 PXAT 99999999999999\nadvance 1");
    fixture.journal.commit_all();
    fixture.play("A~ .*\nA= +OK\nA: TTL ttl\nA= :4");
    fixture.stage.assert_replays();
}
