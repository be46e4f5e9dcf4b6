//! How long the disk of a log takes. The log's thread measures that; others can read it while the disk hangs.

use parking_lot::Mutex;

/// So many syncs make the typical time. One or two stalls do not change it.
const RECENT_SYNCS: usize = 5;

/// The caller passes the time, always of the same clock.
#[derive(Default)]
pub(crate) struct DiskTime(Mutex<Times>);

#[derive(Default)]
struct Times {
    /// When the running operation began.
    busy_since_us: Option<i64>,
    /// The durations of the last syncs, newest last.
    syncs_us: Vec<i64>,
    median_us: i64,
}

impl DiskTime {
    /// An operation begins, or a further piece of a long one.
    pub(crate) fn begin(&self, now_us: i64) {
        self.0.lock().busy_since_us = Some(now_us);
    }

    pub(super) fn end(&self) {
        self.0.lock().busy_since_us = None;
    }

    pub(crate) fn add_sync(&self, took_us: i64) {
        let Times { syncs_us, median_us, .. } = &mut *self.0.lock();
        if syncs_us.len() == RECENT_SYNCS {
            syncs_us.remove(0);
        }
        syncs_us.push(took_us);
        let sorted = &mut [0; RECENT_SYNCS][..syncs_us.len()];
        sorted.copy_from_slice(syncs_us);
        sorted.sort_unstable();
        *median_us = sorted[(sorted.len() - 1) / 2];
    }

    /// The median of the last syncs; 0 before the first one.
    pub(crate) fn sync_us(&self) -> i64 {
        self.0.lock().median_us
    }

    /// The age of the running operation; 0 without one.
    pub(crate) fn busy_us(&self, now_us: i64) -> i64 {
        self.0.lock().busy_since_us.map_or(0, |since_us| (now_us - since_us).max(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typical_time_ignores_two_stalls_and_follows_the_third() {
        let time = DiskTime::default();
        let medians = [1, 1, 1, 1, 1, 700, 700, 700, 2, 2, 2].map(|took_us| {
            time.add_sync(took_us);
            time.sync_us()
        });
        assert_eq!(medians, [1, 1, 1, 1, 1, 1, 1, 700, 700, 700, 2]);
    }
}
