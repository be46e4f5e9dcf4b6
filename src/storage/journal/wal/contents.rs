//! Reads a log: the newest snapshot, and the segments after it. Notices if any part is missing.

use super::disk::{Disk, SPARE_FILES, unless_full};
use super::files::{End, Files, RESERVE, TakeBatch, read_log, segment_name, snapshot_name};
use super::frame::{Batch, Format, SEGMENT_HEAD, segment_head};
use super::manifest::{MANIFEST, Manifest, Parts, StoredHardState};
use super::snapshot::{SoundSnapshot, check_snapshot, read_snapshot};
use super::{WalError, WalOptions, log_warning, reserve};
use crate::base::time::LoggedTime;
use crate::storage::journal::Entry;
use std::collections::VecDeque;

/// Takes the entries of a log, in order.
pub(super) type Take<'a> = &'a mut dyn FnMut(Entry) -> Result<(), String>;

/// The files of a log, and the snapshot that a recovery begins with.
pub(super) struct Contents {
    pub(super) files: Files,
    /// `None` if the log was last written before there was a manifest.
    pub(super) parts: Option<Parts>,
    pub(super) snapshot: Option<SoundSnapshot>,
}

impl Contents {
    /// Lists the files and looks for the newest undamaged snapshot. Does not read `known` again.
    pub(super) fn find(disk: &dyn Disk, known: Option<SoundSnapshot>) -> Result<Self, WalError> {
        // The manifest comes first: a server that writes the log meanwhile only adds to what it names.
        let mut parts = Parts::read(disk)?;
        let listed = Files::list(disk);
        let mut files = listed.map_err(WalError::io("the journal directory"))?;
        if let Some(parts) = &mut parts {
            parts.leave_out_newer(&mut files);
        }
        let mut contents = Self { files, parts, snapshot: None };
        contents.snapshot = match known {
            Some(known) if contents.files.snapshots.first() == Some(&known.index) => Some(known),
            _ => contents.newest_snapshot(disk)?,
        };
        Ok(contents)
    }

    /// The newest undamaged snapshot. Skips one that is damaged or missing as long as there is another, or a log from
    /// the beginning.
    fn newest_snapshot(&self, disk: &dyn Disk) -> Result<Option<SoundSnapshot>, WalError> {
        let Parts { snapshot: newest, base, .. } = self.parts.unwrap_or_else(|| Parts::of(&self.files));
        let mut trouble = None;
        if let Some(newest) = newest.filter(|newest| self.files.snapshots.first() < Some(newest)) {
            let text = format!("is missing, and with it the data up to record {newest}");
            log_warning(&format!("{} is missing: looking for an older snapshot", snapshot_name(newest)));
            trouble = Some(WalError::Missing { file: snapshot_name(newest), text });
        }
        for &index in self.files.snapshots.iter().take_while(|index| Some(**index) >= base) {
            match check_snapshot(disk, index) {
                Ok(snapshot) => return Ok(Some(snapshot)),
                Err(error) => trouble = trouble.or(Some(error)),
            }
        }
        match trouble {
            Some(error) if base.is_some() || self.files.segments.first() != Some(&1) => Err(error),
            _ => Ok(None),
        }
    }

    /// Makes the manifest name the snapshot in use, because the open log checks that the named files exist. It is an
    /// older one if the newest is missing or damaged, and a newer one after a crash at the end of a compaction.
    pub(super) fn name_snapshot(&self, manifest: &Manifest) -> std::io::Result<()> {
        let used = self.snapshot.as_ref().map(|used| used.index);
        if manifest.parts().snapshot == used {
            return Ok(());
        }
        let name = |parts: &mut Parts| {
            // The newer snapshot may lack expired keys, so a recovery must not begin with an older one.
            parts.base = if used > parts.snapshot { used } else { parts.base };
            parts.snapshot = used;
        };
        manifest.update(name).or_else(unless_full)
    }

