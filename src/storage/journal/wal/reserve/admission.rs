//! Decides whether the log has space for a write, before the engine runs it.

use crate::storage::journal::wal::disk::Disk;
use crate::storage::journal::wal::replicated::Consensus;
use crate::storage::journal::wal::shared::WalShared;
use crate::storage::journal::{Full, WriteClass};

/// The checks of [`Journal`](crate::storage::journal::Journal) that have the same names.
pub(in crate::storage::journal::wal) struct Admission<'a> {
    pub(in crate::storage::journal::wal) shared: &'a WalShared,
    pub(in crate::storage::journal::wal) disk: &'a dyn Disk,
    /// Knows the space of the other nodes; `None` on a single server.
    pub(in crate::storage::journal::wal) consensus: Option<&'a dyn Consensus>,
}

impl Admission<'_> {
    pub(in crate::storage::journal::wal) fn check_space(&self, class: WriteClass) -> Result<(), Full> {
        self.check_reserve(class)?;
        // The writer notices a full disk only after each batch. Many writes meanwhile must not take the reserve,
        // or so much of it that the writer discards them.
        let (backlog, segment) = (self.shared.space.backlog_bytes(), self.shared.space.segment_bytes());
        if class < WriteClass::Release {
            return if backlog < segment / 4 { Ok(()) } else { self.check_disk(backlog + segment) };
        }
        // The writer has reserved the space for the batch that it is writing. And releases need no further segment.
        if backlog < segment / 3 {
            return Ok(());
        }
        let queued_bytes = self.shared.queue().record_bytes() as u64;
        self.check_disk(queued_bytes + segment / 4)
    }

    pub(in crate::storage::journal::wal) fn check_size(&self, bytes: usize) -> Result<(), Full> {
        let (entries, space) = (bytes as u64 + self.shared.space.backlog_bytes(), self.shared.usable_bytes());
        if let Some(consensus) = self.consensus {
            consensus.check_space(self.shared.space.segment_bytes() / 4, entries)?;
        }
        if entries < self.shared.space.segment_bytes().min(space) / 4 {
            return Ok(());
        }
        // The log may get no space although the disk has some: there are quotas, and limits for the number of files.
        if space < u64::MAX {
            return Err(Full::no_space());
        }
        // After large entries the log reserves another segment, which needs space, too.
        self.check_disk(entries + self.shared.space.segment_bytes())
    }

    pub(in crate::storage::journal::wal) fn check_growth(&self, bytes: usize) -> Result<(), Full> {
        let fits = self.shared.space.data_size.admit_entry(bytes as u64 + self.shared.space.uncounted_bytes());
        if fits { Ok(()) } else { Err(Full::no_space()) }
    }

    pub(in crate::storage::journal::wal) fn growth_bytes_max(&self) -> usize {
        self.shared.space.data_size.growth_bytes_max().saturating_sub(self.shared.space.uncounted_bytes()) as usize
    }

    pub(in crate::storage::journal::wal) fn check_unknown_size(&self) -> Result<(), Full> {
        if self.shared.space.refuses_large_entries() { Err(Full::no_space()) } else { Ok(()) }
    }

    /// Whether a write of this class may append another record. When the disk is full, the last half segment of the
    /// log is reserved for releases; updates and expiries may use a part of it. The same applies when the disks of so
    /// many nodes are full that the others are no majority.
    fn check_reserve(&self, class: WriteClass) -> Result<(), Full> {
        let space = &self.shared.space;
        if class == WriteClass::Growth && self.shared.exceeds_data_limit() {
            return Err(Full::no_space());
        }
        let needed = match class {
            WriteClass::Growth => u64::MAX,
            WriteClass::Update | WriteClass::Expiry => space.data_size.update_bytes_min(),
            WriteClass::Release => space.release_bytes_min(),
            WriteClass::Deletion => space.release_bytes_min() / 2,
        };
        if self.shared.usable_bytes() >= needed {
            return self.consensus.map_or(Ok(()), |consensus| consensus.check_space(needed, space.backlog_bytes()));
        }
        space.refusal.lock().clone().map_or(Ok(()), |text| Err(Full(text)))
    }

    /// Asks the operating system whether the disk has `needed` free bytes.
    fn check_disk(&self, needed: u64) -> Result<(), Full> {
        let is_full = self.shared.is_used_at_restart() && self.disk.free_bytes().is_some_and(|free| free < needed);
        if is_full { Err(Full::no_space()) } else { self.check_unknown_size() }
    }
}
