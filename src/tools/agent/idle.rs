//! After a failover, idle clients get their links in batches, so that they delay no client that waits.
//!
//! Most connections of a pool are idle, and all agents of a fleet reach the new leader at the same moment.

use super::Agent;
use crate::execution::planned_change::timeline::duration;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

/// For a random time between this and its double, the new leader gets only the clients that wait.
const HEAD_START_MS: u32 = 400;
/// The links of a batch share their packets and wake-ups, which cost more than the links themselves.
const BATCH_MIN: usize = 32;
/// A large agent has larger batches, so that it needs no more round trips than a small one.
const BATCHES_MAX: usize = 16;
/// The next batch begins after this time, even if a node has not accepted all links.
const BATCH_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_MS_MAX: i64 = 300;

/// A batch ends when all these are dropped.
type BatchMember = watch::Receiver<()>;
pub(super) type IdleClient = oneshot::Sender<BatchMember>;

/// The place of one idle client among the others. It must be dropped when the client has its link.
pub(super) enum IdleTurn {
    Waiting(oneshot::Receiver<BatchMember>),
    Taken { _member: Option<BatchMember> },
}

impl IdleTurn {
    pub(super) fn new(agent: &Agent) -> Self {
        let (client, turn) = oneshot::channel();
        // If this fails, the turn comes at once.
        let _ = agent.idle_clients.send(client);
        Self::Waiting(turn)
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Self::Waiting(turn) = self {
            *self = Self::Taken { _member: ready!(Pin::new(turn).poll(cx)).ok() };
        }
        Poll::Ready(())
    }
}

/// Runs until the process ends.
pub(super) async fn give_turns(agent: Arc<Agent>, mut queue: mpsc::UnboundedReceiver<IdleClient>) {
    while let Some(first) = queue.recv().await {
        let jitter_ms = OsRng.try_next_u32().unwrap_or(0) % HEAD_START_MS;
        sleep(duration((HEAD_START_MS + jitter_ms).into())).await;

        let batch_size = BATCH_MIN.max(agent.metrics.connections.get() as usize / BATCHES_MAX);
        let mut clients = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok())).peekable();
        while clients.peek().is_some() {
            let start = agent.clock.now();
            let batch = watch::Sender::new(());
            // A client that has sent a request meanwhile no longer waits.
            clients.by_ref().take(batch_size).for_each(|client| drop(client.send(batch.subscribe())));
            let _ = timeout(BATCH_TIMEOUT, batch.closed()).await;

            // The busier the leader is, the more time it gets for other work.
            sleep(duration((2 * agent.clock.now().since(start)).min(PAUSE_MS_MAX))).await;
        }
    }
}
