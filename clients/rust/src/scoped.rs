//! Calls that hold a lock for the time of a piece of work.

use crate::events::warn_about;
use crate::{Acquire, Error, LockGuard};
use futures_util::FutureExt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

impl Acquire {
    /// Takes the lock, awaits `work`, and awaits the release, also after an error or a panic. If you drop the future,
    /// the release runs in the background. A loss does not cancel `work`, which should watch [`LockGuard::lost`].
    ///
    /// # Errors
    /// That of the wait, or else that of `work`, or else that of the release, such as [`Error::Lost`]. A release that
    /// reaches no server is only logged, because the work is done.
    pub async fn run<T, E: From<Error>>(self, work: impl AsyncFnOnce(&LockGuard) -> Result<T, E>) -> Result<T, E> {
        let lock = self.await?;
        run_and_release(lock, work).await
    }

    /// Like [`Acquire::run`] with one attempt. Returns `None` if the lock is busy.
    ///
    /// # Errors
    /// As [`Acquire::run`].
    pub async fn try_run<T, E: From<Error>>(
        self,
        work: impl AsyncFnOnce(&LockGuard) -> Result<T, E>,
    ) -> Result<Option<T>, E> {
        match self.wait(Duration::ZERO).await {
            Ok(lock) => run_and_release(lock, work).await.map(Some),
            Err(Error::Busy) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

async fn run_and_release<T, E: From<Error>>(
    lock: LockGuard,
    work: impl AsyncFnOnce(&LockGuard) -> Result<T, E>,
) -> Result<T, E> {
    let result = AssertUnwindSafe(work(&lock)).catch_unwind().await;
    let claim = lock.claim();
    match lock.release().await {
        Err(error) if matches!(result, Ok(Ok(_))) && !matches!(error, Error::Unavailable(_)) => {
            return Err(error.into());
        }
        Ok(()) | Err(Error::Lost) => {}
        Err(error) => warn_about!(claim, %error, "the release is not confirmed"),
    }
    result.unwrap_or_else(|panic| resume_unwind(panic))
}
