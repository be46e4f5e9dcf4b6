//! [`Error`], and what the errors of redis-rs mean for a lock.

use futures_util::FutureExt;
use redis::{ErrorKind, RedisError, RedisResult};
use std::fmt::{self, Display, Formatter};
use std::panic::AssertUnwindSafe;

const NOT_HOLDFAST: &str = "this server is not holdfast, and this library works only with holdfast";

/// Why a lock was not taken, kept or released.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Error {
    /// Another owner held the lock until the end of the wait. [`Locks::holders`](crate::Locks::holders) says who.
    Busy,
    /// The lock was lost before its release, so another owner may have worked at the same time.
    /// [`LockGuard::loss_reason`](crate::LockGuard::loss_reason), the log and the listener have the reason.
    Lost,
    /// The request would wait for a lock that [encloses](crate::Acquire::inside) it.
    Deadlock,
    /// No node with a leader has answered in time.
    Unavailable(RedisError),
    /// The login has failed, or the user lacks a right.
    Denied(RedisError),
    /// The key holds data instead of a lock.
    WrongType,
    /// The server does not know the commands of holdfast.
    NotHoldfast,
    /// An argument is invalid, or the client [is closed](crate::Locks::is_closed).
    Invalid(String),
    /// Any other error of the server, such as `OOM`, or of redis-rs.
    Redis(RedisError),
}

impl Error {
    pub(crate) fn closed() -> Self {
        Self::Invalid("the client is closed".into())
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy => f.write_str("the lock is busy"),
            Self::Lost => f.write_str("the lock was lost"),
            Self::Deadlock => f.write_str("deadlock: an enclosing lock holds the key"),
            Self::Unavailable(cause) => write!(f, "no server: {cause}"),
            Self::Denied(cause) => write!(f, "access denied: {cause}"),
            Self::WrongType => f.write_str("the key holds data"),
            Self::NotHoldfast => f.write_str(NOT_HOLDFAST),
            Self::Invalid(reason) => f.write_str(reason),
            Self::Redis(cause) => cause.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

impl From<RedisError> for Error {
    fn from(error: RedisError) -> Self {
        match reply_of(&error) {
            _ if is_temporary(&error) => Self::Unavailable(error),
            _ if refuses_login(&error) => Self::Denied(error),
            ("NOPERM", _) => Self::Denied(error),
            ("WRONGTYPE", _) => Self::WrongType,
            ("ERR", text) if text.starts_with("unknown command") => Self::NotHoldfast,
            ("", NOT_HOLDFAST) => Self::NotHoldfast,
            _ => Self::Redis(error),
        }
    }
}

/// The first word of an error reply, which is empty for other errors, and the rest.
fn reply_of(error: &RedisError) -> (&str, &str) {
    (error.code().unwrap_or_default(), error.detail().unwrap_or_default())
}

/// Whether another node, or a later attempt, may succeed.
pub(crate) fn is_temporary(error: &RedisError) -> bool {
    match reply_of(error) {
        ("READONLY" | "LOADING" | "BUSY" | "CLUSTERDOWN" | "MASTERDOWN" | "TRYAGAIN" | "NOREPLICAS", _) => true,
        ("", _) => !matches!(error.kind(), ErrorKind::AuthenticationFailed | ErrorKind::InvalidClientConfig),
        // redis-rs drops the first word of a reply to SELECT.
        (_, text) => ["max number of clients", "(no leader", "This node stops"].iter().any(|it| text.contains(it)),
    }
}

pub(crate) fn refuses_login(error: &RedisError) -> bool {
    error.kind() == ErrorKind::AuthenticationFailed || matches!(error.code(), Some("NOAUTH" | "WRONGPASS" | "DENIED"))
}

pub(crate) fn is_syntax_error(error: &RedisError) -> bool {
    matches!(reply_of(error), ("ERR", text) if text.starts_with("Syntax error"))
}

/// Whether the user may not use the channel of `QUEUE`.
pub(crate) fn refuses_queue(error: &RedisError) -> bool {
    matches!(reply_of(error), ("NOPERM", text) if text.contains("channels"))
}

pub(crate) fn not_holdfast() -> RedisError {
    permanent(NOT_HOLDFAST)
}

pub(crate) fn timed_out() -> RedisError {
    std::io::Error::from(std::io::ErrorKind::TimedOut).into()
}

pub(crate) fn runtime_ended() -> RedisError {
    permanent("the runtime in which the client was created has ended")
}

/// An error of the client that no repetition avoids.
pub(crate) fn permanent(reason: impl Into<String>) -> RedisError {
    (ErrorKind::InvalidClientConfig, "the client cannot work", reason.into()).into()
}

/// A panic, such as that of rustls without a provider, must fail the calls and not end a task of the client.
pub(crate) fn catch_panic<T>(work: impl Future<Output = RedisResult<T>>) -> impl Future<Output = RedisResult<T>> {
    AssertUnwindSafe(work).catch_unwind().map(|result| {
        result.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
            Err(permanent(text.unwrap_or("a panic").trim()))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_of_the_connection_is_a_permanent_error_with_its_cause() {
        let error = catch_panic::<()>(async { panic!("no provider") }).await.expect_err("no result");
        assert!(matches!(Error::from(error), Error::Redis(cause) if cause.to_string().contains("no provider")));
    }
}
