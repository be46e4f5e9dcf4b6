//! Transcripts of client-side caching. The replies were recorded from redis-server 7.0.15.

use crate::testing::transcript::{Stage, check, check_with};

#[test]
fn client_gets_one_message_for_each_key_that_it_read() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON
        A= +OK
        A: GET k
        A= nil
        B: SET k 1
        B= +OK
        A= >["invalidate", ["k"]]
        B: SET k 2
        B= +OK
        A! nothing
        # Its own change comes after the reply.
        A: GET k
        A= "2"
        A: SET k 3
        A= +OK
        A= >["invalidate", ["k"]]
        # Keys are tracked by name, independent of the database.
        A: MGET k j
        A= ["3", nil]
        B: SELECT 5
        B= +OK
        B: SET j 1
        B= +OK
        A= >["invalidate", ["j"]]
        # A read that fails is tracked, a write is not.
        A: LLEN k
        A~ -WRONGTYPE.*
        A: EXISTS q1 q2
        A= :0
        A: GETEX w
        A= nil
        A: MULTI
        A= +OK
        A: TTL t
        A= +QUEUED
        A: EXEC
        A= [:-2]
        B: MSET k 1 q2 1 w 1 t 1
        B= +OK
        A= >["invalidate", ["k"]]
        A= >["invalidate", ["q2"]]
        A= >["invalidate", ["t"]]
        A! nothing
        A: GET k
        A= "3"
        A: HELLO 2
        A~ [.*
        B: SET k 1
        B= +OK
        A! nothing
        "#,
    );
}

#[test]
fn flush_sends_nil_and_swapdb_sends_nothing() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON NOLOOP
        A= +OK
        A: FLUSHALL
        A= +OK
        A= >["invalidate", nil]
        B: FLUSHDB
        B= +OK
        A= >["invalidate", nil]
        A! nothing
        A: CLIENT TRACKING ON
        A= +OK
        A: MULTI
        A= +OK
        A: GET k
        A= +QUEUED
        A: SET k 1
        A= +QUEUED
        A: FLUSHALL
        A= +QUEUED
        A: PING
        A= +QUEUED
        A: EXEC
        A= [nil, +OK, +OK, +PONG]
        A= >["invalidate", ["k"]]
        A= >["invalidate", nil]
        A: SET k 1
        A= +OK
        A: GET k
        A= "1"
        B: SWAPDB 0 1
        B= +OK
        A! nothing
        B: SET k 2
        B= +OK
        A= >["invalidate", ["k"]]
        A: GET k
        A= "2"
        B: FLUSHDB
        B= +OK
        A= >["invalidate", nil]
        B: SET k 1
        B= +OK
        A! nothing
        "#,
    );
}

#[test]
fn script_that_reads_tracks_its_declared_keys_and_those_that_it_reads() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON
        A= +OK
        A: EVAL "return redis.call('get', KEYS[1])" 2 s1 s2
        A= nil
        B: MSET s2 1 s1 1
        B= +OK
        A= >["invalidate", ["s2"]]
        A= >["invalidate", ["s1"]]
        A: EVAL "return redis.call('set', KEYS[1], 1)" 1 s1
        A= +OK
        A: EVAL "return redis.call('get', 'undeclared')" 0
        A= nil
        A: EVAL_RO "return 1" 1 s2
        A= :1
        B: MSET s1 1 s2 1 undeclared 1
        B= +OK
        A= >["invalidate", ["undeclared"]]
        A! nothing
        A: EVAL_RO "return redis.call('get', KEYS[1])" 1 s1
        A= "1"
        A: EVAL "redis.call('set', KEYS[1], 2) return redis.call('get', KEYS[1])" 1 s1
        A= "2"
        A= >["invalidate", ["s1"]]
        B: DEL s1
        B= :1
        A= >["invalidate", ["s1"]]
        "#,
    );
}

