//! Finds one lock. If the server lists none, finds out whether the key is missing: many libraries store their locks
//! under names that the server cannot tell from data.

use crate::base::limits::LOCKS_COUNT_MAX;
use crate::lock::recognition::logged_key::HashedKey;
use crate::tools::cli::client::{Client, ClientError, Timing};
use crate::tools::cli::console;
use crate::tools::cli::entry::{Entry, duration, meanings_of, shown};
use crate::tools::cli::outcome::{Exit, Outcome};
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeSet;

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

/// The key for which `name` stands, if that is from the log or an alert and has a hash; otherwise `name` itself. Tells
/// the user which key it has found.
///
/// # Errors
/// Several keys have this hash, or the user may not list the locks.
pub(super) async fn reveal(client: &mut Client, name: &[u8]) -> Result<Vec<u8>, Outcome> {
    let Some(hashed) = HashedKey::parse(name) else { return Ok(name.to_vec()) };
    let count = LOCKS_COUNT_MAX.to_string();

    let sources: [&[&[u8]]; 2] = [&[b"LOCKS", b"LIST", b"WITHNX"], &[b"LOCKS", b"HISTORY"]];
    for source in sources {
        let reply = ask(client, &[source, &[b"MATCH", name, b"COUNT", count.as_bytes()]].concat()).await?;
        let OwnedFrame::Array(rows) = &reply else { continue };
        let places = Entry::all(rows).into_iter().filter_map(|row| row.bytes("key").zip(row.number("db")));
        let places: BTreeSet<_> = places.filter(|(key, _)| *key == name || hashed.stands_for(key)).collect();
        let Some((key, _)) = places.first() else { continue };

        let all: Vec<_> = places.iter().map(|(key, db)| format!("{} in database {db}", shown(key))).collect();
        let finding = format!("{} stands for {}", shown(name), all.join(", and for "));
        if places.iter().any(|(other, _)| other != key) {
            return Err(Exit::Usage.because(format_args!("{finding}, so give the whole key")));
        }
        console::note(finding);
        return Ok(key.to_vec());
    }
    Ok(name.to_vec())
}

/// `name` is a key, or what the tables show for one.
pub(super) async fn find(client: &mut Client, name: &[u8]) -> Result<Found, ClientError> {
    let found = find_key(client, name).await?;
    if matches!(found, Found::Missing | Found::Unknown(_)) {
        for key in meanings_of(name).iter().skip(1) {
            match read_lock(client, key).await {
                Ok(Some(fields)) => return Ok(Found::Lock(fields)),
                // The user need not have the permission for a key that is only a guess.
                Ok(None) | Err(ClientError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(found)
}

/// The fields of LOCKS GET, with the holders of all pages.
async fn read_lock(client: &mut Client, key: &[u8]) -> Result<Option<Vec<OwnedFrame>>, ClientError> {
    let OwnedFrame::Array(mut fields) = ask(client, &[b"LOCKS", b"GET", key]).await? else { return Ok(None) };
    let mut next = Entry(&fields).number("next-from");
    while let Some(from) = next.map(|from| from.to_string()) {
        let page = ask(client, &[b"LOCKS", b"GET", key, b"FROM", from.as_bytes()]).await?;
        let Some(page) = Entry::of(&page) else { break };
        let holders =
            fields.as_chunks_mut().0.iter_mut().find(|[name, _]| *name == OwnedFrame::BulkString(b"holders".into()));
        if let (Some([_, OwnedFrame::Array(all)]), Some(OwnedFrame::Array(more))) = (holders, page.field("holders")) {
            all.extend_from_slice(more);
        }
        next = page.number("next-from");
    }
    Ok(Some(fields))
}

async fn find_key(client: &mut Client, key: &[u8]) -> Result<Found, ClientError> {
    let mut found = Found::Missing;
    for _ in 0..CONFIRMATIONS {
        if let Some(fields) = read_lock(client, key).await? {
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

pub(super) async fn ask(client: &mut Client, words: &[&[u8]]) -> Result<OwnedFrame, ClientError> {
    Ok(client.ask(|| words.iter().map(|word| word.to_vec()).collect(), Timing::of_operator()).await?.reply)
}

impl Found {
    /// The lock, or the message that says why there is none.
    pub(super) fn lock(&self, key: &[u8], db: impl std::fmt::Display) -> Result<Entry<'_>, Outcome> {
        let key = shown(key);
        Err(Exit::NOT_DONE.because(match self {
            Self::Lock(fields) => return Ok(Entry(fields)),
            Self::Missing => format!(
                "{key} is not held in database {db}. `holdfast locks` lists all databases, and a URL such as \
                 redis://HOST/DB selects another one"
            ),
            Self::Other { type_name, ttl_ms } => format!(
                "{key} exists in database {db}, as a {type_name} {}, but does not count as a lock. If it is one, add a \
                 pattern for its name to the option lock-names. Only small keys count as locks",
                if *ttl_ms < 0 { "without a TTL".to_owned() } else { format!("that expires in {}", duration(*ttl_ms)) }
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
