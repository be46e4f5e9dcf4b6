//! Follows the callers that wait for a plain or fenced lock of Redisson, and chooses whose [turn](super::turns) it is.
//!
//! Such a caller tries, subscribes, tries again, and then sleeps in a line in its process. A release wakes the first
//! caller of each process. One of them wins, unless a newcomer is faster, and the others go to the back of their lines.
//! So some callers wait ten times as long as most. Like Go's `sync.Mutex`, a lock therefore has two modes:
//!
//! 1. It becomes *hot* when a caller is refused again after a long wait. Until then, all is as on Redis.
//! 2. The release of a hot lock wakes only the process that has waited longest, and newcomers wait until the turn ends.
//! 3. The lock cools down when a turn is missed, or when [`HEAT`] turns in a row go to callers that have not waited
//!    long.
//!
//! A wait is long after [`HOT_WAIT_MS`], or once others have taken [`HOT_WAIT_PLACES`] places behind it.
//!
//! No request says when a caller gives up, or to which process a subscription belongs. So these records are guesses.
//! That is safe, because they only choose an order: a wrong guess costs one turn, and changes no result.
//!
//! A read-write lock gets no such turns. The release of a writer wakes all threads of a process at once, so they have
//! no order, and each waiting reader could enter.

use super::channels::{Awaited, Subscriptions};
use super::turns::{Backoff, SubscriptionId};
use crate::base::limits::{
    CONTENDED_LOCKS_MAX, CONTENDERS_MAX, HOT_WAIT_MS, HOT_WAIT_PLACES, NAME_BYTES_MAX, POLLING_WAITER_MS_MAX,
};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::lock::format::redisson::{Kind, Request, UUID_BYTES};
use crate::protocol::request::{Argv, ClientId};
use ahash::{AHashMap, AHashSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A sleeping caller tries again when the lease of the holder should have ended, which by default takes 30 seconds.
const SLEEP_MS_MAX: i64 = 60_000;
/// The connections of a process that are remembered. All but one of them can wait for a turn.
const CONNECTIONS_MAX: usize = 16;
/// Each version of Redisson has at most four scripts that take such a lock.
const SCRIPTS_MAX: usize = 256;

/// A single short wait means nothing, because a caller that is about to sleep can take the message of the first one.
const HEAT: u8 = 2;

/// Stands for a name. A collision is only another wrong guess.
type Digest = u64;

/// A caller takes the next place of its lock when it goes to sleep, and a subscriber when it has had a turn.
type Place = u64;

/// A request that has the keys and arguments with which Redisson takes a plain or fenced lock. A renewal has them too.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) db: usize,
    pub(crate) key: &'a [u8],
    pub(crate) client: ClientId,
    owner: &'a [u8],
    /// The text or the SHA1 of the script.
    script: &'a [u8],
}

/// What an attempt has done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Taken,
    Refused,
}

impl<'a> Attempt<'a> {
    /// `argv` is a request that runs a script.
    pub(crate) fn of(client: ClientId, db: usize, argv: Argv<'a>) -> Option<Self> {
        let Request { kind, key, owner, .. } = Request::of_command(argv)?;
        (kind == Kind::Plain && key.len() <= NAME_BYTES_MAX).then_some(Self { db, key, client, owner, script: argv[1] })
    }

    /// `value` is that of the lock after the request. `None` if the owner held the lock before, or if it is still free.
    pub(crate) fn outcome(&self, was_free: bool, value: Option<&Value>) -> Option<Outcome> {
        match value? {
            Value::Hash(hash) if hash.get(self.owner).is_some() => was_free.then_some(Outcome::Taken),
            _ => Some(Outcome::Refused),
        }
    }

    fn caller(&self) -> Digest {
        xxh3_64(self.owner)
    }

    fn process(&self) -> Digest {
        xxh3_64(&self.owner[..UUID_BYTES])
    }
}

