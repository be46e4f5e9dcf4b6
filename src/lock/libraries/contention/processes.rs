//! [`Processes`]: what turns cost each client of Redisson, which is usually one JVM, on all of its locks together.
//!
//! A delayed attempt occupies a connection of the pool that all calls of its process share. A process that is slow
//! needs its whole pool, and also misses its turns. So two rules hold however many locks it waits for:
//!
//! - Delayed attempts leave it a connection, and half of them if they are for more than one lock.
//! - The turns that it misses or waits for in vain have one budget. While that is spent, the process is treated as on
//!   Redis: it gets each message, and none of its attempts waits.

use super::budget::Budget;
use super::{Attempt, Digest, digest_of_lock};
use crate::base::limits::{CONTENDERS_MAX, POLLING_WAITER_MS_MAX, PROCESS_WASTE_RATIO, READER_DELAY_MS};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use std::collections::VecDeque;
use std::ops::Range;

/// By default, Redisson opens 24 connections at first, and another one whenever all are in use, up to 64.
const GROWING_POOL: Range<usize> = 24..64;
/// More than the budgets of one lock together, which therefore stop its turns first.
const BUDGET_MS: i64 = 3 * READER_DELAY_MS;
/// A process is forgotten after so long without an attempt or a loss. Its budget is full again by then.
const SILENCE_MS_MAX: i64 = 60_000;

#[derive(Default)]
pub(super) struct Processes {
    by_name: AHashMap<Digest, Process>,
    /// The process of each connection on which an attempt was delayed. For the connection of a subscriber, the process
    /// that has used its last turn. Subscriptions come and go with their callers, but the connection stays.
    of_connection: AHashMap<ClientId, Digest>,
}

struct Process {
    /// The connections of its attempts, newest first.
    connections: VecDeque<ClientId>,
    delays: Vec<Delay>,
    budget: Budget,
    last_event: Millis,
}

/// An attempt that waits for a turn.
struct Delay {
    client: ClientId,
    lock: Digest,
    since: Millis,
}

/// Events.
impl Processes {
    /// An attempt for a lock with waiting callers has arrived, or has run after its delay.
    pub(super) fn attempted(&mut self, attempt: Attempt<'_>, now: Millis) {
        let process = self.record(attempt.process(), now);
        process.delays.retain(|delay| delay.client != attempt.client);
        if !process.connections.contains(&attempt.client) {
            process.connections.truncate(GROWING_POOL.end - 1);
            process.connections.push_front(attempt.client);
        }
    }

    /// A connection has turned out to belong to this process.
    pub(super) fn identified(&mut self, client: ClientId, process: Digest) {
        if self.of_connection.len() >= CONTENDERS_MAX {
            self.of_connection.clear();
        }
        self.of_connection.insert(client, process);
    }

    /// The process of this connection has missed a turn, or has waited for it in vain.
    pub(super) fn wasted(&mut self, client: ClientId, lost_ms: i64, now: Millis) {
        self.record(self.name(client), now).budget.spend(lost_ms, now);
    }

    /// Forgets the processes that have gone, and the delayed attempts that were dropped with their connections.
    pub(super) fn remove_old(&mut self, now: Millis) {
        self.by_name.retain(|_, process| {
            process.delays.retain(|delay| now.since(delay.since) <= POLLING_WAITER_MS_MAX);
            now.since(process.last_event) <= SILENCE_MS_MAX
        });
        self.by_name.shrink_if_sparse();
    }

    fn record(&mut self, name: Digest, now: Millis) -> &mut Process {
        if self.by_name.len() >= CONTENDERS_MAX {
            self.by_name.clear();
        }
        let process = self.by_name.entry(name).or_insert_with(|| Process {
            connections: VecDeque::new(),
            delays: Vec::new(),
            budget: Budget::new(BUDGET_MS, PROCESS_WASTE_RATIO),
            last_event: now,
        });
        process.last_event = now;
        process
    }
}

/// Decisions.
impl Processes {
    /// `None` if the process of this connection is unknown.
    pub(super) fn of(&self, client: ClientId) -> Option<Digest> {
        self.of_connection.get(&client).copied()
    }

    /// Like [`Processes::of`], but a connection whose process is unknown counts as a process of its own.
    pub(super) fn name(&self, client: ClientId) -> Digest {
        self.of(client).unwrap_or(client)
    }

    /// Whether the process of this subscriber may get turns.
    pub(super) fn has_budget(&self, client: ClientId, now: Millis) -> bool {
        self.by_name.get(&self.name(client)).is_none_or(|process| process.budget.allows(now))
    }

    /// Records that an attempt waits, if its process can afford that. Returns whether it can. `is_idle` says whether a
    /// connection can send a request.
    pub(super) fn delay(&mut self, attempt: Attempt<'_>, is_idle: impl Fn(ClientId) -> bool, now: Millis) -> bool {
        self.attempted(attempt, now);
        let delay = Delay { client: attempt.client, lock: digest_of_lock(attempt.db, attempt.key), since: now };
        let process = self.record(attempt.process(), now);
        process.delays.retain(|earlier| !is_idle(earlier.client));
        if !process.budget.allows(now) || !process.can_spare(&delay, is_idle) {
            return false;
        }

        process.delays.push(delay);
        self.identified(attempt.client, attempt.process());
        true
    }
}

impl Process {
    /// Whether it can still send its other requests during this delay, such as the attempt of a woken caller.
    fn can_spare(&self, delay: &Delay, is_idle: impl Fn(ClientId) -> bool) -> bool {
        let occupied = self.delays.len() + 1;
        let mut idle = self.connections.iter().filter(|client| **client != delay.client && is_idle(**client));

        // A lock only empties if all of its new readers wait, and its turn soon ends. Those of many locks never do.
        if self.delays.iter().all(|earlier| earlier.lock == delay.lock) {
            idle.next().is_some() || GROWING_POOL.contains(&occupied)
        } else {
            idle.nth(occupied - 1).is_some()
        }
    }
}
