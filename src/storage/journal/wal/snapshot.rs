//! Snapshots: files with entries that build the State as of one record. A snapshot is written under a temporary name,
//! synced, and renamed.
//!
//! ```text
//! file    magic 8, index of the last record it covers 8, unused 8, CRC32C of these 4, zero 4; then frames
//!         in a cluster also the last Raft entry that it covers: its term 8 instead of the unused bytes, its number 8
//! frame   bytes 4, CRC32C of the one before and these bytes 4, then the bytes: a record as in the log
//! end     all ones 4, CRC32C 4, number of frames 8
//!         in a cluster whose members have changed: bytes 4, CRC32C of these 4, then the list of the members
//!         with padding (see `reserve/reuse.rs`): all ones 4, then any bytes
//! ```
//!
//! The magic begins with `HFSNAP`. With padding, the file is longer than `aof_base_size`.
//! `database/command/snapshot.rs` makes the entries.

use super::disk::{Disk, DiskFile, SYNC_INTERVAL_BYTES, is_full};
use super::files::{PADDING_MAGIC, PART, snapshot_name};
use super::frame::{changes_members, push_record, split_record};
use super::manifest::{Manifest, Parts};
use super::reserve::SnapshotSpace;
use super::shared::WalShared;
use super::{WalError, log_warning};
use crate::base::time::{ClockAnchor, Millis};
use crate::storage::journal::{Entry, Position, Snapshot};
use bytes::Bytes;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;

const MAGIC: &[u8; 8] = b"HFSNAP\x00\x01";
const CLUSTER_MAGIC: &[u8; 8] = b"HFSNAP\x00\x02";
const HEAD: usize = 32;
const CLUSTER_HEAD: usize = 40;
const END: u32 = u32::MAX;
/// Size of the buffer. It is small, because it counts for `maxmemory`.
const CHUNK: usize = 128 << 10;

/// The head of a snapshot of records up to `index`. In a cluster, `last` is the last Raft entry that it covers.
pub(super) fn head(index: u64, last: Option<EntryId>) -> Vec<u8> {
    let mut head = [*if last.is_some() { CLUSTER_MAGIC } else { MAGIC }, index.to_le_bytes()].concat();
    match last {
        None => head.extend([0; 8]),
        Some(last) => head.extend([last.term.to_le_bytes(), last.index.to_le_bytes()].concat()),
    }
    let sum = crc32c::crc32c(&head);
    head.extend_from_slice(&sum.to_le_bytes());
    head.extend([0; 4]);
    head
}

/// Whether `found` is a head of the first version, which stored a time in the bytes that are now unused.
fn is_old_head(found: &[u8], index: u64) -> bool {
    let sum = u64::from(crc32c::crc32c(&found[..24]));
    found[..16] == head(index, None)[..16] && found[24..] == sum.to_le_bytes()
}

/// An entry of the Raft log. Two nodes that have it have the same entries before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct EntryId {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// A snapshot without damage.
#[derive(Debug, Clone)]
pub(crate) struct SoundSnapshot {
    /// Index of the last record that it covers.
    pub(crate) index: u64,
    /// In a cluster, the last Raft entry that it covers.
    pub(crate) last: EntryId,
    pub(crate) time: Millis,
    /// Its length without padding.
    pub(crate) bytes: u64,
    /// The list of the cluster's members as of this entry; `None` if they never changed.
    pub(crate) members: Option<Bytes>,
}

/// A snapshot that is being written.
pub(crate) struct SnapshotWriter {
    disk: Arc<dyn Disk>,
    manifest: Arc<Manifest>,
    shared: Arc<WalShared>,
    /// `None` until the first write.
    file: Option<Box<dyn DiskFile>>,
    index: u64,
    /// The epoch of the log when the snapshot began.
    epoch: u32,
    /// Whether its data do not result from the records before it.
    is_base: bool,
    /// See [`Snapshot::try_omit_expired_keys`].
    omits_expired_keys: bool,
    /// How server time runs.
    anchor: Option<ClockAnchor>,
    space: SnapshotSpace,
    /// Time of the last entry.
    time: Millis,
    bytes: Vec<u8>,
    written: u64,
    synced: u64,
    sum: u32,
    frames: u64,
    finished: bool,
    /// Prevents other processes from using the log.
    pub(super) lock: Option<Arc<dyn Send + Sync>>,
}

