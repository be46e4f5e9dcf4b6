//! [`Locks`]: the client, and what its locks share.

use crate::claim::Claim;
use crate::cleanups::{CLEANUP_LIMIT, Cleanup, Cleanups};
use crate::clock::Moment;
use crate::error::timed_out;
use crate::events::Listener;
use crate::keepers::Keepers;
use crate::nesting::TaskHolds;
use crate::node::Node;
use crate::nodes::{Nodes, Purpose};
use crate::pipeline::{Pipeline, Reply};
use crate::waits::{Admission, Waits};
use crate::{Acquire, Error, Event, Observer, enter, urls};
use std::fmt::{self, Debug, Formatter};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const DRAIN_INTERVAL: Duration = Duration::from_millis(5);
pub(crate) const TICK: Duration = Duration::from_millis(100);
const CLOCK_TOLERANCE: Duration = Duration::from_millis(10);

/// Takes locks. One is enough for a process: any number of holds and waits share seven connections, also among clones.
///
/// Each request takes its lock as a new owner, so tasks exclude each other as processes do. The client works in the
/// runtime in which it was created, until its last clone and its last guard are dropped.
#[derive(Clone)]
pub struct Locks {
    pub(crate) shared: Arc<Shared>,
    pub(crate) listener: Option<Listener>,
    prefix: Option<Arc<str>>,
}

impl Locks {
    /// A client for the nodes in `urls`, which commas separate. A URL is
    /// `[redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]` or `unix://PATH`. One without a scheme or a login takes that of
    /// the first. The first request opens a connection.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a bad URL, and as [`Locks::with_clients`].
    pub fn connect(urls: &str) -> Result<Self, Error> {
        Self::with_clients(urls::parse(urls)?.into_iter().map(redis::Client::open).collect::<Result<Vec<_>, _>>()?)
    }

    /// Like [`Locks::connect`] for `rediss://`, with your own authority or client certificate.
    ///
    /// # Errors
    /// Also [`Error::Invalid`] for a bad certificate, and for a URL without TLS.
    #[cfg(feature = "tls-no-provider")]
    pub fn connect_with_tls(urls: &str, certificates: &redis::TlsCertificates) -> Result<Self, Error> {
        let clients =
            urls::parse(urls)?.into_iter().map(|url| redis::Client::build_with_tls(url, certificates.clone()));
        Self::with_clients(clients.collect::<Result<Vec<_>, _>>().map_err(|error| Error::Invalid(error.to_string()))?)
    }

    /// A client that opens its connections with your clients, one for each node, and so with their login and
    /// certificates.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a client, if they name different databases, or outside a runtime of tokio.
    pub fn with_clients(clients: impl IntoIterator<Item = redis::Client>) -> Result<Self, Error> {
        let clients: Vec<_> = clients.into_iter().collect();
        let mut databases = clients.iter().map(|client| client.get_connection_info().redis_settings().db());
        let first = databases.next().ok_or_else(|| Error::Invalid("a client needs an address".into()))?;
        if databases.any(|db| db != first) {
            return Err(Error::Invalid("all URLs must name the same database".into()));
        }
        Self::new(clients.into_iter().map(|client| Node::Client(Box::new(client))).collect())
    }

    /// A client that asks `sentinel` for the leader before it opens a connection.
    ///
    /// # Errors
    /// [`Error::Invalid`] outside a runtime of tokio.
    #[cfg(feature = "sentinel")]
    pub fn with_sentinel(sentinel: redis::sentinel::SentinelClient) -> Result<Self, Error> {
        Self::new(vec![Node::Sentinel(Box::new(sentinel.into()))])
    }

    fn new(nodes: Vec<Node>) -> Result<Self, Error> {
        let runtime = Handle::try_current().map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(Self { shared: Shared::start(nodes, runtime), listener: None, prefix: None })
    }

    /// Returns a client that puts `prefix` before each key. Earlier clones share its connections, but not this setting.
    #[must_use]
    pub fn with_key_prefix(self, prefix: &str) -> Self {
        Self { prefix: Some(prefix.into()), ..self }
    }

    /// Returns a client that tells `listener` of each grant, refusal, release and loss, for example for metrics. The
    /// listener must not block. Its panic is logged.
    #[must_use]
    pub fn with_listener(self, listener: impl Fn(Event<'_>) + Send + Sync + 'static) -> Self {
        Self { listener: Some(Listener(Arc::new(listener))), ..self }
    }

    /// Sets the silence after which the client replaces a connection. The default is two seconds.
    pub fn set_timeout(&self, timeout: Duration) {
        self.shared.nodes.set_timeout(timeout);
    }

    /// Waits in the queue of `key` until it has the lock.
    pub fn lock(&self, key: impl Into<String>) -> Acquire {
        self.lock_all([key])
    }

    /// Takes all keys or none. While it waits, it holds none of them.
    pub fn lock_all(&self, keys: impl IntoIterator<Item: Into<String>>) -> Acquire {
        Acquire::new(self.clone(), keys.into_iter().map(|key| self.full_key(key)).collect(), None)
    }

    /// Waits until the caller leads the election on `key`. It leads for as long as it holds the lock. Observers see
    /// `name`, for example the address of the caller.
    pub fn campaign(&self, key: impl Into<String>, name: impl Into<String>) -> Acquire {
        Acquire::new(self.clone(), vec![self.full_key(key)], Some(name.into()))
    }

    /// Follows the election on `key`, with a connection of its own.
    pub fn observe(&self, key: impl Into<String>) -> Observer {
        Observer::new(self.shared.new_pipeline(), self.full_key(key), self.shared.has_ended.subscribe())
    }

    /// Ends all waits and refuses new ones, renews the held locks until their release, and then closes the client.
    /// Returns `false` if locks were still held at `limit`.
    ///
    /// A request [inside](Acquire::inside) an open lock is still served, so that the work of that lock can finish.
    pub async fn drain(&self, limit: Duration) -> bool {
        let client = &self.shared;
        client.waits().restrict(client, Admission::Nested);
        let is_drained = wait_until(limit, || client.waits().is_unused()).await;
        client.waits().restrict(client, Admission::Nothing);
        client.has_ended.send_replace(true);
        client.keepers.close();
        client.wake_sleepers.notify_waiters();
        wait_until(CLEANUP_LIMIT, || client.cleanups.are_done()).await;
        is_drained
    }

    /// Ends all waits and observers, also of the clones. Locks that are still held are lost: their work may still run,
    /// so they stay on the server until their release, or until their leases end.
    pub async fn close(&self) {
        self.drain(Duration::ZERO).await;
    }

    /// Whether [`Locks::drain`] or [`Locks::close`] has begun. New work then fails with [`Error::Invalid`].
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.shared.waits().admission != Admission::All
    }

