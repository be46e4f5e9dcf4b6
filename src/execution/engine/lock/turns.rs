//! Carries out the [turns](crate::lock::libraries::contention) on a hot lock of Redisson: sends the message of a
//! release to the chosen subscriber, and delays the attempts of newcomers.
//!
//! A delayed request waits like one during CLIENT PAUSE. It has not run, so it has no receipt, and it is dropped with
//! its connection.

use crate::database::command::Group;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::{Context, Flow, RegisteredCommand};
use crate::execution::pubsub::Kind;
use crate::execution::session::{Client, SessionFlags};
use crate::lock::format::readers::admits_readers;
use crate::lock::libraries::contention::{Attempt, Audience, Holder, LockThread, Subscriber};
use crate::protocol::reply::Sink;
use crate::protocol::request::{Argv, ClientId};

impl Engine {
    /// Whether a request for this command needs [`Engine::call_in_turn`].
    #[inline(always)]
    pub(in crate::execution::engine) fn may_concern_turns(&self, row: &RegisteredCommand) -> bool {
        matches!(row.spec.group, Group::Scripting | Group::Hash)
            && (self.local.clients.pubsub().has_lock_channels() || self.local.waiters.locks().has_delayed_attempts())
    }

    /// Runs a request that a client has sent, unless it must wait for a turn.
    #[inline(never)]
    pub(in crate::execution::engine) fn call_in_turn(
        &mut self,
        client: &mut Client,
        row: &'static RegisteredCommand,
        argv: Argv<'_>,
        out: &mut dyn Sink,
    ) -> Flow {
        let may_be_attempt = row.spec.group == Group::Scripting && self.local.config.lock_turns;
        let attempt = may_be_attempt.then(|| Attempt::of(client.session.id, client.db, argv)).flatten();
        let attempt = attempt.map(|attempt| (attempt, self.holder_for(attempt)));

        // The next turn may have begun before the thread of a delayed request has run it again.
        if !client.has_waited_for_turn
            && (self.follows_delayed_attempt(client, argv) || attempt.is_some_and(|it| self.delay_attempt(it)))
        {
            client.has_waited_for_turn = true;
            self.local.pause.delay(client);
            return Flow::Paused;
        }

        let flow = self.call(client, row, argv, Context::Direct, out);
        if let Some((attempt, before)) = attempt {
            let (holders, now) = ([before, self.holder_for(attempt)], self.dataset.now);
            self.local.waiters.locks_mut().attempted(attempt, holders, self.local.clients.pubsub(), now);
        }
        if client.has_waited_for_turn {
            self.finish_turns();
        }
        flow
    }

    fn holder_for(&self, attempt: Attempt<'_>) -> Holder {
        attempt.holder(self.dataset.state.live_value(attempt.db, attempt.key, self.dataset.now))
    }

    fn follows_delayed_attempt(&mut self, client: &Client, argv: Argv<'_>) -> bool {
        let queues = self.local.waiters.locks_mut();
        queues.has_delayed_attempts()
            && LockThread::of(client.db, argv).is_some_and(|it| queues.delay_behind_attempt(it, client.session.id))
    }

    fn delay_attempt(&mut self, attempt: (Attempt<'_>, Holder)) -> bool {
        let occupied = SessionFlags::PAUSED | SessionFlags::BLOCKED | SessionFlags::KILLED;
        let (sessions, pubsub) = (self.local.clients.sessions(), self.local.clients.pubsub());
        let is_idle = |client: ClientId| sessions.get(&client).is_some_and(|session| !session.has(occupied));

        let queues = self.local.waiters.locks_mut();
        let Some(is_first_reader) = queues.delay_attempt(attempt, pubsub, is_idle, self.dataset.now) else {
            return false;
        };
        if is_first_reader {
            self.local.timer.request_any(queues.next_timer());
            self.local.stats.lock_reader_delays += 1;
        }
        true
    }

    /// Begins a turn if this message of a client announces the release of a hot lock. Returns who gets a message.
    #[inline]
    pub(in crate::execution::engine) fn begin_turn_at_release(
        &mut self,
        kind: Kind,
        (db, channel, message): (usize, &[u8], &[u8]),
    ) -> Option<Audience> {
        let (pubsub, state, now) = (self.local.clients.pubsub(), &self.dataset.state, self.dataset.now);
        if !pubsub.has_lock_channels() || !self.local.config.lock_turns {
            return None;
        }

        let subscriptions = pubsub.subscriptions(kind, channel);
        let subscribers = subscriptions.map(|(id, to)| Subscriber { id, client: to.id, db: to.activity.activity().db });
        let is_free = |key: &[u8]| state.live_value(db, key, now).is_none();
        let queues = self.local.waiters.locks_mut();
        let audience = queues.released_by_outsider((db, channel, message), subscribers, is_free, now)?;

        self.local.timer.request_any(queues.next_timer());
        self.local.stats.lock_turns += 1;
        Some(audience)
    }

    /// A client has unsubscribed from `channel`, as Redisson does when the last caller of a process gives up.
    pub(in crate::execution::engine) fn end_turn_without_subscribers(&mut self, db: usize, channel: &[u8]) {
        if !self.local.clients.pubsub().has_receivers(channel) {
            self.local.waiters.locks_mut().outsiders_left(db, channel, self.dataset.now);
        }
    }

    /// Sends the messages that the ended turns have kept back, and lets their delayed requests run.
    pub(in crate::execution::engine) fn finish_turns(&mut self) {
        let ended = self.local.waiters.locks_mut().take_ended_turns();
        self.local.stats.lock_turns_missed += ended.missed;
        self.local.stats.lock_reader_delays_failed += ended.failed_reader_delays;

        for (db, key) in ended.unannounced {
            if self.dataset.state.live_value(db, &key, self.dataset.now).is_none_or(admits_readers) {
                self.wake_subscribers(db, &key);
                self.local.timer.request_any(self.local.waiters.locks().next_timer());
            }
        }
        self.local.pause.resume(&ended.resumed).iter().for_each(|session| self.wake(session));
    }

    /// Announces each free lock to all subscribers, because this server is about to stop running requests. Inside a
    /// command, the end of that command sends the messages.
    pub(in crate::execution::engine) fn end_turns(&mut self) {
        let has_ended = self.local.waiters.locks_mut().cancel_turns();
        if has_ended && self.local.clients.running() == 0 {
            self.finish_command();
        }
    }
}
