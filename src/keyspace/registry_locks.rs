//! Notes which locks of Spring Integration's `RedisLockRegistry` become free.
//!
//! Other programs also use channels with such names, and must get no messages. So a key counts only if it has the
//! format of such a lock, and if a script has written it. Entries and images do not say who wrote a key: there the
//! format decides.

use super::db_handle::DbHandle;
use super::recorder::RecorderMode;
use crate::lock::channels::is_registry_lock;

/// Subscribers get no more messages for one command. A script can free locks in a loop.
const MESSAGES_MAX: usize = 1000;

impl DbHandle<'_> {
    /// Must be called when an item gets its first deadline.
    #[inline]
    pub(super) fn note_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        let item = &db.items[handle];
        let may_be_scripted = self.recorder.is_scripted || self.recorder.mode == RecorderMode::Applying;
        if may_be_scripted && is_registry_lock(item.key.as_bytes(), &item.value) {
            db.registry_locks.insert(handle);
        }
    }

    /// Must be called before an item is deleted.
    #[inline]
    pub(super) fn free_registry_lock(&mut self, handle: u32) {
        let db = &mut self.state.dbs[self.db];
        if db.registry_locks.is_empty() || !db.registry_locks.remove(&handle) {
            return;
        }
        let (key, value) = (db.items[handle].key.as_bytes(), &db.items[handle].value);
        if self.state.freed_locks.add(self.db, key, value, self.now)
            && self.recorder.mode == RecorderMode::Executing
            && self.recorder.freed_registry_locks.len() < MESSAGES_MAX
        {
            self.recorder.freed_registry_locks.push(key.into());
        }
    }
}
