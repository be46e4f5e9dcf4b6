//! `long double`: the number format of INCRBYFLOAT, HINCRBYFLOAT and timeouts.
//!
//! Redis 7.0.15 on x86-64 uses the processor's 80-bit format with a precision of 64 bits, and the rounding is visible
//! in replies (1.1 + 2.2 ends with ..9999 or not). So this module emulates the format with integers.

use super::double::{Hex, read_exponent};
use super::rounding::shift_rounded;
use super::split_sign;
use num_bigint::BigUint;

/// Longer texts are refused, as in Redis 7.0.15.
const MAX_LEN: usize = 5 * 1024;
/// The exponents of the lowest mantissa bit in the largest and the smallest number.
const MAX_EXPONENT: i64 = 16_383 - 63;
const MIN_EXPONENT: i64 = -16_445;
/// The number of digits after the point.
const DECIMAL_PLACES: u32 = 17;

/// An 80-bit floating point number. Never NaN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LongDouble {
    negative: bool,
    magnitude: Magnitude,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Magnitude {
    /// `mantissa` times 2^`exponent`; zero is 0 times 2^0.
    Finite {
        mantissa: u64,
        exponent: i64,
    },
    Infinite,
}

use Magnitude::{Finite, Infinite};

impl LongDouble {
    /// Zero, the value of a missing key or field.
    pub(crate) const ZERO: Self = Self { negative: false, magnitude: Finite { mantissa: 0, exponent: 0 } };

    /// Parses a number like [`parse_double`](super::parse_double), but with the range and precision of 80 bits, and
    /// only from fewer than 5,120 bytes.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if text.len() >= MAX_LEN {
            return None;
        }
        let (negative, body) = split_sign(text);
        let magnitude = match Hex::read(body) {
            Some(hex) => {
                let hex = hex?;
                Magnitude::in_range(hex.mantissa, hex.exponent, hex.sticky)
            }
            None if body.eq_ignore_ascii_case(b"inf") || body.eq_ignore_ascii_case(b"infinity") => Some(Infinite),
            None => Decimal::read(body)?.to_magnitude(),
        };
        magnitude.map(|magnitude| Self { negative, magnitude })
    }

    /// Whether this is one of the infinities, which HINCRBYFLOAT refuses as an increment.
    pub(crate) fn is_infinite(self) -> bool {
        self.magnitude == Infinite
    }

    /// The sum, or `None` if Redis returns `increment would produce NaN or Infinity`.
    pub(crate) fn checked_add(self, other: Self) -> Option<Self> {
        let (Finite { mantissa: a, exponent: p }, Finite { mantissa: b, exponent: q }) =
            (self.magnitude, other.magnitude)
        else {
            return None;
        };
        if a == 0 || b == 0 {
            return Some(if a == 0 { other } else { self });
        }
        // Both have their highest bit at 2^126, which leaves one bit for a carry and at least 62 bits below the last
        // one.
        let ((large, high), (small, low)) = (aligned(a, p), aligned(b, q));
        let ((large, high, negative), (small, low, sign)) = if (high, large) >= (low, small) {
            ((large, high, self.negative), (small, low, other.negative))
        } else {
            ((small, low, other.negative), (large, high, self.negative))
        };
        // For correct rounding, the lowest bit represents all bits that were shifted out.
        let shift = high - low;
        let small = if shift > 127 { 1 } else { small >> shift | u128::from(small & ((1 << shift) - 1) != 0) };
        let sum = if negative == sign { large + small } else { large - small };
        match Magnitude::round(sum, high, false) {
            Infinite => None,
            Finite { mantissa: 0, .. } => Some(Self::ZERO),
            magnitude => Some(Self { negative, magnitude }),
        }
    }

    /// Formats the number as Redis does: `%.17Lf` without trailing zeros, and never `-0`. An infinity is `inf` or
    /// `-inf`.
    pub(crate) fn to_text(self) -> Vec<u8> {
        let mut text = if self.negative { b"-".to_vec() } else { Vec::new() };
        match self.magnitude {
            Infinite => text.extend_from_slice(b"inf"),
            Finite { mantissa, exponent: exponent @ 0.. } => {
                text.extend_from_slice((BigUint::from(mantissa) << exponent).to_string().as_bytes());
            }
            Finite { mantissa, exponent } => {
                let scale = 10u128.pow(DECIMAL_PLACES);
                let scaled = shift_rounded(u128::from(mantissa) * scale, -exponent, false);
                text.extend_from_slice(format!("{}.{:017}", scaled / scale, scaled % scale).as_bytes());
                let last = text.iter().rposition(|&byte| byte != b'0').expect("there is a point");
                text.truncate(if text[last] == b'.' { last } else { last + 1 });
            }
        }
        if text == b"-0" { b"0".to_vec() } else { text }
    }

    /// Converts seconds to milliseconds, rounded up; `None` if the result exceeds 64 bits.
    pub(super) fn milliseconds(self) -> Option<i64> {
        let Finite { mantissa, exponent } = self.magnitude else {
            return None;
        };
        let Finite { mantissa, exponent } = Magnitude::round(u128::from(mantissa) * 1000, exponent, false) else {
            return None;
        };
        let magnitude = match exponent {
            0..=63 => i128::from(mantissa) << exponent,
            64.. => i128::from(i64::MAX) + i128::from(mantissa),
            _ => {
                let whole = if exponent > -64 { mantissa >> -exponent } else { 0 };
                let exact = exponent > -64 && whole << -exponent == mantissa;
                i128::from(whole) + i128::from(!exact && !self.negative && mantissa != 0)
            }
        };
        i64::try_from(if self.negative { -magnitude } else { magnitude }).ok()
    }
}

