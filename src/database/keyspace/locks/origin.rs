//! The [`StringOrigin`] of strings: how commands set it, and how images restore it.
//!
//! A string keeps its origin until it is deleted, or until a plain SET stores another value. So each way to renew a
//! lock keeps it.
//!
//! A cache entry has a flag of its own, because it must also have been *created* by a plain write, which the journal
//! has as an effect of its own. Any other write removes that flag. Snapshots and `dump.rdb` store it, and also which
//! long strings were changed in place.

use crate::base::limits::TOKEN_BYTES_MAX;
use crate::base::mistake::{Mistake, is_made};
use crate::data_types::value::Value;
use crate::database::effect::Effect;
use crate::database::keyspace::key::AccessTime;
use crate::database::keyspace::{Db, DbHandle, HoldEnd, State};
use crate::lock::recognition::judge::is_short_string;
use crate::lock::recognition::origin::Replacement;
use crate::lock::{NAME_BYTES_MAX, StringOrigin, is_auxiliary_string, mentions_lock};

impl Db {
    /// The origin for a snapshot, which also says whether eviction may take the key.
    pub(in crate::database::keyspace) fn stored_origin(&self, handle: u32) -> StringOrigin {
        let item = &self.items[handle];
        match (self.origin(handle), &item.value) {
            (StringOrigin::Unknown | StringOrigin::Plain, _) if item.key.is_cache_entry() => StringOrigin::Cache,
            (origin, _) if item.key.is_cache_entry() => origin,
            (_, Value::String(string)) if string.is_edited() && string.len() > TOKEN_BYTES_MAX => StringOrigin::Edited,
            (origin, _) => origin,
        }
    }

    pub(in crate::database::keyspace) fn origin(&self, handle: u32) -> StringOrigin {
        let is_scripted = self.locks.watched.as_ref().is_some_and(|watched| watched.is_scripted(handle));
        if is_scripted { StringOrigin::Script } else { self.items[handle].lease.origin() }
    }
}

impl State {
    /// Applies [`Effect::Scripted`]. As on the leader, a string that has got its deadline with its value is a
    /// candidate.
    pub(crate) fn set_scripted(&mut self, db: usize, key: &[u8]) {
        let Some(handle) = self.handle_of(db, key) else { return };
        self.dbs[db].watched_mut().set_scripted(handle);

        let item = &mut self.dbs[db].items[handle];
        if item.has_deadline() && item.lease.origin() == StringOrigin::Unknown && is_short_string(&item.value) {
            item.lease.set_scripted();
        }
    }

    /// Applies [`Effect::Cached`].
    pub(crate) fn set_cache_entry(&mut self, db: usize, key: &[u8]) {
        if let Some(handle) = self.handle_of(db, key) {
            self.dbs[db].items[handle].key.set_cache_entry();
        }
    }

    /// The origin of a key; [`StringOrigin::Unknown`] if it is missing.
    pub(crate) fn origin(&self, db: usize, key: &[u8]) -> StringOrigin {
        let handle = self.dbs[db].find(self.hash(key), key);
        handle.map_or(StringOrigin::Unknown, |handle| self.dbs[db].origin(handle))
    }
}

