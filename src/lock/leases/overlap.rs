//! Proves that a lock had two holders, from the requests of unmodified clients.
//!
//! When a lease expires, its holder has either crashed or is still working. A crashed holder never returns. A slow one
//! returns to release, renew or check its lock, and that request names its owner:
//!
//! ```text
//! A   taken ─────── lost ┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄ returned
//! B                        entered ─────────────────
//! ```
//!
//! So A has *outlived its lease*. If a conflicting owner B has entered meanwhile, that is an *overlap*: A had not
//! released the lock when B got it. It does not follow that A was still working, because its release may have been on
//! its way.
//!
//! The proof needs the request to come from the lost hold, and not from a later use of the same owner. Each later use
//! begins with an attempt to take the lock, so an attempt erases the lost hold of its owner. This also covers a value
//! that all clients share: the attempt of B erases the hold of A.
//!
//! Forgetting a hold can hide an overlap but never invent one, so the table may drop holds to stay within its limits.

use crate::base::limits::{LOST_HOLD_BYTES_MAX, LOST_HOLDS_MAX, LOST_HOLDS_PER_KEY_MAX, SHOWN_NAME_BYTES_MAX};
use crate::base::time::Millis;
use crate::lock::Name;
use ahash::AHashMap;
use std::collections::VecDeque;

/// The beginning of a hold. `C` describes a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Grant<C> {
    pub(crate) owner: Box<[u8]>,
    pub(crate) client: C,
    pub(crate) at: Millis,
}

/// A hold whose lease has expired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostHold<C> {
    pub(crate) grant: Grant<C>,
    /// Two shared holds do not conflict.
    pub(crate) is_shared: bool,
    /// The length of its last lease.
    pub(crate) lease_ms: i64,
    pub(crate) lost_at: Millis,
}

/// A holder that has returned after its lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LateHolder<C> {
    pub(crate) hold: LostHold<C>,
    /// The first conflicting hold since, which makes this an overlap. A long owner is cut.
    pub(crate) successor: Option<Grant<C>>,
    pub(crate) returned_at: Millis,
}

impl<C> LateHolder<C> {
    /// The time from its grant to its return.
    pub(crate) fn took_ms(&self) -> i64 {
        self.returned_at.since(self.hold.grant.at)
    }

    /// The time from its last renewal to its return; `None` if it never renewed its lease.
    pub(crate) fn since_renewal_ms(&self) -> Option<i64> {
        self.since_renewal_until(self.hold.lost_at)
    }

    /// [`LateHolder::since_renewal_ms`] for a hold whose last lease had this `deadline`, and that was lost only later.
    pub(crate) fn since_renewal_until(&self, deadline: Millis) -> Option<i64> {
        // The stored times are rounded, and the EXPIRE that follows a SETNX is no renewal.
        const ROUNDING_MS: i64 = 32;
        let LostHold { grant, lease_ms, .. } = &self.hold;
        let renewed_at = Millis(deadline.0.saturating_sub(*lease_ms));
        (renewed_at.since(grant.at) > ROUNDING_MS + lease_ms / 16).then(|| self.returned_at.since(renewed_at))
    }

    /// How long before its return the successor entered; `None` if this is no overlap.
    pub(crate) fn overlap_ms(&self) -> Option<i64> {
        self.successor.as_ref().map(|successor| self.returned_at.since(successor.at))
    }
}

/// What is known about the key of a lost hold. Each class has its own limits, so that a flood of expiring nonces does
/// not push out the holds of real locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyClass {
    Lock,
    /// It was created like a lock.
    Candidate,
}

/// The newest lost holds whose holders may still return. Each operation takes one lookup, and a pass over the holds of
/// that key.
pub(crate) struct LostHolds<C> {
    /// The holds of each key, oldest first. No list is empty.
    by_key: AHashMap<Name, Vec<Entry<C>>>,
    by_class: [Losses; 2],
    next_id: u64,
    /// No key of the table has been longer. A script's further keys usually are, because they contain the lock's name.
    key_bytes_max: usize,
}

struct Entry<C> {
    id: u64,
    db: usize,
    hold: LostHold<C>,
    successor: Option<Grant<C>>,
}

/// The order in which the holds of one class are forgotten. Each entry has a loss, which may outlast it.
#[derive(Default)]
struct Losses {
    oldest_first: VecDeque<Loss>,
    bytes: usize,
}

struct Loss {
    id: u64,
    key: Name,
    bytes: usize,
}

impl Losses {
    fn push(&mut self, loss: Loss) {
        self.bytes += loss.bytes;
        self.oldest_first.push_back(loss);
    }

    fn pop_excess(&mut self) -> Option<Loss> {
        if self.oldest_first.len() <= LOST_HOLDS_MAX && self.bytes <= LOST_HOLD_BYTES_MAX {
            return None;
        }
        self.oldest_first.pop_front().inspect(|loss| self.bytes -= loss.bytes)
    }
}

impl<C> Default for LostHolds<C> {
    fn default() -> Self {
        Self { by_key: AHashMap::new(), by_class: Default::default(), next_id: 0, key_bytes_max: 0 }
    }
}

impl<C: Clone> LostHolds<C> {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// False if events of this key cannot matter, so that the caller need not work out their owners.
    #[inline]
    pub(crate) fn concerns(&self, key: &[u8]) -> bool {
        key.len() <= self.key_bytes_max && self.by_key.contains_key(key)
    }

