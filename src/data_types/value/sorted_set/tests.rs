//! Compares the sorted set with simple models, in both encodings and across the conversion.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::*;
use crate::data_types::value::rank_tree::compare;

type Model = BTreeMap<Vec<u8>, f64>;
type Within<'a> = &'a dyn Fn(&str) -> bool;

fn limits(entries: usize) -> EncodingLimits {
    EncodingLimits { zset_max_listpack_entries: entries, ..EncodingLimits::default() }
}

fn in_order(model: &Model) -> Vec<(Vec<u8>, f64)> {
    let mut order: Vec<_> = model.iter().map(|(member, score)| (member.clone(), *score)).collect();
    order.sort_by(|a, b| compare((a.1, &a.0), (b.1, &b.0)));
    order
}

fn owned<'a>(entries: impl Iterator<Item = (&'a [u8], f64)>) -> Vec<(Vec<u8>, f64)> {
    entries.map(|(member, score)| (member.to_vec(), score)).collect()
}

fn take(set: &mut SortedSet, ranks: Range<usize>) -> Vec<(Vec<u8>, f64)> {
    set.take_range::<Vec<_>>(ranks).into_iter().map(|(member, score)| (member.to_vec(), score)).collect()
}

#[test]
fn infinite_scores_are_at_the_ends() {
    for entries in [0, 128] {
        let mut set = SortedSet::new();
        set.insert(b"low", f64::NEG_INFINITY, &limits(entries));
        set.insert(b"high", f64::INFINITY, &limits(entries));
        set.insert(b"mid", 0.0, &limits(entries));
        assert_eq!(set.score(b"high"), Some(f64::INFINITY));
        let finite = set.ranks_by_score(Bound::Excluded(f64::NEG_INFINITY), Bound::Excluded(f64::INFINITY));
        assert_eq!(owned(set.range(finite)), [(b"mid".to_vec(), 0.0)]);
        assert_eq!(take(&mut set, 2..3), [(b"high".to_vec(), f64::INFINITY)]);
        assert_eq!(take(&mut set, 0..1), [(b"low".to_vec(), f64::NEG_INFINITY)]);
    }
}

#[test]
fn only_skiplist_keeps_the_sign_of_zero() {
    for (entries, negative) in [(0, true), (128, false)] {
        let mut set = SortedSet::new();
        set.insert(b"zero", -0.0, &limits(entries));
        assert_eq!(set.score(b"zero").map(f64::is_sign_negative), Some(negative));
        assert_eq!(set.insert(b"zero", 0.0, &limits(entries)), Inserted::Unchanged);
        assert_eq!(set.score(b"zero").map(f64::is_sign_negative), Some(negative));
    }
}

#[test]
fn packed_scores_are_exact() {
    let limit = i64::MAX as f64;
    for score in [0.1, -1.0, 1.7e12, 9007199254740993.0, limit, -limit, limit * 2.0, f64::MIN, f64::MIN_POSITIVE] {
        let mut set = SortedSet::new();
        set.insert(b"member", score, &limits(128));
        assert_eq!(set.score(b"member"), Some(score));
    }
}

#[test]
fn encoding_of_a_result_depends_on_its_content() {
    for (member, entries, encoding) in [(64, 128, "listpack"), (65, 128, "skiplist"), (64, 1, "skiplist")] {
        let member = vec![b'm'; member];
        let set = SortedSet::of(vec![(b"short", 2.5), (&member, 1.0)], &limits(entries));
        assert_eq!(set.encoding(), encoding);
        assert_eq!(owned(set.iter()), [(member, 1.0), (b"short".to_vec(), 2.5)]);
    }
}

#[derive(Debug, Clone)]
enum Op {
    Insert(Vec<u8>, f64),
    Remove(Vec<u8>),
    Pop(bool, usize),
    RemoveRange(usize, usize),
    RemoveScores(f64, f64),
}

