//! Begins and ends the [turns](crate::lock::libraries::turns) of the *outsiders*, which wait for a lock without a
//! place. Each turn begins in [`Queues::begin_turn`] and ends in [`Queues::end_turn`].
//!
//! A lock has a queue at least while a turn runs, so each change of its key is reported.

use super::Queues;
use crate::base::time::Millis;
use crate::lock::Name;
use crate::lock::libraries::channels::keys_of_lock_channel;
use crate::lock::libraries::contention::{Audience, Subscriber};
use crate::lock::libraries::turns::{Stage, Turn};
use crate::protocol::request::ClientId;
use std::sync::Arc;

/// Why a turn ends.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// A client has taken the lock.
    Taken,
    /// The last reader has left, and the outsiders get this stage next.
    Emptied(Stage, Millis),
    /// All outsiders have given up, or the queue gets the emptied lock before them.
    Abandoned(Millis),
    TimedOut(Millis),
    /// The server is about to stop running requests, for which no subscriber is to blame.
    Cancelled,
}

/// What the caller must do about the turns that have ended.
#[derive(Default)]
pub(crate) struct EndedTurns {
    /// The clients whose requests can run now.
    pub(crate) resumed: Vec<ClientId>,
    /// The locks whose release not all subscribers have heard of. They need a message if they can still take the lock,
    /// because it is free or has only readers.
    pub(crate) unannounced: Vec<(usize, Name)>,
    /// The turns that their subscriber has not used.
    pub(crate) missed: u64,
    /// The times that readers were delayed until the limit.
    pub(crate) failed_reader_delays: u64,
}

/// The two ends of a turn.
impl Queues {
    /// The clients in `delayed` wait for this turn from the start.
    pub(super) fn begin_turn(&mut self, (db, key): (usize, &[u8]), stage: Stage, delayed: Vec<ClientId>, now: Millis) {
        let queue = self.table.queue_or_new(db, &key.into(), 0);
        let turn = Turn { stage, start: now, delayed };
        self.turn_ends.insert((turn.end(), db, Arc::clone(&queue.key)));

        let earlier = queue.turns.running.replace(turn);
        debug_assert!(earlier.is_none(), "a lock has one turn at a time");
    }

    /// Ends the running turn of a lock, if it has one.
    ///
    /// A delayed attempt should lose: if its thread is interrupted meanwhile, nobody would release the lock that it
    /// takes. So it goes on to wait for the next stage, until the lock is taken or all subscribers have had a chance.
    pub(super) fn end_turn(&mut self, (db, key): (usize, &[u8]), why: End) {
        let Some(queue) = self.table.queue_mut(db, key) else { return };
        let Some(turn) = queue.turns.running.take() else { return };
        let (name, has_candidate) = (Arc::clone(&queue.key), queue.has_candidate());
        self.turn_ends.remove(&(turn.end(), db, Arc::clone(&name)));

        if let End::TimedOut(now) | End::Abandoned(now) = why
            && turn.orders_outsiders()
        {
            self.contention.wasted((db, key), &turn, now.min(turn.end()).since(turn.start), now);
        }

        let mut next = None;
        match (turn.stage, why) {
            (Stage::Emptying, End::Emptied(stage, now)) => next = Some((stage, now)),
            (Stage::Emptying, End::TimedOut(_)) => self.ended_turns.failed_reader_delays += 1,
            (Stage::Chosen(_), End::Taken) => self.ended_turns.unannounced.push((db, Arc::clone(&name))),
            (Stage::Chosen(_), End::TimedOut(now)) => {
                self.ended_turns.missed += 1;
                next = Some((Stage::All, now));
            }
            (Stage::All, End::TimedOut(_)) => queue.turns.missed(),
            _ => {}
        }

        if let Some((stage, now)) = next {
            self.ended_turns.unannounced.extend((stage == Stage::All).then_some((db, name)));
            self.begin_turn((db, key), stage, turn.delayed, now);
        } else {
            self.ended_turns.resumed.extend(turn.delayed);
        }

        // Without a place, `serve` would only give the outsiders one turn for all after the other.
        if next.is_none() && matches!(why, End::TimedOut(_)) && !has_candidate {
            self.drop_if_empty(db, key);
        } else {
            self.key_changed(db, key);
        }
    }
}

