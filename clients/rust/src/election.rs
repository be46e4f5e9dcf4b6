//! [`Observer`]: follows the leader of an election.

use crate::Error;
use crate::pipeline::Pipeline;
use crate::waits::BLOCK_TIME;
use redis::RedisError;
use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;
use tokio::sync::watch;

/// The winner of an election.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// What the leader gave to [`Locks::campaign`](crate::Locks::campaign).
    pub name: String,
    /// Grows with each new leader.
    pub token: u64,
}

/// Follows an election. It can miss a leader, but never the present one.
pub struct Observer {
    pipeline: Pipeline,
    key: String,
    known_token: u64,
    client_has_ended: watch::Receiver<bool>,
}

impl Observer {
    pub(crate) fn new(pipeline: Pipeline, key: String, client_has_ended: watch::Receiver<bool>) -> Self {
        // No leader has the token 1, so the first reply comes at once.
        Self { pipeline, key, known_token: 1, client_has_ended }
    }

    /// Returns the present leader at the first call, and then waits for each change. `None` while no candidate leads.
    /// Cancel safe.
    ///
    /// # Errors
    /// The server refuses the request, none has ever answered, or the client is closed. An outage is no error.
    pub async fn next(&mut self) -> Result<Option<Leader>, Error> {
        let mut command = redis::cmd("LOCKWATCH");
        command.arg(&self.key).arg(self.known_token).arg("BLOCK").arg(BLOCK_TIME.as_millis());
        let command = Arc::new(move || command.clone());
        loop {
            let value = tokio::select! {
                biased;
                Ok(_) = self.client_has_ended.wait_for(|has_ended| *has_ended) => return Err(Error::closed()),
                reply = self.pipeline.call(command.clone(), BLOCK_TIME) => reply.result?,
            };
            let change: Option<(u64, Option<Vec<u8>>)> = redis::from_redis_value(value).map_err(RedisError::from)?;
            if let Some((token, owner)) = change {
                self.known_token = token;
                return Ok(owner.map(|owner| {
                    let end = owner.iter().rposition(|byte| *byte == b'/').unwrap_or(owner.len());
                    Leader { name: String::from_utf8_lossy(&owner[..end]).into_owned(), token }
                }));
            }
        }
    }
}

impl Debug for Observer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").field("key", &self.key).finish_non_exhaustive()
    }
}
