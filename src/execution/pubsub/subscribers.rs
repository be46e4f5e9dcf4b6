//! The subscribers of one channel or pattern, in order of subscription.

use crate::lock::libraries::turns::SubscriptionId;
use smallvec::SmallVec;

/// Subscribers in ascending order of subscription. Unsubscribing leaves an empty entry; when half of the entries are
/// empty, they are removed. So unsubscribing costs a binary search, publishing visits an array, and a single
/// subscriber, which is the usual case for a lock, needs no heap memory.
#[derive(Debug)]
pub(super) struct Subscribers<S> {
    entries: SmallVec<Entry<S>, 1>,
    empty: usize,
}

#[derive(Debug)]
struct Entry<S> {
    id: SubscriptionId,
    subscriber: Option<S>,
}

impl<S> Default for Subscribers<S> {
    fn default() -> Self {
        Self { entries: SmallVec::new(), empty: 0 }
    }
}

impl<S> Subscribers<S> {
    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.empty
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (SubscriptionId, &S)> {
        self.entries.iter().filter_map(|entry| Some((entry.id, entry.subscriber.as_ref()?)))
    }

    /// Adds a subscriber. `id` must be larger than all earlier ones.
    pub(super) fn insert(&mut self, id: SubscriptionId, subscriber: S) {
        debug_assert!(self.entries.last().is_none_or(|last| last.id < id), "subscription ids ascend");
        self.entries.push(Entry { id, subscriber: Some(subscriber) });
    }

    /// Removes the subscriber with this `id`, which must exist.
    pub(super) fn remove(&mut self, id: SubscriptionId) {
        let at = self.entries.binary_search_by_key(&id, |entry| entry.id).expect("the subscription exists");
        let subscriber = self.entries[at].subscriber.take();
        debug_assert!(subscriber.is_some(), "a subscription is removed once");
        self.empty += 1;
        if self.empty * 2 > self.entries.len() {
            self.entries.retain(|entry| entry.subscriber.is_some());
            self.entries.shrink_to_fit();
            self.empty = 0;
        }
    }
}
