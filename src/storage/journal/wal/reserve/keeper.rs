//! Gets space for segments and for the reserve on the log's thread, and decides when the log refuses writes.

use super::file::LockedReserve;
use super::segments::lacks_second_segment;
use crate::base::time::Clock;
use crate::storage::journal::wal::disk::{can_succeed_later, lacks_space, refuses_new_files};
use crate::storage::journal::wal::log::Log;
use crate::storage::journal::wal::shared::WalShared;
use crate::storage::journal::wal::{NO_SPACE, error_text, log_warning};
use std::io;
use std::sync::Arc;

/// Time between two attempts to get space on a full disk.
const RETRY_US: i64 = 50_000;
/// Time after a loss in which the log refuses large entries.
const AFTER_LOSS_US: i64 = 60_000_000;
/// Time until the next attempt while a compaction frees space.
const EARLY_RETRY_US: i64 = 5_000;

/// The part of the writer that manages space.
pub(in crate::storage::journal::wal) struct Keeper {
    shared: Arc<WalShared>,
    clock: Arc<Clock>,
    /// When the disk last had no space; [`i64::MIN`] if it has space.
    last_full_us: i64,
    /// When the writer last discarded a batch.
    last_loss_us: i64,
    /// Whether the data had reached their limit at the last measurement of the disk.
    is_at_limit: bool,
    /// The estimated size of the data when the writer last adapted the reserve to it; at first `u64::MAX`.
    last_estimate_bytes: u64,
}

impl Keeper {
    pub(in crate::storage::journal::wal) fn new(shared: Arc<WalShared>, clock: Arc<Clock>, log: &Log) -> Self {
        shared.space.data_size.set_newest_segment(log.newest_segment(), log.prepared_bytes());
        let (last_full_us, last_loss_us, last_estimate_bytes) = (i64::MIN, i64::MIN, u64::MAX);
        let mut keeper = Self { shared, clock, last_full_us, last_loss_us, is_at_limit: false, last_estimate_bytes };
        keeper.measure_disk(log);
        keeper
    }

    /// The time until the next attempt to get space; not positive if it is due.
    pub(in crate::storage::journal::wal) fn retry_in_us(&self) -> i64 {
        self.last_full_us.saturating_add(RETRY_US).saturating_sub(self.clock.now_us())
    }

    /// Whether the writer would have to reserve space or begin a segment, before or after a batch of `bytes`.
    pub(in crate::storage::journal::wal) fn has_work(&self, log: &Log, bytes: usize) -> bool {
        let space = &self.shared.space;
        space.refuses_writes()
            || !log.has_ample_space(bytes)
            || space.file.reused_segment.is_waiting()
            || self.is_reserve_outdated(space.data_size.estimated_bytes())
    }

    /// Makes an old segment the next one, if a compaction has erased it.
    pub(in crate::storage::journal::wal) fn prepare_reused_segment(&self, log: &mut Log) {
        if let Some(prepared) = self.shared.space.file.reused_segment.take(log.disk(), log.prepared_bytes()) {
            log.set_prepared(prepared);
        }
    }

    /// Each second: measures the disk, and ends the refusal after a loss. With `may_grow`, adapts the reserves first.
    pub(in crate::storage::journal::wal) fn check(&mut self, log: &mut Log, may_grow: bool) {
        if self.last_loss_us.saturating_add(AFTER_LOSS_US) <= self.clock.now_us() {
            self.shared.space.admit_large_entries();
        }
        if may_grow {
            self.grow_reserves(log);
        }
        self.measure_disk(log);
    }

    /// Reserves space for a batch of `bytes`. Returns true if the writer must discard the batch, because it would leave
    /// no space for releases.
    pub(in crate::storage::journal::wal) fn is_too_large(&self, log: &mut Log, bytes: usize) -> io::Result<bool> {
        if log.free_bytes() < self.shared.space.release_bytes_min() {
            return Ok(false);
        }
        let may_use_reserve = self.shared.is_admitted_for_reserve(log.last() + 1);
        let spare_bytes = if may_use_reserve { 0 } else { self.shared.space.segment_bytes() / 8 };
        match log.reserve_or_grow(bytes, spare_bytes) {
            // After a loss the engine loads the log. If files were deleted, it writes its data to a new log instead.
            Err(error) if (lacks_space(&error) || refuses_new_files(&error)) && log.can_be_loaded() => Ok(true),
            Err(error) if !can_succeed_later(&error) => Err(error),
            _ => Ok(false),
        }
    }

