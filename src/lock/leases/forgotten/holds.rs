//! [`ReentrantHolds`]: what the rule knows about the holds of one database, by the handles of their items.

use super::OwnLease;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{Deadline, Millis};
use std::collections::BTreeMap;

/// The bits of 64 handles.
#[derive(Clone, Copy, Default)]
struct Bits {
    /// The hold has an [`OwnLease`], or else it is *untouched*: not reentered since its grant, and renewed only in
    /// doubt.
    known: u64,
    /// An untouched hold is in doubt.
    doubted: u64,
}

/// Most holds are never reentered, and need only two bits. So a crash puts a million of them in doubt with 16,000
/// stores, and visits no key. A hold of which nothing is known is never in doubt.
#[derive(Default)]
pub(crate) struct ReentrantHolds {
    bits: Vec<Bits>,
    reentered: BTreeMap<u32, OwnLease>,
}

/// The index of the bits of a handle, and its mask.
#[inline]
fn position(handle: u32) -> (usize, u64) {
    (handle as usize / 64, 1 << (handle % 64))
}

impl ReentrantHolds {
    #[inline]
    pub(crate) fn knows(&self, handle: u32) -> bool {
        let (at, mask) = position(handle);
        self.bits.get(at).is_some_and(|bits| bits.known & mask != 0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bits.iter().all(|bits| bits.known == 0)
    }

    /// Whether the server has seen the grant of a hold, and no renewal.
    pub(crate) fn has_first_lease(&self, handle: u32) -> bool {
        self.knows(handle) && self.own_lease(handle).is_none_or(|lease| lease.is_first)
    }

    /// `None` unless the hold was reentered.
    pub(crate) fn own_lease(&self, handle: u32) -> Option<&OwnLease> {
        self.reentered.get(&handle)
    }

    pub(crate) fn own_lease_mut(&mut self, handle: u32) -> Option<&mut OwnLease> {
        self.reentered.get_mut(&handle)
    }

    /// Whether any hold has an own lease. If not, none can be refused.
    #[inline]
    pub(crate) fn has_own_leases(&self) -> bool {
        !self.reentered.is_empty()
    }

    /// The holds that were reentered.
    pub(crate) fn own_leases(&self) -> impl Iterator<Item = (u32, &OwnLease)> {
        self.reentered.iter().map(|(handle, lease)| (*handle, lease))
    }

    /// Event: a hold begins.
    #[inline]
    pub(crate) fn add(&mut self, handle: u32) {
        let (at, mask) = position(handle);
        if at >= self.bits.len() {
            self.bits.resize(at + 1, Bits::default());
        }
        self.bits[at].known |= mask;
    }

    /// Event: a hold ends, or loses its deadline.
    #[inline(always)]
    pub(crate) fn remove(&mut self, handle: u32) {
        let (at, mask) = position(handle);
        if let Some(bits) = self.bits.get_mut(at).filter(|bits| bits.known & mask != 0) {
            *bits = Bits { known: bits.known & !mask, doubted: bits.doubted & !mask };
            if !self.reentered.is_empty() {
                self.reentered.remove(&handle);
            }
        }
    }

    /// Event: a client renews a hold that this table knows.
    pub(crate) fn renew(&mut self, handle: u32, deadline: Deadline, now: Millis) {
        let (at, mask) = position(handle);
        if is_made(Mistake::RenewalEndsDoubt) {
            return self.remove(handle);
        }
        if is_made(Mistake::DoubtRenewedHold) {
            return;
        }

        // The own deadline of an untouched hold is that of its key, so one in doubt needs no change.
        match self.reentered.get_mut(&handle) {
            Some(lease) => lease.renew(deadline, now),
            None if self.bits[at].doubted & mask == 0 => self.remove(handle),
            None => {}
        }
    }

    /// Event: a hold with this `lease` is reentered, and has no own lease yet.
    pub(crate) fn reenter(&mut self, handle: u32, mut lease: OwnLease) {
        lease.is_first = self.knows(handle);
        self.add(handle);

        let (at, mask) = position(handle);
        lease.is_in_doubt |= self.bits[at].doubted & mask != 0;
        let earlier = self.reentered.insert(handle, lease);
        debug_assert!(earlier.is_none(), "a hold has one own lease");
    }

    /// Event: a break that concerns each hold. For those that were reentered, the caller must also call
    /// [`ReentrantHolds::doubt`] if they are in doubt.
    pub(crate) fn doubt_untouched(&mut self) {
        self.bits.iter_mut().for_each(|bits| bits.doubted = bits.known);

        if is_made(Mistake::DoubtReenteredHold) {
            self.reentered.values_mut().for_each(|lease| lease.is_in_doubt = true);
        }
    }

    /// Event: a break ends that concerns this hold. The key has this deadline and count.
    pub(crate) fn doubt(&mut self, handle: u32, deadline: Deadline, count: i64) {
        let (at, mask) = position(handle);
        if let Some(lease) = self.reentered.get_mut(&handle) {
            lease.doubt(deadline, count);
        } else if let Some(bits) = self.bits.get_mut(at) {
            bits.doubted |= bits.known & mask;
        }
    }
}
