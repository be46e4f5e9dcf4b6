//! Sends snapshots to followers that need entries which the leader has removed, and installs them there.
//!
//! The leader offers its newest snapshot with each tick. The follower asks for one part of the file after the other,
//! and asks again if no part comes. So a lost message costs time only, and the leader keeps no state for a follower.
//!
//! When the file is complete and durable, the follower gives it the index after its last record, and begins a new
//! segment. Then the manifest names both, and no earlier file counts. After a crash in between, a restart finds the new
//! snapshot or the old log. The Raft core starts again, as after a crash: so it never knows of a snapshot that is not
//! on disk, and needs no messages about snapshots itself.

use super::Member;
use crate::journal::mistake::{Mistake, is_made};
use crate::journal::raft::{EntryId, HardState, NodeId, SnapshotMessage, SnapshotPart};
use crate::journal::wal::cluster::Committed;
use crate::journal::wal::disk::{DiskFile, is_full};
use crate::journal::wal::files::{keep_snapshots, snapshot_name};
use crate::journal::wal::log::Log;
use crate::journal::wal::log_warning;
use crate::journal::wal::reserve::rename_on_full_disk;
use crate::journal::wal::snapshot::{SoundSnapshot, check_file, head, remove_spare_files, warn_of_old_files};
use bytes::Bytes;
use std::io;

/// Bytes of a part. In tests a snapshot has several parts, too.
const PART_BYTES: u64 = if cfg!(test) { 100 } else { 1 << 20 };
/// Parts between two syncs, so that none takes long.
const UNSYNCED_PARTS: u64 = 8;
/// Time after which the follower asks for a part again.
const REPEAT_US: i64 = 500_000;
/// Time after a failed download until the next one begins.
const RETRY_US: i64 = 2_000_000;
/// The file that is being received.
const RECEIVED: &str = "holdfast.received.part";

/// A snapshot that this node receives.
pub(super) struct Download {
    file: Box<dyn DiskFile>,
    /// The node that sends it. The file of another node has other bytes, even if it ends with the same entry.
    from: NodeId,
    last: EntryId,
    /// Number of the next part.
    next: u64,
    /// When the last part came, or the node last asked for one.
    asked_us: i64,
}

impl Member {
    /// Notes a snapshot that this node can send. The log keeps two.
    pub(super) fn keep_snapshot(&mut self, snapshot: SoundSnapshot) {
        self.snapshots.retain(|older| older.index != snapshot.index);
        self.snapshots.insert(0, snapshot);
        self.snapshots.truncate(2);
    }

    /// Offers the newest snapshot to the followers that need one.
    pub(super) fn offer_snapshots(&mut self) {
        let lagging = self.core.take_lagging();
        let Some(newest) = self.snapshots.first() else { return };
        let part = SnapshotPart { last: newest.last, length: newest.bytes, number: 0 };
        for to in lagging {
            self.send_about_snapshot(to, SnapshotMessage::Send(part.clone(), Bytes::new()));
        }
    }

    fn send_about_snapshot(&self, to: NodeId, message: SnapshotMessage) {
        self.send_all(vec![self.core.about_snapshot(to, message)]);
    }

    pub(super) fn take_snapshot_message(
        &mut self,
        log: &mut Log,
        from: NodeId,
        message: SnapshotMessage,
        now_us: i64,
    ) -> io::Result<()> {
        let received = match message {
            SnapshotMessage::Request(part) => {
                self.send_part(log, from, part);
                return Ok(());
            }
            // An earlier leader still answers requests. Its parts would restart the download from the new one forever.
            SnapshotMessage::Send(..) if from != self.core.status().leader => return Ok(()),
            SnapshotMessage::Send(part, bytes) => self.receive_part(log, from, &part, &bytes, now_us),
        };
        match received {
            Err(error) if is_full(&error) => {
                tracing::warn!(limited = true, "Cannot store a snapshot of the leader: {error}");
                (self.download, self.next_download_us) = (None, now_us + RETRY_US);
                // If the file cannot be removed, the next snapshot or the next start replaces it.
                let _ = log.disk().remove(RECEIVED);
                // This node takes no entries, so no compaction would remove these files.
                if self.shared.has_spare_files() {
                    // Only one attempt, because it reads the whole snapshot.
                    self.shared.set_has_spare_files(false);
                    remove_spare_files(log.disk(), &self.shared).unwrap_or_else(warn_of_old_files);
                }
                Ok(())
            }
            received => received,
        }
    }

    /// Sends the part that a follower has asked for. If the log has removed the snapshot, the next offer names another.
    fn send_part(&self, log: &Log, to: NodeId, part: SnapshotPart) {
        let Some(snapshot) = self.snapshots.iter().find(|snapshot| snapshot.last == part.last) else { return };
        let name = snapshot_name(snapshot.index);
        match log.disk().read_at(&name, part.number * PART_BYTES, PART_BYTES as usize) {
            Ok(bytes) => self.send_about_snapshot(to, SnapshotMessage::Send(part, bytes.into())),
            Err(error) => log_warning(&format!("Cannot read {name} for another node: {error}")),
        }
    }

