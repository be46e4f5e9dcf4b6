//! [`Pipeline`]: one connection, which sends requests in their order and repeats them until a node replies.

use crate::clock::Moment;
use crate::error::{is_temporary, runtime_ended};
use crate::nodes::{Connection, FAILOVER_PAUSE, Nodes, Visit};
use redis::{Cmd, RedisResult, Value};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

pub(crate) const BATCH_MAX: usize = 256;

pub(crate) struct Reply {
    pub(crate) result: RedisResult<Value>,
    /// The server ran the request after this time.
    pub(crate) sent: Moment,
    /// The request may have run before.
    pub(crate) is_repeated: bool,
}

impl Reply {
    /// The tokens in a reply to `LOCK` or `MLOCK`; `None` if it grants nothing.
    pub(crate) fn tokens(self) -> RedisResult<Option<Vec<u64>>> {
        Ok(match self.result? {
            token @ Value::Int(_) => Some(vec![redis::from_redis_value(token)?]),
            other => redis::from_redis_value(other)?,
        })
    }
}

/// A command that is safe to repeat.
struct Request {
    command: Cmd,
    /// How long a healthy server may delay the reply.
    blocks: Duration,
    attempts: usize,
    interest: Weak<()>,
    on_reply: Box<dyn FnOnce(Reply) + Send>,
}

/// Dropping it prevents further attempts of a request.
pub(crate) struct Interest(Arc<()>);

/// Its connection opens with the first request, and closes after the last one of the last clone.
#[derive(Clone)]
pub(crate) struct Pipeline {
    requests: mpsc::UnboundedSender<Request>,
    runtime: Handle,
}

impl Pipeline {
    pub(crate) fn new(nodes: &Arc<Nodes>, runtime: &Handle) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        runtime.spawn(run(Arc::clone(nodes), receiver));
        Self { requests, runtime: runtime.clone() }
    }

    /// Whether its runtime has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    /// `on_reply` runs in the task of the pipeline, so replies are handled in their order.
    pub(crate) fn send(
        &self,
        command: Cmd,
        blocks: Duration,
        on_reply: impl FnOnce(Reply) + Send + 'static,
    ) -> Interest {
        let interest = Interest(Arc::new(()));
        let (weak, on_reply) = (Arc::downgrade(&interest.0), Box::new(on_reply));
        let _ = self.requests.send(Request { command, blocks, attempts: 0, interest: weak, on_reply });
        interest
    }

    /// Sends a request now. Dropping the future withdraws it.
    pub(crate) fn call(&self, command: Cmd, blocks: Duration) -> impl Future<Output = Reply> + use<> {
        let (sender, reply) = oneshot::channel();
        let interest = self.send(command, blocks, |reply| drop(sender.send(reply)));
        async move {
            let reply = reply.await;
            drop(interest);
            reply.unwrap_or_else(|_| Reply { result: Err(runtime_ended()), sent: Moment::now(), is_repeated: false })
        }
    }

    /// Sends a request now, and repeats it for up to `limit` even if no caller waits for the reply.
    pub(crate) fn insist(&self, command: Cmd, limit: Duration) -> Insisting {
        let reply = self.call(command, Duration::ZERO);
        Insisting(self.runtime.spawn(async move { timeout(limit, reply).await.ok() }))
    }
}

/// A request that continues in the background.
pub(crate) struct Insisting(tokio::task::JoinHandle<Option<Reply>>);

impl Insisting {
    pub(crate) async fn reply_within(self, limit: Duration) -> Option<Reply> {
        timeout(limit, self.0).await.ok()?.ok()?
    }
}

async fn run(nodes: Arc<Nodes>, mut requests: mpsc::UnboundedReceiver<Request>) {
    let (mut queue, mut connection) = (VecDeque::new(), None);
    loop {
        if queue.is_empty() {
            let Some(request) = requests.recv().await else { return };
            queue.push_back(request);
        }
        queue.extend(std::iter::from_fn(|| requests.try_recv().ok()));
        queue.retain(|request| request.interest.strong_count() > 0);
        let batch: Vec<_> = queue.drain(..queue.len().min(BATCH_MAX)).collect();
        if batch.is_empty() {
            continue;
        }
        let failed = attempt(&nodes, &mut connection, batch).await;
        if !failed.is_empty() {
            queue = failed.into_iter().chain(queue).collect();
            sleep(FAILOVER_PAUSE).await;
        }
    }
}

/// Delivers the replies of the current node, and returns the requests that need another attempt.
async fn attempt(nodes: &Nodes, connection: &mut Option<(usize, Connection)>, batch: Vec<Request>) -> Vec<Request> {
    let (visit, sent, mut commands) = (nodes.current(), Moment::now(), redis::pipe());
    for request in &batch {
        commands.add_command(request.command.clone());
    }
    let blocks = batch.iter().map(|request| request.blocks).sum();
    let results = visit.limit(blocks, exchange(visit, connection, commands)).await;
    let results = results.unwrap_or_else(|error| vec![Err(error); batch.len()]);
    match results.iter().find_map(|result| result.as_ref().err().filter(|error| is_temporary(error))) {
        Some(error) => nodes.failed(visit, error),
        None => nodes.succeeded(),
    }
    let mut failed = Vec::new();
    for (mut request, result) in batch.into_iter().zip(results) {
        request.attempts += 1;
        if result.as_ref().is_err_and(is_temporary) && !nodes.seem_wrong(request.attempts) {
            failed.push(request);
        } else {
            (request.on_reply)(Reply { result, sent, is_repeated: request.attempts > 1 });
        }
    }
    failed
}

/// Keeps the connection, with the number of its visit, only if all replies arrive.
async fn exchange(
    visit: Visit<'_>,
    kept: &mut Option<(usize, Connection)>,
    commands: redis::Pipeline,
) -> RedisResult<Vec<RedisResult<Value>>> {
    let mut connection = match kept.take().filter(|(number, _)| *number == visit.number) {
        Some((_, connection)) => connection,
        None => Box::pin(visit.node.connect()).await?,
    };
    let results = connection.exchange(commands).await?;
    *kept = Some((visit.number, connection));
    Ok(results)
}
