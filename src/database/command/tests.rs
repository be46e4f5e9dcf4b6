//! The cost of a command depends on its arguments, not on the size of its keys.

use crate::base::time::Clock;
use crate::testing::transcript::Stage;

const ELEMENTS: usize = 200_000;
const TIMES: usize = 500;
/// A hundred times the time that these commands need, and a fraction of the time for reading all elements in each.
const WAIT_US: i64 = 5_000_000;

/// Requests for a list `l`, a set `s` and a sorted set `z`. None affects the next one.
const REQUESTS: &[&str] = &[
    "SORT l BY nosort LIMIT 0 1",
    "SORT l BY nosort LIMIT 5 3 DESC GET # GET k*",
    "SORT s BY nosort LIMIT 0 1",
    "SORT z BY nosort LIMIT 100000 1 DESC",
    "SORT l BY nosort LIMIT 7 2 STORE stored",
    "LREM l 1 e9",
    "LREM l -1 e199990",
    "LPUSH l e9",
    "RPUSH l e199990",
    "SDIFF s few s",
    "SDIFFSTORE stored s s",
    "ZDIFF 2 z z",
    "SINTERCARD 2 s few LIMIT 1",
    "ZINTERCARD 2 z few LIMIT 1",
    "LRANGE l 100000 100001",
    "LINDEX l 100000",
    "ZRANGE z -inf +inf BYSCORE LIMIT 100000 2",
    "ZRANK z e100000",
    "ZREMRANGEBYRANK z 100000 99999",
    "SRANDMEMBER s 3",
    "ZRANDMEMBER z 3",
    "SSCAN s 0",
    "RENAME l m",
    "RENAME m l",
    "EXPIRE s 100",
    "MEMORY USAGE l",
    "MEMORY USAGE s",
    "MEMORY USAGE z",
];

/// Adds all elements to a key, each after its number if the command needs scores.
fn fill(stage: &mut Stage, command: &str, key: &str, scored: bool) {
    let mut words = vec![command.into(), key.into()];
    for element in 0..ELEMENTS {
        words.extend(scored.then(|| element.to_string().into_bytes()));
        words.push(format!("e{element}").into_bytes());
    }
    stage.send("A", words);
}

#[test]
fn measured_no_command_looks_at_more_elements_than_requested() {
    let mut stage = Stage::new();
    fill(&mut stage, "RPUSH", "l", false);
    fill(&mut stage, "SADD", "s", false);
    fill(&mut stage, "ZADD", "z", true);
    stage.play("A: SADD few e5 e6");
    let clock = Clock::system();
    let mut spent = vec![0; REQUESTS.len()];
    for _ in 0..TIMES {
        for (request, spent) in REQUESTS.iter().zip(&mut spent) {
            let start_us = clock.now_us();
            stage.play(&format!("A: {request}"));
            *spent += clock.now_us() - start_us;
        }
        assert!(!String::from_utf8_lossy(&stage.take_bytes("A")).contains("-ERR"), "a request is refused");
        let slow = REQUESTS.iter().zip(&spent).find(|(_, spent)| **spent > WAIT_US);
        assert_eq!(slow, None, "looks at all elements");
    }
}

#[test]
fn snapshot_does_not_repeat_a_long_key_many_times() {
    let mut stage = Stage::new();
    stage.play(&format!("A: RPUSH {}{}\nA= :50000", "k".repeat(100_000), " 1".repeat(50_000)));
    let mut bytes = 0;
    super::snapshot(stage.engine.state(), stage.engine.now(), |entry| bytes += entry.effects.as_bytes().len());
    assert!(bytes < 1_000_000, "{bytes}");
}
