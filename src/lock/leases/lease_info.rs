//! [`LeaseInfo`]: what LOCKS shows of a lock besides its key, value and deadline.

use crate::base::time::{Deadline, Millis};
use crate::lock::StringOrigin;

/// When the hold of a key began, which client has it, the length of its present lease, whether the key is a lock, and
/// which command created it. Each item contains one, in eight bytes without alignment. A key has a hold if it has a
/// deadline, or if `SET .. NX` created it.
///
/// From the lowest bit: 22 bits of the client's id, 2 bits of origin, 11 bits of the length of the lease as mantissa
/// and exponent (rounded up by at most 1.6 %), the *lock flag*, and 28 bits of time in steps of 16 ms. The time wraps
/// after 49 days, so `limit_age` must be called for each key at least every 24 days.
#[derive(Clone, Copy, Default)]
pub(crate) struct LeaseInfo([u8; 8]);

/// The number of bits of a client's id that [`LeaseInfo`] stores.
pub(crate) const CLIENT_BITS: u32 = 22;
const CLIENT: u64 = (1 << CLIENT_BITS) - 1;
const NX: u64 = 1 << CLIENT_BITS;
const PLAIN: u64 = 2 << CLIENT_BITS;
const ORIGIN: u64 = NX | PLAIN;
/// In place of an origin: a script has stored the string together with its deadline.
const SCRIPTED: u64 = ORIGIN;
const LEASE_SHIFT: u32 = CLIENT_BITS + 2;
const LEASE_BITS: u32 = 11;
const LEASE: u64 = ((1 << LEASE_BITS) - 1) << LEASE_SHIFT;
const MANTISSA_BITS: u32 = 6;
const LOCK: u64 = 1 << (LEASE_SHIFT + LEASE_BITS);
const SINCE_SHIFT: u32 = LEASE_SHIFT + LEASE_BITS + 1;
pub(super) const STEP_MS: i64 = 16;
const STEPS: i64 = 1 << (64 - SINCE_SHIFT);
// So that divisions by them are shifts.
const _: () = assert!(STEP_MS.count_ones() == 1 && STEPS.count_ones() == 1);

/// Stands for the deadline of a lock that has none.
pub(crate) const NEVER: Deadline = Deadline { at: Millis(i64::MAX), wall: false };

impl LeaseInfo {
    /// Notes that a hold begins at `now`.
    #[inline]
    pub(crate) fn begin(&mut self, client: u64, now: Millis, deadline: Deadline, lock: bool) {
        let since = ((now.0 >> STEP_MS.ilog2()) & (STEPS - 1)) as u64;
        *self = Self::from_bits(self.bits() & ORIGIN | client & CLIENT | since << SINCE_SHIFT);
        self.set_lock(lock);
        self.renew(now, deadline);
    }

    /// Notes that the key gets another deadline at `now`.
    pub(crate) fn renew(&mut self, now: Millis, deadline: Deadline) {
        let lease_ms = deadline.at.since(now).max(0) as u64;
        *self = Self::from_bits(self.bits() & !LEASE | pack(lease_ms) << LEASE_SHIFT);
    }

    /// Ends the hold, and returns it. Only the origin stays.
    pub(crate) fn end(&mut self) -> Self {
        let origin = self.bits() & ORIGIN;
        std::mem::replace(self, Self::from_bits(if origin == SCRIPTED { 0 } else { origin }))
    }

    /// Continues another hold: takes over its beginning, its client and the length of its lease.
    pub(crate) fn inherit(&mut self, other: Self) {
        const INHERITED: u64 = CLIENT | LEASE | u64::MAX << SINCE_SHIFT;
        *self = Self::from_bits(self.bits() & !INHERITED | other.bits() & INHERITED);
    }

    /// Makes a string without an origin a candidate.
    pub(crate) fn set_scripted(&mut self) {
        debug_assert_eq!(self.origin(), StringOrigin::Unknown, "this takes the place of the origin");
        *self = Self::from_bits(self.bits() | SCRIPTED);
    }

