//! Transcripts of the bitmap commands. `redis-tests/compare` compares many more cases with Redis.

use crate::config::Config;
use crate::database::keyspace::Caller;
use crate::database::quota::Added;
use crate::storage::journal::Memory;
use crate::testing::transcript::{Stage, check, check_with, replay};

#[test]
fn bits_are_set_counted_and_found() {
    replay(
        r#"
        A: SETBIT k 17 1
        A= :0
        A: SETBIT k 17 1
        A= :1
        A: GET k
        A= "\x00\x00@"
        A: SETBIT k 31 0
        A= :0
        A: STRLEN k
        A= :4
        A: GETBIT k 4294967295
        A= :0
        A: SETBIT k 4294967296 1
        A= -ERR bit offset is not an integer or out of range
        A: SETBIT k 0 2
        A= -ERR bit is not an integer or out of range
        A: BITCOUNT k 17 -1 BIT
        A= :1
        A: BITCOUNT k 0 1
        A= :0
        A: BITPOS k 1
        A= :17
        A: SET ones "\xff"
        A= +OK
        A: BITPOS ones 0
        A= :8
        A: BITPOS ones 0 0 -1
        A= :-1
        "#,
    );
}

#[test]
fn only_a_change_has_an_event() {
    check_with(
        &["--notify-keyspace-events E$"],
        r#"
        B: SUBSCRIBE __keyevent@0__:setbit
        B~ ["subscribe", .*
        A: SETBIT k 1 0
        A= :0
        B= ["message", "__keyevent@0__:setbit", "k"]
        A: SETBIT k 2 0
        A= :0
        A: BITFIELD k SET u8 0 0 OVERFLOW FAIL INCRBY u1 0 2
        A= [:0, nil]
        B! nothing
        A: BITFIELD k INCRBY u8 0 1
        A= [:1]
        B= ["message", "__keyevent@0__:setbit", "k"]
        "#,
    );
}

#[test]
fn strings_of_different_lengths_are_combined() {
    let mut stage = Stage::new();
    stage.play("A: MSET a \"\\xf0\" b \"\\xcc\\x81\" c \"\\xaa\"\nA= +OK");
    let results =
        [("AND", 0x8000), ("OR", 0xfe81), ("XOR", 0x9681), ("DIFF", 0x1000), ("DIFF1", 0x0e81), ("ANDOR", 0xe000)];
    for (operation, result) in results.into_iter().chain([("ONE", 0x1681)]) {
        stage.play(&format!("A: BITOP {operation} d a b c\nA= :2\nA: BITFIELD_RO d GET u16 0\nA= [:{result}]"));
    }
    stage.play("A: BITOP DIFF d a\nA= -ERR BITOP DIFF must be called with at least two source keys.");
    stage.play("A: BITOP NOT d missing\nA= :0\nA: EXISTS d\nA= :0");
}

#[test]
fn fields_wrap_saturate_or_fail() {
    replay(
        r#"
        A: BITFIELD k SET i64 3 9223372036854775807 INCRBY i64 3 1 OVERFLOW SAT INCRBY i64 3 -1
        A= [:0, :-9223372036854775808, :-9223372036854775808]
        A: BITFIELD k OVERFLOW SAT SET u4 #20 -1 GET u4 80 GET i4 80 OVERFLOW FAIL INCRBY u4 80 1
        A= [:0, :15, :-1, nil]
        A: BITFIELD k SET u8 0 1 GET u64 0
        A~ -ERR Invalid bitfield type
        A: BITFIELD k SET u8 4294967295 1
        A= -ERR bit offset is not an integer or out of range
        A: BITFIELD_RO k SET u8 0 1
        A= -ERR BITFIELD_RO only supports the GET subcommand
        "#,
    );
}

#[test]
fn bitfield_needs_the_right_to_write_only_if_it_writes() {
    check(
        r#"
        A: ACL SETUSER reader on nopass +@bitmap %R~*
        A= +OK
        A: AUTH reader x
        A= +OK
        A: BITFIELD k OVERFLOW SAT GET u8 0
        A= [:0]
        A: BITFIELD k GET u8 0 INCRBY u8 0 1
        A~ -NOPERM
        "#,
    );
}

#[test]
fn a_far_offset_counts_as_growth() {
    let mut stage = Stage::with_journal(Config::default(), Box::new(Memory::keeping()));
    stage.play("A: SET k abc\nA= +OK");
    for (offset, added) in [(&b"23"[..], Added::Nothing), (b"24", Added::Unknown)] {
        let cost = stage.engine.cost_after_change(&[b"SETBIT", b"k", offset, b"1"]);
        assert_eq!(cost.map(|cost| cost.added), Some(added));
    }
    let mut keys = stage.engine.keys(0);
    let _ = keys.recorder.enter(Caller { unlogged_bytes_max: 1 << 20, ..Caller::SERVER }, false);
    assert!(super::modify(&mut keys, b"k", 2 << 20, |_| true).is_err());
    assert_eq!(keys.peek(b"k").map(|value| value.len()), Some(3));
    assert_eq!(super::modify(&mut keys, b"k", 1003, |_| true), Ok(()));
    assert_eq!(keys.recorder.entry.unlogged_bytes, 1000);
}