/// The subscriptions that get the message of a release.
pub(crate) struct Audience {
    pub(in crate::lock) chosen: SubscriptionId,
    /// In ascending order. They have missed a turn, so they get each message, as on Redis.
    unreliable: Vec<SubscriptionId>,
}

impl Audience {
    pub(crate) fn contains(&self, subscription: SubscriptionId) -> bool {
        subscription == self.chosen || self.unreliable.binary_search(&subscription).is_ok()
    }
}

/// The callers of all locks that have subscribers.
#[derive(Default)]
pub(in crate::lock) struct Contention {
    locks: AHashMap<Digest, ContendedLock>,
    /// Invariant: the sum of the callers of all locks.
    caller_count: usize,
    /// The scripts that have taken a contended lock. Only these may wait, so a renewal never does.
    scripts: AHashSet<Digest>,
}

#[derive(Default)]
struct ContendedLock {
    channel: Vec<u8>,
    /// The number of short waits after which it cools down; 0 if it is not hot.
    heat: u8,
    callers: AHashMap<Digest, Caller>,
    processes: AHashMap<Digest, Process>,
    /// The subscriptions at the last turn.
    subscribers: BTreeMap<SubscriptionId, Subscriber>,
    last_place: Place,
    /// The last place at the last turn, or 0 if there was none since the lock became hot.
    last_place_at_turn: Place,
}

/// A thread that was refused.
#[derive(Clone, Copy)]
struct Caller {
    process: Digest,
    first_refusal: Millis,
    last_refusal: Millis,
    /// Its place in [`Process::line`]; `None` before its second attempt, after which it sleeps.
    place: Option<Place>,
}

/// One client of Redisson, which is usually one JVM.
#[derive(Default)]
struct Process {
    /// The places of its sleeping callers. Messages wake them in this order.
    line: BTreeSet<Place>,
    /// The place that its last turn has used up.
    woken: Option<Place>,
    /// The connections of its latest attempts, newest first.
    connections: VecDeque<ClientId>,
}

struct Subscriber {
    /// The process that has used its last turn.
    process: Option<Digest>,
    /// Its own place, which it takes when it subscribes and after each of its turns. So it gets turns even if its
    /// process is unknown or wrong.
    place: Place,
    backoff: Backoff,
}

fn digest_of_lock(db: usize, key: &[u8]) -> Digest {
    xxh3_64_with_seed(key, db as u64)
}

/// Events.
impl Contention {
    /// An attempt was refused. Unless a client subscribes to the lock, nobody waits, and nothing is recorded.
    pub(in crate::lock) fn refused(&mut self, attempt: Attempt<'_>, subscriptions: &impl Subscriptions, now: Millis) {
        let digest = digest_of_lock(attempt.db, attempt.key);
        if !self.locks.contains_key(&digest) {
            let channel = Awaited::Lock.redisson_channel(attempt.key);
            if self.locks.len() >= CONTENDED_LOCKS_MAX || !subscriptions.has(&channel, false) {
                return;
            }
            self.locks.insert(digest, ContendedLock { channel, ..ContendedLock::default() });
        }
        let lock = self.locks.get_mut(&digest).expect("the lock has a record");

        let is_new = !lock.callers.contains_key(&attempt.caller());
        if is_new && self.caller_count >= CONTENDERS_MAX {
            // This caller would later be mistaken for a newcomer, and wait for its own turn.
            lock.heat = 0;
            return;
        }
        self.caller_count += usize::from(is_new);
        lock.refused(attempt, now);
    }

    /// An attempt has taken the lock, possibly in the turn of the subscription `chosen`.
    pub(in crate::lock) fn taken(&mut self, attempt: Attempt<'_>, chosen: Option<SubscriptionId>, now: Millis) {
        let digest = digest_of_lock(attempt.db, attempt.key);
        let Some(lock) = self.locks.get_mut(&digest) else { return };
        if self.scripts.len() == SCRIPTS_MAX {
            self.scripts.clear();
        }
        self.scripts.insert(xxh3_64(attempt.script));

        let Some(caller) = lock.callers.remove(&attempt.caller()) else { return };
        self.caller_count -= 1;
        lock.leave_line(caller);
        if lock.callers.is_empty() {
            self.locks.remove(&digest);
        } else if let Some(chosen) = chosen.filter(|_| caller.sleeps(now)) {
            lock.turn_used(chosen, caller, now);
        }
    }

