//! [`Observation`]: all that a server remembers about the locks of its clients, beyond the keys themselves.
//!
//! Only commands of clients are observed. Code that applies entries, such as a follower, a restart or the import of an
//! RDB file, has no `Observation`. Each table is bounded and may forget, so no grant and no expiry may depend on one.
//!
//! The keyspace and `LockMonitor` report *events*, and LOCKS, the metrics and the quota ask *questions*. Only the
//! totals of [`LockActivity`](super::activity::LockActivity) are counted elsewhere, because they are public fields.

use super::activity::EndDetails;
use super::attempts::{Attempts, Caller, Refusals};
use super::deadlocks::{Deadlock, DeadlockCounts, DeadlockLog};
use super::extensions::ExtensionCounts;
use super::history::{EndedHold, Grantee, History, LateReport, NewEntry, Participants, PastHold};
use super::learned::{AcquiringScript, LearnedNames, LearnedScripts};
use super::slow::{SlowEntry, SlowLockLog};
use super::stats::{Counts, LockStats, MINUTE_MS, Period};
use crate::base::limits::FAILOVER_DELAY_MS_MAX;
use crate::base::time::Millis;
use crate::lock::deadlock::Cycle;
use crate::lock::libraries::token_sharing::MixedTokens;
use crate::lock::overlap::{KeyClass, LateHolder, LostHold, LostHolds};
use crate::lock::usage::{Usage, Use};
use crate::lock::watchdog::ExtensionEnd;

/// The tables behind LOCKS and the metrics.
#[derive(Default)]
pub(crate) struct Observation {
    stats: LockStats,
    history: History,
    slow: SlowLockLog,
    deadlocks: DeadlockLog,
    extensions: ExtensionCounts,
    names: LearnedNames,
    scripts: LearnedScripts,
    mixed_tokens: MixedTokens,
    ended_count: u64,
    /// The details of each [`LockEvent::Ended`](super::activity::LockEvent::Ended), at the index of that event.
    end_details: Vec<Option<EndDetails>>,
    refusals: Refusals,
    lost_holds: LostHolds<Grantee>,
    leads_since: Millis,
}

/// Events of the server.
impl Observation {
    /// This server begins to lead. It forgets its statistics, which lack the time of the other leader, and its lost
    /// holds, whose owners may have made attempts that only that leader has seen.
    pub(crate) fn restart(&mut self, now: Millis) {
        self.stats.restart(now);
        self.deadlocks.forget_probable();
        self.lost_holds = LostHolds::default();
        self.leads_since = now;
    }

    /// The journal has lost entries, so the server rebuilds its data. Only the records of unusual holds and waits
    /// remain, because an operator may need them to examine the incident.
    pub(crate) fn after_journal_loss(self) -> Self {
        let Self { history, slow, deadlocks, .. } = self;
        Self { history: history.without_fast_holds(), slow, deadlocks, ..Self::default() }
    }

    pub(crate) fn lock_names_changed(&mut self, setting: &[u8]) {
        self.stats.set_patterns(setting);
    }

    #[inline]
    pub(crate) fn time_passed(&mut self, now: Millis) {
        self.stats.advance(now);
    }
}

/// Events of holds.
impl Observation {
    /// A client has got `key`, which is only likely a lock if `is_guess`.
    #[inline]
    pub(crate) fn granted(&mut self, key: &[u8], is_guess: bool, now: Millis) {
        self.stats.count_grant(key, is_guess, now);
    }

    /// The [`EndedHold::order`] of a hold that is ending.
    #[inline]
    pub(crate) fn next_order(&mut self) -> u64 {
        self.ended_count += 1;
        self.ended_count
    }

    /// The holder has released a short hold for which nobody has waited. No other event follows for this usual case.
    #[inline(always)]
    pub(crate) fn released_fast(&mut self, key: &[u8], owner: &[u8], hold: EndedHold) {
        self.stats.count_hold(key, owner, &hold, false);
        self.history.add_fast(key, owner, hold);
    }

    /// Any other hold has ended. [`Observation::outcome_decided`] follows after the command.
    #[inline]
    pub(crate) fn ended(&mut self, key: &[u8], owner: &[u8], hold: &EndedHold, has_expired: bool) {
        self.stats.count_hold(key, owner, hold, has_expired);
    }

