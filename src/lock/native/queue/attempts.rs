//! The attempts of the outsiders: delays those that would take the turn of another, and reports the results of all.
//!
//! A thread that is interrupted leaves its attempt behind, and may then ask on another connection whether it has got
//! the lock. The answer must not overtake a delayed attempt, so such a request waits until that attempt has run.

use super::Queues;
use crate::base::limits::{READER_DELAY_MS, TURN_MS};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::lock::libraries::channels::Subscriptions;
use crate::lock::libraries::contention::{Attempt, Holder, LockThread};
use crate::lock::libraries::turns::Stage;
use crate::protocol::request::ClientId;

/// An attempt that has not run after twice the longest delay was dropped with its connection.
const DROPPED_AFTER_MS: i64 = 2 * (READER_DELAY_MS + 2 * TURN_MS);

/// An attempt that was delayed, until it has run.
pub(super) struct DelayedAttempt {
    client: ClientId,
    since: Millis,
    /// The clients with later requests of the same thread about the same lock.
    followers: Vec<ClientId>,
}

impl Queues {
    /// Delays an attempt that finds this holder, if it must wait until [`Queues::take_ended_turns`] names its client.
    /// Returns whether it is the first reader that waits for the lock to empty, or `None` if it can run now. `is_idle`
    /// says whether a connection can send a request.
    pub(crate) fn delay_attempt(
        &mut self,
        (attempt, holder): (Attempt<'_>, Holder),
        subscriptions: &impl Subscriptions,
        is_idle: impl Fn(ClientId) -> bool,
        now: Millis,
    ) -> Option<bool> {
        let Attempt { db, key, client, .. } = attempt;
        let running = self.table.queue_mut(db, key).and_then(|queue| queue.turns.running.as_mut());
        let turn = match (&running, holder) {
            (_, Holder::Caller) => return None,
            (Some(turn), _) => (turn.stage, &turn.delayed[..]),
            (None, Holder::Readers) if self.contention.needs_emptying(attempt, subscriptions, now) => {
                (Stage::Emptying, &[][..])
            }
            (None, _) => return None,
        };
        if !self.contention.must_wait(attempt, turn, is_idle, now) {
            return None;
        }

        let is_first_reader = running.is_none();
        match running {
            Some(turn) => turn.delayed.push(client),
            None => self.begin_turn((db, key), Stage::Emptying, vec![client], now),
        }
        let delayed = DelayedAttempt { client, since: now, followers: Vec::new() };
        self.delayed_attempts.entry(attempt.thread()).or_insert(delayed);
        Some(is_first_reader)
    }

    /// Returns whether a request of this thread must wait for its earlier attempt, and so until
    /// [`Queues::take_ended_turns`] names its client.
    pub(crate) fn delay_behind_attempt(&mut self, thread: LockThread, client: ClientId) -> bool {
        // An agent repeats a delayed attempt when it moves the connection.
        let earlier = self.delayed_attempts.get_mut(&thread).filter(|earlier| earlier.client != client);
        earlier.map(|earlier| earlier.followers.push(client)).is_some()
    }

    #[inline]
    pub(crate) fn has_delayed_attempts(&self) -> bool {
        !self.delayed_attempts.is_empty()
    }

    /// An attempt has run, and its lock has not been served yet. It had these holders before and after.
    pub(crate) fn attempted(
        &mut self,
        attempt: Attempt<'_>,
        [before, after]: [Holder; 2],
        subscriptions: &impl Subscriptions,
        now: Millis,
    ) {
        let thread = attempt.thread();
        if self.delayed_attempts.get(&thread).is_some_and(|delayed| delayed.client == attempt.client) {
            self.ended_turns
                .resumed
                .extend(self.delayed_attempts.remove(&thread).into_iter().flat_map(|it| it.followers));
        }

        match (before, after) {
            (Holder::Caller, _) | (_, Holder::Nobody) => {}
            (_, Holder::Caller) => {
                let chosen = self.stage(attempt.db, attempt.key).and_then(Stage::chosen);
                self.contention.taken(attempt, before, chosen, now);
            }
            (_, Holder::Readers | Holder::Other) => self.contention.refused(attempt, subscriptions, now),
        }
    }

    /// Forgets the outsiders that have given up. [`Queues::take_ended_turns`] may then name clients.
    pub(crate) fn forget_outsiders(&mut self, subscriptions: &impl Subscriptions, now: Millis) {
        self.contention.remove_old(subscriptions, now);

        let dropped = self.delayed_attempts.extract_if(|_, delayed| now.since(delayed.since) > DROPPED_AFTER_MS);
        self.ended_turns.resumed.extend(dropped.flat_map(|(_, delayed)| delayed.followers));
        self.delayed_attempts.shrink_if_sparse();
    }
}
