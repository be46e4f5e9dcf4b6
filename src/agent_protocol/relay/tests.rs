//! What a relay decides without a leader.

use crate::base::time::Millis;
use crate::testing::transcript::{AgentClient, Stage};
use std::sync::Arc;

#[test]
fn only_a_client_that_may_be_redisson_gets_no_readonly() {
    let script = |name, id| format!("{name} s 1 k 30000 {id}743c9c0-0795-4907-87fd-6c719a6b4586:1");
    let named = "CLIENT SETINFO LIB-NAME redis-py";
    for (others, own, expected) in [
        (vec!["EVALSHA s 1 k token".to_owned()], "PING", Some("-READONLY")),
        (vec![format!("{named}; {}", script("EVAL", 1))], "PING", Some("-READONLY")),
        (vec![script("EVALSHA", 1), script("EVAL", 1)], "PING", Some("-LOADING")),
        (vec![script("EVALSHA", 1), script("EVAL", 2)], "PING", None),
        (vec![script("EVALSHA", 1), script("EVAL", 2)], named, Some("-READONLY")),
    ] {
        let instances = Arc::default();
        let connect = |requests: &str| {
            let mut client = AgentClient::new(1);
            client.relay.share_seen_libraries(&instances);
            client.send(requests);
            client
        };
        let mut client = connect(&format!("{own}; INCR n"));
        others.iter().for_each(|requests| drop(connect(requests)));
        client.relay.check_time(Millis(2500));
        assert_eq!(client.replies().last().and_then(|reply| reply.split(' ').next()), expected, "after {others:?}");
    }
}

#[test]
fn only_a_client_that_expects_nothing_is_idle() {
    for (requests, is_idle) in [
        ("SELECT 1; CLIENT SETNAME pool; LOCK k a PX 1000", true),
        ("LOCK k a SESSION; UNLOCK k a", true),
        ("LOCK k a SESSION", false),
        ("SUBSCRIBE redisson_lock__channel:{k}", false),
        ("SUBSCRIBE news", false),
        ("HELLO 3; CLIENT TRACKING ON", false),
        ("BLPOP list 0", false),
    ] {
        let mut client = AgentClient::new(1);
        client.send(requests);
        client.exchange(&mut Stage::new());
        client.cut();
        assert_eq!(client.relay.is_idle(), is_idle, "{requests}");
        client.send("PING");
        assert!(!client.relay.is_idle());
    }
}

#[test]
fn redisson_gets_errors_for_requests_that_follow_an_overdue_one() {
    for (command, request_ms, error) in [
        ("EVALSHA", 115_000, Some("-LOADING")),
        ("EVAL", 115_000, Some("-ERR")),
        ("EVALSHA", 2500, None),
        ("EVAL", 2500, None),
    ] {
        let mut client = AgentClient::with_request_timeout(1, request_ms);
        client.send(&format!("{command} s 1 k 30000 1743c9c0-0795-4907-87fd-6c719a6b4586:1"));
        let now = client.relay.deadline().expect("a request is open");
        client.relay.check_time(now);
        assert_eq!(client.relay.expects_latecomers(), error.is_some(), "{command} with {request_ms} ms");

        if let Some(error) = error {
            assert_eq!(client.replies().len(), 1);
            client.relay.refuse_latecomers(b"INCR n\r\nINCR n\r\n", now);
            let replies = client.replies();
            assert!(replies.len() == 2 && replies.iter().all(|reply| reply.starts_with(error)), "{replies:?}");
        }
    }
}