#[test]
fn expired_key_is_invalidated() {
    check_with(
        &["--enable-debug-command", "yes"],
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON NOLOOP
        A= +OK
        A: SET e 1 PX 30
        A= +OK
        A: GET e
        A= "1"
        advance 40
        A= >["invalidate", ["e"]]
        C: DEBUG SET-ACTIVE-EXPIRE 0
        C= +OK
        A: SET e 1 PX 30
        A= +OK
        A: GET e
        A= "1"
        advance 40
        A! nothing
        # The client's own command deletes the key, so NOLOOP suppresses the message.
        A: GET e
        A= nil
        A! nothing
        A: CLIENT TRACKING ON
        A= +OK
        A: SET e 1 PX 30
        A= +OK
        A= >["invalidate", ["e"]]
        A: GET e
        A= "1"
        advance 40
        A: GET e
        A= nil
        A= >["invalidate", ["e"]]
        A: CLIENT TRACKING OFF
        A= +OK
        A: CLIENT TRACKING ON BCAST NOLOOP PREFIX e
        A= +OK
        A: SET e 1 PX 30
        A= +OK
        A! nothing
        C: DEBUG SET-ACTIVE-EXPIRE 1
        C= +OK
        advance 40
        A= >["invalidate", ["e"]]
        "#,
    );
}

#[test]
fn bcast_sends_one_message_per_prefix_and_batch() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON BCAST PREFIX b PREFIX a
        A= +OK
        A: MSET b2 1 c 1 b1 1 a3 1 b2 2
        A= +OK
        A= >["invalidate", ["a3"]]
        A= >["invalidate", ["b1", "b2"]]
        A: GET c
        A= "1"
        A: FLUSHALL
        A= +OK
        A= >["invalidate", nil]
        B: EVAL "redis.call('set', 'a1', 1) redis.call('del', 'a1') return 1" 0
        B= :1
        A= >["invalidate", ["a1"]]
        A: CLIENT TRACKING ON BCAST NOLOOP
        A= +OK
        A: CLIENT TRACKINGINFO
        A= {"flags": ~["on", "bcast", "noloop"], "redirect": :0, "prefixes": ["", "a", "b"]}
        A: SET a 1
        A= +OK
        A! nothing
        # Changes by a script do not count as the client's own.
        A: EVAL "return redis.call('set', 'a', 1)" 0
        A= +OK
        A= >["invalidate", ["a"]]
        A= >["invalidate", ["a"]]
        A: CLIENT TRACKING OFF
        A= +OK
        B: SET a 1
        B= +OK
        A! nothing
        "#,
    );
}

#[test]
fn pipeline_sends_one_broadcast() {
    let mut stage = Stage::new();
    stage.play("A: HELLO 3\nA~ {.*\nA: CLIENT TRACKING ON BCAST\nA= +OK");
    stage.pipeline("A", &["SET b 1", "SET a 1", "PING"]);
    stage.play("A= +OK\nA= +OK\nA= +PONG\nA= >[\"invalidate\", [\"a\", \"b\"]]\nA! nothing");
}

#[test]
fn noloop_excludes_the_element_that_a_blocked_client_takes() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON BCAST NOLOOP
        A= +OK
        C: HELLO 3
        C~ {.*
        C: CLIENT TRACKING ON NOLOOP
        C= +OK
        C: LLEN l
        C= :0
        A: BLPOP l 0
        A! nothing
        C: RPUSH l x
        C= :1
        A= ["l", "x"]
        A! nothing
        C! nothing
        "#,
    );
}

#[test]
fn blocked_client_gets_its_own_invalidation_after_its_reply() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON
        A= +OK
        A: LRANGE to 0 -1
        A= []
        A: BLMOVE from to LEFT LEFT 0
        A! nothing
        B: HELLO 3
        B~ {.*
        B: CLIENT TRACKING ON
        B= +OK
        B: MGET from to
        B= [nil, nil]
        B: RPUSH from foo
        A= "foo"
        A= >["invalidate", ["to"]]
        B= :1
        B= >["invalidate", ["from"]]
        B= >["invalidate", ["to"]]
        "#,
    );
}

