//! Writes the places of long waits to the journal, and restores them when this server begins to lead.

use crate::database::dataset::Dataset;
use crate::database::effect::Effect;
use crate::execution::engine::Engine;
use crate::lock::native::claim::Claim;

impl Engine {
    /// Adds the changes of durable places to the next entry. So the end of a place is in the entry of its grant.
    #[cold]
    pub(in crate::execution::engine) fn write_places(&mut self) {
        if self.is_stale() || !self.may_grant_locks() {
            return self.local.waiters.locks_mut().postpone_places();
        }
        let is_enabled = self.journal.records() && self.local.config.is_lock_queue_durable();
        let Dataset { state, recorder, .. } = &mut self.dataset;
        let log = |db, order, claim: Option<&Claim>| {
            recorder.add_effect(db, &Effect::Place(order, claim.cloned().map(Box::new)));
        };
        self.local.waiters.locks_mut().write_places(state.locks.places_mut(), is_enabled, log);
    }

    /// Makes the next entry correct all places that differ from the queues, for example after a change of
    /// `lock-queue-durable`.
    pub(in crate::execution::engine) fn review_places(&mut self) {
        let queues = self.local.waiters.locks_mut();
        queues.postpone_places();
        queues.review_places(self.dataset.state.locks.places());
    }

    /// This server begins to lead, or has rebuilt its State. The owners that hold a session lock or had a place get
    /// time to connect. No effect on a follower.
    pub(in crate::execution::engine) fn await_lock_owners(&mut self) {
        self.dataset.restart_session_locks();
        if !self.dataset.leads() {
            return;
        }
        let (now, kept_ms) = (self.dataset.now, self.local.config.lock_session_timeout_ms);
        let is_enabled = self.local.config.is_lock_queue_durable();
        self.local.waiters.locks_mut().restore(self.dataset.state.locks.places(), is_enabled, now, kept_ms);
        self.local.timer.request_any(self.local.waiters.locks().next_timer());
    }
}
