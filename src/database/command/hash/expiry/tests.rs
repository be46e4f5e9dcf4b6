//! Fields with deadlines. `redis-tests/compare` compares all replies with Redis 8.8; these tests need a clock.

use crate::config::Config;
use crate::data_types::rdb;
use crate::data_types::value::Value;
use crate::storage::journal::Memory;
use crate::testing::transcript::{Scratch, Stage, config_of, replay, replay_with, split};

fn stage_with(config: Config) -> Stage {
    Stage::with_journal(config, Box::new(Memory::keeping()))
}

/// The number of fields of `h` in State, with expired ones.
fn stored_fields(stage: &Stage) -> usize {
    match stage.engine.state().value(0, b"h") {
        Some(Value::Hash(hash)) => hash.with_hidden_fields().len(),
        _ => 0,
    }
}

fn restore(stage: &mut Stage, key: &str, payload: &[u8]) -> String {
    stage.send("A", [split(&format!("RESTORE {key} 0")), vec![payload.to_vec()]].concat());
    stage.next_reply("A").expect("a reply")
}

fn payload_of(stage: &Stage, key: &[u8]) -> Vec<u8> {
    let state = stage.engine.state();
    rdb::dump(state.value(0, key).expect("a key"), state.wall_offset_ms())
}

#[test]
fn fields_get_and_lose_deadlines() {
    replay(
        r#"
        A: HSET h a 1 b 2 c 3
        A= :3
        A: HPEXPIRE h 1500 FIELDS 2 a z
        A= [:1, :-2]
        A: HEXPIREAT h 1700000009 NX FIELDS 2 a b
        A= [:0, :1]
        A: HEXPIRE h 5 GT FIELDS 3 a b c
        A= [:1, :0, :0]
        A: HPEXPIREAT h 1700000001200 FIELDS 1 a LT
        A= [:1]
        A: HTTL h FIELDS 4 a b c z
        A= [:2, :9, :-1, :-2]
        A: HPEXPIRETIME h FIELDS 1 a
        A= [:1700000001200]
        A: HINCRBY h a 1
        A= :2
        A: HINCRBYFLOAT h a 0.5
        A= "2.5"
        A: HSET h b 5
        A= :0
        A: HPTTL h FIELDS 2 a b
        A= [:1200, :-1]
        A: HSETEX h FXX PX 70 FIELDS 2 b 6 c WALL
        A= :1
        A: HSETEX h FNX FIELDS 2 b 7 z 7
        A= :0
        A: HGETEX h PERSIST FIELDS 2 b z
        A= ["6", nil]
        A: HPERSIST h FIELDS 3 a b z
        A= [:1, :-1, :-2]
        A: HEXPIRE h 0 FIELDS 2 a a
        A= [:2, :-2]
        A: HGETDEL h FIELDS 2 b b
        A= ["6", nil]
        A: HPEXPIRE h 10 FIELDS 1 c WALL
        A= -ERR unknown argument: WALL
        A: HPTTL h FIELDS 1 c
        A= [:70]
        "#,
    );
}

