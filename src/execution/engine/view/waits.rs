//! Finds the owners that wait for a key, and the keys for which owners wait. Such a key may be missing, or no lock.
//!
//! The sources are the queue of LOCK, the queue of Redisson's fair lock, failed attempts, and subscriptions.
//!
//! The server remembers a silent owner for a second, because it may return. A caller that retries under a new owner
//! would count twice for that time, so an owner stops counting once it is silent and a newer one waits.

use super::LockView;
use crate::base::limits::{LOCK_OWNERS_MAX, REMEMBERED_CLIENTS_MAX};
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::execution::pubsub::Kind;
use crate::execution::session::Session;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::libraries::channels::Awaited;
use crate::lock::libraries::fair_queue::FairQueue;
use crate::lock::native::claim::{Claim, Order};
use crate::lock::native::deadlock::Wait;
use crate::lock::native::queue::Place;
use crate::lock::native::request::Mode;
use crate::lock::view::attempts::{Attempts, Caller, FailedAttempts};
use crate::lock::view::waiting::has_subscribers;
use crate::lock::{self, LockName, NAME_BYTES_MAX};
use crate::protocol::request::ClientId;
use ahash::AHashSet;
use indexmap::{IndexMap, IndexSet};
use std::sync::Arc;

/// An owner that waits for a lock.
pub(crate) struct Waiter {
    /// Empty if the client is only known as a subscriber.
    pub(crate) owner: Vec<u8>,
    /// The start of the wait; `None` if the owner is anonymous, or only known from a subscription or the queue of a
    /// fair lock.
    pub(crate) since: Option<Millis>,
    pub(crate) client: Option<ClientLabel>,
    /// Whether it has a place in the queue of a fair lock, although nobody listens for it.
    pub(crate) is_absent: bool,
}

/// The start of the wait and the client of each owner that waits, if they are known.
type WaitsByOwner = IndexMap<Vec<u8>, Option<(Option<Millis>, ClientId)>, ahash::RandomState>;

