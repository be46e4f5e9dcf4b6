//! Remembers owners that failed to take a lock, because they probably wait for it. Clients of Redis wait for a lock in
//! two ways: they try again every few milliseconds, or they subscribe to a channel and try again after each message.
//! None of them says when it gives up, so this module infers that, too.
//!
//! An *attempt* is one refused request. A *wait* is a series of attempts by one owner for one lock. For example,
//! redis-py sends `SET job a NX` at 0, 100 and 200 ms. The first refusal proves nothing, because the caller may have
//! tried only once. The second makes it a wait that began at 0. If the third attempt succeeds, the owner has waited for
//! 200 ms. If it fails and none follows for a second, [`FailedAttempts::remove_old`] finds that the owner has given up.
//!
//! Redisson and `LOCK` wait without further attempts, so the caller of that function looks for another [`Sign`].

use crate::base::limits::{
    CONTENDED_REFUSALS_MIN, LOCK_PLACE_KEPT_MS, POLLING_WAITER_MS_MAX, REMEMBERED_CLIENTS_MAX,
    REMEMBERED_OWNER_BYTES_MAX,
};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::protocol::request::ClientId;
use indexmap::IndexMap;

/// The failed attempts of one owner to take one lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attempts {
    pub(crate) db: usize,
    pub(crate) client: ClientId,
    pub(crate) first: Millis,
    pub(crate) last: Millis,
    /// The time between the last two attempts.
    interval_ms: i64,
    retries: Retries,
    /// Whether the owner is a value that the client tries to store in a string.
    pub(crate) owner_is_value: bool,
    pub(crate) caller: Caller,
    progress: Progress,
    /// The latest time at which the owner seemed to wait.
    seen: Millis,
    /// [`Contenders::ended_holds`] at the last attempt.
    ended_holds: u32,
}

/// How sure the server is that an owner waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// There was one attempt, after which the caller may have left.
    Tried,
    /// One attempt is recorded, but something else shows a wait, such as a place in the queue.
    Waiting,
    /// The owner has tried again.
    Retrying,
}

/// What attempts say about their caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The owner stands for one caller, so its wait can be measured.
    Identified,
    /// Any number of callers may use this owner.
    Anonymous,
    /// The key may be no lock, and exist to refuse duplicates.
    MaybeDuplicate,
}

/// What shows that an owner waits, besides its attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    None,
    /// A client subscribes to the channel of the lock. It may do so for another owner.
    Subscriber,
    /// The owner has a place in the queue of LOCK, or a channel of its own.
    Place,
}

/// When an owner will try again to take a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retries {
    /// After a short time.
    Soon,
    /// After a message on the channel of the lock, or when the lease ends after this many milliseconds.
    AfterMessage(i64),
    /// Never: it has a place in the queue of LOCK.
    Queued,
}

impl Attempts {
    pub(crate) fn new(db: usize, client: ClientId, now: Millis, retries: Retries) -> Self {
        let progress = if retries == Retries::Queued { Progress::Waiting } else { Progress::Tried };
        let (first, last, seen) = (now, now, now);
        Self {
            db,
            client,
            first,
            last,
            interval_ms: 0,
            retries,
            owner_is_value: true,
            caller: Caller::Identified,
            progress,
            seen,
            ended_holds: 0,
        }
    }

    /// False after a single attempt, after which the caller may have left.
    pub(crate) fn is_wait(&self) -> bool {
        self.progress != Progress::Tried
    }

    /// Whether one caller has been waiting for a lock since the first attempt.
    pub(crate) fn is_measured_wait(&self) -> bool {
        self.is_wait() && self.caller == Caller::Identified
    }

    /// How long the owner has waited, if the server notices at `now` that it has left without a word. `None` if it has
    /// made a single attempt.
    pub(crate) fn waited_in_vain_ms(&self, now: Millis) -> Option<i64> {
        let is_queued = self.retries == Retries::Queued;
        let end = if is_queued { self.last.max(Millis(now.0 - LOCK_PLACE_KEPT_MS)) } else { self.seen };
        self.is_wait().then(|| end.since(self.first))
    }