#[test]
fn messages_are_redirected_until_the_receiver_disconnects() {
    check(
        r#"
        A: CLIENT ID
        A= :1
        B: CLIENT ID
        B= :2
        A: CLIENT TRACKING ON REDIRECT 2
        A= +OK
        A: GET k
        A= nil
        C: SET k 1
        C= +OK
        # B has no subscription, so the message is dropped.
        B! nothing
        B: SUBSCRIBE foo
        B= ["subscribe", "foo", :1]
        A: GET k
        A= "1"
        C: SET k 1
        C= +OK
        B= ["message", "__redis__:invalidate", ["k"]]
        A: GET k
        A= "1"
        A: SET k 2
        A= +OK
        B= ["message", "__redis__:invalidate", ["k"]]
        C: FLUSHALL
        C= +OK
        B= ["message", "__redis__:invalidate", nil]
        B: UNSUBSCRIBE foo
        B= ["unsubscribe", "foo", :0]
        B: HELLO 3
        B~ {.*
        A: MGET k j
        A= [nil, nil]
        # It is not B's own change: it comes before the reply, never inside it.
        B: MULTI
        B= +OK
        B: PING
        B= +QUEUED
        B: SET k 1
        B= +QUEUED
        B: SET j 1
        B= +QUEUED
        B: EXEC
        B= >["invalidate", ["k"]]
        B= >["invalidate", ["j"]]
        B= [+PONG, +OK, +OK]
        A: CLIENT GETREDIR
        A= :2
        A: CLIENT INFO
        A~ .* flags=t .* redir=2 .*
        A: HELLO 3
        A~ {.*
        A: GET k
        A= "1"
        B.close
        C: SET k 1
        C= +OK
        A= >["tracking-redir-broken", :2]
        A: CLIENT TRACKINGINFO
        A= {"flags": ~["on", "broken_redirect"], "redirect": :2, "prefixes": []}
        A: CLIENT INFO
        A~ .* flags=tR .* redir=2 .*
        A: GET k
        A= "1"
        A: SET k 1
        A= +OK
        A= >["tracking-redir-broken", :2]
        C: FLUSHALL
        C= +OK
        A= >["tracking-redir-broken", :2]
        A: CLIENT TRACKING ON REDIRECT 1
        A= +OK
        A: GET k
        A= nil
        A: SET k 1
        A= +OK
        A= >["invalidate", ["k"]]
        "#,
    );
}

#[test]
fn optin_and_optout_choose_the_tracked_keys() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT CACHING YES
        A= -ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled
        A: CLIENT TRACKING ON OPTIN
        A= +OK
        A: GET a
        A= nil
        A: CLIENT CACHING YES
        A= +OK
        A: CLIENT TRACKINGINFO
        A= {"flags": ~["on", "optin", "caching-yes"], "redirect": :0, "prefixes": []}
        A: GET b
        A= nil
        A: GET c
        A= nil
        A: CLIENT CACHING YES
        A= +OK
        A: MULTI
        A= +OK
        A: GET d
        A= +QUEUED
        A: GET e
        A= +QUEUED
        A: EXEC
        A= [nil, nil]
        B: MSET a 1 b 1 c 1 d 1 e 1
        B= +OK
        A= >["invalidate", ["b"]]
        A= >["invalidate", ["d"]]
        A= >["invalidate", ["e"]]
        A! nothing
        A: CLIENT CACHING NO
        A= -ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.
        A: CLIENT CACHING x
        A= -ERR syntax error
        A: CLIENT TRACKING ON OPTOUT
        A~ -ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client.*
        A: CLIENT CACHING YES
        A= +OK
        A: CLIENT FOO
        A~ -ERR unknown subcommand.*
        A: CLIENT TRACKINGINFO
        A~ {"flags": ~["on", "optin"], .*
        A: CLIENT TRACKING OFF
        A= +OK
        A: CLIENT TRACKING ON OPTOUT
        A= +OK
        A: CLIENT CACHING YES
        A= -ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.
        A: CLIENT CACHING NO
        A= +OK
        A: CLIENT TRACKINGINFO
        A~ {"flags": ~["on", "optout", "caching-no"], .*
        A: GET a
        A= "1"
        A: GET b
        A= "1"
        B: MSET a 1 b 1
        B= +OK
        A= >["invalidate", ["b"]]
        "#,
    );
}

#[test]
fn contradictory_options_are_refused() {
    check(
        r#"
        A: CLIENT TRACKING x
        A= -ERR syntax error
        A: CLIENT TRACKING OFF BCAST PREFIX
        A= -ERR syntax error
        A: CLIENT TRACKING ON REDIRECT x
        A= -ERR value is not an integer or out of range
        A: CLIENT TRACKING ON REDIRECT 999
        A= -ERR The client ID you want redirect to does not exist
        A: CLIENT TRACKING ON REDIRECT 1 REDIRECT 1
        A= -ERR A client can only redirect to a single other client
        A: CLIENT TRACKING ON OPTIN OPTOUT
        A= -ERR You can't specify both OPTIN mode and OPTOUT mode
        A: CLIENT TRACKING ON BCAST OPTIN
        A= -ERR OPTIN and OPTOUT are not compatible with BCAST
        A: CLIENT TRACKING ON PREFIX a
        A= -ERR PREFIX option requires BCAST mode to be enabled
        A: CLIENT TRACKING ON BCAST PREFIX q PREFIX qq
        A= -ERR Prefix 'q' overlaps with another provided prefix 'qq'. Prefixes for a single client must not overlap.
        A: CLIENT TRACKINGINFO
        A= ["flags", ["off"], "redirect", :-1, "prefixes", []]
        A: CLIENT GETREDIR
        A= :-1
        A: CLIENT TRACKING ON BCAST PREFIX z
        A= +OK
        A: CLIENT TRACKING ON BCAST PREFIX zz
        A= -ERR Prefix 'zz' overlaps with an existing prefix 'z'. Prefixes for a single client must not overlap.
        A: CLIENT TRACKING ON
        A~ -ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it.*
        A: CLIENT INFO
        A~ .* flags=tB .* redir=0 .*
        A: RESET
        A= +RESET
        A: CLIENT TRACKINGINFO
        A~ ["flags", ["off"].*
        A: CLIENT TRACKING
        A= -ERR wrong number of arguments for 'client|tracking' command
        "#,
    );
}

#[test]
fn tracking_table_stays_within_its_limit() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON
        A= +OK
        A: CONFIG SET tracking-table-max-keys 1
        A= +OK
        A: GET k1
        A= nil
        A: GET k2
        A= nil
        A! nothing
        # The next command of any client evicts keys, and its reply comes after the message.
        A: PING
        A~ >["invalidate", ["k.*"]]
        A= +PONG
        A: MGET a1 a2 a3
        A= [nil, nil, nil]
        B: PING
        B= +PONG
        A~ >["invalidate", [.*
        A~ >["invalidate", [.*
        A~ >["invalidate", [.*
        A! nothing
        B: INFO stats
        B~ .*\r\ntracking_total_keys:1\r\ntracking_total_items:1\r\ntracking_total_prefixes:0\r\n.*
        B: INFO clients
        B~ .*\r\ntracking_clients:1\r\n.*
        A: CONFIG SET tracking-table-max-keys 0
        A= +OK
        A: MGET a1 a2 a3
        A= [nil, nil, nil]
        A: PING
        A= +PONG
        A.close
        B: INFO stats
        B~ .*\r\ntracking_total_keys:0\r\ntracking_total_items:0\r\ntracking_total_prefixes:0\r\n.*
        "#,
    );
}

#[test]
fn tick_limits_the_tracking_table() {
    let mut stage = Stage::with_options(&["--tracking-table-max-keys", "1", "--enable-debug-command", "yes"]);
    stage.play("A: HELLO 3\nA~ {.*\nA: CLIENT TRACKING ON\nA= +OK\nA: DEBUG PAUSE-CRON 1\nA= +OK");
    stage.play("A: MGET a b\nA= [nil, nil]");
    stage.engine.tick();
    stage.play("A! nothing\nA: DEBUG PAUSE-CRON 0\nA~ >[\"invalidate\".*\nA= +OK\nA: MGET a b\nA= [nil, nil]");
    stage.engine.tick();
    stage.play("A~ >[\"invalidate\".*\nA! nothing");
}

#[test]
fn client_reply_off_does_not_suppress_invalidations() {
    check(
        r#"
        A: HELLO 3
        A~ {.*
        A: CLIENT TRACKING ON
        A= +OK
        A: CLIENT REPLY OFF
        A: GET k
        A: SET k 1
        A= >["invalidate", ["k"]]
        A! nothing
        B: FLUSHALL
        B= +OK
        A= >["invalidate", nil]
        "#,
    );
}

#[test]
fn long_keys_fill_the_table_sooner() {
    let mut stage = crate::testing::transcript::Stage::new();
    stage.play("A: CLIENT TRACKING ON\nA= +OK");
    (0..9).for_each(|nth| stage.play(&format!("A: GET {nth}{}\nA= nil", "x".repeat(300_000))));
    assert_eq!(stage.engine.local.clients.tracking().keys(), 4);
}

#[test]
fn long_prefix_is_refused() {
    let request = format!("A: CLIENT TRACKING ON BCAST PREFIX {}", "x".repeat(1024));
    crate::testing::transcript::check(&format!(
        "{request}y\nA= -ERR A prefix may have at most 1024 bytes\n{request}\nA= +OK"
    ));
}
