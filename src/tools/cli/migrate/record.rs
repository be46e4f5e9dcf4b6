//! [`Record`]: the state of a migration, in a hash on holdfast. A hash is never evicted. Only `record.lua` changes it,
//! so each [`Operation`] is atomic.
//!
//! | field | value |
//! |---|---|
//! | `proxy:ID`, `back-proxy:ID` | A proxy that may relay to its source. A lease would not stop a frozen process. |
//! | `attempt` | The random id of the only attempt that may copy and commit. Whoever removes it cancels that attempt. |
//! | `request`, `confirmed` | The command's [`Request`], and the id of the attempt that the operator has confirmed. |
//! | `report` | The proxy's newest [`Report`]. |
//! | `copying` | The attempt whose keys [`COPIED_KEY`] on the target lists. |
//! | `changes` | What holdfast must still show at the commit: its count of writes, or on the way back its leader. |
//! | `committed`, `returned` | The [`Marker`] of a move to holdfast or to Redis. Each commit removes the other one. |
//!
//! Until the commit, a second hash has the [names](super::names) that the clients use. It is not part of the record,
//! because each operation returns all of that.
//!
//! Redis has a record too. It gets the marker, because FLUSHALL on holdfast removes that, and because holdfast may
//! be gone after a move back. As the target, Redis also has `attempt` and `copying`, but only holdfast commits.

use super::direction::Direction;
use super::error::{Error, Result, Server};
use super::selection::Selection;
use super::wire::{Wire, strings};
use crate::base::limits::CLI_LIST_TIMEOUT;
use crate::tools::cli::connection::Request as Words;
use crate::tools::cli::entry::shown;
use crate::tools::cli::frames;
use borsh::{BorshDeserialize, BorshSerialize};
use rand::RngExt;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const RECORD_KEY: &[u8] = b"holdfast:migrate";
pub(super) const COPIED_KEY: &[u8] = b"holdfast:migrate:copied";
pub(super) const NAMES_KEY: &[u8] = b"holdfast:migrate:names";
/// The longest search among keys that do not move.
pub(super) const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);
const SCRIPT: &[u8] = include_bytes!("record.lua");

/// The options of `holdfast migrate switch`.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(super) struct Request {
    pub(super) direction: Direction,
    pub(super) selection: Selection,
    pub(super) max_pause_ms: u64,
    pub(super) watch_ms: u64,
    pub(super) is_dry_run: bool,
    pub(super) is_unchecked: bool,
    pub(super) deletes_stale: bool,
    pub(super) allows_eviction: bool,
}

impl Request {
    pub(super) fn max_pause(&self) -> Duration {
        Duration::from_millis(self.max_pause_ms)
    }

    /// If only reading the moving keys takes so long, the copy has no chance.
    pub(super) fn survey_timeout(&self) -> Duration {
        2 * self.max_pause()
    }

    /// Even the fastest copy needs a microsecond for each key.
    pub(super) fn keys_max(&self) -> usize {
        usize::try_from(self.max_pause().as_micros()).unwrap_or(usize::MAX)
    }

    /// The time that a scan gets for the keys that stay.
    fn search_time(&self) -> Duration {
        if self.selection.is_partial() { SEARCH_TIMEOUT } else { Duration::ZERO }
    }

    /// The longest time for listing the moving keys.
    pub(super) fn list_timeout(&self) -> Duration {
        5 * self.max_pause() + self.search_time()
    }

    /// The longest time for all checks.
    pub(super) fn check_timeout(&self) -> Duration {
        let stale_search = u32::from(self.direction == Direction::ToRedis) * SEARCH_TIMEOUT;
        let fixed = self.search_time() + stale_search + CLI_LIST_TIMEOUT;
        self.list_timeout() + self.survey_timeout() + Duration::from_millis(self.watch_ms) + fixed
    }

    /// The longest time from the confirmation to the pause.
    pub(super) fn prepare_timeout(&self) -> Duration {
        CLI_LIST_TIMEOUT + self.search_time()
    }
}

/// How far an attempt has come.
#[derive(Debug, Clone, PartialEq, BorshSerialize, BorshDeserialize)]
pub(super) enum Report {
    Checking,
    /// With the lines of the plan.
    Checked(Vec<String>),
    Switched {
        keys: u64,
        connections: u64,
        pause_ms: u64,
    },
    /// The clients continue on the source, for these reasons. The plan is empty unless the checks have failed.
    Failed {
        plan: Vec<String>,
        reasons: Vec<String>,
    },
}

/// Says that the clients have moved. Later releases read it, so new fields come last, and have zeros as their default.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(super) struct Marker {
    /// The address of Redis.
    pub(super) redis: String,
    /// From `HELLO 2 WITHIDS`.
    pub(super) holdfast_ids: Vec<String>,
    pub(super) selection: Selection,
    /// The addresses of holdfast.
    pub(super) holdfast: String,
}

/// The record as a move in one direction sees it.
pub(super) struct Record {
    fields: BTreeMap<Vec<u8>, Vec<u8>>,
    direction: Direction,
}

