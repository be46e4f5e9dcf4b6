//! [`LockGuard`]: a held lock.

use crate::claim::{Claim, Grant};
use crate::cleanups::Cleanup;
use crate::client::Shared;
use crate::hold::Hold;
use crate::keepers::KeeperId;
use crate::nesting::{Entry, Scope};
use crate::release::{self, RELEASE_LIMIT};
use crate::{Error, LossReason, enter};
use std::fmt::{self, Debug, Formatter};
use std::sync::{Arc, Weak};

/// A held lock. Its client renews the lease until [`LockGuard::release`].
///
/// A drop releases the lock in the background. The end of the runtime waits up to a second for that, except with
/// Sentinel. If the runtime ends before the drop, the lock stays until its lease ends.
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard {
    hold: Arc<Hold>,
    keeper: Option<KeeperId>,
    scope: Arc<Scope>,
    entry: Option<Entry>,
    is_released: bool,
}

impl LockGuard {
    /// With `encloses`, the next locks of the current task are nested in this one.
    pub(crate) fn new(client: Arc<Shared>, scope: Scope, grant: Grant, encloses: bool) -> Self {
        let claim = Arc::clone(&scope.claim);
        let entry = encloses.then(|| enter(&client.task_holds).add(Arc::clone(&claim)));
        let hold = Arc::new(Hold::new(client, claim, grant));
        let keeper = hold.client.keepers.add(Arc::clone(&hold));
        Self { hold, keeper, scope: Arc::new(scope), entry, is_released: false }
    }

    pub(crate) fn scope(&self) -> Weak<Scope> {
        Arc::downgrade(&self.scope)
    }

    pub(crate) fn claim(&self) -> Arc<Claim> {
        Arc::clone(&self.hold.claim)
    }

    /// The keys, with the prefix of the client.
    #[must_use]
    pub fn keys(&self) -> &[String] {
        &self.hold.claim.target.keys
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
        self.loss_reason().map_or(Ok(()), |_| Err(Error::Lost))
    }

    /// Why the lock was lost; `None` while it is held. A loss that only the release finds is [`LossReason::Deleted`].
    #[must_use]
    pub fn loss_reason(&self) -> Option<LossReason> {
        self.hold.loss_reason()
    }

    /// Completes when the lock is lost. Stop the work then, within a tenth of the lease.
    pub async fn lost(&self) {
        // The release takes the guard, so it cannot begin meanwhile.
        self.hold.ended().await;
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lock was lost. [`Error::Unavailable`] if no server answers for five seconds; the client
    /// then keeps trying until the lease ends.
    pub async fn release(mut self) -> Result<(), Error> {
        let result = self.unlock(Cleanup::send).result(RELEASE_LIMIT).await;
        self.check()?;
        result.unwrap_or_else(|| Err(self.hold.client.unavailable()))
    }

    fn unlock<T>(&mut self, send: impl FnOnce(Cleanup<Result<(), Error>>) -> T) -> T {
        self.is_released = true;
        if let Some(entry) = self.entry {
            enter(&self.hold.client.task_holds).remove(entry);
        }
        let reply = release::begin(&self.hold, send);
        // The hold has ended by now, so the end of its keeper is no loss.
        if let Some(keeper) = self.keeper {
            self.hold.client.keepers.remove(keeper);
        }
        reply
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        if !self.is_released {
            self.unlock(Cleanup::spawn);
        }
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
