//! The [`StringOrigin`] of strings: how commands set it, and how images restore it.
//!
//! A string keeps its origin until it is deleted, or until a plain SET stores another value. So each way to renew a
//! lock keeps it.
//!
//! A cache entry has a mark of its own, because it must also have been *created* by a plain write, which the journal
//! has as the effect PUT or MPUT. Any other write removes that mark. Snapshots and `dump.rdb` store it, and also which
//! long strings were changed in place.

use crate::base::limits::TOKEN_BYTES_MAX;
use crate::base::mistake::{Mistake, is_made};
use crate::data_types::value::Value;
use crate::database::keyspace::key::AccessTime;
use crate::database::keyspace::{Db, DbHandle, HoldEnd, State};
use crate::lock::{NAME_BYTES_MAX, StringOrigin, has_default_name, is_auxiliary_string};

/// `SCRIPTED key` follows the effect with which a script has created a string.
pub(crate) const SCRIPTED_EFFECT: &[u8] = b"SCRIPTED";
/// In a snapshot, `CACHED key` follows the pieces of a large string that eviction may take.
pub(crate) const CACHED_EFFECT: &[u8] = b"CACHED";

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
        let is_scripted = self.watched.as_ref().is_some_and(|watched| watched.is_scripted(handle));
        if is_scripted { StringOrigin::Script } else { self.items[handle].lease.origin() }
    }
}

impl State {
    /// Applies [`SCRIPTED_EFFECT`] or [`CACHED_EFFECT`]. Returns false for any other effect.
    pub(crate) fn apply_mark(&mut self, db: usize, argv: &[&[u8]]) -> bool {
        let [name @ (SCRIPTED_EFFECT | CACHED_EFFECT), key] = *argv else { return false };
        match self.dbs[db].find(self.hash(key), key) {
            Some(handle) if name == CACHED_EFFECT => self.dbs[db].items[handle].key.mark_cache_entry(),
            Some(handle) => self.dbs[db].watched_mut().mark_scripted(handle),
            None => {}
        }
        true
    }

    /// The origin of a key; [`StringOrigin::Unknown`] if it is missing.
    pub(crate) fn origin(&self, db: usize, key: &[u8]) -> StringOrigin {
        let handle = self.dbs[db].find(self.hash(key), key);
        handle.map_or(StringOrigin::Unknown, |handle| self.dbs[db].origin(handle))
    }
}

impl DbHandle<'_> {
    /// Marks an item that a command of the kind `by` has created. Returns the origin that its effect must name.
    #[inline(always)]
    pub(in crate::database::keyspace) fn mark_created(
        &mut self,
        handle: u32,
        key: &[u8],
        by: StringOrigin,
    ) -> StringOrigin {
        let origin = Self::next_origin(key, StringOrigin::Unknown, by, false);
        if origin != StringOrigin::Unknown {
            self.state.dbs[self.db].items[handle].lease.set_origin(origin);
        }

        match by {
            StringOrigin::Nx => self.watch_grant(handle),
            StringOrigin::Script => self.mark_scripted(handle, key),
            StringOrigin::Cache => self.state.dbs[self.db].items[handle].key.mark_cache_entry(),
            _ => {}
        }
        if by == StringOrigin::Cache { by } else { origin }
    }

    /// Like [`DbHandle::mark_created`], for an item that is about to get `value`. It loses its token.
    pub(in crate::database::keyspace) fn mark_replaced(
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

    /// A script has created a string. The mark is stored even while the watchdog is off, because it may be turned on
    /// before the lease ends.
    fn mark_scripted(&mut self, handle: u32, key: &[u8]) {
        if is_auxiliary_string(key) || key.len() > NAME_BYTES_MAX {
            return;
        }

        self.state.dbs[self.db].watched_mut().mark_scripted(handle);
        if !is_made(Mistake::ForgetScriptedOrigin) {
            self.recorder.log_after_command(self.db, &[SCRIPTED_EFFECT, key]);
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
                item.key.mark_cache_entry();
                if !has_default_name(key) {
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

    /// The origin of `key` after a command of the kind `by` has stored a value. It had the origin `old`, and `is_same`
    /// says whether it had that value.
    #[inline]
    fn next_origin(key: &[u8], old: StringOrigin, by: StringOrigin, is_same: bool) -> StringOrigin {
        match by {
            StringOrigin::Nx => StringOrigin::Nx,
            StringOrigin::Plain | StringOrigin::Cache if !(old == StringOrigin::Nx && is_same) => {
                if has_default_name(key) { StringOrigin::Plain } else { StringOrigin::Unknown }
            }
            _ => old,
        }
    }

    /// Prepares an item for a new value: sets its origin, and ends its hold unless the value renews it. Returns
    /// whether the origin has changed.
    fn before_replacing(&mut self, handle: u32, value: &Value, by: StringOrigin, loses_deadline: bool) -> bool {
        let item = &self.state.dbs[self.db].items[handle];
        let old = item.lease.origin();
        let is_awaited = || self.state.dbs[self.db].marked.find_note(handle).is_some();
        let has_owner = item.lease.is_lock() || old == StringOrigin::Nx || item.lease.is_candidate() && is_awaited();
        let is_same = has_owner && item.value == *value;
        let is_scripted = self.state.dbs[self.db].origin(handle) == StringOrigin::Script;
        // As for `SET .. NX`, a plain SET of the same value is a renewal.
        let by = if is_scripted && item.value == *value { StringOrigin::Unknown } else { by };
        let loses_mark = is_scripted && (by == StringOrigin::Plain || !matches!(value, Value::String(_)));

        let new = match value {
            Value::String(_) => Self::next_origin(item.key.as_bytes(), old, by, is_same),
            _ => StringOrigin::Unknown,
        };
        if loses_mark || old == StringOrigin::Nx && new != old {
            self.unwatch(handle);
        }
        if new != old || has_owner && !is_same || loses_deadline && new != StringOrigin::Nx {
            self.end_hold(handle, HoldEnd::Released);
            self.state.dbs[self.db].items[handle].lease.set_origin(new);
        }
        new != old || loses_mark
    }
}
