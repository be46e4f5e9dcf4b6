//! Transcripts of the HyperLogLog commands. `redis-tests/compare` compares counts and bytes with Redis.

use crate::config::Config;
use crate::execution::engine::commands::operations::DebugSwitch;
use crate::storage::journal::{Simulated, WriteClass};
use crate::testing::transcript::{Stage, check, replay, replay_with};

const ADD_MANY: &str = "EVAL \"for i = 1, ARGV[1] do redis.call('pfadd', KEYS[1], i) end\" 1";

#[test]
fn cached_count_is_replayed() {
    replay(
        r#"
        A: PFADD a x y z
        A= :1
        A: PFADD a x
        A= :0
        A: PFCOUNT a
        A= :3
        A: BITFIELD_RO a GET u8 #8 GET u8 #15
        A= [:3, :0]
        A: PFADD b z w
        A= :1
        A: PFCOUNT a b missing
        A= :4
        A: PFMERGE b a
        A= +OK
        A: PFCOUNT b
        A= :4
        A: PFSELFTEST
        A= +OK
        "#,
    );
}

#[test]
fn replay_does_not_depend_on_the_limit_of_the_sparse_encoding() {
    for (limit, count, encoding) in [(0, 1, "dense"), (100, 20, "sparse"), (100, 50, "dense"), (9000, 2000, "dense")] {
        replay_with(
            &[&format!("--hll-sparse-max-bytes {limit}")],
            &format!(
                "A: {ADD_MANY} k {count}\nA= nil\nA: PFDEBUG ENCODING k\nA= +{encoding}\nA: PFMERGE copy k\nA= +OK"
            ),
        );
    }
}

#[test]
fn invalid_strings_get_an_error() {
    check(
        r#"
        A: SET k 12
        A= +OK
        A: PFADD k x
        A= -WRONGTYPE Key is not a valid HyperLogLog string value.
        A: PFADD h x
        A= :1
        A: APPEND h x
        A~ :
        A: PFCOUNT h
        A= -INVALIDOBJ Corrupted HLL object detected
        A: PFMERGE new h
        A= -INVALIDOBJ Corrupted HLL object detected
        A: EXISTS new
        A= :0
        "#,
    );
}

#[test]
fn count_needs_no_space_on_a_full_disk() {
    let disk = Simulated::default();
    let mut stage = Stage::with_journal(Config::default(), Box::new(disk.open_log(256 << 10).expect("a new log")));
    stage.engine.set_debug_switch(DebugSwitch::PauseTick, true);
    let ask = |stage: &mut Stage, request: &str| {
        stage.play(&format!("A: {request}"));
        assert!(stage.engine.journal_mut().wait_until_durable());
        stage.next_reply("A").expect("a reply")
    };
    let key = "k".repeat(1000);
    assert_eq!(ask(&mut stage, &format!("PFADD {key} x y")), ":1");
    disk.set_capacity(Some(disk.used()));
    while stage.engine.journal_mut().check_space(WriteClass::Expiry).is_ok() {
        assert_eq!(ask(&mut stage, &format!("PEXPIRE {key} 1000000")), ":1");
    }
    let last = stage.engine.last_position();
    assert_eq!(ask(&mut stage, &format!("PFCOUNT {key}")), ":2");
    assert_eq!(stage.engine.last_position(), last);
}
