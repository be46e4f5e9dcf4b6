//! [`Accounts`]: what the quota has admitted during a shortage, and who pays for it: the reserve for locks, or the
//! script that has added it.
//!
//! While a request runs, a [`Run`] notes the keys that it writes. Only its end shows what it was: a worker has taken
//! something off a queue, and a lock has got its deadline.

use crate::base::limits::TOKEN_BYTES_MAX;
use crate::data_types::value::Value;
use crate::database::command::CommandError;
use crate::database::keyspace::State;
use crate::database::quota::{Allowance, Ledger, RunIds};
use crate::lock::Certainty;
use indexmap::IndexMap;

/// An estimate of the memory for an item and for its charge, without the bytes of the key.
pub(super) const KEY_OVERHEAD_BYTES: usize = 128;
/// The charges that are reviewed for each new one. With more than one, those of deleted keys cannot pile up.
const REVIEWS_PER_CHARGE: usize = 3;
/// The charges that are reviewed before a refusal.
const REVIEWS_PER_REFUSAL: usize = 64;

/// What a request has done to one key.
#[derive(Debug, Default)]
pub(super) struct WrittenKey {
    elements_before: usize,
    added_bytes: usize,
    certainty: Certainty,
    /// Whether the key counts as a lock even without a deadline, as after SETNX.
    may_be_persistent: bool,
}

impl WrittenKey {
    /// Notes a write that adds data.
    pub(super) fn add(&mut self, bytes: usize, certainty: Certainty, may_be_persistent: bool) {
        self.added_bytes += bytes;
        self.certainty = self.certainty.max(certainty);
        self.may_be_persistent |= may_be_persistent;
    }
}

/// A command, script or transaction that runs near a limit.
#[derive(Debug, Default)]
pub(super) struct Run {
    /// A hash of the scripts of a transaction; `None` for other requests.
    pub(super) transaction: Option<u64>,
    /// Whether it began during a shortage, so that it pays for what it adds.
    pub(super) is_charged: bool,
    /// Set by the first write.
    pub(super) ids: Option<RunIds>,
    /// Why the quota has refused one of its writes.
    pub(super) refusal: Option<CommandError>,
    /// The used memory when it first wrote at the level `critical` or above.
    pub(super) start_bytes: Option<u64>,
    pub(super) allowance: Allowance,
    written: IndexMap<(usize, Box<[u8]>), WrittenKey, ahash::RandomState>,
}

impl Run {
    /// Must be called before each write of `key`.
    pub(super) fn write(&mut self, state: &State, db: usize, key: &[u8]) -> &mut WrittenKey {
        let first_write = || WrittenKey { elements_before: count_elements(state, db, key), ..WrittenKey::default() };
        self.written.entry((db, key.into())).or_insert_with(first_write)
    }

    /// Whether it has taken data from a key to which it has added none, as a worker or a release does. Such runs end
    /// when there is nothing left to take.
    pub(super) fn has_consumed(&self, state: &State) -> bool {
        let mut only_taken_from = self.written.iter().filter(|(_, written)| written.added_bytes == 0);
        only_taken_from.any(|((db, key), written)| count_elements(state, *db, key) < written.elements_before)
    }
}

/// The elements of a key; 0 if it is missing. A string counts as one for each few bytes, because APPEND adds none.
fn count_elements(state: &State, db: usize, key: &[u8]) -> usize {
    match state.value(db, key) {
        None => 0,
        Some(Value::String(string)) => 1 + string.len() / KEY_OVERHEAD_BYTES,
        // A consumer finishes an entry with XACK, and may leave it in the stream.
        Some(value @ Value::Stream(stream)) => {
            1 + value.len() + stream.groups().map(|(_, group)| group.pending().len()).sum::<usize>()
        }
        Some(collection) => collection.len(),
    }
}

/// The charges of the present shortage.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    certain_locks: Ledger,
    possible_locks: Ledger,
    pub(super) scripts: Ledger,
}

impl Accounts {
    /// Whether a reserve of `reserve_bytes` can take a lock of `bytes`. Keys that are only possibly locks get half of
    /// the reserve, so that throttles cannot stop the certain ones.
    pub(super) fn has_room(&mut self, state: &State, certainty: Certainty, bytes: usize, reserve_bytes: usize) -> bool {
        let fits = |accounts: &Self| {
            let possible_bytes = accounts.possible_locks.bytes() + bytes;
            let fits_reserve = accounts.certain_locks.bytes() + possible_bytes <= reserve_bytes;
            fits_reserve && (certainty == Certainty::Certain || possible_bytes <= reserve_bytes / 2)
        };
        if certainty == Certainty::NoLock {
            return false;
        }
        if !fits(self) {
            self.review(state, REVIEWS_PER_REFUSAL);
        }
        fits(self)
    }

    /// See [`Ledger::is_growing`].
    pub(super) fn is_growing(&mut self, state: &State, runs: RunIds, budget_bytes: usize) -> bool {
        if self.scripts.is_growing(runs, budget_bytes) {
            self.review(state, REVIEWS_PER_REFUSAL);
        }
        self.scripts.is_growing(runs, budget_bytes)
    }

    /// Gives back the charges of keys that have been deleted, among the next `count` of each ledger.
    pub(super) fn review(&mut self, state: &State, count: usize) {
        for ledger in [&mut self.certain_locks, &mut self.possible_locks, &mut self.scripts] {
            ledger.review(count, |db, key| count_elements(state, db, key));
        }
    }

    /// Charges what a run has added. A lock that does not fit into the reserve is charged to its script, whose first
    /// write may be one that the reserve never refuses.
    pub(super) fn settle(&mut self, state: &State, run: Run, reserve_bytes: usize) {
        for ((db, key), written) in run.written.into_iter().filter(|(_, written)| written.added_bytes > 0) {
            let Some(value) = state.value(db, &key) else { continue };
            // The request of COPY or SETRANGE says nothing about the size of the key that it creates.
            let created_bytes = if written.elements_before == 0 { value.memory_usage() } else { 0 };
            let bytes = KEY_OVERHEAD_BYTES + key.len() + written.added_bytes.max(created_bytes);

            let is_token = matches!(value, Value::String(owner) if owner.len() <= TOKEN_BYTES_MAX);
            let is_lock =
                state.deadline_of(db, &key).is_some() || written.may_be_persistent && (is_token || run.ids.is_none());
            let certainty = if is_lock { written.certainty } else { Certainty::NoLock };
            let (ledger, runs) = match run.ids {
                Some(runs) if !self.has_room(state, certainty, bytes, reserve_bytes) => (&mut self.scripts, runs),
                _ if certainty == Certainty::Certain => (&mut self.certain_locks, RunIds::default()),
                _ if certainty == Certainty::Possible => (&mut self.possible_locks, RunIds::default()),
                _ => continue,
            };
            ledger.review(REVIEWS_PER_CHARGE, |db, key| count_elements(state, db, key));
            ledger.charge(runs, db, key, bytes);
        }
    }
}
