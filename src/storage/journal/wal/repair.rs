//! `--repair`: a damaged log is made sound again, without what was lost.

use super::contents::Contents;
use super::disk::Disk;
use super::files::{Files, is_snapshot, segment_name, snapshot_name};
use super::manifest::{MANIFEST, Manifest, Parts};
use super::reserve::keep_reusable_files;
use super::{WalError, log_warning};
use std::io;
use std::sync::Arc;

/// Ends the name of a file that the log no longer has.
const LOST: &str = ".lost";

/// Removes or reuses the files of a log that was being started with other data when the server ended.
pub(super) fn undo_unfinished_start(disk: &Arc<dyn Disk>, segment_bytes: u64) -> Result<(), WalError> {
    let io = |error| WalError::Io { file: "the journal directory".to_owned(), error };
    // A damaged manifest is reported, or repaired, by what follows.
    let parts = Parts::read(&**disk).ok().flatten().filter(|parts| parts.ends.is_some());
    let Some(mut parts) = parts else { return Ok(()) };
    let mut files = Files::list(&**disk).map_err(io)?;
    parts.leave_out_newer(&mut files);
    keep_reusable_files(&**disk, &mut files, segment_bytes);
    files.parts.iter().try_for_each(|name| disk.remove(name)).and_then(|()| disk.sync_directory()).map_err(io)?;
    parts.ends = None;
    Manifest::open(Arc::clone(disk), parts)?.update(|old| *old = parts).map_err(io)
}

/// Cuts the log off before the first damage, again and again until it is sound. What follows the damage is kept
/// under other names. With `lacks_records`, the server still has the lost data, and is about to write a new log.
pub(super) fn repair(disk: &Arc<dyn Disk>, lacks_records: bool) -> Result<(), WalError> {
    // Even if the files are sound, the operator has decided to continue without the lost records.
    let mut repaired = !lacks_records && matches!(Parts::read(&**disk), Ok(Some(parts)) if parts.lacks_records);
    if repaired {
        let manifest = Manifest::open(Arc::clone(disk), Parts::default())?;
        let cleared = manifest.update(|parts| parts.lacks_records = false);
        cleared.map_err(WalError::io(MANIFEST))?;
    }
    loop {
        let read =
            Contents::find(&**disk, None).and_then(|contents| contents.read_segments(&**disk, &mut |_, _| Ok(())));
        let (file, offset, text) = match read {
            Ok(end) if repaired => {
                log_warning(&format!("Repaired: the journal ends with record {}; all later ones are lost", end.last));
                return Ok(());
            }
            Ok(_) => return Ok(()),
            Err(WalError::Corrupt { file, offset, text }) => (file, Some(offset), text),
            Err(WalError::Missing { file, text }) => (file, None, text),
            Err(error) => return Err(error),
        };
        log_warning(&format!("Repairing: {file}: {text}"));
        cut_off(&**disk, &file, offset).map_err(|error| WalError::Io { file, error })?;
        rewrite_manifest(disk, lacks_records)?;
        repaired = true;
    }
}

/// Ends the log before byte `offset` of `file`, or before all of it.
fn cut_off(disk: &dyn Disk, file: &str, offset: Option<u64>) -> io::Result<()> {
    let files = Files::list(disk)?;
    let segments = files.segments.iter().copied().map(segment_name);
    let lost: Vec<String> = if is_snapshot(file) {
        // No snapshot is sound, and without the data of one the records are of no use.
        segments.chain(files.snapshots.iter().copied().map(snapshot_name)).collect()
    } else {
        let itself = (offset == Some(0)).then(|| file.to_owned());
        segments.filter(|name| name.as_str() > file).chain(itself).collect()
    };
    lost.iter().try_for_each(|name| keep_as_lost(disk, name))?;
    match offset {
        Some(bytes) if bytes > 0 && !is_snapshot(file) => disk.truncate(file, bytes)?,
        _ => {}
    }
    disk.sync_directory()
}

/// Renames the damaged snapshots that a repair has left after `last`, the last record. A compaction keeps the snapshots
/// with the highest indexes, so it would remove its own.
pub(super) fn rename_snapshots_after(disk: &dyn Disk, last: u64) -> io::Result<()> {
    for index in Files::list(disk)?.snapshots.into_iter().filter(|index| *index > last) {
        keep_as_lost(disk, &snapshot_name(index))?;
        disk.sync_directory()?;
    }
    Ok(())
}

fn keep_as_lost(disk: &dyn Disk, name: &str) -> io::Result<()> {
    log_warning(&format!("{name} is kept as {name}{LOST}"));
    disk.rename(name, &format!("{name}{LOST}"))
}

/// Has the manifest name the files that are left.
fn rewrite_manifest(disk: &Arc<dyn Disk>, lacks_records: bool) -> Result<(), WalError> {
    let io = |error| WalError::Io { file: MANIFEST.to_owned(), error };
    let left = Parts { lacks_records, ..Parts::of(&Files::list(&**disk).map_err(io)?) };
    let manifest = Manifest::open(Arc::clone(disk), left)?;
    let rewrite = |parts: &mut Parts| {
        *parts = Parts { base: parts.base.min(left.snapshot), anchor: parts.anchor, ..left };
    };
    manifest.update(rewrite).map_err(io)
}
