//! [`LockGuard`]: a held lock, with its renewals and the signal of its loss.

use crate::claim::{Claim, Grant};
use crate::client::Shared;
use crate::clock::Moment;
use crate::nesting::{Entry, Scope};
use crate::pipeline::Insisting;
use crate::{Error, enter};
use redis::Value;
use std::fmt::{self, Debug, Formatter};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::sleep;

const RENEWAL_PAUSE: Duration = Duration::from_millis(100);
const RELEASE_LIMIT: Duration = Duration::from_secs(5);

/// A held lock. Its client renews the lease until [`LockGuard::release`].
///
/// A drop releases the lock in the background. If the runtime ends first, the lock stays until its lease ends.
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard {
    hold: Arc<Hold>,
    /// `None` after the release.
    renewals: Option<AbortHandle>,
    scope: Arc<Scope>,
    entry: Option<Entry>,
}

struct Hold {
    client: Arc<Shared>,
    claim: Arc<Claim>,
    tokens: Vec<u64>,
    /// When the last request that got the tokens was sent; `None` for good once the lock is lost.
    confirmed: watch::Sender<Option<Moment>>,
}

impl LockGuard {
    /// With `encloses`, the next locks of the current task are nested in this one.
    pub(crate) fn new(client: Arc<Shared>, scope: Scope, Grant { tokens, sent }: Grant, encloses: bool) -> Self {
        let claim = Arc::clone(&scope.claim);
        let entry = encloses.then(|| enter(&client.task_holds).add(Arc::clone(&claim)));
        let hold = Arc::new(Hold { client, claim, tokens, confirmed: watch::Sender::new(Some(sent)) });
        let renewals = hold.client.runtime.spawn(Keeper(Arc::clone(&hold)).run()).abort_handle();
        Self { hold, renewals: Some(renewals), scope: Arc::new(scope), entry }
    }

    pub(crate) fn scope(&self) -> Weak<Scope> {
        Arc::downgrade(&self.scope)
    }

    /// The fencing token of the first key. Send it with each write, and let the storage refuse a lower one than it has
    /// seen.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.hold.tokens[0]
    }

    /// The fencing token of each key, in the order of the keys.
    #[must_use]
    pub fn tokens(&self) -> &[u64] {
        &self.hold.tokens
    }

    /// The name of this hold on the server, for example for `LOCKCHECK`.
    #[must_use]
    pub fn owner(&self) -> &str {
        &self.hold.claim.owner
    }

    /// Checks that the lock is still held. This reads the clock, so it is right directly after a pause of the process.
    ///
    /// # Errors
    /// [`Error::Lost`].
    pub fn check(&self) -> Result<(), Error> {
        self.hold.confirmed().map(drop).ok_or(Error::Lost)
    }

    /// Completes when the lock is lost. Stop the work then, within a tenth of the lease.
    pub async fn lost(&self) {
        let _ = self.hold.confirmed.subscribe().wait_for(Option::is_none).await;
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock was lost. [`Error::Unavailable`] if no server answers for five seconds; the client
    /// then keeps trying until the lease ends.
    pub async fn release(self) -> Result<(), Error> {
        self.release_within(RELEASE_LIMIT).await
    }

    pub(crate) async fn release_within(mut self, limit: Duration) -> Result<(), Error> {
        let was_held = self.check();
        let reply = self.unlock().expect("only this call and the drop release").reply_within(limit).await;
        was_held?;
        let reply = reply.ok_or_else(|| self.hold.client.unavailable())?;
        match reply.result.map_err(Error::from) {
            Ok(Value::Int(count)) if usize::try_from(count) == Ok(self.hold.tokens.len()) => Ok(()),
            // The first attempt may have released the keys.
            Ok(_) if reply.is_repeated => Ok(()),
            Ok(_) | Err(Error::WrongType) => Err(Error::Lost),
            Err(error) => Err(error),
        }
    }

    fn unlock(&mut self) -> Option<Insisting> {
        self.renewals.take()?.abort();
        let Hold { client, claim, .. } = &*self.hold;
        if let Some(entry) = self.entry {
            enter(&client.task_holds).remove(entry);
        }
        let unlocking = client.urgent.insist(claim.unlock(), claim.ttl.max(RELEASE_LIMIT));
        client.waits().anticipate_turn(client, &claim.target);
        Some(unlocking)
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.unlock();
    }
}

impl Debug for LockGuard {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockGuard")
            .field("claim", &self.hold.claim)
            .field("tokens", &self.tokens())
            .finish_non_exhaustive()
    }
}

impl Hold {
    /// Signals the loss if it is due.
    fn confirmed(&self) -> Option<Moment> {
        self.confirmed.send_if_modified(|sent| sent.take_if(|sent| self.claim.until_loss(*sent).is_zero()).is_some());
        *self.confirmed.borrow()
    }

    /// Returns when the server says that the lock is lost.
    async fn renew(&self) {
        while let Some(confirmed) = self.confirmed() {
            self.client.sleep(|| self.claim.until_renewal(confirmed)).await;
            let reply = self.client.urgent.call(self.claim.lock("XX"), Duration::ZERO).await;
            let sent = reply.sent;
            match reply.tokens().map_err(Error::from) {
                Ok(Some(tokens)) if tokens == self.tokens => self.confirmed.send_modify(|it| *it = it.and(Some(sent))),
                Ok(_) | Err(Error::WrongType) => return,
                Err(_) => sleep(RENEWAL_PAUSE).await,
            }
        }
    }
}

/// The task that keeps a hold. However it ends, also with its runtime, the lock then counts as lost.
struct Keeper(Arc<Hold>);

impl Keeper {
    async fn run(self) {
        let hold = &self.0;
        tokio::select! {
            () = hold.renew() => {}
            () = hold.client.sleep(|| hold.confirmed().map_or(Duration::ZERO, |sent| hold.claim.until_loss(sent))) => {}
        }
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.0.confirmed.send_replace(None);
    }
}