    /// Whether the key is a string that was created like a lock: by `SET .. NX`, or with a deadline by a script.
    pub(crate) fn is_candidate(self) -> bool {
        self.bits() & NX != 0
    }

    /// Whether a deletion is the release of a candidate. Scripts also fill caches, so only a script releases what a
    /// script has stored.
    #[inline]
    pub(crate) fn is_given_back(self, is_scripted: bool) -> bool {
        self.is_candidate() && (self.origin() == StringOrigin::Nx || is_scripted)
    }

    /// The length of the last lease: the roundest of the numbers that are stored alike, because people choose those.
    pub(crate) fn lease_ms(self) -> i64 {
        let packed = (self.bits() & LEASE) >> LEASE_SHIFT;
        let most = unpack(packed);
        let mut rounded = [3_600_000, 60_000, 10_000, 1000, 100, 10].into_iter().map(|unit| most - most % unit);
        rounded.find(|ms| pack(*ms) == packed).unwrap_or(most) as i64
    }

    /// Whether the key has a hold. If not, its next deadline begins one.
    pub(crate) fn has_begun(self) -> bool {
        self.bits() & !ORIGIN != 0
    }

    pub(crate) fn origin(self) -> StringOrigin {
        match self.bits() & ORIGIN {
            NX => StringOrigin::Nx,
            PLAIN => StringOrigin::Plain,
            _ => StringOrigin::Unknown,
        }
    }

    pub(crate) fn set_origin(&mut self, origin: StringOrigin) {
        let bits = match origin {
            StringOrigin::Unknown | StringOrigin::Script | StringOrigin::Cache | StringOrigin::Edited => 0,
            StringOrigin::Nx => NX,
            StringOrigin::Plain => PLAIN,
        };
        *self = Self::from_bits(self.bits() & !ORIGIN | bits);
    }

    pub(crate) fn set_lock(&mut self, lock: bool) {
        *self = Self::from_bits(self.bits() & !LOCK | if lock { LOCK } else { 0 });
    }

    /// Whether the key is a lock.
    pub(crate) fn is_lock(self) -> bool {
        self.bits() & LOCK != 0
    }

    /// The low 22 bits of the client's id; 0 if it is unknown.
    pub(crate) fn client(self) -> u64 {
        self.bits() & CLIENT
    }

    pub(crate) fn set_client(&mut self, id: u64) {
        *self = Self::from_bits(self.bits() & !CLIENT | id & CLIENT);
    }

    /// Whether the hold belongs to the client with this id.
    pub(crate) fn is_client(self, id: u64) -> bool {
        self.client() == id & CLIENT
    }

    /// The time since the key got its first deadline; of a lock, the time since its owner took it.
    pub(crate) fn age_ms(self, now: Millis) -> i64 {
        /// A request can run at a slightly earlier time than the grant of a lock before it.
        const STEPS_AHEAD_MAX: i64 = 1024;
        let since = (self.bits() >> SINCE_SHIFT) as i64;
        let steps = ((now.0 >> STEP_MS.ilog2()) - since) & (STEPS - 1);
        if steps == 0 || steps >= STEPS - STEPS_AHEAD_MAX { 0 } else { steps * STEP_MS + (now.0 & (STEP_MS - 1)) }
    }

    /// Whether the hold has begun in the same step of time as `at`.
    pub(crate) fn began_at(self, at: Millis) -> bool {
        (self.bits() >> SINCE_SHIFT) as i64 == (at.0 >> STEP_MS.ilog2()) & (STEPS - 1)
    }

    /// The time since the deadline was set last. Up to 1.6 % of the lease too long, but never longer than the age.
    pub(crate) fn renewed_ms(self, now: Millis, deadline: Deadline) -> i64 {
        let lease_ms = unpack((self.bits() & LEASE) >> LEASE_SHIFT) as i64;
        (lease_ms - deadline.at.since(now)).clamp(0, self.age_ms(now))
    }

