//! A test double that injects faults. The test decides when the journal commits entries, when it is full, and when it
//! loses the entries that it has not committed. Clones share one journal: the test keeps one, the server owns another.

use super::{Entry, Full, Journal, Position, Progress, ReadCommitted, Ticket, WriteClass};
use parking_lot::Mutex;
use std::sync::Arc;

/// A journal that a test controls.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flaky {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    entries: Vec<Entry>,
    epoch: u32,
    last: u64,
    committed: u64,
    lost: bool,
    /// Classes of writes that are refused.
    refused: Vec<WriteClass>,
    /// Index of the last entry for which there is space.
    full_after: Option<u64>,
    /// How many of the next recoveries fail.
    failures: usize,
    /// The size of the largest entry for which the disk has space.
    free_bytes: Option<usize>,
    growth_bytes: Option<usize>,
    /// After so many more calls of [`Journal::progress`], all entries are committed.
    reads_before_commit: Option<usize>,
}

impl Flaky {
    /// A journal that commits nothing before [`Flaky::commit`] or [`Flaky::commit_all`].
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Commits all appended entries.
    pub(crate) fn commit_all(&self) {
        let mut inner = self.inner.lock();
        inner.committed = inner.last;
    }

    /// Commits the next `count` entries.
    pub(crate) fn commit(&self, count: u64) {
        let mut inner = self.inner.lock();
        inner.committed = inner.last.min(inner.committed + count);
    }

    /// Commits all entries after `count` more calls of [`Journal::progress`], as a thread may while a command runs.
    #[cfg(test)]
    pub(crate) fn commit_after_reads(&self, count: usize) {
        self.inner.lock().reads_before_commit = Some(count);
    }

    /// Loses all entries that are not committed.
    pub(crate) fn lose(&self) {
        self.inner.lock().lost = true;
    }

    /// From now on has space only for writes of other classes.
    pub(crate) fn refuse(&self, classes: &[WriteClass]) {
        let mut inner = self.inner.lock();
        inner.refused = classes.to_vec();
        inner.full_after = None;
    }

    /// Has space for `count` more entries.
    pub(crate) fn fill_after(&self, count: u64) {
        let mut inner = self.inner.lock();
        inner.full_after = Some(inner.last + count);
    }

    /// From now on, [`Journal::check_size`] refuses larger entries than this.
    pub(crate) fn limit_size(&self, bytes: usize) {
        self.inner.lock().free_bytes = Some(bytes);
    }

    /// From now on, the data may grow only by so many bytes.
    #[cfg(test)]
    pub(crate) fn limit_growth(&self, bytes: usize) {
        self.inner.lock().growth_bytes = Some(bytes);
    }

    /// Has the next `count` recoveries fail after the first entry.
    pub(crate) fn fail_recoveries(&self, count: usize) {
        self.inner.lock().failures = count;
    }

    /// The number of entries that were appended and not lost.
    pub(crate) fn len(&self) -> usize {
        self.inner.lock().entries.len()
    }
}

impl Inner {
    fn position(&self, index: u64) -> Position {
        Position { epoch: self.epoch, index }
    }
}

impl Journal for Flaky {
    fn records(&self) -> bool {
        true
    }

    fn check_space(&self, class: WriteClass) -> Result<(), Full> {
        let inner = self.inner.lock();
        let refused = inner.refused.contains(&class) || inner.full_after.is_some_and(|full| inner.last >= full);
        if refused { Err(Full("No space left on device".to_owned())) } else { Ok(()) }
    }

    fn check_growth(&self, bytes: usize) -> Result<(), Full> {
        if bytes <= self.growth_bytes_max() { Ok(()) } else { Err(Full::no_space()) }
    }

    fn growth_bytes_max(&self) -> usize {
        self.inner.lock().growth_bytes.unwrap_or(usize::MAX)
    }

    fn check_size(&self, bytes: usize) -> Result<(), Full> {
        let fits = self.inner.lock().free_bytes.is_none_or(|free| bytes <= free);
        if fits { Ok(()) } else { Err(Full("No space left on device".to_owned())) }
    }

    fn append(&mut self, entry: &Entry) -> Position {
        let mut inner = self.inner.lock();
        inner.entries.push(entry.clone());
        inner.last += 1;
        inner.position(inner.last)
    }

    fn last(&self) -> Position {
        let inner = self.inner.lock();
        inner.position(inner.last)
    }

    fn progress(&self) -> Progress {
        let mut inner = self.inner.lock();
        if inner.reads_before_commit == Some(0) {
            inner.committed = inner.last;
        }
        inner.reads_before_commit = inner.reads_before_commit.and_then(|count| count.checked_sub(1));

        let committed = inner.position(inner.committed);
        if inner.lost { Progress::Lost { after: committed } } else { Progress::Good { committed, durable: committed } }
    }

    fn is_lost(&self) -> bool {
        self.inner.lock().lost
    }

    fn read_committed(&self) -> Option<ReadCommitted> {
        let inner = Arc::clone(&self.inner);
        Some(Arc::new(move || {
            let inner = inner.lock();
            Ticket { position: inner.position(inner.committed), read_index_id: 0 }
        }))
    }

    fn recover(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        let mut inner = self.inner.lock();
        if inner.lost {
            inner.lost = false;
            inner.epoch += 1;
        }
        let standing = inner.committed as usize;
        inner.entries.truncate(standing);
        inner.last = inner.committed;
        if inner.failures > 0 {
            inner.failures -= 1;
            inner.entries.first().cloned().map_or(Ok(()), take)?;
            return Err("a file is missing".to_owned());
        }
        inner.entries.iter().cloned().try_for_each(take)
    }
}
