//! Redisson notices no close, and counts a lease from its reply.

use super::*;
use crate::base::time::Millis;

const OWNER: &str = "8743c9c0-0795-4907-87fd-6c719a6b4586:1";
const TAKE: &str = "redis.call('hincrby', KEYS[1], ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])";
const UNKNOWN: &str = "-ERR The agent closes the connection. The request may have run";

fn script(text: &str) -> String {
    format!("EVAL \"{text}\" 1 k 30000 {OWNER}")
}

impl Setup {
    /// An agent that has seen a newer or an older Redisson.
    fn redisson(command: &str, request_ms: i64) -> Self {
        let mut setup = Self::new(&[]);
        setup.client = AgentClient::with_request_timeout(2, request_ms);
        setup.ask(&format!("{command} return 1 k 30000 {OWNER}"));
        setup
    }

    /// Time passes on both sides, and the agent reads nothing.
    fn stall(&mut self, ms: i64) -> &mut Self {
        for _ in 0..ms / 1000 {
            self.pass(1000).client.now.0 += 1000;
            self.client.relay.check_time(self.client.now);
            if self.client.link.is_some() {
                self.client.deliver(&mut self.stage);
            }
        }
        self
    }

    fn run(&mut self, request: &str) -> &mut Self {
        self.client.send(request);
        self.client.deliver(&mut self.stage);
        self
    }
}

#[test]
fn only_redisson_without_a_session_lock_or_a_cache_keeps_its_connection_through_a_long_outage() {
    for (state, stays) in [
        ("PING", true),
        ("lock s a SESSION", false),
        ("HELLO 3; CLIENT TRACKING ON", false),
        ("LOCK s a PX 1000", false),
        ("CLIENT SETINFO LIB-NAME go-redis", false),
    ] {
        let mut setup = Setup::redisson("EVALSHA", 115_000);
        setup.ask(state);
        setup.lose("INCR n").stall(50_000);
        assert_eq!(setup.replies() == ":1", stays, "{state}");
        assert_eq!(setup.client.relay.phase() == Phase::Serving, stays, "{state}");
    }

    let mut idle = Setup::redisson("EVAL", 2500);
    assert_eq!(idle.cut().client.relay.deadline(), None);
}

#[test]
fn overdue_request_gets_an_error_and_one_that_soon_times_out_gets_none() {
    let mut setup = Setup::redisson("EVAL", 2500);
    setup.lose("INCR n").stall(11_000).client.send("INCR n");
    assert_eq!(setup.client.relay.deadline(), Some(Millis(12_500)));
    assert_eq!(setup.stall(2000).replies(), UNKNOWN);
    assert_eq!(setup.client.relay.phase(), Phase::Closed(CloseReason::NoLeader));
}

#[test]
fn request_without_its_receipt_gets_an_error() {
    for command in ["EVAL", "EVALSHA"] {
        let mut setup = Setup::redisson(command, 115_000);
        assert_eq!(setup.lose("INCR n").stall(80_000).replies(), UNKNOWN);
        assert_eq!(setup.client.relay.phase(), Phase::Closed(CloseReason::NoReceipt));
    }
}

#[test]
fn request_that_a_lost_state_keeps_from_running_gets_the_error_that_is_safe_for_its_version() {
    for (command, error) in [("EVAL", "-ERR"), ("EVALSHA", "-LOADING")] {
        let mut setup = Setup::redisson(command, 115_000);
        setup.ask("SUBSCRIBE news");
        assert!(setup.lose("PING").replies().starts_with(error));
        assert_eq!(setup.client.relay.phase(), Phase::Closed(CloseReason::State));
    }
}

#[test]
fn lease_runs_while_its_renewal_has_no_reply() {
    let mut setup = Setup::redisson("EVAL", 115_000);
    setup.ask(&script(TAKE));
    setup.run(&script("return redis.call('pexpire', KEYS[1], ARGV[1])")).stall(90_000);
    assert_eq!(setup.replies(), ":1");
    assert_eq!(setup.ask("PTTL k"), ":30000");
}

#[test]
fn renewal_of_read_locks_also_keeps_the_keys_of_their_readers() {
    let (mut setup, reader) = (Setup::redisson("EVAL", 115_000), format!("{{k}}:{OWNER}:rwlock_timeout"));
    setup.ask(&format!("HSET k mode read {OWNER} 2; PEXPIRE k 9000; SET {reader}:2 1 PX 9000; SET other 1 PX 9000"));
    setup.run(&format!("EVAL \"return {{1}}\" 4 k {{k}} other {{other}} 30000 1 {OWNER} 1 {OWNER}")).stall(45_000);
    setup.replies();
    assert_eq!(setup.ask(&format!("PTTL k; PTTL {reader}:2; EXISTS other")), ":30000; :30000; :0");
}

#[test]
fn no_lease_is_extended_for_a_request_that_was_given_up_or_is_part_of_a_transaction() {
    for (request_ms, before) in [(2500, "PING"), (115_000, "MULTI")] {
        let mut setup = Setup::redisson("EVAL", request_ms);
        setup.ask(&format!("{}; {before}", script(TAKE)));
        setup.run(&script("return 1")).stall(9000).replies();
        setup.ask("EXEC");
        assert_eq!(setup.ask("PTTL k"), ":21000");
    }
}

#[test]
fn late_grant_comes_with_a_whole_lease_and_before_later_replies() {
    let mut setup = Setup::redisson("EVAL", 115_000);
    setup.lose(&script(TAKE)).stall(25_000);
    setup.client.deliver(&mut setup.stage);
    setup.client.read(usize::MAX);
    assert_eq!(setup.ask(&format!("PTTL k; HGET k {OWNER}")), r#"nil; :30000; "1""#);
}

#[test]
fn late_grant_of_a_lock_that_has_expired_becomes_a_refusal() {
    for (result, refusal) in [("nil", ":0"), ("{-1, 7}", "[:0, :-1]")] {
        let mut setup = Setup::redisson("EVAL", 115_000);
        setup.lose(&script(&format!("{TAKE} return {result}"))).stall(45_000);
        setup.stage.play("B: HSET k other 1\nB= :1");
        assert_eq!(setup.replies(), refusal);
        assert_eq!(setup.ask("PTTL k"), ":-1");
    }
}

#[test]
fn late_grant_that_cannot_be_confirmed_in_time_becomes_an_error() {
    let mut pipeline = Setup::redisson("EVAL", 115_000);
    assert_eq!(pipeline.lose(&format!("{}; PING", script(TAKE))).stall(45_000).replies(), [UNKNOWN; 2].join("; "));
}

#[test]
fn late_confirmation_is_repeated_while_the_client_waits() {
    for (request_ms, stall_ms, reply) in [(115_000, 15_000, "nil"), (115_000, 45_000, ":0"), (20_000, 45_000, UNKNOWN)]
    {
        let mut setup = Setup::redisson("EVAL", request_ms);
        setup.lose(&script(TAKE)).stall(5000);
        setup.client.deliver(&mut setup.stage);
        setup.client.read(usize::MAX);
        setup.client.deliver(&mut setup.stage);
        assert_eq!(setup.cut().stall(stall_ms).replies(), reply);
        if reply == "nil" {
            assert_eq!(setup.ask("PTTL k"), ":30000");
        }
    }
}
