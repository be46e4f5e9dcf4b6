//! Follows each item from the beginning of its hold to its deletion: any command may take or end a lock.
//!
//! A hold begins with the first deadline of an item, or when `SET .. NX` creates it. It ends when the item is deleted,
//! gets another owner, or loses a deadline without which it cannot be a lock.
//!
//! So each key with a TTL has a hold, also a cache entry. The view follows only three kinds of items:
//!
//! - A *lock*, which LOCKS lists: its format, its name or the use of its name says so.
//! - A *candidate*: a string that `SET .. NX` or a script has created. It becomes a lock if clients release the keys of
//!   its name ([`usage`](crate::lock::usage)), and it is *promoted* to one for as long as clients wait for it.
//! - A *hold key*, which stores the lease of one reader of a shared lock ([`shared`](crate::lock::shared)).
//!
//! Followers run this code too, but have no observation. They only keep the marks of each item and the counts of each
//! database, and a new leader checks the marks again.

use super::clients::Renewer;
use crate::base::limits::{EVENTS_PER_COMMAND_MAX, LONG_HOLD_MS_MIN, STRING_LOCK_OWNER_BYTES_MAX};
use crate::base::time::Deadline;
use crate::data_types::value::{IntBuffer, Value};
use crate::database::keyspace::db::{Db, Item, LONG_KEY_BYTES};
use crate::database::keyspace::{DbHandle, HoldEnd, LeaseInfo, RecorderMode};
use crate::lock::libraries::registry::is_registry_lock;
use crate::lock::overlap::KeyClass;
use crate::lock::shared::{Reader, as_shared, is_hold_key};
use crate::lock::usage::{Evidence, Use};
use crate::lock::view::activity::{EndDetails, Stored};
use crate::lock::view::history::{EndedHold, HoldNote};
use crate::lock::view::lease_info::NEVER;
use crate::lock::view::observation::Observation;
use crate::lock::view::shown::{OwnerSource, ShownHolders, ShownKind, is_shown};
use crate::lock::{self, HoldId, LockKind, LockNames, Origin};

impl Item {
    /// Whether format, name and origin make the item a lock. Its hold must have begun.
    fn looks_like_lock(&self, names: &LockNames) -> bool {
        is_shown(self.key.as_bytes(), &self.value, self.lease.origin(), names)
    }

    /// Whether the item looks like a lock, or clients use its name as one.
    pub(super) fn is_known_lock(&self, names: &LockNames, observation: Option<&Observation>) -> bool {
        self.looks_like_lock(names)
            || self.is_judged_by_use(names) && observation.is_some_and(|it| it.usage_of(self.key.as_bytes()).is_lock())
    }

    /// Whether the item is a candidate that could be a lock, so that the use of its name decides.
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
        let before = usize::from(lease.is_lock());
        let after = usize::from(is_lock);

        // A string of `SET .. NX` is always in exactly one of the two counts.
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

        // Only the first deadline gets here. After SETNX, it comes later than the beginning of the hold.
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