impl Record {
    /// From the reply of an operation, which is a string if the operation was refused.
    pub(super) fn of(reply: &OwnedFrame, direction: Direction) -> Result<Self> {
        if let OwnedFrame::BulkString(refusal) = reply {
            let mut lines = refusal.splitn(3, |byte| *byte == b'\n').map(shown);
            let [code, detail, key] = std::array::from_fn(|_| lines.next().unwrap_or_default());
            let target = direction.target();
            return Err(match &code[..] {
                "changed" if target == Server::Redis => Error::KeyAppeared,
                "changed" => Error::TargetChanged,
                "failed-over" => Error::FailedOver(Server::Holdfast),
                "returned" => Error::OtherReturn,
                "second-proxy" => Error::SecondProxy(detail),
                "not-empty" => Error::NotEmpty(detail),
                "no-database" => Error::NoDatabase(target, detail),
                "full" => Error::Full(target, detail),
                "cannot-store" => Error::CannotStore { target, key, why: detail },
                _ => Error::Interrupted,
            });
        }
        let fields = strings(reply).as_chunks().0.iter().map(|[name, value]| (name.to_vec(), value.to_vec())).collect();
        Ok(Self { fields, direction })
    }

    pub(super) async fn read(wire: &mut Wire, direction: Direction) -> Result<Self> {
        wire.select(0).await?;
        Self::of(&wire.require(&[b"HGETALL", RECORD_KEY]).await?, direction)
    }

    /// The record on Redis. It is empty if the proxy may not read it, and so cannot have written it either.
    pub(super) async fn read_on_redis(redis: &mut Wire, direction: Direction) -> Result<Self> {
        match Self::read(redis, direction).await {
            Err(Error::Refused { reply, .. }) if reply.starts_with("NOPERM") || reply.starts_with("MOVED") => {
                Ok(Self { fields: BTreeMap::new(), direction })
            }
            record => record,
        }
    }

    fn text(&self, field: &str) -> Option<&str> {
        str::from_utf8(self.fields.get(field.as_bytes())?).ok()
    }

    fn decode<T: BorshDeserialize>(&self, field: &'static str) -> Result<Option<T>> {
        let decoded = self.fields.get(field.as_bytes()).map(|bytes| borsh::from_slice(bytes)).transpose();
        decoded.map_err(|_| Error::OtherVersion(field))
    }

    pub(super) fn has_proxy(&self, id: &str) -> bool {
        self.text(&format!("{}{id}", self.direction.proxy_prefix())).is_some()
    }

    /// The direction and the name of each proxy whose switch has not happened.
    pub(super) fn proxies(&self) -> Vec<(Direction, String)> {
        let of_direction = |direction: Direction| {
            let fields = self.fields.iter().filter(move |(it, _)| it.starts_with(direction.proxy_prefix().as_bytes()));
            fields.map(move |(_, name)| (direction, shown(name)))
        };
        Direction::BOTH.into_iter().filter(|direction| !self.has_marker(*direction)).flat_map(of_direction).collect()
    }

    pub(super) fn attempt(&self) -> Option<&str> {
        self.text("attempt")
    }

    pub(super) fn is_confirmed(&self, attempt: &str) -> bool {
        self.text("confirmed") == Some(attempt)
    }

    /// The attempt that has keys on the target.
    pub(super) fn copying(&self) -> Option<&str> {
        self.text("copying")
    }

    /// The same, if that attempt has failed.
    pub(super) fn abandoned_copy(&self) -> Option<&str> {
        self.copying().filter(|copying| self.attempt() != Some(copying))
    }

    pub(super) fn has_marker(&self, direction: Direction) -> bool {
        self.fields.contains_key(direction.marker_field().as_bytes())
    }

    pub(super) fn is_committed(&self) -> bool {
        self.has_marker(self.direction)
    }

    pub(super) fn marker(&self, direction: Direction) -> Result<Option<Marker>> {
        const LATER_FIELDS: &[u8] = &[0; 16];
        let field = direction.marker_field();
        let decode = |bytes: &Vec<u8>| Marker::deserialize(&mut &[bytes, LATER_FIELDS].concat()[..]);
        self.fields.get(field.as_bytes()).map(decode).transpose().map_err(|_| Error::OtherVersion(field))
    }

    pub(super) fn request(&self) -> Result<Option<Request>> {
        self.decode("request")
    }

    pub(super) fn report(&self, attempt: &str) -> Option<Report> {
        let (reported, report): (String, Report) = self.decode("report").ok()??;
        (reported == attempt).then_some(report)
    }
}

