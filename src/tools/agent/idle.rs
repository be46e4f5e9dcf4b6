//! After a failover, idle clients get their links in batches, so that they delay no client that waits.
//!
//! Most connections of a pool are idle, and all agents of a fleet reach the new leader at the same moment.
//!
//! A client is idle if it has no open request, watch, subscription, client-side cache or session lock. It stops waiting
//! for its batch as soon as it sends a request.

use super::Agent;
use crate::execution::planned_failover::timeline::duration;
use rand::TryRng;
use rand::rngs::SysRng;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

/// For a random time between this and its double, the new leader gets only the clients that wait.
const HEAD_START_MS: u32 = 400;
/// The smallest batch has one in so many connections, so that a large agent needs no more round trips than a small one.
const BATCHES_MAX: usize = 64;
/// While the leader answers promptly, batches grow by up to this factor. Their links share packets and wake-ups.
const GROWTH_MAX: usize = 8;
/// The next batch begins after this time, even if a node has not accepted all links.
const BATCH_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_MS_MIN: i64 = 30;
const PAUSE_MS_MAX: i64 = 100;

/// A batch ends when all these are dropped.
type BatchMember = watch::Receiver<()>;
pub(super) type IdleClient = oneshot::Sender<BatchMember>;

/// The place of one idle client among the others. It must be dropped when the client has its link.
pub(super) enum BatchWait {
    Waiting(oneshot::Receiver<BatchMember>),
    Admitted { _member: Option<BatchMember> },
}

impl BatchWait {
    pub(super) fn new(agent: &Agent) -> Self {
        let (client, admission) = oneshot::channel();
        // If this fails, the client is admitted at once.
        let _ = agent.idle_clients.send(client);
        Self::Waiting(admission)
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Self::Waiting(admission) = self {
            *self = Self::Admitted { _member: ready!(Pin::new(admission).poll(cx)).ok() };
        }
        Poll::Ready(())
    }
}

/// Runs until the process ends.
pub(super) async fn admit_batches(agent: Arc<Agent>, mut queue: mpsc::UnboundedReceiver<IdleClient>) {
    while let Some(first) = queue.recv().await {
        let jitter_ms = SysRng.try_next_u32().unwrap_or(0) % HEAD_START_MS;
        sleep(duration((HEAD_START_MS + jitter_ms).into())).await;

        let size_min = 1 + agent.metrics.connections.get() as usize / BATCHES_MAX;
        let mut size = size_min;
        let mut clients = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok())).peekable();
        while clients.peek().is_some() {
            let start = agent.clock.now();
            let batch = watch::Sender::new(());
            // A client that has sent a request meanwhile no longer waits.
            clients.by_ref().take(size).for_each(|client| drop(client.send(batch.subscribe())));
            let _ = timeout(BATCH_TIMEOUT, batch.closed()).await;

            // A client with a request queues behind the batches of all agents, so a busy leader gets smaller and fewer.
            let elapsed_ms = agent.clock.now().since(start);
            let is_prompt =
                agent.nodes.best().is_some_and(|it| duration(2 * elapsed_ms) < agent.nodes.patience(it.node));
            size = if is_prompt { size * 2 } else { size / 2 }.clamp(size_min, GROWTH_MAX * size_min);
            sleep(duration((2 * elapsed_ms).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX))).await;
        }
    }
}
