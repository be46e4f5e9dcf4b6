//! [`Cleanups`]: the releases that continue in the background.

use crate::client::Shared;
use crate::enter;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::pipeline::{Command, Pipeline, Reply, Request};
use futures_util::future::BoxFuture;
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

/// A request that continues without its caller. If the runtime ends first, as after a return from `main`, a blocking
/// connection sends it.
pub(crate) struct Cleanup<T> {
    outgoing: Outgoing,
    job: Job<T>,
}

impl<T: Send + 'static> Cleanup<T> {
    /// The reply to `command` goes to `then`. In the background, both together take at most `limit`.
    pub(crate) fn new<F: Future<Output = T> + Send>(
        client: &Arc<Shared>,
        via: &Pipeline,
        command: Command,
        limit: Duration,
        then: impl FnOnce(Reply) -> F + Send + 'static,
    ) -> Self {
        let (request, reply) = Request::with_reply(Arc::clone(&command), Duration::ZERO);
        let work = Box::pin(async move { Some(then(reply.await?).await) });

        client.cleanups.running.fetch_add(1, Ordering::SeqCst);
        let unanswered = Arc::new(OnceLock::new());
        let running = Running { client: Arc::clone(client), unanswered: Some(Arc::clone(&unanswered)) };
        Self {
            outgoing: Outgoing { via: via.clone(), request, command, unanswered },
            job: Job { work, limit, running },
        }
    }

    /// Sends the request now, and awaits its reply in the background.
    pub(crate) fn spawn(self) -> JoinHandle<Option<T>> {
        let task = self.job.spawn();
        // A runtime that is ending has dropped the task by now, so neither connection sends the command. A guard that
        // this end has dropped thus keeps its lock, which matters because the `spawn_blocking` of its task runs on.
        self.outgoing.send();
        task
    }

    /// Sends the request now. The caller awaits its reply, which saves a task and the wake-up of another thread.
    pub(crate) fn send(self) -> Awaited<T> {
        self.outgoing.send();
        Awaited(Some(self.job))
    }
}

struct Outgoing {
    via: Pipeline,
    request: Request,
    command: Command,
    unanswered: Arc<OnceLock<Command>>,
}

impl Outgoing {
    fn send(self) {
        if self.via.submit(self.request) {
            let _ = self.unanswered.set(self.command);
        }
    }
}

struct Job<T> {
    /// Its result is `None` if the runtime is ending.
    work: BoxFuture<'static, Option<T>>,
    limit: Duration,
    running: Running,
}

impl<T: Send + 'static> Job<T> {
    fn spawn(self) -> JoinHandle<Option<T>> {
        let Self { work, limit, running } = self;
        running.client.runtime.clone().spawn(async move {
            let result = timeout(limit, work).await;
            running.end(matches!(result, Ok(None)));
            result.ok()?
        })
    }
}

/// A cleanup that its caller awaits. If it is dropped before the reply, it continues in the background.
pub(crate) struct Awaited<T: Send + 'static>(Option<Job<T>>);

impl<T: Send + 'static> Awaited<T> {
    /// Returns `None` after `patience`, or if the runtime is ending.
    pub(crate) async fn result(mut self, patience: Duration) -> Option<T> {
        let result = timeout(patience, &mut self.0.as_mut()?.work).await.ok()?;
        self.0.take()?.running.end(result.is_none());
        result
    }
}

impl<T: Send + 'static> Drop for Awaited<T> {
    fn drop(&mut self) {
        self.0.take().map(Job::spawn);
    }
}

/// Counts a cleanup as running. If it is dropped before its end, a blocking connection sends the command.
struct Running {
    client: Arc<Shared>,
    unanswered: Option<Arc<OnceLock<Command>>>,
}

impl Running {
    fn end(mut self, is_runtime_ending: bool) {
        if !is_runtime_ending {
            self.unanswered = None;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Shared { cleanups, nodes, .. } = &*self.client;
        if let Some(command) = self.unanswered.as_ref().and_then(|unanswered| unanswered.get()) {
            cleanups.send_blocking(nodes, command);
        }
        cleanups.running.fetch_sub(1, Ordering::SeqCst);
    }
}
