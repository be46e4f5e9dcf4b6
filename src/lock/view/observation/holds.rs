//! The events of holds: granted and ended.
//!
//! Each key with a TTL has a hold, also a cache entry. The view follows only three kinds of keys:
//!
//! - A *lock*, which LOCKS lists: its format, its name or the use of its name says so.
//! - A *candidate*: a string that `SET .. NX` or a script has created. It becomes a lock if clients release the keys of
//!   its name ([`usage`](crate::lock::recognition::usage)), and it is listed for as long as clients wait for it. Until
//!   then it may be data, so the statistics omit it, and the history has it only if a client has waited.
//! - A *hold key*, which stores the lease of one [reader](crate::lock::format::readers).

use super::Events;
use crate::base::limits::{LONG_HOLD_MS_MIN, STRING_LOCK_OWNER_BYTES_MAX};
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::Verdict;
use crate::lock::format::hold_key::{SharedHolder, is_hold_key};
use crate::lock::format::readers::has_later_lease;
use crate::lock::format::readers::{as_shared, oldest_foreign_hold};
use crate::lock::format::{Content, Format, HeldLock, Lock, sole_owner};
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::hold_end::EndReason;
use crate::lock::leases::hold_end::HoldEnd;
use crate::lock::leases::lease_info::LeaseInfo;
use crate::lock::leases::overlap::KeyClass;
use crate::lock::leases::watchdog::ExpiryReason;
use crate::lock::recognition::judge::is_lock_if_awaited;
use crate::lock::recognition::naming::ANY;
use crate::lock::view::activity::{EndDetails, LockEvent, Stored};
use crate::lock::view::history::{EndedHold, Outcome};
use crate::lock::view::owner::OwnerSource;
use crate::lock::{HoldId, StringOrigin, is_revoked, shorten_owner};

/// Grants.
impl Events<'_> {
    /// The hold of a key has begun.
    #[inline(always)]
    pub(crate) fn granted(&mut self, item: HeldLock<'_>, id: HoldId, verdict: Verdict) {
        let HeldLock { key, lease, .. } = item;
        if verdict.is_listed() {
            self.tables.stats.count_grant(key, !verdict.is_certain(), self.now);
            self.tables.totals.taken += 1;
        } else if !is_lock_if_awaited(item) && !is_hold_key(key) {
            // Ordinary data with a TTL.
            return;
        }

        if !self.tables.attempts.is_empty() {
            // Its owner may have waited for it.
            self.tables.report(key, b"", LockEvent::Taken { db: self.db });
        }
        // When the script ends, the server learns from this that it is one that takes a lock.
        if self.is_scripted && (lease.is_lock() || lease.is_candidate()) {
            self.tables.script.taken.get_or_insert(id);
        }
        if !self.tables.lost_holds.is_empty() {
            self.note_entry(item);
        }
    }

    /// A further reader has got the lock `key`.
    pub(crate) fn joined(&mut self, key: &[u8]) {
        if !self.known.names.excludes(key) {
            self.tables.count_further_holder(key, self.now);
        }
    }
}

