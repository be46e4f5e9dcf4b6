//! [`Observation`]: the records of the view that a command adds to while it runs.
//!
//! Only commands of clients are observed. Code that applies entries, such as a follower, a restart or the import of an
//! RDB file, has no `Observation`. Each table is bounded and may forget, so no grant and no expiry may depend on one.
//!
//! The keyspace and the commands report what happens through [`Events`], and know nothing of what becomes of it.
//! The engine's view adds what needs the clients. LOCKS and the metrics ask *questions*.
//!
//! The recorder holds it, and its events are calls, so that a usual grant or release copies no key.

mod holds;
mod overlaps;
mod requests;

use super::activity::{KeyEvent, LockEvent, Totals};
use super::attempts::{Attempts, Caller, FailedAttempts, Refusals};
use super::extensions::ExtensionCounts;
use super::history::{Grantee, History, LateReport};
use super::scripts::LearnedScripts;
use super::stats::{LockStats, MINUTE_MS, Period};
use crate::base::limits::{EVENTS_PER_COMMAND_MAX, NAME_BYTES_MAX};
use crate::base::time::Millis;
use crate::lock::LockName;
use crate::lock::format::{HeldLock, Keys};
use crate::lock::leases::overlap::{LateHolder, LostHolds};
use crate::lock::recognition::judge::is_lock_if_awaited;
use crate::lock::recognition::learned::KnownLocks;
use crate::protocol::request::ClientId;
use requests::ScriptTrace;

/// The tables behind LOCKS and the metrics.
#[derive(Default)]
pub(crate) struct Observation {
    /// The duration from which on a hold or a wait is slow; [`i64::MAX`] if none is.
    pub(crate) slow_ms: i64,
    pub(crate) totals: Totals,
    /// The owners that have failed to take a lock, and may be waiting for it.
    pub(crate) attempts: FailedAttempts,
    refusals: Refusals,
    pub(crate) stats: LockStats,
    pub(crate) history: History,
    pub(crate) extensions: ExtensionCounts,
    scripts: LearnedScripts,
    lost_holds: LostHolds<Grantee>,
    ended_count: u64,
    leads_since: Millis,

    // The running request.
    script: ScriptTrace,
    /// What the view must complete after the command, in order.
    pub(crate) events: Vec<KeyEvent>,
    /// The holders that have returned after their leases.
    pub(crate) late_holders: Vec<(LockName, LateHolder<Grantee>)>,
}

/// Takes the events of one command in one database. It changes no key.
pub(crate) struct Events<'a> {
    pub(crate) tables: &'a mut Observation,
    pub(crate) known: &'a mut KnownLocks,
    pub(crate) keys: &'a dyn Keys,
    pub(crate) db: usize,
    /// The client whose command runs; 0 for none.
    pub(crate) client: ClientId,
    /// Whether a script has called the command.
    pub(crate) is_scripted: bool,
    pub(crate) now: Millis,
}

/// Events of the server.
impl Observation {
    /// This server begins to lead. It forgets its statistics, which lack the time of the other leader, and its lost
    /// holds, whose owners may have made attempts that only that leader has seen.
    pub(crate) fn restart(&mut self, now: Millis) {
        self.stats.restart(now);
        self.lost_holds = LostHolds::default();
        self.leads_since = now;
    }

    /// The journal has lost entries, so the server rebuilds its data. Only the records of unusual holds remain,
    /// because an operator may need them to examine the incident.
    pub(crate) fn after_journal_loss(self) -> Self {
        Self { history: self.history.without_fast_holds(), ..Self::default() }
    }

    pub(crate) fn settings_changed(&mut self, lock_names: &[u8], slow_ms: Option<i64>) {
        self.stats.set_patterns(lock_names);
        self.slow_ms = slow_ms.unwrap_or(i64::MAX);
    }

    /// Whether the running command has something to tell the view.
    #[inline]
    pub(crate) fn has_events(&self) -> bool {
        !self.events.is_empty() || !self.late_holders.is_empty()
    }

