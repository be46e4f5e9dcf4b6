//! Begins and ends the [turns](crate::lock::libraries::turns) of the *outsiders*, which wait for a lock without a
//! place.
//!
//! A lock has a queue at least while a turn runs, so each change of its key is reported. If the chosen subscriber
//! misses its turn, the lock counts as changed: [`Queues::serve`] then treats it like any other free lock, and wakes
//! all.

use super::Queues;
use crate::base::time::Millis;
use crate::lock::libraries::channels::{Subscriptions, keys_of_plain_lock};
use crate::lock::libraries::contention::{Attempt, Audience, Outcome};
use crate::lock::libraries::turns::{SubscriptionId, Turn};
use crate::protocol::request::ClientId;
use std::sync::Arc;

/// Turns.
impl Queues {
    /// An owner is about to release the lock while the outsiders wait for it. They get a turn even if no owner
    /// waits. Otherwise the owner could take the lock again before they notice that it is free.
    pub(crate) fn releasing_for_outsiders(&mut self, db: usize, key: &[u8]) {
        self.table.queue_or_new(db, &key.into(), 0);
    }

    /// A client publishes a message to these subscriptions. If it announces the release of a hot lock, a turn begins,
    /// and only the result gets the message. `is_free` says whether a key is missing.
    pub(crate) fn released_by_outsider(
        &mut self,
        (db, channel, message): (usize, &[u8], &[u8]),
        subscriptions: impl Iterator<Item = SubscriptionId>,
        is_free: impl Fn(&[u8]) -> bool,
        now: Millis,
    ) -> Option<Audience> {
        let key = keys_of_plain_lock(channel).find(|key| self.contention.is_hot(db, key))?;
        if message != b"0" || !is_free(key) || self.table.queue(db, key).is_some_and(|queue| !queue.is_turn_next()) {
            return None;
        }
        let audience = self.contention.choose((db, key), subscriptions)?;
        self.begin_turn(db, key, Some(audience.chosen), now);
        Some(audience)
    }

    pub(super) fn begin_turn(&mut self, db: usize, key: &[u8], chosen: Option<SubscriptionId>, now: Millis) {
        let queue = self.table.queue_or_new(db, &key.into(), 0);
        self.turn_ends.insert((queue.turns.begin(chosen, now), db, Arc::clone(&queue.key)));
    }

    /// A client holds the lock that did not take it with LOCK. The next grant goes to the queue.
    pub(crate) fn taken_by_other_command(&mut self, db: usize, key: &[u8]) {
        let Some(queue) = self.table.queue_mut(db, key) else { return };
        let Some(turn) = queue.turns.used() else { return };
        self.turn_ends.remove(&(turn.end, db, Arc::clone(&queue.key)));
        self.resumed.extend(turn.delayed);
        self.drop_if_empty(db, key);
    }

    /// Ends the turns whose time is over. Returns how many of them a single subscriber has missed.
    pub(super) fn end_missed_turns(&mut self, now: Millis, mut is_free: impl FnMut(usize, &[u8]) -> bool) -> u64 {
        let mut missed = 0;
        while self.turn_ends.first().is_some_and(|(at, ..)| *at <= now)
            && let Some((at, db, key)) = self.turn_ends.pop_first()
        {
            let Some(queue) = self.table.queue_mut(db, &key) else { continue };
            let Some(turn) = queue.turns.timed_out(at) else { continue };

            // After a turn for all, and without a place, `serve` would only give the outsiders one turn after the
            // other.
            if turn.chosen.is_some() || queue.has_candidate() {
                self.key_changed(db, &key);
            } else if is_free(db, &key) {
                self.drop_if_empty(db, &key);
            }
            if let Some(chosen) = turn.chosen {
                self.contention.missed(db, &key, chosen);
                self.resumed.extend(turn.delayed);
                missed += 1;
            }
        }
        missed
    }

    /// Ends the turns of single subscribers early, because requests or timers are about to stop. Returns whether there
    /// were any.
    pub(crate) fn end_chosen_turns(&mut self) -> bool {
        let count = self.turn_ends.len();
        self.turn_ends.clone().into_iter().for_each(|(_, db, key)| self.end_chosen_turn(db, &key));
        self.turn_ends.len() < count
    }

    /// Ends the turn of a single subscriber, which is not to blame for that.
    pub(super) fn end_chosen_turn(&mut self, db: usize, key: &[u8]) {
        let Some(queue) = self.table.queue_mut(db, key) else { return };
        let Some(turn) = queue.turns.running.take_if(|turn| turn.chosen.is_some()) else { return };
        self.turn_ends.remove(&(turn.end, db, Arc::clone(&queue.key)));
        self.resumed.extend(turn.delayed);
        self.key_changed(db, key);
    }

    /// Whether the lock of this channel is free only for the turn of one subscriber. A new subscriber then needs no
    /// message, because it gets one if that turn is missed.
    pub(crate) fn is_reserved(&self, db: usize, channel: &[u8]) -> bool {
        keys_of_plain_lock(channel).any(|key| self.chosen(db, key).is_some())
    }

    fn chosen(&self, db: usize, key: &[u8]) -> Option<SubscriptionId> {
        self.table.queue(db, key)?.turns.running.as_ref()?.chosen
    }
}

/// Attempts.
impl Queues {
    /// Returns whether an attempt must wait until [`Queues::take_resumed`] names its client. `is_idle` says whether a
    /// connection can send a request.
    pub(crate) fn delay(&mut self, attempt: Attempt<'_>, is_idle: impl Fn(ClientId) -> bool, now: Millis) -> bool {
        let turn = self.table.queue_mut(attempt.db, attempt.key).and_then(|queue| queue.turns.running.as_mut());
        let Some(Turn { chosen: Some(_), delayed, .. }) = turn else { return false };
        let must_wait = self.contention.must_wait(attempt, is_idle, now);
        delayed.extend(must_wait.then_some(attempt.client));
        must_wait
    }

    /// An attempt has run, and its lock has not been served yet.
    pub(crate) fn attempted(
        &mut self,
        attempt: Attempt<'_>,
        outcome: Outcome,
        subscriptions: &impl Subscriptions,
        now: Millis,
    ) {
        match outcome {
            Outcome::Taken => self.contention.taken(attempt, self.chosen(attempt.db, attempt.key), now),
            Outcome::Refused => self.contention.refused(attempt, subscriptions, now),
        }
    }

    /// The clients whose attempts have waited for a turn that has ended.
    pub(crate) fn take_resumed(&mut self) -> Vec<ClientId> {
        std::mem::take(&mut self.resumed)
    }

    /// Forgets the outsiders that have given up.
    pub(crate) fn forget_outsiders(&mut self, subscriptions: &impl Subscriptions, now: Millis) {
        self.contention.remove_old(subscriptions, now);
    }
}
