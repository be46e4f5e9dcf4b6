//! [`Waiter`]: the state of one owner that waits for a lock.

use crate::Error;
use crate::claim::{Claim, Grant};
use crate::pipeline::{Interest, Pipeline};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

/// Rises in the order of arrival.
pub(crate) type WaiterId = u64;
pub(crate) type Outcome = Result<Grant, Error>;

/// How a request waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Try,
    Queue,
    /// On a connection of its own.
    Block,
    /// With the shortest `BLOCK`, which keeps the place.
    Poll,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    Ordinary,
    Urgent,
}

/// A waiter has at most one request under way.
pub(crate) enum Phase {
    /// Until a hint, or this time.
    Idle(Instant),
    /// In the backlog.
    Due,
    /// `again`: a hint has overtaken the reply.
    Asking { method: Method, via: Pipeline, again: Option<Priority>, _interest: Interest },
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Waiter {
    pub(crate) claim: Arc<Claim>,
    pub(crate) phase: Phase,
    /// Whether the server may have a place or a hold of the owner.
    pub(crate) has_asked: bool,
    pub(crate) was_refused: bool,
    pub(crate) has_blocked: bool,
    pub(crate) is_granted: bool,
    /// `None` once it is sent.
    pub(crate) outcome: Option<oneshot::Sender<Outcome>>,
}