fn op() -> impl Strategy<Value = Op> {
    let member = || "[a-e]{0,3}".prop_map(String::into_bytes);
    let score = || prop_oneof![8 => (-6i8..6).prop_map(|n| f64::from(n) / 2.0), 1 => Just(f64::INFINITY)];
    prop_oneof![
        10 => (member(), score()).prop_map(|(member, score)| Op::Insert(member, score)),

        3 => member().prop_map(Op::Remove),
        1 => (any::<bool>(), 0usize..4).prop_map(|(min, count)| Op::Pop(min, count)),
        1 => (0usize..40, 0usize..5).prop_map(|(start, len)| Op::RemoveRange(start, start + len)),
        1 => (score(), 0i8..2).prop_map(|(min, span)| Op::RemoveScores(min, min + f64::from(span) / 2.0)),
    ]
}

/// Runs `op` on both and compares the results.
fn step(set: &mut SortedSet, model: &mut Model, op: Op, limits: &EncodingLimits) {
    match op {
        Op::Insert(member, score) => {
            let expected = match model.insert(member.clone(), score) {
                None => Inserted::Added,
                Some(old) if old == score => Inserted::Unchanged,
                Some(_) => Inserted::Updated,
            };
            assert_eq!(set.insert(&member, score, limits), expected);
        }
        Op::Remove(member) => assert_eq!(set.remove(&member), model.remove(&member).is_some()),
        Op::Pop(min, count) => {
            let (order, count) = (in_order(model), count.min(model.len()));
            let ranks = if min { 0..count } else { order.len() - count..order.len() };
            assert_eq!(take(set, ranks.clone()), order[ranks.clone()]);
            for (member, _) in &order[ranks] {
                model.remove(member);
            }
        }
        Op::RemoveRange(start, end) => {
            let order = in_order(model);
            let gone = &order[start.min(order.len())..end.min(order.len())];
            assert_eq!(set.remove_range(start..end), gone.len());
            for (member, _) in gone {
                model.remove(member);
            }
        }
        Op::RemoveScores(min, max) => {
            let before = model.len();
            model.retain(|_, score| !(min..=max).contains(score));
            let ranks = set.ranks_by_score(Bound::Included(min), Bound::Included(max));
            assert_eq!(set.remove_range(ranks), before - model.len());
        }
    }
}

fn bounds(min: f64, max: f64) -> [(Bound<f64>, Bound<f64>); 4] {
    [
        (Bound::Included(min), Bound::Included(max)),
        (Bound::Excluded(min), Bound::Included(max)),
        (Bound::Included(min), Bound::Excluded(max)),
        (Bound::Unbounded, Bound::Excluded(max)),
    ]
}

