//! [`Claim`]: what an owner waits for, as the journal and a handover store it.
//!
//! Its words are `order since-ms <EXCLUSIVE | SHARED> owner key [key ...]`. The limit of a semaphore is not stored:
//! each call brings it.

use super::request::{LockRequest, Mode};
use crate::base::time::Millis;
use crate::lock::Name;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Identifies a place. Owners with lower numbers get their locks first. The places of all locks have one order, so two
/// requests are in the same order in each queue that has both.
pub(crate) type Order = u64;

/// The part of a place that survives its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) db: usize,
    /// Sorted.
    pub(crate) keys: SmallVec<Name, 1>,
    pub(crate) owner: Name,
    pub(crate) mode: Mode,
    pub(crate) since: Millis,
}

impl Claim {
    pub(in crate::lock) fn of(request: &LockRequest<'_>, now: Millis) -> Self {
        let mut keys: SmallVec<_, _> = request.keys.iter().map(|key| Name::from(*key)).collect();
        keys.sort_unstable();
        Self { db: request.db, keys, owner: request.owner.into(), mode: request.mode, since: now }
    }

    /// Whether a request of the owner asks for the same again. Its keys may have another order, and its limit may
    /// differ.
    pub(in crate::lock) fn is_repeated_by(&self, request: &LockRequest<'_>) -> bool {
        let has = |key: &&[u8]| self.keys.binary_search_by(|own| (**own).cmp(key)).is_ok();
        self.mode.is_shared() == request.mode.is_shared()
            && self.keys.len() == request.keys.len()
            && request.keys.iter().all(has)
    }

    /// Calls `take` with the words of this claim.
    pub(crate) fn with_words<T>(&self, order: Order, take: impl FnOnce(&[&[u8]]) -> T) -> T {
        let (order, since) = (order.to_string(), self.since.0.to_string());
        let mode: &[u8] = if self.mode.is_shared() { b"SHARED" } else { b"EXCLUSIVE" };
        let head = [order.as_bytes(), since.as_bytes(), mode, &self.owner];
        take(&head.into_iter().chain(self.keys.iter().map(|key| &**key)).collect::<Vec<_>>())
    }

    /// The opposite of [`Claim::with_words`].
    pub(crate) fn from_words(db: usize, words: &[&[u8]]) -> Option<(Order, Self)> {
        let [order, since, mode, owner, keys @ ..] = words else { return None };
        let mode = match *mode {
            b"EXCLUSIVE" => Mode::Exclusive,
            b"SHARED" => Mode::SHARED,
            _ => return None,
        };
        let (keys, since) = (keys.iter().map(|key| Name::from(*key)).collect(), Millis(number(since)?));
        Some((number(order)?, Self { db, keys, owner: Name::from(*owner), mode, since }))
    }
}

pub(crate) fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// The places in the journal. They are a part of State.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredPlaces(BTreeMap<Order, Claim>);

impl StoredPlaces {
    /// Stores a place, or with `None` removes it.
    pub(crate) fn apply(&mut self, order: Order, claim: Option<Claim>) {
        match claim {
            Some(claim) => self.0.insert(order, claim),
            None => self.0.remove(&order),
        };
    }

    /// Like [`StoredPlaces::apply`]. If that changes anything, calls `log` with the database and the change.
    pub(crate) fn set(&mut self, order: Order, claim: Option<&Claim>, log: impl FnOnce(usize, Order, Option<&Claim>)) {
        let db = match (claim, self.0.get(&order)) {
            (Some(claim), None) | (None, Some(claim)) => claim.db,
            (Some(_), Some(_)) | (None, None) => return,
        };

        // As after a restart, a semaphore has no limit here.
        let stored = claim.and_then(|claim| claim.with_words(order, |words| Claim::from_words(db, words)));
        self.apply(order, stored.map(|(_, claim)| claim));
        log(db, order, claim);
    }

    /// All places, first to last.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Order, &Claim)> {
        self.0.iter().map(|(order, claim)| (*order, claim))
    }
}
