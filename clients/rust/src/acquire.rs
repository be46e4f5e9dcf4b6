//! [`Acquire`]: the options of a lock, and the future that takes it.

use crate::claim::{Claim, Target, new_owner};
use crate::error::runtime_ended;
use crate::nesting::{Scope, owner_inside};
use crate::waiting::{Waiting, Warning};
use crate::{Error, EventKind, LockGuard, Locks, enter};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

const DEFAULT_TTL: Duration = Duration::from_secs(30);
const TTL_MIN: Duration = Duration::from_millis(100);

/// A request for a lock. Set its options, and await it or call [`Acquire::run`].
///
/// The future is cancel safe: if you drop it, the owner leaves the queue, and releases a lock that was granted
/// meanwhile.
#[derive(Debug, Clone)]
#[must_use = "a request takes no lock until it is awaited"]
pub struct Acquire {
    locks: Locks,
    claim: Claim,
    enclosing: Weak<Scope>,
    belongs_to_task: bool,
    candidate: Option<String>,
    name: String,
}

impl Acquire {
    pub(crate) fn new(locks: Locks, keys: Vec<String>, candidate: Option<String>) -> Self {
        let claim = Claim::new(Target { keys, mode: Vec::new() }, DEFAULT_TTL, locks.listener.clone());
        Self { locks, claim, enclosing: Weak::new(), belongs_to_task: true, candidate, name: String::new() }
    }

    /// Sets the lease: how long the lock outlives a holder that has crashed. The default is 30 seconds.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.claim.ttl = ttl;
        self
    }

    /// Limits the wait, which then ends with [`Error::Busy`] or [`Error::Unavailable`]. The first reply may take a
    /// second with any limit. Zero makes one attempt, which may take ten seconds.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.claim.wait = wait;
        self
    }

    /// Frees the lock this long after its grant, also if the work hangs. The client signals the loss a tenth of the
    /// lease earlier.
    pub fn hold_at_most(mut self, limit: Duration) -> Self {
        self.claim.longest_hold = Some(limit);
        self
    }

    /// Keeps the lock on the server until this long after its grant. An earlier release does not wait for that. With
    /// [`Acquire::try_run`], a job that several machines start at about the same time runs once.
    pub fn hold_at_least(mut self, duration: Duration) -> Self {
        self.claim.shortest_hold = duration;
        self
    }

    /// Says which code asks for the lock. The first 64 bytes of `name` become the end of the owner, which the dashboard
    /// shows. A candidate ignores it, because it has a name of its own.
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Takes the lock as a reader, together with other readers.
    pub fn shared(mut self) -> Self {
        if !self.claim.target.is_shared() {
            self.claim.target.mode.push("SHARED".into());
        }
        self
    }

    /// Takes the lock as a semaphore with at most so many holders.
    pub fn limit(mut self, holders: usize) -> Self {
        self.claim.target.mode = vec!["SHARED".into(), "LIMIT".into(), holders.to_string()];
        self
    }

    /// Says that `enclosing` stays held during this wait. A wait for one of its keys fails with [`Error::Deadlock`].
    ///
    /// By default, the newest lock that the task has taken counts as enclosing, but only for warnings and reports.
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
        if self.claim.target.keys.is_empty() {
            invalid("a lock needs a key")
        } else if self.claim.ttl < TTL_MIN {
            invalid("the lease and the longest hold must be at least 100 ms")
        } else if self.claim.longest_hold.is_some_and(|most| most < self.claim.shortest_hold) {
            invalid("the shortest hold exceeds the longest")
        } else if self.candidate.is_some() && self.claim.target.is_shared() {
            invalid("a leader cannot share its lock")
        } else if self.locks.shared.main.is_closed() {
            Err(runtime_ended().into())
        } else if self.claim.may_wait() && Scope::excludes(&self.enclosing, &self.claim.target) {
            Err(Error::Deadlock)
        } else {
            Ok(())
        }
    }

    fn choose_owner(&self) -> (String, Option<Warning>) {
        let (owner, awaited) = match (&self.candidate, self.enclosing.upgrade()) {
            (Some(name), _) => return (format!("{name}/{}", new_owner("")), None),
            (None, Some(scope)) => (owner_inside(Some(&scope.claim), &self.name), None),
            (None, None) if self.belongs_to_task => {
                enter(&self.locks.shared.task_holds).nest(&self.claim.target, &self.name)
            }
            (None, None) => (new_owner(&self.name), None),
        };
        (owner, Some(awaited.map_or(Warning::LongWait, Warning::Deadlock)))
    }

    fn is_nested(&self) -> bool {
        let task_holds_lock = || self.belongs_to_task && enter(&self.locks.shared.task_holds).has_current_task();
        self.candidate.is_none() && (self.enclosing.strong_count() > 0 || task_holds_lock())
    }

    async fn acquire(mut self) -> Result<LockGuard, Error> {
        self.claim.ttl = self.claim.ttl.min(self.claim.longest_hold.unwrap_or(Duration::MAX));
        self.claim.is_nested = self.is_nested();
        let (checked, (owner, warning)) = (self.check(), self.choose_owner());
        let (client, claim) = (self.locks.shared, Arc::new(Claim { owner, began: Instant::now(), ..self.claim }));
        let outcome = match checked {
            Ok(()) => Waiting::new(&client, &claim, warning).grant().await,
            Err(error) => Err(error),
        };
        let kind = outcome.as_ref().map_or_else(|error| EventKind::Refused(Some(error)), |_| EventKind::Granted);
        claim.tell(kind, || claim.began.elapsed());
        Ok(LockGuard::new(client, Scope { claim, enclosing: self.enclosing }, outcome?, self.belongs_to_task))
    }
}

impl IntoFuture for Acquire {
    type Output = Result<LockGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.acquire())
    }
}
