//! Finds the waits that can never end.
//!
//! The search assumes the best: each owner that does not wait releases its holds, and each request that can then be
//! granted ends the wait of its owner. `reduction.rs` repeats that until nothing changes. The waits that remain are
//! *stuck*. Unlike a search for cycles, this is right for semaphores, where one free permit is enough. It has three
//! uses:
//!
//! 1. [`WaitGraph::overtakers`] also obeys the order of the queues. A holds x, `MLOCK x y` waits, and A asks for y:
//!    only the queue of y keeps both waiting, so A goes first. Owners that lock in one order of keys never hang.
//! 2. [`WaitGraph::certain_knots`] looks only at requests with NODEADLOCK. Their owners release nothing, so the server
//!    refuses one of them.
//! 3. [`WaitGraph::probable_cycles`] looks at all waits, also those of other libraries. The server only reports these,
//!    because an owner may have given up, or may release a lock in another thread.
//!
//! In 1 and 3, the wait of a [nested owner](super::nesting) also delays the owners that enclose it.
//!
//! A graph is filled in steps while commands run, so it may show a state that never existed. Overtaking and reporting
//! are harmless then. Before a refusal, the caller builds the graph of the knot again, at once.

mod reduction;
#[cfg(test)]
mod tests;

use super::claim::{Claim, Order};
use super::nesting::enclosing_owners;
use crate::base::limits::DEADLOCK_WAITS_SHOWN_MAX;
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::Name;
use crate::lock::exclusive_owner;
use crate::lock::format::Format;
use crate::lock::format::native::owners;
use crate::lock::format::readers::as_shared;
use crate::lock::format::redisson::WRITER_SUFFIX;
use crate::lock::quoted;
use crate::protocol::request::ClientId;
use indexmap::IndexMap;
use reduction::{Reduction, Rule};
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::Arc;

/// A request that waits.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    pub(crate) claim: Claim,
    pub(crate) client: ClientId,
    /// The latest time at which the owner is known to have wanted the locks.
    pub(crate) asked: Millis,
    /// `None` if the owner has no place, and tries again and again.
    pub(crate) order: Option<Order>,
    /// Whether the owner has promised to release nothing.
    pub(crate) is_promised: bool,
}

/// One step of a cycle: a wait, one of its keys, and a holder of that key, which the next step delays.
#[derive(Debug, Clone)]
pub(crate) struct Edge {
    pub(crate) wait: Wait,
    pub(crate) key: Name,
    pub(crate) owner: Name,
    pub(crate) holder: Name,
}

/// Waits, each of which waits for the owner of the next one. It begins with the wait that began first.
pub(crate) type Cycle = Vec<Edge>;

/// A cycle as one line of text, with each key as `show` returns it. It leaves out a wait whose key gets `None`.
pub(crate) fn describe(cycle: &Cycle, show: impl Fn(&[u8]) -> Option<Vec<u8>>) -> String {
    let describe = |Edge { key, owner, holder, .. }: &Edge| match show(key) {
        Some(key) => format!("{} waits for {}, which {} holds", quoted(owner), quoted(&key), quoted(holder)),
        None => "that owner waits for a key that you may not read".to_owned(),
    };
    let mut waits: Vec<_> = cycle.iter().take(DEADLOCK_WAITS_SHOWN_MAX).map(describe).collect();
    if cycle.len() > waits.len() {
        waits.push(format!("{} more waits follow", cycle.len() - waits.len()));
    }
    waits.join("; ")
}

/// The waits, and the holds of their owners. Waits, needs, owners and locks refer to each other by index.
#[derive(Default)]
pub(crate) struct WaitGraph {
    waits: Vec<WaitNode>,
    needs: Vec<Need>,
    owners: IndexMap<Name, Owner, ahash::RandomState>,
    locks: IndexMap<(usize, Name), Lock, ahash::RandomState>,
    /// The number of locks whose holders were read.
    read_locks: usize,
    has_holds: bool,
    steps: usize,
}

struct WaitNode {
    wait: Wait,
    /// The owners that it delays: its own, then the enclosing ones.
    delayed: SmallVec<usize, 2>,
    needs: Range<usize>,
}

