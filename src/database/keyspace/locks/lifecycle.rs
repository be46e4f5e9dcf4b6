//! Follows each item from the beginning of its hold to its deletion: any command may take or end a lock.
//!
//! A hold begins with the first deadline of an item, or when `SET .. NX` creates it. It ends when the item is deleted,
//! gets another owner, or loses a deadline without which it cannot be a lock.
//!
//! Any other key without a deadline is *adopted* if it is a lock by its name or format, as after an import. That
//! happens a little later, because most such keys get a deadline with the next command.
//!
//! This file keeps the lock flag of each item and the counts of each database, and reports each beginning and end.
//! Followers run it too, but report nothing, and a new leader checks the flags again.

use super::clients::Renewer;
use crate::base::time::{Deadline, Millis};
use crate::database::keyspace::db::{Db, Item, LONG_KEY_BYTES};
use crate::database::keyspace::{DbHandle, HeldLock, HoldEnd, LeaseInfo, State};
use crate::lock::format::Lock;
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::lease_info::NEVER;
use crate::lock::recognition::judge::{has_lock_format, is_lock, is_shown, may_be_scripted_lock};
use crate::lock::{HoldId, LockNames, StringOrigin, Verdict, mentions_lock};
use crate::protocol::request::ClientId;

/// A database judges its [`NewKey`]s when it has this many.
const NEW_KEYS_MAX: usize = 64;

/// An item that has got a value without a deadline. Its handle may be free or reused by now.
#[derive(Clone, Copy)]
pub(in crate::database::keyspace) struct NewKey {
    pub(super) handle: u32,
    pub(super) client: ClientId,
    pub(super) at: Millis,
}

impl State {
    /// Adopts the locks among the new keys of all databases. A report calls this before it reads the locks.
    pub(crate) fn judge_new_keys(&mut self, names: &LockNames) {
        (0..self.dbs.len()).for_each(|db| self.judge_new_keys_of(db, names));
    }

    #[inline(never)]
    fn judge_new_keys_of(&mut self, db: usize, names: &LockNames) {
        // The newest comes first, because it has the client of a reused handle.
        while let Some(new) = self.dbs[db].locks.new_keys.pop() {
            let Some(item) = self.dbs[db].items.get(new.handle).filter(|item| !item.has_deadline()) else { continue };

            // Each write of data comes here, so cheap tests come first. A plain SET has already looked at the name.
            let is_named = || match item.key.is_cache_entry() {
                true => item.lease.origin() == StringOrigin::Plain,
                false => mentions_lock(item.key.as_bytes()),
            };
            if !item.lease.is_lock() && (is_named() || names.has_own_patterns() || has_lock_format(&item.value)) {
                self.adopt_if_lock(db, new, names);
            }
        }
    }

    /// Makes an item without a deadline a lock if its name or its format says so.
    pub(super) fn adopt_if_lock(&mut self, db: usize, NewKey { handle, client, at }: NewKey, names: &LockNames) {
        if is_shown(self.lock_at(db, handle, at), names) {
            let lease = &mut self.dbs[db].items[handle].lease;
            if !lease.has_begun() {
                lease.begin(client, at, NEVER, false);
            }
            self.dbs[db].set_lock(handle, true);
        }
    }
}

impl Db {
    /// Changes whether an item whose hold has begun counts as a lock.
    pub(super) fn set_lock(&mut self, handle: u32, is_lock: bool) {
        let lease = &mut self.items[handle].lease;
        let before = usize::from(lease.is_lock());
        let after = usize::from(is_lock);

        // A string of `SET .. NX` is always in exactly one of the two counts.
        self.locks.lock_count = self.locks.lock_count + after - before;
        if lease.origin() == StringOrigin::Nx {
            self.locks.unlisted_nx_count = self.locks.unlisted_nx_count + before - after;
        }
        lease.set_lock(is_lock);
    }

    /// Erases what is known about a hold, and returns that; `None` if the item has no hold. The item keeps its origin.
    #[inline(always)]
    fn take_hold(&mut self, handle: u32) -> Option<(LeaseInfo, Option<HoldNote>)> {
        let stored = &mut self.items[handle].lease;
        let lease = stored.has_begun().then(|| stored.end())?;
        if lease.is_lock() {
            self.locks.lock_count -= 1;
        } else {
            self.locks.unlisted_nx_count -= usize::from(lease.origin() == StringOrigin::Nx);
        }

        Some((lease, self.locks.forget_hold(handle)))
    }
}