    /// Whether the `next` attempt of a thread of Redisson belongs to another call, so that the thread has given up this
    /// one. A call tries twice at its start, and later only after a release, or when the lease should have ended. A
    /// caller that gets the lock must never count, so in doubt the wait continues.
    fn is_given_up_before(&self, next: &Self, last_release: Millis) -> bool {
        /// The timer of a client can be early.
        const SLACK_MS: i64 = 100;
        /// A late message also causes an attempt, so a younger wait is assumed to continue.
        const WAIT_MS_MIN: i64 = 400;
        /// For so long, a release explains any number of attempts: an asynchronous call, such as that of a fenced lock,
        /// also tries once for each earlier message that its process has not used.
        const BURST_MS: i64 = 250;
        let Retries::AfterMessage(left_ms) = self.retries else { return false };
        let silent_ms = next.last.since(self.last);
        let is_second = self.progress != Progress::Retrying && silent_ms <= POLLING_WAITER_MS_MAX;
        !is_second
            && self.ended_holds == next.ended_holds
            && next.last.since(last_release) >= BURST_MS
            && silent_ms < left_ms - SLACK_MS
            && next.last.since(self.first) >= WAIT_MS_MIN
    }

    /// Whether the owner still tries to take the lock; false if it waits in the queue of LOCK. `has_subscribers`: a
    /// client subscribes to the channel of the lock.
    pub(crate) fn is_trying(&self, now: Millis, has_subscribers: bool) -> bool {
        let timeout_ms = match self.retries {
            Retries::AfterMessage(left_ms) if has_subscribers => POLLING_WAITER_MS_MAX.saturating_add(left_ms),
            Retries::AfterMessage(_) | Retries::Soon => POLLING_WAITER_MS_MAX,
            Retries::Queued => return false,
        };
        now.since(self.last) <= timeout_ms
    }

    /// Whether an owner that polls has missed its next attempt, and the `newest` wait for its lock has begun since its
    /// last one. Then its caller has probably given up, and has come back under a new owner.
    pub(crate) fn is_replaced(&self, newest: Millis, now: Millis) -> bool {
        /// Attempts that come closer together say nothing about when the next one is due.
        const INTERVAL_MS_MIN: i64 = 50;
        self.retries == Retries::Soon
            && newest > self.first
            && newest >= self.last
            && now.since(self.last) >= self.interval_ms.max(INTERVAL_MS_MIN)
    }

    /// Whether the owner tries again when it gets a message.
    pub(crate) fn awaits_message(&self) -> bool {
        matches!(self.retries, Retries::AfterMessage(_))
    }
}

/// The owners that have failed to take one lock.
#[derive(Default)]
struct Contenders {
    owners: IndexMap<Box<[u8]>, Attempts, ahash::RandomState>,
    /// Counts the holds of the lock that have ended, and wraps.
    ended_holds: u32,
    last_release: Millis,
}

/// The failed attempts by key, and then by owner.
#[derive(Default)]
pub(crate) struct FailedAttempts {
    by_key: IndexMap<Box<[u8]>, Contenders, ahash::RandomState>,
    /// The number of keys at the start of `by_key` that [`FailedAttempts::remove_old`] has yet to visit.
    unvisited: usize,
    len: usize,
    /// The sizes of all owners, each with its key.
    bytes: usize,
}

