//! The server's side of the [protocol of the agent](crate::agent_protocol).
//!
//! - `control.rs` answers the requests `AGENT ..`, and decides whether a connection can continue on a new link.
//! - `planned.rs` continues a session on a new link, and drains the clients of an agent that stops.
//! - `replies.rs` puts each reply of a link into a frame, and adds a receipt to the entry of each write.
//! - `state.rs` describes a connection as requests, and restores what no command can.
//! - `upkeep.rs` forgets old receipts, and sends stamps and members.
//! - `busy.rs` serves links while a slow script holds the engine.

mod busy;
mod control;
mod planned;
mod replies;
mod state;
#[cfg(test)]
mod tests;
mod upkeep;

pub(crate) use replies::write_protocol_error;

use super::Flow;
use crate::agent_protocol::control::{IdHash, NAME};
use crate::agent_protocol::frame::{CloseReason, Kind, Member, Stamp, write_note};
use crate::base::limits::DISMISSED_LINKS_MAX;
use crate::base::time::Millis;
use crate::execution::session::{Client, Session, SessionFlags};
use crate::protocol::request::Argv;
use crate::storage::journal::Position;
use ahash::AHashMap;
use indexmap::IndexSet;
use std::collections::VecDeque;
use std::sync::Arc;

/// The id of the cluster and the addresses of its members; `None` unless this node is a member.
type DescribeCluster = Box<dyn Fn() -> Option<(u64, Vec<Member>)> + Send>;

/// The links of all agents.
#[derive(Default)]
pub(crate) struct Links {
    /// Invariant: at most one link with each id can run requests.
    open: AHashMap<IdHash, Arc<Session>>,
    /// The ids of connections that the server has closed on purpose, oldest first.
    dismissed: IndexSet<IdHash, ahash::RandomState>,
    /// The count of receipts at earlier times of this leadership, oldest first.
    counts: VecDeque<(Millis, u64)>,
    /// Some link lacks the history.
    is_stamp_due: bool,
    /// The history and the version of the members that were last sent to all links.
    announced: (u64, u64),
    /// The answer to `AGENT STAMP`, and a newer stamp that replaces it when this position is committed.
    shared_stamp: Option<Stamp>,
    next_shared_stamp: Option<(Stamp, Position)>,
    /// Reused for each description of a connection.
    state_buffer: Vec<u8>,
    /// Random for each process.
    run: u64,
    describe_cluster: Option<DescribeCluster>,
    /// Its last result, and how often the members have changed.
    cluster: u64,
    members: Vec<Member>,
    members_version: u64,
}

impl Links {
    pub(super) fn new(run: u64) -> Self {
        Self { run, ..Self::default() }
    }

    pub(crate) fn describe_cluster_with(&mut self, describe: impl Fn() -> Option<(u64, Vec<Member>)> + Send + 'static) {
        self.describe_cluster = Some(Box::new(describe));
    }

    pub(super) fn reserve(&mut self, links: usize) {
        self.open.reserve(links);
    }

    /// A link has ended. Its client may still work, unless the agent has said otherwise. Returns whether the link is
    /// lost: neither side has closed it on purpose, and no other link has replaced it.
    pub(super) fn remove(&mut self, session: &Arc<Session>) -> bool {
        let has_client_left = session.has(SessionFlags::CLIENT_LEFT | SessionFlags::UNREACHABLE);
        if !has_client_left {
            session.set_flags(SessionFlags::INTERRUPTED);
        }
        let id = session.link().id;
        if !self.open.get(&id).is_some_and(|open| Arc::ptr_eq(open, session)) {
            return false;
        }
        self.open.remove(&id);
        if session.has(SessionFlags::DISMISSED) {
            if self.dismissed.len() >= DISMISSED_LINKS_MAX {
                self.dismissed.drain(..DISMISSED_LINKS_MAX / 2);
            }
            self.dismissed.insert(id);
        }
        !has_client_left && !session.has(SessionFlags::DISMISSED | SessionFlags::DRAINING)
    }

    /// All connections close, because the leadership has ended or the journal has lost entries. They may continue
    /// on another leader, and come back later.
    pub(super) fn clear(&mut self) {
        self.open.clear();
        self.dismissed.clear();
        self.counts.clear();
        self.shared_stamp = None;
        self.next_shared_stamp = None;
    }
}

/// Whether this module runs the request.
#[inline(always)]
pub(super) fn concerns_agent(client: &Client, argv: Argv<'_>) -> bool {
    client.session.is_link() || argv[0] == NAME
}

/// Makes the agent close the connection of its client, and closes the link.
fn close(out: &mut Vec<u8>, reason: CloseReason) -> Flow {
    write_note(out, Kind::Close, &reason);
    Flow::Close
}