impl DbHandle<'_> {
    /// Notes that an item gets a deadline, which begins or renews its hold.
    pub(in crate::database::keyspace) fn update_lease(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let item = &mut self.state.dbs[self.db].items[handle];
        if item.lease.has_begun() && (item.has_deadline() || item.lease.origin() == StringOrigin::Nx) {
            item.lease.renew(self.now, deadline);
            if !item.lease.is_client(self.recorder.caller().client) {
                item.note_other_client(by, self.recorder);
            }
            if item.has_deadline() {
                if self.state.dbs[self.db].locks.reentrant.knows(handle) {
                    self.note_new_deadline(handle, deadline, by);
                } else if matches!(by, Renewer::Anyone) && self.recorder.caller().is_scripted {
                    self.note_renewal(handle);
                }
                self.note_if_shortened(handle, deadline, by);
                return;
            }
        } else {
            if item.lease.is_lock() {
                // It was adopted, but only now its grant is reported.
                self.state.dbs[self.db].set_lock(handle, false);
            } else if matches!(by, Renewer::Anyone) {
                self.note_grant(handle);
            }
            self.begin_hold(handle, deadline, by);
        }

        // Only the first deadline gets here. After SETNX, it comes later than the beginning of the hold.
        let db = &mut self.state.dbs[self.db];
        let Item { key, value, .. } = &db.items[handle];
        self.state.had_long_expiring_key |= key.as_bytes().len() > LONG_KEY_BYTES;
        if self.recorder.caller().is_scripted || self.recorder.is_applying() {
            db.locks.announced_locks.leased(handle, key.as_bytes(), value);
        }
    }

    /// Begins the hold of an item that has got a value, if it has kept a deadline or needs none.
    pub(in crate::database::keyspace) fn begin_hold_without_new_deadline(&mut self, handle: u32) {
        let db = &self.state.dbs[self.db];
        let lease = db.items[handle].lease;
        match db.deadline(handle) {
            Some(_) if lease.has_begun() => {}
            Some(deadline) => self.update_lease(handle, deadline, Renewer::Holder),
            None if lease.origin() != StringOrigin::Nx => self.note_new_key(handle),
            None if lease.has_begun() => {}
            None => self.begin_hold(handle, NEVER, Renewer::Holder),
        }
    }

    /// Remembers an item that has got a value without a deadline, for [`State::judge_new_keys`].
    #[inline(always)]
    pub(in crate::database::keyspace) fn note_new_key(&mut self, handle: u32) {
        if self.state.dbs[self.db].locks.new_keys.len() == NEW_KEYS_MAX {
            self.state.judge_new_keys_of(self.db, &self.recorder.locks.known.names);
        }
        self.state.dbs[self.db].locks.new_keys.push(NewKey {
            handle,
            client: self.recorder.caller().client,
            at: self.now,
        });
    }

    /// An item has lost its deadline. Its hold ends, unless it is a lock without one too.
    pub(in crate::database::keyspace) fn deadline_removed(&mut self, handle: u32) {
        self.state.dbs[self.db].locks.reentrant.remove(handle);

        let lock = self.state.lock_at(self.db, handle, self.now);
        if !lock.item.is_nx() && !is_shown(lock, &self.recorder.locks.known.names) {
            self.end_hold(handle, HoldEnd::Released);
        }
    }

    /// Stamps the item with the time and the client, asks whether it is a lock, and reports the grant.
    #[inline(always)]
    fn begin_hold(&mut self, handle: u32, deadline: Deadline, by: Renewer) {
        let (recorder, db) = (&mut *self.recorder, &mut self.state.dbs[self.db]);
        let is_by_script = if recorder.is_applying() {
            db.origin(handle) == StringOrigin::Script
        } else {
            recorder.caller().is_scripted
        };
        let Item { key, value, lease, .. } = &mut db.items[handle];

        // A script needs no NX, because it can test the key first. So a string that it stores together with a deadline
        // is a candidate too. A separate PEXPIRE (`Renewer::Anyone`) does not count: rate limiters send it after INCR.
        if is_by_script
            && matches!(by, Renewer::Holder)
            && lease.origin() == StringOrigin::Unknown
            && may_be_scripted_lock(key.as_bytes(), value)
        {
            lease.set_scripted();
        }

        // Format and name come first, so that most locks need no lookup of their usage.
        let names = &recorder.locks.known.names;
        let Item { key, value, lease, .. } = &self.state.dbs[self.db].items[handle];
        let item = HeldLock { db: self.db, key: key.as_bytes(), value, deadline, lease: *lease };
        let verdict = match recorder.is_applying() {
            _ if names.excludes(item.key) => Verdict::Data,
            _ if matches!(by, Renewer::Lock | Renewer::Placeholder) => Verdict::Declared,
            _ if is_lock(Lock { item, keys: self.state, now: self.now }, names) => Verdict::Declared,
            false => recorder.locks.known.judge_new_hold(item),
            true => Verdict::Data,
        };

        let db = &mut self.state.dbs[self.db];
        let lease = &mut db.items[handle].lease;
        lease.begin(recorder.caller().client, self.now, deadline, verdict.is_listed());
        if verdict.is_listed() {
            db.locks.lock_count += 1;
        } else {
            db.locks.unlisted_nx_count += usize::from(lease.origin() == StringOrigin::Nx);
        }

        if !matches!(by, Renewer::Placeholder)
            && let Some(mut events) = recorder.lock_events(self.state, self.db, self.now)
        {
            let Item { key, value, lease, .. } = &self.state.dbs[self.db].items[handle];
            let item = HeldLock { db: self.db, key: key.as_bytes(), value, deadline, lease: *lease };
            events.granted(item, HoldId::new(self.db, handle), verdict);
        }
    }

    /// Ends the hold of an item, if it has one, and reports that.
    #[inline]
    pub(in crate::database::keyspace) fn end_hold(&mut self, handle: u32, end: HoldEnd) {
        let Some((lease, note)) = self.state.dbs[self.db].take_hold(handle) else { return };
        if let Some(mut events) = self.recorder.lock_events(self.state, self.db, self.now) {
            let db = &self.state.dbs[self.db];
            let item = HeldLock { lease, ..db.as_lock(self.db, handle) };
            events.ended(item, end, note, || db.expiry_reason(handle, &self.state.locks.watchdog));
        }
    }

    /// Removes an item that a command deletes, and learns from that how its name is used.
    #[inline]
    pub(in crate::database::keyspace) fn remove_deleted_item(
        &mut self,
        hash: u64,
        handle: u32,
        has_compared: bool,
    ) -> Item {
        let db = &self.state.dbs[self.db];
        if db.items[handle].lease.is_candidate() && !self.recorder.is_applying() {
            self.recorder.locks.known.deleted(
                db.as_lock(self.db, handle),
                self.recorder.caller().is_scripted,
                has_compared,
            );
        }
        self.remove_item(hash, handle, HoldEnd::Released)
    }

    /// Removes an item whose hold ends in this way.
    #[inline]
    pub(in crate::database::keyspace) fn remove_item(&mut self, hash: u64, handle: u32, end: HoldEnd) -> Item {
        // A snapshot that is being written must still get the item.
        self.capture_before_change(handle);

        // In this order, because the end of the hold erases the lock flag.
        self.count_extension(handle, end);
        self.end_hold(handle, end);

        self.unlink_item(hash, handle)
    }

    /// Removes an item to make room. No client has done that, so it says nothing about how the key is used.
    pub(in crate::database::keyspace) fn remove_evicted_item(&mut self, hash: u64, handle: u32) -> Item {
        self.capture_before_change(handle);
        self.state.dbs[self.db].take_hold(handle);
        self.unlink_item(hash, handle)
    }

    /// Ends all that refers to an item by its handle, which is free for another key afterwards.
    #[inline(always)]
    fn unlink_item(&mut self, hash: u64, handle: u32) -> Item {
        // First, because this reads the token.
        self.break_shared_holds(handle);
        if self.state.dbs[self.db].locks.forget_item(handle) {
            self.announce_deletion(handle);
        }
        self.state.locks.sessions.remove_hold(HoldId::new(self.db, handle));
        self.state.dbs[self.db].remove(hash, handle)
    }

    /// Each node remembers such a lock for later subscribers, and the leader announces it now.
    #[inline(never)]
    fn announce_deletion(&mut self, handle: u32) {
        let Item { key, value, .. } = &self.state.dbs[self.db].items[handle];
        if self.state.locks.freed_locks.add(self.db, key.as_bytes(), value, self.now) && !self.recorder.is_applying() {
            self.recorder.output.locks.announcements.lock_freed(key.as_bytes());
        }
    }
}
