//! Transcripts of the stream commands, and their effects. `redis-tests/compare` compares all replies with Redis.

use crate::data_types::value::Value;
use crate::database::command::snapshot;
use crate::database::effect::apply::apply;
use crate::storage::journal::Entry;
use crate::testing::transcript::{BEGINNING, Stage, check, replay, replay_with, split};

fn ask(stage: &mut Stage, request: &str) -> String {
    stage.send("A", split(request));
    stage.next_reply("A").expect("a reply")
}

/// Applies one effect in each line.
fn apply_effects(stage: &mut Stage, lines: &str) {
    let mut entry = Entry { at: BEGINNING, ..Entry::default() };
    for line in lines.lines().map(str::trim) {
        entry.effects.push(0, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    }
    apply(stage.engine.state_mut(), &entry, &Default::default()).expect("valid effects");
}

#[test]
fn entries_are_added_read_and_removed() {
    replay(
        r#"
        A: XADD s NOMKSTREAM 1 a 1
        A= nil
        A: XADD s 0-* a 1
        A= "0-1"
        A: XADD s 5-1 a -2 b 007
        A= "5-1"
        A: XADD s 5-* a 3
        A= "5-2"
        A: XADD s 5-2 a 4
        A= -ERR The ID specified in XADD is equal or smaller than the target stream top item
        A: XRANGE s (0-1 5
        A= [["5-1", ["a", "-2", "b", "007"]], ["5-2", ["a", "3"]]]
        A: XREVRANGE s + - COUNT 1
        A= [["5-2", ["a", "3"]]]
        A: XDEL s 5-1 5-1 9
        A= :1
        A: XTRIM s MINID 6
        A= :2
        A: XLEN s
        A= :0
        A: TYPE s
        A= +stream
        A: SCAN 0 TYPE stream
        A= ["0", ["s"]]
        A: COPY s copy
        A= :1
        A: XADD copy 5-* a 1
        A= "5-3"
        A: XINFO STREAM s
        A~ ["length", :0, .* "last-generated-id", "5-2", "max-deleted-entry-id", "5-1", "entries-added", :3, .*
        "#,
    );
}

#[test]
fn automatic_ids_ascend_after_the_wall_clock_was_set_back() {
    let mut stage = Stage::new();
    let unix_ms = stage.clock.wall_us() / 1000;
    assert_eq!(ask(&mut stage, "XADD s * a 1"), format!("\"{unix_ms}-0\""));
    stage.clock.step_wall_us(-60_000_000);
    stage.advance(2000);
    assert_eq!(ask(&mut stage, "XADD s * a 1"), format!("\"{unix_ms}-1\""));
}

#[test]
fn approximate_trimming_replays_with_other_blocks() {
    replay_with(
        &["--stream-node-max-entries 2"],
        r#"
        A: EVAL "for i = 1, 7 do redis.call('xadd', 's', i, 'a', i) end" 0
        A= nil
        A: XTRIM s MAXLEN ~ 2 LIMIT 3
        A= :2
        A: XADD s MINID ~ 6 8 a 8
        A= "8-0"
        A: XRANGE s - + COUNT 1
        A= [["5-0", ["a", "5"]]]
        "#,
    );
}

#[test]
fn pending_entries_are_claimed_after_their_idle_time() {
    replay(
        r#"
        A: XGROUP CREATE s g $ MKSTREAM
        A= +OK
        A: EVAL "for i = 1, 4 do redis.call('xadd', 's', i, 'a', i) end" 0
        A= nil
        A: XREADGROUP GROUP g first COUNT 3 STREAMS s >
        A= [["s", [["1-0", ["a", "1"]], ["2-0", ["a", "2"]], ["3-0", ["a", "3"]]]]]
        A: XINFO GROUPS s
        A= [["name", "g", "consumers", :1, "pending", :3, "last-delivered-id", "3-0", "entries-read", :3, "lag", :1]]
        A: XDEL s 2
        A= :1
        advance 99
        A: XCLAIM s g second 100 1
        A= []
        A: XREADGROUP GROUP g first STREAMS s 1
        A= [["s", [["2-0", *nil], ["3-0", ["a", "3"]]]]]
        advance 1
        A: XAUTOCLAIM s g second 100 -
        A= ["0-0", [["1-0", ["a", "1"]]], ["2-0"]]
        A: XPENDING s g - + 10
        A= [["1-0", "second", :0, :2], ["3-0", "first", :1, :2]]
        A: XACK s g 3 4
        A= :1
        A: XPENDING s g
        A= [:1, "1-0", "1-0", [["second", "1"]]]
        "#,
    );
}

#[test]
fn every_reader_gets_an_entry_but_only_one_consumer_of_a_group() {
    replay(
        r#"
        A: XGROUP CREATE s g $ MKSTREAM
        A= +OK
        B: XREADGROUP GROUP g b BLOCK 0 STREAMS s >
        C: XREADGROUP GROUP g c BLOCK 0 STREAMS s >
        D: XREAD BLOCK 0 STREAMS other s $ $
        E: XREAD BLOCK 10 STREAMS s 1
        A: XADD s 1 a 1
        A= "1-0"
        B= [["s", [["1-0", ["a", "1"]]]]]
        D= [["s", [["1-0", ["a", "1"]]]]]
        C! nothing
        advance 10
        E= *nil
        D: XREAD BLOCK 0 STREAMS s $
        A: SET s text
        A= +OK
        C= -UNBLOCKED the stream key no longer exists
        D! nothing
        "#,
    );
}

#[test]
fn consumer_with_the_name_streams_hides_no_key() {
    replay(
        r#"
        A: COMMAND GETKEYS XREADGROUP NOACK GROUP g streams STREAMS secret >
        A= ["secret"]
        "#,
    );
}

#[test]
fn snapshot_has_pending_entries_that_the_stream_has_lost() {
    let mut stage = Stage::new();
    ask(&mut stage, "EVAL \"for i = 1, 30000 do redis.call('xadd', 's', i, 'a', i) end\" 0");
    for request in ["XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "XDEL s 30000", "XSETID s 29999"] {
        assert!(!ask(&mut stage, request).starts_with('-'), "{request}");
    }
    stage.assert_reloads();
    let mut entries = 0;
    snapshot(stage.engine.state(), BEGINNING, |_| entries += 1);
    assert!(entries > 1);
}

#[test]
fn effects_of_later_versions_are_applied() {
    let mut stage = Stage::new();
    apply_effects(
        &mut stage,
        "XADD s KEEPREF IDMP producer m1 1-0 a 1
         XADD s IDMP producer m1 * a 1
         XADD s IDMPAUTO producer MAXLEN = 9 LIMIT 5 2-0 a 2
         XADD s 3-0 a 3
         XADD s 4-0 a 4
         XADD s 5-0 a 5
         XGROUP CREATE s g 0-0 ENTRIESREAD -1
         XCLAIM s g c 0 1-0 2-0 3-0 4-0 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 0-0
         XGROUP SETID s g 4-0 ENTRIESREAD 4
         XACK s g 2-0
         XTRIM s MAXLEN 0 ACKED
         XDELEX s ACKED IDS 2 1-0 5-0
         XACKDEL s g ACKED IDS 2 3-0 5-0
         XADD s DELREF MINID = 2-0 6-0 a 6
         XNACK s g FAIL IDS 1 4-0 RETRYCOUNT 7",
    );
    stage.play(
        r#"
        A: XRANGE s - +
        A= [["4-0", ["a", "4"]], ["5-0", ["a", "5"]], ["6-0", ["a", "6"]]]
        A: XPENDING s g - + 10
        A~ [["4-0", "", :.*, :7]]
        A: XDELEX s IDS 1 4
        A~ -ERR unknown command.*
        "#,
    );
    assert_eq!(stage.engine.state().value(0, b"s").map(Value::len), Some(3));
}

#[test]
fn lag_does_not_count_trimmed_entries() {
    replay(
        r#"
        A: XGROUP CREATE s g 0 MKSTREAM
        A= +OK
        A: EVAL "for i = 1, 3 do redis.call('xadd', 's', i, 'a', i) end" 0
        A= nil
        A: XREADGROUP GROUP g c COUNT 1 STREAMS s >
        A~ [["s"
        A: XTRIM s MAXLEN 1
        A= :2
        A: XINFO GROUPS s
        A~ .*"entries-read", :1, "lag", :1]]
        A: XREADGROUP GROUP g c STREAMS s >
        A~ [["s"
        A: XINFO GROUPS s
        A~ .*"entries-read", :3, "lag", :0]]
        A: XADD s MAXLEN 0 4 a 4
        A= "4-0"
        A: XINFO GROUPS s
        A~ .*"entries-read", :3, "lag", :0]]
        "#,
    );
}

#[test]
fn plus_reads_the_last_entry_that_exists_or_waits_for_the_next() {
    check(
        r#"
        A: XADD s 1 f a
        A= "1-0"
        A: XADD s 2 f b
        A= "2-0"
        A: XREAD COUNT 5 STREAMS s missing + +
        A= [["s", [["2-0", ["f", "b"]]]]]
        A: XDEL s 2
        A= :1
        A: XREAD STREAMS s +
        A= [["s", [["1-0", ["f", "a"]]]]]
        A: XDEL s 1
        A= :1
        B: XREAD BLOCK 0 STREAMS s +
        A: XADD s 3 f c
        A= "3-0"
        B= [["s", [["3-0", ["f", "c"]]]]]
        "#,
    );
}

#[test]
fn poll_of_an_empty_stream_is_a_sign_of_life_that_only_a_new_consumer_logs() {
    let mut stage = Stage::new();
    stage.play("A: XGROUP CREATE s g 0 MKSTREAM\nA= +OK");
    let created = stage.engine.change_count();
    stage.play("B: XREADGROUP GROUP g worker BLOCK 10 STREAMS s >\nadvance 5000\nB~ .*");
    stage.play("A: XINFO CONSUMERS s g\nA= [[\"name\", \"worker\", \"pending\", :0, \"idle\", :5000]]");
    stage.play("B: XREADGROUP GROUP g worker STREAMS s >\nB~ .*");
    stage.play("A: XINFO CONSUMERS s g\nA= [[\"name\", \"worker\", \"pending\", :0, \"idle\", :0]]");
    assert_eq!(stage.engine.change_count(), created + 1);
}
