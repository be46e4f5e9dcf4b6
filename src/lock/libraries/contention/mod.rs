//! Follows the callers that wait for a lock of Redisson, and decides when it gets [turns](super::turns), and for whom.
//!
//! Such a caller tries, subscribes, tries again, and then sleeps in a line in its process. A release wakes the first
//! caller of each process. One of them wins, unless a newcomer is faster, and the others go to the back of their lines.
//! So some callers wait ten times as long as most. Like Go's `sync.Mutex`, a lock therefore has two modes:
//!
//! 1. It becomes *hot* when a caller is refused again after a long wait. Until then, all is as on Redis.
//! 2. The release of a hot lock wakes one caller of one process, and newcomers wait until the turn ends.
//! 3. The lock cools down when a turn is missed, or when [`HEAT`] turns in a row go to callers that have not waited
//!    long.
//!
//! A read-write lock has the same turns, and two more rules. If readers keep it from being free while others wait, new
//! readers are delayed until it is empty, which makes it hot. And if a reader takes it in a turn, all callers are
//! woken. So the writers that have lined up during the reads go one by one, and then the readers behind them together.
//!
//! No request says when a caller gives up, or to which process a subscription belongs. So these records are guesses.
//! That is safe, because they only choose an order. Three bounds limit what any wrong guess can cost: `rotation.rs`
//! passes over no process for long, `budget.rs` stops the turns of a lock if they waste time, and `processes.rs` limits
//! what all locks together cost one process. `callers.rs` has the lines, and `attempt.rs` reads the requests.

mod attempt;
mod budget;
mod callers;
mod processes;
mod rotation;

pub(crate) use attempt::{Attempt, Holder, LockThread};
pub(crate) use rotation::{Audience, Subscriber};

use super::channels::Subscriptions;
use super::turns::{Stage, SubscriptionId, Turn};
use crate::base::limits::{
    CONTENDED_LOCKS_MAX, CONTENDERS_MAX, HOT_WAIT_MS, READER_DELAY_MS, TURN_MS, TURN_WASTE_RATIO,
};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use budget::Budget;
use callers::Callers;
use processes::Processes;
use rotation::Rotation;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A single short wait means nothing, because a caller that is about to sleep can take the message of the first one.
const HEAT: u8 = 2;

/// Stands for a name. A collision is only another wrong guess.
type Digest = u64;

/// The callers of all locks that have subscribers.
#[derive(Default)]
pub(in crate::lock) struct Contention {
    locks: AHashMap<Digest, ContendedLock>,
    /// The sum of the callers of all locks.
    caller_count: usize,
    processes: Processes,
}

struct ContendedLock {
    channel: Vec<u8>,
    /// The number of short waits after which it cools down; 0 if it is not hot.
    heat: u8,
    /// Since when callers have waited without the lock being free.
    awaited_since: Millis,
    callers: Callers,
    rotation: Rotation,
    /// For the time in which the lock is free, and nobody uses its turn.
    turn_budget: Budget,
    /// For the time in which readers are delayed, and no writer gets a turn.
    reader_budget: Budget,
}

fn digest_of_lock(db: usize, key: &[u8]) -> Digest {
    xxh3_64_with_seed(key, db as u64)
}

/// Events.
impl Contention {
    /// An attempt was refused. Unless a client subscribes to the lock, nobody waits, and nothing is recorded.
    pub(in crate::lock) fn refused(&mut self, attempt: Attempt<'_>, subscriptions: &impl Subscriptions, now: Millis) {
        let digest = digest_of_lock(attempt.db, attempt.key);
        let count = self.locks.get(&digest).map_or(0, |lock| lock.callers.len());
        if count == 0 {
            let channel = attempt.channel();
            let has_room = self.locks.len() < CONTENDED_LOCKS_MAX || self.locks.contains_key(&digest);
            if !has_room || !subscriptions.has(&channel, false) {
                return;
            }
            let lock = self.locks.entry(digest).or_insert_with(ContendedLock::new);
            (lock.channel, lock.awaited_since) = (channel, now);
        }
        let lock = self.locks.get_mut(&digest).expect("the lock has a record");
        self.processes.attempted(attempt, now);

        if self.caller_count >= CONTENDERS_MAX && !lock.callers.contains(attempt) {
            // This caller would later be mistaken for a newcomer, and wait for its own turn.
            (lock.heat, lock.awaited_since) = (0, now);
            return;
        }
        if count == 0 {
            // This is probably the caller that has subscribed, whose first attempt came too early to be recorded.
            lock.callers.refused(attempt, now);
        }
        if lock.callers.refused(attempt, now) && lock.heat == 0 {
            lock.heat = HEAT;
        }
        self.caller_count += lock.callers.len() - count;
    }

    /// An attempt has taken the lock from this holder or joined it, possibly in the turn of the subscription `chosen`.
    pub(in crate::lock) fn taken(
        &mut self,
        attempt: Attempt<'_>,
        before: Holder,
        chosen: Option<SubscriptionId>,
        now: Millis,
    ) {
        let Some(lock) = self.locks.get_mut(&digest_of_lock(attempt.db, attempt.key)) else { return };
        self.processes.attempted(attempt, now);
        if before == Holder::Nobody {
            lock.awaited_since = now;
        }

        let Some(caller) = lock.callers.taken(attempt) else { return };
        self.caller_count -= 1;
        let Some(chosen) = chosen.filter(|_| caller.sleeps(now)) else { return };

        lock.heat = if lock.callers.has_waited_long(caller, now) { HEAT } else { lock.heat.saturating_sub(1) };
        let was_first = lock.callers.woken(caller);
        if let Some(client) = lock.rotation.used(chosen, was_first) {
            self.processes.identified(client, caller.process);
        }
    }