    /// Nobody has taken the lock in the turn of the subscription `chosen`.
    pub(in crate::lock) fn missed(&mut self, db: usize, key: &[u8], chosen: SubscriptionId) {
        let Some(lock) = self.locks.get_mut(&digest_of_lock(db, key)) else { return };
        lock.heat = 0;
        lock.subscribers.entry(chosen).and_modify(|subscriber| subscriber.backoff.missed());
    }

    /// Forgets the callers that have given up, and the locks for which nobody waits. O(callers).
    pub(in crate::lock) fn remove_old(&mut self, subscriptions: &impl Subscriptions, now: Millis) {
        self.locks.retain(|_, lock| {
            lock.remove_old(now);
            !lock.callers.is_empty() && subscriptions.has(&lock.channel, false)
        });
        self.locks.shrink_if_sparse();
        self.caller_count = self.locks.values().map(|lock| lock.callers.len()).sum();
    }
}

/// Decisions.
impl Contention {
    pub(in crate::lock) fn is_hot(&self, db: usize, key: &[u8]) -> bool {
        self.locks.get(&digest_of_lock(db, key)).is_some_and(|lock| lock.heat > 0)
    }

    /// Chooses who gets the message of a release; `None` if all subscribers do. O(n log n) for n subscriptions.
    pub(in crate::lock) fn choose(
        &mut self,
        (db, key): (usize, &[u8]),
        subscriptions: impl Iterator<Item = SubscriptionId>,
    ) -> Option<Audience> {
        let lock = self.locks.get_mut(&digest_of_lock(db, key))?;
        let mut known = std::mem::take(&mut lock.subscribers);
        let place = std::mem::replace(&mut lock.last_place_at_turn, lock.last_place);
        let new = || Subscriber { process: None, place, backoff: Backoff::default() };
        lock.subscribers = subscriptions.map(|id| (id, known.remove(&id).unwrap_or_else(new))).collect();

        let due = lock.subscribers.iter().filter(|(_, subscriber)| subscriber.backoff.is_due());
        let chosen = due.min_by_key(|(_, subscriber)| lock.first_place(subscriber)).map(|(id, _)| *id);

        // Each turn uses up one place, so that neither a process that hangs nor a caller that has given up stays first.
        let process = chosen.and_then(|chosen| lock.subscribers[&chosen].process);
        if let Some(process) = process.and_then(|process| lock.processes.get_mut(&process)) {
            process.woken = process.line.pop_first();
        }

        lock.last_place += 1;
        let mut unreliable = Vec::new();
        for (id, subscriber) in &mut lock.subscribers {
            if !subscriber.backoff.is_due() {
                unreliable.push(*id);
            } else if chosen != Some(*id) {
                continue;
            }
            subscriber.place = lock.last_place;
            subscriber.backoff.skipped();
        }
        chosen.map(|chosen| Audience { chosen, unreliable })
    }

    /// Whether an attempt must wait for the end of a turn. `is_idle` says whether a connection can send a request.
    pub(in crate::lock) fn must_wait(
        &self,
        attempt: Attempt<'_>,
        is_idle: impl Fn(ClientId) -> bool,
        now: Millis,
    ) -> bool {
        let Some(lock) = self.locks.get(&digest_of_lock(attempt.db, attempt.key)) else { return false };
        let is_newcomer = !lock.callers.get(&attempt.caller()).is_some_and(|caller| caller.sleeps(now));

        // The woken caller may belong to the same process, and needs a connection of the same pool.
        let has_other_connection = || {
            let known = lock.processes.get(&attempt.process()).map(|process| &process.connections);
            known.is_some_and(|known| known.iter().any(|client| *client != attempt.client && is_idle(*client)))
        };
        is_newcomer && self.scripts.contains(&xxh3_64(attempt.script)) && has_other_connection()
    }
}

