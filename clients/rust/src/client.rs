//! [`Locks`]: the client, and what its locks share.

use crate::clock::Moment;
use crate::error::timed_out;
use crate::nesting::TaskHolds;
use crate::nodes::{Node, Nodes};
use crate::pipeline::Pipeline;
use crate::waits::Waits;
use crate::{Acquire, Error, Observer, enter};
use std::fmt::{self, Debug, Formatter};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const TICK: Duration = Duration::from_millis(100);
const CLOCK_TOLERANCE: Duration = Duration::from_millis(10);

/// Takes locks. One is enough for a process: any number of holds and waits share three connections, also among clones.
///
/// Each request takes its lock as a new owner, so tasks exclude each other as processes do. The client works in the
/// runtime in which it was created, until its last clone and its last guard are dropped.
#[derive(Clone)]
pub struct Locks(pub(crate) Arc<Shared>);

impl Locks {
    /// A client for the nodes in `urls`, which commas separate. A URL is
    /// `[redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]` or `unix://PATH`. The first request opens a connection.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a bad URL, and as [`Locks::with_clients`].
    pub fn connect(urls: &str) -> Result<Self, Error> {
        let open = |(url, number): (&str, usize)| {
            let scheme = if url.contains("://") { "" } else { "redis://" };
            let client = redis::Client::open(format!("{scheme}{url}"));
            client.map_err(|error| Error::Invalid(format!("URL {number} is invalid: {error}")))
        };
        Self::with_clients(urls.split(',').map(str::trim).zip(1..).map(open).collect::<Result<Vec<_>, _>>()?)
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
        Ok(Self(Shared::start(nodes, runtime)))
    }

    /// Sets how long a node may take to reply before the client tries the next one. The default is two seconds.
    pub fn set_timeout(&self, timeout: Duration) {
        self.0.nodes.set_timeout(timeout);
    }

    /// Waits in the queue of `key` until it has the lock.
    pub fn lock(&self, key: impl Into<String>) -> Acquire {
        self.lock_all([key])
    }

    /// Takes all keys or none. While it waits, it holds none of them.
    pub fn lock_all(&self, keys: impl IntoIterator<Item: Into<String>>) -> Acquire {
        Acquire::new(self.clone(), keys.into_iter().map(Into::into).collect(), None)
    }

    /// Waits until the caller leads the election on `key`. It leads for as long as it holds the lock. Observers see
    /// `name`, for example the address of the caller.
    pub fn campaign(&self, key: impl Into<String>, name: impl Into<String>) -> Acquire {
        Acquire::new(self.clone(), vec![key.into()], Some(name.into()))
    }

    /// Follows the election on `key`, with a connection of its own.
    pub fn observe(&self, key: impl Into<String>) -> Observer {
        Observer::new(self.0.new_pipeline(), key.into())
    }
}

impl Debug for Locks {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").finish_non_exhaustive()
    }
}

pub(crate) struct Shared {
    pub(crate) runtime: Handle,
    pub(crate) nodes: Arc<Nodes>,
    /// Carries renewals, releases, and the requests whose turn has come. Other waits cannot delay it.
    pub(crate) urgent: Pipeline,
    pub(crate) ordinary: Pipeline,
    pub(crate) task_holds: Mutex<TaskHolds>,
    waits: Mutex<Waits>,
    /// The machine was suspended.
    resumed: Notify,
}

impl Shared {
    pub(crate) fn start(nodes: Vec<Node>, runtime: Handle) -> Arc<Self> {
        let nodes = Arc::new(Nodes::new(nodes));
        let shared = Arc::new(Self {
            urgent: Pipeline::new(&nodes, &runtime),
            ordinary: Pipeline::new(&nodes, &runtime),
            task_holds: Mutex::default(),
            waits: Mutex::new(Waits::new()),
            resumed: Notify::new(),
            runtime,
            nodes,
        });
        shared.runtime.spawn(tick(Arc::downgrade(&shared)));
        shared
    }

    pub(crate) fn waits(&self) -> MutexGuard<'_, Waits> {
        enter(&self.waits)
    }

    pub(crate) fn new_pipeline(&self) -> Pipeline {
        Pipeline::new(&self.nodes, &self.runtime)
    }

    pub(crate) fn unavailable(&self) -> Error {
        Error::Unavailable(self.nodes.outage().unwrap_or_else(timed_out))
    }

    /// Sleeps until no time is left. Unlike a timer, it asks again after a suspension of the machine.
    pub(crate) async fn sleep(&self, time_left: impl Fn() -> Duration) {
        loop {
            let (resumed, time_left) = (self.resumed.notified(), time_left());
            if time_left.is_zero() {
                return;
            }
            let _ = timeout(time_left, resumed).await;
        }
    }
}

async fn tick(shared: Weak<Shared>) {
    let mut last = Moment::now();
    loop {
        sleep(TICK).await;
        let Some(shared) = shared.upgrade() else { return };
        if std::mem::replace(&mut last, Moment::now()).suspended() > CLOCK_TOLERANCE {
            shared.resumed.notify_waiters();
        }
        shared.waits().repeat_due(&shared);
    }
}
