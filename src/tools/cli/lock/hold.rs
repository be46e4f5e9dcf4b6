//! Takes, renews and releases the lock of one owner. It knows no process.

use super::nesting::nested_owner;
use super::notice::announce_wait;
use crate::base::limits::{CLI_SERVER_TIMEOUT, CLI_TTL_MIN};
use crate::base::platform::process::host_name;
use crate::tools::cli::arguments::LockArguments;
use crate::tools::cli::client::{Answer, Client, ClientError, Timing};
use crate::tools::cli::connection::Request;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::system::{Uptime, now, sleep_until};
use rand::RngExt;
use rand::rngs::SmallRng;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::HashSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

const DEFAULT_KILL_AFTER: Duration = Duration::from_secs(5);
/// The longest wait of one request. The owner keeps its place between two requests.
const BLOCK: Duration = Duration::from_secs(1);
/// The bounds of [`Timing::patience`].
const PATIENCE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// The pause after a renewal that got an error, and between two searches for a server that has not started.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a silent address delays the first request.
const COMPARISON_TIME: Duration = Duration::from_millis(300);
/// How often a grant may turn out to be too old before the wrapper gives up.
const CONFIRMATIONS: usize = 3;

pub(super) const REMOVED: &str = "it has expired, or another client has released it";

/// The fencing token of each key.
type Tokens = Vec<i64>;

/// A lock that the server has confirmed.
pub(super) struct Grant {
    pub(super) tokens: Tokens,
}

pub(super) enum Release {
    Done,
    /// The owner did not hold the lock any more, although its lease had not ended.
    WasLost,
    Failed(String),
}

/// What the owner asks for. With one key and no sharing, it needs only commands that every release has.
pub(super) struct Claim {
    pub(super) keys: Vec<OsString>,
    pub(super) owner: String,
    /// The options of LOCK for a shared lock.
    sharing: Vec<String>,
}

impl Claim {
    /// `command`, or its form for several keys, with the keys and the owner.
    fn request(&self, command: &str) -> Request {
        let mut request = match self.keys.len() {
            1 => vec![command.into()],
            count => vec![format!("M{command}").into(), count.to_string().into()],
        };
        request.extend(self.keys.iter().map(|key| key.as_bytes().to_vec()));
        request.push(self.owner.clone().into());
        request
    }

    fn lock(&self, lease: Duration, options: &[&str]) -> Request {
        let mut request = self.request("LOCK");
        request.extend(["PX".into(), milliseconds(lease).into()]);
        request.extend(self.sharing.iter().map(String::as_str).chain(options.iter().copied()).map(Vec::from));
        request
    }

    /// The tokens in a reply of [`Claim::lock`]; `None` if the owner does not hold the lock.
    fn tokens(&self, reply: &OwnedFrame) -> Result<Option<Tokens>, ClientError> {
        let replies = match reply {
            OwnedFrame::Null => return Ok(None),
            OwnedFrame::Array(replies) => replies,
            reply => std::slice::from_ref(reply),
        };
        let token = |reply: &OwnedFrame| if let OwnedFrame::Integer(token) = reply { Some(*token) } else { None };
        let tokens = replies.iter().map(token).collect::<Option<Tokens>>().filter(|it| it.len() == self.keys.len());
        tokens.map(Some).ok_or_else(|| ClientError::Refused("the reply of the server has no token".to_owned()))
    }
}

/// Rounded up, so that no lease is shorter than this process assumes. Never 0, which would block without a limit.
fn milliseconds(time: Duration) -> String {
    time.as_nanos().div_ceil(1_000_000).max(1).to_string()
}

pub(super) struct Hold {
    client: Client,
    pub(super) claim: Claim,
    pub(super) ttl: Duration,
    pub(super) kill_after: Duration,
    /// When the last confirmed renewal was sent.
    renewed_at: Uptime,
    /// When the last renewal began, confirmed or not.
    tried_at: Uptime,
}