impl SnapshotWriter {
    /// Does not use the disk, because the engine calls it and the disk may hang.
    pub(super) fn begin(
        disk: Arc<dyn Disk>,
        manifest: Arc<Manifest>,
        shared: Arc<WalShared>,
        index: u64,
        is_base: bool,
        anchor: Option<ClockAnchor>,
    ) -> Self {
        let (space, epoch) = (SnapshotSpace::new(Arc::clone(&disk), Arc::clone(&shared)), shared.epoch());
        // The head gets its final contents when the last Raft entry is known.
        let bytes = head(index, shared.is_cluster().then(EntryId::default));
        Self {
            disk,
            manifest,
            shared,
            file: None,
            index,
            epoch,
            is_base,
            omits_expired_keys: false,
            anchor,
            lock: None,
            space,
            time: Millis::default(),
            bytes,
            written: 0,
            synced: 0,
            sum: 0,
            frames: 0,
            finished: false,
        }
    }

    fn part_name(&self) -> String {
        snapshot_name(self.index) + PART
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.file.is_none() {
            self.file = Some(self.space.take(&self.part_name())?);
        }
        let file = self.file.as_mut().expect("it was just opened");
        match file.write_at(&self.bytes, self.written) {
            Err(error) if is_full(&error) => {
                self.space.remove_spare_files()?;
                file.write_at(&self.bytes, self.written)?;
            }
            written => written?,
        }
        self.written += self.bytes.len() as u64;
        self.bytes.clear();
        if self.written - self.synced > SYNC_INTERVAL_BYTES {
            file.sync()?;
            self.disk.update_free_bytes(self.written - self.synced);
            self.synced = self.written;
        }
        Ok(())
    }
}

/// The length of a file that ends like the snapshot of a single server.
pub(super) fn complete_len(disk: &dyn Disk, name: &str) -> Option<u64> {
    const END_BYTES: u64 = 16;
    let len = disk.len(name).ok()?;
    (disk.read_at(name, len.checked_sub(END_BYTES)?, 4).ok()? == END.to_le_bytes()).then_some(len)
}

impl Snapshot for SnapshotWriter {
    fn try_omit_expired_keys(&mut self) -> bool {
        // All nodes must have the same keys. After the first snapshot of a log, the engine may extend ended leases.
        self.omits_expired_keys = !self.shared.is_cluster() && !self.is_base;
        self.omits_expired_keys
    }

    fn push(&mut self, entry: &Entry) -> io::Result<()> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 8]);
        push_record(&mut self.bytes, entry);
        let (head, record) = self.bytes[start..].split_at_mut(8);
        self.sum = crc32c::crc32c_append(self.sum, record);
        let length = u32::try_from(record.len()).map_err(io::Error::other)?;
        head[..4].copy_from_slice(&length.to_le_bytes());
        head[4..].copy_from_slice(&self.sum.to_le_bytes());
        self.frames += 1;
        self.time = entry.at;
        if self.bytes.len() >= CHUNK { self.flush() } else { Ok(()) }
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.complete_file()?;
        if self.shared.is_cluster() {
            // The log's thread publishes it, once its State is committed.
            let shared = Arc::clone(&self.shared);
            shared.queue_snapshot(self);
            return Ok(());
        }
        // Else a crash could leave a log that ends before the snapshot: the one before it would be of no use.
        self.shared.wait_until_durable(Position { epoch: self.epoch, index: self.index })?;
        if !self.shared.is_used_at_restart() && !self.shared.replaces_deleted {
            // The server can continue without a log. With one that it cannot compact, it would soon refuse renewals.
            self.space.check_capacity(self.written)?;
        }
        self.publish(|_| ())
    }
}

impl SnapshotWriter {
    /// Must be called after the last entry. The file is durable then.
    pub(super) fn complete_file(&mut self) -> io::Result<()> {
        let sum = crc32c::crc32c_append(self.sum, &self.frames.to_le_bytes());
        self.bytes.extend_from_slice(&END.to_le_bytes());
        self.bytes.extend_from_slice(&sum.to_le_bytes());
        self.bytes.extend_from_slice(&self.frames.to_le_bytes());
        self.flush()?;
        let (part, file) = (self.part_name(), self.file.as_deref_mut().expect("it was flushed"));
        self.space.trim(file, &part, self.written)
    }

