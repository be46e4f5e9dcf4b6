//! Repeats the steps of a [drain](crate::execution::planned_failover::drain), for a node or a single server that stops.

use super::SharedServer;
use super::link::Link;
use crate::execution::planned_failover::drain::Progress;
use crate::execution::planned_failover::timeline::{DRAIN_PAUSE_MS, REPLY_PAUSE_MS, STOP_DRAIN_MS_MAX, duration};
use std::sync::Arc;
use tokio::time::{sleep, timeout};

impl SharedServer {
    /// Lets each of `links` close when it is at rest. Returns false if this server stops leading before that.
    pub(crate) async fn drain(&self, links: impl Fn() -> Vec<Arc<Link>>) -> bool {
        let start = self.clock.now();
        loop {
            // During a slow script each request gets BUSY.
            let mut progress = Progress::Done;
            let connections = links().into_iter().map(|link| (Arc::clone(&link.session), link.has_output()));
            self.with_engine(|engine| progress = engine.drain(connections, start));
            match progress {
                Progress::Running => sleep(duration(DRAIN_PAUSE_MS)).await,
                Progress::Done => return true,
                Progress::LeaderChanges => return false,
            }
        }
    }

    /// Drains all connections of a single server, and waits until their last replies are sent.
    pub(crate) async fn drain_all(&self) {
        let drained = async {
            self.drain(|| self.links()).await;
            while self.sends_last_replies() {
                sleep(duration(REPLY_PAUSE_MS)).await;
            }
        };
        if timeout(duration(STOP_DRAIN_MS_MAX), drained).await.is_err() {
            tracing::warn!("Some clients have not received their last replies");
        }
    }
}