impl FailedAttempts {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of owners, added up over all keys.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds an attempt. A later attempt of the same wait keeps the time of the first one. `is_subscribed_thread`
    /// returns whether the owner is a thread of Redisson, and a client listens for releases of the lock.
    ///
    /// Returns the attempts of a caller that has left: an earlier call of that thread, or this attempt if there is no
    /// room to follow it.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        owner: &[u8],
        mut attempt: Attempts,
        is_subscribed_thread: impl FnOnce() -> bool,
    ) -> Option<Attempts> {
        let bytes = key.len() + owner.len();
        let full = self.len >= REMEMBERED_CLIENTS_MAX || self.bytes + bytes > REMEMBERED_OWNER_BYTES_MAX;
        let dropped = Some(attempt).filter(|attempt| !attempt.is_wait());
        let Contenders { owners, ended_holds, last_release } = match self.by_key.get_mut(key) {
            Some(contenders) => contenders,
            None if full => return dropped,
            None => self.by_key.entry(key.into()).or_default(),
        };
        attempt.ended_holds = *ended_holds;
        match owners.get_mut(owner).filter(|known| known.db == attempt.db) {
            Some(known) if known.is_given_up_before(&attempt, *last_release) && is_subscribed_thread() => {
                // If a release has explained the first attempt of the new call, this is its second.
                let is_second = attempt.last.since(known.last) <= POLLING_WAITER_MS_MAX;
                attempt.progress = if is_second { Progress::Waiting } else { Progress::Tried };
                return Some(std::mem::replace(known, attempt));
            }
            Some(known) => {
                let first = if known.caller == Caller::Anonymous { attempt.first } else { known.first };
                let interval_ms = attempt.last.since(known.last);
                *known = Attempts { first, interval_ms, progress: Progress::Retrying, ..attempt };
            }
            None if full => return dropped,
            None => {
                if owners.insert(owner.into(), attempt).is_none() {
                    (self.len, self.bytes) = (self.len + 1, self.bytes + bytes);
                }
            }
        }
        None
    }

    /// A hold of `key` has ended, which wakes those that wait for a message.
    pub(crate) fn hold_ended(&mut self, key: &[u8], now: Millis) {
        if let Some(contenders) = self.by_key.get_mut(key) {
            contenders.ended_holds = contenders.ended_holds.wrapping_add(1);
            contenders.last_release = now;
        }
    }

    /// Removes and returns the attempts of an owner, which has taken the lock or left its queue.
    pub(crate) fn remove(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Option<Attempts> {
        let owners = &mut self.by_key.get_mut(key)?.owners;
        let found = owners.get(owner).copied().filter(|found| found.db == db)?;
        owners.swap_remove(owner);
        owners.shrink_if_sparse();
        if owners.is_empty() {
            self.by_key.swap_remove(key);
        }
        (self.len, self.bytes) = (self.len - 1, self.bytes - key.len() - owner.len());
        debug_assert!(self.len > 0 || self.by_key.is_empty(), "`len` counts the owners of all keys");
        Some(found)
    }

    /// The owners that tried to take a lock, in no defined order.
    pub(crate) fn of(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (&[u8], &Attempts)> {
        let owners = self.by_key.get(key).into_iter().flat_map(|contenders| &contenders.owners);
        owners.filter(move |(_, attempts)| attempts.db == db).map(|(owner, attempts)| (&**owner, attempts))
    }

    /// The attempts of one owner to take a lock.
    pub(crate) fn get(&self, db: usize, key: &[u8], owner: &[u8]) -> Option<&Attempts> {
        self.by_key.get(key)?.owners.get(owner).filter(|found| found.db == db)
    }

    /// The keys of all these locks, each with the database of the first owner.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.by_key.iter().filter_map(|(key, all)| Some((all.owners.values().next()?.db, &**key)))
    }

    /// The key, owner and attempts of all owners.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8], &Attempts)> {
        self.by_key.iter().flat_map(|(key, all)| all.owners.iter().map(|(owner, found)| (&**key, &**owner, found)))
    }

    /// Removes the owners that have given up, from about a thousand at a time. Returns true after the last key; the
    /// next call begins again. `sign_of` gets a key, an owner and its attempts, and `removed` a key and the attempts.
    pub(crate) fn remove_old(
        &mut self,
        now: Millis,
        mut sign_of: impl FnMut(&[u8], &[u8], &Attempts) -> Sign,
        mut removed: impl FnMut(&[u8], &Attempts),
    ) -> bool {
        const OWNERS_AT_ONCE: usize = 1000;
        let (key_count, mut visited) = (self.by_key.len(), 0);
        self.unvisited = if self.unvisited == 0 { key_count } else { self.unvisited.min(key_count) };
        // From the end, so that a removal moves no key that was not visited.
        while self.unvisited > 0 && visited < OWNERS_AT_ONCE {
            self.unvisited -= 1;
            let (key, Contenders { owners, .. }) =
                self.by_key.get_index_mut(self.unvisited).expect("an index below the length");
            visited += owners.len();
            owners.retain(|owner, attempts| {
                let sign = sign_of(key, owner, attempts);
                let waits = sign == Sign::Place || attempts.is_trying(now, sign == Sign::Subscriber);
                if sign == Sign::Place && attempts.progress == Progress::Tried {
                    attempts.progress = Progress::Waiting;
                }
                if waits && sign != Sign::None {
                    attempts.seen = now;
                } else if !waits {
                    removed(key, attempts);
                    (self.len, self.bytes) = (self.len - 1, self.bytes - key.len() - owner.len());
                }
                waits
            });
            owners.shrink_if_sparse();
            if owners.is_empty() {
                self.by_key.swap_remove_index(self.unvisited);
            }
        }
        self.by_key.shrink_if_sparse();
        self.unvisited == 0
    }
}