    /// Publishes the snapshot of a Raft node, whose State consists of the entries up to `last`. They are committed.
    /// `members` lists those of this moment, if they have ever changed.
    pub(crate) fn publish_in_cluster(self, last: EntryId, members: Option<Bytes>) -> io::Result<SoundSnapshot> {
        self.publish_with(last, members, |_| ())
    }

    /// Like [`SnapshotWriter::publish_in_cluster`]. `change` changes the manifest in the same write.
    pub(super) fn publish_with(
        mut self,
        last: EntryId,
        members: Option<Bytes>,
        change: impl FnOnce(&mut Parts),
    ) -> io::Result<SoundSnapshot> {
        if let Some(list) = &members {
            for number in [list.len() as u32, crc32c::crc32c(list)] {
                self.bytes.extend(number.to_le_bytes());
            }
            self.bytes.extend_from_slice(list);
            self.flush()?;
        }
        let file = self.file.as_mut().expect("the file is complete");
        file.write_at(&head(self.index, Some(last)), 0)?;
        file.sync()?;
        self.publish(change)?;
        Ok(SoundSnapshot { index: self.index, last, time: self.time, bytes: self.written, members })
    }

    /// Makes the snapshot the one that a recovery begins with. `change` changes the manifest in the same write.
    fn publish(&mut self, change: impl FnOnce(&mut Parts)) -> io::Result<()> {
        assert!(self.bytes.is_empty() && !self.finished, "a snapshot is published once, when its file is complete");

        // The new file may replace a snapshot of the same records, which has another length.
        self.manifest.expect_snapshot(None);
        self.space.rename(&self.part_name(), &snapshot_name(self.index))?;
        self.manifest.expect_snapshot(Some((self.index, self.written)));
        self.disk.sync_directory()?;
        self.manifest.update(|parts| {
            parts.last = parts.last.max(self.index);
            parts.snapshot = Some(self.index);
            if self.is_base {
                (parts.base, parts.ends, parts.anchor) = (Some(self.index), None, self.anchor);
                parts.lacks_records = false;
            } else if self.omits_expired_keys {
                parts.base = Some(self.index);
            }
            change(parts);
        })?;
        self.finished = true;
        self.space.note_published(self.index, self.written);
        if self.shared.is_used_at_restart() { Ok(()) } else { self.shared.begin_use_at_restart() }
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if self.file.is_some() {
            self.space.give_back(&self.part_name(), self.finished);
        }
        self.shared.end_snapshot();
    }
}

/// Reads the snapshot of all records up to `index`, and passes its entries to `take`. Checks all checksums. Some
/// entries may have been passed before an error.
pub(super) fn read_snapshot(
    disk: &dyn Disk,
    index: u64,
    take: &mut dyn FnMut(Entry) -> Result<(), String>,
) -> Result<SoundSnapshot, WalError> {
    read_file(disk, snapshot_name(index), index, take)
}

fn read_file(
    disk: &dyn Disk,
    name: String,
    index: u64,
    take: &mut dyn FnMut(Entry) -> Result<(), String>,
) -> Result<SoundSnapshot, WalError> {
    let source = disk.read(&name).map_err(|error| WalError::Io { file: name.clone(), error })?;
    let mut reader = Frames { source: BufReader::new(source), name, at: 0 };
    let mut found = reader.bytes(HEAD)?;
    let last = if found.starts_with(CLUSTER_MAGIC) {
        found.extend(reader.bytes(CLUSTER_HEAD - HEAD)?);
        let number = |at: usize| u64::from_le_bytes(found[at..at + 8].try_into().expect("eight bytes"));
        Some(EntryId { term: number(16), index: number(24) })
    } else {
        None
    };
    if found != head(index, last) && !is_old_head(&found, index) {
        return Err(reader.corrupt(0, "its head is damaged"));
    }
    let (mut time, last) = (Millis::default(), last.unwrap_or_default());
    let (mut sum, mut frames) = (0, 0_u64);
    loop {
        let start = reader.at;
        let length = reader.number()?;
        let expected = reader.number()?;
        if length == END {
            let count = reader.bytes(8)?;
            let sound = crc32c::crc32c_append(sum, &count) == expected && count == frames.to_le_bytes();
            let (bytes, mut members) = (reader.at, None);
            if sound && !reader.is_at_end()? {
                let length = reader.number()?;
                if length.to_le_bytes() == PADDING_MAGIC {
                    return Ok(SoundSnapshot { index, last, time, bytes, members });
                }
                members = Some(reader.members(bytes, length)?);
            }
            return match (sound, reader.is_at_end()?) {
                (true, true) => Ok(SoundSnapshot { index, last, time, bytes: reader.at, members }),
                _ => Err(reader.corrupt(start, "its end is damaged")),
            };
        }
        let record = reader.bytes(length as usize)?;
        sum = crc32c::crc32c_append(sum, &record);
        if sum != expected {
            return Err(reader.corrupt(start, "a checksum is wrong"));
        }
        frames += 1;
        let entry = split_record(&record).filter(|(_, rest)| rest.is_empty()).map(|(entry, _)| entry);
        let entry = entry.ok_or_else(|| reader.corrupt(start, "a record is invalid"))?;
        time = entry.at;
        take(entry).map_err(|text| WalError::Refused { file: reader.name.clone(), text })?;
    }
}