    /// Passes an event on to the view, as far as there is room.
    #[cold]
    fn report(&mut self, key: &[u8], owner: &[u8], what: LockEvent) {
        if self.events.len() < EVENTS_PER_COMMAND_MAX && key.len() + owner.len() <= NAME_BYTES_MAX {
            self.events.push(KeyEvent { key: key.into(), owner: owner.into(), what });
        }
    }
}

/// Events of holds.
impl Observation {
    /// An owner has got the lock `key` beside others. Only the first one has created that key.
    pub(crate) fn count_further_holder(&mut self, key: &[u8], now: Millis) {
        self.totals.taken += 1;
        self.stats.count_grant(key, false, now);
    }

    /// The request of one of the [`Observation::late_holders`] came from the holder, and not from an operator.
    pub(crate) fn late_holder_confirmed(&mut self, db: usize, key: &[u8], report: LateReport) {
        self.stats.count_late_holder(key, report.late.successor.is_some(), report.late.returned_at);
        self.history.add_late(db, key, report);
    }
}

/// Events of waits.
impl Observation {
    /// A caller has got the lock after a wait. The grant is an event of its own.
    pub(crate) fn wait_succeeded(&mut self, key: &[u8], waited_ms: i64, now: Millis) {
        self.totals.waits.record(waited_ms);
        self.stats.count_wait(key, waited_ms, false, now);
    }

    /// A caller has ended its wait without the lock.
    pub(crate) fn gave_up(&mut self, key: &[u8], waited_ms: i64, now: Millis) {
        self.stats.count_wait(key, waited_ms, true, now);
    }

    /// A caller has stopped trying without telling the server.
    pub(crate) fn caller_left(&mut self, key: &[u8], attempts: &Attempts, now: Millis) {
        match attempts.waited_in_vain_ms(now) {
            _ if attempts.caller != Caller::Identified => {}
            Some(waited_ms) => self.gave_up(key, waited_ms, now),
            // Some clients use a new value for each attempt.
            None if attempts.owner_is_value => self.stats.count_unknown_wait(key, now),
            None => self.stats.count_refusal(key, now),
        }
    }
}

/// Questions of LOCKS and the metrics.
impl Observation {
    /// Whether the view lists a key.
    pub(crate) fn lists(&self, item: HeldLock<'_>) -> bool {
        item.lease.is_lock() || self.is_awaited_string(item)
    }

    /// Whether the view lists a key only because clients are trying to take it.
    pub(crate) fn is_awaited_string(&self, item: HeldLock<'_>) -> bool {
        !item.lease.is_lock() && is_lock_if_awaited(item) && self.attempts.of(item.db, item.key).next().is_some()
    }

    /// Each name, whether it is only likely a lock, and those of the last `count` minutes in which it was used.
    pub(crate) fn minutes_by_name(
        &self,
        count: i64,
    ) -> impl Iterator<Item = (&[u8], bool, impl Iterator<Item = (i64, &Period)> + Clone)> {
        let current = self.stats.minute();
        self.stats.rows().map(move |(name, row)| {
            (name, row.is_guess(), row.minutes(current).filter(move |(number, _)| *number > current - count))
        })
    }

    /// When the last `count` minutes began, or the statistics if those are younger.
    pub(crate) fn start_of_minutes(&self, count: i64) -> Millis {
        self.stats.since().max(Millis((self.stats.minute() + 1 - count) * MINUTE_MS))
    }

    /// The time after which no hold is missing from the history.
    pub(crate) fn history_complete_since(&self, only_overlaps: bool) -> Millis {
        // The statistics begin when this server starts, and again when it begins to lead.
        self.history.forgotten_until(only_overlaps).max(self.stats.since())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_have_limited_memory() {
        let (mut observation, long) = (Observation::default(), vec![b'x'; NAME_BYTES_MAX]);
        observation.report(&long, b"me", LockEvent::Refused { db: 0 });
        assert!(!observation.has_events());
        (0..2 * EVENTS_PER_COMMAND_MAX).for_each(|_| observation.report(&long, b"", LockEvent::Refused { db: 0 }));
        assert_eq!(observation.events.len(), EVENTS_PER_COMMAND_MAX);
    }
}
