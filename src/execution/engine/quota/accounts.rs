//! [`Accounts`]: what the quota has admitted during a shortage, and who pays for it: the reserve for locks, or the
//! script that has added it.
//!
//! While a request runs, a [`Run`] notes the sizes of the keys that it writes. Only its end shows what it was: a worker
//! has taken something off a queue, and a lock has got its deadline.

use crate::base::limits::{SCRIPT_GROWTH_BYTES, TOKEN_BYTES_MAX};
use crate::data_types::value::Value;
use crate::database::command::CommandError;
use crate::database::keyspace::State;
use crate::database::quota::{Allowance, Ledger, RunIds};
use crate::lock::Verdict;
use indexmap::IndexMap;

/// An estimate of the memory for an item and for its charge, without their two copies of the key.
pub(super) const KEY_OVERHEAD_BYTES: usize = 256;

/// Measures keys.
#[derive(Clone, Copy)]
pub(super) struct Sizes<'a> {
    pub(super) state: &'a State,
    /// A deadline takes no memory, but a snapshot repeats the key for it.
    pub(super) is_disk_short: bool,
}

impl Sizes<'_> {
    /// The size of a key; 0 if it is missing.
    fn bytes(self, db: usize, key: &[u8]) -> usize {
        let copies = 2 + usize::from(self.is_disk_short && self.state.deadline_of(db, key).is_some());
        self.state.value(db, key).map_or(0, |value| KEY_OVERHEAD_BYTES + copies * key.len() + value.data_bytes())
    }

    /// The elements of a collection; 0 for a string or a missing key.
    fn elements(self, db: usize, key: &[u8]) -> usize {
        match self.state.value(db, key) {
            None | Some(Value::String(_)) => 0,
            // A consumer finishes an entry with XACK, and may leave it in the stream.
            Some(value @ Value::Stream(stream)) => {
                1 + value.len() + stream.groups().map(|(_, group)| group.pending().len()).sum::<usize>()
            }
            Some(collection) => collection.len(),
        }
    }
}

/// A key before a request has written it, and whether these writes take a lock.
#[derive(Debug)]
struct WrittenKey {
    bytes: usize,
    elements: usize,
    verdict: Verdict,
    /// Whether the key counts as a lock even without a deadline, as after SETNX.
    may_be_persistent: bool,
}

/// A command, script or transaction that runs near a limit.
#[derive(Debug, Default)]
pub(super) struct Run {
    /// A hash of the requests of a transaction that can add data; `None` for other requests.
    pub(super) transaction: Option<u64>,
    /// Whether it began during a shortage, so that it pays for what it adds.
    pub(super) is_charged: bool,
    /// Whether it is a transaction that adds data within its margin.
    pub(super) overdraws: bool,
    /// Set by EXEC, or by the first write of a script.
    pub(super) ids: Option<RunIds>,
    /// Why the quota has refused one of its writes.
    pub(super) refusal: Option<CommandError>,
    /// The used memory when it first wrote at the level `critical` or above.
    pub(super) start_bytes: Option<u64>,
    /// The part of its journal entry that is known to add no data.
    pub(super) moved_bytes: usize,
    pub(super) allowance: Allowance,
    written: IndexMap<(usize, Box<[u8]>), WrittenKey, ahash::RandomState>,
}

impl Run {
    /// Must be called before each write of `key`. `is_first` says that it is the first write of the run.
    pub(super) fn write(&mut self, sizes: Sizes<'_>, db: usize, key: &[u8], verdict: Verdict, is_first: bool) {
        let written = self.written.entry((db, key.into())).or_insert_with(|| {
            let (bytes, elements) = (sizes.bytes(db, key), sizes.elements(db, key));
            WrittenKey { bytes, elements, verdict, may_be_persistent: is_first }
        });
        written.verdict = written.verdict.max(verdict);
    }

