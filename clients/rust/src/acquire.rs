//! [`Acquire`]: the options of a lock, and the future that takes it.

use crate::claim::{Claim, Target, new_owner};
use crate::client::Shared;
use crate::error::runtime_ended;
use crate::nesting::{Scope, owner_inside};
use crate::waits::{Outcome, WaiterId};
use crate::{Error, LockGuard, Locks, enter};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::timeout;

const DEFAULT_TTL: Duration = Duration::from_secs(30);
const TTL_MIN: Duration = Duration::from_millis(100);
/// The time for the first reply, whatever the limit of the wait.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
const GRACE_STEP: Duration = Duration::from_millis(5);
const LEAVE_LIMIT: Duration = Duration::from_secs(2);

/// A request for a lock. Set its options, and await it.
///
/// The future is cancel safe: if you drop it, the owner leaves the queue, and releases a lock that was granted
/// meanwhile.
#[derive(Debug, Clone)]
#[must_use = "a request takes no lock until it is awaited"]
pub struct Acquire {
    locks: Locks,
    target: Target,
    ttl: Duration,
    wait: Duration,
    enclosing: Weak<Scope>,
    belongs_to_task: bool,
    candidate: Option<String>,
}

impl Acquire {
    pub(crate) fn new(locks: Locks, keys: Vec<String>, candidate: Option<String>) -> Self {
        let target = Target { keys, mode: Vec::new() };
        Self {
            locks,
            target,
            ttl: DEFAULT_TTL,
            wait: Duration::MAX,
            enclosing: Weak::new(),
            belongs_to_task: true,
            candidate,
        }
    }

    /// Sets the lease: how long the lock outlives a holder that has crashed. The default is 30 seconds.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Limits the wait, which then ends with [`Error::Busy`] or [`Error::Unavailable`]. Zero makes one attempt. While
    /// no node fails, the first attempt may take up to ten seconds with any limit.
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Takes the lock as a reader, together with other readers.
    pub fn shared(mut self) -> Self {
        if !self.target.is_shared() {
            self.target.mode.push("SHARED".into());
        }
        self
    }

    /// Takes the lock as a semaphore with at most so many holders.
    pub fn limit(mut self, holders: usize) -> Self {
        self.target.mode = vec!["SHARED".into(), "LIMIT".into(), holders.to_string()];
        self
    }

    /// Says that `enclosing` stays held during this wait. A wait for one of its keys fails with [`Error::Deadlock`].
    ///
    /// By default, the newest lock that the task has taken counts as enclosing, but only for the reports of the server.
    pub fn inside(self, enclosing: &LockGuard) -> Self {
        Self { enclosing: enclosing.scope(), ..self }
    }

    /// Says that this lock is unrelated to the others of the task, for example because its guard moves to another task.
    /// Otherwise the server can report a deadlock where there is none.
    pub fn independent(self) -> Self {
        Self { enclosing: Weak::new(), belongs_to_task: false, ..self }
    }

    fn check(&self) -> Result<(), Error> {
        let invalid = |reason: &str| Err(Error::Invalid(reason.into()));
        if self.target.keys.is_empty() {
            invalid("a lock needs a key")
        } else if self.ttl < TTL_MIN {
            invalid("the lease must be at least 100 ms")
        } else if self.candidate.is_some() && self.target.is_shared() {
            invalid("a leader cannot share its lock")
        } else if self.locks.0.urgent.is_closed() {
            Err(runtime_ended().into())
        } else if !self.wait.is_zero() && Scope::excludes(&self.enclosing, &self.target) {
            Err(Error::Deadlock)
        } else {
            Ok(())
        }
    }

    async fn run(self) -> Result<LockGuard, Error> {
        self.check()?;
        let Self { locks: Locks(client), target, ttl, wait, enclosing, belongs_to_task, candidate } = self;
        let owner = match (candidate, enclosing.upgrade()) {
            (Some(name), _) => format!("{name}/{}", new_owner()),
            (None, Some(scope)) => owner_inside(Some(&scope.claim)),
            (None, None) => owner_inside(enter(&client.task_holds).innermost().filter(|_| belongs_to_task)),
        };
        let (claim, (sender, outcome)) = (Arc::new(Claim { target, owner, ttl }), oneshot::channel());
        let id = client.waits().add(&client, Arc::clone(&claim), !wait.is_zero(), sender);
        let _leave = LeaveOnDrop(&client, id);
        match outcome_within(&client, id, wait, outcome).await {
            Ok(grant) => {
                client.waits().remove(id);
                Ok(LockGuard::new(Arc::clone(&client), Scope { claim, enclosing }, grant, belongs_to_task))
            }
            Err(error) => {
                let unlocking = client.waits().leave(&client, id);
                if let Some(unlocking) = unlocking.filter(|_| client.nodes.outage().is_none()) {
                    unlocking.reply_within(LEAVE_LIMIT).await;
                }
                Err(error)
            }
        }
    }
}

async fn outcome_within(
    client: &Shared,
    id: WaiterId,
    wait: Duration,
    mut outcome: oneshot::Receiver<Outcome>,
) -> Outcome {
    let (began, mut limit) = (Instant::now(), if wait.is_zero() { ATTEMPT_LIMIT } else { wait });
    loop {
        match timeout(limit, &mut outcome).await {
            Ok(outcome) => return outcome.expect("a waiter stays until its caller removes it"),
            Err(_) if client.nodes.outage().is_some() => return Err(client.unavailable()),
            Err(_) if client.waits().is_busy(id) => return Err(Error::Busy),
            // A limit that is shorter than a round trip still gets a lock that is free.
            Err(_) if began.elapsed() < ATTEMPT_LIMIT => limit = GRACE_STEP,
            Err(_) => return Err(client.unavailable()),
        }
    }
}

impl IntoFuture for Acquire {
    type Output = Result<LockGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

struct LeaveOnDrop<'a>(&'a Arc<Shared>, WaiterId);

impl Drop for LeaveOnDrop<'_> {
    fn drop(&mut self) {
        self.0.waits().leave(self.0, self.1);
    }
}
