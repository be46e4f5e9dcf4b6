//! When a node must never run under its id again: the cluster has removed it, its files are an older copy, or
//! they are a copy of those of a running member.
//!
//! A removed node continues to vote until a remaining member states the removal. Its own log is no reason to stop,
//! because the others may have lost that commit in a power failure, and then they need its vote once more.

use super::Cluster;
use super::members::REPLY_TIME;
use crate::node::net::SharedServer;
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use std::sync::Arc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Why the files of a node are of no use any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retirement {
    Removed,
    LostEntries,
    Copy,
}

/// How an administrator brings back a node whose files cannot be used.
pub(super) const HOW_TO_REPLACE: &str =
    "empty its `dir`, start it, and run the command `holdfast members add` that it logs";

impl Retirement {
    /// For the log. `rejoins` is the setting `cluster-rejoin`.
    pub(super) fn explain(self, rejoins: bool) -> String {
        let cause = match self {
            Self::Removed => "This node was removed from its cluster",
            Self::LostEntries => {
                "Entries are missing that this node had stored, probably because its files were restored from an older \
                 copy. It is not safe for the node to vote with these files"
            }
            Self::Copy => {
                "The files of this node are a copy: another process with its id is a member of the cluster. It is not \
                 safe for both to vote"
            }
        };
        if rejoins {
            format!("{cause}. At its next start it sets its files aside, and can join as a new node")
        } else {
            format!("{cause}. To add it again, {HOW_TO_REPLACE}")
        }
    }
}

impl Cluster {
    /// If this node is a member and `node` is none, the number of a committed entry as of which this is so.
    pub(super) fn find_removal(&self, node: NodeId) -> Option<u64> {
        let (number, members) = self.log.get()?.dated_members();
        (members.contains(self.node) && !members.contains(node)).then_some(number)
    }

    /// Whether this node was removed, if it is no member as of the committed entry `number`. That entry may also come
    /// before its addition, because nodes apply a change at different times.
    pub(super) fn confirms_removal(&self, number: u64) -> bool {
        self.member.since_entry.get().is_some_and(|member_at| number > *member_at)
    }

    /// Ends the server once this node must retire, and stores the reason for its later starts.
    pub(super) async fn watch_retirement(self: Arc<Self>, shared: Arc<SharedServer>) {
        self.member.retirement.notified().await;
        let has_lost_entries = self.log.get().is_some_and(NodeHandle::has_lost_entries);
        let retirement = if self.copies.is_own_process_copy() {
            Retirement::Copy
        } else if has_lost_entries {
            Retirement::LostEntries
        } else {
            Retirement::Removed
        };
        // On other threads, because the disk may be slow, and a slow script may hold the engine. A panic there has
        // ended the process.
        let _ = spawn_blocking(move || {
            let mut file = self.member.file.lock();
            // After CLUSTER RESET the file belongs to another cluster.
            if file.node == self.node {
                file.retirement = Some(retirement);
                file.save().unwrap_or_else(|error| tracing::error!("{error}"));
            }
            tracing::error!("{}", retirement.explain(self.formation.rejoins));
        })
        .await;
        // The administrator may wait for a reply on this node.
        sleep(REPLY_TIME).await;
        let _ = spawn_blocking(move || shared.with_engine(|engine| engine.shut_down(1))).await;
    }
}