    /// The writer has discarded a batch.
    pub(in crate::storage::journal::wal) fn note_loss(&mut self) {
        self.last_loss_us = self.clock.now_us();
    }

    /// A single server could not write a batch because of `error`. Refuses all writes until it can.
    pub(in crate::storage::journal::wal) fn wait_for_space(&mut self, log: &Log, error: &io::Error) {
        // At its quota, btrfs refuses even writes into reserved space.
        if let Some(reserve) = self.shared.space.file.try_lock(log.disk()) {
            reserve.shrink_under_quota(error);
        }
        self.last_full_us = self.clock.now_us();
        self.shared.refuse_writes(error_text(error), 0);
    }

    /// Like [`Keeper::wait_for_space`], on a Raft node.
    pub(in crate::storage::journal::wal) fn wait_for_space_of_node(&mut self, log: &Log) {
        self.last_full_us = self.clock.now_us();
        self.shared.refuse_writes(NO_SPACE.to_owned(), 0);
        // Without the reserve, the next attempt would begin no segment.
        self.shared.space.file.try_lock(log.disk()).inspect(LockedReserve::restore);
    }

    /// Reserves space for later records, if little is left. Refuses writes if it gets none, and all writes if a Raft
    /// node `has_waiting_batch`. If a single server can create no file, returns that error for
    /// [`Keeper::grow_segment`].
    #[must_use]
    pub(in crate::storage::journal::wal) fn prepare(
        &mut self,
        log: &mut Log,
        has_waiting_batch: bool,
    ) -> Option<io::Error> {
        self.shared.space.data_size.set_newest_segment(log.newest_segment(), log.prepared_bytes());
        self.enlarge_reserve(log);
        let free_bytes = |log: &Log| if has_waiting_batch { 0 } else { log.free_bytes() };
        let refuses = self.shared.space.refuses_writes();
        if !refuses && !log.runs_low() {
            return None;
        }
        if refuses && self.retry_in_us() > 0 {
            self.shared.set_free(free_bytes(log));
            return None;
        }
        // The log also refuses writes while the disk is only slow.
        let was_full = std::mem::replace(&mut self.last_full_us, self.clock.now_us()) != i64::MIN;
        // The disk may have freed the space of old files only after the last compaction. If a compaction is freeing
        // space now, the reserve gets that space first.
        let (shared, disk) = (Arc::clone(&self.shared), log.shared_disk());
        let reserve = shared.space.file.try_lock(&*disk).inspect(LockedReserve::restore);
        if reserve.is_none() && refuses && was_full {
            // On a slow disk, the writer can find the reserve locked each time. The second segment needs half the usual
            // length, and the reserve needs a quarter of that length more than the data.
            let needed_bytes = shared.space.segment_bytes() / 4 * 3 + shared.space.data_size.likely_bytes();
            if !self.shared.is_cluster() && disk.free_bytes() > Some(needed_bytes) {
                let _ = shared.space.prepare_second_segment(log);
            }
            // The next attempt comes sooner, because another compaction may follow at once.
            self.last_full_us -= RETRY_US - EARLY_RETRY_US;
            self.shared.set_free(free_bytes(log));
            return None;
        }
        let prepared = if self.may_take_reserve_space(log, reserve.as_ref()) {
            Err(nix::errno::Errno::ENOSPC.into())
        } else {
            log.prepare().or_else(|error| {
                let has_freed = reserve.as_ref().is_some_and(|reserve| reserve.shrink_under_quota(&error));
                if has_freed { log.prepare() } else { Err(error) }
            })
        };
        drop(reserve);
        match prepared {
            Ok(()) => self.admit_writes(log),
            Err(error) if !self.shared.is_cluster() && refuses_new_files(&error) => return Some(error),
            Err(error) => {
                if !self.shared.is_cluster() && lacks_space(&error) {
                    self.shared.space.prepare_short_segment(log);
                }
                self.shared.refuse_writes(error_text(&error), free_bytes(log));
            }
        }
        None
    }

