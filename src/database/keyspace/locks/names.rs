//! Stores what the leader has [learned](crate::lock::recognition::learned) about names, so that a restart and the next
//! leader know the same locks.

use crate::base::limits::LEARNED_NAMES_MAX;
use crate::base::mistake::{Mistake, is_made};
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::{DbHandle, Recorder, State, StringOrigin};
use crate::lock::recognition::learned::LearnedNames;
use crate::lock::recognition::usage::NameFacts;

impl Recorder {
    /// This server begins to run commands on `state`.
    pub(crate) fn recall_names(&mut self, state: &State) {
        self.locks.known.learned = LearnedNames::restore(state.locks.names());
    }
}

impl DbHandle<'_> {
    /// Logs each name whose facts have changed.
    pub(crate) fn store_names(&mut self) {
        for (hash, facts) in self.recorder.locks.known.learned.unstored(self.state.locks.names()) {
            self.store_name(hash, facts);
        }
    }

    fn store_name(&mut self, hash: u64, facts: NameFacts) {
        self.state.locks.store_name(hash, facts);
        if !is_made(Mistake::ForgetNames) {
            self.recorder.add_effect(0, &Effect::Hint(Hint::Name { hash, facts }));
        }
    }

    /// A client stores the same value in a string again, or a script gives it another TTL.
    #[inline(never)]
    pub(super) fn note_renewal(&mut self, handle: u32) {
        let db = &self.state.dbs[self.db];
        if matches!(db.origin(handle), StringOrigin::Nx | StringOrigin::Script) && !self.recorder.is_applying() {
            let is_scripted = self.recorder.caller().is_scripted;
            self.recorder.locks.known.renewed(db.as_lock(self.db, handle), is_scripted);
            self.store_first_renewals();
        }
    }

    /// The first renewal of a name is stored in its own entry, because its holder relies on it in the next outage.
    #[inline]
    pub(super) fn store_first_renewals(&mut self) {
        while let Some((hash, facts)) = self.recorder.locks.known.learned.pop_first_renewed() {
            // Otherwise `store_names` makes room first.
            if self.state.locks.names().len() < LEARNED_NAMES_MAX {
                self.store_name(hash, facts);
            }
        }
    }
}
