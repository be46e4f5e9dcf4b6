//! The search, compared with its definition on random graphs.

use super::*;
use crate::data_types::value::{EncodingLimits, Hash};
use crate::lock::native::request::Mode;
use proptest::prelude::*;
use std::collections::BTreeSet;

const OWNERS: u8 = 6;
const KEYS: u8 = 4;
const NAMES: [&str; OWNERS as usize] = ["a", "b", "c", "a~~d", "a~~d~~e", "a~~f"];

fn name(owner: u8) -> &'static [u8] {
    NAMES[usize::from(owner)].as_bytes()
}

#[derive(Debug, Clone)]
struct Case {
    /// For each key: whether it is shared, and its holders.
    locks: Vec<(bool, BTreeSet<u8>)>,
    /// The owner, mode and keys of each place.
    waits: Vec<(u8, Mode, BTreeSet<u8>)>,
    /// Whether waits delay the enclosing owners. Otherwise they are promised.
    nests: bool,
}

fn case() -> impl Strategy<Value = Case> {
    let set = |end: u8, sizes| prop::collection::btree_set(0..end, sizes);
    let lock = prop_oneof![(Just(false), set(OWNERS, 0..2)), (Just(true), set(OWNERS, 1..4))];
    let mode =
        prop_oneof![Just(Mode::Exclusive), Just(Mode::SHARED), (1..4_usize).prop_map(|limit| Mode::Shared { limit })];
    let waits = prop::collection::vec((0..OWNERS, mode, set(KEYS, 1..3)), 0..8);
    (prop::collection::vec(lock, usize::from(KEYS)), waits).prop_map(|(locks, waits)| Case {
        locks,
        waits,
        nests: true,
    })
}

impl Case {
    fn graph(&self) -> WaitGraph {
        let value = |(is_shared, holders): &(bool, BTreeSet<u8>)| {
            let (mut hash, limits) = (Hash::new(), EncodingLimits::default());
            hash.insert(b"mode", if *is_shared { b"read" } else { b"lock" }, &limits);
            for holder in holders {
                hash.insert(name(*holder), b"1", &limits);
            }
            Value::Hash(hash)
        };
        let (values, mut graph): (Vec<_>, _) = (self.locks.iter().map(value).collect(), WaitGraph::default());
        for ((owner, mode, keys), order) in self.waits.iter().zip(0..) {
            let (keys, owner) = (keys.iter().map(|key| Name::from([*key])).collect(), Name::from(name(*owner)));
            let claim = Claim { db: 0, keys, owner, mode: *mode, since: Millis(0) };
            graph.add_wait(Wait { claim, client: 1, asked: Millis(0), order: Some(order), is_promised: !self.nests });
        }
        while graph.read_next_lock(|_, key| values.get(usize::from(key[0]))) {}
        graph
    }

    /// Removes one grantable wait after the other. `overtakers` is `None` if the order does not count.
    fn stuck(&self, overtakers: Option<&[Order]>) -> Vec<usize> {
        let mut stuck: Vec<_> = (0..self.waits.len()).collect();
        while let Some(at) = stuck.iter().position(|wait| self.is_grantable(*wait, &stuck, overtakers)) {
            stuck.remove(at);
        }
        stuck
    }

    fn delays(&self, wait: usize, holder: u8) -> bool {
        let owner = self.waits[wait].0;
        owner == holder || self.nests && name(owner).starts_with(name(holder))
    }

    fn is_grantable(&self, wait: usize, stuck: &[usize], overtakers: Option<&[Order]>) -> bool {
        let (owner, mode, keys) = &self.waits[wait];
        keys.iter().all(|key| {
            let (is_shared, holders) = &self.locks[usize::from(*key)];
            let holds = holders.iter().filter(|holder| stuck.iter().any(|it| self.delays(*it, **holder))).count();
            let fits = holds <= if *is_shared { mode.tolerated_holds() } else { 0 };
            let is_first = overtakers.is_none_or(|overtakers| overtakers.contains(&(wait as Order)))
                || stuck.iter().all(|other| *other >= wait || !self.waits[*other].2.contains(key));
            holders.contains(owner) && *is_shared == mode.is_shared() || fits && is_first
        })
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn the_reduction_leaves_the_waits_that_cannot_end(case in case()) {
        let graph = case.graph();
        prop_assert_eq!(Reduction::of(&graph, Rule::All).stuck().collect::<Vec<_>>(), case.stuck(None));
        prop_assert_eq!(Reduction::of(&graph, Rule::InOrder).stuck().collect::<Vec<_>>(), case.stuck(Some(&[])));
    }

    #[test]
    fn a_cycle_is_found_if_and_only_if_a_wait_is_stuck(case in case(), nests: bool) {
        let case = Case { nests, ..case };
        let (graph, stuck) = (case.graph(), case.stuck(None));
        let cycle = if nests { graph.probable_cycles(1).pop() } else { graph.certain_cycle() }.unwrap_or_default();
        prop_assert_eq!(cycle.is_empty(), stuck.is_empty());
        for (edge, next) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
            prop_assert!(stuck.contains(&(edge.wait.order.expect("a place") as usize)));
            prop_assert!(edge.wait.claim.keys.contains(&edge.key));
            prop_assert!(edge.holder == next.owner || nests && next.owner.starts_with(&edge.holder));
            prop_assert!(case.locks[usize::from(edge.key[0])].1.iter().any(|it| name(*it) == &*edge.holder));
        }
        for knot in graph.certain_knots(usize::MAX) {
            let waits = knot.iter().map(|order| case.waits[*order as usize].clone()).collect();
            let alone = Case { waits, ..case.clone() };
            prop_assert!(alone.graph().certain_cycle().is_some(), "a knot needs no other wait");
        }
    }

    #[test]
    fn a_request_overtakes_if_only_the_queues_keep_waits_stuck(case in case()) {
        let (overtakers, in_order) = (case.graph().overtakers(), case.stuck(Some(&[])));
        prop_assert!(overtakers.iter().all(|order| in_order.contains(&(*order as usize))));
        if case.stuck(None).is_empty() && !in_order.is_empty() {
            prop_assert!(case.stuck(Some(&overtakers)).len() < in_order.len());
        }
    }
}
