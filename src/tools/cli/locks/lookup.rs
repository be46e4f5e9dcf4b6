//! Finds one lock. If the server lists none, finds out whether the key is missing: many libraries store their locks
//! under names that the server cannot tell from data.

use crate::tools::cli::client::{Client, ClientError, Timing};
use crate::tools::cli::entry::{Entry, duration, shown};
use crate::tools::cli::outcome::{Exit, Outcome};
use redis_protocol::resp2::types::OwnedFrame;

/// How often a key must exist while the server lists no lock. A busy lock may be taken between the two requests.
const CONFIRMATIONS: usize = 5;

/// What a key is.
pub(super) enum Found {
    /// The fields of LOCKS GET.
    Lock(Vec<OwnedFrame>),
    Missing,
    /// A key that does not count as a lock. `ttl_ms` is negative without a TTL.
    Other {
        type_name: String,
        ttl_ms: i64,
    },
    /// One of the last two, but the server has refused to say which, with this error.
    Unknown(String),
}

pub(super) async fn find(client: &mut Client, key: &[u8]) -> Result<Found, ClientError> {
    let mut found = Found::Missing;
    for _ in 0..CONFIRMATIONS {
        if let OwnedFrame::Array(fields) = ask(client, &[b"LOCKS", b"GET", key]).await? {
            return Ok(Found::Lock(fields));
        }
        found = match describe(client, key).await {
            Err(ClientError::Refused(why)) => Found::Unknown(why),
            found => found?,
        };
        if !matches!(found, Found::Other { .. }) {
            break;
        }
    }
    Ok(found)
}

async fn describe(client: &mut Client, key: &[u8]) -> Result<Found, ClientError> {
    Ok(match (ask(client, &[b"TYPE", key]).await?, ask(client, &[b"PTTL", key]).await?) {
        (OwnedFrame::SimpleString(name), OwnedFrame::Integer(ttl_ms @ -1..)) if name != b"none" => {
            Found::Other { type_name: shown(&name), ttl_ms }
        }
        _ => Found::Missing,
    })
}

async fn ask(client: &mut Client, words: &[&[u8]]) -> Result<OwnedFrame, ClientError> {
    Ok(client.ask(|| words.iter().map(|word| word.to_vec()).collect(), Timing::of_operator()).await?.reply)
}

impl Found {
    /// The lock, or the message that says why there is none.
    pub(super) fn lock(&self, key: &[u8], db: impl std::fmt::Display) -> Result<Entry<'_>, Outcome> {
        let key = shown(key);
        Err(Exit::NOT_DONE.because(match self {
            Self::Lock(fields) => return Ok(Entry(fields)),
            Self::Missing => format!("{key} is not held in database {db}. `holdfast locks` lists all databases"),
            Self::Other { type_name, ttl_ms: ..0 } => format!(
                "{key} exists in database {db}, as a {type_name} without a TTL, but does not count as a lock. A lock \
                 needs a TTL and a name that matches the option lock-names. If this is a lock whose holder has \
                 crashed, release it with its library, or delete the key"
            ),
            Self::Other { type_name, ttl_ms } => format!(
                "{key} exists in database {db}, as a {type_name} that expires in {}, but does not count as a lock. If \
                 it is one, add a pattern for its name to the option lock-names. Only small keys count as locks",
                duration(*ttl_ms)
            ),
            Self::Unknown(why) => format!(
                "{key} is missing in database {db}, or does not count as a lock. With the permissions +type +pttl, \
                 this message says which ({why})"
            ),
        }))
    }

    /// The type of a key that is no lock, as TYPE names it; `None` for a lock, and if it is unknown.
    pub(super) fn other_type(&self) -> Option<&str> {
        match self {
            Self::Missing => Some("none"),
            Self::Other { type_name, .. } => Some(type_name),
            Self::Lock(_) | Self::Unknown(_) => None,
        }
    }
}
