//! The manifest names the files that the log consists of, so that a missing file is damage and not the end of the log.
//!
//! A file is durable before the manifest names it, and the manifest names a segment before a record is written to that.
//! So a crash leaves at most a segment without records that the manifest does not name. Segments between the first and
//! the newest need no names: each begins with the record after the last one of the segment before it.
//!
//! In a cluster the manifest also keeps the term and the vote of this node. They change rarely, must be durable at
//! once, and must outlive every segment.
//!
//! ```text
//! file  two slots of 4096 bytes, written one after the other, so that an interrupted write leaves one of them;
//!       the slot with the higher number counts
//! slot  magic 8, CRC32C of what follows in the first 512 bytes 4, zero 4, number of the write 8, then the fields of
//!       `Parts`, 8 each, then zeros, where later versions can have more fields
//! ```
//!
//! The space of both slots is reserved from the beginning, so a full disk does not prevent a write.

use super::WalError;
use super::disk::{Disk, DiskFile, is_full};
use super::files::{Files, PADDING_MAGIC, PART, segment_name, snapshot_name};
use super::frame::{SEGMENT_HEAD, segment_format};
use crate::base::time::ClockAnchor;
use parking_lot::Mutex;
use std::io::{self, Read};
use std::sync::Arc;

#[cfg(test)]
mod tests;

/// Name of the file.
pub(super) const MANIFEST: &str = "holdfast.manifest";

const MAGIC: &[u8; 8] = b"HFMAN\x00\x00\x01";
const SLOT: usize = 4096;
/// Bytes of a slot that are written: a sector.
const USED: usize = 512;
/// In the place of an index that is absent.
const NONE: u64 = u64::MAX;

/// What the log must consist of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Parts {
    /// First index of the newest segment.
    pub(super) newest: u64,
    /// The least length of that segment; 0 if it is unknown. A crash does not shorten a segment.
    pub(super) newest_bytes: u64,
    /// Index of a record that the log reaches at least: the last one when the manifest was written.
    pub(super) last: u64,
    /// Last index of the newest snapshot.
    pub(super) snapshot: Option<u64>,
    /// The oldest snapshot that a recovery may begin with. Its data did not result from the records before it.
    pub(super) base: Option<u64>,
    /// The log ends with this record. Newer files are of a log that was being started with other data, and count only
    /// once the first snapshot of those is finished.
    pub(super) ends: Option<u64>,
    /// A running server has continued without this log: it began to replace the log and has not finished, or someone
    /// had moved the log.
    pub(super) lacks_records: bool,
    /// How server time runs in the process that writes the log.
    pub(super) anchor: Option<ClockAnchor>,
    pub(super) hard_state: StoredHardState,
}

/// Raft's hard state and the id of the node: what it must never forget besides its log. All zero on a single server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct StoredHardState {
    /// The id of this node.
    pub(crate) node: u64,
    /// The newest term that it has seen.
    pub(crate) term: u64,
    /// The node that got its vote in this term; 0 if none did.
    pub(crate) vote: u64,
    /// An entry that was committed when this was written.
    pub(crate) committed: u64,
}

impl Parts {
    /// What a log without a manifest consists of, as far as the files tell.
    pub(super) fn of(files: &Files) -> Self {
        Self {
            newest: files.segments.last().copied().unwrap_or(0),
            newest_bytes: 0,
            last: 0,
            snapshot: files.snapshots.first().copied(),
            // Only data from elsewhere make a snapshot before the first record.
            base: files.snapshots.last().copied().filter(|index| *index == 0),
            ends: None,
            lacks_records: false,
            anchor: None,
            hard_state: StoredHardState::default(),
        }
    }

    /// Fails if the server has marked this log as incomplete, because files of it were deleted or moved.
    pub(super) fn check_complete(&self) -> Result<(), WalError> {
        if !self.lacks_records {
            return Ok(());
        }
        let text = "was deleted, replaced or moved while the server ran, so later changes may be missing".to_owned();
        Err(WalError::Missing { file: "A file of the journal".to_owned(), text })
    }

