//! `LOCK .. QUEUE`: turns, missed turns, subscribers, permissions and deadlocks.

use crate::testing::transcript::Stage;

/// A server on which `h` holds `k`. The connections `P` and `Q` listen on the channels `p` and `q`.
fn stage() -> Stage {
    let mut stage = Stage::new();
    play(&mut stage, "A: LOCK k h PX 60000\nA~ :\nP: SUBSCRIBE @p\nP~ [\nQ: SUBSCRIBE @q\nQ~ [");
    stage
}

/// Plays a transcript in which `@` is the prefix of the channels, and `P< a` expects the message `a` on `p`.
fn play(stage: &mut Stage, text: &str) {
    let expand = |line: &str| match line.trim().split_once('<') {
        Some((name, owner)) => format!(r#"{name}= ["message", "@{}", "{}"]"#, name.to_lowercase(), owner.trim()),
        None => line.to_owned(),
    };
    stage.play(&text.lines().map(expand).collect::<Vec<_>>().join("\n").replace('@', "holdfast_queue:"));
}

fn check(text: &str) {
    play(&mut stage(), text);
}

#[test]
fn queued_and_blocked_owners_get_the_lock_in_one_order() {
    check(
        "A: LOCK k a PX 9000 QUEUE 9000 @p
        A= nil
        B: LOCK k b PX 9000 BLOCK 0
        A: MLOCK 2 j k c PX 9000 QUEUE 0 @p
        A= nil
        advance 5000
        A: UNLOCK k h
        A= :1
        P< a
        advance 999
        A: LOCK k late PX 9000
        A= nil
        A: EXISTS k
        A= :0
        A: LOCK k a PX 9000 QUEUE 9000 @p
        A~ :
        A: UNLOCK k a
        A= :1
        B~ :
        P! nothing
        advance 9001
        P< c
        A: MLOCK 2 k j c PX 9000
        A~ [:",
    );
}

#[test]
fn readers_before_the_next_writer_are_invited_at_once_and_come_in_any_order() {
    check(
        "A: LOCK k a PX 9000 SHARED QUEUE 9000 @p
        B: LOCK k b PX 9000 SHARED BLOCK 0
        A: LOCK k c PX 9000 SHARED QUEUE 9000 @q
        W: LOCK k w PX 9000 BLOCK 0
        A: LOCK k late PX 9000 SHARED QUEUE 9000 @q
        A: UNLOCK k h
        P< a
        B~ :
        Q< c
        C: LOCK k c PX 9000 SHARED QUEUE 9000 @q
        C~ :
        A: UNLOCK k b
        A: UNLOCK k c
        W! nothing
        C: LOCK k a PX 9000 SHARED QUEUE 9000 @p
        C~ :
        A: UNLOCK k a
        W~ :
        Q! nothing",
    );
}

#[test]
fn invited_readers_keep_their_turn_from_redisson() {
    check(
        r#"R: SUBSCRIBE redisson_lock__channel:{k}
        R~ ["subscribe"
        A: LOCK k a PX 9000 SHARED QUEUE 9000 @p
        A: LOCK k b PX 9000 SHARED QUEUE 9000 @p
        A: UNLOCK k h
        A: UNLOCK k a
        R! nothing
        B: LOCK k b PX 9000 SHARED QUEUE 9000 @p
        B~ :"#,
    );
}

#[test]
fn a_frozen_process_with_many_waits_costs_one_second_and_keeps_their_order() {
    let mut stage = stage();
    (0..1000).for_each(|nth| play(&mut stage, &format!("A: LOCK k {nth} PX 9000 SHARED QUEUE 9000 @p\nA= nil")));
    play(&mut stage, "A: LOCK k b PX 9000 QUEUE 9000 @q\nA: LOCK k c PX 9000 QUEUE 9000 @q\nA: UNLOCK k h");
    (0..1000).for_each(|nth| play(&mut stage, &format!("P< {nth}")));
    play(
        &mut stage,
        "advance 999
        Q! nothing
        advance 1
        P<
        Q< b
        B: LOCK k b PX 9000 QUEUE 9000 @q
        B~ :
        A: LOCK k 7 PX 9000 SHARED QUEUE 9000 @p
        A: UNLOCK k b
        P< 7
        A: UNLOCK k 7
        Q< c",
    );
}

#[test]
fn a_place_ends_after_the_time_of_its_latest_request() {
    check(
        "A: LOCK k a PX 9000 QUEUE 500 @p
        A: LOCK k b PX 9000 QUEUE 500 @p
        advance 400
        A: LOCK k b PX 9000 QUEUE 500 @q
        advance 400
        A: UNLOCK k h
        P! nothing
        Q< b",
    );
}

#[test]
fn places_without_a_subscriber_give_way_and_end() {
    for end in ["P.close", "P: UNSUBSCRIBE", "P: UNSUBSCRIBE other @p", "P: RESET", "A: CLIENT KILL ID 2"] {
        let mut stage = stage();
        play(&mut stage, "R: PSUBSCRIBE @*\nA: LOCK k a PX 9000 QUEUE 0 @p\nB: LOCK k b PX 9000 BLOCK 0");
        play(&mut stage, &format!("A: UNLOCK k h\nB! nothing\n{end}\nadvance 0\nB~ :\nadvance 1000"));
        assert_eq!(stage.engine.local.waiters.locks().owner_count(0, b"k"), 0, "{end}");
    }
}

#[test]
fn a_new_subscriber_gets_the_open_turns() {
    check(
        r#"A: LOCK k a PX 9000 QUEUE 9000 @r
        A: UNLOCK k h
        advance 900
        R: SUBSCRIBE @r
        R~ ["subscribe"
        R< a
        S: SUBSCRIBE @r
        S~ ["subscribe"
        S= ["message", "@r", "a"]
        R.close
        advance 900
        B: LOCK k b PX 9000
        B= nil"#,
    );
}

#[test]
fn an_owner_whose_turn_another_command_took_stays_first() {
    check(
        "A: LOCK k a PX 9000 QUEUE 9000 @p
        B: LOCK k b PX 9000 BLOCK 0
        A: UNLOCK k h
        P< a
        A: SET k other NX PX 2000
        C: LOCK k a PX 9000 QUEUE 9000 @p
        C= nil
        advance 2001
        P< a
        B! nothing",
    );
}

#[test]
fn turns_of_queued_owners_alternate_with_those_of_redisson() {
    check(
        r#"R: SUBSCRIBE redisson_lock__channel:{k}
        R~ ["subscribe"
        A: LOCK k a PX 9000 QUEUE 9000 @p
        A: LOCK k b PX 9000 QUEUE 9000 @p
        A: UNLOCK k h
        P< a
        R! nothing
        A: LOCK k a PX 9000 QUEUE 9000 @p
        A: UNLOCK k a
        R~ ["message"
        P! nothing
        advance 20
        P< b"#,
    );
}

#[test]
fn a_transaction_and_a_script_can_queue() {
    check(
        r#"A: MULTI
        A: LOCK k a PX 9000 QUEUE 9000 @p
        A: EXEC
        A: EVAL "return redis.call('LOCK', 'k', 'b', 'PX', 9000, 'QUEUE', 9000, '@p')" 0
        A: UNLOCK k h
        P< a
        A: UNLOCK k a
        P< b"#,
    );
}

#[test]
fn a_refused_owner_gets_a_message_and_then_the_error() {
    check(
        r#"A: LOCK j b PX 60000
        A: LOCK j h PX 9000 QUEUE 9000 @p NODEADLOCK
        A: LOCK k b PX 9000 QUEUE 9000 @q NODEADLOCK
        advance 4000
        Q< b
        Q! nothing
        P! nothing
        B: LOCK k b PX 9000 QUEUE 9000 @q NODEADLOCK
        B= -DEADLOCK "b" waits for "k", which "h" holds; "h" waits for "j", which "b" holds
        B: UNLOCK j b
        P< h"#,
    );
}

#[test]
fn a_nested_owner_is_invited_to_overtake_a_request_that_waits_for_the_enclosing_one() {
    check(
        "M: MLOCK 2 j k m PX 9000 BLOCK 0
        A: LOCK j h~~1 PX 9000 QUEUE 9000 @p
        A= nil
        advance 1100
        P< h~~1
        A: LOCK j h~~1 PX 9000 QUEUE 9000 @p
        A~ :",
    );
}

#[test]
fn a_nested_deadlock_is_reported_and_never_refused() {
    for wait in ["BLOCK 0", "QUEUE 0 @p"] {
        let mut stage = stage();
        play(&mut stage, &format!("B: LOCK k h~~1~~2 PX 9000 NODEADLOCK {wait}\nadvance 3000\nA: LOCKS DEADLOCKS"));
        stage.play(r#"A~ [["certain", :0, "waits", [["owner", "h~~1~~2", "key", "k", "db", :0, "holder", "h","#);
        stage.play("P! nothing\nA: LOCK k h~~1 PX 9000 XX\nA= nil\nA: UNLOCK k h~~1\nA= :0");
        assert_eq!(crate::execution::server_commands::deadlock_counts(&mut stage.engine).lasting, 1);
    }
}

#[test]
fn bad_arguments_change_nothing() {
    let (mut stage, long) = (stage(), "x".repeat(4097));
    for (arguments, error) in [
        ("a PX 100 QUEUE 100", "syntax error"),
        ("a PX 100 QUEUE 100 @p XX", "syntax error"),
        ("a PX 100 BLOCK 1 QUEUE 100 @p", "syntax error"),
        ("a PX 100 QUEUE 100 @p QUEUE 100 @q", "syntax error"),
        ("a PX 100 QUEUE -1 @p", "timeout is negative"),
        ("a PX 100 QUEUE @p 100", "timeout is not an integer"),
        ("a SESSION QUEUE 100 @p", "QUEUE needs PX or EX"),
        ("a PX 100 QUEUE 100 p", "the channel of QUEUE must begin with '@'"),
        (&format!("a PX 100 QUEUE 100 @{long}"), "the channel of QUEUE"),
        (&format!("{long} PX 100 QUEUE 100 @p"), "the key or the owner of QUEUE"),
    ] {
        for command in ["LOCK k", "LOCK free", "MLOCK 2 free k"] {
            play(&mut stage, &format!("A: {command} {arguments}\nA~ -ERR {error}\nA: DBSIZE\nA= :1"));
        }
    }
    assert!(stage.engine.local.waiters.locks().is_empty());
}

#[test]
fn the_user_needs_the_right_to_the_channel() {
    check(
        r#"A: ACL SETUSER u on nopass ~* resetchannels &@p +lock +mlock +eval
        U: AUTH u x
        U= +OK
        U: LOCK k a PX 100 QUEUE 100 @p
        U= nil
        U: MLOCK 2 queue QUEUE queue PX 100 SHARED
        U~ [:
        U: LOCK k queue queue 100 @q PX 100
        U~ -NOPERM .* channels
        U: MLOCK 2 i j a PX 100 QUEUE 100 @q
        U~ -NOPERM .* channels
        U: EVAL "return redis.call('LOCK', 'k', 'b', 'PX', 100, 'QUEUE', 100, '@q')" 0
        U~ -ERR The user executing the script can't publish"#,
    );
}

#[test]
fn a_full_memory_refuses_only_new_places() {
    check(
        "A: LOCK k a PX 100 QUEUE 100 @p
        A: CONFIG SET maxmemory 1
        B: LOCK k a PX 100 QUEUE 100 @p
        B= nil
        B: LOCK k b PX 100 QUEUE 100 @p
        B~ -OOM",
    );
}
