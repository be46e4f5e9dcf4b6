//! What redis-server 7.0.15 answers, byte for byte: arrays that EXEC leaves short are no whole replies.

use crate::testing::transcript::{Stage, check, split};

/// Requests of one connection, and all that it gets. The key `s` holds `x`.
const RECORDED: &[(&[&str], &str)] = &[
    (&["CLIENT REPLY OFF", "MULTI", "SET a 1", "EXEC", "CLIENT REPLY ON", "GET a"], "+OK\r\n$1\r\n1\r\n"),
    (
        &["MULTI", "SET a 1", "CLIENT REPLY OFF", "SET b 1", "EXEC", "SET c 1", "CLIENT REPLY ON", "GET b"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n+OK\r\n+OK\r\n$1\r\n1\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY OFF", "SET b 1", "EXEC", "SET c 1", "CLIENT REPLY ON", "GET b"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n$1\r\n1\r\n",
    ),
    (
        &["MULTI", "SET b 1", "CLIENT REPLY OFF", "EXEC", "SET c 1", "CLIENT REPLY ON", "GET b"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n$1\r\n1\r\n",
    ),
    (
        &["MULTI", "SET a 1", "CLIENT REPLY OFF", "SET b 1", "GET b", "CLIENT REPLY ON", "SET c 1", "EXEC", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*6\r\n+OK\r\n+OK\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY OFF", "SET b 1", "CLIENT REPLY ON", "EXEC", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["CLIENT REPLY OFF", "MULTI", "SET a 1", "CLIENT REPLY ON", "SET b 2", "EXEC", "PING"],
        "+OK\r\n+OK\r\n+PONG\r\n",
    ),
    (&["CLIENT REPLY SKIP", "MULTI", "SET a 1", "EXEC", "PING"], "+QUEUED\r\n*1\r\n+OK\r\n+PONG\r\n"),
    (&["MULTI", "SET a 1", "CLIENT REPLY SKIP", "EXEC", "PING"], "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n"),
    (
        &["MULTI", "SET a 1", "CLIENT REPLY SKIP", "SET b 1", "SET c 1", "EXEC", "PING", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*4\r\n+OK\r\n+OK\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY SKIP", "SET b 1", "SET c 1", "EXEC", "PING", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n+OK\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "SET b 1", "CLIENT REPLY SKIP", "EXEC", "PING", "PING", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+PONG\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "SET c 1", "SET d 1", "EXEC", "PING", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*4\r\n+OK\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY SKIP", "CLIENT REPLY OFF", "SET c 1", "EXEC", "PING", "CLIENT REPLY ON", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY OFF", "CLIENT REPLY SKIP", "SET c 1", "EXEC", "PING", "CLIENT REPLY ON", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY SKIP", "CLIENT REPLY ON", "SET c 1", "EXEC", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n+OK\r\n+OK\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY ON", "SET c 1", "EXEC", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "SET a 1", "EXEC", "CLIENT REPLY OFF", "SET b 1", "CLIENT REPLY ON"],
        "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n+OK\r\n",
    ),
    (&["CLIENT REPLY SKIP", "CLIENT REPLY ON", "PING"], "+OK\r\n+PONG\r\n"),
    (&["CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "PING", "PING"], "+PONG\r\n"),
    (&["CLIENT REPLY SKIP", "CLIENT REPLY OFF", "PING", "CLIENT REPLY ON", "PING"], "+OK\r\n+PONG\r\n"),
    (&["CLIENT REPLY OFF", "CLIENT REPLY SKIP", "PING", "PING", "CLIENT REPLY ON"], "+OK\r\n"),
    (
        &["MULTI", "CLIENT REPLY OFF", "LPUSH s x", "EXEC", "CLIENT REPLY ON", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &[
            "MULTI",
            "GET s",
            "CLIENT REPLY OFF",
            "GET s",
            "HGETALL h",
            "EVAL 'return {1,2}' 0",
            "EXEC",
            "CLIENT REPLY ON",
            "PING",
        ],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*5\r\n$1\r\nx\r\n+OK\r\n+PONG\r\n",
    ),
    (
        &["WATCH s", "SET s 9", "MULTI", "CLIENT REPLY OFF", "GET s", "EXEC", "PING"],
        "+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*-1\r\n+PONG\r\n",
    ),
    (&["MULTI", "CLIENT REPLY OFF", "DISCARD", "PING"], "+OK\r\n+QUEUED\r\n+OK\r\n+PONG\r\n"),
    (
        &["CLIENT REPLY SKIP", "SUBSCRIBE ch", "UNSUBSCRIBE ch", "PING"],
        "*3\r\n$9\r\nsubscribe\r\n$2\r\nch\r\n:1\r\n*3\r\n$11\r\nunsubscribe\r\n$2\r\nch\r\n:0\r\n+PONG\r\n",
    ),
    (
        &["MULTI", "CLIENT REPLY SKIP", "SUBSCRIBE ch", "EXEC", "PING", "UNSUBSCRIBE ch"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n*3\r\n$9\r\nsubscribe\r\n$2\r\nch\r\n:1\r\n*3\r\n$11\r\nunsubscribe\r\n\
         $2\r\nch\r\n:0\r\n",
    ),
    (&["MULTI", "CLIENT REPLY OFF", "RESET", "PING"], "+OK\r\n+QUEUED\r\n+RESET\r\n+PONG\r\n"),
    (&["MULTI", "CLIENT REPLY OFF", "EXEC", "RESET", "PING"], "+OK\r\n+QUEUED\r\n*1\r\n+RESET\r\n+PONG\r\n"),
    (&["CLIENT REPLY SKIP", "EXEC", "PING"], "+PONG\r\n"),
    (
        &["MULTI", "CLIENT REPLY SKIP", "BLPOP nolist 0.1", "PING", "EXEC", "PING"],
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n*-1\r\n+PONG\r\n",
    ),
];

#[test]
fn client_reply_takes_effect_within_a_transaction() {
    for (requests, replies) in RECORDED {
        let mut stage = Stage::new();
        stage.play("B: SET s x");
        requests.iter().for_each(|request| stage.send("A", split(request)));
        assert_eq!(
            stage.take_bytes("A").escape_ascii().to_string(),
            replies.escape_default().to_string(),
            "{requests:?}"
        );
    }
}

#[test]
fn hello_changes_the_protocol_within_a_transaction() {
    check(
        r#"
        A: HSET h a 1
        A= :1
        A: MULTI
        A= +OK
        A: HELLO 3
        A= +QUEUED
        A: HGETALL h
        A= +QUEUED
        A: HELLO 2
        A= +QUEUED
        A: HGETALL h
        A= +QUEUED
        A: EXEC
        A~ [{"server": "redis", .*"proto": :3.*}, {"a": "1"}, ["server", "redis", .*"proto", :2.*], ["a", "1"]]
        "#,
    );
}