    /// Takes the files that do not count out of `files`, and names them in `files.parts`.
    pub(super) fn leave_out_newer(&mut self, files: &mut Files) {
        let Some(last) = self.ends else { return };
        // The newest segment of this log may be empty. It begins with the record after `last`, and the other log begins
        // one record later.
        let segments: Vec<_> = files.segments.extract_if(.., |first| *first > last + 1).map(segment_name).collect();
        files.parts.extend(segments);
        files.parts.extend(files.snapshots.extract_if(.., |index| *index > last).map(snapshot_name));
        self.newest = files.segments.last().copied().unwrap_or(0);
        self.newest_bytes = 0;
        self.last = self.last.min(last);
    }

    /// What the manifest in the directory says; `None` without a manifest.
    pub(super) fn read(disk: &dyn Disk) -> Result<Option<Self>, WalError> {
        Ok(Self::read_numbered(disk)?.map(|(parts, _)| parts))
    }

    fn read_numbered(disk: &dyn Disk) -> Result<Option<(Self, u64)>, WalError> {
        let mut bytes = Vec::new();
        match disk.read(MANIFEST).and_then(|mut file| file.read_to_end(&mut bytes)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(WalError::Io { file: MANIFEST.to_owned(), error }),
            Ok(_) => {}
        }
        let newest = bytes.chunks(SLOT).filter_map(Self::parse).max_by_key(|(_, number)| *number);
        let damaged =
            || WalError::Corrupt { file: MANIFEST.to_owned(), offset: 0, text: "no slot is sound".to_owned() };
        newest.ok_or_else(damaged).map(Some)
    }

    fn parse(slot: &[u8]) -> Option<(Self, u64)> {
        let slot = slot.get(..USED)?;
        let sum = crc32c::crc32c(&slot[12..]).to_le_bytes();
        if !slot.starts_with(MAGIC) || slot[8..12] != sum {
            return None;
        }
        let number = |at: usize| u64::from_le_bytes(slot[at..at + 8].try_into().expect("eight bytes"));
        let index = |at| Some(number(at)).filter(|index| *index != NONE);
        let boot = u128::from(number(56)) | u128::from(number(64)) << 64;
        let anchor = ClockAnchor { boot: Some(boot), ahead_us: number(72) as i64 };
        let anchor = (boot != 0).then_some(anchor);
        let (newest, last, snapshot, base) = (number(24), number(32), index(40), index(48));
        // Zero in a manifest that is older than this field.
        let ends = number(80).checked_sub(1);
        let hard_state =
            StoredHardState { node: number(88), term: number(96), vote: number(104), committed: number(112) };
        let (newest_bytes, lacks_records) = (number(120), number(128) != 0);
        Some((Self { newest, newest_bytes, last, snapshot, base, ends, lacks_records, anchor, hard_state }, number(16)))
    }

    fn slot(&self, number: u64) -> [u8; USED] {
        let mut slot = [0; USED];
        slot[..8].copy_from_slice(MAGIC);
        let index = |index: Option<u64>| index.unwrap_or(NONE);
        let (boot, ahead_us) = self.anchor.map_or((0, 0), |anchor| (anchor.boot.unwrap_or(0), anchor.ahead_us as u64));
        let numbers = [
            number,
            self.newest,
            self.last,
            index(self.snapshot),
            index(self.base),
            boot as u64,
            (boot >> 64) as u64,
            ahead_us,
            self.ends.map_or(0, |last| last + 1),
            self.hard_state.node,
            self.hard_state.term,
            self.hard_state.vote,
            self.hard_state.committed,
            self.newest_bytes,
            self.lacks_records.into(),
        ];
        for (field, number) in slot[16..].chunks_mut(8).zip(numbers) {
            field.copy_from_slice(&number.to_le_bytes());
        }
        let sum = crc32c::crc32c(&slot[12..]);
        slot[8..12].copy_from_slice(&sum.to_le_bytes());
        slot
    }
}

