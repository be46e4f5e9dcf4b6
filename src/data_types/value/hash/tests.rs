//! Compares the hash with simple models, in both encodings and across the conversion.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::*;

const OWNER: &[u8] = b"8743c9c0-0795-4907-87fd-6c719a6b4586:1";

#[test]
fn held_lock_takes_one_block_of_40_bytes() {
    let limits = EncodingLimits::default();
    let mut lock = Hash::new();
    assert_eq!(lock.memory_usage(), 0);
    assert_eq!(lock.increment(OWNER, 1, &limits), Ok(1));
    assert_eq!(lock.memory_usage(), 40);
    for hold in 2..=127 {
        assert_eq!(lock.increment(OWNER, 1, &limits), Ok(hold));
    }
    assert_eq!(lock.memory_usage(), 40);
    assert_eq!(lock.increment(OWNER, 1, &limits), Ok(128));
    assert_eq!(lock.get(OWNER), Some(Scalar::Int(128)));
    assert!(lock.remove(OWNER) && lock.is_empty());
    assert_eq!(lock.memory_usage(), 0);
}

#[test]
fn failed_increment_changes_nothing() {
    let limits = EncodingLimits::default();
    let mut hash = Hash::new();
    hash.insert(b"text", b" 1", &limits);
    hash.insert(b"high", b"9223372036854775807", &limits);
    let before = hash.clone();
    assert_eq!(hash.increment(b"text", 1, &limits), Err(IncrementError::NotInteger));
    assert_eq!(hash.increment(b"high", 1, &limits), Err(IncrementError::Overflow));
    assert_eq!(hash, before);
}

#[test]
fn hash_over_a_limit_stays_a_hashtable() {
    let limits = EncodingLimits { hash_max_listpack_entries: 4, ..EncodingLimits::default() };
    let mut hash = Hash::new();
    for field in [b"a", b"b", b"c", b"d"] {
        hash.insert(field, b"1", &limits);
    }
    assert_eq!(hash.encoding(), "listpack");
    hash.insert(b"e", b"1", &limits);
    assert_eq!(hash.encoding(), "hashtable");
    hash.remove(b"e");
    hash.remove(b"d");
    assert_eq!(hash.encoding(), "hashtable");
    let mut long = Hash::new();
    long.insert(&[b'f'; 64], &[b'v'; 64], &limits);
    assert_eq!(long.encoding(), "listpack");
    assert_eq!(long.increment(&[b'f'; 65], 1, &limits), Ok(1));
    assert_eq!(long.encoding(), "hashtable");
}

#[test]
fn raised_limits_keep_a_large_hash_packed() {
    let limits = EncodingLimits { hash_max_listpack_value: 100_000, ..EncodingLimits::default() };
    let (mut hash, field, value) = (Hash::new(), [b'f'; 300], vec![b'v'; 70_000]);
    hash.insert(&field, &value, &limits);
    hash.insert(b"next", b"1", &limits);
    assert_eq!((hash.encoding(), hash.get(&field)), ("listpack", Some(Scalar::Bytes(&value))));
    assert!(hash.remove(&field) && hash.contains(b"next") && hash.memory_usage() == 16);
}

#[test]
fn deadline_during_a_snapshot_copies_few_fields() {
    let (mut hash, field) = (Hash::new(), |number: i64| format!("field {number:10}").into_bytes());
    for number in 0..2000 {
        hash.insert(&field(number), b"1", &EncodingLimits::default());
        hash.set_deadline(&field(number), FieldDeadline::new(1 + number, false));
    }
    let snapshot = hash.share();
    hash.set_deadline(&field(1000), FieldDeadline::new(5000, false));

    let copied = snapshot.deadlines().zip(hash.deadlines()).filter(|(old, new)| old.0.as_ptr() != new.0.as_ptr());
    assert!(copied.count() < 200);
    assert_eq!(snapshot.deadline(&field(1000)), Some(FieldDeadline::new(1001, false)));
}

#[test]
fn listpack_keeps_insertion_order() {
    let limits = EncodingLimits::default();
    let mut hash = Hash::new();
    for field in 0..100u8 {
        hash.insert(&[field; 10], b"x", &limits);
    }
    hash.remove(&[3; 10]);
    hash.insert(&[4; 10], b"replaced", &limits);
    let order: Vec<u8> = hash.iter().map(|(field, _)| field[0]).collect();
    assert_eq!(order, (0..100).filter(|&field| field != 3).collect::<Vec<u8>>());
    assert_eq!(hash.encoding(), "listpack");
}

#[derive(Debug, Clone)]
enum Op {
    Insert(Vec<u8>, Vec<u8>),
    Remove(Vec<u8>),
    Increment(Vec<u8>, i64),
}

fn op() -> impl Strategy<Value = Op> {
    let field = || prop_oneof![9 => "[a-d]{0,2}", 1 => "[a-b]{60,70}"].prop_map(String::into_bytes);
    let value = prop_oneof![6 => "-?[0-9]{1,12}", 3 => "[a-z]{0,20}", 1 => "[a-z]{60,140}"];
    prop_oneof![
        4 => (field(), value).prop_map(|(field, value)| Op::Insert(field, value.into_bytes())),
        2 => field().prop_map(Op::Remove),
        4 => (field(), prop_oneof![-5i64..200, any::<i64>()]).prop_map(|(field, by)| Op::Increment(field, by)),
    ]
}

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn content(hash: &Hash) -> Model {
    hash.iter().map(|(field, value)| (field.to_vec(), value.to_vec())).collect()
}