proptest! {
    #[test]
    fn sorted_sets_and_their_snapshots_match_sorted_vectors(
        ops in prop::collection::vec(op(), 1..200),
        entries in 0usize..40,
        (min, span) in (-6i8..6, -2i8..6),
        seed: u64,
    ) {
        let limits = limits(entries);
        let (mut set, mut model, mut over_limit) = (SortedSet::new(), Model::new(), false);
        let mut snapshots = Vec::new();
        for (nth, op) in ops.into_iter().enumerate() {
            if nth % 16 == 0 {
                snapshots.push((set.share(), in_order(&model)));
            }
            step(&mut set, &mut model, op, &limits);
            over_limit |= model.len() > entries;
            let encoding = if over_limit { "skiplist" } else { "listpack" };
            prop_assert_eq!((set.len(), set.encoding()), (model.len(), encoding));
        }
        prop_assert!(snapshots.iter().all(|(snapshot, order)| owned(snapshot.iter()) == *order));
        let mut order = in_order(&model);
        prop_assert_eq!(owned(set.iter()), order.clone());
        for (rank, (member, score)) in order.iter().enumerate() {
            prop_assert_eq!((set.rank(member), set.score(member)), (Some(rank), Some(*score)));
            prop_assert_eq!(set.reverse_rank(member), Some(order.len() - 1 - rank));
        }
        let (min, max) = (f64::from(min) / 2.0, f64::from(min + span) / 2.0);
        for bounds in bounds(min, max) {
            let within = |entry: &&(Vec<u8>, f64)| bounds.contains(&entry.1);
            let expected: Vec<_> = order.iter().filter(within).cloned().collect();
            prop_assert_eq!(owned(set.range(set.ranks_by_score(bounds.0, bounds.1))), expected);
        }
        let unordered: BTreeSet<_> = (0..set.len()).map(set.by_index()).map(|(member, _)| member).collect();
        prop_assert_eq!(unordered.len(), model.len());
        prop_assert_eq!(set.random(&mut SmallRng::seed_from_u64(seed)).is_some(), !model.is_empty());
        prop_assert!(set == set.clone());
        order.reverse();
        prop_assert_eq!(owned(set.iter().rev()), order);
    }

    #[test]
    fn many_members_at_once_give_the_same_set_as_one_by_one(
        entries in prop::collection::vec(("[a-k]{2}", prop_oneof![Just(-0.0), Just(0.5), -9.0..9.0]), 0..120),
        entries_max in 35usize..120,
    ) {
        let (mut at_once, mut one_by_one, limits) = (SortedSet::new(), SortedSet::new(), limits(entries_max));
        for part in entries.chunks(70) {
            at_once.fill(&limits, |filler| {
                for (member, score) in part.iter().map(|(member, score)| (member.as_bytes(), *score)) {
                    assert_eq!(filler.score(member), one_by_one.score(member));
                    assert_eq!(filler.insert(member, score), one_by_one.insert(member, score, &limits));
                }
            });
        }
        let exact = |set: &SortedSet| format!("{} {set:?}", set.encoding());
        prop_assert_eq!(exact(&at_once), exact(&one_by_one));
    }

    #[test]
    fn equal_scores_are_ordered_by_member(
        members in prop::collection::btree_set("[a-c]{0,3}", 0..30),
        (min, max) in ("[a-c]{0,3}", "[a-c]{0,3}"),
        entries in prop::sample::select(vec![0usize, 128]),
    ) {
        let mut set = SortedSet::new();
        for member in &members {
            set.insert(member.as_bytes(), 0.0, &limits(entries));
        }
        let (low, high) = (min.as_bytes(), max.as_bytes());
        let ranges: [(LexBound<'_>, LexBound<'_>, Within<'_>); 5] = [
            (LexBound::Lowest, LexBound::Highest, &|_| true),
            (LexBound::Including(low), LexBound::Highest, &|member| *member >= *min),
            (LexBound::Excluding(low), LexBound::Including(high), &|member| *member > *min && *member <= *max),
            (LexBound::Including(low), LexBound::Excluding(high), &|member| *member >= *min && *member < *max),
            (LexBound::Highest, LexBound::Lowest, &|_| false),
        ];
        for (min, max, within) in ranges {
            let expected = members.iter().filter(|member| within(member));
            let expected: Vec<_> = expected.map(|member| (member.clone().into_bytes(), 0.0)).collect();
            prop_assert_eq!(owned(set.range(set.ranks_by_lex(min, max))), expected);
        }
    }

    #[test]
    fn scan_visits_every_member_that_stays(
        steps in prop::collection::vec((1usize..8, prop::collection::vec((0u8..200, any::<bool>()), 0..12)), 1..40),
        initial in 0u8..200,
    ) {
        let limits = limits(20);
        let mut set = SortedSet::new();
        for member in 0..initial {
            set.insert(&[member], f64::from(member % 7), &limits);
        }
        let mut stayed: BTreeSet<u8> = (0..initial).collect();
        let (mut visited, mut cursor) = (BTreeSet::new(), 0);
        for (count, changes) in steps {
            cursor = set.scan(cursor, count, |member, _| { visited.insert(member[0]); });
            if cursor == 0 {
                break;
            }
            for (member, insert) in changes {
                if insert {
                    set.insert(&[member], f64::from(member % 5), &limits);
                } else {
                    set.remove(&[member]);
                    stayed.remove(&member);
                }
            }
        }
        while cursor != 0 {
            cursor = set.scan(cursor, 5, |member, _| { visited.insert(member[0]); });
        }
        prop_assert!(stayed.is_subset(&visited));
    }
}
