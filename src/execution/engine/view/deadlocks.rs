//! Records what the [search for deadlocks](crate::lock::native::deadlock) has found.

use super::{LockView, ViewMut};
use crate::lock::native::deadlock::{Cycle, Edge, Wait};
use crate::lock::view::deadlocks::Deadlock;

impl ViewMut<'_> {
    /// A search has ended. These cycles are probably deadlocks; those of earlier searches have ended.
    pub(in crate::execution::engine) fn deadlocks_found(&mut self, cycles: &[Cycle]) {
        // The search took some time, in which an owner may have got its lock.
        let still_waits = |Edge { wait: Wait { claim, order, .. }, key, .. }: &Edge| match order {
            Some(order) => self.queues.place(*order).is_some(),
            None => self.observation.attempts.get(claim.db, key, &claim.owner).is_some(),
        };

        let lasting = cycles.iter().filter(|cycle| cycle.iter().all(still_waits));
        let found = lasting.map(|cycle| (cycle, self.read().deadlock_of(cycle))).collect();
        self.own.deadlocks.update(found, &self.known.names);
    }

    /// The first wait of the cycle has got the error DEADLOCK.
    pub(in crate::execution::engine) fn deadlock_refused(&mut self, cycle: &Cycle) {
        let found = self.read().deadlock_of(cycle);
        self.own.deadlocks.add_refused(cycle, found, &self.known.names);
    }
}

impl LockView<'_> {
    fn deadlock_of(self, cycle: &Cycle) -> Deadlock {
        Deadlock::new(cycle, self.now, |id| self.label(id))
    }
}
