//! Sends snapshots to followers that need entries which the leader has removed, and installs them there.
//!
//! The leader offers its newest snapshot with each tick. The follower asks for one part of the file after the other,
//! and asks again if no part comes. So a lost message costs time only, and the leader keeps no state for a follower.
//!
//! When the file is complete and durable, the follower gives it the index after its last record, and begins a new
//! segment. Then the manifest names both, and no earlier file counts. After a crash in between, a restart finds the new
//! snapshot or the old log. The Raft core starts again, as after a crash: so it never knows of a snapshot that is not
//! on disk, and needs no messages about snapshots itself.

use super::Driver;
use crate::journal::{Ballot, EntryId, NodeId, ReceivedSnapshot, SoundSnapshot, Storage, is_full};
use crate::replication::members::Members;
use crate::replication::mistake::{Mistake, is_made};
use crate::replication::snapshot_message::{SnapshotMessage, SnapshotPart};
use crate::replication::state::Committed;
use crate::replication::work::HardState;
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

/// A snapshot that this node receives.
pub(super) struct Download {
    file: ReceivedSnapshot,
    /// The node that sends it. The file of another node has other bytes, even if it ends with the same entry.
    from: NodeId,
    last: EntryId,
    /// Number of the next part.
    next: u64,
    /// When the last part came, or the node last asked for one.
    asked_us: i64,
}

impl Driver {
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
        log: &mut Storage<'_>,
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
                log.give_up_received_snapshot();
                Ok(())
            }
            received => received,
        }
    }

    /// Sends the part that a follower has asked for. If the log has removed the snapshot, the next offer names another.
    fn send_part(&self, log: &Storage<'_>, to: NodeId, part: SnapshotPart) {
        let Some(snapshot) = self.snapshots.iter().find(|snapshot| snapshot.last == part.last) else { return };
        match log.read_snapshot(snapshot.index, part.number * PART_BYTES, PART_BYTES as usize) {
            Ok(bytes) => self.send_about_snapshot(to, SnapshotMessage::Send(part, bytes.into())),
            Err(error) => tracing::warn!("{error}"),
        }
    }

    /// Takes a part, or an offer without bytes, and asks for the next part.
    fn receive_part(
        &mut self,
        log: &mut Storage<'_>,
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
                let file = log.receive_snapshot(part.length)?;
                self.download = Some(Download { file, from, last: part.last, next: 0, asked_us: now_us });
            }
        }
        let next = self.download.as_ref().map_or(0, |download| download.next);
        if next * PART_BYTES >= part.length {
            return self.install_snapshot(log, from, now_us);
        }
        self.send_about_snapshot(from, SnapshotMessage::Request(SnapshotPart { number: next, ..part.clone() }));
        Ok(())
    }

    /// Replaces the log by the snapshot that was received.
    fn install_snapshot(&mut self, log: &mut Storage<'_>, from: NodeId, now_us: i64) -> io::Result<()> {
        let Some(Download { mut file, last, .. }) = self.download.take() else { return Ok(()) };
        let index = log.complete_snapshot(&mut file, last)?;
        if !is_made(Mistake::InstallBeforeSync) {
            file.sync()?;
        }
        // If it is damaged, a later offer of the leader begins again.
        let checked = log.check_received_snapshot(index);
        let Some((Ok(members), snapshot)) = checked.map(|snapshot| (Members::of_snapshot(&snapshot), snapshot)) else {
            self.next_download_us = now_us + RETRY_US;
            return Ok(());
        };
        let ballot = Ballot { committed: last.number, ..self.ballot };
        // If the disk is too full for this, nothing has changed, and a later offer begins again.
        log.install_snapshot(&snapshot, ballot)?;
        self.ballot = ballot;
        let hard_state = HardState { term: self.ballot.term, vote: self.ballot.vote, committed: last.number };
        self.core.install_snapshot(hard_state, last, members);
        self.node.state.set_members(self.core.members());
        self.committed = last.number;
        self.last_records.clear();
        self.unwritten.clear();
        self.unsent.clear();
        self.snapshots = vec![snapshot];
        self.node.state.set_status(self.core.status());
        self.node.state.install_snapshot(Committed::new(last, index));
        tracing::info!("Received a snapshot of the leader, with all entries up to {}", last.number);
        self.send_all(vec![self.core.confirm_entries(from, last.number)]);
        // If the engine still reads older files, it gets an error and begins again.
        log.remove_replaced_files()
    }
}