/// Checks a snapshot. Logs an error.
pub(super) fn check_snapshot(disk: &dyn Disk, index: u64) -> Result<SoundSnapshot, WalError> {
    check_file(disk, snapshot_name(index), index)
}

/// Checks a snapshot of the records up to `index`, in the file `name`. Logs an error.
pub(super) fn check_file(disk: &dyn Disk, name: String, index: u64) -> Result<SoundSnapshot, WalError> {
    let checked = read_file(disk, name, index, &mut |_| Ok(()));
    if let Err(error) = &checked {
        log_warning(&format!("A snapshot is damaged: {error}"));
    }
    checked
}

struct Frames<R> {
    source: BufReader<R>,
    name: String,
    at: u64,
}

impl<R: Read> Frames<R> {
    /// The next bytes. A damaged `length` allocates at most 2 MiB more than the file has.
    fn bytes(&mut self, length: usize) -> Result<Vec<u8>, WalError> {
        let mut bytes = Vec::with_capacity(length.min(16 * CHUNK));
        let read = self.source.by_ref().take(length as u64).read_to_end(&mut bytes);
        let count = read.map_err(|error| WalError::Io { file: self.name.clone(), error })?;
        if count < length {
            return Err(self.corrupt(self.at, "it ends too early"));
        }
        self.at += length as u64;
        Ok(bytes)
    }

    fn number(&mut self) -> Result<u32, WalError> {
        Ok(u32::from_le_bytes(self.bytes(4)?.try_into().expect("four bytes")))
    }

    /// Reads the list of members after its `length`, which was at the offset `start`.
    fn members(&mut self, start: u64, length: u32) -> Result<Bytes, WalError> {
        let sum = self.number()?;
        let list = self.bytes(length as usize)?;
        let members = Some(Bytes::from(list)).filter(|list| changes_members(list) && crc32c::crc32c(list) == sum);
        members.ok_or_else(|| self.corrupt(start, "the list of members is damaged"))
    }

    fn is_at_end(&mut self) -> Result<bool, WalError> {
        let rest = self.source.fill_buf().map_err(|error| WalError::Io { file: self.name.clone(), error })?;
        Ok(rest.is_empty())
    }

    fn corrupt(&self, offset: u64, text: &str) -> WalError {
        WalError::Corrupt { file: self.name.clone(), offset, text: text.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::journal::wal::simulated::Simulated;

    /// A test of the whole directory would pass without this, because the log falls back to its first segment.
    #[test]
    fn snapshots_of_older_versions_are_sound() {
        for (format, index) in [(1, 8), (2, 7)] {
            let (disk, name) = (Simulated::default(), snapshot_name(index));
            let path = format!("{}/tests/old-journal/format-{format}/{name}", env!("CARGO_MANIFEST_DIR"));
            let bytes = std::fs::read(path).expect("a file");
            let mut file = disk.create(&name, 0).expect("a directory");
            file.write_at(&bytes, 0).and_then(|()| file.sync()).expect("there is space");
            assert!(check_snapshot(&disk, index).is_ok(), "{format}");
            disk.flip(&name, 17, 0);
            assert!(check_snapshot(&disk, index).is_err(), "{format}");
        }
    }
}
