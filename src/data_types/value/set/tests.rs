//! Compares the set with a simple model, in all encodings and across the conversions.

use std::collections::BTreeSet;

use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::*;

fn content(set: &Set) -> BTreeSet<Vec<u8>> {
    set.iter().map(Scalar::to_vec).collect()
}

#[test]
fn set_over_the_limit_stays_a_hashtable() {
    let limits = EncodingLimits { set_max_intset_entries: 3, ..EncodingLimits::default() };
    let mut set = Set::new();
    for member in [b"3", b"1", b"2"] {
        assert!(set.insert(member, &limits));
    }
    assert_eq!(set.encoding(), "intset");
    assert!(set.insert(b"4", &limits));
    assert_eq!(set.encoding(), "hashtable");
    assert!(set.remove(b"4"));
    assert_eq!(set.encoding(), "hashtable");
    set.compact(&limits);
    assert_eq!(set.encoding(), "intset");
    assert!(set.contains(b"1") && set.contains(b"3") && !set.contains(b"4"));
}

#[test]
fn sets_of_both_encodings_compare_by_content() {
    let none = EncodingLimits { set_max_intset_entries: 0, ..EncodingLimits::default() };
    let (mut ints, mut table) = (Set::new(), Set::new());
    ints.insert(b"1", &EncodingLimits::default());
    table.insert(b"1", &none);
    assert_eq!((ints.encoding(), table.encoding()), ("intset", "hashtable"));
    assert_eq!(ints, table);
    assert_eq!(table, ints);
}

#[test]
fn small_set_is_packed_until_it_has_a_long_member_or_too_many() {
    let limits = EncodingLimits::default();
    let mut set = Set::new();
    for member in 0..PACKED_LEN_MAX {
        set.insert(format!("m{member:02}").as_bytes(), &limits);
    }
    assert_eq!((set.encoding(), set.memory_usage()), ("hashtable", 4 * PACKED_LEN_MAX));

    let mut long = set.clone();
    assert!(long.remove(b"m00") && long.insert(&[b'm'; PACKED_MEMBER_BYTES_MAX + 1], &limits));
    assert!(set.insert(b"one more", &limits));
    assert!([set, long].iter().all(|set| matches!(set.0, Encoding::Table(_)) && set.contains(b"m01")));
}

#[test]
fn random_returns_every_member() {
    let limits = EncodingLimits::default();
    let mut rng = SmallRng::seed_from_u64(1);
    for members in [["1", "2", "3"], ["a", "b", "3"]] {
        let mut set = Set::new();
        for member in members {
            set.insert(member.as_bytes(), &limits);
        }
        let visited: BTreeSet<_> = (0..100).filter_map(|_| set.random(&mut rng).map(Scalar::to_vec)).collect();
        assert_eq!(visited, content(&set));
    }
}

fn member() -> impl Strategy<Value = String> {
    prop_oneof![120 => "-?[0-9]{1,2}", 4 => "[a-c]{0,20}", 1 => "x{64,65}"]
}

proptest! {
    #[test]
    fn sets_and_their_snapshots_match_btree_set(
        ops in prop::collection::vec((0u8..11, member()), 1..120),
        entries in 0usize..40,
        seed: u64,
    ) {
        let limits = EncodingLimits { set_max_intset_entries: entries, ..EncodingLimits::default() };
        let mut rng = SmallRng::seed_from_u64(seed);
        let (mut set, mut model, mut over_limit) = (Set::new(), BTreeSet::new(), false);
        let mut snapshots = Vec::new();
        for (action, member) in ops {
            let member = member.into_bytes();
            match action {
                0 => {
                    let popped = set.pop_random(&mut rng).map(|popped| popped.to_vec());
                    prop_assert_eq!(popped.is_some(), !model.is_empty());
                    prop_assert!(popped.is_none_or(|popped| model.remove(&popped)));
                }
                10 => snapshots.push((set.share(), model.clone())),
                1..4 => prop_assert_eq!(set.remove(&member), model.remove(&member)),
                _ => {
                    over_limit |= parse_int(&member).is_none();
                    prop_assert_eq!(set.insert(&member, &limits), model.insert(member));
                }
            }
            over_limit |= model.len() > entries;
            prop_assert_eq!(set.encoding(), if over_limit { "hashtable" } else { "intset" });
            prop_assert_eq!((set.len(), set.is_empty()), (model.len(), model.is_empty()));
        }
        prop_assert_eq!(content(&set), model.clone());
        prop_assert!(model.iter().all(|member| set.contains(member)));
        prop_assert!(set == set.clone() && set.iter().eq((0..).map_while(|index| set.nth(index))));
        prop_assert!(snapshots.iter().all(|(snapshot, model)| content(snapshot) == *model));
    }

    #[test]
    fn scan_visits_every_member_that_stays(
        steps in prop::collection::vec((1usize..8, prop::collection::vec((0u8..200, any::<bool>()), 0..12)), 1..40),
        initial in 0u8..200,
        entries in 0usize..200,
    ) {
        let limits = EncodingLimits { set_max_intset_entries: entries, ..EncodingLimits::default() };
        let name = |member: u8| member.to_string().into_bytes();
        let mut set = Set::new();
        for member in 0..initial {
            set.insert(&name(member), &limits);
        }
        let mut stayed: BTreeSet<Vec<u8>> = (0..initial).map(name).collect();
        let (mut visited, mut cursor) = (BTreeSet::new(), 0);
        for (count, changes) in steps {
            cursor = set.scan(cursor, count, |member| { visited.insert(member.to_vec()); });
            if cursor == 0 {
                break;
            }
            for (member, insert) in changes {
                if insert {
                    set.insert(&name(member), &limits);
                } else {
                    set.remove(&name(member));
                    stayed.remove(&name(member));
                }
            }
        }
        while cursor != 0 {
            cursor = set.scan(cursor, 5, |member| { visited.insert(member.to_vec()); });
        }
        prop_assert!(stayed.is_subset(&visited));
    }
}

proptest! {
    #[test]
    fn many_members_at_once_give_the_same_set_as_one_by_one(
        repeated in 0usize..40,
        members in prop::collection::vec(prop_oneof![20 => "[a-c0-2]{0,3}", 1 => "a{65}"], 0..40),
    ) {
        let limits = EncodingLimits::default();
        let (mut at_once, mut one_by_one) = (Set::new(), Set::new());
        let mut filler = at_once.filler(&limits);
        // The repetitions use up the searches while the set is still packed.
        for member in std::iter::repeat_n(&b"x"[..], repeated).chain(members.iter().map(String::as_bytes)) {
            prop_assert_eq!(filler.insert(member), one_by_one.insert(member, &limits));
        }
        prop_assert_eq!(at_once.memory_usage(), one_by_one.memory_usage());
        prop_assert!((0..at_once.len()).map(at_once.by_index()).eq(one_by_one.iter()));
    }
}
