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
use crate::base::allocator::{LARGE_BLOCK_BYTES, reclaim_large_blocks};
use crate::base::coverage::RareCase;
use crate::base::mistake::{Mistake, is_made};
use crate::storage::journal::{NodeId, SoundSnapshot, StoredHardState};
use crate::storage::replication::jobs::{DownloadJob, DownloadOutcome, Job};
use crate::storage::replication::members::Members;
use crate::storage::replication::snapshot_message::{SnapshotMessage, SnapshotPart};
use crate::storage::replication::state::Committed;
use crate::storage::replication::work::HardState;
use bytes::Bytes;

/// Bytes of a part. In tests a snapshot has several parts, too.
const PART_BYTES: u64 = if cfg!(test) { 100 } else { 1 << 20 };
/// Parts between two syncs, so that none takes long.
const UNSYNCED_PARTS: u64 = 8;
/// Time after which the follower asks for a part again.
const REPEAT_US: i64 = 500_000;
/// Time after a failed download until the next one begins.
const RETRY_US: i64 = 2_000_000;
/// A follower gets the entries that a snapshot has replaced, unless they are this many times as large as the snapshot.
/// A snapshot costs more than its size, because the follower must also check it and rebuild all of its data.
const SNAPSHOT_COST_FACTOR: u64 = 2;

/// A snapshot that this node receives.
pub(super) struct Download {
    /// The node that sends it. The file of another node has other bytes, even if it ends with the same entry.
    from: NodeId,
    /// The part that the node needs next.
    next: SnapshotPart,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The node has asked for the next part at this time.
    Asked(i64),
    Writing,
    /// The node takes no entries meanwhile, because they would follow the wrong ones in the log.
    Installing,
}

impl Driver {
    /// Notes a new snapshot that this node can send, and forgets the entries that no follower will get any more.
    pub(super) fn keep_snapshot(&mut self, snapshot: SoundSnapshot) {
        self.core.compact(snapshot.last.index, SNAPSHOT_COST_FACTOR * snapshot.bytes);

        // The journal keeps two snapshots, and the segments after the older one.
        self.snapshots.retain(|older| older.index != snapshot.index);
        self.snapshots.insert(0, snapshot);
        self.snapshots.truncate(2);
        if let Some(older) = self.snapshots.get(1) {
            self.core.compact(older.last.index, 0);
        }
    }

    /// Offers the newest snapshot to the followers that need one.
    pub(super) fn offer_snapshots(&mut self) {
        let lagging = self.core.take_lagging();
        let Some(newest) = self.snapshots.first() else { return };
        let part = SnapshotPart { last: newest.last, length: newest.bytes, number: 0 };
        for to in lagging {
            self.send_part(to, part.clone(), Bytes::new());
        }
    }

    pub(super) fn send_part(&mut self, to: NodeId, part: SnapshotPart, bytes: Bytes) {
        if bytes.len() > LARGE_BLOCK_BYTES {
            // The thread of the connection has freed the messages with the earlier parts.
            reclaim_large_blocks();
        }
        self.send_all(vec![self.core.about_snapshot(to, SnapshotMessage::Send(part, bytes))]);
    }

    pub(super) fn installs_snapshot(&self) -> bool {
        self.download.as_ref().is_some_and(|download| download.stage == Stage::Installing)
    }

    pub(super) fn take_snapshot_message(&mut self, from: NodeId, message: SnapshotMessage, now_us: i64) {
        match message {
            SnapshotMessage::Request(part) => self.read_part(from, part),
            // An earlier leader still answers requests. Its parts would restart the download from the new one forever.
            SnapshotMessage::Send(..) if from != self.core.status().leader => RareCase::FormerLeaderSendsPart.reach(),
            SnapshotMessage::Send(part, _) if self.core.has_entry(part.last) => {
                // This node needs no snapshot. Tell the leader, which would otherwise offer it forever.
                if is_made(Mistake::IgnoreOldSnapshot) {
                    return;
                }
                if self.core.last_durable() >= part.last.index {
                    self.send_in_saved_term(vec![self.core.confirm_entries(from, part.last.index)]);
                }
            }
            SnapshotMessage::Send(part, bytes) => self.receive_part(from, part, bytes, now_us),
        }
    }

