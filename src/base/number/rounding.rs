//! Rounds binary numbers to fewer bits.

/// `value` / 2^`shift`, rounded to nearest, ties to even. `sticky` means that the true value is slightly greater than
/// `value`. A negative `shift` multiplies; then the result must fit.
pub(super) fn shift_rounded(value: u128, shift: i64, sticky: bool) -> u128 {
    match shift {
        ..=0 => {
            debug_assert!(!sticky && -shift <= i64::from(value.leading_zeros()));
            value << -shift
        }
        1..=127 => {
            let (quotient, rest, half) = (value >> shift, value & ((1 << shift) - 1), 1u128 << (shift - 1));
            let up = rest > half || rest == half && (sticky || quotient & 1 == 1);
            quotient + u128::from(up)
        }
        128 => u128::from(value > 1 << 127 || value == 1 << 127 && sticky),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ties_go_to_even() {
        assert_eq!(shift_rounded(5, 1, false), 2);
        assert_eq!(shift_rounded(7, 1, false), 4);
        assert_eq!(shift_rounded(5, 1, true), 3);
        assert_eq!(shift_rounded(1 << 127, 128, false), 0);
        assert_eq!(shift_rounded(1 << 127, 128, true), 1);
        assert_eq!(shift_rounded(3, -2, false), 12);
    }
}