/// The manifest of a log that is open.
pub(super) struct Manifest {
    disk: Arc<dyn Disk>,
    state: Mutex<State>,
}

struct State {
    parts: Parts,
    /// Number of the newest write.
    number: u64,
    /// `None` until the first write.
    file: Option<Box<dyn DiskFile>>,
    /// The first index of each segment, oldest first.
    segments: Vec<u64>,
    /// The index and the length of a snapshot that was sound.
    expected_snapshot: Option<(u64, u64)>,
}

impl State {
    /// Keeps only the segments that a restart reads.
    fn forget_old_segments(&mut self) {
        let after = self.parts.snapshot.unwrap_or(0);
        let oldest = self.segments.iter().rposition(|first| *first <= after + 1);
        self.segments.drain(..oldest.unwrap_or(0));
    }
}

impl Manifest {
    /// The manifest in the directory. If there is none, it is made and says `initial`; on a full disk the first update
    /// that finds space makes it.
    pub(super) fn open(disk: Arc<dyn Disk>, initial: Parts) -> Result<Self, WalError> {
        let io = |error| WalError::Io { file: MANIFEST.to_owned(), error };
        let segments = Files::list(&*disk).map_err(io)?.segments;
        if let Some((parts, number)) = Parts::read_numbered(&*disk)? {
            let file = Some(disk.open(MANIFEST).map_err(io)?);
            return Ok(Self {
                disk,
                state: Mutex::new(State { parts, number, file, segments, expected_snapshot: None }),
            });
        }
        let state = State { parts: initial, number: 0, file: None, segments, expected_snapshot: None };
        let manifest = Self { disk, state: Mutex::new(state) };
        match manifest.update(|_| ()) {
            Err(error) if !is_full(&error) => Err(io(error)),
            _ => Ok(manifest),
        }
    }

    /// Names the newest segment. It must be durable, and so must all records up to `last`.
    pub(super) fn name_segment(&self, first: u64, bytes: u64, last: u64) -> io::Result<()> {
        self.update(|parts| (parts.newest, parts.newest_bytes, parts.last) = (first, bytes, last))
    }

    /// What the log consists of.
    pub(super) fn parts(&self) -> Parts {
        self.state.lock().parts
    }

    /// Whether a restart reads the segment that begins with record `first`.
    pub(super) fn needs_segment(&self, first: u64) -> bool {
        let mut state = self.state.lock();
        state.forget_old_segments();
        state.segments.binary_search(&first).is_ok()
    }

    /// The name of a file that the log needs, and that someone has deleted or replaced. If someone replaces the whole
    /// directory, the manifest is another file.
    pub(super) fn deleted_file(&self) -> Option<String> {
        // While it is locked, the log replaces none of these files.
        let mut state = self.state.lock();
        state.forget_old_segments();
        if self.is_moved(&state)? {
            return Some(MANIFEST.to_owned());
        }
        let files = self.disk.list().ok()?;
        let segments = state.segments.iter().copied().map(segment_name);
        let missing = segments.chain(state.parts.snapshot.map(snapshot_name)).find(|name| !files.contains(name));
        missing.or_else(|| self.overwritten_file(&state))
    }

    /// Whether the open manifest is no longer at its path; `None` after an error.
    fn is_moved(&self, state: &State) -> Option<bool> {
        state.file.as_ref().map_or(Some(false), |file| self.disk.has(MANIFEST, &**file).ok().map(|has| !has))
    }

    /// Must be called when the log ends. If someone has moved its directory, the server writes its later changes to the
    /// old path. So this marks the log as incomplete.
    pub(super) fn mark_if_moved(&self) -> io::Result<()> {
        let is_moved = self.is_moved(&self.state.lock()) == Some(true);
        if is_moved { self.update(|parts| parts.lacks_records = true) } else { Ok(()) }
    }

