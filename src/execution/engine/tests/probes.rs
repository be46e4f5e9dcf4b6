//! Lets the tests of other modules set up situations that no client can cause.

use crate::database::keyspace::{DbHandle, State};
use crate::execution::engine::{Engine, Environment};
use crate::storage::journal::Journal;
use std::sync::Arc;

impl Engine {
    pub(crate) fn keys(&mut self, db: usize) -> DbHandle<'_> {
        self.dataset.db_handle(db)
    }

    pub(crate) fn state_mut(&mut self) -> &mut State {
        &mut self.dataset.state
    }

    pub(crate) fn copy_state(&self) -> State {
        self.dataset.copy_state().expect("valid entries")
    }

    pub(crate) fn journal_mut(&mut self) -> &mut dyn Journal {
        &mut *self.journal
    }

    pub(crate) fn is_recording(&self) -> bool {
        self.dataset.recorder.is_recording()
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.local.pause.is_transferring()
    }

    pub(crate) fn set_environment(&mut self, env: Arc<dyn Environment>) {
        self.local.env = env;
    }

    pub(crate) fn schedule_compaction(&mut self) {
        self.local.persistence.schedule_compaction();
    }

    /// Makes the server behave as a new leader of a cluster that has no other nodes.
    pub(crate) fn lead_cluster(&mut self) {
        self.dataset.step_down();
        self.dataset.promote(1);
    }

    pub(crate) fn forget_all_receipts(&mut self) {
        self.forget_receipts(self.dataset.state.receipts.count());
        self.finish_command();
    }

    /// Deletes one expired key as the timer does, but runs no other timer.
    pub(crate) fn expire_next(&mut self) -> bool {
        self.dataset.read_clock();
        self.expire_one()
    }
}
