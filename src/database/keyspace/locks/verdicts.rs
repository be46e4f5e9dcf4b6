//! The [`Verdict`] on a stored key, for the view, the reserve, eviction and outages. They differ in what they may
//! take from the use of a name: the view takes all, eviction only a proof, an outage only a renewal, and the reserve
//! nothing, because it decides a reply.

use crate::base::limits::TOKEN_BYTES_MAX;
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::database::keyspace::State;
use crate::lock::format::Keys;
use crate::lock::recognition::judge::{AfterOutage, Declarations, Past, is_lock, judge_for_outage};
use crate::lock::recognition::learned::{KnownLocks, is_compared_by_waiters};
use crate::lock::{LockNames, Verdict, belongs_to_lock};

/// The view.
impl State {
    /// Whether an item whose hold has begun counts as a lock now, whatever its bit says.
    pub(super) fn is_listed(&self, db: usize, handle: u32, known: &KnownLocks, now: Millis) -> bool {
        let lock = self.lock_at(db, handle, now);
        let is_judged_lock = is_lock(lock, &known.names) || known.judge_use(lock.item).is_listed();
        (is_judged_lock || self.dbs[db].was_extended(handle)) && !known.names.excludes(lock.item.key)
    }

    /// For a key that the view shows. Of a free lock, only the name counts.
    pub(crate) fn judge_shown(&self, db: usize, key: &[u8], known: &KnownLocks, now: Millis) -> Verdict {
        let note = self.note(db, key);
        let lock = self.read_lock(db, key, now).filter(|lock| lock.item.lease.is_lock() || note.is_some());
        lock.map_or_else(|| known.judge_name(key), |lock| known.judge_shown(lock, note))
    }

    /// Whether only refusals suggest that `key` is a lock. A rate limiter or a duplicate filter causes them, too.
    pub(crate) fn is_unconfirmed_lock(&self, db: usize, key: &[u8], known: &KnownLocks, now: Millis) -> bool {
        self.handle_of(db, key).is_some_and(|handle| {
            let item = self.dbs[db].as_lock(db, handle);
            let is_confirmed = || self.is_listed(db, handle, known, now) || is_compared_by_waiters(item);
            item.lease.is_candidate() && !item.lease.is_lock() && !is_confirmed()
        })
    }
}

/// Outages.
impl State {
    /// `None` if the key is missing or has no deadline.
    pub(crate) fn after_outage(&self, db: usize, key: &[u8], known: &KnownLocks, now: Millis) -> Option<AfterOutage> {
        let handle = self.handle_of(db, key).filter(|handle| self.dbs[db].items[*handle].has_deadline())?;
        Some(self.item_after_outage(db, handle, known, now))
    }

    pub(super) fn item_after_outage(&self, db: usize, handle: u32, known: &KnownLocks, now: Millis) -> AfterOutage {
        let past =
            Past { origin: self.dbs[db].origin(handle), is_renewed: self.dbs[db].locks.renewed.contains(handle) };
        let is_name_renewed = |key: &[u8]| known.learned.is_renewed(key);
        judge_for_outage(self.lock_at(db, handle, now), past, self.declarations(&known.names), is_name_renewed)
    }
}

/// The reserve and eviction.
impl State {
    pub(crate) fn declarations<'a>(&'a self, names: &'a LockNames) -> Declarations<'a> {
        Declarations { names, watchdog: &self.locks.watchdog }
    }

    /// The reserve is for keys that were taken. It gives a token the benefit of the doubt, as it did to its write.
    pub(crate) fn judge_for_reserve(&self, db: usize, key: &[u8], names: &LockNames, now: Millis) -> Verdict {
        let Some(lock) = self.read_lock(db, key, now).filter(|lock| lock.item.was_taken()) else {
            return Verdict::Data;
        };
        let is_token = matches!(lock.item.value, Value::String(owner) if owner.len() <= TOKEN_BYTES_MAX)
            && self.origin(db, key).is_acquisition();
        self.declarations(names).judge(lock).max(if is_token { Verdict::Possible } else { Verdict::Data })
    }

    /// Whether eviction must leave an item, because it may be a lock or belong to one.
    pub(in crate::database::keyspace) fn is_kept(
        &self,
        db: usize,
        handle: u32,
        known: &KnownLocks,
        now: Millis,
    ) -> bool {
        let (database, lock) = (&self.dbs[db], self.lock_at(db, handle, now));
        database.locks.tokens.get(handle).is_some()
            || database.locks.announced_locks.contains(handle)
            || belongs_to_lock(lock.item.key)
            || self.declarations(&known.names).judge(lock).is_kept()
            || known.judge_use(lock.item).is_certain()
    }
}