/// Events.
impl Queues {
    /// An owner is about to release the lock while the outsiders wait for it. They get a turn even if no owner
    /// waits. Otherwise the owner could take the lock again before they notice that it is free.
    pub(crate) fn releasing_for_outsiders(&mut self, db: usize, key: &[u8]) {
        self.table.queue_or_new(db, &key.into(), 0);
    }

    /// A client publishes a message to these subscribers. If it announces the release of a hot lock, a turn begins, and
    /// only the result gets a message. `is_free` says whether a key is missing.
    pub(crate) fn released_by_outsider(
        &mut self,
        (db, channel, message): (usize, &[u8], &[u8]),
        subscribers: impl Iterator<Item = Subscriber>,
        is_free: impl Fn(&[u8]) -> bool,
        now: Millis,
    ) -> Option<Audience> {
        let key = keys_of_lock_channel(channel).find(|key| self.contention.is_hot((db, key), channel, now))?;
        let is_turn_next = self.table.queue(db, key).is_none_or(|queue| queue.is_turn_next());
        if !matches!(message, b"0" | b"1") || !is_free(key) || !is_turn_next {
            return None;
        }

        let audience = self.contention.choose((db, key), subscribers, now)?;
        let stage = Stage::Chosen(audience.chosen);
        if self.stage(db, key) == Some(Stage::Emptying) {
            self.end_turn((db, key), End::Emptied(stage, now));
        } else {
            self.begin_turn((db, key), stage, Vec::new(), now);
        }
        Some(audience)
    }

    /// A client holds the lock that did not take it with LOCK. The next grant goes to the queue.
    pub(crate) fn taken_by_other_command(&mut self, db: usize, key: &[u8]) {
        // While the lock empties, this is one of its readers.
        if self.stage(db, key) == Some(Stage::Emptying) {
            return;
        }
        if self.table.queue_mut(db, key).is_some_and(|queue| queue.turns.used()) {
            self.end_turn((db, key), End::Taken);
            self.drop_if_empty(db, key);
        }
    }

    /// The last subscriber has left this channel, so no attempt needs to wait for a subscriber any more.
    pub(crate) fn outsiders_left(&mut self, db: usize, channel: &[u8], now: Millis) {
        for key in keys_of_lock_channel(channel) {
            if self.contention.deserted((db, key), channel) && self.turn(db, key).is_some_and(Turn::orders_outsiders) {
                self.end_turn((db, key), End::Abandoned(now));
            }
        }
    }

    pub(super) fn end_late_turns(&mut self, now: Millis) {
        while let Some((_, db, key)) = self.turn_ends.first().filter(|(at, ..)| *at <= now).cloned() {
            assert!(self.stage(db, &key).is_some(), "each timer has a turn");
            self.end_turn((db, &key), End::TimedOut(now));
        }
    }

    /// Ends the turns that keep anything from an outsider, because requests or timers are about to stop. Returns
    /// whether there were any.
    pub(crate) fn cancel_turns(&mut self) -> bool {
        let count = self.turn_ends.len();
        for (_, db, key) in self.turn_ends.clone() {
            if self.turn(db, &key).is_some_and(Turn::orders_outsiders) {
                self.end_turn((db, &key), End::Cancelled);
            }
        }
        self.turn_ends.len() < count
    }

    pub(crate) fn take_ended_turns(&mut self) -> EndedTurns {
        std::mem::take(&mut self.ended_turns)
    }
}

/// Queries.
impl Queues {
    /// Whether the lock of this channel is free only for the turn of one subscriber. A new subscriber then needs no
    /// message, because it gets one if it can still take the lock after that turn.
    pub(crate) fn is_reserved(&self, db: usize, channel: &[u8]) -> bool {
        keys_of_lock_channel(channel).any(|key| matches!(self.stage(db, key), Some(Stage::Chosen(_))))
    }

    pub(super) fn turn(&self, db: usize, key: &[u8]) -> Option<&Turn> {
        self.table.queue(db, key)?.turns.running.as_ref()
    }

    pub(super) fn stage(&self, db: usize, key: &[u8]) -> Option<Stage> {
        self.turn(db, key).map(|turn| turn.stage)
    }
}
