//! The log of slow locks: holds and waits of at least `lock-log-slower-than`. It lists all that have not ended yet, and
//! the newest ones that have.

use super::attempts::Attempts;
use super::digest::digest;
use super::owner::OwnerSource;
use super::stuck::Stuck;
use crate::base::limits::SLOW_LOCKS_MAX;
use crate::base::time::Millis;
use crate::lock::Verdict;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::quoted;
use crate::lock::recognition::quoting::logged_owner;
use std::collections::VecDeque;

/// Whether a client held a lock or waited for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlowKind {
    Hold,
    Wait,
}

/// The owner that holds a lock or waits for it.
#[derive(Debug, Clone)]
pub(crate) struct Owner {
    pub(crate) name: Vec<u8>,
    pub(crate) source: OwnerSource,
}

impl Owner {
    /// An owner that has failed to take a lock.
    pub(crate) fn waiting(name: &[u8], attempts: &Attempts) -> Self {
        let source = if attempts.owner_is_value { OwnerSource::Value } else { OwnerSource::Lock };
        Self { name: name.to_vec(), source }
    }

    /// The name for the log and for metrics, which must not contain the value of a key.
    pub(crate) fn redacted(&self) -> Vec<u8> {
        if self.source == OwnerSource::Lock { logged_owner(&self.name) } else { self.hidden() }
    }

    /// A digest in place of the name, unless that is unknown.
    pub(crate) fn hidden(&self) -> Vec<u8> {
        if self.name.is_empty() { Vec::new() } else { digest(&self.name).into_bytes() }
    }
}

/// One long hold or wait.
#[derive(Debug, Clone)]
pub(crate) struct SlowEntry {
    pub(crate) kind: SlowKind,
    pub(crate) db: usize,
    pub(crate) key: Box<[u8]>,
    /// See [`logged_key`](crate::lock::recognition::logged_key::logged_key).
    pub(crate) logged_key: Vec<u8>,
    pub(crate) owner: Owner,
    pub(crate) verdict: Verdict,
    /// Set once a scan has found the hold stuck, so that waiters that come and go cause only one warning.
    pub(crate) stuck: Option<Stuck>,
    pub(crate) began: Millis,
    /// When and how it ended; `None` if it has not ended.
    pub(crate) end: Option<(Millis, &'static str)>,
    pub(crate) client: Option<ClientLabel>,
}

impl SlowEntry {
    /// Whether both entries are about the same hold or wait.
    fn is_same(&self, other: &Self) -> bool {
        (self.kind, self.db, &self.key, &self.owner.name) == (other.kind, other.db, &other.key, &other.owner.name)
    }

    /// The duration so far.
    pub(crate) fn ms(&self, now: Millis) -> i64 {
        self.end.map_or(now, |(at, _)| at).since(self.began)
    }

    /// The key, the owner and the client, quoted for a log line; `None` for a guess, which is never logged.
    fn quoted_names(&self) -> Option<(String, String, String)> {
        let client = self.client.as_ref().map_or(String::new(), |client| format!(", {client}"));
        self.verdict.is_certain().then(|| (quoted(&self.logged_key), quoted(&self.owner.redacted()), client))
    }

    /// Logs that the lease of a lock has expired.
    pub(crate) fn log_expiry(&self, now: Millis) {
        let Some((key, owner, client)) = self.quoted_names() else { return };
        let seconds = self.ms(now) as f64 / 1000.0;
        tracing::warn!(limited = true, "The lease of lock {key} ran out after {seconds:.1} s, owner {owner}{client}");
    }

    /// Logs that a hold has ended although it was reentered. This line has no rate limit.
    pub(crate) fn log_forgotten(&self, now: Millis) {
        let Some((key, owner, client)) = self.quoted_names() else { return };
        let seconds = self.ms(now) as f64 / 1000.0;
        tracing::warn!(
            "Lock {key} has expired as a forgotten hold after {seconds:.1} s, owner {owner}{client}. Since an outage \
             or a stall, its thread had only reentered it, so the server refused to prolong it"
        );
    }

    /// Logs that `lock-max-hold` has ended a hold. This line has no rate limit.
    pub(crate) fn log_max_hold(&self, now: Millis) {
        let Some((key, owner, client)) = self.quoted_names() else { return };
        let seconds = self.ms(now) as f64 / 1000.0;
        tracing::warn!(
            "Lock {key} was ended by lock-max-hold after {seconds:.1} s, owner {owner}{client}. If that holder is only \
             slow, it continues without the lock"
        );
    }

    fn log(&self, now: Millis) {
        let Some((key, owner, client)) = self.quoted_names() else { return };
        let seconds = self.ms(now) as f64 / 1000.0;
        let what = match (self.kind, self.end) {
            (SlowKind::Hold, None) => format!("has been held for {seconds:.1} s by"),
            (SlowKind::Hold, Some((_, end))) => format!("was held for {seconds:.1} s ({end}) by"),
            (SlowKind::Wait, None) => format!("has been awaited for {seconds:.1} s by"),
            (SlowKind::Wait, Some((_, end))) => format!("was awaited for {seconds:.1} s ({end}) by"),
        };
        let line = format!("Lock {key} {what} {owner}{client}");
        match self.stuck {
            Some(stuck) if self.end.is_none() => {
                tracing::warn!(limited = true, "{line}. It may be stuck: {}", stuck.reason())
            }
            None if self.kind == SlowKind::Hold => tracing::debug!(limited = true, "{line}"),
            _ => tracing::warn!(limited = true, "{line}"),
        }
    }
}

/// The entries of LOCKS SLOW.
#[derive(Default)]
pub(crate) struct SlowLockLog {
    /// The entries that have not ended, longest first.
    pub(crate) ongoing: Vec<SlowEntry>,
    /// The entries that have ended, newest first.
    pub(crate) ended: VecDeque<SlowEntry>,
}

impl SlowLockLog {
    /// Replaces the entries that have not ended, and logs each that is new, newly stuck or newly certain.
    pub(crate) fn update(&mut self, mut ongoing: Vec<SlowEntry>, now: Millis) {
        ongoing.sort_by_key(|slow| slow.began);
        for slow in &mut ongoing {
            let logged = self.ongoing.iter().find(|known| known.is_same(slow) && known.verdict.is_certain());
            if logged.is_none_or(|logged| logged.stuck.is_none() && slow.stuck.is_some()) {
                slow.log(now);
            }
            slow.stuck = slow.stuck.or(logged.and_then(|logged| logged.stuck));
        }
        self.ongoing = ongoing;
    }

    /// Adds an entry that has ended, and writes a log line for it.
    pub(crate) fn add_ended(&mut self, mut slow: SlowEntry, now: Millis) {
        if let Some(at) = self.ongoing.iter().position(|known| known.is_same(&slow)) {
            let known = self.ongoing.remove(at);
            slow.stuck = known.stuck;
            // The client may have disconnected and been forgotten since.
            slow.client = slow.client.or(known.client);
        }
        slow.log(now);
        self.ended.truncate(SLOW_LOCKS_MAX - 1);
        self.ended.push_front(slow);
    }
}