    /// Keeps what the event with this index cannot carry, because its type is public.
    pub(crate) fn describe_end(&mut self, event_index: usize, details: EndDetails) {
        self.end_details.resize(event_index, None);
        self.end_details.push(Some(details));
    }

    pub(crate) fn take_end_details(&mut self) -> Vec<Option<EndDetails>> {
        std::mem::take(&mut self.end_details)
    }

    /// It is now known how a hold has ended. A [routine](NewEntry::is_routine) one needs no `participants`.
    pub(crate) fn outcome_decided(&mut self, entry: NewEntry<'_>, participants: Option<Box<Participants>>) {
        self.history.add(entry, participants);
    }

    /// A hold that the watchdog had extended has ended. `name` becomes a label of the metrics.
    pub(crate) fn extension_ended(&mut self, name: &[u8], end: ExtensionEnd) {
        self.extensions.count(name, end);
    }

    /// LOCK has issued a fencing token. `counter` is the key of Redisson's own tokens for that lock, if it exists.
    #[inline]
    pub(crate) fn token_issued(&mut self, counter_id: u64, counter: Option<&[u8]>) {
        self.mixed_tokens.remember(counter_id);
        if let Some(counter) = counter {
            self.mixed_tokens.warn_if_mixed(counter_id, counter);
        }
    }

    /// Redisson has issued a fencing token of its own.
    pub(crate) fn token_counter_incremented(&mut self, counter_id: u64, counter: &[u8]) {
        self.mixed_tokens.warn_if_mixed(counter_id, counter);
    }
}

/// Events of waits.
impl Observation {
    /// A client has failed to create a key that is not known as a lock. Returns whether clients keep trying.
    pub(crate) fn refused(&mut self, key_hash: u64, now: Millis) -> bool {
        self.refusals.is_repeated(key_hash, now)
    }

    /// An attempt has failed whose value identifies no caller, so its wait cannot be measured.
    pub(crate) fn anonymous_caller_refused(&mut self, key: &[u8], now: Millis) {
        self.stats.count_unknown_wait(key, now);
    }

