//! Finishes each command, script or transaction that a client sent: appends its effects to the journal, puts its
//! messages into outboxes, and serves clients that were blocked on a changed key.

use crate::base::mistake::Mistake;
use crate::database::effect::Effect;
use crate::execution::engine::Engine;
use crate::storage::journal::{Position, Ticket};

impl Engine {
    /// Ends a command, script or transaction that a client sent, and serves the clients that its changes unblock.
    #[inline]
    pub(in crate::execution::engine) fn finish_command(&mut self) {
        self.finish_changes();
        if self.local.waiters.any_signalled() {
            self.serve_blocked_clients();
        }
        self.discard_garbage();
    }

    /// Appends the effects of a command to the journal and puts its messages into outboxes. A command that is served
    /// from a queue of blocked clients ends here, too.
    pub(in crate::execution::engine) fn finish_changes(&mut self) {
        debug_assert!(self.dataset.recorder.is_recording() || !self.journal.records(), "the journal gets every entry");
        if self.dataset.state.locks.sessions().is_release_due() {
            self.release_ended_locks();
        }
        debug_assert!(
            self.dataset.recorder.output.locks.broken_holds_mut().is_empty(),
            "no entry leaves half a shared hold"
        );
        if self.local.waiters.locks().has_unwritten_places() {
            self.write_places();
        }
        if self.dataset.recorder.is_recording() {
            self.append_entry();
        }
        if self.dataset.recorder.has_lock_events() {
            self.report_lock_events(None);
        }
        if !self.dataset.recorder.output.locks.announcements_mut().is_empty() {
            self.send_announcements();
        }
        #[cfg(test)]
        self.assert_lock_invariants();
        self.local.clients.end_invalidations(self.dataset.recorder.ticket());
        self.deliver_messages(self.dataset.recorder.ticket());
    }

    /// Appends all effects since the last call as one entry.
    fn append_entry(&mut self) {
        let expiries = std::mem::take(&mut self.dataset.recorder.entry.expiries);
        // A request runs at the time up to which all waiting clients were served, so `now` can go back a little. The
        // time of entries must not.
        let now = self.dataset.now.max(self.dataset.newest_entry);
        let entry = self.dataset.recorder.take_entry(now);
        if self.local.observers.want_entries() {
            let transaction = entry.as_ref().is_some_and(|entry| {
                // Redis 7.0 sends deletions of keys that SWAPDB finds expired after SWAPDB, not in a transaction with
                // it.
                let swaps = entry.effects.borrowed().next().is_some_and(|(_, argv)| argv[0] == b"SWAPDB");
                let is_receipt = |db, words: &[&[u8]]| matches!(Effect::parse(db, words), Ok(Effect::Receipt { .. }));
                let changes = entry.effects.borrowed().filter(|(db, words)| !is_receipt(*db, words));
                changes.count() > expiries + usize::from(swaps)
            });
            self.notify(|observer, engine| observer.entry_appended(engine, entry.as_ref(), transaction));
        }
        if let Some(entry) = entry {
            let at = self.storage().append(&entry);
            self.has_just_appended = true;
            self.dataset.recorder.mark_written(at);
            self.dataset.recorder.reuse(entry);
        }
    }

    /// Puts the pending messages into the outboxes. They wait for the entry at `position`.
    #[inline]
    fn deliver_messages(&mut self, position: Position) {
        if self.local.clients.has_messages() {
            let ticket = self.pending_ticket(position);
            self.local.clients.deliver(ticket, self.dataset.now);
        }
    }

    /// Sends the changes since the last call to clients in BCAST mode. Returns the position on which they depend.
    pub(in crate::execution::engine) fn broadcast(&mut self) -> Position {
        let has_changes = self.local.clients.tracking().has_broadcasts();
        let position = self.local.clients.broadcast(&self.local.permissions.users);
        if has_changes {
            self.deliver_messages(position);
        }
        position
    }

    /// Applies `tracking-table-max-keys`.
    pub(in crate::execution::engine) fn limit_tracking_table(&mut self) {
        self.local.clients.limit_tracking_table(self.local.config.tracking_table_max_keys, &mut self.local.random);
        self.deliver_messages(self.dataset.recorder.ticket());
    }

    /// What output must wait for that depends on the entry at `position`; `None` if it can be sent at once.
    ///
    /// The leader of a cluster may have been replaced without knowing it. So output also waits until the other nodes
    /// have confirmed that this one still led after the last command. If that command has written the newest entry, the
    /// other nodes confirm this with the entry.
    pub(crate) fn pending_ticket(&self, position: Position) -> Option<Ticket> {
        if !self.dataset.recorder.is_recording() {
            return None;
        }
        let mut ticket = Ticket { position, read_index_id: 0 };
        let is_confirmed = || self.has_just_appended && position == self.journal.last();
        let mut must_confirm = self.dataset.term() > 0 && !is_confirmed();
        Mistake::ReadLocally.replace(&mut must_confirm, false);
        if must_confirm {
            ticket.read_index_id = self.journal.confirm_leadership();
            self.local.persistence.has_read_request.set(true);
        }
        (!ticket.is_covered_by(self.committed_ticket())).then_some(ticket)
    }

    /// The greatest ticket whose output can be sent.
    pub(crate) fn committed_ticket(&self) -> Ticket {
        let read_index_id = if self.dataset.term() > 0 { self.journal.confirmed() } else { 0 };
        Ticket { position: self.committed(), read_index_id }
    }
}
