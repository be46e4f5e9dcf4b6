//! Repeats the steps of a [drain](crate::execution::planned_failover::drain), for a node or a single server that stops.

use super::SharedServer;
use super::link::Link;
use crate::execution::planned_failover::drain::Progress;
use crate::execution::planned_failover::timeline::{
    DRAIN_PAUSE_MS, DRAIN_REST_MS, REPLY_PAUSE_MS, STOP_DRAIN_MS_MAX, duration,
};
use crate::execution::session::SessionFlags;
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

    /// Drains all connections of a single server, and waits until their last replies are sent. It does not wait for a
    /// client that has stopped reading, because all others wait for the next server.
    pub(crate) async fn drain_all(&self) {
        let is_awaited = |link: &Arc<Link>| {
            let has_read_lately = self.clock.now().since(link.session.last_active()) < DRAIN_REST_MS;
            link.session.has(SessionFlags::CLOSE_AFTER_REPLY) && (has_read_lately || !link.is_full())
        };
        let drained = async {
            self.drain(|| self.links()).await;
            while self.links().iter().any(is_awaited) {
                sleep(duration(REPLY_PAUSE_MS)).await;
            }
        };
        if timeout(duration(STOP_DRAIN_MS_MAX), drained).await.is_err() || self.sends_last_replies() {
            tracing::warn!("Some clients have not received their last replies");
        }
    }
}