impl Hold {
    /// Checks the arguments, and chooses the owner. Sends nothing yet.
    pub(super) fn new(arguments: &LockArguments) -> Result<Self, Outcome> {
        let (keys, ttl) = (arguments.keys.clone(), arguments.ttl);
        let kill_after = arguments.kill_after.unwrap_or(DEFAULT_KILL_AFTER.min(ttl / 3));
        if ttl < CLI_TTL_MIN {
            return Err(Exit::Usage.because(format_args!("--ttl must be at least {}", CLI_TTL_MIN.as_secs_f64())));
        }
        if kill_after > ttl / 3 {
            return Err(Exit::Usage.because("--kill-after must be at most a third of --ttl"));
        }
        // An empty key is most likely a variable that is not set, and would be shared by unrelated jobs.
        if keys.iter().any(|key| key.is_empty()) || keys.iter().collect::<HashSet<_>>().len() < keys.len() {
            return Err(Exit::Usage.because("a key is empty, or is given twice"));
        }
        let sharing = match arguments.limit {
            Some(limit) => vec!["SHARED".to_owned(), "LIMIT".to_owned(), limit.to_string()],
            None => Vec::from_iter(arguments.shared.then(|| "SHARED".to_owned())),
        };
        let prefix = arguments.owner_prefix.clone().unwrap_or_else(host_name);
        let owner = format!("{prefix}:{}:{:016x}", std::process::id(), rand::make_rng::<SmallRng>().random::<u64>());
        let owner = if arguments.owner_prefix.is_some() { owner } else { nested_owner(owner) };
        let client = Client::new(&arguments.servers)?;
        Ok(Self {
            client,
            claim: Claim { keys, owner, sharing },
            ttl,
            kill_after,
            renewed_at: Uptime::ZERO,
            tried_at: Uptime::ZERO,
        })
    }

    /// The moment until which the lease certainly lasts. The missing tenth allows for a server with a faster clock, and
    /// for the time that SIGKILL takes.
    pub(super) fn deadline(&self) -> Uptime {
        self.renewed_at + self.ttl * 9 / 10
    }

    fn timing(&self, blocks_for: Duration, give_up_at: Uptime) -> Timing {
        // A renewal can try each address twice before the command gets SIGTERM.
        let window = self.ttl * 9 / 10 - self.ttl / 3 - self.kill_after;
        let patience = (window / (2 * self.client.address_count() as u32)).clamp(PATIENCE.0, PATIENCE.1);
        Timing { blocks_for, patience, give_up_at }
    }

    /// Takes the lock; `None` if it is still busy after `wait`. The future may be dropped.
    pub(super) async fn take(&mut self, wait: Option<Duration>) -> Result<Option<Grant>, Outcome> {
        let wait_end = wait.map(|wait| now() + wait);
        self.client.compare_addresses(COMPARISON_TIME).await?;
        for _ in 0..CONFIRMATIONS {
            if !self.wait_for_grant(wait_end).await? {
                return Ok(None);
            }
            // The lease began at an unknown moment of the wait.
            let (tokens, sent_at) = self.renew(now() + CLI_SERVER_TIMEOUT).await?;
            self.renewed_at = sent_at;
            if let Some(tokens) = tokens.filter(|_| now() + self.kill_after < self.deadline()) {
                return Ok(Some(Grant { tokens }));
            }
        }
        Err(Exit::Lost.because("the lock was lost before the command could start: the server is too slow for --ttl"))
    }

    /// The first request. It does not block, so that a missing server is noticed early. Only a wait with an end covers
    /// a server that starts late: otherwise a wrong address would make a job hang.
    async fn try_lock(&mut self, wait_end: Option<Uptime>) -> Result<Answer, ClientError> {
        loop {
            let timing = self.timing(Duration::ZERO, now() + CLI_SERVER_TIMEOUT);
            match (self.client.ask(|| self.claim.lock(self.ttl, &[]), timing).await, wait_end) {
                (Err(ClientError::NoServer { .. }), Some(end)) if now() < end => {
                    sleep_until(end.min(now() + RETRY_PAUSE)).await;
                }
                (result, _) => return result,
            }
        }
    }