/// Shifts a mantissa until its highest bit is 2^126, and adjusts the exponent.
fn aligned(mantissa: u64, exponent: i64) -> (u128, i64) {
    let shift = 63 + mantissa.leading_zeros();
    (u128::from(mantissa) << shift, exponent - i64::from(shift))
}

impl Magnitude {
    /// Rounds `value` times 2^`exponent` to the nearest number, ties to even; `sticky` as in [`shift_rounded`].
    fn round(value: u128, exponent: i64, sticky: bool) -> Self {
        if value == 0 {
            return Finite { mantissa: 0, exponent: 0 };
        }
        let bits = 128 - i64::from(value.leading_zeros());
        let mut last = exponent.saturating_add(bits - 64).max(MIN_EXPONENT);
        if last > MAX_EXPONENT {
            return Infinite;
        }
        let mut mantissa = shift_rounded(value, last.saturating_sub(exponent), sticky);
        if mantissa >> 64 != 0 {
            mantissa >>= 1;
            last += 1;
        }
        match mantissa {
            _ if last > MAX_EXPONENT => Infinite,
            0 => Finite { mantissa: 0, exponent: 0 },
            _ => Finite { mantissa: mantissa as u64, exponent: last },
        }
    }

    /// Like [`Magnitude::round`], but `None` if the result is infinite, or if it is zero and `value` is not.
    fn in_range(value: u128, exponent: i64, sticky: bool) -> Option<Self> {
        match Self::round(value, exponent, sticky) {
            Infinite => None,
            Finite { mantissa: 0, .. } if value != 0 => None,
            magnitude => Some(magnitude),
        }
    }
}

/// The parts of an unsigned decimal floating point text.
struct Decimal<'a> {
    whole: &'a [u8],
    fraction: &'a [u8],
    exponent: i64,
}

impl<'a> Decimal<'a> {
    fn read(body: &'a [u8]) -> Option<Self> {
        let end = body.iter().position(|byte| matches!(byte, b'e' | b'E'));
        let (digits, exponent) = match end {
            Some(end) => (&body[..end], read_exponent(&body[end + 1..])?),
            None => (body, 0),
        };
        let (whole, fraction) = match digits.iter().position(|&byte| byte == b'.') {
            Some(point) => (&digits[..point], &digits[point + 1..]),
            None => (digits, &b""[..]),
        };
        let valid = whole.len() + fraction.len() > 0 && whole.iter().chain(fraction).all(u8::is_ascii_digit);
        valid.then_some(Self { whole, fraction, exponent })
    }

    fn to_magnitude(&self) -> Option<Magnitude> {
        let big = BigUint::parse_bytes(&[self.whole, self.fraction].concat(), 10)?;
        if big == BigUint::ZERO {
            return Some(Finite { mantissa: 0, exponent: 0 });
        }
        let power = self.exponent - self.fraction.len() as i64;
        // The range is about 10^-4951 to 10^4932. The exact result for a number far outside would take milliseconds.
        let digits = (big.bits() * 301 / 1000) as i64;
        if !(-4960..=4940).contains(&power.saturating_add(digits)) {
            return None;
        }
        let scale = BigUint::from(10u8).pow(power.unsigned_abs() as u32);
        let (dividend, divisor) = if power >= 0 { (big * scale, BigUint::from(1u8)) } else { (big, scale) };
        // The quotient gets 100 or 101 bits.
        let exponent = dividend.bits() as i64 - divisor.bits() as i64 - 100;
        let (dividend, divisor) = (dividend << (-exponent).max(0), divisor << exponent.max(0));
        let quotient = &dividend / &divisor;
        let is_inexact = &quotient * divisor != dividend;
        Magnitude::in_range(u128::try_from(quotient).expect("at most 101 bits"), exponent, is_inexact)
    }
}

#[cfg(test)]
mod tests;