    /// Stamps the item with the time and the client, decides whether it is a lock, and reports the grant.
    #[inline(always)]
    fn begin_hold(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let recorder = &mut *self.recorder;
        let db = &mut self.state.dbs[self.db];
        let item = &mut db.items[handle];

        // A script needs no NX, because it can test the key first. So a string that it stores together with a deadline
        // is a candidate too. A separate PEXPIRE (`Renewer::Anyone`) does not count: rate limiters send it after INCR.
        if recorder.is_scripted
            && recorder.mode == RecorderMode::Executing
            && matches!(by, Renewer::Holder)
            && item.lease.origin() == Origin::Unknown
            && item.is_small_string()
            && !lock::is_auxiliary_string(item.key.as_bytes())
        {
            item.lease.mark_scripted();
        }

        // Format and name come first, so that most locks need no lookup of their usage.
        let key = item.key.as_bytes();
        let names = &recorder.locks.names;
        let mut is_lock = item.looks_like_lock(names);
        let mut is_guess = false;
        if !is_lock
            && item.is_judged_by_use(names)
            && let Some(observation) = &mut recorder.observation
        {
            let usage = observation.used(key, Use::Take);
            is_lock = usage.is_lock();
            is_guess = !usage.is_certain();
        }
        item.lease.begin(recorder.author, self.now, deadline, is_lock);

        if is_lock {
            db.lock_count += 1;
            if recorder.lock_records.is_revoking {
                // The placeholder of LOCKREVOKE keeps the lock closed, but no client has got it.
                return;
            }
            if let Some(observation) = &mut recorder.observation {
                observation.granted(key, is_guess, self.now);
            }
            recorder.locks.count_taken(self.db, key);
        } else {
            db.unlisted_nx_count += usize::from(item.lease.origin() == Origin::Nx);
            if !item.lease.is_candidate() && !is_hold_key(key) && !is_registry_lock(key, &item.value) {
                // Ordinary data with a TTL.
                return;
            }
            if recorder.locks.reports_taken {
                // Its owner may have waited for it.
                recorder.locks.report_taken(self.db, key);
            }
        }

        // When the script ends, the server learns from this that it is one that takes a lock.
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

    /// Counts a use of a candidate. The usage of a name that `*lock*` matches would decide nothing.
    #[inline(always)]
    fn count_use(&mut self, handle: u32, what: Use) {
        let item = &self.state.dbs[self.db].items[handle];
        let names = &self.recorder.locks.names;
        if self.is_given_back(item.lease) && !names.matches_default(item.key.as_bytes()) && item.is_judged_by_use(names)
        {
            self.learn_use(handle, what);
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

        // Each node does this part. The note must go, because the next item may get the same handle.
        let lease = item.lease.end();
        if lease.is_lock() {
            db.lock_count -= 1;
        } else {
            db.unlisted_nx_count -= usize::from(lease.origin() == Origin::Nx);
        }
        let note = db.contention.remove(handle);

        if self.recorder.observation.is_none() || self.recorder.locks.names.excludes(item.key.as_bytes()) {
            return;
        }

        // The holder of an expired lease may still be working, which its return would prove. But a value that several
        // callers use cannot say who has returned.
        let is_lock = lease.is_lock() || is_hold_key(item.key.as_bytes());
        if end == HoldEnd::Expired && (is_lock || lease.is_candidate()) && !note.is_some_and(|it| it.has_common_value) {
            let is_known = is_lock && !note.is_some_and(|note| note.is_promoted);
            self.note_loss(handle, lease, if is_known { KeyClass::Lock } else { KeyClass::Candidate });
        }

        // A candidate that a client has deleted may have been a lock, whatever its name.
        if is_lock || note.is_some() || end == HoldEnd::Released && self.is_given_back(lease) {
            self.record_end(handle, lease, end, note);
        }
    }

    /// Counts the end of a hold. A fast one that its holder has released goes straight into the history.
    fn record_end(&mut self, handle: u32, lease: LeaseInfo, end: HoldEnd, note: Option<HoldNote>) {
        let item = &self.state.dbs[self.db].items[handle];
        let recorder = &mut *self.recorder;
        let held_ms = lease.age_ms(self.now);
        if lease.is_lock() {
            recorder.locks.count_end(&item.value, held_ms, end);
        } else if note.is_none() && item.value.len() > STRING_LOCK_OWNER_BYTES_MAX && !is_hold_key(item.key.as_bytes())
        {
            // The value is too long for an owner and nobody has waited, so this was a cache entry.
            return;
        }

        let Some(observation) = &mut recorder.observation else { return };
        let ended_by = recorder.author;
        let order = observation.next_order();
        let hold = EndedHold { order, db: self.db, ended: self.now, held_ms, client: lease.client(), ended_by };

        // Redisson may release on any connection of its pool, but only the owner counts its holds down to zero.
        let sole = lock::sole_owner(&item.value);
        let is_by_holder = lease.is_client(ended_by) || sole.is_some_and(|(_, has_let_go)| has_let_go);

        // The usual release needs no event, and so no copy of the key on the heap.
        if end == HoldEnd::Released
            && is_by_holder
            && note.is_none()
            && held_ms < LONG_HOLD_MS_MIN.min(recorder.locks.slow_ms)
            && (lease.is_lock() || lease.is_candidate())
            && let Some((owner, _)) = sole
        {
            let mut buffer = IntBuffer::new();
            let key = item.key.as_bytes();
            let owner = owner.bytes(&mut buffer);
            if !lease.is_lock() {
                // `begin_hold` has not counted the grant of a candidate.
                observation.granted(key, true, self.now);
            }
            return observation.released_fast(key, owner, hold);
        }

        self.report_end(handle, lease, end, hold, note, is_by_holder);
    }

    /// Passes the end of a hold on to the view, which knows the clients.
    #[cold]
    fn report_end(
        &mut self,
        handle: u32,
        lease: LeaseInfo,
        end: HoldEnd,
        hold: EndedHold,
        note: Option<HoldNote>,
        is_by_holder: bool,
    ) {
        let item = &self.state.dbs[self.db].items[handle];
        let key = item.key.as_bytes();

        let is_promoted = note.is_some_and(|note| note.is_promoted);
        let mut source = OwnerSource::Lock;
        let mut evidence = Evidence::Declared;

        // A hold key is reported as the hold of its reader on the shared lock.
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
            evidence = item.evidence(is_promoted, self.recorder);
            source = found.as_ref().map_or(OwnerSource::Lock, |found| found.source);
            (key, found.map_or(Vec::new(), |found| found.first_owner().to_vec()), stored)
        };

        // The grant of a candidate was not counted. If it expires, it was probably a throttle, and counts nowhere.
        let was_unknown = stored == Stored::UnlistedString || is_promoted;
        // Each holder of a shared lock has a hold of its own.
        let is_hold = !matches!(stored, Stored::ReadLock | Stored::SharedLock) && !lock::is_revoked(&owner);
        if is_hold && !(was_unknown && end == HoldEnd::Expired) {
            let observation = self.recorder.observed_mut();
            if was_unknown {
                observation.granted(key, !evidence.is_certain(), self.now);
            }
            observation.ended(key, &owner, &hold, end == HoldEnd::Expired);
        }

        let event_index = self.recorder.locks.events.len();
        if self.recorder.locks.report_end(key, owner, &hold, end) {
            let details = EndDetails { hold, note, stored, source, evidence, is_by_holder };
            self.recorder.observed_mut().describe_end(event_index, details);
        }
    }

    /// Removes an item, and ends all that depends on it.
    #[inline]
    pub(in crate::database::keyspace) fn remove_item(&mut self, hash: u64, handle: u32, end: HoldEnd) -> Item {
        // A snapshot that is being written must still get the item.
        self.capture_before_change(handle);

        // In this order, because the end of the hold erases the marks of a lock and of a scripted candidate.
        self.count_extension(handle, end);
        if end == HoldEnd::Released {
            self.count_use(handle, Use::Release);
        }
        self.end_hold(handle, end);

        // These refer to the item by its handle, which is free for another key after the removal.
        self.free_registry_lock(handle);
        self.break_shared_holds(handle);
        self.state.sessions.remove_hold(HoldId::new(self.db, handle));
        self.state.dbs[self.db].remove(hash, handle)
    }

    /// Remembers a lock of Spring Integration's `RedisLockRegistry`, whose waiters need a message when it ends. Only a
    /// script takes such a lock, but an entry does not say whether a script has made it.
    #[inline]
    fn note_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let item = &db.items[handle];
        let may_be_scripted = self.recorder.is_scripted || self.recorder.mode == RecorderMode::Applying;
        if may_be_scripted && is_registry_lock(item.key.as_bytes(), &item.value) {
            db.registry_locks.insert(handle);
        }
    }

    /// Notes the end of such a lock. Each node remembers it for later subscribers, and the leader announces it now.
    #[inline]
    fn free_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        if db.registry_locks.is_empty() || !db.registry_locks.remove(&handle) {
            return;
        }

        let key = db.items[handle].key.as_bytes();
        let value = &db.items[handle].value;
        if self.state.freed_locks.add(self.db, key, value, self.now)
            && self.recorder.mode == RecorderMode::Executing
            && self.recorder.lock_records.freed_registry_locks.len() < EVENTS_PER_COMMAND_MAX
        {
            self.recorder.lock_records.freed_registry_locks.push(key.into());
        }
    }
}
