//! The handover: all that a leader knows about its clients, for the next leader in a planned change.
//!
//! The old leader makes the handover while no request runs (`export.rs`), and sends it before the election. The new
//! leader takes it over before it runs its first command (`import.rs`). So no message is lost, and no client overtakes
//! a waiter, in whatever order the connections arrive. Until its connection arrives, a session is *detached*: it gets
//! replies and messages like any other, and they stay in its outbox.
//!
//! A handover is not part of the log. Without it, the connections close, as after a crash.
//!
//! Nodes of different versions exchange these types. A change of them needs a new feature level.

mod export;
mod import;

pub(crate) use import::DETACHED_MS_MAX;

use crate::lock::queue::HandedPlace;
use crate::lock::sessions::HandedLock;
use crate::pubsub::Kind;
use crate::request::{ClientId, Owned};
use crate::session::{HandoverId, Session, SessionFlags};
use crate::time::Millis;
use crate::tracking::Tracker;
use borsh::{BorshDeserialize, BorshSerialize};
use std::sync::Arc;

/// The flags that describe the client, and not its socket or the work of one leader.
const HANDED_FLAGS: SessionFlags = SessionFlags::RESP3
    .union(SessionFlags::NOT_LOGGED_IN)
    .union(SessionFlags::TRANSACTION)
    .union(SessionFlags::NO_EVICT)
    .union(SessionFlags::NO_TOUCH)
    .union(SessionFlags::SESSION_LOCK)
    .union(SessionFlags::HAD_MESSAGES)
    .union(SessionFlags::INTERRUPTED);

/// The order of [`HandedSession::subscriptions`].
const KINDS: [Kind; 3] = [Kind::Channel, Kind::Pattern, Kind::Shard];

/// The clients of a leader.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct Handover {
    /// The term of the old leader, and the index of its newest entry. The handover fits only the State after it.
    term: u64,
    index: u64,
    sessions: Vec<HandedSession>,
    session_locks: Vec<HandedLock>,
    /// The places in the queues of all locks, first to last.
    places: Vec<HandedPlace>,
    /// The blocked commands, oldest first.
    waits: Vec<HandedWait>,
}

#[derive(BorshSerialize, BorshDeserialize)]
struct HandedSession {
    id: ClientId,
    /// The handover that its connection names: an earlier one if the session was still detached.
    handover: HandoverId,
    created_ms: i64,
    flags: u32,
    addr: String,
    laddr: String,
    name: Vec<u8>,
    lib_name: Vec<u8>,
    lib_ver: Vec<u8>,
    user: Option<Vec<u8>>,
    subscriptions: [Vec<Vec<u8>>; 3],
    tracker: Option<Tracker>,
    monitors: bool,
    /// What the session has got while it was detached.
    output: Vec<u8>,
}

/// A blocked command. It has changed nothing, so the new leader runs it again.
#[derive(BorshSerialize, BorshDeserialize)]
struct HandedWait {
    client: ClientId,
    db: usize,
    silent: bool,
    request: Owned,
    /// In server time, which the new leader continues.
    deadline_ms: Option<i64>,
}

/// The handovers that concern this server.
#[derive(Default)]
pub(crate) struct Handovers {
    /// This server has made one, and its transfer has not ended.
    is_exported: bool,
    /// That of the leader, which is about to make this server its successor.
    expected: Option<Handover>,
    /// The sessions that were detached at the last check.
    detached: Vec<Arc<Session>>,
    /// When the number of detached sessions last changed.
    progress_at: Millis,
}
