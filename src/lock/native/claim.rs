//! [`Claim`]: what an owner waits for, and the effect PLACE, which stores that in the journal.
//!
//! `PLACE order since-ms <EXCLUSIVE | SHARED> owner key [key ...]` stores a place, and `PLACE order` removes it. The
//! limit of a semaphore is not stored: each call brings it.

use super::request::{LockRequest, Mode};
use crate::base::time::Millis;
use crate::lock::Name;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// The name of the effect.
pub(crate) const PLACE_EFFECT: &[u8] = b"PLACE";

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

    /// Calls `log` with the effect that stores this claim.
    pub(crate) fn log<T>(&self, order: Order, log: impl FnOnce(&[&[u8]]) -> T) -> T {
        let (order, since) = (order.to_string(), self.since.0.to_string());
        let mode: &[u8] = if self.mode.is_shared() { b"SHARED" } else { b"EXCLUSIVE" };
        let head = [PLACE_EFFECT, order.as_bytes(), since.as_bytes(), mode, &self.owner];
        log(&head.into_iter().chain(self.keys.iter().map(|key| &**key)).collect::<Vec<_>>())
    }

    /// Reads what [`Claim::log`] has written; `None` for other effects.
    pub(in crate::lock) fn from_effect(db: usize, effect: &[&[u8]]) -> Option<(Order, Self)> {
        let [PLACE_EFFECT, order, since, mode, owner, keys @ ..] = effect else { return None };
        let mode = match *mode {
            b"EXCLUSIVE" => Mode::Exclusive,
            b"SHARED" => Mode::SHARED,
            _ => return None,
        };
        let (keys, since) = (keys.iter().map(|key| Name::from(*key)).collect(), Millis(number(since)?));
        Some((number(order)?, Self { db, keys, owner: Name::from(*owner), mode, since }))
    }
}

pub(in crate::lock) fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// The places in the journal. They are a part of State.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredPlaces(BTreeMap<Order, Claim>);

impl StoredPlaces {
    /// Applies a PLACE effect. Returns false for any other effect.
    pub(crate) fn apply(&mut self, db: usize, effect: &[&[u8]]) -> bool {
        match effect {
            [PLACE_EFFECT, order] => number(order).map(|order| self.0.remove(&order)).is_some(),
            _ => Claim::from_effect(db, effect).map(|(order, claim)| self.0.insert(order, claim)).is_some(),
        }
    }

    /// Stores a place, or with `None` removes it. If that changes anything, calls `log` with the database and the
    /// effect.
    pub(crate) fn set(&mut self, order: Order, claim: Option<&Claim>, log: impl FnOnce(usize, &[&[u8]])) {
        let write = |db, effect: &[&[u8]], places: &mut Self| {
            assert!(places.apply(db, effect), "a restart can read the effect");
            log(db, effect);
        };
        match (claim, self.0.get(&order).map(|stored| stored.db)) {
            (Some(claim), None) => claim.log(order, |effect| write(claim.db, effect, self)),
            (None, Some(db)) => write(db, &[PLACE_EFFECT, order.to_string().as_bytes()], self),
            (Some(_), Some(_)) | (None, None) => {}
        }
    }

    /// All places, first to last.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Order, &Claim)> {
        self.0.iter().map(|(order, claim)| (*order, claim))
    }
}
