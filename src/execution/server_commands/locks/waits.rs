//! Finds the owners that wait for a key, and the keys for which owners wait. Such a key may be missing, or no lock.
//!
//! The sources are the queue of LOCK, the queue of Redisson's fair lock, failed attempts, and subscriptions.

use super::clients::ClientLabels;
use crate::base::limits::{LOCK_OWNERS_MAX, REMEMBERED_CLIENTS_MAX};
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::database::keyspace::HeldLock;
use crate::execution::engine::Engine;
use crate::execution::pubsub::Kind;
use crate::execution::session::Session;
use crate::lock::claim::Claim;
use crate::lock::clients::ClientLabel;
use crate::lock::deadlock::Wait;
use crate::lock::format::Lock;
use crate::lock::libraries::channels::Awaited;
use crate::lock::request::Mode;
use crate::lock::view::attempts::{Attempts, Caller, FailedAttempts};
use crate::lock::view::waiting::has_subscribers;
use crate::lock::{self, LockName, NAME_BYTES_MAX};
use crate::protocol::request::ClientId;
use ahash::AHashSet;
use indexmap::{IndexMap, IndexSet};
use std::sync::Arc;

/// An owner that waits for a lock.
pub(super) struct Waiter {
    /// Empty if the client is only known as a subscriber.
    pub(super) owner: Vec<u8>,
    /// The start of the wait; `None` if the owner is anonymous, or only known from a subscription or the queue of a
    /// fair lock.
    pub(super) since: Option<Millis>,
    pub(super) client: Option<ClientLabel>,
    /// Whether it has a place in the queue of a fair lock, although nobody listens for it.
    pub(super) is_absent: bool,
}

/// The start of the wait and the client of each owner that waits, if they are known.
type WaitsByOwner = IndexMap<Vec<u8>, Option<(Option<Millis>, ClientId)>, ahash::RandomState>;

/// Reads what the engine knows about locks, and finds their clients.
#[derive(Clone, Copy)]
pub(super) struct LockView<'a> {
    pub(super) engine: &'a Engine,
    pub(super) clients: &'a ClientLabels,
}

