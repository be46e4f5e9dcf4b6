//! The log of slow locks: holds and waits of at least `lock-log-slower-than`. It lists all that have not ended yet, and
//! the newest ones that have.

use super::digest::digest;
use super::fields::{client_fields, text};
use super::readable::ShowsOwner;
use crate::base::limits::SLOW_LOCKS_MAX;
use crate::base::time::Millis;
use crate::lock::view::attempts::{Attempts, FailedAttempts};
use crate::lock::view::clients::ClientLabel;
use crate::lock::view::shown::OwnerSource;
use crate::lock::{Origin, quoted};
use crate::protocol::reply::Reply;
use std::collections::VecDeque;

/// Whether a client held a lock or waited for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SlowKind {
    Hold,
    Wait,
}

/// The owner that holds a lock or waits for it.
#[derive(Debug, Clone)]
pub(super) struct Owner {
    pub(super) name: Vec<u8>,
    pub(super) source: OwnerSource,
}

impl Owner {
    /// An owner that has failed to take a lock.
    pub(super) fn waiting(name: &[u8], attempts: &Attempts) -> Self {
        let source = if attempts.owner_is_value { OwnerSource::String(Origin::Unknown) } else { OwnerSource::Lock };
        Self { name: name.to_vec(), source }
    }

    /// The name for the log and for metrics, which must not contain the value of a key.
    pub(super) fn redacted(&self) -> Vec<u8> {
        let is_harmless = self.source == OwnerSource::Lock || self.name.is_empty();
        if is_harmless { self.name.clone() } else { digest(&self.name).into_bytes() }
    }
}

/// One long hold or wait.
#[derive(Debug, Clone)]
pub(super) struct SlowEntry {
    pub(super) kind: SlowKind,
    pub(super) db: usize,
    pub(super) key: Box<[u8]>,
    pub(super) owner: Owner,
    pub(super) began: Millis,
    /// When and how it ended; `None` if it has not ended.
    pub(super) end: Option<(Millis, &'static str)>,
    pub(super) client: Option<ClientLabel>,
}

impl SlowEntry {
    /// Whether both entries are about the same hold or wait.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        (self.kind, self.db, &self.key, &self.owner.name) == (other.kind, other.db, &other.key, &other.owner.name)
    }

    /// The duration so far.
    fn ms(&self, now: Millis) -> i64 {
        self.end.map_or(now, |(at, _)| at).since(self.began)
    }

    /// The key, the owner and the client, quoted for a log line.
    fn quoted_names(&self) -> (String, String, String) {
        let client = self.client.as_ref().map_or(String::new(), |client| format!(", {client}"));
        (quoted(&self.key), quoted(&self.owner.redacted()), client)
    }

    /// Logs that the lease of a lock expired although the hold was short.
    pub(super) fn log_expiry(&self, now: Millis) {
        let (key, owner, client) = self.quoted_names();
        let seconds = self.ms(now) as f64 / 1000.0;
        tracing::warn!(limited = true, "The lease of lock {key} ran out after {seconds:.1} s, owner {owner}{client}");
    }

    fn log(&self, now: Millis) {
        let (key, owner, client) = self.quoted_names();
        let seconds = self.ms(now) as f64 / 1000.0;
        let what = match (self.kind, self.end) {
            (SlowKind::Hold, None) => format!("has been held for {seconds:.1} s by"),
            (SlowKind::Hold, Some((_, end))) => format!("was held for {seconds:.1} s ({end}) by"),
            (SlowKind::Wait, None) => format!("has been awaited for {seconds:.1} s by"),
            (SlowKind::Wait, Some((_, end))) => format!("was awaited for {seconds:.1} s ({end}) by"),
        };
        tracing::warn!(limited = true, "Lock {key} {what} {owner}{client}");
    }

    fn reply(&self, now: Millis, redacts: bool) -> Reply {
        let what = if self.kind == SlowKind::Hold { "hold" } else { "wait" };
        let fields = [
            ("what", text(what)),
            ("key", Reply::Bulk(self.key.to_vec())),
            ("db", Reply::Int(self.db as i64)),
            ("owner", Reply::Bulk(if redacts { self.owner.redacted() } else { self.owner.name.clone() })),
            ("ms", Reply::Int(self.ms(now))),
            ("state", text(self.end.map_or("lasts", |(_, end)| end))),
        ];
        let fields = fields.into_iter().chain(client_fields(self.client.clone()));
        Reply::Map(fields.map(|(name, value)| (text(name), value)).collect())
    }
}

/// The entries of LOCKS SLOW.
#[derive(Default)]
pub(super) struct SlowLockLog {
    /// The entries that have not ended, longest first.
    pub(super) ongoing: Vec<SlowEntry>,
    /// The entries that have ended, newest first.
    ended: VecDeque<SlowEntry>,
}

impl SlowLockLog {
    /// Replaces the entries that have not ended, and writes a log line for each new one.
    pub(super) fn update(&mut self, mut ongoing: Vec<SlowEntry>, now: Millis) {
        ongoing.sort_by_key(|slow| slow.began);
        let new = ongoing.iter().filter(|slow| !self.ongoing.iter().any(|known| known.is_same(slow)));
        new.for_each(|slow| slow.log(now));
        self.ongoing = ongoing;
    }

    /// Adds an entry that has ended, and writes a log line for it.
    pub(super) fn add_ended(&mut self, mut slow: SlowEntry, now: Millis) {
        if let Some(at) = self.ongoing.iter().position(|known| known.is_same(&slow)) {
            // The client may have disconnected and been forgotten since.
            slow.client = slow.client.or(self.ongoing.remove(at).client);
        }
        slow.log(now);
        self.ended.truncate(SLOW_LOCKS_MAX - 1);
        self.ended.push_front(slow);
    }

    /// The reply of LOCKS SLOW: at most `count` entries. First come those that have not ended: the holds for which
    /// others wait, then the waits, then other holds, which may last long on purpose.
    pub(super) fn reply(
        &self,
        count: usize,
        shows_owner: impl ShowsOwner,
        now: Millis,
        attempts: &FailedAttempts,
    ) -> Reply {
        let mut ongoing: Vec<_> = self.ongoing.iter().collect();
        ongoing.sort_by_key(|slow| match slow.kind {
            SlowKind::Hold if attempts.of(slow.db, &slow.key).next().is_some() => 0,
            SlowKind::Wait => 1,
            SlowKind::Hold => 2,
        });
        let entries = ongoing.into_iter().chain(&self.ended).take(count);
        let redacts = |slow: &SlowEntry| !shows_owner(&slow.key, &slow.owner.name, slow.owner.source);
        Reply::Array(entries.map(|slow| slow.reply(now, redacts(slow))).collect())
    }
}