/// Tells keys that clients wait for from keys that refuse a duplicate now and then. There can be millions of those, so
/// it has one slot for each class of keys. A key that loses its slot begins again.
#[derive(Default)]
pub(crate) struct Refusals(Vec<RefusedKey>);

#[derive(Clone, Copy, Default)]
struct RefusedKey {
    hash: u64,
    last: Millis,
    count: usize,
}

impl Refusals {
    /// Counts a refusal of the key with this hash. Returns whether clients keep being refused on it.
    pub(crate) fn is_repeated(&mut self, hash: u64, now: Millis) -> bool {
        const SLOTS: usize = 1024;
        self.0.resize(SLOTS, RefusedKey::default());
        let slot = &mut self.0[hash as usize % SLOTS];
        let earlier = if slot.hash == hash && now.since(slot.last) <= POLLING_WAITER_MS_MAX { slot.count } else { 0 };
        *slot = RefusedKey { hash, last: now, count: earlier + 1 };
        slot.count >= CONTENDED_REFUSALS_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_at(attempts: &mut FailedAttempts, ms: i64, key: &str, owner: &str) {
        let attempt = Attempts::new(0, 1, Millis(ms), Retries::AfterMessage(30_000));
        attempts.add(key.as_bytes(), owner.as_bytes(), attempt, || false);
    }

    fn sweep(attempts: &mut FailedAttempts, ms: i64, queued: &str) {
        let sign_of = |_: &[u8], owner: &[u8], _: &_| if owner == queued.as_bytes() { Sign::Place } else { Sign::None };
        while !attempts.remove_old(Millis(ms), sign_of, |_, _| {}) {}
    }

    #[test]
    fn an_owner_waits_while_it_tries_again() {
        let mut attempts = FailedAttempts::default();
        (0..=2000).step_by(500).for_each(|ms| try_at(&mut attempts, ms, "k", "a"));
        let (_, found) = attempts.of(0, b"k").next().expect("a waits");
        assert_eq!((found.first, found.is_trying(Millis(3000), false)), (Millis(0), true));
        assert_eq!((found.is_trying(Millis(3001), false), found.is_trying(Millis(33_000), true)), (false, true));
        sweep(&mut attempts, 33_001, "a");
        assert!(!attempts.is_empty());
        sweep(&mut attempts, 33_001, "");
        assert!(attempts.is_empty());
    }

    #[test]
    fn memory_is_limited_however_many_owners_try() {
        let mut attempts = FailedAttempts::default();
        (0..2 * REMEMBERED_CLIENTS_MAX).for_each(|n| try_at(&mut attempts, 0, &format!("k{}", n % 3), &n.to_string()));
        (0..REMEMBERED_CLIENTS_MAX).for_each(|n| try_at(&mut attempts, 0, &format!("other{n}"), "a"));
        assert_eq!((attempts.iter().count(), attempts.len), (REMEMBERED_CLIENTS_MAX, REMEMBERED_CLIENTS_MAX));
        assert!(attempts.remove(0, b"k1", b"1").is_some() && attempts.remove(0, b"k1", b"1").is_none());
        assert_eq!(attempts.len, REMEMBERED_CLIENTS_MAX - 1);
        sweep(&mut attempts, 100_000, "0");
        assert!(attempts.by_key[&b"k0"[..]].owners.capacity() < 100);
    }

    #[test]
    fn memory_is_limited_however_long_the_names_are() {
        let mut attempts = FailedAttempts::default();
        let long = "k".repeat(REMEMBERED_OWNER_BYTES_MAX / 4);
        (0..9).for_each(|n| try_at(&mut attempts, 0, &format!("{long}{n}"), "a"));
        assert_eq!(attempts.iter().count(), 3);
        sweep(&mut attempts, 100_000, "");
        assert_eq!(attempts.bytes, 0);
    }
}
