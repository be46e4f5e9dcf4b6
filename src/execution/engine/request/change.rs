//! How commands and timers change data: [`Engine::change_data`] runs a piece of work for a [`Caller`], and handles its
//! effects.
//!
//! A piece of work is a command, an attempt of a blocked client, or something that the server does on its own, such as
//! an expiry. Several pieces can belong to one journal entry, as the commands of a script do. `finish.rs` ends that
//! entry.
//!
//! Two kinds of changes do not pass through here, because no client must learn of them: entries that are applied, and
//! the corrections of deadlines in `persistence/` and `dataset/`, after a start or a step of the wall clock.

use crate::database::command::lock::repair_holds;
use crate::database::keyspace::{Caller, DbHandle, ExpiredKeys};
use crate::execution::engine::Engine;
use crate::protocol::request::ClientId;

impl Engine {
    /// Runs `work` for `caller`. When it returns, the next command sees all consequences of the changes, even in the
    /// same script or transaction.
    #[inline(always)]
    pub(in crate::execution::engine) fn change_data<T>(
        &mut self,
        caller: Caller,
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = self.dataset.recorder.enter(caller, self.local.has_listeners());
        if caller.replaces_databases {
            self.dataset.recorder.listened_keys = self.local.listened_keys(&self.dataset.state);
        }

        let result = work(self);

        if caller.replaces_databases {
            self.dataset.recorder.listened_keys = Vec::new();
        }
        if self.dataset.recorder.output.is_due() {
            self.handle_output();
        }
        self.dataset.recorder.leave(outer);
        result
    }

    /// [`Engine::change_data`] for work that needs only the keys of one database.
    pub(crate) fn change_keys<T>(&mut self, caller: Caller, db: usize, work: impl FnOnce(DbHandle<'_>) -> T) -> T {
        self.change_data(caller, |engine| work(engine.dataset.db_handle(db)))
    }

    /// Handles what the recorder has collected for the work that ends.
    #[inline(never)]
    fn handle_output(&mut self) {
        let caller = *self.dataset.recorder.caller();

        if let Some(bytes) = self.dataset.recorder.output.refused_bytes.take() {
            // If a compaction makes space for this command, the journal now asks for one.
            let _ = self.journal.check_growth(bytes);
        }
        // Not only at the end of a script or transaction, which can replace a large value again and again.
        self.discard_garbage();
        if std::mem::take(&mut self.dataset.recorder.output.flushed_all) {
            self.storage().databases_flushed();
        }

        // These steps change keys themselves, so they come before the notifications.
        self.dataset.state.renew_moved_tokens(&mut self.dataset.recorder, self.dataset.now);
        if !self.dataset.recorder.output.locks.broken_holds_mut().is_empty() {
            self.repair_shared_holds(caller);
        }

        // In Redis 7.0, the changes of a script have no author.
        self.notify_of_changes(Some(caller.client).filter(|client| *client != 0 && !caller.is_scripted));
    }

    /// Ends the shared holds of which `caller` has removed a part. That is a write, even after a command that reads.
    #[cold]
    fn repair_shared_holds(&mut self, caller: Caller) {
        let writer = Caller { expired_keys: ExpiredKeys::Delete, elapsed_ms: 0, ..caller };
        let outer = self.dataset.recorder.enter(writer, self.local.has_listeners());
        repair_holds(&mut self.dataset.db_handle(0));
        self.dataset.recorder.leave(outer);
    }

    /// Passes the changes to client-side caching, watched keys, blocked clients and keyspace events.
    /// [`Engine::finish_command`] sends the messages and serves the blocked clients.
    fn notify_of_changes(&mut self, author: Option<ClientId>) {
        let mut changes = std::mem::take(&mut self.dataset.recorder.output.changes);
        if !self.local.clients.tracking().is_empty() {
            self.local.clients.invalidate_changes(&changes, author);
        }
        for mut change in changes.drain(..) {
            if change.kind.changes_value() {
                self.local.clients.break_watches(&mut change);
                self.local.waiters.signal(change.db, &change.key);
                if !self.local.waiters.locks_mut().key_changed(change.db, &change.key)
                    && self.local.clients.pubsub().has_lock_channels()
                {
                    let (keys, channels) = (self.dataset.db_handle(change.db), self.local.clients.pubsub().awaited());
                    let exists = |key: &[u8]| keys.peek(key).is_some();
                    self.local.waiters.wakeups_mut().key_changed((change.db, &change.key), channels, exists);
                }
            }
            if let Some(event) = change.event {
                self.local.clients.publish_event(
                    self.local.config.notify_keyspace_events,
                    change.db,
                    &change.key,
                    event,
                );
            }
        }
        // The recorder reuses the buffer for the next command.
        self.dataset.recorder.output.changes = changes;
        self.dataset.recorder.output.miss_bytes = 0;
    }

    /// Frees large values on another thread.
    pub(in crate::execution::engine) fn discard_garbage(&mut self) {
        while let Some(garbage) = self.dataset.recorder.output.garbage.pop() {
            self.local.env.discard(garbage);
        }
    }
}
