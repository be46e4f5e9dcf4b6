//! The files of a log as a [`LogDriver`](super::replicated::LogDriver) uses them: batches, the hard state, and
//! snapshots from and for other nodes.

use super::disk::{DiskFile, unless_full};
use super::files::{Span, keep_snapshots, segment_name, snapshot_name};
use super::frame::{BATCH_HEAD, Batch, RaftMeta};
use super::log::Log;
use super::manifest::StoredHardState;
use super::reserve::{free_space_for_download, rename_on_full_disk};
use super::shared::WalShared;
use super::snapshot::{EntryId, SoundSnapshot, check_file, head};
use crate::base::time::ClockAnchor;
use bytes::Bytes;
use std::io;
use std::ops::Range;

/// The file that is being received.
const RECEIVED: &str = "holdfast.received.part";

/// The log, on its own thread. Each method may wait for the disk.
pub(crate) struct Storage<'a> {
    pub(super) log: &'a mut Log,
    pub(super) shared: &'a WalShared,
}

/// The file for a snapshot of another node.
pub(crate) struct ReceivedSnapshot(Box<dyn DiskFile>);

impl ReceivedSnapshot {
    pub(crate) fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }
}

impl Storage<'_> {
    /// Writes a batch of `records` records, which replaces those with its index and later ones. Returns where it is.
    /// Calls `progress` between the pieces of a long batch. If the disk is full, the caller may write the batch again.
    pub(crate) fn append(
        &mut self,
        meta: RaftMeta,
        body: &[u8],
        records: u32,
        progress: &dyn Fn(),
    ) -> io::Result<Span> {
        let mut batch = Vec::with_capacity(BATCH_HEAD + body.len());
        batch.resize(BATCH_HEAD, 0);
        batch.extend_from_slice(body);
        let span = self.log.write_in_pieces(&mut batch, records, meta, Some(progress))?;
        self.shared.space.count_stored_batch(body.len() as u64);
        Ok(span)
    }

    /// Reads the entries of this term with these `indices`, which `span` begins with. The text of an error is complete.
    pub(crate) fn read_entries(
        &self,
        span: Span,
        term: u64,
        indices: Range<u64>,
    ) -> Result<Vec<(EntryId, Bytes)>, String> {
        let name = segment_name(span.segment);
        let failure = |reason: &dyn std::fmt::Display| format!("Cannot read {name} for another node: {reason}");
        let read = self.log.disk().read_at(&name, span.start, (span.end - span.start) as usize);
        let bytes = Bytes::from(read.map_err(|error| failure(&error))?);
        let mut rest = &bytes[..];
        let batches = std::iter::from_fn(|| Batch::parse(rest).inspect(|batch| rest = &rest[batch.len()..]));
        let mut entries = batches.filter(|batch| batch.head.meta.index > 0);
        let read_entry = |index| {
            let batch = entries.next().filter(|it| (it.head.meta.term, it.head.meta.index) == (term, index));
            let batch = batch.ok_or_else(|| failure(&format_args!("entry {index} is damaged")))?;
            Ok((EntryId { term, index }, bytes.slice_ref(batch.body())))
        };
        indices.map(read_entry).collect()
    }

    /// Whether a batch is written but not durable.
    pub(crate) fn wants_sync(&self) -> bool {
        self.log.wants_sync()
    }

    /// Bytes that can be written without asking the disk for space.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.log.free_bytes()
    }

    /// The free space that the disk reports.
    pub(crate) fn disk_free_bytes(&self) -> Option<u64> {
        self.log.disk().free_bytes()
    }

    /// The name of the newest segment if someone has deleted or replaced it.
    pub(crate) fn deleted_segment(&self) -> Option<String> {
        self.log.deleted_segment()
    }

    /// Stores the hard state. It is durable then.
    pub(crate) fn save_hard_state(&self, hard_state: StoredHardState) -> io::Result<()> {
        self.log.manifest().set_hard_state(hard_state)
    }

    /// Stores how the time of the leader runs. On a full disk, the earlier anchor stays.
    pub(crate) fn save_anchor(&self, anchor: ClockAnchor) -> io::Result<()> {
        self.log.manifest().update(|parts| parts.anchor = Some(anchor)).or_else(unless_full)
    }

    /// Writes and syncs twice, without a change. Does not return while the disk hangs.
    pub(crate) fn probe_disk(&self) -> io::Result<()> {
        self.log.manifest().update(|_| ()).or_else(unless_full)
    }

    /// Reads a part of the snapshot of the records up to `index`. The text of an error is complete.
    pub(crate) fn read_snapshot(&self, index: u64, offset: u64, bytes: usize) -> Result<Vec<u8>, String> {
        let name = snapshot_name(index);
        let read = self.log.disk().read_at(&name, offset, bytes);
        read.map_err(|error| format!("Cannot read {name} for another node: {error}"))
    }

    /// Reserves the space for a snapshot of `bytes`, and for the segment after it.
    pub(crate) fn receive_snapshot(&mut self, bytes: u64) -> io::Result<ReceivedSnapshot> {
        let file = self.log.disk().create(RECEIVED, bytes)?;
        self.log.prepare_continuation()?;
        Ok(ReceivedSnapshot(file))
    }

    /// Frees space after the disk had none for a received snapshot.
    pub(crate) fn give_up_received_snapshot(&self) {
        // If the file cannot be removed, the next snapshot or the next start replaces it.
        let _ = self.log.disk().remove(RECEIVED);
        free_space_for_download(self.log.disk(), self.shared);
    }

    /// Gives a received snapshot, which ends with the entry `last`, the index after the last record. Returns that.
    pub(crate) fn complete_snapshot(&self, file: &mut ReceivedSnapshot, last: EntryId) -> io::Result<u64> {
        let index = self.log.last() + 1;
        file.write_at(&head(index, Some(last)), 0).map(|()| index)
    }

    /// Reads the received snapshot; `None` if it is damaged.
    pub(crate) fn check_received_snapshot(&self, index: u64) -> Option<SoundSnapshot> {
        check_file(self.log.disk(), RECEIVED.to_owned(), index).ok()
    }

    /// Makes the received snapshot the beginning of the log, and stores `hard_state` in the same write of the manifest.
    /// After an error that [`is_full`](super::disk::is_full), nothing has changed.
    pub(crate) fn install_snapshot(&mut self, snapshot: &SoundSnapshot, hard_state: StoredHardState) -> io::Result<()> {
        let SoundSnapshot { index, bytes, .. } = *snapshot;
        // The log may have used the reserved file during the download.
        self.log.prepare_continuation()?;
        rename_on_full_disk(self.log.disk(), RECEIVED, &snapshot_name(index), self.shared.space.segment_bytes())?;
        // Any error ends the server, even if the disk is only full: the next start may find the snapshot, and then the
        // log must not have later records.
        self.continue_after(index, hard_state).map_err(io::Error::other)?;
        self.log.manifest().expect_snapshot(Some((index, bytes)));
        self.shared.space.note_received_snapshot(index, bytes);
        Ok(())
    }

    fn continue_after(&mut self, index: u64, hard_state: StoredHardState) -> io::Result<()> {
        self.log.disk().sync_directory()?;
        let bytes = self.log.continue_after_snapshot(index + 1)?;
        self.log.manifest().update(|parts| {
            (parts.newest, parts.newest_bytes, parts.last, parts.hard_state) = (index + 1, bytes, index, hard_state);
            (parts.snapshot, parts.base) = (Some(index), Some(index));
        })
    }

    /// Removes the files that the installed snapshot has replaced.
    pub(crate) fn remove_replaced_files(&self) -> io::Result<()> {
        let disk = self.log.disk();
        keep_snapshots(disk, 1, &|name| disk.remove(name))
    }
}
