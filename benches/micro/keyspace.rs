//! A database with a hundred thousand keys, through the `DbHandle` that commands use.

use crate::base::time::Millis;
use crate::data_types::value::{StringValue, Value};
use crate::database::keyspace::{NewDeadline, Recorder, State};
use criterion::{BatchSize, Criterion, Throughput};
use std::hint::black_box;

const KEYS: usize = 100_000;
const NOW: Millis = Millis(1_700_000_000_000);

fn keys() -> Vec<Vec<u8>> {
    (0..KEYS).map(|number| format!("lock:order:{number:06}").into_bytes()).collect()
}

fn insert_all(keys: &[Vec<u8>]) -> (State, Recorder) {
    let (mut state, mut recorder) = (State::new(1, NOW), Recorder::new(false));
    let mut database = state.db_handle(&mut recorder, 0, NOW);
    for key in keys {
        database.put(key, Value::String(StringValue::new(b"1")), NewDeadline::None);
    }
    (state, recorder)
}

pub(crate) fn benches(criterion: &mut Criterion) {
    let keys = keys();
    let mut group = criterion.benchmark_group("keyspace");
    group.bench_function("find", |bencher| {
        let (mut state, mut recorder) = insert_all(&keys);
        let mut turn = 0;
        bencher.iter(|| {
            turn += 7919;
            assert!(state.db_handle(&mut recorder, 0, NOW).write(black_box(&keys[turn % KEYS])).is_some());
        });
    });
    group.bench_function("find nothing", |bencher| {
        let (mut state, mut recorder) = insert_all(&keys);
        bencher.iter(|| assert!(state.db_handle(&mut recorder, 0, NOW).write(black_box(b"lock:order:none")).is_none()));
    });
    group.bench_function("insert and delete", |bencher| {
        let (mut state, mut recorder) = insert_all(&keys);
        bencher.iter(|| {
            let mut database = state.db_handle(&mut recorder, 0, NOW);
            database.put(black_box(b"lock:order:new"), Value::String(StringValue::new(b"1")), NewDeadline::None);
            assert!(database.delete(b"lock:order:new"));
        });
    });
    group.throughput(Throughput::Elements(KEYS as u64));
    group.bench_function("insert from empty", |bencher| {
        bencher.iter_batched(|| (), |()| insert_all(&keys), BatchSize::LargeInput);
    });
    group.finish();
}
