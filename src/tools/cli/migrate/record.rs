//! [`Record`]: the state of a migration, in a hash on holdfast. A hash is never evicted. Only `record.lua` changes it,
//! so each [`Operation`] is atomic.
//!
//! | field | value |
//! |---|---|
//! | `proxy:ID` | The name of a proxy that may relay to Redis. A lease would not stop a frozen process. |
//! | `attempt` | The random id of the only attempt that may copy and commit. Whoever removes it cancels that attempt. |
//! | `request`, `confirmed` | The command's [`Request`], and the id of the attempt that the operator has confirmed. |
//! | `report` | The proxy's newest [`Report`]. |
//! | `copying`, `changes` | The attempt whose keys [`COPIED_KEY`] lists, and the server's count of writes after them. |
//! | `committed` | The [`Marker`]. Redis gets this field too, because FLUSHALL on holdfast removes it. |

use super::error::{Error, Result};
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
const SCRIPT: &[u8] = include_bytes!("record.lua");

/// The options of `holdfast migrate switch`.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(super) struct Request {
    pub(super) selection: Selection,
    pub(super) max_pause_ms: u64,
    pub(super) watch_ms: u64,
    pub(super) is_dry_run: bool,
    pub(super) is_unchecked: bool,
}

impl Request {
    pub(super) fn max_pause(&self) -> Duration {
        Duration::from_millis(self.max_pause_ms)
    }

    /// If only reading the moving keys takes so long, the copy has no chance.
    pub(super) fn survey_timeout(&self) -> Duration {
        2 * self.max_pause()
    }

    /// The same for listing all keys, which takes longer if most of them stay behind.
    pub(super) fn list_timeout(&self) -> Duration {
        5 * self.max_pause()
    }

    /// The longest time for all checks.
    pub(super) fn check_timeout(&self) -> Duration {
        self.list_timeout() + self.survey_timeout() + Duration::from_millis(self.watch_ms) + CLI_LIST_TIMEOUT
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
    /// The clients continue on Redis, for this reason.
    Failed(String),
}

/// Says that the clients of a Redis have moved to holdfast.
#[derive(Debug, Clone, BorshSerialize, BorshDeserialize)]
pub(super) struct Marker {
    /// The address of Redis.
    pub(super) source: String,
    /// The ids of holdfast, from `HELLO 2 WITHIDS`.
    pub(super) target_ids: Vec<String>,
    pub(super) selection: Selection,
}

pub(super) struct Record(BTreeMap<Vec<u8>, Vec<u8>>);

impl Record {
    /// From the reply of an operation, which is a string if the operation was refused.
    pub(super) fn of(reply: &OwnedFrame) -> Result<Self> {
        if let OwnedFrame::BulkString(refusal) = reply {
            let mut lines = refusal.splitn(3, |byte| *byte == b'\n').map(shown);
            let [code, detail, key] = std::array::from_fn(|_| lines.next().unwrap_or_default());
            return Err(match &code[..] {
                "changed" => Error::TargetChanged,
                "second-proxy" => Error::SecondProxy(detail),
                "not-empty" => Error::NotEmpty(detail),
                "no-database" => Error::NoDatabase(detail),
                "full" => Error::Full(detail),
                "cannot-store" => Error::CannotStore { key, why: detail },
                _ => Error::Interrupted,
            });
        }
        Ok(Self(strings(reply).as_chunks().0.iter().map(|[name, value]| (name.to_vec(), value.to_vec())).collect()))
    }

    pub(super) async fn read(wire: &mut Wire) -> Result<Self> {
        Self::of(&wire.require(&[b"HGETALL", RECORD_KEY]).await?)
    }

    fn text(&self, field: &str) -> Option<&str> {
        str::from_utf8(self.0.get(field.as_bytes())?).ok()
    }

    fn decode<T: BorshDeserialize>(&self, field: &'static str) -> Result<Option<T>> {
        let decoded = self.0.get(field.as_bytes()).map(|bytes| borsh::from_slice(bytes)).transpose();
        decoded.map_err(|_| Error::OtherVersion(field))
    }

    pub(super) fn has_proxy(&self, id: &str) -> bool {
        self.text(&format!("proxy:{id}")).is_some()
    }

    pub(super) fn proxy_names(&self) -> Vec<String> {
        self.0.iter().filter(|(field, _)| field.starts_with(b"proxy:")).map(|(_, name)| shown(name)).collect()
    }

    pub(super) fn attempt(&self) -> Option<&str> {
        self.text("attempt")
    }

    pub(super) fn is_confirmed(&self, attempt: &str) -> bool {
        self.text("confirmed") == Some(attempt)
    }

    /// Whether holdfast has keys of an attempt that has failed.
    pub(super) fn has_abandoned_copy(&self) -> bool {
        self.text("copying").is_some_and(|copying| self.attempt() != Some(copying)) && !self.is_committed()
    }

    pub(super) fn is_committed(&self) -> bool {
        self.0.contains_key(&b"committed"[..])
    }

    pub(super) fn marker(&self) -> Result<Option<Marker>> {
        self.decode("committed")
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
}

impl Operation<'_> {
    pub(super) fn words(self) -> Words {
        let (name, arguments): (&str, Words) = match self {
            Self::Join { id, name, replaces } => {
                ("join", vec![id.into(), name.into(), if replaces { "yes" } else { "no" }.into()])
            }
            Self::Leave { id } => ("leave", vec![id.into()]),
            Self::Forget { name } => ("forget", vec![name.into()]),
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
        };
        [b"EVAL", SCRIPT, b"0", name.as_bytes()].map(Vec::from).into_iter().chain(arguments).collect()
    }

    /// Returns the record after the operation.
    pub(super) async fn run(self, holdfast: &mut Wire) -> Result<Record> {
        let words = self.words();
        holdfast.send(&frames::request(&Vec::from_iter(words.iter().map(Vec::as_slice)))).await?;
        Record::of(&holdfast.read_success("EVAL").await?)
    }
}

pub(super) fn encode(value: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(value).expect("a vector grows")
}

pub(super) fn random_id() -> String {
    format!("{:032x}", rand::make_rng::<rand::rngs::SmallRng>().random::<u128>())
}
