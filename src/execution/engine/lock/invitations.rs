//! Connects the queued places of `LOCK .. QUEUE` to their channels: tells the queues who listens, and publishes their
//! messages.

use crate::base::limits::QUEUE_PLACES_MAX;
use crate::base::time::Millis;
use crate::database::command::{CommandError, CommandResult};
use crate::execution::engine::Engine;
use crate::execution::engine::clients::messages::Departure;
use crate::execution::engine::local::Local;
use crate::execution::engine::quota::LockChange;
use crate::execution::pubsub::Kind;
use crate::lock::native::queue::{Contact, Message};
use crate::lock::native::request::LockRequest;
use crate::protocol::request::{Argv, ClientId};

impl Engine {
    /// Gives the owner of a request a queued place for `ttl_ms`; `None` for no limit.
    ///
    /// # Errors
    /// The place would be new, and the queues or the memory are full.
    pub(super) fn enqueue(
        &mut self,
        client: ClientId,
        request: &LockRequest<'_>,
        channel: &[u8],
        ttl_ms: Option<i64>,
    ) -> CommandResult {
        if !self.local.waiters.locks().has_place(request.db, request.keys[0], request.owner) {
            if !self.local.waiters.locks().has_room() {
                let text = format!("ERR too many owners wait for locks: the queues have {QUEUE_PLACES_MAX} places");
                return Err(CommandError::Owned(text));
            }
            self.check_lock_change(LockChange::Enqueue, request)?;
        }
        let (local, now) = (&mut self.local, self.dataset.now);
        let contact = Contact { channel: channel.into(), until: ttl_ms.and_then(|ttl_ms| now.checked_add(ttl_ms)) };
        let has_subscriber = local.has_subscriber(channel);
        local.waiters.locks_mut().enqueue(client, request, contact, has_subscriber, now);
        local.timer.request_any(local.waiters.locks().next_timer());
        self.expect_long_wait();
        Ok(())
    }

    /// Continues the queued places of a handover whose subscribers have come to this server, too.
    pub(in crate::execution::engine) fn resume_queued_places(&mut self) {
        let channels = self.local.waiters.locks().channels().filter(|channel| self.local.has_subscriber(channel));
        for channel in channels.cloned().collect::<Vec<_>>() {
            self.local.waiters.locks_mut().subscribed(&channel);
            self.expect_long_wait();
        }
    }
}

impl Local {
    fn has_subscriber(&self, channel: &[u8]) -> bool {
        self.clients.pubsub().receiver_count(Kind::Channel, channel) > 0
    }

    /// A client is about to unsubscribe from these channels, or without any from all.
    pub(in crate::execution::engine) fn leave_queue_channels(
        &mut self,
        client: ClientId,
        channels: Argv<'_>,
        now: Millis,
    ) {
        let (pubsub, queues) = (self.clients.pubsub(), self.waiters.locks_mut());
        if queues.channels().next().is_none() {
            return;
        }
        let all = if channels.is_empty() { pubsub.names(Kind::Channel, client) } else { Vec::new() };
        for channel in channels.iter().copied().chain(all.iter().map(|name| &**name)) {
            if pubsub.receivers(Kind::Channel, channel).map(|session| session.id).eq([client]) {
                queues.unsubscribed(channel, now);
            }
        }
        // No command may follow that would serve the next owners.
        self.timer.request_any(queues.has_changes().then_some(now));
    }

    /// Publishes the messages of the queues, and sets the timer for the turns that have begun.
    pub(in crate::execution::engine) fn publish_invitations(&mut self) {
        for Message { channel, owner } in self.waiters.locks_mut().take_messages() {
            self.clients.publish_without_patterns(
                Kind::Channel,
                Departure::AfterCommit,
                &channel,
                owner.as_deref().unwrap_or_default(),
            );
            self.timer.request_any(self.waiters.locks().next_timer());
        }
    }
}