/// Ends.
impl Events<'_> {
    /// The hold of a key has ended. `watchdog` says why the watchdog has not kept one that has expired.
    #[inline(always)]
    pub(crate) fn ended(
        &mut self,
        item: HeldLock<'_>,
        end: HoldEnd,
        note: Option<HoldNote>,
        watchdog: impl FnOnce() -> ExpiryReason,
    ) {
        let HeldLock { key, lease, .. } = item;
        if self.known.names.excludes(key) {
            return;
        }

        if end == HoldEnd::Expired && has_later_lease(self.keys, item, self.now) {
            return;
        }

        // The holder of an expired lease may still be working, which its return would prove. But a value that several
        // callers use cannot say who has returned.
        let is_lock = lease.is_lock() || is_hold_key(key);
        // That the holder of a string has finished when it shortens its lease is only a guess.
        let was_shortened = note.is_some_and(|note| note.end_reason == Some(EndReason::Planned))
            && matches!(item.value, Value::String(_));
        if (end == HoldEnd::Expired || was_shortened)
            && note.map_or(is_lock || lease.is_candidate(), |note| !note.has_common_value)
        {
            let class = if is_lock { KeyClass::Lock } else { KeyClass::Candidate };
            self.note_loss(item, class, Outcome::of(HoldEnd::Expired, note), watchdog());
        }

        // The log must show that an operator has deleted a candidate, because it may have been a lock.
        let is_deleted_by_other = || {
            end == HoldEnd::Released
                && lease.is_given_back(self.is_scripted)
                && !lease.is_client(self.client)
                && item.value.len() <= STRING_LOCK_OWNER_BYTES_MAX
        };
        if is_lock || note.is_some() || is_deleted_by_other() {
            self.count_end(item, end, note);
        }
    }

    /// Counts the end of a hold. A fast one that its holder has released goes straight into the history.
    #[inline(always)]
    fn count_end(&mut self, item: HeldLock<'_>, end: HoldEnd, note: Option<HoldNote>) {
        let HeldLock { key, value, lease, .. } = item;
        let hold = self.ended_hold(lease);

        // Redisson may release on any connection of its pool, but only the owner counts its holds down to zero.
        let sole = sole_owner(value);
        let is_by_holder = lease.is_client(self.client) || sole.is_some_and(|(_, has_let_go)| has_let_go);

        // The usual release needs no event, and so no copy of the key on the heap.
        if end == HoldEnd::Released
            && is_by_holder
            && note.is_none()
            && hold.held_ms < LONG_HOLD_MS_MIN.min(self.tables.slow_ms)
            && lease.is_lock()
            && let Some((owner, _)) = sole
        {
            let mut buffer = IntBuffer::new();
            let owner = owner.bytes(&mut buffer);
            self.tables.totals.holds.record(hold.held_ms);
            self.tables.stats.count_hold(key, owner, &hold, Outcome::Released);
            return self.tables.history.add_fast(key, owner, hold);
        }

        self.describe_end(item, end, EndDetails::of_lock(hold, note, is_by_holder));
    }

    #[inline(always)]
    fn ended_hold(&mut self, lease: LeaseInfo) -> EndedHold {
        self.tables.ended_count += 1;
        EndedHold {
            order: self.tables.ended_count,
            db: self.db,
            ended: self.now,
            held_ms: lease.age_ms(self.now),
            client: lease.client(),
            ended_by: self.client,
        }
    }

    /// Finds out whose hold has ended, and how it was stored.
    #[cold]
    fn describe_end(&mut self, item: HeldLock<'_>, end: HoldEnd, mut details: EndDetails) {
        let outcome = Outcome::of(end, details.note);
        self.tables.totals.overdue += u64::from(outcome == Outcome::MaxHold);

        // A hold key stands for the hold of its reader on the shared lock.
        if is_hold_key(item.key) && !item.lease.is_lock() {
            let reader = SharedHolder::of(self.keys, self.db, item.key);
            if let Some(reader) = reader.filter(|reader| !self.known.names.excludes(reader.key)) {
                self.tables.totals.count_end(details.hold.held_ms, outcome, true);
                self.report_end(reader.key, reader.owner, end, details);
            }
            return;
        }

        // The hash of readers is no hold itself. Its deletion matters only if it has ended one that goes on without it.
        let lock = Lock { item, keys: self.keys, now: self.now };
        if as_shared(item.value).is_some() {
            if let Some(hold) = oldest_foreign_hold(lock).filter(|_| end == HoldEnd::Released) {
                let is_by_holder = hold.item.lease.is_client(self.client);
                let details = EndDetails::of_lock(self.ended_hold(hold.item.lease), None, is_by_holder);
                self.report_end(item.key, &hold.owner, end, EndDetails { stored: Stored::SharedLock, ..details });
            }
            return;
        }

        let is_listed = self.tables.lists(item);
        if is_listed {
            self.tables.totals.count_end(details.hold.held_ms, outcome, Format::if_hash(item.value).is_some());
        }
        details.stored = stored_as(lock, is_listed);
        details.is_awaited_string = is_listed && !item.lease.is_lock();
        details.source = OwnerSource::of(lock);
        details.verdict = self.known.judge_shown(lock, details.note);
        let owners = lock.format().map(|format| (format.owners)(item.value, 0)).unwrap_or_default();
        self.report_end(item.key, owners.first().map_or(&[], |(owner, _)| owner), end, details);
    }

    /// UNLOCK is about to remove `owner` from a lock, without deleting a key that stands for its hold.
    pub(crate) fn owner_removed(&mut self, key: &[u8], owner: &[u8]) {
        let Some(item) = self.keys.stored(self.db, key).filter(|_| !self.known.names.excludes(key)) else { return };

        // A key that nobody has listed has no age.
        let hold = self.ended_hold(item.lease);
        let hold = EndedHold { held_ms: if item.lease.has_begun() { hold.held_ms } else { 0 }, ..hold };
        self.report_end(key, owner, HoldEnd::Released, EndDetails::of_lock(hold, None, false));
    }

    /// Counts the hold in the statistics, and passes it on to the view, which knows the clients.
    fn report_end(&mut self, key: &[u8], owner: &[u8], end: HoldEnd, details: EndDetails) {
        let EndDetails { hold, note, stored, verdict, .. } = details;
        let owner = shorten_owner(owner);

        // The grant of a candidate was not counted. If it expires, it was probably a throttle, and counts nowhere.
        let was_unknown = details.was_unknown();
        let is_hold = stored != Stored::SharedLock && !is_revoked(&owner) && !details.is_unconfirmed();
        if is_hold && !(was_unknown && end == HoldEnd::Expired) {
            if was_unknown {
                self.tables.stats.count_grant(key, !verdict.is_certain(), self.now);
            }
            self.tables.stats.count_hold(key, &owner, &hold, Outcome::of(end, note));
        }

        self.tables.report(key, &owner, LockEvent::Ended(end, details));
    }

    /// An owner has released some locks of the group `key`, which wakes all who wait for one.
    pub(crate) fn part_released(&mut self, key: &[u8]) {
        self.tables.attempts.hold_ended(key, self.now);
    }

    /// The database `db` is about to be emptied. It has so many `locks`, and `count` keys that may be one.
    pub(crate) fn flushed(&mut self, db: usize, locks: usize, count: usize) {
        if locks > 0 {
            self.tables.stats.count_forced(ANY, locks as u64, self.now);
        }
        if count > 0 {
            self.tables.report(b"", b"", LockEvent::Flushed { db, count });
        }
    }
}

impl EndDetails {
    /// For a hold in a format that only locks have.
    fn of_lock(hold: EndedHold, note: Option<HoldNote>, is_by_holder: bool) -> Self {
        Self {
            hold,
            note,
            stored: Stored::Lock,
            source: OwnerSource::Lock,
            verdict: Verdict::Declared,
            is_by_holder,
            is_awaited_string: false,
        }
    }
}

fn stored_as(lock: Lock<'_>, is_listed: bool) -> Stored {
    let HeldLock { value, lease, .. } = lock.item;
    match (lock.format().map(|format| format.content), value) {
        (_, Value::String(_)) if !is_listed => Stored::UnlistedString,
        (_, Value::String(_)) if lease.origin() != StringOrigin::Plain => Stored::String,
        (Some(Content::OnlyLocks), Value::Hash(_)) => Stored::Lock,
        // A script has removed the last owner. A larger hash has grown since its hold began, so it was data.
        (None, _) if value.len() <= 1 => Stored::Lock,
        _ => Stored::Other,
    }
}