impl ContendedLock {
    fn refused(&mut self, attempt: Attempt<'_>, now: Millis) {
        let process = self.processes.entry(attempt.process()).or_default();
        process.connections.retain(|client| *client != attempt.client);
        process.connections.truncate(CONNECTIONS_MAX - 1);
        process.connections.push_front(attempt.client);

        let new = Caller { process: attempt.process(), first_refusal: now, last_refusal: now, place: None };
        let Some(caller) = self.callers.get_mut(&attempt.caller()).filter(|caller| !caller.is_gone(now)) else {
            let earlier_call = self.callers.insert(attempt.caller(), new);
            return earlier_call.into_iter().for_each(|caller| self.leave_line(caller));
        };

        let has_waited_long = caller.has_waited_long(self.last_place, now);
        self.last_place += 1;
        let earlier_place = caller.place.replace(self.last_place);
        process.line.insert(self.last_place);
        caller.last_refusal = now;

        let Some(earlier_place) = earlier_place else { return };
        process.line.remove(&earlier_place);
        if has_waited_long && self.heat == 0 {
            // Until now, each release has woken all subscribers. The unknown ones go first, which shows their
            // processes.
            for subscriber in self.subscribers.values_mut() {
                subscriber.place = if subscriber.process.is_some() { self.last_place } else { 0 };
            }
            (self.heat, self.last_place_at_turn) = (HEAT, 0);
        }
    }

    fn turn_used(&mut self, chosen: SubscriptionId, caller: Caller, now: Millis) {
        self.heat = if caller.has_waited_long(self.last_place, now) { HEAT } else { self.heat.saturating_sub(1) };
        if let Some(subscriber) = self.subscribers.get_mut(&chosen) {
            (subscriber.process, subscriber.backoff) = (Some(caller.process), Backoff::default());
        }

        // If an earlier caller has come, which seemed to have given up, the expected one still sleeps.
        if let Some(process) = self.processes.get_mut(&caller.process) {
            let still_sleeping = process.woken.take().filter(|woken| caller.place.is_some_and(|place| place < *woken));
            process.line.extend(still_sleeping);
        }
    }

    fn leave_line(&mut self, caller: Caller) {
        if let (Some(process), Some(place)) = (self.processes.get_mut(&caller.process), caller.place) {
            process.line.remove(&place);
        }
    }

    /// The place of the caller that a message to `subscriber` would wake.
    fn first_place(&self, subscriber: &Subscriber) -> Place {
        let process = subscriber.process.and_then(|process| self.processes.get(&process));
        let first = process.and_then(|process| process.line.first());
        first.map_or(subscriber.place, |first| subscriber.place.min(*first))
    }

    fn remove_old(&mut self, now: Millis) {
        let gone: Vec<_> = self.callers.extract_if(|_, caller| caller.is_gone(now)).collect();
        gone.into_iter().for_each(|(_, caller)| self.leave_line(caller));
        self.callers.shrink_if_sparse();

        let waiting: AHashSet<_> = self.callers.values().map(|caller| caller.process).collect();
        self.processes.retain(|process, _| waiting.contains(process));
        self.processes.shrink_if_sparse();
    }
}

impl Caller {
    fn has_waited_long(&self, last_place: Place, now: Millis) -> bool {
        let places_behind = self.place.map_or(0, |place| last_place - place);
        now.since(self.first_refusal) >= HOT_WAIT_MS || places_behind >= HOT_WAIT_PLACES
    }

    /// Whether its next attempt follows a message. A new leader has not seen the first attempts, so age counts too.
    fn sleeps(&self, now: Millis) -> bool {
        self.place.is_some() || now.since(self.first_refusal) >= HOT_WAIT_MS
    }

    fn is_gone(&self, now: Millis) -> bool {
        now.since(self.last_refusal) > if self.place.is_some() { SLEEP_MS_MAX } else { POLLING_WAITER_MS_MAX }
    }
}
