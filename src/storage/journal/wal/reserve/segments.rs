//! Gets the log a second segment. A compaction frees a segment only after the next one has begun.

use super::Space;
use super::file::LockedReserve;
use super::reuse::REUSED_SEGMENT;
use crate::storage::journal::wal::files::Files;
use crate::storage::journal::wal::log::Log;
use std::io;

/// Whether the log has space for one segment only.
pub(super) fn lacks_second_segment(log: &Log) -> bool {
    !log.has_prepared()
        && Files::list(log.disk()).is_ok_and(|files| files.segments.len() == 1)
        && log.disk().len(REUSED_SEGMENT).is_err()
}

impl Space {
    /// Prepares a second segment before it is needed, so that no other program takes its space. Ignores errors.
    pub(super) fn prepare_second_segment_early(&self, log: &mut Log, reserve: &LockedReserve<'_>) {
        if reserve.wants_second_segment()
            && let Err(error) = self.prepare_second_segment(log)
        {
            reserve.shrink_under_quota(&error);
        }
    }

    /// Prepares a segment of half the usual length, if the log has only one and the disk reports enough space.
    pub(super) fn prepare_second_segment(&self, log: &mut Log) -> io::Result<()> {
        let bytes = self.segment_bytes / 2;
        if !log.is_rotating() && log.disk().free_bytes() > Some(bytes) && lacks_second_segment(log) {
            log.create_prepared(bytes, bytes)?;
        }
        Ok(())
    }

    /// Must be called after [`Log::prepare`] has failed. Prepares a short segment if the only one is nearly full.
    /// On a full disk, takes the space from the reserve. Ignores errors.
    pub(super) fn prepare_short_segment(&self, log: &mut Log) {
        let (least_bytes, disk) = (self.segment_bytes / 16, log.shared_disk());
        // The log needs this segment before it refuses updates, because some clients send no other writes.
        if log.free_bytes() < 5 * least_bytes
            && lacks_second_segment(log)
            && let Some(reserve) = self.file.try_lock(&*disk)
            && log.create_prepared(4 * least_bytes, least_bytes).is_err()
            // The file system needs some blocks, too.
            && reserve.free_surplus(least_bytes + least_bytes / 8)
        {
            let _ = log.create_prepared(4 * least_bytes, least_bytes);
        }
    }
}