impl DbHandle<'_> {
    /// Sets the origin of an item that a command of the kind `by` has created. Returns the origin that its effect must
    /// name.
    #[inline(always)]
    pub(in crate::database::keyspace) fn set_origin_of_new(
        &mut self,
        handle: u32,
        key: &[u8],
        by: StringOrigin,
    ) -> StringOrigin {
        let origin = StringOrigin::Unknown.after_write(key, by, false);
        if origin != StringOrigin::Unknown {
            self.state.dbs[self.db].items[handle].lease.set_origin(origin);
        }

        match by {
            StringOrigin::Nx => self.watch_grant(handle),
            StringOrigin::Script => self.set_scripted(handle, key),
            StringOrigin::Cache => self.state.dbs[self.db].items[handle].key.set_cache_entry(),
            _ => {}
        }
        if by == StringOrigin::Cache { by } else { origin }
    }

    /// Like [`DbHandle::set_origin_of_new`], for an item that is about to get `value`. It loses its token.
    pub(in crate::database::keyspace) fn set_origin_of_replaced(
        &mut self,
        handle: u32,
        value: &Value,
        by: StringOrigin,
        loses_deadline: bool,
    ) -> StringOrigin {
        let is_cache_entry = by == StringOrigin::Cache && self.stays_cache_entry(handle, value);
        let by = if by == StringOrigin::Cache { StringOrigin::Plain } else { by };

        self.remove_item_token(handle);
        self.watch_replacement(handle, value);
        let has_new_origin = self.before_replacing(handle, value, by, loses_deadline);
        self.state.dbs[self.db].items[handle].key.set_written(AccessTime::at(self.now), is_cache_entry);

        match has_new_origin {
            _ if is_cache_entry => StringOrigin::Cache,
            true => by,
            false => StringOrigin::Unknown,
        }
    }

    /// A script has created a string. That is stored even while the watchdog is off, because it may be turned on
    /// before the lease ends.
    fn set_scripted(&mut self, handle: u32, key: &[u8]) {
        if is_auxiliary_string(key) || key.len() > NAME_BYTES_MAX {
            return;
        }

        self.state.dbs[self.db].watched_mut().set_scripted(handle);
        if !is_made(Mistake::ForgetScriptedOrigin) {
            self.recorder.add_effect_after_command(self.db, &Effect::Scripted(key));
        }
        self.watch_grant(handle);
    }

    /// Sets the origin of a string as an image states it. Does nothing for other keys.
    pub(crate) fn restore_origin(&mut self, key: &[u8], origin: StringOrigin) {
        if origin == StringOrigin::Unknown {
            return;
        }
        let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key) else { return };
        self.capture_before_change(handle);

        let item = &mut self.state.dbs[self.db].items[handle];
        let Value::String(string) = &mut item.value else { return };
        let origin = match origin {
            StringOrigin::Edited => {
                string.raw_mut();
                return;
            }
            StringOrigin::Cache => {
                item.key.set_cache_entry();
                if !mentions_lock(key) {
                    return;
                }
                StringOrigin::Plain
            }
            _ => origin,
        };
        self.end_hold(handle, HoldEnd::Released);
        self.state.dbs[self.db].items[handle].lease.set_origin(origin);
        self.begin_hold_without_new_deadline(handle);
    }

    /// Whether an existing item is a cache entry after a plain write of `value`. Some libraries renew a lock with such
    /// a write, so a short string must have been one before. In an entry, the leader has decided that already.
    #[inline]
    fn stays_cache_entry(&self, handle: u32, value: &Value) -> bool {
        self.state.dbs[self.db].items[handle].key.is_cache_entry()
            || self.recorder.is_applying()
            || value.len() > TOKEN_BYTES_MAX
    }

    /// Prepares an item for a new value: sets its origin, and ends its hold unless the value renews it. Returns
    /// whether the origin has changed.
    fn before_replacing(&mut self, handle: u32, value: &Value, by: StringOrigin, loses_deadline: bool) -> bool {
        let db = &self.state.dbs[self.db];
        let (item, old) = (&db.items[handle], db.items[handle].lease.origin());
        let is_awaited = || item.lease.is_candidate() && db.locks.unusual.find_note(handle).is_some();
        let has_owner = item.lease.is_lock() || old == StringOrigin::Nx || is_awaited();
        let is_scripted = db.origin(handle) == StringOrigin::Script;

        // The value of a cache entry may be long, and decides nothing.
        let may_renew = by == StringOrigin::Script && is_short_string(value);
        let is_same =
            (has_owner || is_scripted || may_renew || db.locks.renewed.contains(handle)) && item.value == *value;
        let is_string = matches!(value, Value::String(_));
        let replacement = Replacement { old, is_scripted, has_owner, by, is_string, is_same, loses_deadline };
        let outcome = replacement.outcome(item.key.as_bytes());

        if !is_same {
            self.state.dbs[self.db].locks.forget_value(handle);
        } else if may_renew && !outcome.ends_hold {
            self.note_renewal(handle);
        }
        if outcome.ends_watch {
            self.unwatch(handle);
        }
        if outcome.ends_hold {
            self.end_hold(handle, HoldEnd::Released);
            self.state.dbs[self.db].items[handle].lease.set_origin(outcome.origin);
        }
        outcome.origin != old || outcome.ends_watch
    }
}
