//! Keeps the messages that promise a term, a vote or entries, until the disk has these.

use crate::base::mistake::{Mistake, is_made};
use crate::storage::replication::work::Outgoing;
use std::collections::VecDeque;

/// The part of the core's [`Work`](crate::storage::replication::work::Work) that must wait for an fsync.
#[derive(Default)]
pub(super) struct Promise {
    /// The number of the newest `Work` in it, for `Core::persisted`.
    pub(super) work: u64,
    pub(super) messages: Vec<Outgoing>,
}

impl Promise {
    fn merge(&mut self, mut later: Self) {
        self.work = later.work;
        self.messages.append(&mut later.messages);
    }
}

/// Each promise waits for a [`Job::Barrier`](crate::storage::replication::jobs::Job::Barrier).
#[derive(Default)]
pub(super) struct Promises {
    /// One for each barrier that the disk has not reached. The newest is that of `last_barrier`.
    waiting: VecDeque<Promise>,
    last_barrier: u64,
    /// The barrier after the last entries that have replaced others. Before it, the disk may still replace an entry
    /// that the core has got back from a later leader, so no entry counts as durable.
    barrier_min: u64,
}

impl Promises {
    /// The number of a new barrier. Later promises wait for it.
    pub(super) fn add_barrier(&mut self, replaces_entries: bool) -> u64 {
        self.waiting.push_back(Promise::default());
        self.last_barrier += 1;
        if replaces_entries {
            self.barrier_min = self.last_barrier;
        }
        self.last_barrier
    }

    /// Keeps `promise` until the last barrier. Returns it if the disk has reached that.
    pub(super) fn add(&mut self, promise: Promise) -> Option<Promise> {
        let Some(last) = self.waiting.back_mut() else { return Some(promise) };
        last.merge(promise);
        None
    }

    /// The disk has reached this barrier. Returns what has waited for it.
    pub(super) fn take(&mut self, barrier: u64) -> Promise {
        assert!(barrier <= self.last_barrier, "the disk reports only barriers that it was given");
        let mut kept = Promise::default();
        if barrier >= self.barrier_min {
            let later = if is_made(Mistake::ConfirmLaterEntries) { 0 } else { self.last_barrier - barrier };
            self.waiting.drain(..self.waiting.len() - later as usize).for_each(|promise| kept.merge(promise));
        }
        kept
    }

    /// Drops all promises, because a received snapshot has replaced the log. The barriers stay, because the disk may
    /// not have the last hard state yet.
    pub(super) fn forget(&mut self) {
        self.waiting.iter_mut().for_each(|promise| *promise = Promise::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_not_durable_before_later_work_has_replaced_its_entries() {
        let mut promises = Promises::default();
        for (work, replaces_entries) in [(10, false), (20, true), (30, false)] {
            promises.add_barrier(replaces_entries);
            assert!(promises.add(Promise { work, messages: Vec::new() }).is_none());
        }
        assert_eq!([1, 2, 3].map(|barrier| promises.take(barrier).work), [0, 20, 30]);
        assert!(promises.add(Promise::default()).is_some());
    }
}