    /// Reduces an age of more than 24 days to 24 days, before the time wraps.
    pub(crate) fn limit_age(&mut self, now: Millis) {
        let oldest = now.0.div_euclid(STEP_MS) - STEPS / 2;
        if self.age_ms(now) > STEPS / 2 * STEP_MS {
            let since = oldest.rem_euclid(STEPS) as u64;
            *self = Self::from_bits(self.bits() & ((1 << SINCE_SHIFT) - 1) | since << SINCE_SHIFT);
        }
    }

    fn bits(self) -> u64 {
        u64::from_le_bytes(self.0)
    }

    fn from_bits(bits: u64) -> Self {
        Self(bits.to_le_bytes())
    }
}

/// Stores the seven highest bits of a number, rounded up, and an exponent. Numbers that are too large for
/// [`LEASE_BITS`] become the largest possible one.
fn pack(number: u64) -> u64 {
    const MOST: u64 = (1 << LEASE_BITS) - 1;
    let exponent = (u64::BITS - number.leading_zeros()).saturating_sub(MANTISSA_BITS + 1);
    // The highest of the seven is always set, and adds one to the exponent.
    ((u64::from(exponent) << MANTISSA_BITS) + ((number + (1 << exponent) - 1) >> exponent)).min(MOST)
}

fn unpack(packed: u64) -> u64 {
    const MANTISSA: u64 = (1 << MANTISSA_BITS) - 1;
    match packed >> MANTISSA_BITS {
        0 => packed,
        exponent => (MANTISSA + 1 + (packed & MANTISSA)) << (exponent - 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(ms: i64) -> Deadline {
        Deadline { at: Millis(ms), wall: false }
    }

    fn begin(client: u64, now: Millis, deadline: Deadline, lock: bool) -> LeaseInfo {
        let mut info = LeaseInfo::default();
        info.set_origin(StringOrigin::Nx);
        info.begin(client, now, deadline, lock);
        info
    }

    proptest! {
        #[test]
        fn stored_times_are_returned(
            start in 1_700_000_000_000..1_900_000_000_000_i64,
            held in 0..2_000_000_000_i64,
            renewed in 0..100_000_i64,
            lease in 0..1_000_000_000_i64,
        ) {
            let renewed = renewed.min(held).min(lease);
            let now = Millis(start + held);
            let mut info = begin(7, Millis(start), at(start + 5), true);
            info.renew(Millis(now.0 - renewed), at(now.0 - renewed + lease));
            prop_assert!(info.is_lock());
            prop_assert_eq!(info.client(), 7);
            prop_assert!((info.age_ms(now) - held).abs() < STEP_MS, "{} for {held}", info.age_ms(now));
            let shown = info.renewed_ms(now, at(now.0 - renewed + lease));
            prop_assert!(shown > renewed - STEP_MS && shown <= renewed + lease / 64, "{shown} for {renewed}");
        }

        #[test]
        fn packing_rounds_up_by_at_most_one_in_64(number in 0..1_u64 << 36) {
            let packed = unpack(pack(number));
            prop_assert!(packed >= number && packed - number <= number / 64, "{packed} for {number}");
        }
    }

    #[test]
    fn a_long_lease_changes_no_other_field() {
        let info = begin(u64::MAX, Millis(0), at(i64::MAX), false);
        assert_eq!((info.client(), info.is_lock(), info.age_ms(Millis(160))), (CLIENT, false, 160));
        assert_eq!(info.origin(), StringOrigin::Nx);
        assert_eq!(info.age_ms(Millis(-1)), 0, "before its start");
    }

    #[test]
    fn usual_leases_are_returned_exactly() {
        for ms in [1, 99, 250, 600, 1500, 5000, 30_000, 61_000, 90_000, 900_000, 86_400_000] {
            assert_eq!(begin(1, Millis(0), at(ms), true).lease_ms(), ms);
        }
    }

    #[test]
    fn the_age_never_wraps() {
        const DAY_MS: i64 = 24 * 3600 * 1000;
        let mut info = begin(1, Millis(0), at(i64::MAX), true);
        for day in 1..200 {
            info.limit_age(Millis(day * DAY_MS));
            let age_days = info.age_ms(Millis(day * DAY_MS)) / DAY_MS;
            assert_eq!(age_days, day.min(24), "on day {day}");
        }
    }
}