    async fn wait_for_grant(&mut self, wait_end: Option<Uptime>) -> Result<bool, ClientError> {
        let mut answer = self.try_lock(wait_end).await?;
        let wait_end = wait_end.unwrap_or(Uptime::MAX);
        let block = || wait_end.saturating_sub(now()).min(BLOCK);
        if answer.reply == OwnedFrame::Null && !block().is_zero() {
            let timing = self.timing(Duration::ZERO, wait_end.min(now() + CLI_SERVER_TIMEOUT));
            announce_wait(&mut self.client, &self.claim.keys, timing).await;
        }
        while self.claim.tokens(&answer.reply)?.is_none() {
            if block().is_zero() {
                return Ok(false);
            }
            // Like the holder, a waiter outlasts a restart of the server.
            let timing = self.timing(block(), wait_end.min(now() + self.ttl) + CLI_SERVER_TIMEOUT);
            answer = self.client.ask(|| self.claim.lock(self.ttl, &["BLOCK", &milliseconds(block())]), timing).await?;
        }
        Ok(true)
    }

    async fn renew(&mut self, give_up_at: Uptime) -> Result<(Option<Tokens>, Uptime), ClientError> {
        let timing = self.timing(Duration::ZERO, give_up_at);
        let answer = self.client.ask(|| self.claim.lock(self.ttl, &["XX"]), timing).await?;
        Ok((self.claim.tokens(&answer.reply)?, answer.sent_at))
    }

    /// Renews the lease, and passes each new deadline to `extend`. Returns only when a server says that the lock is
    /// lost: the guard decides when it is too late. The future may be dropped.
    pub(super) async fn keep(&mut self, grant: &Grant, extend: impl Fn(Uptime)) {
        loop {
            sleep_until(self.renewed_at + self.ttl / 3).await;
            self.tried_at = now();
            self.renewed_at = loop {
                match self.renew(Uptime::MAX).await {
                    Ok((Some(tokens), sent_at)) if tokens == grant.tokens => break sent_at,
                    Ok(_) => return,
                    Err(error) if is_replaced(&error) => return,
                    Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
                }
            };
            extend(self.deadline());
        }
    }

    /// Why no renewal was confirmed in time.
    pub(super) fn why_overdue(&self) -> String {
        let failures = self.client.failures().filter(|_| self.tried_at + self.kill_after < self.deadline());
        let why = failures.unwrap_or_else(|| "this process was suspended or too slow".to_owned());
        format!("it was not renewed in time: {why}")
    }

    /// Releases the lock or leaves the queue. If `keep_until` is in the future, makes the lease end then instead.
    pub(super) async fn release(&mut self, keep_until: Option<Uptime>, timeout: Duration) -> Release {
        let keep_until = keep_until.filter(|end| *end > now());
        let request = || match keep_until {
            Some(end) => self.claim.lock(end.saturating_sub(now()), &["XX", "FINAL"]),
            None => self.claim.request("UNLOCK"),
        };
        let timing = self.timing(Duration::ZERO, now() + timeout);
        let was_held = match self.client.ask(request, timing).await {
            Ok(Answer { reply, .. }) if keep_until.is_some() => reply != OwnedFrame::Null,
            // The first request may have released it.
            Ok(Answer { is_repeated: true, .. }) => true,
            Ok(Answer { reply, .. }) => reply == OwnedFrame::Integer(self.claim.keys.len() as i64),
            Err(error) if is_replaced(&error) => false,
            Err(ClientError::NoServer { failures: why, .. } | ClientError::Refused(why)) => {
                return Release::Failed(why);
            }
        };
        // After the deadline, the lease may have ended when the command was long over.
        if was_held || now() >= self.deadline() { Release::Done } else { Release::WasLost }
    }
}

/// Whether the key holds data instead of a lock.
fn is_replaced(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused(error) if error.starts_with("WRONGTYPE"))
}
