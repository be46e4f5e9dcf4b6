//! Carries out the [turns](crate::lock::libraries::contention) on a hot lock of Redisson: sends the message of a
//! release to the chosen subscriber, and delays the attempts of newcomers.
//!
//! A delayed attempt waits like a request during CLIENT PAUSE. It has not run, so it has no receipt, and it is dropped
//! with its connection.

use crate::execution::engine::Engine;
use crate::execution::engine::commands::{Context, Flow, RegisteredCommand};
use crate::execution::pubsub::Kind;
use crate::execution::session::{Client, SessionFlags};
use crate::lock::libraries::contention::{Attempt, Audience};
use crate::protocol::reply::Sink;
use crate::protocol::request::{Argv, ClientId};

impl Engine {
    /// Runs a script that a client has sent while others wait for locks on channels, unless it must wait for a turn.
    #[inline(never)]
    pub(in crate::execution::engine) fn call_in_turn(
        &mut self,
        client: &mut Client,
        row: &'static RegisteredCommand,
        argv: Argv<'_>,
        out: &mut dyn Sink,
    ) -> Flow {
        let attempt = Attempt::of(client.session.id, client.db, argv).filter(|_| self.local.config.lock_turns);
        let Some(attempt) = attempt else { return self.call(client, row, argv, Context::Direct, out) };

        // The next turn may have begun before the thread of a delayed attempt has run it again.
        if !client.has_waited_for_turn && self.must_wait_for_turn(attempt) {
            client.has_waited_for_turn = true;
            self.local.pause.delay(client);
            return Flow::Paused;
        }

        let was_free = self.replica.state.live_value(attempt.db, attempt.key, self.replica.now).is_none();
        let flow = self.call(client, row, argv, Context::Direct, out);

        let now = self.replica.now;
        if let Some(outcome) = attempt.outcome(was_free, self.replica.state.live_value(attempt.db, attempt.key, now)) {
            self.local.waiters.locks_mut().attempted(attempt, outcome, self.local.clients.pubsub(), now);
        }
        flow
    }

    fn must_wait_for_turn(&mut self, attempt: Attempt<'_>) -> bool {
        let occupied = SessionFlags::PAUSED | SessionFlags::BLOCKED | SessionFlags::KILLED;
        let sessions = self.local.clients.sessions();
        let is_idle = |client: ClientId| sessions.get(&client).is_some_and(|session| !session.has(occupied));
        self.local.waiters.locks_mut().delay(attempt, is_idle, self.replica.now)
    }

    /// Begins a turn if this message of a client announces the release of a hot lock. Returns who gets the message.
    #[inline]
    pub(in crate::execution::engine) fn begin_turn_at_release(
        &mut self,
        kind: Kind,
        (db, channel, message): (usize, &[u8], &[u8]),
    ) -> Option<Audience> {
        let (pubsub, state, now) = (self.local.clients.pubsub(), &self.replica.state, self.replica.now);
        if !pubsub.has_lock_channels() || !self.local.config.lock_turns {
            return None;
        }

        let subscriptions = pubsub.subscriptions(kind, channel).map(|(id, _)| id);
        let is_free = |key: &[u8]| state.live_value(db, key, now).is_none();
        let queues = self.local.waiters.locks_mut();
        let audience = queues.released_by_outsider((db, channel, message), subscriptions, is_free, now)?;

        self.local.timer.request_any(queues.next_timer());
        self.local.stats.lock_turns += 1;
        Some(audience)
    }

    /// Lets the attempts run whose turns have ended.
    pub(in crate::execution::engine) fn resume_delayed_attempts(&mut self) {
        let clients = self.local.waiters.locks_mut().take_resumed();
        self.local.pause.resume(&clients).iter().for_each(|session| self.wake(session));
    }

    /// Announces each free lock to all subscribers, because this server is about to stop running requests. Inside a
    /// command, the end of that command sends the messages.
    pub(in crate::execution::engine) fn end_turns(&mut self) {
        let has_ended = self.local.waiters.locks_mut().end_chosen_turns();
        if has_ended && self.local.clients.running() == 0 {
            self.finish_command();
        }
    }
}
