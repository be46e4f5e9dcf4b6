//! The files of a log: segments, named by the index of their first record, and snapshots, named by the index of the
//! last record that they cover.

use super::disk::{Disk, is_gone};
use super::frame::{Batch, Format, is_of_later_version, segment_format, was_durable};
use super::manifest::Parts;
use super::segment_reader::SegmentReader;
use super::{WalError, log_warning};
use crate::base::time::Millis;
use std::io;

/// Suffix of unfinished files.
pub(super) const PART: &str = ".part";

/// The file that is prepared for the next segment.
pub(super) const NEXT: &str = "holdfast.next.part";

/// The file that holds space for the next snapshot.
pub(super) const RESERVE: &str = "holdfast.reserve";

/// The file in which the server notes where the data of the log come from. It is complete, but has the name of an
/// unfinished file, so that releases which do not maintain it remove it.
pub(crate) const LINEAGE_FILE: &str = "holdfast.lineage.part";

/// The first bytes of the padding after a snapshot.
pub(super) const PADDING_MAGIC: [u8; 4] = [0xff; 4];

const SEGMENT: (&str, &str) = ("holdfast.", ".log");
const SNAPSHOT: (&str, &str) = ("holdfast.", ".snapshot");

pub(super) fn segment_name(first: u64) -> String {
    format!("{}{first:016x}{}", SEGMENT.0, SEGMENT.1)
}

pub(super) fn snapshot_name(last: u64) -> String {
    format!("{}{last:016x}{}", SNAPSHOT.0, SNAPSHOT.1)
}

pub(super) fn is_snapshot(name: &str) -> bool {
    index_of(name, SNAPSHOT).is_some()
}

pub(super) fn is_unfinished_snapshot(name: &str) -> bool {
    name.strip_suffix(PART).is_some_and(is_snapshot)
}

fn index_of(name: &str, (prefix, suffix): (&str, &str)) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok())?
}

/// The files in the directory of a log.
#[derive(Debug, Default)]
pub(super) struct Files {
    /// First indices, oldest first.
    pub(super) segments: Vec<u64>,
    /// Last indices, newest first.
    pub(super) snapshots: Vec<u64>,
    /// Unfinished files.
    pub(super) parts: Vec<String>,
}

impl Files {
    pub(super) fn list(disk: &dyn Disk) -> io::Result<Self> {
        let mut files = Self::default();
        for name in disk.list()? {
            if let Some(first) = index_of(&name, SEGMENT) {
                files.segments.push(first);
            } else if let Some(last) = index_of(&name, SNAPSHOT) {
                files.snapshots.push(last);
            } else if name.starts_with(SEGMENT.0) && name.ends_with(PART) && name != LINEAGE_FILE {
                files.parts.push(name);
            }
        }
        files.segments.sort_unstable();
        files.snapshots.sort_unstable_by(|a, b| b.cmp(a));
        Ok(files)
    }

    /// Removes the unfinished files, except the one for the next segment.
    pub(super) fn remove_parts(&self, disk: &dyn Disk) -> Result<(), WalError> {
        let mut parts = self.parts.iter().filter(|part| *part != NEXT);
        parts.try_for_each(|part| remove_unfinished(disk, part).map_err(WalError::io(part)))
    }
}

/// Removes an unfinished file. Only logs a warning if the permission is denied.
pub(super) fn remove_unfinished(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            log_warning(&format!("Cannot remove the unfinished file {name}: {error}"));
            Ok(())
        }
        removed => removed,
    }
}

/// Removes or renames a file that no recovery needs.
pub(super) type Discard<'a> = &'a dyn Fn(&str) -> io::Result<()>;

/// Keeps the newest `count` snapshots, and the segments that the oldest of these needs; discards all others.
pub(super) fn keep_snapshots(disk: &dyn Disk, count: usize, discard: Discard<'_>) -> io::Result<()> {
    let files = Files::list(disk)?;
    files.snapshots.iter().skip(count).try_for_each(|last| discard(&snapshot_name(*last)))?;
    let Some(oldest) = files.snapshots.get(count - 1) else { return Ok(()) };
    for pair in files.segments.windows(2) {
        if pair[1] <= *oldest || pair[1] == oldest + 1 && !ends_without_records(disk, pair[0], pair[1])? {
            discard(&segment_name(pair[0]))?;
        }
    }
    disk.sync_directory()
}

