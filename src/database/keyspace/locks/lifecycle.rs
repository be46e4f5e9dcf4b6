//! Follows each item from the beginning of its hold to its deletion: any command may take or end a lock.
//!
//! A hold begins with the first deadline of an item, or when `SET .. NX` creates it. It ends when the item is deleted,
//! gets another owner, or loses a deadline without which it cannot be a lock.

use super::clients::Renewer;
use crate::base::limits::{EVENTS_PER_COMMAND_MAX, LONG_HOLD_MS_MIN, STRING_LOCK_OWNER_BYTES_MAX};
use crate::base::time::Deadline;
use crate::data_types::value::{IntBuffer, Value};
use crate::database::keyspace::db::{Db, Item, LONG_KEY_BYTES};
use crate::database::keyspace::{DbHandle, HoldEnd, LeaseInfo, RecorderMode};
use crate::lock::libraries::registry::is_registry_lock;
use crate::lock::overlap::KeyClass;
use crate::lock::shared::{Reader, as_shared, is_hold_key};
use crate::lock::usage::Use;
use crate::lock::view::activity::{EndDetails, Stored};
use crate::lock::view::history::{EndedHold, HoldNote};
use crate::lock::view::learned::LearnedNames;
use crate::lock::view::lease_info::NEVER;
use crate::lock::view::shown::{OwnerSource, ShownHolders, ShownKind, is_shown};
use crate::lock::{self, HoldId, LockKind, LockNames, Origin};

impl Item {
    /// Whether format, name and origin make the item a lock. Its hold must have begun.
    fn looks_like_lock(&self, names: &LockNames) -> bool {
        is_shown(self.key.as_bytes(), &self.value, self.lease.origin(), names)
    }

    /// Whether these, or the way in which clients use its name, make the item a lock.
    pub(super) fn is_known_lock(&self, names: &LockNames, learned: &LearnedNames) -> bool {
        self.looks_like_lock(names) || self.is_judged_by_use(names) && learned.is_lock(self.key.as_bytes())
    }

    #[inline]
    fn is_judged_by_use(&self, names: &LockNames) -> bool {
        self.lease.is_candidate() && self.is_small_string() && !names.excludes(self.key.as_bytes())
    }

    #[inline]
    fn is_small_string(&self) -> bool {
        matches!(&self.value, Value::String(owner) if owner.len() <= STRING_LOCK_OWNER_BYTES_MAX)
    }
}

impl Db {
    /// Changes whether an item whose hold has begun counts as a lock.
    pub(super) fn set_lock(&mut self, handle: u32, is_lock: bool) {
        let lease = &mut self.items[handle].lease;
        let (before, after) = (usize::from(lease.is_lock()), usize::from(is_lock));
        self.lock_count = self.lock_count + after - before;
        if lease.origin() == Origin::Nx {
            self.unlisted_nx_count = self.unlisted_nx_count + before - after;
        }
        lease.set_lock(is_lock);
    }
}

