//! [`WatchedHolds`]: what the watchdog knows about the keys of one database, by their handles.

use super::Presence;
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::lock::leases::marks::Marks;
use ahash::AHashMap;
use std::collections::{BTreeMap, BTreeSet};

/// The time that a hold spends past one lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extension {
    /// In server time, so that a later step of the wall clock does not move the maximum.
    pub(crate) lease_end: Millis,
    /// The hold lasts through this millisecond, unless the watchdog is asked again before.
    pub(crate) until: Millis,
}

/// Who works under a lock.
enum Worker {
    /// The client that took the lock, or has named its owner in a renewal.
    Holder(Presence),
    /// The only client that has changed the lock since its holder became unknown. It has not named the owner.
    Claimant(Presence),
    /// Several clients have changed the lock, and any of them may work. This doubt never ends.
    Several,
}

/// The holders and the extensions of locks, and which strings scripts have created.
#[derive(Default)]
pub(crate) struct WatchedHolds {
    /// Only this part is in the journal.
    scripted: Marks,
    /// A hold without a [`Worker::Holder`] is in doubt.
    workers: AHashMap<u32, Worker>,
    /// The holds that have outlived a lease; `None` after a renewal.
    extensions: BTreeMap<u32, Option<Extension>>,
    /// [`Extension::until`] of each hold whose timer is not in the timer wheel.
    timers: BTreeSet<(Millis, u32)>,
}

impl WatchedHolds {
    pub(crate) fn is_scripted(&self, handle: u32) -> bool {
        self.scripted.contains(handle)
    }

    /// Whether anything is stored for this handle.
    pub(crate) fn knows(&self, handle: u32) -> bool {
        self.is_scripted(handle) || self.workers.contains_key(&handle) || self.was_extended(handle)
    }

    pub(crate) fn set_scripted(&mut self, handle: u32) {
        self.scripted.insert(handle);
    }

    #[inline]
    pub(crate) fn set_holder(&mut self, handle: u32, holder: Presence) {
        self.workers.insert(handle, Worker::Holder(holder));
    }

    pub(crate) fn is_holder_gone(&self, handle: u32) -> bool {
        matches!(self.workers.get(&handle), Some(Worker::Holder(presence)) if presence.is_gone())
    }

    /// Whether the server knows of no client that works under the lock, so that the next one to change it may claim it.
    #[inline]
    pub(crate) fn is_unclaimed(&self, handle: u32) -> bool {
        self.workers.get(&handle).is_none_or(|worker| match worker {
            Worker::Holder(presence) | Worker::Claimant(presence) => presence.is_unknown(),
            Worker::Several => false,
        })
    }

    pub(crate) fn set_claimant(&mut self, handle: u32, claimant: Presence) {
        self.workers.insert(handle, Worker::Claimant(claimant));
    }

    /// A client has changed a lock that is not unclaimed. Returns whether it is the claimant.
    pub(crate) fn check_author(&mut self, handle: u32, is_author: impl Fn(&Presence) -> bool) -> bool {
        let Some(worker) = self.workers.get_mut(&handle) else { return false };
        if matches!(worker, Worker::Holder(presence) | Worker::Claimant(presence) if !is_author(presence)) {
            *worker = Worker::Several;
        }
        matches!(worker, Worker::Claimant(_))
    }

    /// A client has named the owner. If it is the claimant, it is the holder from now on.
    pub(crate) fn confirm_claim(&mut self, handle: u32, is_author: impl FnOnce(&Presence) -> bool) {
        if let Some(Worker::Claimant(presence)) = self.workers.get(&handle)
            && is_author(presence)
        {
            self.set_holder(handle, presence.clone());
        }
    }

    /// A client of another leader has changed the lock, so what this server knew of its holder is outdated.
    #[inline]
    pub(crate) fn forget_holder(&mut self, handle: u32) {
        if !matches!(self.workers.get(&handle), None | Some(Worker::Several)) {
            self.workers.remove(&handle);
        }
    }

    pub(crate) fn extension(&self, handle: u32) -> Option<Extension> {
        *self.extensions.get(&handle)?
    }

    /// Whether the hold has outlived any of its leases.
    #[inline]
    pub(crate) fn was_extended(&self, handle: u32) -> bool {
        !self.extensions.is_empty() && self.extensions.contains_key(&handle)
    }

    pub(crate) fn extend(&mut self, handle: u32, lease_end: Millis, until: Millis) {
        self.end_extension(handle);
        self.extensions.insert(handle, Some(Extension { lease_end, until }));
        self.timers.insert((until, handle));
    }

    /// The key has got another deadline, or has lost it.
    #[inline]
    pub(crate) fn end_extension(&mut self, handle: u32) {
        if let Some(extension) = self.extensions.get_mut(&handle).and_then(Option::take) {
            self.timers.remove(&(extension.until, handle));
        }
    }

    /// The key was deleted, or is no lock any more.
    #[inline]
    pub(crate) fn remove(&mut self, handle: u32) {
        self.scripted.remove(handle);
        if !self.workers.is_empty() && self.workers.remove(&handle).is_some() {
            self.workers.shrink_if_sparse();
        }
        if self.was_extended(handle) {
            self.end_extension(handle);
            self.extensions.remove(&handle);
        }
    }

    /// Withdraws the time that extensions have been given, so that each is decided again: all of them, or those whose
    /// holder is gone.
    pub(crate) fn review(&mut self, only_gone: bool) {
        let handles = self.extensions.keys().copied().filter(|handle| !only_gone || self.is_holder_gone(*handle));
        for handle in handles.collect::<Vec<_>>() {
            if let Some(Extension { lease_end, .. }) = self.extension(handle) {
                self.extend(handle, lease_end, lease_end);
            }
        }
    }

    /// The holds that are past their lease now.
    pub(crate) fn past_lease(&self) -> impl Iterator<Item = u32> {
        self.timers.iter().map(|(_, handle)| *handle)
    }

    pub(crate) fn next_timer(&self) -> Option<Millis> {
        self.timers.first().map(|(until, _)| Millis(until.0 + 1))
    }

    /// A hold whose [`Extension::until`] has passed. The caller must put its timer into the wheel again.
    pub(crate) fn pop_due(&mut self, now: Millis) -> Option<u32> {
        self.next_timer().filter(|at| *at <= now)?;
        self.timers.pop_first().map(|(_, handle)| handle)
    }
}
