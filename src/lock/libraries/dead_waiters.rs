//! Lets Redisson's fair lock pass the waiters that have died or given up. Each would block it for five minutes.
//!
//! A waiter is *dead* if it has been [absent](super::fair_queue) for [`ABSENT_MS_MAX`]. A moment is not enough, because
//! Redisson joins the queue before it subscribes. To remove a waiter cannot give a lock two holders. One that lives
//! only loses its place, because its next subscription [wakes it](super::wakeups::missed_message).
//!
//! The locks are found through the channels of their waiters. The name of a queue proves less: with an old
//! `NameMapper`, it leads to a lock that always seems free, and to channels on which nobody listens. So it only serves
//! for the waiters that an earlier server has left behind, and only if no owner in that queue listens on any channel.

use super::channels::{AwaitedChannels, fair_waiter_of_channel};
use super::fair_queue::{FairQueue, first_owners, listeners};
use crate::base::time::Millis;
use crate::data_types::value::List;
use crate::lock::Name;
use crate::lock::format::redisson::{key_of_name, name_of_fair_queue, redisson_keys, split_owner};
use crate::lock::format::{Change, Keys};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

/// Long enough for a client to reconnect and subscribe again.
pub(crate) const ABSENT_MS_MAX: i64 = 5000;
/// After a longer time between two rounds, the server has not served subscriptions either.
const ROUND_GAP_MS_MAX: i64 = 2500;

/// The fair locks that have waiters.
#[derive(Default)]
pub(crate) struct DeadWaiters {
    /// By the name in their channels, which all databases share.
    locks: BTreeMap<Box<[u8]>, FairLock>,
    last_round: Millis,
}

#[derive(Default)]
struct FairLock {
    /// Since when each absent waiter has been so.
    absences: BTreeMap<Vec<u8>, Millis>,
    /// While only the name of its queue is known: the owners that were found in it. No other one can count as dead.
    inherited: Option<BTreeSet<Vec<u8>>>,
}

/// A fair lock that is free although it has a queue. The caller makes the changes, and wakes the first waiter.
pub(crate) struct FreeFairLock {
    pub(crate) db: usize,
    pub(crate) key: Box<[u8]>,
    pub(crate) dead_count: usize,
    /// They remove the dead waiters.
    pub(crate) changes: Vec<Change>,
}

impl DeadWaiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Event: somebody has listened on these channels since the last round, if only for a moment.
    pub(crate) fn heard(&mut self, channels: impl IntoIterator<Item = Name>) {
        for channel in channels {
            if let Some((name, owner)) = fair_waiter_of_channel(&channel) {
                let lock = self.locks.entry(name.into()).or_default();
                lock.absences.remove(owner);
                lock.inherited = None;
            }
        }
    }

    /// Event: the data with which this server has begun to serve contain this list.
    pub(crate) fn found(&mut self, key: &[u8], list: &List) {
        let Some(name) = name_of_fair_queue(key) else { return };
        let unheard = || FairLock { inherited: Some(BTreeSet::new()), ..FairLock::default() };
        if let Some(owners) = &mut self.locks.entry(name.into()).or_insert_with(unheard).inherited {
            owners.extend(first_owners(list));
        }
    }

    /// Event: living waiters may have been unable to subscribe. Each gets its whole time again.
    pub(crate) fn restart(&mut self) {
        self.locks.values_mut().for_each(|lock| lock.absences.clear());
    }

    /// Looks at the queues in the databases `dbs`. Must be called about once a second. O(waiters).
    /// `all_channels` returns each channel that has a subscriber, and is only called before an inherited waiter goes.
    pub(crate) fn run_round<'a>(
        &mut self,
        keys: &dyn Keys,
        dbs: &[usize],
        (channels, all_channels): (&AwaitedChannels, impl FnOnce() -> Vec<&'a [u8]>),
        now: Millis,
    ) -> Vec<FreeFairLock> {
        if now.since(std::mem::replace(&mut self.last_round, now)) > ROUND_GAP_MS_MAX {
            self.restart();
        }

        let listening = LazyCell::new(|| -> BTreeSet<_> {
            all_channels().into_iter().filter_map(split_owner).map(|(_, owner)| owner).collect()
        });
        let mut free = Vec::new();
        self.locks.retain(|name, FairLock { absences, inherited }| {
            let (earlier, mut has_queue) = (std::mem::take(absences), false);
            for &db in dbs {
                let Some(key) = key_of_name(name, |key| keys.stored(db, key).is_some()) else { continue };
                let queue = FairQueue::of(keys, channels, db, key);
                if !queue.is_stored() {
                    continue;
                }
                has_queue = true;

                // The time counts while the lock is held too, so that its release need not wait for it.
                let (owners, mut dead) = (queue.owners(), Vec::new());
                let may_be_dead = |owner: &Vec<u8>| inherited.as_ref().is_none_or(|known| known.contains(owner));
                for owner in owners.iter().filter(|owner| may_be_dead(owner) && queue.is_absent(owner)) {
                    let since = earlier.get(owner).copied().unwrap_or(now);
                    if now.since(since) >= ABSENT_MS_MAX {
                        dead.push(owner);
                    }
                    absences.insert(owner.clone(), since);
                }

                if keys.stored(db, key).is_some() {
                    continue;
                }
                if inherited.is_some() && !dead.is_empty() && owners.iter().any(|it| listening.contains(&it[..])) {
                    return false;
                }
                let changes = dead.iter().flat_map(|owner| queue.removal(owner)).collect();
                free.push(FreeFairLock { db, key: key.into(), dead_count: dead.len(), changes });
            }

            if inherited.is_some() {
                return !absences.is_empty();
            }
            // A waiter that was removed joins the queue again without a new subscription.
            has_queue || redisson_keys(name).any(|key| listeners(channels, key).next().is_some())
        });
        free
    }
}
