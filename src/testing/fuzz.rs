//! Feeds mutated copies of sound input to each parser of foreign bytes. No input may cause a panic, or an allocation
//! that its length does not justify.
//!
//! The test of a parser runs a few fixed cases. With `FUZZ_SECONDS`, it runs new cases for that long instead, with a
//! limit on the memory of the process. It writes each case to a file first: after an abort or a hang, that file has the
//! cause, and `FUZZ_INPUT=FILE` runs it again.

mod agent;
mod parsers;

use crate::base::allocator::limit_allocator;
use crate::base::time::Clock;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{env, fs};

const FIXED_CASES: usize = 300;
const INPUT_BYTES_MAX: usize = 32 << 10;
/// For all parsers that run together. A compressed list takes up to 400 times its length.
const MEMORY_BYTES_MAX: usize = 256 << 20;

/// Lengths, markers and numbers at which parsers change their behaviour.
const EDGES: &[&[u8]] = &[
    b"\x00",
    b"\x01",
    b"\x7f",
    b"\xff",
    b"\xff\xff",
    b"\x80\x7f\xff\xff\xff",
    b"\x81\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\xff\xff\xff\xff\xff\xff\xff\x7f",
    b"\x00\x00\x00\x00\x00\x00\x00\x80",
    b"\xc3\x01\x80\x7f\xff\xff\xff",
    b"\r\n",
    b"\xef\xbb\xbf",
    b"\"",
    b" 0 ",
    b" -1 ",
    b" 9223372036854775807 ",
    b" -9223372036854775808 ",
    b" 18446744073709551615-18446744073709551615 ",
];

/// A parser with its samples. The function returns whether the parser has accepted the input.
struct Target {
    samples: Vec<Vec<u8>>,
    parse: Box<Parse>,
}

type Parse = dyn FnMut(&[u8]) -> bool;

impl Target {
    fn new(samples: Vec<Vec<u8>>, parse: impl FnMut(&[u8]) -> bool + 'static) -> Self {
        Self { samples, parse: Box::new(parse) }
    }

    fn run(&mut self, input: &[u8]) -> bool {
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.parse)(input)));
        outcome.unwrap_or_else(|_| panic!("the input was b\"{}\"", input.escape_ascii()))
    }

    /// A sample with one to four changes.
    fn mutated(&self, random: &mut SmallRng) -> Vec<u8> {
        let sample = |random: &mut SmallRng| self.samples.choose(random).expect("there are samples");
        let mut input = sample(random).clone();
        for _ in 0..*[1, 1, 2, 4].choose(random).expect("a count") {
            let start = random.random_range(0..=input.len());
            let new = match random.random_range(0..5) {
                0 => Vec::new(),
                1 => vec![random.random()],
                2 => input.get(start).map(|byte| byte ^ (1 << random.random_range(0..8))).into_iter().collect(),
                3 => EDGES.choose(random).expect("there are edges").to_vec(),
                _ => {
                    let other = sample(random);
                    other
                        .iter()
                        .skip(random.random_range(0..other.len()))
                        .take(random.random_range(1..40))
                        .copied()
                        .collect()
                }
            };
            // Most changes keep the length, so that the parser gets past the lengths before them.
            let old_len = if random.random_ratio(2, 3) { new.len().max(1) } else { random.random_range(0..20) };
            input.splice(start..input.len().min(start + old_len), new);
        }
        input.truncate(if random.random_ratio(1, 20) { random.random_range(0..=input.len()) } else { INPUT_BYTES_MAX });
        input
    }

    fn run_fixed_cases(mut self) {
        for sample in self.samples.clone() {
            assert!(self.run(&sample), "a sample is refused: {}", sample.escape_ascii());
        }
        let mut random = SmallRng::seed_from_u64(0);
        let accepted = (0..FIXED_CASES).filter(|_| self.run(&self.mutated(&mut random))).count();
        assert!(0 < accepted && accepted < FIXED_CASES, "{accepted} cases are accepted");
    }

    fn test(mut self, name: &str) {
        if let Some(path) = env::var_os("FUZZ_INPUT") {
            self.run(&fs::read(path).expect("FUZZ_INPUT names a file"));
        } else if let Ok(seconds) = env::var("FUZZ_SECONDS") {
            self.fuzz(name, seconds.parse().expect("FUZZ_SECONDS is a number"));
        } else {
            self.run_fixed_cases();
        }
    }

    fn fuzz(mut self, name: &str, seconds: i64) {
        limit_allocator(MEMORY_BYTES_MAX);
        let path = env::temp_dir().join(format!("holdfast-fuzz-{name}-{}", std::process::id()));
        let (file, clock) = (fs::File::create(&path).expect("a file for the input"), Clock::system());
        let (mut random, end_us) =
            (SmallRng::seed_from_u64(clock.wall_us() as u64), clock.now_us() + seconds * 1_000_000);
        let (mut cases, mut accepted) = (0u64, 0u64);
        while clock.now_us() < end_us {
            let input = self.mutated(&mut random);
            file.write_all_at(&input, 0).and_then(|()| file.set_len(input.len() as u64)).expect("space for the input");
            accepted += u64::from(self.run(&input));
            cases += 1;
        }
        fs::remove_file(path).expect("it was created above");
        writeln!(io::stdout(), "{name}: {cases} cases in {seconds} s, {accepted} accepted").expect("an open output");
    }
}

macro_rules! tests_of {
    ($module:ident: $($name:ident),*) => {$(
        #[test]
        fn $name() {
            $module::$name().test(stringify!($name));
        }
    )*};
}

tests_of!(agent: agent_requests, agent_frames, receipts);
tests_of!(parsers: payload, image, append_only_file, replication_stream, hyperloglog, config_file, acl_file);
