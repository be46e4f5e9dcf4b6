//! Micro-benchmarks of the modules that a lock request uses, one file for each module. The feature `benchmarks` makes
//! them a part of the crate, because they need its private items. `cargo bench --features benchmarks` runs all, and
//! with `-- wheel` those whose names contain that word.
//!
//! Use them to compare two versions of the code on one machine. `benches/run` measures the speed for clients.

mod encoder;
mod engine;
mod hash;
mod keyspace;
mod parser;
mod script;
mod wheel;

use criterion::Criterion;
use std::time::Duration;

/// Takes a re-entrant hash lock with the calls that Redisson makes for it.
const ACQUIRE: &str = include_str!("../acquire.lua");

/// The owner: a client's UUID and a thread ID.
const OWNER: &[u8] = b"8743c9c0-0795-4907-87fd-6c719a6b4586:1";

/// A request as a client sends it.
fn wire(argv: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", argv.len()).into_bytes();
    for arg in argv {
        bytes.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        bytes.extend_from_slice(arg);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Runs the benchmarks that the command line selects.
pub fn run_benchmarks() {
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .sample_size(30)
        .without_plots()
        .configure_from_args();
    parser::benches(&mut criterion);
    encoder::benches(&mut criterion);
    wheel::benches(&mut criterion);
    keyspace::benches(&mut criterion);
    hash::benches(&mut criterion);
    script::benches(&mut criterion);
    engine::benches(&mut criterion);
    criterion.final_summary();
}