    /// The name of a file that someone has truncated or overwritten. Reads only a few bytes of each file.
    fn overwritten_file(&self, state: &State) -> Option<String> {
        match Parts::read_numbered(&*self.disk) {
            // A write that has failed may have reached the file.
            Ok(Some((_, number))) if number == state.number + 1 => {}
            Ok(found) if found == Parts::parse(&state.parts.slot(state.number)) => {}
            Err(WalError::Io { .. }) => return None,
            _ if state.file.is_some() => return Some(MANIFEST.to_owned()),
            _ => {}
        }
        if let Some((index, length)) = state.expected_snapshot.filter(|(index, _)| state.parts.snapshot == Some(*index))
            && self.disk.len(&snapshot_name(index)).ok()? != length
            && self.disk.read_at(&snapshot_name(index), length, PADDING_MAGIC.len()).ok()? != PADDING_MAGIC
            // The log may have removed the padding meanwhile.
            && self.disk.len(&snapshot_name(index)).ok()? != length
        {
            return Some(snapshot_name(index));
        }
        let newest = segment_name(state.parts.newest);
        if state.parts.newest_bytes > 0 && self.disk.len(&newest).ok()? < state.parts.newest_bytes {
            return Some(newest);
        }
        let lacks_head = |first: &u64| {
            let head = self.disk.read_at(&segment_name(*first), 0, SEGMENT_HEAD);
            head.is_ok_and(|head| segment_format(&head, *first).is_none())
        };
        state.segments.iter().copied().find(lacks_head).map(segment_name)
    }

    /// Sets the index and the length of the snapshot that [`Manifest::deleted_file`] expects.
    pub(super) fn expect_snapshot(&self, index_and_length: Option<(u64, u64)>) {
        self.state.lock().expected_snapshot = index_and_length;
    }

    /// Notes that this log ends with record `last`, and that newer files belong to a log with other data.
    pub(super) fn begin_other_data(&self, last: u64, lacks_records: bool) -> io::Result<()> {
        self.update(|parts| (parts.ends, parts.lacks_records) = (Some(last), parts.lacks_records || lacks_records))
    }

    /// Makes the hard state durable.
    pub(super) fn set_hard_state(&self, hard_state: StoredHardState) -> io::Result<()> {
        self.update(|parts| parts.hard_state = hard_state)
    }

    /// Changes the parts, and makes that durable. After an error the old or the new parts count.
    pub(super) fn update(&self, change: impl FnOnce(&mut Parts)) -> io::Result<()> {
        let mut state = self.state.lock();
        let mut parts = state.parts;
        change(&mut parts);
        // If a slot is damaged, the other one counts. With old parts the server could discard data or vote twice.
        self.write_slot(&mut state, parts)?;
        self.write_slot(&mut state, parts)
    }

    /// Overwrites the older slot.
    fn write_slot(&self, state: &mut State, parts: Parts) -> io::Result<()> {
        let number = state.number + 1;
        let slot = parts.slot(number);
        let offset = number % 2 * SLOT as u64;
        if let Some(file) = &mut state.file {
            file.write_at(&slot, offset)?;
            file.sync()?;
        } else {
            let part = MANIFEST.to_owned() + PART;
            let mut file = self.disk.create(&part, 2 * SLOT as u64)?;
            file.write_at(&slot, offset)?;
            file.sync()?;
            self.disk.rename(&part, MANIFEST)?;
            self.disk.sync_directory()?;
            state.file = Some(file);
        }
        (state.parts, state.number) = (parts, number);
        state.segments.retain(|first| *first < parts.newest);
        // 0 until the first segment has begun.
        state.segments.extend((parts.newest > 0).then_some(parts.newest));
        Ok(())
    }
}