impl<'a> LockView<'a> {
    pub(crate) fn value(self, db: usize, key: &[u8]) -> Option<&'a Value> {
        self.state.value(db, key)
    }

    pub(crate) fn attempts(self) -> &'a FailedAttempts {
        &self.observation.attempts
    }

    fn fair_queue<'k>(self, db: usize, key: &'k [u8]) -> FairQueue<'k>
    where
        'a: 'k,
    {
        FairQueue::of(self.state, self.clients.pubsub().awaited(), db, key)
    }

    /// The sessions that subscribe to a channel, or to the shard channel with its name.
    fn listeners(self, channel: &[u8]) -> impl Iterator<Item = &'a Arc<Session>> {
        let pubsub = self.clients.pubsub();
        pubsub.receivers(Kind::Channel, channel).chain(pubsub.receivers(Kind::Shard, channel))
    }

    /// The keys for which owners wait and all awaited strings, each with that number. O(number of waiters).
    pub(crate) fn awaited(self) -> impl Iterator<Item = (LockName, usize)> {
        let counted = self.maybe_awaited().into_iter().map(move |(db, key)| (self.count_waiters(db, &key), db, key));
        let is_awaited_string = move |db, key: &[u8]| self.lock(db, key).is_some_and(|lock| !lock.lease.is_lock());
        counted.filter_map(move |(count, db, key)| {
            (count > 0 || is_awaited_string(db, &key)).then_some(((db, key), count))
        })
    }

    /// The number of owners that wait for any key.
    pub(crate) fn waiter_count(self) -> usize {
        self.count_once(&self.awaited().collect::<Vec<_>>())
    }

    /// The sum of the waiters of these keys, in which a request of MLOCK counts once.
    pub(crate) fn count_once(self, awaited: &[(LockName, usize)]) -> usize {
        let (mut requests, mut others) = (AHashSet::new(), 0);
        for ((db, key), waiters) in awaited {
            let orders: Vec<_> = self.queued(*db, key).map(|(order, _)| order).collect();
            others += waiters.saturating_sub(orders.len());
            requests.extend(orders);
        }
        requests.len() + others
    }

    /// The keys for which owners wait or have just waited.
    pub(crate) fn maybe_awaited(self) -> IndexSet<LockName, ahash::RandomState> {
        let tried = self.attempts().iter().map(|(key, _, attempts)| (attempts.db, key));
        let names: IndexSet<_, ahash::RandomState> =
            tried.chain(self.subscribed_keys().take(REMEMBERED_CLIENTS_MAX)).collect();
        let mut names: IndexSet<LockName, ahash::RandomState> =
            names.into_iter().map(|(db, key)| (db, key.into())).collect();
        names.extend(self.queues.locks().take(REMEMBERED_CLIENTS_MAX));
        names.retain(|(_, key)| !self.known.names.excludes(key));
        names
    }

    /// The database and the key for which each subscriber of the channel of a lock waits.
    fn subscribed_keys(self) -> impl Iterator<Item = (usize, &'a [u8])> {
        let channels = self.clients.pubsub().awaited().iter();
        let known = channels.filter_map(|channel| Some((Awaited::of_subscription(channel, false)?, channel)));
        known.filter(|((_, name), _)| name.len() <= NAME_BYTES_MAX).flat_map(move |((awaited, name), channel)| {
            let dbs = self.listeners(channel).map(|session| session.activity.activity().db);
            dbs.filter_map(move |db| Some((db, awaited.key(name, |key| self.value(db, key).is_some())?)))
        })
    }

    /// The clients that wait for a message about `key`, and what they take it for. One client stands for all threads of
    /// a process.
    pub(crate) fn subscribers(self, db: usize, key: &[u8]) -> Vec<(Awaited, ClientId)> {
        let mut found = Vec::new();
        for (awaited, channel) in Awaited::channels_of(key) {
            let sessions = self.listeners(&channel).filter(|session| session.activity.activity().db == db);
            found.extend(sessions.map(|session| (awaited, session.id)));
        }
        found
    }

    /// The places in the queue of LOCK whose owners count as waiters, unsorted.
    fn queued(self, db: usize, key: &[u8]) -> impl Iterator<Item = (Order, &'a Place)> {
        let places = self.queues.places_of(db, key);
        let newest = places.max_by_key(|(order, _)| *order).map(|(order, place)| (order, place.claim.since));
        self.queues.places_of(db, key).filter(move |(order, place)| {
            let is_replaced = |(idle_since, (last, since))| last != *order && since >= idle_since;
            !place.idle_since().zip(newest).is_some_and(is_replaced)
        })
    }

    /// The owners that have failed to take a lock more than once, and may try again. If it is free, those that poll
    /// have probably given up.
    fn trying_owners(self, db: usize, key: &[u8]) -> impl Iterator<Item = (&'a [u8], &'a Attempts)> {
        let mut owners = self.attempts().of(db, key).peekable();
        let value = owners.peek().and_then(|_| self.value(db, key));
        let is_string = matches!(value, Some(Value::String(_)));
        let subscribed = owners.peek().is_some() && has_subscribers(self.clients.pubsub(), key, is_string);
        let waits = self.attempts().of(db, key).map(|(_, attempts)| attempts).filter(|attempts| attempts.is_wait());
        let newest = waits.map(|attempts| attempts.first).max().unwrap_or_default();
        owners.filter(move |(_, attempts)| {
            attempts.is_wait()
                && !attempts.is_replaced(newest, self.now)
                && attempts.is_trying(self.now, subscribed)
                && (value.is_some() || subscribed && attempts.awaits_message())
        })
    }

    /// [`LockView::count_waiters`] without the subscribers, which is faster. Does not read the queue of a fair lock,
    /// and assumes that the owners which try again and again are in it. O(number of owners).
    pub(crate) fn count_named_waiters(self, db: usize, key: &[u8]) -> usize {
        self.queued(db, key).count() + self.count_unqueued(db, key)
    }

    fn count_unqueued(self, db: usize, key: &[u8]) -> usize {
        let queues = self.queues;
        let trying = self.trying_owners(db, key).filter(|(owner, _)| !queues.has_place(db, key, owner));
        trying.count().max(self.fair_queue(db, key).len())
    }

    /// The number of owners that wait for a key. Subscribers count if no attempt of theirs is known: those of a
    /// semaphore or a latch, and all after a change of the leader.
    pub(crate) fn count_waiters(self, db: usize, key: &[u8]) -> usize {
        let unqueued = Some(self.count_unqueued(db, key)).filter(|count| *count > 0);
        self.queued(db, key).count() + unqueued.unwrap_or_else(|| self.subscribers(db, key).len())
    }

    /// The number of owners in the queues that [`LockView::waiters`] leaves out.
    pub(crate) fn unread_waiters(self, db: usize, key: &[u8]) -> usize {
        let queues = [self.queued(db, key).count(), self.fair_queue(db, key).len()];
        queues.iter().map(|len| len.saturating_sub(LOCK_OWNERS_MAX)).sum()
    }

    /// The owners that wait for a key: the first [`LOCK_OWNERS_MAX`] in the queue of LOCK and in that of
    /// Redisson's fair lock, then the owners that try again and again, or else the subscribers.
    pub(crate) fn waiters(self, db: usize, key: &[u8]) -> Vec<Waiter> {
        let label = |client| self.label(client);
        let queue = self.fair_queue(db, key);
        let absent: AHashSet<_> = queue.owners().into_iter().filter(|owner| queue.is_absent(owner)).collect();
        let named = self.waits_by_owner(db, key).into_iter().map(|(owner, known)| Waiter {
            is_absent: absent.contains(&owner),
            owner,
            since: known.and_then(|(since, _)| since),
            client: known.and_then(|(_, client)| label(client)),
        });
        let subscribers = if self.count_unqueued(db, key) == 0 { self.subscribers(db, key) } else { Vec::new() };
        let unnamed = subscribers.into_iter().map(|(_, id)| Waiter {
            owner: Vec::new(),
            since: None,
            client: label(id),
            is_absent: false,
        });
        named.chain(unnamed).collect()
    }

    fn waits_by_owner(self, db: usize, key: &[u8]) -> WaitsByOwner {
        let seen =
            |attempts: &Attempts| ((attempts.caller != Caller::Anonymous).then_some(attempts.first), attempts.client);
        let queues = self.queues;
        let mut queue: Vec<_> = self.queued(db, key).collect();
        queue.sort_unstable_by_key(|(order, _)| *order);
        let queue = queue.into_iter().take(LOCK_OWNERS_MAX).map(|(_, Place { claim, client, .. })| {
            (lock::shorten_owner(&claim.owner), Some((Some(claim.since), *client)))
        });

        let mut owners: WaitsByOwner = queue.collect();
        for owner in self.fair_queue(db, key).owners() {
            let owner = lock::shorten_owner(&owner);
            let known = self.attempts().get(db, key, &owner).map(seen);
            owners.entry(owner).or_insert(known);
        }
        let mut trying: Vec<_> =
            self.trying_owners(db, key).filter(|(owner, _)| !queues.has_place(db, key, owner)).collect();
        trying.sort_by_key(|(_, attempts)| attempts.first);
        for (owner, attempts) in trying {
            owners.entry(owner.to_vec()).or_insert_with(|| Some(seen(attempts)));
        }
        owners
    }

    /// The owners without a place that try again and again. The value of a string names no owner: many clients may use
    /// the same one.
    pub(crate) fn polling_waits(self) -> Vec<Wait> {
        let now = self.now;
        let polling = self.attempts().iter().filter(|(key, owner, attempts)| {
            let may_wait = !owner.is_empty() && !attempts.owner_is_value && attempts.is_trying(now, true);
            let pubsub = self.clients.pubsub();
            may_wait && (attempts.is_trying(now, false) || has_subscribers(pubsub, key, false))
        });
        let waits = polling.map(|(key, owner, attempts)| {
            let (keys, owner) = ([key.into()].into(), owner.into());
            let claim = Claim { db: attempts.db, keys, owner, mode: Mode::Exclusive, since: attempts.first };
            Wait { claim, client: attempts.client, asked: attempts.last, order: None, is_promised: false }
        });
        waits.collect()
    }
}