/// Whether the last entry in the segment `first`, before the segment `next`, has no records. A snapshot of all records
/// before `next` may lack this entry.
fn ends_without_records(disk: &dyn Disk, first: u64, next: u64) -> io::Result<bool> {
    let name = segment_name(first);
    let search = || {
        let (mut reader, head) = SegmentReader::open(disk, &name, first)?;
        let is_entry = |batch: &Batch<'_>| batch.head.first == next && batch.head.meta.index > 0;
        let searched = reader.read_batches(|batch, _| if is_entry(batch) { Err(()) } else { Ok(()) })?;
        check_still_there(disk, &name).map(|()| segment_format(&head, first).is_some() && searched.is_err())
    };
    match search() {
        // `keep_snapshots` has removed it since the files were listed, so no recovery needs it.
        Err(error) if is_gone(&error) => Ok(false),
        found => found,
    }
}

/// Must be called after a segment was read, because a running server may have renamed it and begun to erase it.
fn check_still_there(disk: &dyn Disk, name: &str) -> io::Result<()> {
    disk.len(name).map(drop)
}

/// Must be called before the log is read: the server may have ended because a sync had failed.
pub(super) fn drop_cached_tail(disk: &dyn Disk) -> io::Result<()> {
    Files::list(disk)?.segments.last().map_or(Ok(()), |newest| disk.drop_cache(&segment_name(*newest)))
}

/// Where a log ends.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct End {
    /// Index of the last record.
    pub(super) last: u64,
    /// Its time; `None` if no record is newer than the snapshot.
    pub(super) time: Option<Millis>,
    /// The segment in which the log continues; `None` if it needs a new one.
    pub(super) tail: Option<Tail>,
    /// Index of the last record in a segment. A snapshot may go beyond it after a repair.
    pub(super) reached: u64,
    /// The newest segment with records that the manifest does not name.
    pub(super) unnamed: Option<u64>,
    /// The last batch of each segment that has records.
    pub(super) last_batches: Vec<BatchStart>,
}

/// The first bytes of a batch, which include its checksum. An older copy of its segment has other bytes there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchStart {
    /// First index of the segment.
    pub(super) segment: u64,
    /// Offset in the segment.
    pub(super) at: u64,
    pub(super) bytes: [u8; 8],
}

impl BatchStart {
    pub(super) fn of(segment: u64, at: u64, batch: &[u8]) -> Option<Self> {
        batch.first_chunk().map(|bytes| Self { segment, at, bytes: *bytes })
    }
}

/// Whole batches that follow each other in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    /// First index of the segment.
    pub(crate) segment: u64,
    /// The offset of the first batch, and the one after the last batch.
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// The newest segment as it was found.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Tail {
    /// Index of its first record.
    pub(super) first: u64,
    /// Offset of the next batch.
    pub(super) at: u64,
    /// Offset at which the remains of an unfinished batch end; `at` if there are none.
    pub(super) torn_until: u64,
    /// Length of the file.
    pub(super) len: u64,
    /// Checksum of the last batch.
    pub(super) before: u32,
    /// Whether the manifest names it, or it was written before there was a manifest.
    pub(super) is_named: bool,
    pub(super) format: Format,
}