    /// The last record that the snapshot replaces; 0 without a snapshot.
    pub(super) fn snapshot_index(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.index)
    }

    /// The server time in a log that ends at `end`.
    pub(super) fn logged_time(&self, end: &End) -> LoggedTime {
        let last = end.time.or(self.snapshot.as_ref().map(|snapshot| snapshot.time));
        LoggedTime { last, anchor: self.parts.and_then(|parts| parts.anchor) }
    }

    /// Passes all committed entries to `take`: those of the snapshot, and those after it. In a cluster `committed` is
    /// the index of the last one. With `None` it is the last one of which the log itself knows this. The log of a
    /// running node may know more than the caller, because its thread continues to write. Returns the index of the last
    /// record in the files.
    pub(super) fn read(&self, disk: &dyn Disk, committed: Option<u64>, take: Take<'_>) -> Result<u64, WalError> {
        if let Some(snapshot) = &self.snapshot {
            read_snapshot(disk, snapshot.index, take)?;
        }
        let after = self.snapshot_index();
        let last = committed.unwrap_or(u64::MAX);
        let mut entries = CommittedEntries { after, last, waiting: VecDeque::new(), take };
        let end = self.read_segments(disk, &mut |batch, _| entries.add(batch))?;
        let name = segment_name(self.files.segments.last().copied().unwrap_or(0));
        entries.commit(committed.unwrap_or(0)).map_err(|text| WalError::Refused { file: name, text })?;
        Ok(end.last)
    }

    /// Passes the batches of the records after the snapshot to `take`, and checks that the log has all of its parts.
    pub(super) fn read_segments(&self, disk: &dyn Disk, take: TakeBatch<'_>) -> Result<End, WalError> {
        let after = self.snapshot_index();
        let end = read_log(disk, &self.files.segments, self.parts.as_ref(), after, take)?;
        self.check_manifest(disk, &end)?;
        self.check_end(&end)?;
        Ok(end)
    }

    /// Checks that the manifest names every segment with records.
    fn check_manifest(&self, disk: &dyn Disk, end: &End) -> Result<(), WalError> {
        let Some(first) = end.unnamed else { return Ok(()) };
        // A server that writes the log meanwhile may have named it since.
        if Parts::read(disk)?.is_some_and(|parts| parts.newest >= first) {
            return Ok(());
        }
        let text = format!("is missing or older than {}: newer segments may be missing, too", segment_name(first));
        Err(WalError::Missing { file: MANIFEST.to_owned(), text })
    }

    /// Checks that the log reaches the record that the manifest names.
    fn check_end(&self, end: &End) -> Result<(), WalError> {
        let segments = &self.files.segments;
        let missing = |first, text| Err(WalError::Missing { file: segment_name(first), text });
        let expected = match self.parts {
            Some(parts) if parts.newest > 0 && !segments.contains(&parts.newest) => {
                return missing(parts.newest, format!("is missing, and with it all records after {}", end.last));
            }
            // Earlier versions removed the only segment if it was empty. Then the snapshot contains all records.
            Some(parts) if parts.newest == 0 && segments.is_empty() && end.last >= parts.last => return Ok(()),
            Some(parts) => parts.last,
            None => self.files.snapshots.first().copied().unwrap_or(0),
        };
        if end.reached >= expected {
            let Parts { newest: first, newest_bytes: length, .. } = self.parts.unwrap_or_default();
            return match end.tail.as_ref().filter(|tail| tail.first == first && tail.len < length) {
                Some(tail) => missing(first, format!("is too short: it had {length} bytes, and {} are left", tail.len)),
                None => Ok(()),
            };
        }
        let newest = segments.last().copied().unwrap_or(expected + 1);
        let text = format!("is missing or too short: the journal had {expected} records, and {} are left", end.reached);
        missing(newest, text)
    }
}

/// Refuses a log that this server must not use. Changes no file. Accepts a damaged manifest, which the caller reports
/// or repairs.
pub(super) fn check_usable(disk: &dyn Disk, options: &WalOptions, is_member: bool) -> Result<(), WalError> {
    let parts = Parts::read(disk).ok().flatten().unwrap_or_default();
    if !is_member && parts.hard_state != StoredHardState::default() {
        return Err(WalError::Membership("belongs to a node of a cluster"));
    }
    if !options.other_data {
        // A node of a cluster gets its data from the leader.
        if !is_member {
            match check_manifest_exists(disk) {
                Err(WalError::Missing { file, text }) if options.repair => {
                    log_warning(&format!("Repairing: {file}: {text}"));
                }
                checked => checked?,
            }
        }
        return if options.repair { Ok(()) } else { parts.check_complete() };
    }
    if !options.replaces_deleted && !reserve::has_space_for_new_log(disk, parts, options.segment_bytes) {
        // The server can continue without a log. With one that has no reserve, it would refuse even renewals.
        return Err(WalError::Directory(nix::errno::Errno::ENOSPC.into()));
    }
    Ok(())
}

/// Fails if someone has removed the manifest. Otherwise a log that also lacks its newest segment would look complete.
pub(super) fn check_manifest_exists(disk: &dyn Disk) -> Result<(), WalError> {
    // A log creates its manifest before its reserve and its spare files. But on a full disk, a log of the first format
    // gets no manifest.
    let has_reserve_or_spare = [RESERVE].iter().chain(&SPARE_FILES).any(|name| disk.len(name).is_ok());
    let has_first_format = |first: &u64| {
        let head = disk.read_at(&segment_name(*first), 0, SEGMENT_HEAD);
        head.is_ok_and(|head| head == segment_head(Format::NoManifest, *first))
    };
    if has_reserve_or_spare
        && matches!(Parts::read(disk), Ok(None))
        && Files::list(disk).is_ok_and(|files| !files.segments.iter().any(has_first_format))
    {
        let text = "is missing: newer segments may be missing, too".to_owned();
        return Err(WalError::Missing { file: MANIFEST.to_owned(), text });
    }
    Ok(())
}

/// Takes the batches of a log, and passes on the entries that no later batch replaces.
struct CommittedEntries<'a> {
    /// The record that the snapshot ends with.
    after: u64,
    /// Number of the last batch to pass on.
    last: u64,
    /// Batches that are not known to be committed, with their indices. A later batch may replace them.
    waiting: VecDeque<(u64, Vec<Entry>)>,
    take: Take<'a>,
}

impl CommittedEntries<'_> {
    fn add(&mut self, batch: &Batch<'_>) -> Result<(), String> {
        let mut entries = Vec::new();
        // The first segment can consist almost entirely of records that the snapshot replaces.
        for record in batch.records().take_while(|_| batch.next_index() > self.after + 1) {
            let (index, entry) = record.ok_or("a record is invalid")?;
            match batch.head.meta.index {
                _ if index <= self.after => {}
                0 => (self.take)(entry).map_err(|text| format!("record {index}: {text}"))?,
                _ => entries.push(entry),
            }
        }
        let meta = batch.head.meta;
        if meta.index == 0 {
            return Ok(());
        }
        while self.waiting.back().is_some_and(|(index, _)| *index >= meta.index) {
            self.waiting.pop_back();
        }
        self.waiting.push_back((meta.index, entries));
        self.commit(meta.committed.min(self.last))
    }

    /// Passes on the entries of all batches up to `index`.
    fn commit(&mut self, index: u64) -> Result<(), String> {
        let count = self.waiting.partition_point(|(waiting, _)| *waiting <= index);
        self.waiting.drain(..count).flat_map(|(_, entries)| entries).try_for_each(&mut *self.take)
    }
}
