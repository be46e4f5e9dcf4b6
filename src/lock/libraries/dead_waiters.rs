//! Lets Redisson's fair lock pass the waiters that have died or given up. Each would block it for five minutes.
//!
//! A waiter is *dead* if it has been [absent](super::fair_queue) for [`ABSENT_MS_MAX`]. A moment is not enough, because
//! Redisson joins the queue before it subscribes. To remove a waiter cannot give a lock two holders. One that lives
//! only loses its place, because its next subscription [wakes it](super::wakeups::missed_message).
//!
//! The locks are found through the channels of their waiters, and never through the names of their queues. With an old
//! `NameMapper`, the name of a queue leads to a lock that always seems free, and to channels on which nobody listens.

use super::channels::{AwaitedChannels, fair_waiter_of_channel};
use super::fair_queue::{FairQueue, listeners};
use crate::base::time::Millis;
use crate::lock::Name;
use crate::lock::format::redisson::{key_of_name, redisson_keys};
use crate::lock::format::{Change, Keys};
use std::collections::BTreeMap;

/// Long enough for a client to reconnect and subscribe again.
pub(crate) const ABSENT_MS_MAX: i64 = 5000;
/// After a longer time between two rounds, the server has not served subscriptions either.
const ROUND_GAP_MS_MAX: i64 = 2500;

/// Since when each absent waiter of a lock has been so.
type Absences = BTreeMap<Vec<u8>, Millis>;

/// The fair locks that have waiters.
#[derive(Default)]
pub(crate) struct DeadWaiters {
    /// By the name in their channels, which all databases share.
    locks: BTreeMap<Box<[u8]>, Absences>,
    last_round: Millis,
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
                self.locks.entry(name.into()).or_default().remove(owner);
            }
        }
    }

    /// Event: living waiters may have been unable to subscribe. Each gets its whole time again.
    pub(crate) fn restart(&mut self) {
        self.locks.values_mut().for_each(Absences::clear);
    }

    /// Looks at the queues in the databases `dbs`. Must be called about once a second. O(waiters).
    pub(crate) fn run_round(
        &mut self,
        keys: &dyn Keys,
        dbs: &[usize],
        channels: &AwaitedChannels,
        now: Millis,
    ) -> Vec<FreeFairLock> {
        if now.since(std::mem::replace(&mut self.last_round, now)) > ROUND_GAP_MS_MAX {
            self.restart();
        }

        let mut free = Vec::new();
        self.locks.retain(|name, absences| {
            let (earlier, mut has_queue) = (std::mem::take(absences), false);
            for &db in dbs {
                let Some(key) = key_of_name(name, |key| keys.stored(db, key).is_some()) else { continue };
                let queue = FairQueue::of(keys, channels, db, key);
                if !queue.is_stored() {
                    continue;
                }
                has_queue = true;

                // The time counts while the lock is held too, so that its release need not wait for it.
                let mut dead = Vec::new();
                for owner in queue.owners().into_iter().filter(|owner| queue.is_absent(owner)) {
                    let since = earlier.get(&owner).copied().unwrap_or(now);
                    if now.since(since) >= ABSENT_MS_MAX {
                        dead.push(owner.clone());
                    }
                    absences.insert(owner, since);
                }

                if keys.stored(db, key).is_none() {
                    let changes = dead.iter().flat_map(|owner| queue.removal(owner)).collect();
                    free.push(FreeFairLock { db, key: key.into(), dead_count: dead.len(), changes });
                }
            }

            // A waiter that was removed joins the queue again without a new subscription.
            has_queue || redisson_keys(name).any(|key| listeners(channels, key).next().is_some())
        });
        free
    }
}
