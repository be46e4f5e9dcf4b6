//! [`Lock`]: one lock on a connection of the user.

use crate::claim::{Claim, Grant, Target, new_owner};
use crate::client::Shared;
use crate::clock::Moment;
use crate::error::is_temporary;
use crate::nesting::Scope;
use crate::node::{Node, SendFn};
use crate::nodes::FAILOVER_PAUSE;
use crate::{Error, LockGuard};
use futures_util::TryFutureExt;
use redis::{Cmd, RedisResult, Value};
use std::fmt::{self, Display, Formatter};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;

/// Shorter than the 500 ms for which redis-rs waits for a reply by default.
const BLOCK_TIME: Duration = Duration::from_millis(250);
const RELEASE_LIMIT: Duration = Duration::from_secs(2);

/// The error of [`Lock::release`]: another owner may have worked at the same time.
#[derive(Debug, PartialEq, Eq)]
pub struct Lost;

impl Display for Lost {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Error::Lost.fmt(f)
    }
}

impl std::error::Error for Lost {}

/// A lock that sends its requests through your function, and so through any kind of connection. Its wait blocks that
/// connection, so prefer [`Locks`](crate::Locks). Dropping it releases the lock in the background.
#[derive(Debug)]
pub struct Lock(LockGuard);

impl Lock {
    /// Waits for the lock; to give up, drop the future. `send` sends one request. `ttl` is the lease. `options` are
    /// further arguments of `LOCK`, such as `["SHARED", "LIMIT", "3"]`.
    ///
    /// # Errors
    /// The first error of `send` that is not temporary.
    pub async fn acquire<F: Future<Output = RedisResult<Option<u64>>> + Send + 'static>(
        send: impl Fn(Cmd) -> F + Send + Sync + 'static,
        key: &str,
        ttl: Duration,
        options: &[&str],
    ) -> RedisResult<Self> {
        let to_value = |number: Option<u64>| number.map_or(Value::Nil, |number| Value::Int(number.cast_signed()));
        let send: SendFn = Arc::new(move |command| Box::pin(send(command).map_ok(to_value)));
        let client = Shared::start(vec![Node::Function(send)], Handle::current());
        // The connection has its own.
        client.nodes.set_timeout(Duration::MAX);
        let target = Target { keys: vec![key.into()], mode: options.iter().map(ToString::to_string).collect() };
        let claim = Arc::new(Claim { owner: new_owner(""), ..Claim::new(target, ttl, None) });
        let leave = LeaveOnDrop(&client, &claim);
        loop {
            let reply = client.main.call(claim.lock(("BLOCK", BLOCK_TIME.as_millis())), BLOCK_TIME).await;
            let asked = reply.sent;
            match reply.tokens(&claim) {
                Ok(Some(tokens)) if !claim.until_renewal(asked).is_zero() => {
                    std::mem::forget(leave);
                    let scope = Scope { claim, enclosing: Weak::new() };
                    return Ok(Self(LockGuard::new(
                        client,
                        scope,
                        Grant { tokens, sent: asked, granted: Moment::now() },
                        false,
                    )));
                }
                Ok(_) => {}
                Err(error) if is_temporary(&error) => sleep(FAILOVER_PAUSE).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// The fencing token.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.0.token()
    }

    /// The owner, for `LOCKCHECK`.
    #[must_use]
    pub fn owner(&self) -> &str {
        self.0.owner()
    }

    /// Completes when the lock is lost. Stop the work then.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Releases the lock. If no server answers, the lease ends the lock.
    ///
    /// # Errors
    /// The lock was lost.
    pub async fn release(self) -> Result<(), Lost> {
        match self.0.release_within(RELEASE_LIMIT).await {
            Err(Error::Lost) => Err(Lost),
            _ => Ok(()),
        }
    }
}

struct LeaveOnDrop<'a>(&'a Arc<Shared>, &'a Arc<Claim>);

impl Drop for LeaveOnDrop<'_> {
    fn drop(&mut self) {
        self.0.abandon(self.1, &self.0.main, RELEASE_LIMIT);
    }
}
