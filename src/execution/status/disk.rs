//! [`DiskWatch`]: notices that the disk of a single server is slow or hangs. A node of a cluster times each fsync
//! instead, because Raft needs that.
//!
//! It compares the counters of the journal once a second, so it costs a request nothing.

/// The alert `HoldfastSlowDisk` has the same threshold.
const SLOW_SYNC_US: u64 = 100_000;
/// The disk counts as slow if its fsyncs were slow in so many of the seconds that had one, in a row.
const SLOW_SECONDS_MIN: u64 = 3;
/// It hangs if a change has waited for it this long. With `appendfsync everysec`, one second is normal.
const HANG_SECONDS_MIN: u64 = 2;
/// After this time without an fsync, the last ones say nothing about the disk any more.
const IDLE_SECONDS_MAX: u64 = 30;
/// The log repeats a warning at this interval.
const REPEAT_SECONDS: u64 = 10;

/// The counters of a journal.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskSample {
    pub(crate) syncs: u64,
    /// The total time of these fsyncs.
    pub(crate) sync_us: u64,
    /// The index of the newest entry.
    pub(crate) appended: u64,
    /// The index of the newest entry for which the disk has done its work.
    pub(crate) stored: u64,
}

/// It counts samples as seconds, so a pause of the whole process is not blamed on the disk.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskWatch {
    last: DiskSample,
    /// An entry that is not stored yet, and for how long it has been so.
    awaited: u64,
    waited_s: u64,
    /// The mean of the last second that had an fsync.
    mean_sync_us: u64,
    slow_s: u64,
    idle_s: u64,
    /// For how long there has been a warning.
    warned_s: u64,
}

impl DiskWatch {
    /// Must be called once a second. Returns a line for the log, if one is due.
    pub(crate) fn add(&mut self, sample: DiskSample) -> Option<String> {
        let (last, has_hung) = (std::mem::replace(&mut self.last, sample), self.hangs());

        // A new journal has new indexes and counters.
        if sample.stored < self.awaited && self.awaited <= sample.appended {
            self.waited_s += 1;
        } else {
            (self.awaited, self.waited_s) = (sample.appended, 0);
        }

        match sample.sync_us.saturating_sub(last.sync_us).checked_div(sample.syncs.saturating_sub(last.syncs)) {
            Some(mean_us) => {
                (self.mean_sync_us, self.idle_s) = (mean_us, 0);
                self.slow_s = if mean_us > SLOW_SYNC_US { self.slow_s + 1 } else { 0 };
            }
            None if self.idle_s < IDLE_SECONDS_MAX => self.idle_s += 1,
            None => (self.mean_sync_us, self.slow_s) = (0, 0),
        }

        let Some(warning) = self.warning() else {
            return (std::mem::take(&mut self.warned_s) > 0).then(|| "The disk keeps up again".to_owned());
        };
        let is_due = self.warned_s.is_multiple_of(REPEAT_SECONDS) || self.hangs() && !has_hung;
        self.warned_s += 1;
        is_due.then_some(warning)
    }

    pub(crate) fn hangs(&self) -> bool {
        self.waited_s >= HANG_SECONDS_MIN
    }

    /// The time of the recent fsyncs, or that of the hang if it is longer.
    pub(crate) fn sync_us(&self) -> u64 {
        self.mean_sync_us.max(if self.hangs() { self.waited_s * 1_000_000 } else { 0 })
    }

    /// A sentence without its full stop.
    pub(crate) fn warning(&self) -> Option<String> {
        if self.hangs() {
            return Some(format!("The disk hangs: changes of locks have waited {} seconds for it", self.waited_s));
        }
        (self.slow_s >= SLOW_SECONDS_MIN)
            .then(|| format!("The disk is slow: an fsync of the journal takes {} ms", self.mean_sync_us / 1000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Journal {
        watch: DiskWatch,
        counters: DiskSample,
    }

    impl Journal {
        /// A second in which an entry is appended, and the one before it is stored in this time, if at all.
        fn second(&mut self, sync_ms: Option<u64>) -> Option<String> {
            let DiskSample { syncs, sync_us, appended, stored } = &mut self.counters;
            if let Some(ms) = sync_ms {
                (*syncs, *sync_us, *stored) = (*syncs + 1, *sync_us + ms * 1000, *appended);
            }
            *appended += 1;
            self.watch.add(self.counters)
        }
    }

    #[test]
    fn hang_is_logged_while_it_lasts_and_when_it_ends() {
        let mut journal = Journal::default();
        assert!((0..5).all(|_| journal.second(Some(1)).is_none()));

        let lines: Vec<_> = (0..15).filter_map(|_| journal.second(None)).collect();
        assert_eq!(lines, [2, 12].map(|s| format!("The disk hangs: changes of locks have waited {s} seconds for it")));
        assert_eq!((journal.watch.hangs(), journal.watch.sync_us()), (true, 15_000_000));

        assert_eq!(journal.second(Some(15_000)).as_deref(), Some("The disk keeps up again"));
        assert_eq!((journal.watch.hangs(), journal.second(Some(1)), journal.watch.sync_us()), (false, None, 1000));
    }

    #[test]
    fn two_slow_seconds_are_no_slow_disk() {
        let mut journal = Journal::default();
        let lines = [500, 500, 100, 500, 500, 500].map(|ms| journal.second(Some(ms)));
        assert_eq!(lines[..5], [const { None }; 5]);
        assert_eq!(lines[5].as_deref(), Some("The disk is slow: an fsync of the journal takes 500 ms"));
    }

    #[test]
    fn idle_disk_does_not_stay_slow() {
        let mut journal = Journal::default();
        (0..3).for_each(|_| drop(journal.second(Some(500))));
        journal.counters.stored = journal.counters.appended;
        (0..=IDLE_SECONDS_MAX).for_each(|_| drop(journal.watch.add(journal.counters)));
        assert_eq!((journal.watch.warning(), journal.watch.sync_us()), (None, 0));
    }

    #[test]
    fn new_journal_ends_a_hang() {
        let mut journal = Journal::default();
        (0..5).for_each(|_| drop(journal.second(None)));
        journal.watch.add(DiskSample::default());
        assert!(!journal.watch.hangs());
    }
}
