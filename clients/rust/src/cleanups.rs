//! [`Cleanups`]: the releases that continue in the background.

use crate::client::Shared;
use crate::enter;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::pipeline::{Command, Pipeline, Reply};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// How long the end of a client or of its runtime waits for them.
pub(crate) const CLEANUP_LIMIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Cleanups {
    running: AtomicUsize,
    /// A blocking connection for the end of the runtime, and its deadline.
    last_resort: Mutex<Option<(Option<redis::Connection>, Instant)>>,
}

impl Cleanups {
    /// Sends `command` now, and passes its reply to `then`. Both together take at most `limit`. If the runtime ends
    /// first, as after a return from `main`, a blocking connection sends the command.
    pub(crate) fn spawn<F: Future<Output: Send + 'static> + Send>(
        client: &Arc<Shared>,
        via: &Pipeline,
        command: Command,
        limit: Duration,
        then: impl FnOnce(Reply) -> F + Send + 'static,
    ) -> JoinHandle<Option<F::Output>> {
        let (send, reply) = via.prepare(Arc::clone(&command), Duration::ZERO);
        let work = async move {
            // Without a reply the runtime is ending, and must drop this task unfinished to send the command.
            let Some(reply) = reply.await else { return std::future::pending().await };
            then(reply).await
        };

        client.cleanups.running.fetch_add(1, Ordering::SeqCst);
        let unsent = Arc::new(OnceLock::new());
        let cleanup = Cleanup { client: Arc::clone(client), unsent: Some(Arc::clone(&unsent)) };
        let task = client.runtime.spawn(async move {
            let result = timeout(limit, work).await.ok();
            cleanup.finish();
            result
        });

        // A runtime that is ending has dropped the task by now, so neither connection sends the command. A guard that
        // this end has dropped thus keeps its lock, which matters because the `spawn_blocking` of its task runs on.
        send();
        let _ = unsent.set(command);
        task
    }

    pub(crate) fn are_done(&self) -> bool {
        self.running.load(Ordering::SeqCst) == 0
    }

    fn send_blocking(&self, nodes: &Nodes, command: &Command) -> Option<()> {
        #[cfg_attr(not(feature = "sentinel"), expect(irrefutable_let_patterns, reason = "it is the only kind"))]
        let Node::Client(client) = &nodes.all[nodes.current().filter(|_| nodes.has_contact())?.index] else {
            return None;
        };
        let mut last_resort = enter(&self.last_resort);
        let deadline = Instant::now() + CLEANUP_LIMIT;
        let (connection, deadline) =
            last_resort.get_or_insert_with(|| (client.get_connection_with_timeout(CLEANUP_LIMIT).ok(), deadline));
        let connection = connection.as_mut()?;
        connection.set_read_timeout(Some(deadline.checked_duration_since(Instant::now())?)).ok()?;
        command().exec(connection).ok()
    }
}

struct Cleanup {
    client: Arc<Shared>,
    unsent: Option<Arc<OnceLock<Command>>>,
}

impl Cleanup {
    fn finish(mut self) {
        self.unsent = None;
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        let Shared { cleanups, nodes, .. } = &*self.client;
        if let Some(command) = self.unsent.as_ref().and_then(|unsent| unsent.get()) {
            cleanups.send_blocking(nodes, command);
        }
        cleanups.running.fetch_sub(1, Ordering::SeqCst);
    }
}