/// A function of `record.lua`, with its arguments.
#[derive(Clone, Copy)]
pub(super) enum Operation<'a> {
    /// With `replaces`, it removes earlier processes with this name. They have ended, because this one has their port.
    Join {
        id: &'a str,
        name: &'a str,
        replaces: bool,
    },
    Leave {
        id: &'a str,
    },
    Forget {
        name: &'a str,
    },
    /// Stores these fields and values in [`NAMES_KEY`].
    Remember {
        names: &'a [[Vec<u8>; 2]],
    },
    Request {
        attempt: &'a str,
        request: &'a Request,
    },
    Confirm {
        attempt: &'a str,
    },
    Report {
        attempt: &'a str,
        report: &'a Report,
    },
    Finish {
        attempt: &'a str,
    },
    /// Refuses if [`Operation::Begin`] would, but changes nothing.
    Inspect {
        attempt: &'a str,
        id: &'a str,
    },
    Begin {
        attempt: &'a str,
        id: &'a str,
    },
    /// The caller appends the keys.
    Store {
        attempt: &'a str,
        db: u32,
    },
    /// Like `Store`, but after the commit: stores the keys that have expired since, and extends the others.
    Renew {
        db: u32,
    },
    Commit {
        attempt: &'a str,
        marker: &'a Marker,
    },
    /// Writes a marker again that was deleted.
    Mark {
        marker: &'a Marker,
    },
    Clean,
    /// Refuses unless the attempt has committed, or the target still has its copy.
    Seal {
        attempt: &'a str,
    },
    /// Lets only this attempt change Redis.
    Open {
        attempt: &'a str,
    },
    Delete {
        attempt: &'a str,
        db: u32,
        keys: &'a [Vec<u8>],
    },
    /// Like `Clean`, on Redis.
    Discard {
        attempt: &'a str,
    },
    /// Leaves the marker of a move back on Redis.
    Settle {
        marker: &'a Marker,
    },
    /// Refuses if Redis cannot restore the payload, but changes nothing.
    Rehearse {
        payload: &'a [u8],
    },
}

impl Operation<'_> {
    pub(super) fn words(self, direction: Direction) -> Words {
        let (name, arguments): (&str, Words) = match self {
            Self::Join { id, name, replaces } => {
                ("join", vec![id.into(), name.into(), if replaces { "yes" } else { "no" }.into()])
            }
            Self::Leave { id } => ("leave", vec![id.into()]),
            Self::Forget { name } => ("forget", vec![name.into()]),
            Self::Remember { names } => ("remember", names.as_flattened().to_vec()),
            Self::Request { attempt, request } => ("request", vec![attempt.into(), encode(request)]),
            Self::Confirm { attempt } => ("confirm", vec![attempt.into()]),
            Self::Report { attempt, report } => ("report", vec![encode(&(attempt, report))]),
            Self::Finish { attempt } => ("finish", vec![attempt.into()]),
            Self::Inspect { attempt, id } => ("inspect", vec![attempt.into(), id.into()]),
            Self::Begin { attempt, id } => ("begin", vec![attempt.into(), id.into()]),
            Self::Store { attempt, db } => ("store", vec![attempt.into(), db.to_string().into()]),
            Self::Renew { db } => ("renew", vec![db.to_string().into()]),
            Self::Commit { attempt, marker } => ("commit", vec![attempt.into(), encode(marker)]),
            Self::Mark { marker } => ("mark", vec![encode(marker)]),
            Self::Clean => ("clean", Vec::new()),
            Self::Seal { attempt } => ("seal", vec![attempt.into()]),
            Self::Open { attempt } => ("open", vec![attempt.into()]),
            Self::Delete { attempt, db, keys } => ("delete", [&[attempt.into(), db.to_string().into()], keys].concat()),
            Self::Discard { attempt } => ("discard", vec![attempt.into()]),
            Self::Settle { marker } => ("settle", vec![encode(marker)]),
            Self::Rehearse { payload } => ("rehearse", vec![payload.into()]),
        };
        let start = [b"EVAL", SCRIPT, b"0", name.as_bytes(), direction.marker_field().as_bytes()];
        start.map(Vec::from).into_iter().chain(arguments).collect()
    }

    /// Returns the record after the operation.
    pub(super) async fn run(self, wire: &mut Wire, direction: Direction) -> Result<Record> {
        let words = self.words(direction);
        wire.select(0).await?;
        wire.send(&frames::request(&Vec::from_iter(words.iter().map(Vec::as_slice)))).await?;
        Record::of(&wire.read_success("EVAL").await?, direction)
    }
}

pub(super) fn encode(value: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(value).expect("a vector grows")
}

pub(super) fn random_id() -> String {
    format!("{:032x}", rand::make_rng::<rand::rngs::SmallRng>().random::<u128>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_of_0_11_0_is_read() {
        let stored = encode(&("old-redis:6379", vec!["id"], vec![b"lock:*".to_vec()], vec![b"cache:*".to_vec()]));
        let record =
            Record { fields: BTreeMap::from([(b"committed".to_vec(), stored)]), direction: Direction::ToRedis };
        let marker = record.marker(Direction::ToHoldfast).expect("it is valid").expect("it exists");
        assert_eq!((&marker.redis[..], &marker.selection.skipped[0][..]), ("old-redis:6379", &b"cache:*"[..]));
        assert!(marker.selection.locks.is_none() && !record.is_committed());
    }
}
