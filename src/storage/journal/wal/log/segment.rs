//! The file of the newest segment, and the space that is reserved in it.

use super::{PreparedSegment, without_retry};
use crate::storage::journal::wal::disk::{Disk, DiskFile, file_size_limit, is_full, is_gone};
use crate::storage::journal::wal::files::{BatchStart, NEXT, Tail, segment_name};
use crate::storage::journal::wal::frame::{Format, SEGMENT_HEAD, segment_head};
use crate::storage::journal::wal::reserve::rename_on_full_disk;
use std::io;

/// Zeros are written ahead of the records in pieces of this size. If space was only reserved, each sync also waits for
/// the journal of the file system, which has to note that the space is in use now. That doubles the time of a sync.
const FILLED_BYTES: u64 = 256 << 10;

/// The newest segment.
pub(super) struct Segment {
    /// Index of its first record.
    pub(super) first: u64,
    pub(super) format: Format,
    pub(super) file: Box<dyn DiskFile>,
    /// Bytes reserved for the file.
    pub(super) reserved: u64,
    /// Offset of the next batch.
    pub(super) at: u64,
    /// Offset at which the zeros end that were written.
    filled: u64,
    /// Checksum of the last batch.
    pub(super) before: u32,
    /// Offset up to which all is durable, and the one that the last batch notes.
    pub(super) durable: u64,
    pub(super) noted: u64,
    /// Offset after the last batch that is not a watermark.
    pub(super) data_end: u64,
    pub(super) last_batch: Option<BatchStart>,
    /// The value of `last_batch` at the last call of [`super::Log::overwritten_segment`].
    pub(super) checked_batch: Option<BatchStart>,
    /// The first batch after that call.
    pub(super) unchecked_batch: Option<BatchStart>,
}

impl Segment {
    /// Takes the file from `prepared`, and makes it the segment that begins with record `next`. The file gets its name
    /// once its head is durable. The caller must sync the directory. After an error the file is still prepared, unless
    /// someone has deleted it: on a full disk, the next attempt has no other space.
    pub(super) fn begin(
        disk: &dyn Disk,
        prepared: &mut Option<PreparedSegment>,
        segment_bytes: u64,
        next: u64,
        format: Format,
    ) -> io::Result<Self> {
        let (mut file, reserved) = prepared.take().expect("the caller has reserved the space");
        let filled = FILLED_BYTES.min(reserved);
        let renamed = file
            .write_zeros(0, filled)
            .and_then(|()| file.write_at(&segment_head(format, next), 0))
            .and_then(|()| file.sync())
            .and_then(|()| rename_on_full_disk(disk, NEXT, &segment_name(next), segment_bytes));
        if let Err(error) = renamed {
            *prepared = (!is_gone(&error)).then_some((file, reserved));
            return Err(error);
        }
        Ok(Self { filled, ..Self::after(next, format, file, reserved, SEGMENT_HEAD as u64, 0) })
    }

    /// A segment of which `at` bytes are written and durable.
    fn after(first: u64, format: Format, file: Box<dyn DiskFile>, reserved: u64, at: u64, before: u32) -> Self {
        Self {
            first,
            format,
            file,
            reserved,
            at,
            filled: at,
            before,
            durable: at,
            noted: at,
            data_end: at,
            last_batch: None,
            checked_batch: None,
            unchecked_batch: None,
        }
    }

    /// The batches that [`super::Log::overwritten_segment`] looks for.
    pub(super) fn sample_batches(&self) -> impl Iterator<Item = BatchStart> + use<> {
        [self.checked_batch, self.unchecked_batch, self.last_batch].into_iter().flatten()
    }

    pub(super) fn change_format(&mut self, format: Format) -> io::Result<()> {
        self.file.write_at(&segment_head(format, self.first), 0)?;
        self.file.sync().map_err(without_retry)?;
        self.format = format;
        Ok(())
    }

    pub(super) fn resume(disk: &dyn Disk, tail: &Tail) -> io::Result<Self> {
        let name = segment_name(tail.first);
        let mut file = disk.open(&name)?;
        let mut reserved = tail.len.min(file_size_limit().max(tail.at));
        match erase(&mut *file, tail.at, tail.torn_until).and_then(|()| file.allocate(0)) {
            // A file system that copies on write needs space even for the zeros.
            Err(error) if is_full(&error) => {
                file.punch_hole(tail.at, tail.len - tail.at)?;
                reserved = tail.at;
            }
            erased => erased?,
        }
        file.sync()?;
        Ok(Self::after(tail.first, tail.format, file, reserved, tail.at, tail.before))
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.reserved.saturating_sub(self.at)
    }

    pub(super) fn fill(&mut self) -> io::Result<()> {
        self.filled = self.filled.max(self.at);
        let end = (self.filled + FILLED_BYTES).min(self.reserved);
        if self.at + FILLED_BYTES / 2 > self.filled && self.filled < end {
            self.file.write_zeros(self.filled, end)?;
            // The disk is idle until the next batch. Otherwise its replies would wait for these zeros too.
            self.file.begin_writeback(self.filled, end - self.filled);
            self.filled = end;
        }
        Ok(())
    }
}

/// Writes zeros from `at` to `end`, backwards. So after a crash the head of an unfinished batch still shows which bytes
/// are its records. They could look like a later batch.
fn erase(file: &mut dyn DiskFile, at: u64, mut end: u64) -> io::Result<()> {
    /// SIGKILL can end a longer write after any page.
    const PAGE_BYTES: u64 = 4096;
    while at < end {
        let start = at.max((end - 1) / PAGE_BYTES * PAGE_BYTES);
        file.write_zeros(start, end)?;
        end = start;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::journal::wal::simulated::Simulated;

    #[test]
    fn interrupted_erase_keeps_the_head() {
        for writes in 0..3 {
            let disk = Simulated::default();
            let mut file = disk.create("segment", 13_000).expect("there is space");
            file.write_at(&[7; 13_000], 0).expect("there is space");
            disk.fail_after(writes);
            assert!(erase(&mut *file, 4000, 13_000).is_err());
            assert_eq!(disk.copy().read_at("segment", 4000, 96).expect("a file"), [7; 96]);
        }
    }
}
