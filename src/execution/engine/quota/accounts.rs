//! [`Accounts`]: what the quota has admitted during a shortage, and who pays for it: the reserve for locks, or the
//! script that has added it.
//!
//! While a request runs, a [`Run`] notes the sizes of the keys that it writes. Only its end shows what it was: a worker
//! has taken something off a queue, and a lock has got its deadline. Then each key that has grown gets a [`Payer`]:
//!
//! | the key is | written by a single command | written by a script or a transaction |
//! |---|---|---|
//! | a lock that fits into the reserve | the reserve | the reserve |
//! | a lock that does not fit | the reserve | the script |
//! | no lock | nobody | the script |
//!
//! The gate judges a single command before it runs, but a script may add anything after a first write that the gate had
//! to admit. So only scripts need an account, with which the gate can refuse their later runs.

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

impl WrittenKey {
    /// How surely `key` is a lock after its `run`. A lock needs a deadline, unless the first write has created it as
    /// SETNX does. From a script that counts only for a short string, which can be the token of an owner.
    fn verdict_after(&self, run: &Run, state: &State, db: usize, key: &[u8]) -> Verdict {
        let is_single_command = run.ids.is_none();
        let is_token = matches!(state.value(db, key), Some(Value::String(it)) if it.len() <= TOKEN_BYTES_MAX);
        let needs_no_deadline = self.may_be_persistent && (is_single_command || is_token);
        let has_deadline = state.deadline_of(db, key).is_some();
        if has_deadline || needs_no_deadline { self.verdict } else { Verdict::Data }
    }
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

/// Who pays for the growth of a key.
enum Payer {
    /// The reserve for locks.
    CertainLocks,
    /// The half of that reserve which is open to keys that may be no locks.
    PossibleLocks,
    /// The script or transaction with these ids.
    Script(RunIds),
    Nobody,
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

    /// Charges each key that `run` has made larger to its payer.
    pub(super) fn charge_growth(&mut self, sizes: Sizes<'_>, run: &Run, reserve_bytes: usize) {
        for ((db, key), before) in &run.written {
            let after_bytes = sizes.bytes(*db, key);
            if after_bytes <= before.bytes {
                continue;
            }

            // A charge ends when its key is back at the start of this range.
            let growth = before.bytes..after_bytes;
            let verdict = before.verdict_after(run, sizes.state, *db, key);
            match self.payer(run, verdict, growth.len(), reserve_bytes) {
                Payer::CertainLocks => self.certain_locks.charge(RunIds::default(), *db, key, growth),
                Payer::PossibleLocks => self.possible_locks.charge(RunIds::default(), *db, key, growth),
                // The jobs that overdraw leave their queue last. So their charge ends only with the queue, and each
                // earlier job frees room.
                Payer::Script(ids) if run.overdraws => self.scripts.charge(ids, *db, key, 0..growth.len()),
                Payer::Script(ids) => self.scripts.charge(ids, *db, key, growth),
                Payer::Nobody => {}
            }
        }
    }

    fn payer(&self, run: &Run, verdict: Verdict, bytes: usize, reserve_bytes: usize) -> Payer {
        match run.ids {
            Some(ids) if !self.has_room(verdict, bytes, reserve_bytes) => Payer::Script(ids),
            _ if verdict.is_certain() => Payer::CertainLocks,
            _ if verdict.may_use_reserve() => Payer::PossibleLocks,
            _ => Payer::Nobody,
        }
    }

    /// Gives a script back what `run` has removed. The reserve learns of releases only from [`Accounts::review`].
    pub(super) fn refund_removals(&mut self, sizes: Sizes<'_>, run: &Run) {
        let Some(ids) = run.ids else { return };
        for ((db, key), before) in &run.written {
            let after_bytes = sizes.bytes(*db, key);
            if after_bytes < before.bytes {
                self.scripts.refund(ids, *db, key, before.bytes - after_bytes);
            }
        }
    }
}
