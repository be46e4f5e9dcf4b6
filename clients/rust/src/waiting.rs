//! [`Waiting`]: the caller's side of a wait, with its limit and its warnings.

use crate::claim::{Claim, Grant};
use crate::client::Shared;
use crate::events::warn_about;
use crate::nesting::Entry;
use crate::waiter::{Outcome, WaiterId};
use crate::{Error, EventKind, enter};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// For a request that does not wait.
pub(crate) const ATTEMPT_LIMIT: Duration = Duration::from_secs(10);
/// With any limit, so that a short one still gets a free lock.
const FIRST_REPLY_LIMIT: Duration = Duration::from_secs(1);
const FIRST_REPLY_STEP: Duration = Duration::from_millis(5);
/// A timer that is this late shows that the runtime was blocked.
const BLOCKED_DELAY: Duration = Duration::from_millis(250);
const DEADLOCK_WARNING: Duration = Duration::from_secs(1);
const LONG_WAIT: Duration = Duration::from_secs(60);

/// What a wait logs if it lasts.
#[derive(Clone, Copy)]
pub(crate) enum Warning {
    /// This lock of the same task holds the key. Other code may release it, so the wait continues.
    Deadlock(Entry),
    LongWait,
}

/// If it is dropped before its end, the owner leaves the queue.
pub(crate) struct Waiting<'a> {
    client: &'a Arc<Shared>,
    claim: &'a Arc<Claim>,
    warning: Option<Warning>,
    id: Option<WaiterId>,
}

impl<'a> Waiting<'a> {
    pub(crate) fn new(client: &'a Arc<Shared>, claim: &'a Arc<Claim>, warning: Option<Warning>) -> Self {
        Self { client, claim, warning, id: None }
    }

    /// Returns a fresh grant.
    pub(crate) async fn grant(mut self) -> Outcome {
        let outcome = self.ask_until_fresh().await;
        if let Some(id) = self.id.take().filter(|_| outcome.is_err()) {
            self.client.waits().leave(self.client, id);
        }
        outcome
    }

    async fn ask_until_fresh(&mut self) -> Result<Grant, Error> {
        let mut asked = self.claim.began;
        loop {
            let (sender, outcome) = oneshot::channel();
            let id = self.client.waits().add(self.client, Arc::clone(self.claim), sender, self.id)?;
            self.id = Some(id);
            let grant = self.outcome(id, asked, outcome).await?;
            // Nothing renews a grant while the caller does not poll this future. The next request renews it, or waits.
            if !self.claim.until_renewal(grant.sent).is_zero() {
                return self.client.waits().admit(id).map(|()| grant);
            }
            asked = Instant::now();
        }
    }

    async fn outcome(&mut self, id: WaiterId, asked: Instant, mut outcome: oneshot::Receiver<Outcome>) -> Outcome {
        let Claim { began, wait, .. } = **self.claim;
        // All of these count from `began`.
        let mut now = asked - began;
        let limit = if wait.is_zero() { now + ATTEMPT_LIMIT } else { wait };
        let (mut first_reply_limit, mut was_blocked) = (now + FIRST_REPLY_LIMIT, false);
        loop {
            let alarm = self.warn_if_due(now).min(if now < limit { limit } else { now + FIRST_REPLY_STEP });
            if let Ok(outcome) = timeout(alarm.saturating_sub(now), &mut outcome).await {
                return outcome.unwrap_or_else(|_| Err(Error::closed()));
            }
            now = began.elapsed().max(alarm);
            if now < limit {
                continue;
            }
            if self.client.waits().is_busy(id) {
                return Err(self.client.nodes.outage().map_or(Error::Busy, Error::Unavailable));
            }
            if now > alarm + BLOCKED_DELAY && !was_blocked {
                (first_reply_limit, was_blocked) = (now + FIRST_REPLY_LIMIT, true);
            } else if now >= first_reply_limit {
                return Err(self.client.unavailable());
            }
        }
    }

    /// Returns when the next warning is due.
    fn warn_if_due(&mut self, waited: Duration) -> Duration {
        match self.warning {
            Some(Warning::Deadlock(_)) if waited < DEADLOCK_WARNING => DEADLOCK_WARNING,
            Some(Warning::Deadlock(entry)) => {
                if enter(&self.client.task_holds).contains(entry) {
                    warn_about!(self.claim, "possible deadlock: this task has taken the key before");
                }
                self.warning = Some(Warning::LongWait);
                LONG_WAIT
            }
            Some(Warning::LongWait) if waited < LONG_WAIT => LONG_WAIT,
            Some(Warning::LongWait) => {
                warn_about!(self.claim, waited_s = waited.as_secs(), "still waiting for the lock");
                self.warning = None;
                Duration::MAX
            }
            None => Duration::MAX,
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.client.waits().leave(self.client, id);
            self.claim.tell(EventKind::Refused(None), || self.claim.began.elapsed());
        }
    }
}