    /// Reads the part that a follower has asked for. If the log has removed the snapshot, the next offer names another.
    fn read_part(&mut self, to: NodeId, part: SnapshotPart) {
        let Some(snapshot) = self.snapshots.iter().find(|snapshot| snapshot.last == part.last) else { return };
        if part.number > snapshot.bytes / PART_BYTES {
            return;
        }
        let bytes = part.number * PART_BYTES..(part.number + 1) * PART_BYTES;
        self.jobs.push(Job::ReadPart { to, part, index: snapshot.index, bytes });
    }

    /// Takes a part, or an offer without bytes.
    fn receive_part(&mut self, from: NodeId, part: SnapshotPart, bytes: Bytes, now_us: i64) {
        let is_recent = match self.download.as_ref().map(|download| download.stage) {
            Some(Stage::Writing | Stage::Installing) => return,
            Some(Stage::Asked(_)) if is_made(Mistake::AskOnce) => true,
            Some(Stage::Asked(asked_us)) => now_us - asked_us < REPEAT_US,
            None => false,
        };

        match self.download.as_mut().filter(|download| download.from == from) {
            Some(download) if download.next == part && !bytes.is_empty() => {
                download.next.number = part.number + 1;
                download.stage = Stage::Writing;

                let offset = part.number * PART_BYTES;
                let syncs = download.next.number.is_multiple_of(UNSYNCED_PARTS);
                self.jobs.push(Job::Download(DownloadJob::Write { bytes, offset, syncs }));
            }
            // The requested part may still be on its way.
            Some(_) if is_recent => {}
            // The request or its answer was lost, so ask again.
            Some(download) if (download.next.last, download.next.length) == (part.last, part.length) => {
                self.continue_download(DownloadOutcome::Continues, now_us);
            }
            _ if now_us < self.next_download_us => {}
            // The first offer, or one of another leader or snapshot: begin with the first part.
            _ => {
                if self.download.is_some() {
                    RareCase::DownloadBeginsAgain.reach();
                }
                self.jobs.push(Job::Download(DownloadJob::Begin(part.length)));
                self.download =
                    Some(Download { from, next: SnapshotPart { number: 0, ..part }, stage: Stage::Writing });
            }
        }
    }

    /// Asks for the next part, or installs the complete snapshot. After a failure, a later offer begins again.
    pub(super) fn continue_download(&mut self, outcome: DownloadOutcome, now_us: i64) {
        let Download { from, next, .. } = self.download.take().expect("each job belongs to the download");
        let stage = match outcome {
            DownloadOutcome::Failed => {
                self.next_download_us = now_us + RETRY_US;
                return;
            }
            DownloadOutcome::Installed(snapshot, members) => return self.restart_after(snapshot, members, from),
            // Entries have arrived meanwhile. The node may have confirmed some that the snapshot lacks.
            DownloadOutcome::Continues if self.core.has_entry(next.last) => return,
            DownloadOutcome::Continues if next.number * PART_BYTES < next.length => {
                self.send_all(vec![self.core.about_snapshot(from, SnapshotMessage::Request(next.clone()))]);
                Stage::Asked(now_us)
            }
            DownloadOutcome::Continues => {
                let hard_state = StoredHardState { committed: next.last.index, ..self.hard_state };
                self.jobs.push(Job::Download(DownloadJob::Install { last: next.last, hard_state }));
                Stage::Installing
            }
        };
        self.download = Some(Download { from, next, stage });
    }

    /// Continues after the snapshot of the node `from`, which has replaced the log.
    fn restart_after(&mut self, snapshot: SoundSnapshot, members: Option<Members>, from: NodeId) {
        let SoundSnapshot { last, index: last_record, .. } = snapshot;
        self.hard_state.committed = last.index;
        let hard_state = HardState { term: self.hard_state.term, vote: self.hard_state.vote, committed: last.index };
        self.core.install_snapshot(hard_state, last, members);
        self.node.state.set_members(last.index, self.core.members());

        // The old log is gone, so the acknowledgements that wait for its entries must never leave.
        self.last_record = last_record;
        self.last_records.clear();
        self.promises.forget();
        self.snapshots = vec![snapshot];

        // This makes the engine discard its data, and load the snapshot.
        self.node.state.set_status(self.core.status());
        self.node.state.install_snapshot(Committed::new(last, last_record));
        tracing::info!("Received a snapshot of the leader, with all entries up to {}", last.index);

        self.send_in_saved_term(vec![self.core.confirm_entries(from, last.index)]);

        // Only now, so that an engine which still loads the older files knows why they are gone.
        self.jobs.push(Job::RemoveReplacedFiles);
    }
}
