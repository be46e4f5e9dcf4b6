//! [`Ledger`]: the data that the quota has admitted beyond a limit, and that still exist.
//!
//! A key is charged when it is written. Nothing reports its deletion, because that would cost each release below the
//! limit some time. Instead the engine lets the ledger look at a few of its keys now and then.

use ahash::{AHashMap, AHashSet};
use indexmap::IndexMap;

/// The number of stopped scripts that a ledger remembers. A client can send a new text each time.
const STOPPED_RUNS_MAX: usize = 10_000;

/// Identifies the runs of a script or transaction that probably do the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RunId(pub(crate) u64);

/// The ids under which one run is charged.
pub(crate) type RunIds = [Option<RunId>; 2];

#[derive(Debug, PartialEq, Eq, Hash)]
struct ChargedKey {
    runs: RunIds,
    db: usize,
    key: Box<[u8]>,
}

#[derive(Debug, Default)]
struct Charge {
    bytes: usize,
    /// The most that one run has added. No element of the key can have cost more.
    largest_bytes: usize,
}

/// Charged bytes by key, by run, and in total.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    charges: IndexMap<ChargedKey, Charge, ahash::RandomState>,
    /// Has no sum that is 0.
    by_run: AHashMap<RunId, usize>,
    bytes: usize,
    /// The index of the charge that the next review begins with.
    cursor: usize,
    stopped: AHashSet<RunId>,
}

impl Ledger {
    /// The sum of all charges.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// A run has added `bytes` to `key`.
    pub(crate) fn charge(&mut self, runs: RunIds, db: usize, key: Box<[u8]>, bytes: usize) {
        let charge = self.charges.entry(ChargedKey { runs, db, key }).or_default();
        charge.bytes += bytes;
        charge.largest_bytes = charge.largest_bytes.max(bytes);

        self.bytes += bytes;
        for run in runs.into_iter().flatten() {
            *self.by_run.entry(run).or_default() += bytes;
        }
    }

    /// Looks at the next `count` keys, and gives back what they no longer contain. `elements` counts the elements of a
    /// key, and returns 0 if it is missing.
    pub(crate) fn review(&mut self, count: usize, elements: impl Fn(usize, &[u8]) -> usize) {
        for _ in 0..count.min(self.charges.len()) {
            self.cursor %= self.charges.len();
            let (charged, charge) = self.charges.get_index_mut(self.cursor).expect("the cursor is in range");
            let remaining_bytes = elements(charged.db, &charged.key).saturating_mul(charge.largest_bytes);
            let freed_bytes = charge.bytes.saturating_sub(remaining_bytes);

            charge.bytes -= freed_bytes;
            self.bytes -= freed_bytes;
            for run in charged.runs.iter().flatten() {
                let sum = self.by_run.get_mut(run).expect("each charge is part of the sums of its runs");
                *sum -= freed_bytes;
                if *sum == 0 {
                    self.by_run.remove(run);
                }
            }

            if charge.bytes == 0 {
                self.charges.swap_remove_index(self.cursor);
            } else {
                self.cursor += 1;
            }
        }
    }

    /// A run has exceeded its headroom. Its refused writes are charged nowhere, but the next run would try them again.
    pub(crate) fn note_stop(&mut self, runs: RunIds) {
        if self.stopped.len() < STOPPED_RUNS_MAX {
            self.stopped.extend(runs.into_iter().flatten());
        }
    }

    /// Whether earlier runs like this one have used up their share of `budget_bytes`, which all charged runs divide
    /// equally. So a run that adds nothing is never refused, whatever others have added.
    pub(crate) fn is_growing(&self, runs: RunIds, budget_bytes: usize) -> bool {
        let exceeds_share = |bytes: &usize| *bytes > budget_bytes / self.by_run.len();
        runs.iter().flatten().any(|run| self.stopped.contains(run) || self.by_run.get(run).is_some_and(exceeds_share))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: RunIds = [Some(RunId(1)), None];
    const SECOND: RunIds = [Some(RunId(2)), Some(RunId(3))];

    #[test]
    fn charge_ends_with_the_elements_of_its_key() {
        let mut ledger = Ledger::default();
        (0..10).for_each(|_| ledger.charge(FIRST, 0, b"list"[..].into(), 100));
        ledger.charge(SECOND, 0, b"lock"[..].into(), 50);

        for (list_len, lock_len, bytes) in [(20, 1, 1050), (3, 1, 350), (3, 0, 300), (0, 0, 0)] {
            ledger.review(2, |_, key| if key == b"list" { list_len } else { lock_len });
            assert_eq!(ledger.bytes(), bytes);
        }
        assert!(ledger.charges.is_empty() && ledger.by_run.is_empty());
    }

    #[test]
    fn charged_runs_share_the_budget() {
        let mut ledger = Ledger::default();
        let growing = |ledger: &Ledger| [FIRST, SECOND].map(|runs| ledger.is_growing(runs, 900));

        ledger.charge(FIRST, 0, b"a"[..].into(), 900);
        assert_eq!(growing(&ledger), [false, false]);
        ledger.charge(SECOND, 0, b"b"[..].into(), 300);
        assert_eq!(growing(&ledger), [true, false]);
        ledger.note_stop([None, SECOND[1]]);
        assert_eq!(growing(&ledger), [true, true]);
    }
}
