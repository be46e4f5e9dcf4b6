//! [`Reduction`]: removes from a graph each wait that can end, and finds the cycles in the rest.

use super::{Need, Wait, WaitGraph, WaitNode};
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// Which waits count, and what they wait for. The owners of all other waits release their holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// Those with a place. They wait for holders, and for the places before them.
    InOrder,
    /// Those with a promise. They wait only for holders.
    Promised,
    /// All. They wait only for holders.
    All,
}

impl Rule {
    fn counts(self, wait: &Wait) -> bool {
        match self {
            Self::InOrder => wait.order.is_some(),
            Self::Promised => wait.is_promised,
            Self::All => true,
        }
    }

    /// The owners that release nothing during a wait. An owner promises that only for itself.
    fn delayed(self, node: &WaitNode) -> &[usize] {
        if self == Self::Promised { &node.delayed[..1] } else { &node.delayed }
    }
}

pub(super) struct Reduction<'a> {
    graph: &'a WaitGraph,
    rule: Rule,
    /// For each wait: whether it remains.
    is_stuck: Vec<bool>,
    /// For each wait: the locks that it does not fit, plus the queues in which it is not first.
    obstacles: Vec<usize>,
    /// For each owner: the remaining waits that delay it.
    wait_counts: Vec<usize>,
    /// For each lock: its holders with a wait that remains.
    holder_counts: Vec<usize>,
    /// For each lock: the position in its queue of the first wait that remains. Empty unless the order counts.
    heads: Vec<usize>,
    /// The waits without an obstacle that were not removed yet.
    grantable: Vec<usize>,
}

impl<'a> Reduction<'a> {
    pub(super) fn of(graph: &'a WaitGraph, rule: Rule) -> Self {
        let is_stuck: Vec<_> = graph.waits.iter().map(|node| rule.counts(&node.wait)).collect();
        let mut wait_counts = vec![0; graph.owners.len()];
        for node in graph.waits.iter().filter(|node| rule.counts(&node.wait)) {
            rule.delayed(node).iter().for_each(|owner| wait_counts[*owner] += 1);
        }
        let count_holders = |holders: &[usize]| holders.iter().filter(|holder| wait_counts[**holder] > 0).count();
        let holder_counts = graph.locks.values().map(|lock| count_holders(&lock.holders)).collect();
        let heads = vec![0; if rule == Rule::InOrder { graph.locks.len() } else { 0 }];
        let obstacles = vec![0; graph.waits.len()];
        let mut reduction =
            Self { graph, rule, is_stuck, obstacles, wait_counts, holder_counts, heads, grantable: Vec::new() };
        reduction.run();
        reduction
    }

    fn run(&mut self) {
        let graph = self.graph;
        // The lock, the number of holders at which a wait begins to fit it, and that wait.
        let mut unmet = Vec::new();
        for need in graph.needs.iter().filter(|need| self.is_stuck[need.wait]) {
            let Some(tolerated_holds) = need.tolerated_holds else { continue };
            let is_unmet = self.holder_counts[need.lock] > tolerated_holds;
            unmet.extend(is_unmet.then_some((need.lock, tolerated_holds, need.wait)));
            self.obstacles[need.wait] += usize::from(is_unmet) + usize::from(!self.heads.is_empty());
        }
        unmet.sort_unstable();
        self.grantable = self.stuck().filter(|wait| self.obstacles[*wait] == 0).collect();
        (0..self.heads.len()).for_each(|lock| self.advance_head(lock));
        while let Some(wait) = self.grantable.pop() {
            self.is_stuck[wait] = false;
            let node = &graph.waits[wait];
            for need in node.needs.clone() {
                let lock = graph.needs[need].lock;
                if self.heads.get(lock).is_some_and(|head| graph.locks[lock].needs.get(*head) == Some(&need)) {
                    self.advance_head(lock);
                }
            }
            let delayed = self.rule.delayed(node);
            delayed.iter().for_each(|owner| self.wait_counts[*owner] -= 1);
            let freed: SmallVec<_, 2> = delayed.iter().filter(|owner| self.wait_counts[**owner] == 0).collect();
            for &lock in freed.into_iter().flat_map(|owner| &graph.owners[*owner].holds) {
                self.holder_counts[lock] -= 1;
                let state = (lock, self.holder_counts[lock]);
                let later = &unmet[unmet.partition_point(|(lock, holds, _)| (*lock, *holds) < state)..];
                for (.., wait) in later.iter().take_while(|(lock, holds, _)| (*lock, *holds) == state) {
                    self.remove_obstacle(*wait);
                }
            }
        }
    }