fn expected_sum(model: &Model, field: &[u8], by: i64) -> Result<i64, IncrementError> {
    let old = model.get(field).map_or("0".into(), |value| String::from_utf8_lossy(value));
    let int = old.parse::<i128>().ok().filter(|int| int.to_string() == old && i64::try_from(*int).is_ok());
    let sum = int.ok_or(IncrementError::NotInteger)? + i128::from(by);
    i64::try_from(sum).map_err(|_| IncrementError::Overflow)
}

/// Runs `op` on both and compares the results; returns true if a string exceeded the length limit.
fn step(hash: &mut Hash, model: &mut Model, op: Op, limits: &EncodingLimits) -> bool {
    match op {
        Op::Insert(field, value) => {
            let long = field.len().max(value.len()) > limits.hash_max_listpack_value;
            assert_eq!(hash.insert(&field, &value, limits), model.insert(field, value).is_none());
            long
        }
        Op::Remove(field) => {
            assert_eq!(hash.remove(&field), model.remove(&field).is_some());
            false
        }
        Op::Increment(field, by) => {
            let sum = expected_sum(model, &field, by);
            assert_eq!(hash.increment(&field, by, limits), sum);
            let long = sum.is_ok() && field.len() > limits.hash_max_listpack_value;
            if let Ok(sum) = sum {
                model.insert(field, sum.to_string().into_bytes());
            }
            long
        }
    }
}

proptest! {
    #[test]
    fn many_fields_at_once_give_the_same_hash_as_one_by_one(
        rows in prop::collection::vec(("[a-k]{2}", "[0-9]{1,3}", prop::option::weighted(0.05, 1i64..99)), 0..120),
        later in prop::collection::vec(("[a-k]{2}", 1i64..99), 0..4),
        (hash_max_listpack_entries, hash_max_listpack_value) in (35usize..120, 2usize..8),
    ) {
        let limits = EncodingLimits { hash_max_listpack_entries, hash_max_listpack_value, ..Default::default() };
        let (mut at_once, mut one_by_one) = (Hash::new(), Hash::new());
        for part in rows.chunks(70) {
            let mut filler = at_once.filler(&limits);
            for (field, value, at_ms) in part {
                let (field, value) = (field.as_bytes(), value.as_bytes());
                let deadline = at_ms.map(|at_ms| FieldDeadline::new(at_ms, false));
                prop_assert_eq!(filler.insert(field, value, deadline), one_by_one.insert(field, value, &limits));
                deadline.map(|deadline| one_by_one.set_deadline(field, deadline));
            }
        }
        prop_assert_eq!((&at_once, at_once.encoding()), (&one_by_one, one_by_one.encoding()));

        let later = Vec::from_iter(later.iter().map(|(field, at_ms)| (field, FieldDeadline::new(*at_ms, true))));
        let found = later.iter().filter(|(field, deadline)| one_by_one.set_deadline(field.as_bytes(), *deadline));
        prop_assert_eq!(at_once.set_deadlines(&later), found.count() == later.len());
        prop_assert_eq!((&at_once, at_once.encoding()), (&one_by_one, one_by_one.encoding()));
        prop_assert!(at_once.iter().eq(one_by_one.iter()));
    }

    #[test]
    fn hashes_and_their_snapshots_match_btree_map(
        ops in prop::collection::vec(op(), 1..120),
        entries in 0usize..30,
        seed: u64,
    ) {
        let limits = EncodingLimits { hash_max_listpack_entries: entries, ..EncodingLimits::default() };
        let (mut hash, mut model, mut over_limit) = (Hash::new(), Model::new(), false);
        let mut snapshots = Vec::new();
        for (nth, op) in ops.into_iter().enumerate() {
            if nth % 16 == 0 {
                snapshots.push((hash.share(), model.clone()));
            }
            over_limit |= step(&mut hash, &mut model, op, &limits);
            over_limit |= model.len() > entries;
            prop_assert_eq!((hash.len(), hash.is_empty()), (model.len(), model.is_empty()));
            prop_assert_eq!(hash.encoding(), if over_limit { "hashtable" } else { "listpack" });
        }
        prop_assert_eq!(&content(&hash), &model);
        prop_assert!(snapshots.iter().all(|(snapshot, model)| content(snapshot) == *model));
        for (field, value) in &model {
            prop_assert_eq!((hash.contains(field), hash.get(field)), (true, Some(Scalar::of(value))));
        }
        let mut rng = SmallRng::seed_from_u64(seed);
        prop_assert_eq!(hash.random(&mut rng).is_some(), !model.is_empty());
        prop_assert!(hash == hash.clone());
    }

    #[test]
    fn scan_visits_every_field_that_stays(
        steps in prop::collection::vec((1usize..8, prop::collection::vec((0u8..200, any::<bool>()), 0..12)), 1..40),
        initial in 0u8..200,
    ) {
        let limits = EncodingLimits { hash_max_listpack_entries: 20, ..EncodingLimits::default() };
        let mut hash = Hash::new();
        for field in 0..initial {
            hash.insert(&[field], b"", &limits);
        }
        let mut stayed: BTreeSet<u8> = (0..initial).collect();
        let (mut visited, mut cursor) = (BTreeSet::new(), 0);
        for (count, changes) in steps {
            cursor = hash.scan(cursor, count, |field, _| { visited.insert(field[0]); });
            if cursor == 0 {
                break;
            }
            for (field, insert) in changes {
                if insert {
                    hash.insert(&[field], b"", &limits);
                } else {
                    hash.remove(&[field]);
                    stayed.remove(&field);
                }
            }
        }
        while cursor != 0 {
            cursor = hash.scan(cursor, 5, |field, _| { visited.insert(field[0]); });
        }
        prop_assert!(stayed.is_subset(&visited));
    }
}
