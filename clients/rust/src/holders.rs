//! [`Holder`]: who holds a lock.

use crate::waiting::ATTEMPT_LIMIT;
use crate::{Error, Locks};
use redis::{FromRedisValue, RedisResult, Value};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// An owner that holds a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// Its name on the server.
    pub owner: String,
    /// The fencing token, if the lock has one.
    pub token: Option<u64>,
    /// How long the key has been locked. For a shared lock, that can include earlier holders.
    pub held: Duration,
    /// The rest of the lease, if the lock has one.
    pub left: Option<Duration>,
}

impl Locks {
    /// Returns the holders of `key`, at most 1,000; none if the lock is free.
    ///
    /// # Errors
    /// [`Error::Denied`] without the right `+locks|get`. [`Error::Unavailable`] after ten seconds.
    pub async fn holders(&self, key: impl Into<String>) -> Result<Vec<Holder>, Error> {
        let mut command = redis::cmd("LOCKS");
        command.arg("GET").arg(self.full_key(key));
        let reply = self.shared.main.call(Arc::new(move || command.clone()), Duration::ZERO);
        let reply = timeout(ATTEMPT_LIMIT, reply).await.map_err(|_| self.shared.unavailable())?;
        read_holders(reply.result?).map_err(Error::Redis)
    }
}

type Fields = HashMap<String, Value>;

fn read_holders(reply: Value) -> RedisResult<Vec<Holder>> {
    let mut lock: Fields = redis::from_redis_value(reply)?;
    let held = millis(&mut lock, "held-ms").unwrap_or_default();
    let read = |mut holder: Fields| {
        let owner = String::from_utf8_lossy(&take::<Vec<u8>>(&mut holder, "owner")?).into_owned();
        Ok(Holder { owner, token: take(&mut holder, "token")?, held, left: millis(&mut holder, "left-ms") })
    };
    take::<Vec<Fields>>(&mut lock, "holders")?.into_iter().map(read).collect()
}

fn take<T: FromRedisValue>(fields: &mut Fields, name: &str) -> RedisResult<T> {
    Ok(redis::from_redis_value(fields.remove(name).unwrap_or(Value::Nil))?)
}

fn millis(fields: &mut Fields, name: &str) -> Option<Duration> {
    take::<i64>(fields, name).ok()?.try_into().ok().map(Duration::from_millis)
}
