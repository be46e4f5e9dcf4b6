//! Stores what the leader has [learned](crate::lock::recognition::learned) about names and about single keys, so that a
//! restart and the next leader know the same locks.
//!
//! A renewal that names the key and its value marks that key as a lock, whatever its name and its origin. If the key
//! was also taken like a lock, the renewal counts for the other keys of its name.

use crate::base::limits::{EVENTS_PER_COMMAND_MAX, LEARNED_NAMES_MAX};
use crate::base::mistake::{Mistake, is_made};
use crate::data_types::value::{IntBuffer, Value};
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::{DbHandle, Recorder, State};
use crate::lock::recognition::judge::is_short_string;
use crate::lock::recognition::learned::LearnedNames;
use crate::lock::recognition::usage::NameFacts;
use crate::lock::recognition::values::may_identify_holder;
use crate::lock::{HoldId, is_auxiliary_string, names_lock};
use crate::protocol::request::Argv;
use ahash::AHashSet;
use xxhash_rust::xxh3::xxh3_64;

/// A string that the running script has renewed, with the hashes of its key and its value.
pub(in crate::database::keyspace) struct ScriptedRenewal(HoldId, [u64; 2]);

impl State {
    /// The database and the key of each string with the mark of a renewal.
    pub(crate) fn renewed_keys(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let dbs = self.dbs.iter().enumerate();
        dbs.flat_map(|(index, db)| db.locks.renewed.iter().map(move |handle| (index, db.items[handle].key.as_bytes())))
    }

    /// Applies [`Hint::Renewed`].
    pub(crate) fn mark_renewed(&mut self, db: usize, key: &[u8]) {
        if let Some(handle) = self.handle_of(db, key) {
            self.dbs[db].locks.renewed.insert(handle);
        }
    }

    /// The hashes of the key and the value of a string whose value may identify its holder.
    fn hashes_of_hold(&self, hold: HoldId) -> Option<[u64; 2]> {
        let item = self.dbs[hold.db()].items.get(hold.item()).filter(|item| is_short_string(&item.value))?;
        let (Value::String(owner), mut buffer) = (&item.value, IntBuffer::new()) else { return None };
        let owner = owner.bytes(&mut buffer);
        may_identify_holder(owner).then(|| [item.key.as_bytes(), owner].map(xxh3_64))
    }
}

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

    /// A command with a condition is about to store `value` in `key`, which is a renewal if that has it already.
    pub(crate) fn note_conditional_write(&mut self, key: &[u8], value: &[u8]) {
        let Some(handle) = self.state.handle_of(self.db, key) else { return };
        if matches!(&self.state.dbs[self.db].items[handle].value, Value::String(held) if held.scalar() == *value) {
            self.note_renewal(handle);
        }
    }

    /// A client stores the same value in a string again, or a script gives it another TTL.
    #[inline(never)]
    pub(super) fn note_renewal(&mut self, handle: u32) {
        let (db, hold) = (&self.state.dbs[self.db], HoldId::new(self.db, handle));
        let key = db.items[handle].key.as_bytes();

        // A key that was taken and named like a lock gets time in any case, so its renewal costs no effect.
        let is_known = db.locks.renewed.contains(handle) || db.origin(handle).is_acquisition() && names_lock(key);
        if is_known || self.recorder.is_applying() || self.recorder.locks.known.names.excludes(key) {
            return;
        }
        let Some(hashes) = self.state.hashes_of_hold(hold).filter(|_| !is_auxiliary_string(key)) else { return };

        // Only at the end of a script is it known whether the script was told the value.
        if !self.recorder.caller().is_scripted {
            self.store_renewal(hold);
        } else if self.recorder.locks.renewals.len() < EVENTS_PER_COMMAND_MAX {
            self.recorder.locks.renewals.push(ScriptedRenewal(hold, hashes));
        }
    }

    /// A script with these keys and arguments has ended.
    #[cold]
    pub(super) fn judge_renewals(&mut self, keys: Argv<'_>, args: Argv<'_>) {
        let named: AHashSet<u64> = keys.iter().chain(args).map(|arg| xxh3_64(arg)).collect();
        for ScriptedRenewal(hold, hashes) in std::mem::take(&mut self.recorder.locks.renewals) {
            // The script may have changed or deleted the key since.
            if hashes.iter().all(|hash| named.contains(hash)) && self.state.hashes_of_hold(hold) == Some(hashes) {
                self.store_renewal(hold);
            }
        }
    }

    /// The mark is in the entry of the renewal, because the holder relies on it in the next outage.
    fn store_renewal(&mut self, hold: HoldId) {
        let db = &mut self.state.dbs[hold.db()];
        db.locks.renewed.insert(hold.item());
        let key = db.items[hold.item()].key.as_bytes();
        if !is_made(Mistake::ForgetRenewal) {
            self.recorder.add_effect(hold.db(), &Effect::Hint(Hint::Renewed(key)));
        }

        // If the table of names is full, `store_names` makes room first.
        let learned = &mut self.recorder.locks.known.learned;
        if db.origin(hold.item()).is_acquisition()
            && let Some((hash, facts)) = learned.count_renewal(key)
            && self.state.locks.names().len() < LEARNED_NAMES_MAX
        {
            self.store_name(hash, facts);
        }
    }
}
