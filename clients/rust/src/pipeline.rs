//! [`Pipeline`]: one connection, which sends requests in their order and repeats them until a node replies.

use crate::claim::Claim;
use crate::clock::Moment;
use crate::error::{permanent, runtime_ended, timed_out};
use crate::nodes::{Failure, Nodes, Purpose, Visit};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError, RedisResult, Value};
use std::collections::VecDeque;
use std::future::{pending, ready};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

pub(crate) const BATCH_MAX: usize = 256;
/// How many batches keep their order while they overlap. redis-rs has room for 50.
const IN_FLIGHT_MAX: usize = 32;
/// For each batch in flight after the first, new requests gather this long. So a fast server gets large batches, and a
/// slow one hardly delays a renewal.
const GATHER_TIME: Duration = Duration::from_millis(5);

/// Makes a command that is safe to repeat. Each attempt calls it, because a lease can depend on the time.
pub(crate) type Command = Arc<dyn Fn() -> Cmd + Send + Sync>;

pub(crate) struct Reply {
    pub(crate) result: RedisResult<Value>,
    /// The server ran the request after this time.
    pub(crate) sent: Moment,
    /// The request may have run before.
    pub(crate) is_repeated: bool,
}

impl Reply {
    /// The tokens in a reply to `LOCK` or `MLOCK`; `None` if it grants nothing. Any other reply is an error.
    pub(crate) fn tokens(self, claim: &Claim) -> RedisResult<Option<Vec<u64>>> {
        let values = match self.result? {
            Value::Nil => return Ok(None),
            Value::Array(values) => values,
            value => vec![value],
        };
        let token = |value: &Value| if let Value::Int(token) = value { u64::try_from(*token).ok() } else { None };
        let tokens = values.iter().map(token).collect::<Option<Vec<_>>>();
        let tokens = tokens.filter(|tokens| tokens.len() == claim.target.keys.len());
        tokens.map(Some).ok_or_else(|| permanent("the reply of the server has no fencing token"))
    }
}

pub(crate) struct Request {
    command: Command,
    /// How long a healthy server may delay the reply.
    blocks: Duration,
    /// After a failed connection, it gets a nil reply instead of another attempt.
    is_optional: bool,
    attempts: usize,
    interest: Weak<()>,
    on_reply: Box<dyn FnOnce(Reply) + Send>,
}

impl Request {
    fn new(
        command: Command,
        blocks: Duration,
        is_optional: bool,
        on_reply: impl FnOnce(Reply) + Send + 'static,
    ) -> (Self, Interest) {
        let interest = Interest(Arc::new(()));
        let (weak, on_reply) = (Arc::downgrade(&interest.0), Box::new(on_reply));
        (Self { command, blocks, is_optional, attempts: 0, interest: weak, on_reply }, interest)
    }

    /// The reply is `None` if the runtime has ended. Dropping its future withdraws the request, also before it is sent.
    pub(crate) fn with_reply(command: Command, blocks: Duration) -> (Self, impl Future<Output = Option<Reply>>) {
        let (sender, reply) = oneshot::channel();
        let (request, interest) = Self::new(command, blocks, false, |reply| drop(sender.send(reply)));
        let reply = async move {
            let reply = reply.await;
            drop(interest);
            reply.ok()
        };
        (request, reply)
    }
}

/// Dropping it prevents further attempts of a request.
pub(crate) struct Interest(Arc<()>);

/// Its connection opens with the first request, and closes after the last one of the last clone.
#[derive(Clone)]
pub(crate) struct Pipeline {
    requests: mpsc::UnboundedSender<Request>,
}

impl Pipeline {
    pub(crate) fn new(nodes: &Arc<Nodes>, runtime: &Handle, purpose: Purpose) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        let sender = Sender {
            receiver,
            queue: VecDeque::new(),
            in_flight: VecDeque::new(),
            connection: None,
            has_replied: false,
        };
        runtime.spawn(sender.run(Arc::clone(nodes), purpose));
        Self { requests }
    }

    /// Whether its runtime has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    /// `on_reply` runs in the task of the pipeline, so replies are handled in their order.
    pub(crate) fn send(
        &self,
        command: Command,
        blocks: Duration,
        is_optional: bool,
        on_reply: impl FnOnce(Reply) + Send + 'static,
    ) -> Interest {
        let (request, interest) = Request::new(command, blocks, is_optional, on_reply);
        self.submit(request);
        interest
    }

    /// Returns `false` if its runtime has ended.
    pub(crate) fn submit(&self, request: Request) -> bool {
        self.requests.send(request).is_ok()
    }

    /// Sends a request now. Dropping the future withdraws it.
    pub(crate) fn call(&self, command: Command, blocks: Duration) -> impl Future<Output = Reply> + use<> {
        let (request, reply) = Request::with_reply(command, blocks);
        self.submit(request);
        let ended = || Reply { result: Err(runtime_ended()), sent: Moment::now(), is_repeated: false };
        reply.map(move |reply| reply.unwrap_or_else(ended))
    }
}

/// The task of a pipeline.
struct Sender {
    receiver: mpsc::UnboundedReceiver<Request>,
    queue: VecDeque<Request>,
    /// Oldest first.
    in_flight: VecDeque<Batch>,
    connection: Option<(Visit, MultiplexedConnection)>,
    /// Since its last failure.
    has_replied: bool,
}

struct Batch {
    requests: Vec<Request>,
    sent: Moment,
    /// One result for each request. The first poll sends them.
    results: BoxFuture<'static, RedisResult<Vec<RedisResult<Value>>>>,
}