    /// A lease has expired.
    pub(crate) fn lost(&mut self, db: usize, key: &[u8], hold: LostHold<C>, class: KeyClass) {
        let loss = Loss { id: self.next_id, key: key.into(), bytes: key.len() + hold.grant.owner.len() };
        if loss.bytes > LOST_HOLD_BYTES_MAX {
            return;
        }
        self.next_id += 1;
        self.key_bytes_max = self.key_bytes_max.max(key.len());
        let entries = self.by_key.entry(loss.key.clone()).or_insert_with(|| Vec::with_capacity(1));
        entries.retain(|entry| entry.db != db || entry.hold.grant.owner != hold.grant.owner);
        if entries.len() == LOST_HOLDS_PER_KEY_MAX {
            entries.remove(0);
        }
        entries.push(Entry { id: loss.id, db, hold, successor: None });
        self.by_class[class as usize].push(loss);
        while let Some(oldest) = self.by_class[class as usize].pop_excess() {
            self.remove(&oldest.key, |entry| entry.id == oldest.id);
        }
    }

    /// A request has tried to take the lock. `names` says whether it contains an owner.
    pub(crate) fn attempted(&mut self, db: usize, key: &[u8], names: impl Fn(&[u8]) -> bool) {
        while self.remove(key, |entry| entry.db == db && names(&entry.hold.grant.owner)).is_some() {}
    }

    /// `owner` has got the lock, which is also an attempt.
    pub(crate) fn granted(&mut self, db: usize, key: &[u8], owner: &[u8], is_shared: bool, client: &C, now: Millis) {
        self.attempted(db, key, |lost| lost == owner);
        for entry in self.by_key.get_mut(key).into_iter().flatten() {
            if entry.successor.is_none() && entry.db == db && !(is_shared && entry.hold.is_shared) {
                let owner = owner[..owner.len().min(SHOWN_NAME_BYTES_MAX)].into();
                entry.successor = Some(Grant { owner, client: client.clone(), at: now });
            }
        }
    }

    /// A request has tried to release, renew or check the lock. Returns the lost hold whose owner it `names`, but only
    /// once, so that a repeated request proves nothing new.
    pub(crate) fn returned(
        &mut self,
        db: usize,
        key: &[u8],
        names: impl Fn(&[u8]) -> bool,
        now: Millis,
    ) -> Option<LateHolder<C>> {
        let Entry { hold, successor, .. } = self.remove(key, |it| it.db == db && names(&it.hold.grant.owner))?;
        Some(LateHolder { hold, successor, returned_at: now })
    }

    fn remove(&mut self, key: &[u8], is_wanted: impl Fn(&Entry<C>) -> bool) -> Option<Entry<C>> {
        let entries = self.by_key.get_mut(key)?;
        let entry = entries.remove(entries.iter().rposition(is_wanted)?);
        if entries.is_empty() {
            self.by_key.remove(key);
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(owner: &str, is_shared: bool) -> LostHold<()> {
        let grant = Grant { owner: owner.as_bytes().into(), client: (), at: Millis(0) };
        LostHold { grant, is_shared, lease_ms: 1, lost_at: Millis(1) }
    }

    /// Plays one event in each millisecond, and describes the late holders. The owners `r` and `s` share the lock.
    fn play(events: &str) -> String {
        let (mut table, mut found) = (LostHolds::default(), Vec::new());
        for (event, now) in events.split(", ").zip((1..).map(Millis)) {
            let (owner, verb) = event.split_once(' ').expect("two words");
            let (names, is_shared) = (|lost: &[u8]| lost == owner.as_bytes(), "rs".contains(owner));
            match verb {
                "loses" => table.lost(0, b"k", hold(owner, is_shared), KeyClass::Lock),
                "tries" => table.attempted(0, b"k", names),
                "enters" => table.granted(0, b"k", owner.as_bytes(), is_shared, &(), now),
                "enters elsewhere" => table.granted(1, b"k", owner.as_bytes(), is_shared, &(), now),
                _ => found.extend(table.returned(0, b"k", names, now).map(|late| match late.overlap_ms() {
                    Some(ms) => format!("{owner} overlapped for {ms}"),
                    None => format!("{owner} took {}", late.took_ms()),
                })),
            }
        }
        found.join(", ")
    }

    #[test]
    fn only_the_return_of_a_lost_hold_proves_something() {
        for (events, expected) in [
            ("a loses, b enters, c enters, a returns, a returns", "a overlapped for 2"),
            ("a loses, b enters, b loses, c enters, b returns, a returns", "b overlapped for 1, a overlapped for 4"),
            ("a loses, b tries, b enters elsewhere, a returns", "a took 4"),
            ("a loses, b enters, b returns", ""),
            ("a loses, b enters, a tries, a returns", ""),
            ("1 loses, 1 enters, 1 returns, 1 returns", ""),
            ("r loses, s enters, r returns", "r took 3"),
            ("r loses, s enters, a enters, r returns", "r overlapped for 1"),
            ("a loses, r enters, a returns", "a overlapped for 1"),
        ] {
            assert_eq!(play(events), expected, "{events}");
        }
    }

    #[test]
    fn a_flood_of_candidates_stays_within_the_limits_and_pushes_out_no_lock() {
        for (keys, padding, kept) in [
            (usize::MAX, 8, LOST_HOLDS_MAX),
            (usize::MAX, 512, LOST_HOLD_BYTES_MAX / 1024),
            (1, 8, LOST_HOLDS_PER_KEY_MAX),
        ] {
            let mut table = LostHolds::default();
            table.lost(0, b"lock", hold("a", false), KeyClass::Lock);
            for nth in 0..3 * LOST_HOLDS_MAX {
                let (key, owner) = (format!("{:padding$}", nth % keys), format!("{nth:padding$}"));
                table.lost(0, key.as_bytes(), hold(&owner, false), KeyClass::Candidate);
            }
            assert!(table.returned(0, b"lock", |_| true, Millis(2)).is_some() && !table.concerns(b"lock"));
            assert_eq!(table.by_key.values().map(Vec::len).sum::<usize>(), kept);
        }
    }
}
