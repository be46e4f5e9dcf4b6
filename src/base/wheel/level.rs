//! One level of the wheel: 64 buckets, and the conversion between times and buckets.

/// The number of bits of a time that select the bucket within a level.
const DIGIT_BITS: u32 = 6;

/// The number of buckets in a level: one for each bit of its occupancy word.
pub(super) const BUCKETS: usize = 1 << DIGIT_BITS;

/// The number of levels for times of 63 bits.
pub(super) const LEVELS: usize = 63_usize.div_ceil(DIGIT_BITS as usize);

/// Marks the end of a list.
pub(super) const NIL: u32 = u32::MAX;

/// The heads of 64 lists, and one bit for each list that is not empty.
#[derive(Debug)]
pub(super) struct Level {
    occupied: u64,
    heads: [u32; BUCKETS],
}

impl Level {
    /// A level whose buckets are all empty.
    pub(super) fn new() -> Level {
        Level { occupied: 0, heads: [NIL; BUCKETS] }
    }

    /// The first timer of `bucket`, or [`NIL`].
    pub(super) fn head(&self, bucket: usize) -> u32 {
        self.heads[bucket]
    }

    /// Makes `head` the first timer of `bucket`; [`NIL`] empties it.
    pub(super) fn set_head(&mut self, bucket: usize, head: u32) {
        self.heads[bucket] = head;
        let bit = 1 << bucket;
        self.occupied = if head == NIL { self.occupied & !bit } else { self.occupied | bit };
    }

    /// The earliest bucket that is not empty.
    ///
    /// This is the lowest set bit. A level never wraps: all its timers agree with the current time in all higher
    /// digits, so their own digit is greater than the current one.
    pub(super) fn first(&self) -> Option<usize> {
        (self.occupied != 0).then(|| self.occupied.trailing_zeros() as usize)
    }
}

/// The level for a time after `now`: the highest digit in which the two differ.
#[inline]
pub(super) fn level_of(now: u64, deadline_ms: u64) -> usize {
    debug_assert!(deadline_ms > now);
    ((now ^ deadline_ms).ilog2() / DIGIT_BITS) as usize
}

/// The bucket of a time within its level: the value of its digit there.
pub(super) fn bucket_of(level: usize, deadline_ms: u64) -> usize {
    (deadline_ms >> (DIGIT_BITS * level as u32)) as usize % BUCKETS
}

/// The first time that belongs to `bucket`, if `now` agrees with it in all higher digits.
pub(super) fn start_of(level: usize, bucket: usize, now: u64) -> u64 {
    let shift = DIGIT_BITS * level as u32;
    let above = shift + DIGIT_BITS;
    let higher = if above < u64::BITS { now >> above << above } else { 0 };
    higher | (bucket as u64) << shift
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_starts_at_or_before_its_times() {
        for (now, deadline_ms) in [(0, 1), (0, 63), (63, 64), (1000, 1064), (4095, 4096), (7, (1 << 63) - 1)] {
            let level = level_of(now, deadline_ms);
            let bucket = bucket_of(level, deadline_ms);
            let start = start_of(level, bucket, now);
            assert!(
                now < start && start <= deadline_ms,
                "{now} {deadline_ms}: level {level} bucket {bucket} start {start}"
            );
            assert!(deadline_ms - start < 1 << (DIGIT_BITS * level as u32));
        }
    }

    #[test]
    fn every_63_bit_time_has_a_level() {
        assert_eq!(level_of(0, (1 << 63) - 1), LEVELS - 1);
    }

    #[test]
    fn first_returns_the_lowest_used_bucket() {
        let mut level = Level::new();
        assert_eq!(level.first(), None);
        level.set_head(63, 5);
        level.set_head(9, 6);
        assert_eq!(level.first(), Some(9));
        level.set_head(9, NIL);
        assert_eq!((level.first(), level.head(63)), (Some(63), 5));
    }
}
