//! [`ScanOrder`]: lets SCAN, HSCAN, SSCAN and ZSCAN keep their guarantee when another server continues them.
//!
//! Each State has its keys in another order, and may have the elements of a value in another one. So a cursor names the
//! order in which its position is valid. In any other order the scan begins again, as it may return elements twice.

/// A position is a hash, or an index in a value.
const POSITION_BITS: u32 = 32;
/// Cursors have at most 14 digits, so that they stay exact as numbers of JavaScript, and in Lua's `tostring`.
const ORDERS: u64 = (10_u64.pow(14) >> POSITION_BITS) - 1;

/// Identifies the order of one State. Never 0, so that a bare position is no valid cursor.
#[derive(Clone, Copy)]
pub(crate) struct ScanOrder(u64);

impl ScanOrder {
    /// `number` is the term of a leader, or random.
    pub(crate) fn new(number: u64) -> Self {
        Self(1 + number % ORDERS)
    }

    /// The cursor for a client. 0 ends the scan.
    pub(crate) fn cursor(self, position: u64) -> u64 {
        debug_assert_eq!(position >> POSITION_BITS, 0, "no value has so many elements");
        if position == 0 { 0 } else { self.0 << POSITION_BITS | position }
    }

    pub(crate) fn position(self, cursor: u64) -> u64 {
        if cursor >> POSITION_BITS == self.0 { cursor % (1 << POSITION_BITS) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_cursor_has_14_digits_and_is_valid_only_in_its_order() {
        let (order, position) = (ScanOrder::new(ORDERS - 1), u64::from(u32::MAX));
        let cursor = order.cursor(position);
        assert_eq!((cursor.to_string().len(), order.position(cursor)), (14, position));
        assert_eq!([cursor, position, u64::MAX].map(|it| ScanOrder::new(ORDERS).position(it)), [0; 3]);
    }
}