    pub(crate) fn full_key(&self, key: impl Into<String>) -> String {
        let mut key = key.into();
        if let Some(prefix) = &self.prefix {
            key.insert_str(0, prefix);
        }
        key
    }
}

async fn wait_until(limit: Duration, is_done: impl Fn() -> bool) -> bool {
    let done = async {
        while !is_done() {
            sleep(DRAIN_INTERVAL).await;
        }
    };
    timeout(limit, done).await.is_ok()
}

impl Debug for Locks {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").finish_non_exhaustive()
    }
}

pub(crate) struct Shared {
    pub(crate) runtime: Handle,
    pub(crate) nodes: Arc<Nodes>,
    /// Carries all requests that do not block, so a client that could ask for a lock can also renew it.
    pub(crate) main: Pipeline,
    /// A connection of their own, because even the shortest `BLOCK` would delay renewals.
    pub(crate) polls: Pipeline,
    pub(crate) task_holds: Mutex<TaskHolds>,
    pub(crate) keepers: Keepers,
    pub(crate) cleanups: Cleanups,
    waits: Mutex<Waits>,
    has_ended: watch::Sender<bool>,
    /// The machine was suspended, a connection has broken, or the client has ended.
    wake_sleepers: Notify,
}

impl Shared {
    fn start(nodes: Vec<Node>, runtime: Handle) -> Arc<Self> {
        let nodes = Arc::new(Nodes::new(nodes));
        let shared = Arc::new(Self {
            main: Pipeline::new(&nodes, &runtime, Purpose::Main),
            polls: Pipeline::new(&nodes, &runtime, Purpose::Waiting),
            task_holds: Mutex::default(),
            keepers: Keepers::default(),
            cleanups: Cleanups::default(),
            has_ended: watch::Sender::new(false),
            waits: Mutex::new(Waits::new()),
            wake_sleepers: Notify::new(),
            runtime,
            nodes,
        });
        shared.runtime.spawn(Ticker(Arc::downgrade(&shared)).run());
        shared
    }

    pub(crate) fn waits(&self) -> MutexGuard<'_, Waits> {
        enter(&self.waits)
    }

    pub(crate) fn new_pipeline(&self) -> Pipeline {
        Pipeline::new(&self.nodes, &self.runtime, Purpose::Waiting)
    }

    pub(crate) fn has_ended(&self) -> bool {
        *self.has_ended.borrow()
    }

    /// Sends `UNLOCK` for an owner that has given up, and repeats it for up to `limit`.
    pub(crate) fn abandon(
        self: &Arc<Self>,
        claim: &Arc<Claim>,
        via: &Pipeline,
        limit: Duration,
    ) -> JoinHandle<Option<Reply>> {
        Cleanup::new(self, via, claim.unlock(), limit, std::future::ready).spawn()
    }

    pub(crate) fn unavailable(&self) -> Error {
        Error::Unavailable(self.nodes.outage().unwrap_or_else(timed_out))
    }

    /// Sleeps until no time is left. Unlike a timer, it asks again after a suspension or a broken connection.
    pub(crate) async fn sleep(&self, time_left: impl Fn() -> Duration) {
        loop {
            let (woken, time_left) = (self.wake_sleepers.notified(), time_left());
            if time_left.is_zero() {
                return;
            }
            let _ = timeout(time_left, woken).await;
        }
    }
}

/// The periodic work of a client. It ends with the client, or with its runtime.
struct Ticker(Weak<Shared>);

impl Ticker {
    async fn run(self) {
        let mut last = Moment::now();
        let mut known_breaks = 0;
        loop {
            sleep(TICK).await;
            let Some(shared) = self.0.upgrade() else { return };

            let breaks = shared.nodes.breaks();
            if std::mem::replace(&mut last, Moment::now()).suspended() > CLOCK_TOLERANCE || breaks != known_breaks {
                known_breaks = breaks;
                shared.wake_sleepers.notify_waiters();
            }
            shared.keepers.start_all();
            shared.waits().repeat_due(&shared);
        }
    }
}

impl Drop for Ticker {
    /// A runtime that is ending drops each new task, so these holds are lost like the others.
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            shared.keepers.close();
        }
    }
}