/// Takes the batches of a log, in order.
pub(super) type TakeBatch<'a> = &'a mut dyn FnMut(&Batch<'_>, Span) -> Result<(), String>;

/// Reads the segments that hold the records after `after`, and passes all of their batches to `take`. Leaves out an
/// unfinished batch at the end, and logs that; any other damage is an error.
pub(super) fn read_log(
    disk: &dyn Disk,
    segments: &[u64],
    parts: Option<&Parts>,
    after: u64,
    take: TakeBatch<'_>,
) -> Result<End, WalError> {
    let mut end = End { last: after, time: None, tail: None, reached: 0, unnamed: None, last_batches: Vec::new() };
    let Some(mut start) = segments.iter().rposition(|first| *first <= after + 1) else {
        return segments.first().map_or(Ok(end), |first| Err(gap(after + 1, *first)));
    };
    if let [.., first, next] = segments[..=start]
        && next == after + 1
        && ends_without_records(disk, first, next).map_err(|error| WalError::Io { file: segment_name(first), error })?
    {
        start -= 1;
    }
    let mut next = segments[start];
    for (nth, &first) in segments.iter().enumerate().skip(start) {
        if first != next {
            return Err(gap(next, first));
        }
        next = read_segment(disk, first, nth + 1 == segments.len(), parts, take, &mut end)?;
    }
    end.reached = next - 1;
    if end.reached < after {
        end.tail = None;
    }
    end.time = end.time.filter(|_| end.reached > after);
    end.last = end.last.max(end.reached);
    Ok(end)
}

/// Passes the batches of the segment `first` to `take`, and notes in `end` what it has found. Returns the index of the
/// record after it.
fn read_segment(
    disk: &dyn Disk,
    first: u64,
    is_last: bool,
    parts: Option<&Parts>,
    take: TakeBatch<'_>,
    end: &mut End,
) -> Result<u64, WalError> {
    let name = segment_name(first);
    let io = |error| WalError::Io { file: name.clone(), error };
    let (mut reader, head) = SegmentReader::open(disk, &name, first).map_err(io)?;
    let Some(format) = segment_format(&head, first) else {
        let rest = reader.read_rest(0).map_err(io)?;
        check_still_there(disk, &name).map_err(io)?;
        if is_last && parts.is_none() && !was_durable(&rest.bytes, 0, 0) {
            // Before there was a manifest, a segment had its name before it had its head.
            end.tail = None;
            return Ok(first);
        }
        if is_of_later_version(&head) {
            return Err(WalError::LaterVersion { file: name });
        }
        return Err(corrupt(first, 0, "its head is damaged"));
    };

    let mut last_batch = None;
    let read = reader.read_batches(|batch, at| {
        last_batch = BatchStart::of(first, at, batch.bytes());
        end.time = batch.last_time().or(end.time);
        take(batch, Span { segment: first, start: at, end: at + batch.len() as u64 })
    });
    let rest = read.map_err(io)?.map_err(|text| WalError::Refused { file: name.clone(), text })?;
    check_still_there(disk, &name).map_err(io)?;

    let SegmentReader { at, next_index: next, before, .. } = reader;
    end.last_batches.extend(last_batch.filter(|_| next > first));
    let is_named = parts.map_or(format == Format::NoManifest, |parts| parts.newest >= first);
    if next > first && !is_named {
        end.unnamed = Some(first);
    }

    let torn_until = at + trim_zeros(&rest.bytes).len() as u64;
    end.tail = Some(Tail { first, at, torn_until, len: rest.file_len, before, is_named, format });
    if torn_until > at {
        if !is_last || was_durable(&rest.bytes, at, next) {
            return Err(corrupt(first, at, "a batch of records is damaged"));
        }
        log_warning(&format!("{name}: the server ended during a write. What follows byte {at} is removed"));
    }
    Ok(next)
}

/// `bytes` without the zeros at the end. They are compared in blocks: most of a segment may be zeros.
pub(super) fn trim_zeros(mut bytes: &[u8]) -> &[u8] {
    while let Some((rest, last)) = bytes.split_last_chunk()
        && *last == [0; 4096]
    {
        bytes = rest;
    }
    let length = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    &bytes[..length]
}

/// The error for records `next` to `first - 1` that no file has.
fn gap(next: u64, first: u64) -> WalError {
    let text = "is missing, or the segment before it is too short";
    WalError::Missing { file: segment_name(next), text: format!("{text}: no file has records {next} to {}", first - 1) }
}

fn corrupt(first: u64, offset: u64, text: &str) -> WalError {
    WalError::Corrupt { file: segment_name(first), offset, text: text.to_owned() }
}