impl DbHandle<'_> {
    /// Notes that an item gets a deadline. Counts a new lock.
    pub(in crate::database::keyspace) fn update_lease(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let item = &mut self.state.dbs[self.db].items[handle];
        if item.lease.has_begun() {
            item.lease.renew(self.now, deadline);
            if !item.lease.is_client(self.recorder.author) {
                item.note_other_client(by, self.recorder);
            }
            if item.has_deadline() {
                return;
            }
        } else {
            self.begin_hold(handle, deadline, by);
        }
        self.state.had_long_expiring_key |= self.state.dbs[self.db].items[handle].key.as_bytes().len() > LONG_KEY_BYTES;
        self.note_registry_lock(handle);
    }

    /// Begins the hold of an item that has got a value, if it has kept a deadline or needs none.
    pub(in crate::database::keyspace) fn begin_hold_without_new_deadline(&mut self, handle: u32) {
        let db = &self.state.dbs[self.db];
        let lease = db.items[handle].lease;
        match db.deadline(handle) {
            _ if lease.has_begun() => {}
            Some(deadline) => self.update_lease(handle, deadline, Renewer::Holder),
            None if lease.origin() == Origin::Nx => self.begin_hold(handle, NEVER, Renewer::Holder),
            None => {}
        }
    }

    #[inline(always)]
    fn begin_hold(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let (db, recorder) = (&mut self.state.dbs[self.db], &mut *self.recorder);
        let (item, is_executing) = (&mut db.items[handle], recorder.mode == RecorderMode::Executing);
        if recorder.is_scripted
            && is_executing
            && matches!(by, Renewer::Holder)
            && item.lease.origin() == Origin::Unknown
            && item.is_small_string()
            && !lock::is_auxiliary_string(item.key.as_bytes())
        {
            item.lease.mark_scripted();
        }
        let (key, names) = (item.key.as_bytes(), &recorder.locks.names);
        let is_lock = item.looks_like_lock(names)
            || item.is_judged_by_use(names)
                && recorder.observation.as_mut().is_some_and(|it| it.names.count(key, Use::Take));
        item.lease.begin(recorder.author, self.now, deadline, is_lock);
        if is_lock {
            db.lock_count += 1;
            if recorder.lock_records.is_revoking {
                return;
            }
            if let Some(observation) = &mut recorder.observation {
                observation.granted(key, self.now);
            }
            recorder.locks.count_taken(self.db, key);
        } else {
            db.unlisted_nx_count += usize::from(item.lease.origin() == Origin::Nx);
            if !item.lease.is_candidate() && !is_hold_key(key) && !is_registry_lock(key, &item.value) {
                return;
            }
            if recorder.locks.reports_taken {
                // Its owner may have waited for it.
                recorder.locks.report_taken(self.db, key);
            }
        }
        if recorder.is_scripted && (is_lock || item.lease.is_candidate()) {
            recorder.lock_records.script.taken.get_or_insert((self.db, handle));
        }
        self.note_grant(handle);
    }

    /// Counts that a command has used the value of `key` in a way in which no lock is used.
    pub(crate) fn count_data_use(&mut self, key: &[u8]) {
        if let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key) {
            self.count_use(handle, Use::Data);
        }
    }

    #[inline(always)]
    fn count_use(&mut self, handle: u32, what: Use) {
        let (item, names) = (&self.state.dbs[self.db].items[handle], &self.recorder.locks.names);
        if self.is_given_back(item.lease)
            && !names.matches_default(item.key.as_bytes())
            && item.is_judged_by_use(names)
            && let Some(observation) = &mut self.recorder.observation
        {
            observation.names.count(item.key.as_bytes(), what);
        }
    }

    /// Whether a deletion by the running command is the release of a candidate. Scripts also fill caches, so only a
    /// script releases what a script has stored.
    #[inline]
    fn is_given_back(&self, lease: LeaseInfo) -> bool {
        lease.is_candidate() && (lease.origin() == Origin::Nx || self.recorder.is_scripted)
    }

    /// Ends the hold of an item, if it has one. The item keeps its origin.
    #[inline]
    pub(in crate::database::keyspace) fn end_hold(&mut self, handle: u32, end: HoldEnd) {
        let db = &mut self.state.dbs[self.db];
        let item = &mut db.items[handle];
        if !item.lease.has_begun() {
            return;
        }
        let lease = item.lease.end();
        if lease.is_lock() {
            db.lock_count -= 1;
        } else {
            db.unlisted_nx_count -= usize::from(lease.origin() == Origin::Nx);
        }
        let note = db.contention.remove(handle);
        let is_lock = lease.is_lock() || is_hold_key(item.key.as_bytes());
        if self.recorder.observation.is_none() || self.recorder.locks.names.excludes(item.key.as_bytes()) {
            return;
        }
        if end == HoldEnd::Expired && (is_lock || lease.is_candidate()) && !note.is_some_and(|it| it.has_common_value) {
            let is_known = is_lock && !note.is_some_and(|note| note.is_promoted);
            self.note_loss(handle, lease, if is_known { KeyClass::Lock } else { KeyClass::Candidate });
        }
        // A candidate that a client has deleted was probably a lock, whatever its name.
        if is_lock || note.is_some() || end == HoldEnd::Released && self.is_given_back(lease) {
            self.record_end(handle, lease, end, note);
        }
    }

    /// Counts the end of a hold. A fast one that its holder has released goes straight into the history.
    fn record_end(&mut self, handle: u32, lease: LeaseInfo, end: HoldEnd, note: Option<HoldNote>) {
        let (item, recorder) = (&self.state.dbs[self.db].items[handle], &mut *self.recorder);
        let held_ms = lease.age_ms(self.now);
        if lease.is_lock() {
            recorder.locks.count_end(&item.value, held_ms, end);
        } else if note.is_none() && item.value.len() > STRING_LOCK_OWNER_BYTES_MAX && !is_hold_key(item.key.as_bytes())
        {
            return;
        }
        let Some(observation) = &mut recorder.observation else { return };
        let (order, client, ended_by) = (observation.next_order(), lease.client(), recorder.author);
        let hold = EndedHold { order, db: self.db, ended: self.now, held_ms, client, ended_by };
        let sole = lock::sole_owner(&item.value);
        let is_by_holder = lease.is_client(ended_by) || sole.is_some_and(|(_, has_let_go)| has_let_go);
        if end == HoldEnd::Released
            && is_by_holder
            && note.is_none()
            && held_ms < LONG_HOLD_MS_MIN.min(recorder.locks.slow_ms)
            && (lease.is_lock() || lease.is_candidate())
            && let Some((owner, _)) = sole
        {
            let mut buffer = IntBuffer::new();
            let (key, owner) = (item.key.as_bytes(), owner.bytes(&mut buffer));
            if !lease.is_lock() {
                observation.granted(key, self.now);
            }
            observation.ended(key, owner, &hold, false);
            return observation.fast_holds.add(key, owner, hold, ());
        }
        let details = EndDetails { hold, note, stored: Stored::Hash, source: OwnerSource::Lock, is_by_holder };
        self.report_end(handle, lease, end, details);
    }

    /// Passes the end of a hold on to the view, which knows the clients.
    #[cold]
    fn report_end(&mut self, handle: u32, lease: LeaseInfo, end: HoldEnd, mut details: EndDetails) {
        let item = &self.state.dbs[self.db].items[handle];
        let key = item.key.as_bytes();
        let (key, owner, stored) = if is_hold_key(key) && !lease.is_lock() {
            let Some(Reader { key, owner, is_ours }) = self.state.reader(self.db, key) else { return };
            if self.recorder.locks.names.excludes(key) {
                return;
            }
            self.recorder.locks.expired += u64::from(is_ours && end == HoldEnd::Expired);
            (key, lock::shorten_owner(owner), if is_ours { Stored::SharedHold } else { Stored::ReadHold })
        } else {
            let found = ShownHolders::of(&item.value, lease.origin());
            let stored = match found.as_ref().map(|found| found.kind) {
                Some(ShownKind::Symfony | ShownKind::Named(_)) => Stored::Other,
                Some(ShownKind::Known(LockKind::String)) if !lease.is_lock() => Stored::UnlistedString,
                Some(ShownKind::Known(LockKind::String)) if lease.origin() == Origin::Plain => Stored::Other,
                Some(ShownKind::Known(LockKind::String)) => Stored::String,
                Some(ShownKind::Known(LockKind::Shared)) => Stored::SharedLock,
                _ if as_shared(&item.value).is_some() => Stored::ReadLock,
                // It has grown since its hold began, so it was data.
                None if item.value.len() > 1 => Stored::Other,
                _ => Stored::Hash,
            };
            details.source = found.as_ref().map_or(OwnerSource::Lock, |found| found.source);
            (key, found.map_or(Vec::new(), |found| found.first_owner().to_vec()), stored)
        };
        // The grant of such a string was not counted. Only its release shows that it was a lock.
        let was_unknown = stored == Stored::UnlistedString || details.note.is_some_and(|note| note.is_promoted);
        // Each holder of a shared lock has a hold of its own.
        let is_hold = !matches!(stored, Stored::ReadLock | Stored::SharedLock) && !lock::is_revoked(&owner);
        if is_hold && !(was_unknown && end == HoldEnd::Expired) {
            let observation = self.recorder.observed_mut();
            if was_unknown {
                observation.granted(key, self.now);
            }
            observation.ended(key, &owner, &details.hold, end == HoldEnd::Expired);
        }
        let event_index = self.recorder.locks.events.len();
        if self.recorder.locks.report_end(key, owner, &details.hold, end) {
            self.recorder.observed_mut().describe_end(event_index, EndDetails { stored, ..details });
        }
    }

    /// Removes an item, and ends all that depends on it.
    #[inline]
    pub(in crate::database::keyspace) fn remove_item(&mut self, hash: u64, handle: u32, end: HoldEnd) -> Item {
        self.capture_before_change(handle);
        if end == HoldEnd::Released {
            self.count_use(handle, Use::Release);
        }
        self.end_hold(handle, end);
        self.free_registry_lock(handle);
        self.break_shared_holds(handle);
        self.state.sessions.remove_hold(HoldId::new(self.db, handle));
        self.state.dbs[self.db].remove(hash, handle)
    }

    #[inline]
    fn note_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let item = &db.items[handle];
        let may_be_scripted = self.recorder.is_scripted || self.recorder.mode == RecorderMode::Applying;
        if may_be_scripted && is_registry_lock(item.key.as_bytes(), &item.value) {
            db.registry_locks.insert(handle);
        }
    }

    #[inline]
    fn free_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        if db.registry_locks.is_empty() || !db.registry_locks.remove(&handle) {
            return;
        }
        let (key, value) = (db.items[handle].key.as_bytes(), &db.items[handle].value);
        if self.state.freed_locks.add(self.db, key, value, self.now)
            && self.recorder.mode == RecorderMode::Executing
            && self.recorder.lock_records.freed_registry_locks.len() < EVENTS_PER_COMMAND_MAX
        {
            self.recorder.lock_records.freed_registry_locks.push(key.into());
        }
    }
}