    /// A turn has delayed callers for `lost_ms`, and has given the lock to nobody.
    pub(in crate::lock) fn wasted(&mut self, (db, key): (usize, &[u8]), turn: &Turn, lost_ms: i64, now: Millis) {
        let Some(lock) = self.locks.get_mut(&digest_of_lock(db, key)) else { return };
        let chosen = turn.stage.chosen().and_then(|chosen| lock.rotation.client(chosen));
        for client in turn.delayed.iter().copied().chain(chosen) {
            self.processes.wasted(client, lost_ms, now);
        }

        match turn.stage {
            Stage::Emptying => {
                lock.reader_budget.spend(lost_ms, now);
                lock.awaited_since = now;
            }
            Stage::Chosen(chosen) => {
                lock.turn_budget.spend(lost_ms, now);
                lock.rotation.missed(chosen);
                lock.heat = 0;
            }
            Stage::All => lock.turn_budget.spend(lost_ms, now),
        }
    }

    /// The last subscriber has left this channel, so all callers have given up. Returns whether it is that of the lock.
    pub(in crate::lock) fn deserted(&mut self, (db, key): (usize, &[u8]), channel: &[u8]) -> bool {
        let lock = self.locks.get_mut(&digest_of_lock(db, key)).filter(|lock| lock.channel == channel);
        let Some(lock) = lock else { return false };
        self.caller_count -= lock.callers.len();
        lock.callers.clear();
        true
    }

    /// Forgets the callers that have given up, and the locks for which nobody waits. O(callers).
    pub(in crate::lock) fn remove_old(&mut self, subscriptions: &impl Subscriptions, now: Millis) {
        self.locks.retain(|_, lock| {
            if !subscriptions.has(&lock.channel, false) {
                lock.callers.clear();
            }
            lock.callers.remove_old(now);

            // Otherwise a lock with short bursts of callers would get a new budget for each.
            let has_debts = !lock.turn_budget.is_full(now) || !lock.reader_budget.is_full(now);
            lock.callers.len() > 0 || has_debts
        });
        self.locks.shrink_if_sparse();
        self.caller_count = self.locks.values().map(|lock| lock.callers.len()).sum();

        self.processes.remove_old(now);
        if self.locks.is_empty() {
            self.processes = Processes::default();
        }
    }
}

/// Decisions.
impl Contention {
    /// Whether a release that is announced on this channel begins a turn.
    pub(in crate::lock) fn is_hot(&self, (db, key): (usize, &[u8]), channel: &[u8], now: Millis) -> bool {
        let lock = self.locks.get(&digest_of_lock(db, key));
        lock.is_some_and(|lock| lock.heat > 0 && lock.channel == channel && lock.turn_budget.allows(now))
    }

    /// Chooses who gets the message of a release; `None` if all subscribers do. O(n log n) for n subscribers.
    pub(in crate::lock) fn choose(
        &mut self,
        (db, key): (usize, &[u8]),
        subscribers: impl Iterator<Item = Subscriber>,
        now: Millis,
    ) -> Option<Audience> {
        let ContendedLock { callers, rotation, .. } = self.locks.get_mut(&digest_of_lock(db, key))?;
        rotation.choose(db, subscribers, (&self.processes, callers), now)
    }

    /// Whether the readers that hold the lock have kept others out for so long that new readers should wait.
    pub(in crate::lock) fn needs_emptying(
        &self,
        attempt: Attempt<'_>,
        subscriptions: &impl Subscriptions,
        now: Millis,
    ) -> bool {
        self.locks.get(&digest_of_lock(attempt.db, attempt.key)).is_some_and(|lock| {
            let is_awaited = now.since(lock.awaited_since) >= HOT_WAIT_MS && lock.callers.len() > 0;
            let has_budget = lock.reader_budget.allows(now) && lock.turn_budget.allows(now);
            is_awaited && has_budget && subscriptions.has(&lock.channel, false)
        })
    }

    /// Whether an attempt must wait for the end of a turn in this stage, for which the `delayed` clients wait already.
    /// `is_idle` says whether a connection can send a request.
    pub(in crate::lock) fn must_wait(
        &mut self,
        attempt: Attempt<'_>,
        (stage, delayed): (Stage, &[ClientId]),
        is_idle: impl Fn(ClientId) -> bool,
        now: Millis,
    ) -> bool {
        let Some(lock) = self.locks.get_mut(&digest_of_lock(attempt.db, attempt.key)) else { return false };
        let (is_in_the_way, woken_process) = match stage {
            Stage::Emptying => (attempt.is_reader(), None),
            Stage::Chosen(chosen) => (true, lock.rotation.client(chosen).and_then(|it| self.processes.of(it))),
            // A new reader would let the delayed ones in. Any other newcomer makes them lose, as they should.
            Stage::All => (attempt.is_reader() && !delayed.is_empty(), None),
        };
        let must_wait = is_in_the_way
            && !lock.callers.may_be_woken(attempt, woken_process, now)
            && self.processes.delay(attempt, is_idle, now);

        if must_wait && stage == Stage::Emptying {
            lock.heat = HEAT;
        }
        must_wait
    }
}

impl ContendedLock {
    fn new() -> Self {
        Self {
            channel: Vec::new(),
            heat: 0,
            awaited_since: Millis::default(),
            callers: Callers::default(),
            rotation: Rotation::default(),
            // One garbage collection can cost a process two turns, and one slow read can outlast a delay.
            turn_budget: Budget::new(2 * TURN_MS, TURN_WASTE_RATIO),
            reader_budget: Budget::new(READER_DELAY_MS, TURN_WASTE_RATIO),
        }
    }
}