impl Sender {
    async fn run(mut self, nodes: Arc<Nodes>, purpose: Purpose) {
        let mut failures = 0;
        while self.has_work().await {
            let visit = nodes.current();
            let Err(error) = self.serve(&nodes, visit).await else { continue };
            self.connection = None;
            failures += 1;
            let had_replied = std::mem::take(&mut self.has_replied);

            let next = if nodes.is_failure(&error) {
                self.skip_optional();
                Box::pin(nodes.fail_over(visit, Failure { cause: error, purpose, had_replied }, failures)).await
            } else {
                Err(error)
            };
            if let Err(error) = next {
                failures = 0;
                for request in self.queue.drain(..) {
                    (request.on_reply)(Reply { result: Err(error.clone()), sent: Moment::now(), is_repeated: false });
                }
            }
        }
    }

    fn skip_optional(&mut self) {
        for request in std::mem::take(&mut self.queue) {
            if request.is_optional {
                (request.on_reply)(Reply { result: Ok(Value::Nil), sent: Moment::now(), is_repeated: false });
            } else {
                self.queue.push_back(request);
            }
        }
    }

    /// Waits until the queue has a request. Returns `false` after the last one. Cancel safe.
    async fn has_work(&mut self) -> bool {
        while !self.refresh_queue() {
            let Some(request) = self.receiver.recv().await else { return false };
            self.queue.push_back(request);
        }
        true
    }

    /// Returns whether the queue has a request.
    fn refresh_queue(&mut self) -> bool {
        self.queue.extend(std::iter::from_fn(|| self.receiver.try_recv().ok()));
        self.queue.retain(|request| request.interest.strong_count() > 0);
        !self.queue.is_empty()
    }

    /// Returns when no batch is in flight. After an error, the queue has all requests without a reply.
    async fn serve(&mut self, nodes: &Nodes, visit: Option<Visit>) -> RedisResult<()> {
        let visit = visit.ok_or_else(timed_out)?;
        let Some((_, connection)) = self.connection.take().filter(|(kept, _)| *kept == visit) else {
            let connecting = Box::pin(nodes.connect(visit.index));
            self.connection = Some((visit, nodes.supervise(visit, Duration::ZERO, connecting).await?));
            return Ok(());
        };
        let mut next = Some(self.take_batch(&connection));
        while let Some(Batch { requests, sent, results }) = next {
            let blocks: Duration = requests.iter().map(|request| request.blocks).sum();
            let results = tokio::select! {
                biased;
                results = nodes.supervise(visit, blocks, results) => results,
                never = self.send_more(&connection) => match never {},
            };
            let results = results.unwrap_or_else(|error| vec![Err(error); requests.len()]);
            if !results.iter().any(|result| result.as_ref().is_err_and(|error| nodes.is_failure(error))) {
                nodes.succeeded(blocks.is_zero().then(|| sent.steady_elapsed()));
                self.has_replied = true;
            }
            if let (failed, Some(error)) = deliver(nodes, requests, results, sent) {
                let later = self.in_flight.drain(..).flat_map(|batch| batch.requests);
                self.queue = failed.into_iter().chain(later).chain(self.queue.drain(..)).collect();
                return Err(error);
            }
            next = self.in_flight.pop_front();
        }
        self.connection = Some((visit, connection));
        Ok(())
    }

    /// Sends further batches while an earlier one waits for its replies. Cancel safe.
    async fn send_more(&mut self, connection: &MultiplexedConnection) -> std::convert::Infallible {
        while self.in_flight.len() + 1 < IN_FLIGHT_MAX && self.has_work().await {
            if let Some(last_sent) = self.in_flight.back().map(|batch| batch.sent) {
                let gather_time: Duration = std::iter::repeat_n(GATHER_TIME, self.in_flight.len()).sum();
                sleep(gather_time.saturating_sub(last_sent.steady_elapsed())).await;
            }

            if self.refresh_queue() {
                let mut batch = self.take_batch(connection);
                if let Some(results) = (&mut batch.results).now_or_never() {
                    batch.results = Box::pin(ready(results));
                }
                self.in_flight.push_back(batch);
            }
        }
        pending().await
    }

    fn take_batch(&mut self, connection: &MultiplexedConnection) -> Batch {
        let mut requests: Vec<_> = self.queue.drain(..self.queue.len().min(BATCH_MAX)).collect();
        let (sent, mut commands) = (Moment::now(), redis::Pipeline::with_capacity(requests.len()));
        for request in &mut requests {
            request.attempts += 1;
            commands.add_command((request.command)());
        }
        let mut connection = connection.clone();
        let results = async move { commands.ignore_errors().query_async(&mut connection).await };
        Batch { requests, sent, results: Box::pin(tokio::task::unconstrained(results)) }
    }
}

/// Returns the requests that need another attempt, and why.
fn deliver(
    nodes: &Nodes,
    requests: Vec<Request>,
    results: Vec<RedisResult<Value>>,
    sent: Moment,
) -> (Vec<Request>, Option<RedisError>) {
    let (mut failed, mut cause) = (Vec::new(), None);
    for (request, result) in requests.into_iter().zip(results) {
        match result {
            Err(error) if nodes.is_failure(&error) => {
                failed.push(request);
                cause = Some(error);
            }
            result => (request.on_reply)(Reply { result, sent, is_repeated: request.attempts > 1 }),
        }
    }
    (failed, cause)
}
