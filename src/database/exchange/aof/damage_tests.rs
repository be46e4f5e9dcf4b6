//! Loads append-only directories with random damage.

use super::*;
use crate::base::time::Millis;
use crate::data_types::value::EncodingLimits;
use crate::database::exchange::Unsupported;
use crate::database::exchange::export_aof;
use crate::database::keyspace::State;
use crate::testing::transcript::Scratch;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const NOW: Millis = Millis(1_700_000_000_000);

/// Damages `bytes` in a random way, as a disk or an attacker could.
fn damage(bytes: &mut Vec<u8>, random: &mut SmallRng) {
    let at = random.random_range(0..=bytes.len());
    match random.random_range(0..6) {
        0 => bytes.truncate(at),
        // The greatest lengths of listpacks and of commands.
        1 => drop(bytes.splice(at..at, [0x81, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff])),
        2 => drop(bytes.splice(at..at, *b"*9223372036854775807\r\n$9223372036854775807\r\n")),
        3 => {
            let end = random.random_range(at..=bytes.len());
            bytes[at..end].fill(0xff);
        }
        4 => {
            let end = random.random_range(at..=bytes.len());
            let part = bytes[at..end].to_vec();
            let to = random.random_range(0..=bytes.len());
            bytes.splice(to..to, part);
        }
        _ => {
            for _ in 0..random.random_range(1..4) {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << random.random_range(0..8);
                }
            }
        }
    }
}

/// The greatest amount of virtual memory that this process has had.
fn peak_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmPeak:")?.split_whitespace().next());
    kilobytes.and_then(|number| number.parse::<usize>().ok()).expect("a number") * 1024
}

#[test]
fn damaged_files_cause_no_panic() {
    assert_damaged_files_are_refused(&Scratch::new());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_damaged_files_take_little_memory() {
    /// Far more than files of a few kilobytes need. Allocating one of the invalid lengths would exceed it.
    const MOST: usize = 1 << 30;
    let before = peak_bytes();
    assert_damaged_files_are_refused(&Scratch::new());
    let claimed = peak_bytes() - before;
    assert!(claimed < MOST, "{claimed} bytes were allocated");
}

fn assert_damaged_files_are_refused(dir: &Scratch) {
    let aof = dir.path();
    let mut state = State::new(16, NOW);
    let limits = EncodingLimits::default();
    let commands = |words: &[&str]| {
        let bulks = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect::<String>();
        format!("*{}\r\n{bulks}", words.len())
    };
    let long = "long".repeat(200);
    let base = [
        commands(&["SELECT", "2"]),
        commands(&["SET", "s", &long, "PXAT", "99999999999999"]),
        commands(&["RPUSH", "l", "1", "two", &long, "-70000"]),
        commands(&["HSET", "h", "f", "v", "g", &long]),
        commands(&["HSET", "small", "f", "1"]),
        commands(&["SADD", "ints", "1", "2", "70000"]),
        commands(&["SADD", "set", "a", "b"]),
        commands(&["ZADD", "z", "1.5", "a", "-inf", "b"]),
    ]
    .concat();
    std::fs::write(aof.join("appendonly.aof.manifest"), "file one seq 1 type i\n").expect("written");
    std::fs::write(aof.join("one"), &base).expect("written");
    Import::new(&mut state, NOW, &limits, Unsupported::default()).aof(aof, "appendonly.aof", false).expect("sound");
    std::fs::remove_file(aof.join("appendonly.aof.manifest")).expect("it is there");
    export_aof(&state, aof, "appendonly.aof").expect("written");
    let more = [commands(&["MULTI"]), commands(&["DEL", "s", "l"]), commands(&["INCR", "n"]), commands(&["EXEC"])];
    let manifest = "file \"appendonly.aof.1.base.rdb\" seq 1 type b\nfile one seq 1 type i\n";
    std::fs::write(aof.join("one"), more.concat()).expect("written");
    std::fs::write(aof.join("appendonly.aof.manifest"), manifest).expect("written");
    let files = ["appendonly.aof.manifest", "appendonly.aof.1.base.rdb", "one"].map(|name| aof.join(name));
    let sound = files.each_ref().map(|file| std::fs::read(file).expect("written"));

    let mut random = SmallRng::seed_from_u64(7);
    let mut refused = 0;
    for _ in 0..4000 {
        let chosen = random.random_range(0..files.len());
        let mut bytes = sound[chosen].clone();
        for _ in 0..random.random_range(1..4) {
            damage(&mut bytes, &mut random);
        }
        std::fs::write(&files[chosen], bytes).expect("written");
        let mut state = State::new(16, NOW);
        let loaded =
            Import::new(&mut state, NOW, &limits, Unsupported::default()).aof(aof, "appendonly.aof", random.random());
        refused += usize::from(loaded.is_err());
        std::fs::write(&files[chosen], &sound[chosen]).expect("written");
    }
    assert!(refused > 2000, "only {refused} of 4000 were found to be bad");
}