impl WaitNode {
    fn owner(&self) -> usize {
        self.delayed[0]
    }
}

/// One key of one wait.
struct Need {
    wait: usize,
    lock: usize,
    /// The number of holders beside which the wait can take the lock; `None` if its owner holds the lock already.
    tolerated_holds: Option<usize>,
}

#[derive(Default)]
struct Owner {
    /// Also those of nested owners.
    waits: SmallVec<usize, 2>,
    holds: SmallVec<usize, 2>,
}

#[derive(Default)]
struct Lock {
    /// In the order of the queue.
    needs: SmallVec<usize, 2>,
    /// Only those that wait. The others release the lock.
    holders: SmallVec<usize, 2>,
}

/// Building: first all waits, then the holders.
impl WaitGraph {
    /// Adds a wait. Those with a place must come in the order of their places.
    pub(crate) fn add_wait(&mut self, wait: Wait) {
        debug_assert_eq!(self.read_locks, 0, "the holders are read last");
        let (index, first_need, Claim { db, keys, owner, mode, .. }) =
            (self.waits.len(), self.needs.len(), &wait.claim);
        let name = match owner.strip_suffix(WRITER_SUFFIX).filter(|_| wait.order.is_none()) {
            Some(thread) => thread.into(),
            None => Arc::clone(owner),
        };
        let mut delayed = SmallVec::new();
        for name in std::iter::once(name).chain(enclosing_owners(owner).map(Name::from)) {
            let entry = self.owners.entry(name);
            delayed.push(entry.index());
            entry.or_default().waits.push(index);
        }
        for key in keys {
            let entry = self.locks.entry((*db, Arc::clone(key)));
            let need = Need { wait: index, lock: entry.index(), tolerated_holds: Some(mode.tolerated_holds()) };
            entry.or_default().needs.push(self.needs.len());
            self.needs.push(need);
        }
        self.steps += keys.len() + delayed.len() - 1;
        self.waits.push(WaitNode { wait, delayed, needs: first_need..self.needs.len() });
    }

    /// Reads the holders of the next lock. Returns false if none is left. `value_of` returns the value of a key.
    pub(crate) fn read_next_lock<'a>(&mut self, value_of: impl FnOnce(usize, &[u8]) -> Option<&'a Value>) -> bool {
        let index = self.read_locks;
        let Some(((db, key), _)) = self.locks.get_index(index) else { return false };
        self.read_locks += 1;
        self.steps += 1;
        let Some(value) = value_of(*db, key) else { return true };
        let format = Format::if_hash(value);
        let is_shared = as_shared(value).is_some();
        match value {
            Value::String(owner) => self.add_hold(index, owner.scalar().bytes(&mut IntBuffer::new())),
            Value::Hash(hash) if format.is_some() => {
                let suffix = format.and_then(|format| format.owner_suffix);
                self.steps += hash.len();
                for (owner, _) in owners(hash) {
                    let thread = suffix.and_then(|suffix| owner.strip_suffix(suffix));
                    self.add_hold(index, thread.unwrap_or(owner));
                }
            }
            _ => {}
        }
        let Lock { needs, holders } = &mut self.locks[index];
        // A writer of Redisson can hold the read lock, too.
        holders.sort_unstable();
        holders.dedup();
        holders.iter().for_each(|holder| self.owners[*holder].holds.push(index));
        for need in needs.iter().filter(|_| !holders.is_empty()) {
            let need = &mut self.needs[*need];
            let node @ WaitNode { wait, .. } = &self.waits[need.wait];
            let has_mode = if wait.claim.mode.is_shared() { is_shared } else { exclusive_owner(value).is_some() };
            if wait.order.is_some() && has_mode && holders.binary_search(&node.owner()).is_ok() {
                need.tolerated_holds = None;
            } else if !is_shared {
                need.tolerated_holds = Some(0);
            }
        }
        true
    }

    fn add_hold(&mut self, lock: usize, owner: &[u8]) {
        if let Some(owner) = self.owners.get_index_of(owner) {
            self.locks[lock].holders.push(owner);
            self.has_holds = true;
        }
    }

    /// A measure of the work so far: the keys and enclosing owners of all waits, the locks, and their holders.
    pub(crate) fn steps(&self) -> usize {
        self.steps
    }

    /// Whether an owner that waits holds an awaited lock. If not, nothing is stuck.
    pub(crate) fn has_holds(&self) -> bool {
        self.has_holds
    }
}