#[test]
fn timer_deletes_fields_after_their_last_millisecond() {
    replay_with(
        &["--notify-keyspace-events", "Ehg"],
        r#"
        A: HSETEX h PX 100 FIELDS 2 a 1 b 2
        A= :1
        A: HSETEX h PXAT 1700000090000 FIELDS 1 c 3
        A= :1
        B: PSUBSCRIBE __keyevent@0__:*
        B~ ["psubscribe"
        A: WATCH h
        A= +OK
        advance 100
        B! nothing
        advance 1
        B= ["pmessage", "__keyevent@0__:*", "__keyevent@0__:hexpired", "h"]
        B! nothing
        A: MULTI
        A= +OK
        A: EXEC
        A= *nil
        advance 89900
        B= ["pmessage", "__keyevent@0__:*", "__keyevent@0__:hexpired", "h"]
        B= ["pmessage", "__keyevent@0__:*", "__keyevent@0__:del", "h"]
        A: DBSIZE
        A= :0
        "#,
    );
}

#[test]
fn no_reader_sees_expired_fields_that_must_stay() {
    let mut stage = stage_with(Config::default());
    stage.play(
        r#"
        A: HSET h kept 1 early 2 late 3
        A= :3
        A: HPEXPIRE h 10 FIELDS 1 early
        A= [:1]
        A: HPEXPIRE h 20 FIELDS 1 late
        A= [:1]
        A: HSETEX gone PX 10 FIELDS 1 f v
        A= :1
        A: CLIENT PAUSE 100 WRITE
        A= +OK
        advance 11
        A: HGETALL h
        A= ["kept", "1", "late", "3"]
        A: EXISTS gone
        A= :0
        A: KEYS *
        A= ["h"]
        A: SCAN 0
        A= ["0", ["h"]]
        advance 10
        A: HLEN h
        A= :1
        A: HGET h late
        A= nil
        "#,
    );
    assert_eq!(stored_fields(&stage), 3);
    stage.assert_replays();
    stage.play("advance 100\nA: HSET h late 4\nA= :1\nA: HVALS h\nA= [\"1\", \"4\"]\nA: DBSIZE\nA= :1");
    stage.assert_replays();
}

#[test]
fn commands_delete_the_expired_fields_that_they_find() {
    replay_with(
        &["--enable-debug-command", "yes"],
        r#"
        A: DEBUG SET-ACTIVE-EXPIRE 0
        A= +OK
        A: HSETEX h PX 10 FIELDS 1 n 5
        A= :1
        A: COPY h other
        A= :1
        advance 11
        A: HINCRBY h n 1
        A= :1
        A: HTTL h FIELDS 1 n
        A= [:-1]
        A: SCAN 0
        A= ["0", ["h"]]
        A: DBSIZE
        A= :1
        "#,
    );
}

#[test]
fn deadlines_move_with_their_hash() {
    let mut stage = stage_with(Config::default());
    stage.play("A: HSETEX h PX 100 FIELDS 1 f v\nA= :1");
    let payload = payload_of(&stage, b"h");
    assert_eq!(restore(&mut stage, "restored", &payload), "+OK");
    stage.play("A: COPY h copy\nA= :1\nA: RENAME h renamed\nA= +OK\nA: MOVE copy 1\nA= :1\nA: SWAPDB 0 2\nA= +OK");
    stage.assert_reloads();
    stage.advance(100);
    assert_eq!(stage.engine.state().key_count(), 3);
    stage.advance(1);
    assert_eq!(restore(&mut stage, "late", &payload), "+OK");
    assert_eq!(stage.engine.state().key_count(), 0);
    stage.assert_replays();
}

#[test]
fn mass_expiry_takes_several_entries() {
    let mut stage = stage_with(Config::default());
    stage.play(r#"A: EVAL "for i = 1, 500 do redis.call('hsetex', 'h', 'PX', 5, 'FIELDS', 1, i, i) end" 0"#);
    stage.play("A= nil");
    let before = stage.engine.last_position().index;
    stage.advance(6);
    assert_eq!((stored_fields(&stage), stage.engine.last_position().index - before), (0, 8));
    stage.assert_replays();
}

/// A hash `h` with the fields `kept`, `late` and 1 to 500, of which the numbers have expired, but are still stored.
fn stage_after_mass_expiry() -> Stage {
    let mut stage = stage_with(config_of(&["--enable-debug-command", "yes", "--hash-max-listpack-entries", "128"]));
    stage.play(
        r#"
        A: DEBUG SET-ACTIVE-EXPIRE 0
        A= +OK
        A: EVAL "for i = 1, 500 do redis.call('hsetex', 'h', 'PX', 5, 'FIELDS', 1, i, 7) end" 0
        A= nil
        A: HSET h kept 1
        A= :1
        A: HSETEX h PX 1000 FIELDS 1 late 2
        A= :1
        advance 6
        "#,
    );
    stage
}

#[test]
fn reads_hide_a_mass_expiry_and_leave_it_to_the_timer() {
    let mut stage = stage_after_mass_expiry();
    stage.play(
        r#"
        A: HLEN h
        A= :2
        A: HMGET h 1 kept 500
        A= [nil, "1", nil]
        A: HGETALL h
        A= ["kept", "1", "late", "2"]
        A: HSCAN h 0 COUNT 1000 NOVALUES
        A= ["0", ["late", "kept"]]
        A: HPTTL h FIELDS 3 1 kept late
        A= [:-2, :-1, :994]
        A: COPY h copy
        A= :1
        A: HLEN copy
        A= :2
        "#,
    );
    assert!(!stage.ask("HRANDFIELD h -50").contains(|letter: char| letter.is_ascii_digit()));
    let payload = payload_of(&stage, b"h");
    assert_eq!((restore(&mut stage, "restored", &payload), stage.ask("HLEN restored")), ("+OK".into(), ":2".into()));
    assert_eq!(stored_fields(&stage), 502);
    stage.assert_replays();

    stage.play("A: DEBUG SET-ACTIVE-EXPIRE 1\nA= +OK\nadvance 1");
    assert_eq!(stored_fields(&stage), 2);
    stage.assert_replays();
}

#[test]
fn writes_delete_only_the_hidden_fields_that_they_name() {
    let mut stage = stage_after_mass_expiry();
    for (request, reply) in [
        ("HSET h 101 x", ":1"),
        ("HMSET h 102 x", "+OK"),
        ("HSETNX h 103 x", ":1"),
        ("HINCRBY h 104 -1", ":-1"),
        ("HINCRBYFLOAT h 105 0.5", "\"0.5\""),
        ("HSETEX h FNX KEEPTTL FIELDS 1 106 x", ":1"),
        ("HDEL h 107", ":0"),
        ("HGETDEL h FIELDS 1 108", "[nil]"),
        ("HGETEX h PERSIST FIELDS 1 109", "[nil]"),
        ("HPERSIST h FIELDS 1 110", "[:-2]"),
        ("HEXPIRE h 9000 FIELDS 1 111", "[:-2]"),
        ("HTTL h FIELDS 3 104 105 106", "[:-1, :-1, :-1]"),
        ("HLEN h", ":8"),
    ] {
        assert_eq!(stage.ask(request), reply, "{request}");
        stage.assert_replays();
    }
    // The field 1 has gone too, because a count names it.
    assert_eq!(stored_fields(&stage), 502 - 5 - 1);
}

#[test]
fn hash_ends_with_its_last_visible_field() {
    let mut stage = stage_after_mass_expiry();
    stage.play("A: HDEL h kept late\nA= :2\nA: DBSIZE\nA= :0");
    stage.assert_replays();

    let mut stage = stage_after_mass_expiry();
    stage.play("A: HDEL h kept\nA= :1\nadvance 1000\nA: HINCRBY h 9 1\nA= :1");
    assert_eq!(stored_fields(&stage), 1);
    stage.assert_replays();
}

#[test]
fn only_dates_follow_the_wall_clock_also_after_a_reload() {
    let dir = Scratch::new();
    let mut stage = stage_with(config_of(&["--dir", dir.text(), "--enable-debug-command", "yes"]));
    stage.play("A: HSETEX h PXAT 1700000005000 FIELDS 1 date 1\nA= :1\nA: HSETEX h PX 5000 FIELDS 1 lease 1\nA= :1");
    stage.play("A: DEBUG RELOAD\nA= +OK");
    stage.clock.step_wall_us(-2_000_000);
    stage.play("advance 1000\nA: HPTTL h FIELDS 2 date lease\nA= [:6000, :4000]");
    stage.clock.step_wall_us(9_000_000);
    stage.advance(1000);
    stage.engine.tick();
    stage.advance(1);
    assert_eq!(stored_fields(&stage), 1);
    stage.play("A: HKEYS h\nA= [\"lease\"]");
    stage.assert_replays();
}

#[test]
fn no_deadline_of_a_field_shortens_a_hold() {
    replay(
        r#"
        A: LOCK l owner PX 1000
        A~ :
        A: HPEXPIRE l 5 FIELDS 2 owner other
        A= [:0, :-2]
        A: HPEXPIRE l 0 FIELDS 1 owner
        A= [:0]
        A: HGETEX l PX 0 FIELDS 1 owner
        A= ["1"]
        A: HSETEX l PX 5 FIELDS 1 owner 1
        A= :0
        A: HPTTL l FIELDS 1 owner
        A= [:-1]
        A: HSET h mode lock owner 1
        A= :2
        A: PEXPIRE h 1000
        A= :1
        A: HPEXPIRE h 5 FIELDS 1 owner
        A= [:1]
        A: LOCK h owner PX 1000
        A= nil
        A: LOCK shared reader PX 1000 SHARED
        A~ :
        A: HPEXPIRE shared 0 FIELDS 2 reader mode
        A= [:0, :0]
        A: HGETDEL shared FIELDS 1 reader
        A= ["1"]
        A: HSET r mode read 8743c9c0-0795-4907-87fd-6c719a6b4586:1 1
        A= :2
        A: PEXPIRE r 1000
        A= :1
        A: HPEXPIRE r 5 FIELDS 1 mode
        A= [:1]
        A: LOCK r reader PX 1000 SHARED
        A= nil
        "#,
    );
}
