//! Replies that are late or lost. Redisson notices no close, and many clients count a lease from the reply.

use super::*;
use crate::base::limits::AGENT_WHOLE_REPLY_BYTES_MAX;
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
        }
        self
    }

    /// The requests run, and their replies stay on the link.
    fn run(&mut self, request: &str) -> &mut Self {
        self.client.send(request);
        self.client.deliver(&mut self.stage);
        self
    }
}

#[test]
fn only_redisson_without_a_session_lock_or_a_cache_keeps_an_idle_connection_through_a_long_outage() {
    for (state, stays) in [
        ("PING", true),
        ("lock s a SESSION", false),
        ("HELLO 3; CLIENT TRACKING ON", false),
        ("LOCK s a PX 1000", false),
        ("CLIENT SETINFO LIB-NAME go-redis", false),
    ] {
        let mut setup = Setup::redisson("EVALSHA", 2500);
        setup.ask(state);
        assert_eq!(setup.cut().stall(50_000).ask("INCR n") == ":1", stays, "{state}");
        assert_eq!(setup.client.relay.phase() == Phase::Serving, stays, "{state}");
    }
}

#[test]
fn overdue_request_gets_an_error_and_one_that_soon_times_out_gets_none() {
    let mut setup = Setup::redisson("EVAL", 2500);
    setup.lose("INCR n").stall(8000).client.send("INCR n");
    assert_eq!(setup.client.relay.deadline(), Some(Millis(10_000)));
    assert_eq!(setup.stall(2000).replies(), UNKNOWN);
    assert_eq!(setup.client.relay.phase(), Phase::Closed(CloseReason::NoLeader));
}

#[test]
fn request_without_its_receipt_gets_an_error() {
    for command in ["EVAL", "EVALSHA"] {
        let mut setup = Setup::redisson(command, 115_000);
        assert_eq!(setup.lose("INCR n").pass(80_000).replies(), UNKNOWN);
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
fn request_is_overdue_after_ten_seconds_with_or_without_a_leader_and_with_any_request_timeout() {
    for request_ms in [2500, 115_000] {
        for (library, has_leader) in [("Redisson", true), ("Redisson", false), ("ioredis", true), ("ioredis", false)] {
            let mut setup = Setup::redisson("EVALSHA", request_ms);
            setup.ask(&format!("CLIENT SETINFO LIB-NAME {library}"));
            setup.run("SET k a NX PX 300000; PING");
            if !has_leader {
                setup.cut();
            }

            assert!(setup.stall(9000).client.replies().is_empty());
            assert_eq!(setup.stall(1000).client.replies(), [UNKNOWN; 2], "{library}, {request_ms} ms");
            setup.assert_closes(CloseReason::NoLeader);
        }
    }
}

#[test]
fn overdue_reply_is_not_delivered_by_an_agent_that_has_stood_still() {
    let mut setup = Setup::new(&[]);
    setup.run("SET k a NX PX 5000").client.now.0 += 25_000;
    assert_eq!(setup.replies(), UNKNOWN);
}

#[test]
fn late_reply_is_unchanged_and_extends_no_lease() {
    for (text, reply, left) in [(TAKE, "nil", ":21000"), ("return nil", "nil", ":-2")] {
        let mut setup = Setup::redisson("EVAL", 115_000);
        assert_eq!(setup.run(&script(text)).stall(9000).replies(), reply);
        assert_eq!(setup.ask("PTTL k"), left);
    }
}

#[test]
fn blocked_request_and_those_behind_it_are_never_overdue() {
    let mut setup = Setup::new(&[]);
    assert_eq!(setup.ask("BLPOP list 0; PING"), "");
    setup.stall(60_000).stage.play("B: RPUSH list a\nB= :1");
    assert_eq!(setup.replies(), r#"["list", "a"]; +PONG"#);
}

#[test]
fn request_is_not_overdue_while_its_client_reads_earlier_replies() {
    const WHOLE: usize = AGENT_WHOLE_REPLY_BYTES_MAX;

    // First the agent has two whole replies that the client does not read. Then it passes a longer one on in parts.
    for (value_bytes, read_bytes) in [(WHOLE * 3 / 4, WHOLE * 2), (WHOLE, 1000)] {
        let mut setup = Setup::new(&[]);
        setup.ask(&format!("SETRANGE k {} x", value_bytes - 1));
        setup.run("GET k; GET k; GET k; PING").client.read(read_bytes);
        assert_eq!(setup.stall(60_000).client.relay.phase(), Phase::Serving);
        assert!(setup.replies().ends_with("+PONG"));
    }
}