    /// A caller has got the lock after a wait. The grant is an event of its own.
    pub(crate) fn wait_succeeded(&mut self, key: &[u8], waited_ms: i64, now: Millis) {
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

/// Events of slow locks and deadlocks. These also write to the log.
impl Observation {
    /// A scan has found the holds and waits that are slow now.
    pub(crate) fn slow_locks_found(&mut self, ongoing: Vec<SlowEntry>, now: Millis) {
        self.slow.update(ongoing, now);
    }

    /// A slow hold or wait has ended.
    pub(crate) fn slow_ended(&mut self, slow: SlowEntry, now: Millis) {
        self.slow.add_ended(slow, now);
    }

    /// A search has found the cycles that exist now.
    pub(crate) fn deadlocks_found(&mut self, cycles: Vec<(&Cycle, Deadlock)>) {
        self.deadlocks.update(cycles);
    }

    /// The first wait of the cycle has got the error DEADLOCK.
    pub(crate) fn deadlock_refused(&mut self, cycle: &Cycle, found: Deadlock) {
        self.deadlocks.add_refused(cycle, found);
    }
}

/// Events from which the server learns which names are locks, and which scripts take them.
impl Observation {
    /// A client has used a key that was created like a lock. Returns the usage of its name.
    #[inline]
    pub(crate) fn used(&mut self, key: &[u8], what: Use) -> Usage {
        self.names.count(key, what)
    }

    /// A request that may have compared `owner` has deleted such a key.
    #[inline]
    pub(crate) fn released_conditionally(&mut self, key: &[u8], owner: &[u8]) {
        self.names.count_conditional_release(key, owner);
    }

    /// Must follow [`Observation::released_conditionally`], with the arguments of that request.
    #[inline]
    pub(crate) fn comparing_request_ended(&mut self, keys: &[&[u8]], args: &[&[u8]]) {
        self.names.judge_releases(keys, args);
    }

    /// The script or function with this name has taken a lock.
    pub(crate) fn script_acquired(&mut self, name: &[u8], script: AcquiringScript) {
        self.scripts.insert(name, script);
    }
}

/// Events that prove an [overlap](crate::lock::overlap).
impl Observation {
    /// A lease has expired.
    pub(crate) fn lost(&mut self, db: usize, key: &[u8], hold: LostHold<Grantee>, class: KeyClass) {
        // The failover may have delayed the release of a holder that had finished in time.
        let spans_failover = hold.grant.at < self.leads_since;
        if !spans_failover || hold.lost_at.since(self.leads_since) >= FAILOVER_DELAY_MS_MAX {
            self.lost_holds.lost(db, key, hold, class);
        }
    }

    /// `owner` has got a lock that another owner may have lost.
    pub(crate) fn entered(&mut self, db: usize, key: &[u8], owner: &[u8], is_shared: bool, client: u64, now: Millis) {
        let client = Grantee { id: client, ..Grantee::default() };
        self.lost_holds.granted(db, key, owner, is_shared, &client, now);
    }

    /// A request has tried to take a lock. `names` says whether it contains an owner.
    #[inline]
    pub(crate) fn attempted(&mut self, db: usize, key: &[u8], names: impl Fn(&[u8]) -> bool) {
        self.lost_holds.attempted(db, key, names);
    }

    /// A request has tried to release, renew or check a lock. `names` says whether it contains an owner.
    pub(crate) fn returned(
        &mut self,
        db: usize,
        key: &[u8],
        names: impl Fn(&[u8]) -> bool,
        now: Millis,
    ) -> Option<LateHolder<Grantee>> {
        let late = self.lost_holds.returned(db, key, names, now)?;
        self.names.count(key, Use::CheckedRelease);
        Some(late)
    }

    /// The request that has [returned](Observation::returned) came from the holder, and not from an operator.
    pub(crate) fn late_holder_confirmed(&mut self, db: usize, key: &[u8], report: LateReport) {
        self.stats.count_late_holder(key, report.late.successor.is_some(), report.late.returned_at);
        self.history.add_late(db, key, report);
    }
}

/// Questions about keys and scripts.
impl Observation {
    /// What clients do with the keys that have the same name as `key`.
    #[inline]
    pub(crate) fn usage_of(&self, key: &[u8]) -> Usage {
        self.names.usage(key)
    }

    /// Whether a name has become a lock, or stopped being one, since the last call.
    pub(crate) fn take_verdict_change(&mut self) -> bool {
        self.names.take_change()
    }

    /// How the script or function with this name takes a lock; `None` if it is not known to take one.
    #[inline]
    pub(crate) fn acquiring_script(&self, name: &[u8]) -> Option<AcquiringScript> {
        self.scripts.get(name)
    }

    /// Whether the holder of any expired lease may still return.
    #[inline]
    pub(crate) fn has_lost_holds(&self) -> bool {
        !self.lost_holds.is_empty()
    }

    /// False if no request for `key` can prove an overlap, so that the caller need not work out its owner.
    #[inline]
    pub(crate) fn has_lost_hold_of(&self, key: &[u8]) -> bool {
        self.lost_holds.concerns(key)
    }
}

/// Questions of LOCKS and the metrics.
impl Observation {
    /// The name under which `key` counts. [`Observation::minutes_by_name`] lists that name afterwards.
    pub(crate) fn name_of(&mut self, key: &[u8], now: Millis) -> &[u8] {
        self.stats.name(key, now)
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

    pub(crate) fn totals_by_label(&mut self, now: Millis) -> Vec<(String, Counts)> {
        self.stats.totals(now)
    }

    /// At most `count` holds that have ended, newest first.
    pub(crate) fn past_holds(
        &self,
        count: usize,
        only_overlaps: bool,
        is_wanted: impl Fn(&PastHold<'_>) -> bool,
    ) -> Vec<PastHold<'_>> {
        self.history.newest(count, only_overlaps, is_wanted)
    }

    /// The slow holds and waits that have not ended, longest first.
    pub(crate) fn slow_now(&self) -> impl Iterator<Item = &SlowEntry> {
        self.slow.ongoing.iter()
    }

    /// The slow holds and waits that have ended, newest first.
    pub(crate) fn slow_earlier(&self) -> impl Iterator<Item = &SlowEntry> {
        self.slow.ended.iter()
    }

    /// The deadlocks that last or were recently refused, each with whether it is certain.
    pub(crate) fn recent_deadlocks(&self, now: Millis) -> impl Iterator<Item = (&Deadlock, bool)> {
        self.deadlocks.recent(now)
    }

    pub(crate) fn deadlock_counts(&self, leads: bool) -> DeadlockCounts {
        self.deadlocks.counts(leads)
    }

    /// How the extensions of the watchdog have ended.
    pub(crate) fn ended_extensions(&self) -> &ExtensionCounts {
        &self.extensions
    }
}
