//! Finishes each command, script or transaction that a client sent: appends its effects to the journal, puts its
//! messages into outboxes, and serves clients that were blocked on a changed key.

use super::Engine;
use super::messages::{PendingMessage, PendingMessages};
use crate::config::Config;
use crate::event::EventClasses;
use crate::journal::Position;
use crate::keyspace::Event;
use crate::session::{SessionFlags, Verdict};

/// The message buffers are reused up to these capacities, and freed above them.
const REUSED_BYTES_MAX: usize = 16 * 1024;
const REUSED_RECEIVERS_MAX: usize = 16 * 1024;

impl Engine {
    /// Ends a command, script or transaction that a client sent, and serves the clients that its changes unblock.
    pub(crate) fn finish_command(&mut self) {
        self.finish_changes();
        if self.local.blocked_clients.any_signalled() {
            self.serve_blocked_clients();
        }
        if self.local.tracking.has_broadcasts() {
            self.local.broadcast_ticket = self.local.broadcast_ticket.max(self.replica.recorder.ticket());
        }
        self.discard_garbage();
    }

    /// Frees large values on another thread.
    pub(super) fn discard_garbage(&mut self) {
        while let Some(garbage) = self.replica.recorder.garbage.pop() {
            self.local.env.discard(garbage);
        }
    }

    /// Appends the effects of a command to the journal and puts its messages into outboxes. A command that is served
    /// from a queue of blocked clients ends here, too.
    pub(super) fn finish_changes(&mut self) {
        debug_assert!(self.replica.recorder.is_recording() || !self.journal.records(), "the journal gets every entry");
        if self.replica.state.sessions.is_release_due() {
            self.release_ended_locks();
        }
        if self.replica.recorder.is_recording() {
            self.append_entry();
        }
        if !self.replica.recorder.locks.events.is_empty() {
            self.report_lock_events(None);
        }
        if !self.replica.recorder.freed_registry_locks.is_empty() {
            let keys = std::mem::take(&mut self.replica.recorder.freed_registry_locks);
            keys.iter().for_each(|key| self.local.announce_registry_lock(key));
        }
        if !self.local.own_invalidations.is_empty() {
            self.send_own_invalidations();
        }
        if self.local.pending_messages.output_bytes > 0 {
            self.deliver_messages(self.replica.recorder.ticket());
        }
    }

    /// Appends all effects since the last call as one entry.
    fn append_entry(&mut self) {
        let expiries = std::mem::take(&mut self.replica.recorder.expiries);
        // A request runs at the time up to which all waiting clients were served, so `now` can go back a little. The
        // time of entries must not.
        let now = self.replica.now.max(self.replica.newest_entry);
        let entry = self.replica.recorder.take_entry(now);
        if self.local.observers.want_entries() {
            let transaction = entry.as_ref().is_some_and(|entry| {
                // Redis 7.0 sends deletions of keys that SWAPDB finds expired after SWAPDB, not in a transaction with
                // it.
                let swaps = entry.effects.borrowed().next().is_some_and(|(_, argv)| argv[0] == b"SWAPDB");
                entry.effects.len() > expiries + usize::from(swaps)
            });
            self.notify(|observer, engine| observer.entry_appended(engine, entry.as_ref(), transaction));
        }
        if let Some(entry) = entry {
            let unlogged_bytes = std::mem::take(&mut self.replica.recorder.unlogged_bytes);
            self.journal.count_unlogged(unlogged_bytes);
            let at = self.journal.append(&entry);
            self.replica.newest_entry = entry.at;
            self.local.backpressure.count_entry(at, entry.effects.as_bytes().len());
            self.count_for_compaction(entry.effects.as_bytes().len() + unlogged_bytes);
            self.local.appended = true;
            self.local.has_just_appended = true;
            self.replica.recorder.mark_written(at);
            self.replica.recorder.reuse(entry);
        }
    }

    /// Puts all pending messages into the outboxes, in order. They wait for `ticket`. Closes clients whose outbox
    /// exceeds its limit.
    pub(crate) fn deliver_messages(&mut self, ticket: Position) {
        let ticket = self.pending_ticket(ticket);
        let PendingMessages { mut bytes, mut to, overrun, .. } = std::mem::take(&mut self.local.pending_messages);
        self.local.stats.output_buffer_kills += overrun.len() as u64;
        self.local.ready.extend(overrun);
        for PendingMessage { to: session, text, after_reply } in to.drain(..) {
            let text = &bytes[text];
            let limit = session.message_limit(&self.local.config.client_output_buffer_limit);
            if let Some(own) = self.local.own_message_buffer(session.id, after_reply) {
                // One command can serve thousands of blocked clients, each of which causes messages.
                if (own.len() as u64) < limit.hard_bytes {
                    own.extend_from_slice(text);
                } else if !session.has(SessionFlags::KILLED) {
                    self.local.stats.output_buffer_kills += 1;
                    session.interrupt();
                }
                continue;
            }
            let mut outbox = session.outbox.lock();
            if session.has(SessionFlags::KILLED) {
                continue;
            }
            outbox.push(text, ticket);
            let mut scheduled = std::mem::replace(&mut outbox.flush_scheduled, true);
            if outbox.verdict(limit, self.replica.now) == Verdict::Overrun {
                self.local.stats.output_buffer_kills += 1;
                outbox.drop_all();
                session.interrupt();
                // The scheduled flush may wait for the journal, but the connection must close now.
                scheduled = false;
            }
            drop(outbox);
            if self.local.atomics.limits_clients() {
                session.account(&self.local.atomics.client_bytes);
            }
            if !scheduled {
                self.local.ready.push(session);
            }
        }
        if bytes.capacity() <= REUSED_BYTES_MAX && to.capacity() <= REUSED_RECEIVERS_MAX {
            bytes.clear();
            self.local.pending_messages = PendingMessages { bytes, to, ..PendingMessages::default() };
        }
    }

    /// Publishes a keyspace event to those of its two channels that `notify-keyspace-events` turns on.
    pub(crate) fn publish_event(&mut self, db: usize, key: &[u8], event: Event) {
        let classes = self.local.config.notify_keyspace_events;
        let channels = [
            (EventClasses::KEYSPACE, "__keyspace@", key, event.name.as_bytes()),
            (EventClasses::KEYEVENT, "__keyevent@", event.name.as_bytes(), key),
        ];
        for (class, prefix, name, message) in channels {
            if classes.contains(class) {
                let mut channel = std::mem::take(&mut self.local.event_channel);
                channel.clear();
                channel.extend_from_slice(prefix.as_bytes());
                channel.extend_from_slice(itoa::Buffer::new().format(db).as_bytes());
                channel.extend_from_slice(b"__:");
                channel.extend_from_slice(name);
                self.local.publish(&channel, message);
                self.local.event_channel = channel;
            }
        }
    }
}

/// The event classes that the server publishes; empty if keyspace and keyevent channels are both off.
pub(crate) fn published_events(config: &Config) -> EventClasses {
    let classes = config.notify_keyspace_events;
    let channels = EventClasses::KEYSPACE | EventClasses::KEYEVENT;
    if classes.intersects(channels) { classes - channels } else { EventClasses::empty() }
}
