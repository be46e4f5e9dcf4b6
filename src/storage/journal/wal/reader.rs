//! Reads a log without changing it. A server may write the log at the same time.

use super::WalError;
use super::contents::{Contents, check_manifest_exists};
use super::disk::Directory;
use super::manifest::{Parts, StoredHardState};
use crate::base::time::LoggedTime;
use crate::storage::journal::{Entry, Full, Journal, Position, Progress, WriteClass};
use std::path::Path;

/// The log in a directory, read-only. Appended entries are discarded.
pub(crate) struct WalReader {
    disk: Directory,
    last: Position,
}

impl WalReader {
    /// Opens the log in the directory `dir`, which must exist. A directory without a log counts as an empty log.
    ///
    /// # Errors
    /// [`WalError`]
    pub(crate) fn open(dir: &Path) -> Result<Self, WalError> {
        let disk = Directory::open(dir).map_err(|error| WalError::Io { file: dir.display().to_string(), error })?;
        Ok(Self { disk, last: Position::default() })
    }

    /// Whether a node of a cluster has written the log. False if the manifest cannot be read.
    pub(crate) fn belongs_to_node(&self) -> bool {
        Parts::read(&self.disk)
            .is_ok_and(|parts| parts.is_some_and(|parts| parts.hard_state != StoredHardState::default()))
    }

    /// Whether the log is sound, and has no entry and no snapshot. Reads at most one segment.
    pub(crate) fn is_empty(&self) -> bool {
        let names_data = |parts: Parts| parts.ends.is_none() && (parts.last > 0 || parts.snapshot.is_some());
        !Parts::read(&self.disk).is_ok_and(|parts| parts.is_some_and(names_data))
            && self.logged_time().is_ok_and(|time| time.is_none())
    }

    /// The index of the last record. Reads all of the log.
    ///
    /// # Errors
    /// [`WalError`]
    pub(crate) fn last_index(&self) -> Result<u64, WalError> {
        Ok(Contents::find(&self.disk, None)?.read_segments(&self.disk, &mut |_, _| Ok(()))?.last)
    }

    /// The server time that a restart, or in a cluster a new leader, would continue; `None` if the log has no entry and
    /// no snapshot. Reads all of the log.
    ///
    /// # Errors
    /// [`WalError`]
    pub(crate) fn logged_time(&self) -> Result<Option<LoggedTime>, WalError> {
        let contents = Contents::find(&self.disk, None)?;
        let parts = contents.parts.unwrap_or_default();
        parts.check_complete()?;
        check_manifest_exists(&self.disk)?;
        let end = contents.read_segments(&self.disk, &mut |_, _| Ok(()))?;
        let mut time = contents.logged_time(&end);
        // A cluster uses the clock of its leader, which continues from the newest entry.
        time.anchor = time.anchor.filter(|_| parts.hard_state == StoredHardState::default());
        Ok((end.last > 0 || contents.snapshot.is_some()).then_some(time))
    }
}

impl Journal for WalReader {
    fn records(&self) -> bool {
        false
    }

    fn check_space(&self, _: WriteClass) -> Result<(), Full> {
        Ok(())
    }

    fn append(&mut self, _: &Entry) -> Position {
        self.last.index += 1;
        self.last
    }

    fn last(&self) -> Position {
        self.last
    }

    fn progress(&self) -> Progress {
        Progress::Good { committed: self.last, durable: self.last }
    }

    fn recover(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        // All entries: the log of a node does not say whether its newest ones are committed.
        let read =
            Contents::find(&self.disk, None).and_then(|contents| contents.read(&self.disk, Some(u64::MAX), take));
        read.map(drop).map_err(|error| error.to_string())
    }
}
