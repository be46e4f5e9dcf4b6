//! A lock of holdfast for redis-rs and tokio. It renews its lease, and completes a future when it is lost. Copy this
//! file.
//!
//! ```ignore
//! let connection = client.get_connection_manager().await?;
//! let send = move |request: redis::Cmd| {
//!     let mut connection = connection.clone();
//!     async move { request.query_async(&mut connection).await }
//! };
//! let lock = Lock::acquire(send, "orders:42", Duration::from_secs(30), &[]).await?;
//! tokio::select! {
//!     () = work(lock.token()) => {}
//!     () = lock.lost() => {}
//! }
//! lock.release().await?;
//! ```
//!
//! Give each lock its own connection: while one request waits in the server, all others on its connection wait too.

use redis::{Cmd, RedisError, RedisResult};
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Shorter than the 500 ms for which redis-rs waits for a reply by default.
const BLOCK_MS: u64 = 250;
const RETRY: Duration = Duration::from_millis(100);
const UNLOCK_TIME: Duration = Duration::from_secs(2);

type Reply = RedisResult<Option<u64>>;
type Sender = Arc<dyn Fn(Cmd) -> Pin<Box<dyn Future<Output = Reply> + Send>> + Send + Sync>;

/// The lock was lost before its release, so another owner may have worked at the same time.
#[derive(Debug, PartialEq, Eq)]
pub struct Lost;

impl std::fmt::Display for Lost {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the lock was lost")
    }
}

impl std::error::Error for Lost {}

/// A held lock. Dropping it releases the lock in the background.
pub struct Lock {
    claim: Claim,
    token: u64,
    ttl: Duration,
    /// When the last request that got the token was sent. The channel closes when the lock is lost.
    confirmed: watch::Receiver<Moment>,
    renewals: JoinHandle<()>,
}

impl Lock {
    /// Waits for the lock; to give up, drop the future, for example with `tokio::time::timeout`. `send` sends one
    /// request. `ttl` is the lease. `options` are further arguments of `LOCK`, such as `["SHARED", "LIMIT", "3"]`.
    pub async fn acquire<F: Future<Output = Reply> + Send + 'static>(
        send: impl Fn(Cmd) -> F + Send + Sync + 'static,
        key: &str,
        ttl: Duration,
        options: &[&str],
    ) -> RedisResult<Self> {
        let send: Sender = Arc::new(move |request| Box::pin(send(request)));
        let random = RandomState::new();
        let owner = format!("{:016x}{:016x}", random.hash_one(0), random.hash_one(1));
        let claim = Claim { send: Arc::clone(&send), key: key.to_owned(), owner, is_released: false };
        let mut request = redis::cmd("LOCK");
        request.arg(key).arg(&claim.owner).arg("PX").arg(ttl.as_millis().to_string()).arg(options);
        loop {
            let sent = Moment::now();
            let token = ask(&send, request.clone().arg("BLOCK").arg(BLOCK_MS)).await?;
            // After a late reply, little of the lease may be left. The next request renews it.
            if let Some(token) = token.filter(|_| sent.elapsed() < ttl / 3) {
                let (confirm, confirmed) = watch::channel(sent);
                request.arg("XX");
                let renewals = tokio::spawn(async move {
                    tokio::select! {
                        () = renew(&send, &request, token, ttl, &confirm) => {}
                        () = reach_deadline(ttl, &confirm) => {}
                    }
                });
                return Ok(Self { claim, token, ttl, confirmed, renewals });
            }
        }
    }

    /// The fencing token.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// The owner, for `LOCKCHECK`.
    pub fn owner(&self) -> &str {
        &self.claim.owner
    }

    /// Completes when the lock is lost. Stop the work then.
    pub async fn lost(&self) {
        let mut confirmed = self.confirmed.clone();
        while confirmed.changed().await.is_ok() {}
    }

    /// Releases the lock. If no server answers, the lease ends the lock.
    pub async fn release(mut self) -> Result<(), Lost> {
        let is_lost = self.confirmed.has_changed().is_err() || self.confirmed.borrow().time_left(self.ttl).is_zero();
        self.renewals.abort();
        let was_lost = self.claim.unlock().await;
        self.claim.is_released = true;
        if is_lost || was_lost { Err(Lost) } else { Ok(()) }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.renewals.abort();
    }
}

/// A place in the queue, or a hold. Dropping it gives up both.
struct Claim {
    send: Sender,
    key: String,
    owner: String,
    is_released: bool,
}

impl Claim {
    /// Returns whether the server says that the owner did not hold the lock.
    fn unlock(&self) -> impl Future<Output = bool> + use<> {
        let (send, mut request) = (Arc::clone(&self.send), redis::cmd("UNLOCK"));
        request.arg(&self.key).arg(&self.owner);
        let was_lost = async move {
            let first = send(request.clone()).await;
            match first {
                Ok(released) => released == Some(0),
                // The first request may have released the lock, so 0 is no loss now.
                Err(error) if is_temporary(&error) => ask(&send, &request).await.is_err_and(|it| is_replaced(&it)),
                Err(error) => is_replaced(&error),
            }
        };
        async move { timeout(UNLOCK_TIME, was_lost).await.unwrap_or(false) }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_released, Handle::try_current()) {
            runtime.spawn(self.unlock());
        }
    }
}

/// A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back.
#[derive(Clone, Copy)]
struct Moment(Instant, SystemTime);

impl Moment {
    fn now() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    fn elapsed(self) -> Duration {
        self.0.elapsed().max(self.1.elapsed().unwrap_or_default())
    }

    /// The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift.
    fn time_left(self, ttl: Duration) -> Duration {
        (ttl * 9 / 10).saturating_sub(self.elapsed())
    }
}

/// Returns when the server says that the lock is lost.
async fn renew(send: &Sender, request: &Cmd, token: u64, ttl: Duration, confirmed: &watch::Sender<Moment>) {
    loop {
        let elapsed = confirmed.borrow().elapsed();
        sleep((ttl / 3).saturating_sub(elapsed).max(RETRY)).await;
        let sent = Moment::now();
        match send(request.clone()).await {
            Ok(reply) if reply == Some(token) => confirmed.send_modify(|moment| *moment = sent),
            Ok(_) => return,
            Err(error) if is_replaced(&error) => return,
            // Other errors are no loss: the lock outlasts a connection, and a leader.
            Err(_) => {}
        }
    }
}

async fn reach_deadline(ttl: Duration, confirmed: &watch::Sender<Moment>) {
    let time_left = || confirmed.borrow().time_left(ttl);
    // In short steps, because a timer does not count a suspension.
    while !time_left().is_zero() {
        sleep(time_left().min(RETRY)).await;
    }
}

/// Sends a request, again after each temporary error.
async fn ask(send: &Sender, request: &Cmd) -> Reply {
    loop {
        match send(request.clone()).await {
            Err(error) if is_temporary(&error) => {}
            reply => return reply,
        }
        sleep(RETRY).await;
    }
}

fn is_temporary(error: &RedisError) -> bool {
    error.is_io_error() || matches!(error.code(), Some("READONLY" | "CLUSTERDOWN" | "LOADING"))
}

/// Whether the key holds data instead of a lock.
fn is_replaced(error: &RedisError) -> bool {
    error.code() == Some("WRONGTYPE")
}