    /// What it has added so far, minus what it has removed.
    pub(super) fn grown_bytes(&self, sizes: Sizes<'_>) -> usize {
        let bytes: usize = self.written.keys().map(|(db, key)| sizes.bytes(*db, key)).sum();
        bytes.saturating_sub(self.written.values().map(|before| before.bytes).sum())
    }

    /// Whether it has taken an element from a collection, as a worker does, or has deleted a string and added little,
    /// as a release does. Such runs end when there is nothing left to take.
    pub(super) fn has_consumed(&self, sizes: Sizes<'_>) -> bool {
        let adds_little = self.grown_bytes(sizes) <= TOKEN_BYTES_MAX;
        self.written.iter().any(|((db, key), before)| {
            sizes.elements(*db, key) < before.elements || adds_little && before.bytes > 0 && sizes.bytes(*db, key) == 0
        })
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
    /// The memory above `maxmemory` that locks and scripts were given.
    pub(super) fn admitted_bytes(&self) -> usize {
        self.certain_locks.bytes + self.possible_locks.bytes + self.scripts.bytes.min(SCRIPT_GROWTH_BYTES)
    }

    /// Whether a reserve of `reserve_bytes` can take a lock of `bytes`. Keys that are only possibly locks get half of
    /// the reserve, so that throttles cannot stop the certain ones.
    pub(super) fn has_room(&self, verdict: Verdict, bytes: usize, reserve_bytes: usize) -> bool {
        let possible_bytes = self.possible_locks.bytes + bytes;
        let fits_half = verdict.may_use_reserve() && possible_bytes <= reserve_bytes / 2;
        self.certain_locks.bytes + possible_bytes <= reserve_bytes && (verdict.is_certain() || fits_half)
    }

    /// Gives back what keys have lost, among the next `count` of each ledger.
    pub(super) fn review(&mut self, sizes: Sizes<'_>, count: usize) {
        for ledger in [&mut self.certain_locks, &mut self.possible_locks, &mut self.scripts] {
            ledger.review(count, |db, key| sizes.bytes(db, key));
        }
    }

    /// Charges what a run has added, unless it `is_exempt`, and gives back what it has removed. A lock that does not
    /// fit into the reserve is charged to its script, whose first write may be one that the reserve never refuses.
    pub(super) fn settle(&mut self, sizes: Sizes<'_>, run: &Run, reserve_bytes: usize, is_exempt: bool) {
        let changes = run.written.iter().map(|((db, key), before)| (*db, key, before, sizes.bytes(*db, key)));

        for (db, key, before, bytes) in
            changes.clone().filter(|(.., before, bytes)| *bytes > before.bytes && !is_exempt)
        {
            let is_token = matches!(sizes.state.value(db, key), Some(Value::String(it)) if it.len() <= TOKEN_BYTES_MAX);
            let may_be_persistent = before.may_be_persistent && (is_token || run.ids.is_none());
            let is_lock = may_be_persistent || sizes.state.deadline_of(db, key).is_some();
            let verdict = if is_lock { before.verdict } else { Verdict::Data };
            let mut base_bytes = before.bytes;
            let (ledger, runs) = match run.ids {
                Some(runs) if !self.has_room(verdict, bytes - before.bytes, reserve_bytes) => {
                    // The jobs that overdraw leave their queue last, so that each earlier one frees room.
                    base_bytes = if run.overdraws { 0 } else { base_bytes };
                    (&mut self.scripts, runs)
                }
                _ if verdict.is_certain() => (&mut self.certain_locks, RunIds::default()),
                _ if verdict.may_use_reserve() => (&mut self.possible_locks, RunIds::default()),
                _ => continue,
            };
            ledger.charge(runs, db, key, base_bytes..base_bytes + bytes - before.bytes);
        }

        for (db, key, before, bytes) in changes.filter(|(.., before, bytes)| *bytes < before.bytes) {
            self.scripts.refund(run.ids.unwrap_or_default(), db, key, before.bytes - bytes);
        }
    }
}