    /// Moves the head of a queue to the first wait that remains.
    fn advance_head(&mut self, lock: usize) {
        let graph = self.graph;
        for need in graph.locks[lock].needs[self.heads[lock]..].iter().map(|need| &graph.needs[*need]) {
            if self.is_stuck[need.wait] {
                if need.tolerated_holds.is_some() {
                    self.remove_obstacle(need.wait);
                }
                return;
            }
            self.heads[lock] += 1;
        }
    }

    fn remove_obstacle(&mut self, wait: usize) {
        self.obstacles[wait] -= 1;
        if self.obstacles[wait] == 0 {
            self.grantable.push(wait);
        }
    }

    /// The waits that remain, in the order in which they were added.
    pub(super) fn stuck(&self) -> impl Iterator<Item = usize> {
        (0..self.is_stuck.len()).filter(|wait| self.is_stuck[*wait])
    }

    /// Whether the need belongs to a stuck wait, and stuck holders keep the lock from it.
    pub(super) fn is_unmet(&self, need: &Need) -> bool {
        self.is_stuck[need.wait] && need.tolerated_holds.is_some_and(|holds| self.holder_counts[need.lock] > holds)
    }

    fn unmet_needs(&self, wait: usize) -> impl Iterator<Item = usize> {
        self.graph.waits[wait].needs.clone().filter(|need| self.is_unmet(&self.graph.needs[*need]))
    }

    /// The stuck waits that delay the holders of a lock.
    fn waits_of_holders(&self, lock: usize) -> impl Iterator<Item = usize> {
        self.graph.locks[lock].holders.iter().flat_map(move |holder| {
            let delays = move |wait: &usize| self.rule.delayed(&self.graph.waits[*wait]).contains(holder);
            self.graph.owners[*holder].waits.iter().copied().filter(|wait| self.is_stuck[*wait]).filter(delays)
        })
    }

    /// Cycles of needs, each of which waits for the owner of the next. They have no wait in common, and there is one
    /// if any wait is stuck. Not for [`Rule::InOrder`].
    pub(super) fn cycles(&self) -> Vec<Vec<usize>> {
        // Each stuck wait has an unmet need, and so a next wait. Each path ends in a cycle, or in an earlier path.
        let mut next_of_lock = vec![None; self.graph.locks.len()];
        let (mut is_visited, mut cycles, mut path) = (vec![false; self.is_stuck.len()], Vec::new(), Vec::new());
        for mut wait in self.stuck() {
            while !std::mem::replace(&mut is_visited[wait], true) {
                let need = self.unmet_needs(wait).next().expect("a stuck wait does not fit a lock");
                let lock = self.graph.needs[need].lock;
                path.push(need);
                wait = *next_of_lock[lock]
                    .get_or_insert_with(|| self.waits_of_holders(lock).next().expect("the lock has a stuck holder"));
            }
            if let Some(start) = path.iter().position(|need| self.graph.needs[*need].wait == wait) {
                cycles.push(path[start..].to_vec());
            }
            path.clear();
        }
        cycles
    }

    /// A stuck wait and all for which it waits, also indirectly, in the order in which they were added. Adds the work
    /// to `steps`.
    pub(super) fn awaited_by(&self, wait: usize, steps: &mut usize) -> BTreeSet<usize> {
        let (mut waits, mut locks, mut unvisited) = (BTreeSet::from([wait]), BTreeSet::new(), vec![wait]);
        while let Some(wait) = unvisited.pop() {
            let awaited = self.unmet_needs(wait).map(|need| self.graph.needs[need].lock);
            for lock in awaited.filter(|lock| locks.insert(*lock)) {
                *steps += self.graph.locks[lock].holders.len();
                unvisited.extend(self.waits_of_holders(lock).filter(|wait| waits.insert(*wait)));
            }
        }
        waits
    }
}
