//! SAVE, BGSAVE and LASTSAVE of a client that is connected to a follower.
//!
//! Backup scripts for Redis run on a replica: they send BGSAVE, wait until LASTSAVE changes, and copy the local file.
//! A follower forwards all requests to the leader, so the leader blocks such a client, and passes the work back to its
//! node. `node/cluster/saves.rs` carries the messages.
//!
//! Other scripts wait until INFO shows the end of the save. A follower tells its [`SaveStatus`] to all nodes, so that
//! the next leader knows it, too.

use crate::execution::engine::Engine;
use crate::execution::engine::commands::{Context, ServerContext};
use crate::execution::engine::waiters::WaitId;
use crate::execution::session::Session;
use crate::protocol::reply::Reply;
use crate::storage::journal::{NodeId, Position};
use borsh::{BorshDeserialize, BorshSerialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SaveCommand {
    Save,
    BackgroundSave,
    LastSave,
}

/// A request that a follower must run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SaveOrder {
    pub(crate) node: NodeId,
    pub(crate) command: SaveCommand,
    /// The last change before the request. It may not be committed yet, if the client uses a pipeline.
    after: Position,
    wait: WaitId,
}

/// The follower's Unix time of its last successful save, or the error for the client.
pub(crate) type SaveOutcome = Result<i64, String>;

/// How far the last save of a node is. INFO shows it to the clients of that node. Nodes of different versions exchange
/// it.
#[derive(Debug, Clone, Copy, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct SaveStatus {
    pub(crate) is_running: bool,
    pub(crate) has_failed: bool,
    pub(crate) last_save_s: Option<i64>,
}

/// The other nodes. No method may wait.
pub(crate) trait Followers: Send {
    /// Reports to [`Engine::follower_save_began`] and [`Engine::follower_save_ended`] later.
    fn order_save(&self, order: SaveOrder);

    /// What `node` has last said about its save; `None` before its first report.
    fn save_status(&self, node: NodeId) -> Option<SaveStatus>;
}

#[derive(Default)]
pub(super) struct FollowerSaves {
    /// `None` on a single server.
    followers: Option<Box<dyn Followers>>,
}

/// The follower at whose own address the client is. The client of an agent does not choose its node.
fn follower_of(session: &Session) -> Option<NodeId> {
    let node = session.info.lock().forwarded_by;
    node.filter(|_| !session.is_link())
}

impl ServerContext<'_> {
    /// Blocks the client until its follower has run the command. False if this node must run it.
    pub(super) fn pass_to_follower(&mut self, command: SaveCommand) -> bool {
        let Some(node) = follower_of(&self.client.session) else { return false };
        if self.context != Context::Direct || self.engine.saving_followers().is_none() {
            if command != SaveCommand::LastSave {
                tracing::warn!(
                    "A client of a follower has asked for a save inside MULTI, so only the leader writes a file. \
                     Use `holdfast backup`"
                );
            }
            return false;
        }

        let wait = self.wait_for_reply(Reply::Error("ERR The wait for the follower was interrupted".to_owned()));
        let order = SaveOrder { node, command, after: self.engine.journal.last(), wait };
        self.engine.saving_followers().into_iter().for_each(|followers| followers.order_save(order));
        true
    }
}

impl Engine {
    pub(crate) fn set_followers(&mut self, followers: Box<dyn Followers>) {
        self.local.persistence.follower_saves.followers = Some(followers);
    }

    /// `None` on a single server.
    fn saving_followers(&self) -> Option<&dyn Followers> {
        self.local.persistence.follower_saves.followers.as_deref()
    }

    /// What this node tells the others.
    pub(crate) fn save_status(&self) -> SaveStatus {
        let outcome = self.local.persistence.background_save_outcome();
        SaveStatus {
            is_running: outcome.is_none(),
            has_failed: outcome.map_or(self.local.persistence.saves.failed, |outcome| outcome.is_err()),
            last_save_s: Some(self.local.persistence.saves.last_save_s),
        }
    }

    /// The Raft entry up to which the file must have all changes; `None` until these are committed.
    pub(crate) fn entry_to_save(&self, order: SaveOrder) -> Option<u64> {
        (self.committed() >= order.after).then(|| self.journal_offset())
    }

    /// The follower has answered the order: it has begun to save, or LASTSAVE has its result, or it refuses.
    pub(crate) fn follower_save_began(&mut self, order: SaveOrder, outcome: &SaveOutcome) {
        let reply = match (order.command, outcome) {
            (_, Err(error)) => Reply::Error(error.clone()),
            (SaveCommand::LastSave, Ok(last_save_s)) => Reply::Int(*last_save_s),
            (SaveCommand::BackgroundSave, Ok(_)) => Reply::Status("Background saving started".to_owned()),
            (SaveCommand::Save, Ok(_)) => return,
        };
        self.reply_to_blocked_client(order.wait, &reply);
    }

    /// The save that the follower had begun has ended.
    pub(crate) fn follower_save_ended(&mut self, order: SaveOrder, outcome: &SaveOutcome) {
        // Only the client of SAVE still waits.
        let reply = outcome.clone().map_or_else(Reply::Error, |_| Reply::Status("OK".to_owned()));
        self.reply_to_blocked_client(order.wait, &reply);
    }

    /// Whether a reply can end a wait now. During a planned failover, the next leader may have got the request.
    pub(crate) fn can_end_waits(&self) -> bool {
        !self.leads() || !self.local.pause.is_transferring()
    }

    /// `None` unless the client is at the address of a follower, and its status is known.
    pub(crate) fn follower_save_status(&self, session: &Session) -> Option<SaveStatus> {
        self.saving_followers()?.save_status(follower_of(session)?)
    }
}
