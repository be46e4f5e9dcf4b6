//! [`Nodes`]: chooses the node that all connections of a client use.

use crate::enter;
use crate::error::timed_out;
use futures_util::future::BoxFuture;
use redis::aio::{MultiplexedConnection, PubSub};
use redis::{AsyncConnectionConfig, Client, Cmd, ErrorKind, RedisError, RedisResult, Value};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub(crate) const FAILOVER_PAUSE: Duration = Duration::from_millis(50);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
/// A longer timeout lasts this long after the last failure. Under overload, each move would add to the load.
const FAILURE_MEMORY: Duration = Duration::from_secs(30);

pub(crate) type SendFn = Arc<dyn Fn(Cmd) -> BoxFuture<'static, RedisResult<Value>> + Send + Sync>;

/// One way to a server.
pub(crate) enum Node {
    Client(Box<Client>),
    #[cfg(feature = "sentinel")]
    Sentinel(Box<tokio::sync::Mutex<redis::sentinel::SentinelClient>>),
    /// That of [`Lock::acquire`](crate::Lock::acquire).
    Function(SendFn),
}

impl Node {
    pub(crate) async fn connect(&self) -> RedisResult<Connection> {
        if let Self::Function(send) = self {
            return Ok(Connection::Function(Arc::clone(send)));
        }
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        // A batch can take several writes, and the last one must not wait for the others to be acknowledged.
        let info = self.client().await?.get_connection_info().clone();
        let tcp = info.tcp_settings().clone().set_nodelay(true);
        let client = Client::open(info.set_tcp_settings(tcp))?;
        client.get_multiplexed_async_connection_with_config(&config).await.map(Connection::Socket)
    }

    pub(crate) async fn subscribe(&self, channel: &str) -> RedisResult<PubSub> {
        let mut subscription = self.client().await?.get_async_pubsub().await?;
        subscription.subscribe(channel).await?;
        Ok(subscription)
    }

    #[cfg_attr(not(feature = "sentinel"), expect(clippy::unused_async, reason = "only Sentinel is asked"))]
    async fn client(&self) -> RedisResult<Client> {
        match self {
            Self::Client(client) => Ok(Client::clone(client)),
            #[cfg(feature = "sentinel")]
            Self::Sentinel(sentinel) => sentinel.lock().await.async_get_client().await,
            Self::Function(_) => Err((ErrorKind::InvalidClientConfig, "a function opens no connections").into()),
        }
    }
}

pub(crate) enum Connection {
    Socket(MultiplexedConnection),
    Function(SendFn),
}

impl Connection {
    /// Returns one result for each command.
    pub(crate) async fn exchange(&mut self, mut commands: redis::Pipeline) -> RedisResult<Vec<RedisResult<Value>>> {
        match self {
            Self::Socket(socket) => commands.ignore_errors().query_async(socket).await,
            Self::Function(send) => {
                let mut results = Vec::new();
                for command in commands.cmd_iter() {
                    results.push(send(command.clone()).await);
                }
                Ok(results)
            }
        }
    }
}

pub(crate) struct Nodes {
    all: Vec<Node>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    timeout: Duration,
    moves: usize,
    failures: usize,
    last_failure: Option<Instant>,
    outage: Option<RedisError>,
    /// A server has replied, so the addresses are right.
    has_contact: bool,
}

/// The stay at one node.
#[derive(Clone, Copy)]
pub(crate) struct Visit<'a> {
    pub(crate) node: &'a Node,
    pub(crate) number: usize,
    timeout: Duration,
}

impl Visit<'_> {
    /// Limits the time of `work`, which a healthy server may delay for `blocks`.
    pub(crate) async fn limit<T>(self, blocks: Duration, work: impl Future<Output = RedisResult<T>>) -> RedisResult<T> {
        tokio::time::timeout(self.timeout.saturating_add(blocks), work).await.unwrap_or_else(|_| Err(timed_out()))
    }
}

impl Nodes {
    pub(crate) fn new(all: Vec<Node>) -> Self {
        Self { all, state: Mutex::new(State { timeout: DEFAULT_TIMEOUT, ..State::default() }) }
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) {
        enter(&self.state).timeout = timeout;
    }

    pub(crate) fn current(&self) -> Visit<'_> {
        let mut state = enter(&self.state);
        if state.last_failure.take_if(|at| at.elapsed() > FAILURE_MEMORY).is_some() {
            state.failures = 0;
        }
        let State { timeout, moves, failures, .. } = *state;
        // After whole rounds of failures the timeout grows, so that a slow cluster still serves.
        let factor = match failures / self.all.len() {
            0 => 1,
            1 => 2,
            _ => 3,
        };
        Visit { node: &self.all[moves % self.all.len()], number: moves, timeout: timeout.saturating_mul(factor) }
    }

    pub(crate) fn succeeded(&self) {
        let mut state = enter(&self.state);
        (state.outage, state.has_contact) = (None, true);
    }

    /// Moves to the next node, unless another connection has already ended this visit.
    pub(crate) fn failed(&self, visit: Visit<'_>, error: &RedisError) {
        let mut state = enter(&self.state);
        state.has_contact |= error.code().is_some();
        if visit.number == state.moves {
            state.moves += 1;
            state.failures += 1;
            (state.last_failure, state.outage) = (Some(Instant::now()), Some(error.clone()));
        }
    }

    /// The error of the last attempt, if that has failed.
    pub(crate) fn outage(&self) -> Option<RedisError> {
        enter(&self.state).outage.clone()
    }

    /// Whether no server has ever replied, although a request has tried each address twice.
    pub(crate) fn seem_wrong(&self, attempts: usize) -> bool {
        !enter(&self.state).has_contact && attempts >= 2 * self.all.len()
    }
}