    /// Extends the newest segment, because `error` has prevented a new one. After an error the log must fail.
    pub(in crate::storage::journal::wal) fn grow_segment(&mut self, log: &mut Log, error: io::Error) -> io::Result<()> {
        match log.grow_segment(self.shared.space.segment_bytes() as usize, error) {
            Ok(()) => self.admit_writes(log),
            Err(error) if can_succeed_later(&error) => self.shared.refuse_writes(error_text(&error), log.free_bytes()),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The writer has written all records that it took, and has reserved space for more.
    pub(in crate::storage::journal::wal) fn reset_backlog(&self) {
        self.shared.reset_backlog();
    }

    /// The log has got more space.
    fn admit_writes(&mut self, log: &Log) {
        self.last_full_us = i64::MIN;
        // The new segment may have taken space that the limit for data has counted on.
        self.measure_disk(log);
        self.shared.admit_writes();
    }

    /// Adapts the reserves to the data. Returns false while the thread of a snapshot changes them.
    fn grow_reserves(&self, log: &mut Log) -> bool {
        let disk = log.shared_disk();
        let Some(reserve) = self.shared.space.file.try_lock(&*disk) else { return false };
        reserve.restore_or_grow();
        self.shared.space.prepare_second_segment_early(log, &reserve);
        true
    }

    /// Updates the limit for the size of the data, and logs when the data reach it.
    fn measure_disk(&mut self, log: &Log) {
        // Before its first snapshot, a new log does not know the size of the data.
        if !self.shared.is_used_at_restart() {
            return;
        }
        let (disk, size) = (log.disk(), &self.shared.space.data_size);
        // Otherwise the thread of a snapshot could create the reserve during the measurement.
        let Some(_reserve) = self.shared.space.file.try_lock(disk) else { return };
        size.measure_limit(disk);
        let was_at_limit = std::mem::replace(&mut self.is_at_limit, size.has_reached_limit());
        match (was_at_limit, self.is_at_limit) {
            (false, true) => log_warning(&format!(
                "The data take {} MB, and the disk has space to compact at most {} MB. This server refuses new data, \
                 unless it is a follower. Add disk space, or delete keys",
                size.snapshot_bytes() >> 20,
                size.limit_bytes() >> 20
            )),
            (true, false) => log_warning("The disk has space to compact more data again"),
            _ => {}
        }
    }

    /// Whether another segment could take space that the reserve needs after the running compaction. `reserve` is
    /// `None` while that compaction frees space.
    fn may_take_reserve_space(&self, log: &Log, reserve: Option<&LockedReserve<'_>>) -> bool {
        let segment_bytes = self.shared.space.segment_bytes();
        let needed_bytes = match reserve {
            Some(reserve) if !reserve.is_taken() || lacks_second_segment(log) => return false,
            // The old snapshot will free most of the space.
            Some(_) => segment_bytes / 4 * 3,
            None => 2 * segment_bytes + self.shared.space.data_size.likely_bytes(),
        };
        !self.shared.is_cluster() && log.disk().free_bytes().is_some_and(|free| free < needed_bytes)
    }

    fn is_reserve_outdated(&self, estimated_bytes: u64) -> bool {
        !self.shared.is_cluster()
            && estimated_bytes.abs_diff(self.last_estimate_bytes) >= self.shared.space.segment_bytes() / 32
    }

    /// On a single server, adapts the reserve to data that have grown.
    fn enlarge_reserve(&mut self, log: &mut Log) {
        let bytes = self.shared.space.data_size.estimated_bytes();
        if self.is_reserve_outdated(bytes) && self.grow_reserves(log) {
            self.last_estimate_bytes = bytes;
            // If another program has filled the disk, the data must not outgrow the reserve before the next check.
            self.measure_disk(log);
        }
    }
}