/// Findings. Each takes O(n log n) for n steps.
impl WaitGraph {
    /// The places that are stuck only because of their position, and whose owners keep others waiting. Oldest first.
    ///
    /// If the queues alone keep waits stuck, there is such a place. The oldest stuck wait is first in all of its
    /// queues, so it waits for a holder that is stuck. If each such holder waited for another one, the waits would be
    /// stuck in any order.
    pub(crate) fn overtakers(&self) -> Vec<Order> {
        let reduction = Reduction::of(self, Rule::InOrder);
        let is_awaited: Vec<_> = self
            .locks
            .values()
            .map(|lock| lock.needs.iter().any(|need| reduction.is_unmet(&self.needs[*need])))
            .collect();
        let overtakes = |node: &&WaitNode| {
            !self.needs[node.needs.clone()].iter().any(|need| reduction.is_unmet(need))
                && node.delayed.iter().flat_map(|owner| &self.owners[*owner].holds).any(|lock| is_awaited[*lock])
        };
        reduction.stuck().map(|wait| &self.waits[wait]).filter(overtakes).filter_map(|node| node.wait.order).collect()
    }

    /// For each cycle of promised waits, the places that prove it: those on the cycle, and all for which these wait.
    /// Stops after `steps_max`.
    pub(crate) fn certain_knots(&self, steps_max: usize) -> Vec<Vec<Order>> {
        let reduction = Reduction::of(self, Rule::Promised);
        let (mut knots, mut steps) = (Vec::new(), 0);
        for cycle in reduction.cycles() {
            let waits = reduction.awaited_by(self.needs[cycle[0]].wait, &mut steps);
            knots.push(waits.into_iter().filter_map(|wait| self.waits[wait].wait.order).collect());
            if steps > steps_max {
                break;
            }
        }
        knots
    }

    /// A cycle of promised waits.
    pub(crate) fn certain_cycle(&self) -> Option<Cycle> {
        Reduction::of(self, Rule::Promised).cycles().first().map(|needs| self.edges(needs))
    }

    /// At most `count` cycles that are not certain: they depend on a wait without a promise.
    pub(crate) fn probable_cycles(&self, count: usize) -> Vec<Cycle> {
        let certain = Reduction::of(self, Rule::Promised);
        let is_probable = |needs: &Vec<usize>| !needs.iter().all(|need| certain.is_unmet(&self.needs[*need]));
        let cycles = Reduction::of(self, Rule::All).cycles().into_iter();
        cycles.filter(is_probable).take(count).map(|needs| self.edges(&needs)).collect()
    }

    fn wait_of(&self, need: usize) -> &WaitNode {
        &self.waits[self.needs[need].wait]
    }

    fn edges(&self, needs: &[usize]) -> Cycle {
        let name_of = |owner| Arc::clone(self.owners.get_index(owner).expect("an index").0);
        let edge = |(need, next): (&usize, &usize)| {
            let ((_, key), lock) = self.locks.get_index(self.needs[*need].lock).expect("an index");
            let holder = self.wait_of(*next).delayed.iter().find(|owner| lock.holders.binary_search(owner).is_ok());
            let (node, holder) = (self.wait_of(*need), name_of(*holder.expect("the next wait delays a holder")));
            Edge { wait: node.wait.clone(), key: Arc::clone(key), owner: name_of(node.owner()), holder }
        };
        let mut cycle: Cycle = needs.iter().zip(needs.iter().cycle().skip(1)).map(edge).collect();
        let oldest = (0..cycle.len()).min_by_key(|at| (cycle[*at].wait.claim.since, &cycle[*at].owner));
        cycle.rotate_left(oldest.unwrap_or(0));
        cycle
    }
}
