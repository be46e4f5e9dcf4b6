//! The *identity* of a hold, with which an operator releases exactly the hold that was shown.
//!
//! The owner is not enough, because a pooled thread or a constant value takes the same lock again. So the leader gives
//! a hold a number when somebody first looks at it, and keeps that among its [extras](super::extras) until the hold
//! ends.
//! A grant pays nothing, and no entry stores the number.
//!
//! A hold can end and begin again in a key that stays, as in a group of locks. The new hold needs a write, so the
//! keyspace [looks for ended holds](Identities::forget_ended) before it.

use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::lock::format::{Hold, Lock};
use crate::lock::native::claim::number;
use ahash::AHashSet;
use std::collections::BTreeMap;

/// The error for an identity that no present hold has.
pub(crate) const HAS_ENDED: &str = "NOTHELD this hold has ended";
/// The same, if a placeholder has taken the place of its owner.
pub(crate) const WAS_REVOKED: &str = "NOTHELD this owner's hold was revoked, and keeps the lock until its lease ends";
/// The error for an identity of another [`Issuer`].
pub(crate) const IS_UNKNOWN: &str =
    "UNKNOWNHOLD the server has restarted or the leader has changed, so look at the lock again";

/// One process during one term. Its numbers mean nothing to another one.
pub(crate) struct Issuer(String);

impl Issuer {
    /// `run_id` is the random id of the process.
    pub(crate) fn new(run_id: &str, term: u64) -> Self {
        Self(format!("{run_id:.16}-{term}-"))
    }

    /// The identity with this number.
    pub(crate) fn identity(&self, number: u64) -> String {
        format!("{}{number}", self.0)
    }

    /// The opposite of [`Issuer::identity`].
    pub(crate) fn number(&self, identity: &[u8]) -> Option<u64> {
        number(identity.strip_prefix(self.0.as_bytes())?)
    }
}

/// The identities of the holds that have their lease in one key.
#[derive(Default)]
pub(crate) struct Identities {
    /// By owner.
    numbers: BTreeMap<Box<[u8]>, u64>,
    /// The value as it was shown, if the server cannot read its holder from it. Then any change may be a new hold.
    shown: Option<Box<Value>>,
    /// When the holds of a key with several holders were last checked.
    checked_at: Option<Millis>,
}

impl Identities {
    pub(crate) fn get(&self, hold: &Hold<'_>) -> Option<u64> {
        let is_unchanged = self.shown.as_ref().is_none_or(|shown| **shown == *hold.item.value);
        self.numbers.get(&*hold.owner).copied().filter(|_| is_unchanged)
    }

    /// Gives `number` to the hold of `owner`, unless it has one. `opaque` is the value, if that says too little.
    pub(crate) fn insert(&mut self, owner: Box<[u8]>, number: u64, opaque: Option<Box<Value>>) {
        self.numbers.entry(owner).or_insert(number);
        self.shown = opaque;
    }

    /// A copy of the value that has the lease of `hold`, unless that is `lock` itself and certainly names its owner.
    pub(crate) fn opaque_value(lock: Lock<'_>, hold: &Hold<'_>) -> Option<Box<Value>> {
        // In an unknown format, a greater number may be the id of the holder, and no count of reentries.
        let is_counted = if lock.has_known_format() { hold.count > 0 } else { hold.count == 1 };
        let names_owner = is_counted && hold.item.key == lock.item.key;
        (!names_owner).then(|| Box::new(hold.item.value.clone()))
    }

    /// Whether a write at `now` may begin a hold whose owner still has an identity. One of several holders leaves only
    /// by its removal or with time, so a script with many writes needs only one check.
    pub(crate) fn may_be_outdated(&self, now: Millis) -> bool {
        !self.numbers.is_empty() && self.checked_at != Some(now)
    }

    /// Forgets the holds that `lock` no longer has. O(number of its owners).
    pub(crate) fn forget_ended(&mut self, lock: Lock<'_>) {
        if self.numbers.is_empty() || self.shown.is_some() {
            if self.shown.as_deref() != Some(lock.item.value) {
                *self = Self::default();
            }
            return;
        }

        let (holds, has_more) = (lock.holds(), lock.next_page(0).is_some());
        let owners: AHashSet<&[u8]> = holds.iter().filter(|hold| hold.count > 0).map(|hold| &*hold.owner).collect();
        self.numbers.retain(|owner, _| owners.contains(&**owner) || has_more && lock.hold_of(owner).is_some());
        self.checked_at = holds.first().filter(|hold| hold.is_shared).map(|_| lock.now);
    }
}