impl<'a> LockView<'a> {
    pub(super) fn value(self, db: usize, key: &[u8]) -> Option<&'a Value> {
        self.engine.state().value(db, key)
    }

    /// An item with the keys beside it.
    pub(super) fn read(self, item: HeldLock<'a>) -> Lock<'a> {
        Lock { item, keys: self.engine.state(), now: self.engine.now() }
    }

    pub(super) fn attempts(self) -> &'a FailedAttempts {
        &self.engine.lock_observation().attempts
    }

    /// The sessions that subscribe to a channel, or to the shard channel with its name.
    fn listeners(self, channel: &[u8]) -> impl Iterator<Item = &'a Arc<Session>> {
        let pubsub = self.engine.clients().pubsub();
        pubsub.receivers(Kind::Channel, channel).chain(pubsub.receivers(Kind::Shard, channel))
    }

    /// The keys for which owners wait, each with their number. O(number of waiters).
    pub(super) fn awaited(self) -> impl Iterator<Item = (LockName, usize)> {
        let counted = self.maybe_awaited().into_iter().map(move |(db, key)| (self.count_waiters(db, &key), db, key));
        counted.filter_map(|(count, db, key)| (count > 0).then_some(((db, key), count)))
    }

    /// The keys for which owners wait or have just waited.
    pub(super) fn maybe_awaited(self) -> IndexSet<LockName, ahash::RandomState> {
        let tried = self.attempts().iter().map(|(key, _, attempts)| (attempts.db, key));
        let names: IndexSet<_, ahash::RandomState> =
            tried.chain(self.subscribed_keys().take(REMEMBERED_CLIENTS_MAX)).collect();
        let mut names: IndexSet<LockName, ahash::RandomState> =
            names.into_iter().map(|(db, key)| (db, key.into())).collect();
        names.extend(self.engine.waiters().locks().locks().take(REMEMBERED_CLIENTS_MAX));
        names.retain(|(_, key)| !self.engine.known_locks().names.excludes(key));
        names
    }

    /// The database and the key for which each subscriber of the channel of a lock waits.
    fn subscribed_keys(self) -> impl Iterator<Item = (usize, &'a [u8])> {
        let channels = self.engine.clients().pubsub().awaited().iter();
        let known = channels.filter_map(|channel| Some((Awaited::of_subscription(channel, false)?, channel)));
        known.filter(|((_, name), _)| name.len() <= NAME_BYTES_MAX).flat_map(move |((awaited, name), channel)| {
            let dbs = self.listeners(channel).map(|session| session.activity.activity().db);
            dbs.filter_map(move |db| Some((db, awaited.key(name, |key| self.value(db, key).is_some())?)))
        })
    }

    /// The clients that wait for a message about `key`, and what they take it for. One client stands for all threads of
    /// a process.
    pub(super) fn subscribers(self, db: usize, key: &[u8]) -> Vec<(Awaited, ClientId)> {
        let mut found = Vec::new();
        for (awaited, channel) in Awaited::channels_of(key) {
            let sessions = self.listeners(&channel).filter(|session| session.activity.activity().db == db);
            found.extend(sessions.map(|session| (awaited, session.id)));
        }
        found
    }

    /// The owners that have failed to take a lock and may try again. If it is free, those that poll have probably given
    /// up.
    fn recent_owners(self, db: usize, key: &[u8]) -> impl Iterator<Item = (&'a [u8], &'a Attempts)> {
        let mut owners = self.attempts().of(db, key).peekable();
        let value = owners.peek().and_then(|_| self.value(db, key));
        let is_string = matches!(value, Some(Value::String(_)));
        let subscribed = owners.peek().is_some() && has_subscribers(self.engine.clients().pubsub(), key, is_string);
        owners.filter(move |(_, attempts)| {
            attempts.is_trying(self.engine.now(), subscribed)
                && (value.is_some() || subscribed && attempts.awaits_message())
        })
    }

    /// Those of them that have tried more than once.
    fn trying_owners(self, db: usize, key: &[u8]) -> impl Iterator<Item = (&'a [u8], &'a Attempts)> {
        self.recent_owners(db, key).filter(|(_, attempts)| attempts.is_wait())
    }

    /// Whether an owner waits for a key, or has just failed to take it.
    pub(super) fn is_wanted(self, db: usize, key: &[u8]) -> bool {
        self.recent_owners(db, key).next().is_some() || self.count_named_waiters(db, key) > 0
    }

    /// [`LockView::count_waiters`] without the subscribers, which is faster. Does not read the queue of a fair lock,
    /// and assumes that the owners which try again and again are in it. O(number of these owners).
    pub(super) fn count_named_waiters(self, db: usize, key: &[u8]) -> usize {
        self.engine.waiters().locks().owner_count(db, key) + self.count_unqueued(db, key)
    }

    fn count_unqueued(self, db: usize, key: &[u8]) -> usize {
        let queues = self.engine.waiters().locks();
        let trying = self.trying_owners(db, key).filter(|(owner, _)| !queues.has_place(db, key, owner));
        trying.count().max(self.engine.fair_queue(db, key).len())
    }

    /// The number of owners that wait for a key. Subscribers count if no attempt of theirs is known: those of a
    /// semaphore or a latch, and all after a change of the leader.
    pub(super) fn count_waiters(self, db: usize, key: &[u8]) -> usize {
        let unqueued = Some(self.count_unqueued(db, key)).filter(|count| *count > 0);
        self.engine.waiters().locks().owner_count(db, key) + unqueued.unwrap_or_else(|| self.subscribers(db, key).len())
    }

    /// The number of owners in the queues that [`LockView::waiters`] leaves out.
    pub(super) fn unread_waiters(self, db: usize, key: &[u8]) -> usize {
        let queues = [self.engine.waiters().locks().owner_count(db, key), self.engine.fair_queue(db, key).len()];
        queues.iter().map(|len| len.saturating_sub(LOCK_OWNERS_MAX)).sum()
    }

    /// The owners that wait for a key: the first [`LOCK_OWNERS_MAX`] in the queue of LOCK and in that of
    /// Redisson's fair lock, then the owners that try again and again, or else the subscribers.
    pub(super) fn waiters(self, db: usize, key: &[u8]) -> Vec<Waiter> {
        let label = |client| self.clients.get(self.engine, client);
        let queue = self.engine.fair_queue(db, key);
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
        let queues = self.engine.waiters().locks();
        let queue = queues.owners(db, key).take(LOCK_OWNERS_MAX);
        let mut owners: WaitsByOwner =
            queue.map(|(owner, client, since)| (lock::shorten_owner(owner), Some((Some(since), client)))).collect();
        for owner in self.engine.fair_queue(db, key).owners() {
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
    pub(super) fn polling_waits(self) -> Vec<Wait> {
        let now = self.engine.now();
        let polling = self.attempts().iter().filter(|(key, owner, attempts)| {
            let may_wait = !owner.is_empty() && !attempts.owner_is_value && attempts.is_trying(now, true);
            let pubsub = self.engine.clients().pubsub();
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