    /// Takes a part, or an offer without bytes, and asks for the next part.
    fn receive_part(
        &mut self,
        log: &mut Log,
        from: NodeId,
        part: &SnapshotPart,
        bytes: &[u8],
        now_us: i64,
    ) -> io::Result<()> {
        if self.core.has_entry(part.last) {
            // The leader does not know that, and would offer it forever.
            if self.core.last_durable() >= part.last.number && !is_made(Mistake::IgnoreOldSnapshot) {
                self.send_all(vec![self.core.confirm_entries(from, part.last.number)]);
            }
            return Ok(());
        }
        match self.download.as_mut().filter(|download| download.from == from) {
            Some(download) if download.last == part.last && download.next == part.number && !bytes.is_empty() => {
                download.file.write_at(bytes, part.number * PART_BYTES)?;
                (download.next, download.asked_us) = (part.number + 1, now_us);
                if part.number % UNSYNCED_PARTS == UNSYNCED_PARTS - 1 {
                    download.file.sync()?;
                }
            }
            Some(download) if now_us - download.asked_us < REPEAT_US || is_made(Mistake::AskOnce) => return Ok(()),
            Some(download) if download.last == part.last => download.asked_us = now_us,
            _ if now_us < self.next_download_us => return Ok(()),
            _ => {
                // Reserves the space, so that the leader sends nothing to a node that cannot store all of it.
                let file = log.disk().create(RECEIVED, part.length)?;
                log.prepare_continuation()?;
                self.download = Some(Download { file, from, last: part.last, next: 0, asked_us: now_us });
            }
        }
        let next = self.download.as_ref().map_or(0, |download| download.next);
        if next * PART_BYTES >= part.length {
            return self.install_snapshot(log, from, part, now_us);
        }
        self.send_about_snapshot(from, SnapshotMessage::Request(SnapshotPart { number: next, ..part.clone() }));
        Ok(())
    }

    /// Replaces the log by the snapshot that was received.
    fn install_snapshot(&mut self, log: &mut Log, from: NodeId, part: &SnapshotPart, now_us: i64) -> io::Result<()> {
        let Some(Download { mut file, last, .. }) = self.download.take() else { return Ok(()) };
        let index = log.last() + 1;
        file.write_at(&head(index, Some(last)), 0)?;
        if !is_made(Mistake::InstallBeforeSync) {
            file.sync()?;
        }
        // If it is damaged, a later offer of the leader begins again.
        let Ok(snapshot) = check_file(log.disk(), RECEIVED.to_owned(), index) else {
            self.next_download_us = now_us + RETRY_US;
            return Ok(());
        };
        // The log may have used the reserved file during the download.
        log.prepare_continuation()?;
        // If the disk is too full for this, nothing has changed, and a later offer begins again.
        rename_on_full_disk(log.disk(), RECEIVED, &snapshot_name(index), self.shared.segment_bytes())?;
        self.ballot.committed = last.number;
        // Any error ends the server, even if the disk is only full: the next start may find the snapshot, and then the
        // log must not have later records.
        self.replace_log(log, index).map_err(io::Error::other)?;
        let hard_state = HardState { term: self.ballot.term, vote: self.ballot.vote, committed: last.number };
        self.core.install_snapshot(hard_state, last, snapshot.members.clone());
        self.cluster.set_members(self.core.members());
        self.committed = last.number;
        self.last_records.clear();
        self.unwritten.clear();
        self.unsent.clear();
        self.manifest.expect_snapshot(Some((index, snapshot.bytes)));
        self.snapshots = vec![snapshot];
        self.cluster.set_status(self.core.status());
        self.cluster.install_snapshot(Committed::new(last, index));
        self.shared.data_size.set_snapshot(index, part.length, self.shared.data_size.totals());
        tracing::info!("Received a snapshot of the leader, with all entries up to {}", last.number);
        self.send_all(vec![self.core.confirm_entries(from, last.number)]);
        // If the engine still reads older files, it gets an error and begins again.
        keep_snapshots(log.disk(), 1, &|name| log.disk().remove(name))
    }

    /// Makes the snapshot of all records up to `index` the beginning of the log.
    fn replace_log(&self, log: &mut Log, index: u64) -> io::Result<()> {
        log.disk().sync_directory()?;
        let bytes = log.continue_after_snapshot(index + 1)?;
        self.manifest.update(|parts| {
            (parts.newest, parts.newest_bytes, parts.last, parts.ballot) = (index + 1, bytes, index, self.ballot);
            (parts.snapshot, parts.base) = (Some(index), Some(index));
        })
    }
}
