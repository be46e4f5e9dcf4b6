//! Converts text to numbers and back, by the rules of Redis 7.0.15 on x86-64 Linux.

mod double;
mod long_double;
mod rounding;

pub(crate) use double::{format_double, parse_bound, parse_double};
pub(crate) use long_double::LongDouble;

/// The milliseconds of a time with one of the units ms, s, m, h and d, such as `1.5h`. The caller checks the range,
/// because the number may be negative or not finite.
pub(crate) fn parse_duration_ms(text: &str) -> Option<f64> {
    const UNITS: [(&str, f64); 5] = [("ms", 1.0), ("s", 1e3), ("m", 60e3), ("h", 3_600e3), ("d", 86_400e3)];
    let text = text.to_ascii_lowercase();
    let (number, unit_ms) = UNITS.into_iter().find_map(|(unit, ms)| Some((text.strip_suffix(unit)?, ms)))?;
    Some(number.parse::<f64>().ok()? * unit_ms)
}

/// Parses an integer as Redis does for arguments and stored values: decimal, no sign but `-`, no leading zero, no `-0`,
/// no space, within 64 bits. So there is exactly one text for each integer.
#[inline]
pub(crate) fn parse_int(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [digit @ b'0'..=b'9'] => return Some(i64::from(digit - b'0')),
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    // 19 digits always fit in a u64.
    if !matches!(digits.first(), Some(b'1'..=b'9')) || digits.len() > 19 {
        return None;
    }
    let mut value = 0u64;
    for &byte in digits {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + u64::from(digit);
    }
    if negative { 0i64.checked_sub_unsigned(value) } else { i64::try_from(value).ok() }
}

/// Parses an unsigned integer as Redis does for stream IDs, with C's `strtoull`: `+5`, ` 5` and `05` are 5, but a
/// negative number is only accepted if [`parse_int`] refuses its text (`-05` is 2^64 - 5).
pub(crate) fn parse_unsigned(text: &[u8]) -> Option<u64> {
    match parse_int(text) {
        Some(value) => u64::try_from(value).ok(),
        None => wrapping_unsigned(text),
    }
}

/// Parses the cursor of SCAN and similar commands: C's `strtoul` without leading space, up to a NUL byte. As in Redis,
/// `-1` is 2^64 - 1 and the empty text is 0.
pub(crate) fn parse_cursor(text: &[u8]) -> Option<u64> {
    let text = until_nul(text);
    match text.first() {
        None => Some(0),
        Some(&byte) if is_space(byte) => None,
        Some(_) => wrapping_unsigned(text),
    }
}

/// Why a timeout is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeoutError {
    /// Redis: `timeout is not a float or out of range`.
    NotFloat,
    /// Redis: `timeout is negative`. Redis 7.0.15 also returns this for `inf` and for more than 2^63 - 1 milliseconds.
    Negative,
}

/// Parses the timeout of a blocking command, given in seconds, and rounds it up to milliseconds. 0 means no timeout,
/// also for `-0.0001`. The result is at most 2^63 - 1, so adding it to a time must saturate.
pub(crate) fn parse_timeout_ms(text: &[u8]) -> Result<u64, TimeoutError> {
    let seconds = LongDouble::parse(text).ok_or(TimeoutError::NotFloat)?;
    seconds.milliseconds().and_then(|ms| u64::try_from(ms).ok()).ok_or(TimeoutError::Negative)
}

fn wrapping_unsigned(text: &[u8]) -> Option<u64> {
    let text = &text[text.iter().take_while(|&&byte| is_space(byte)).count()..];
    let (negative, digits) = split_sign(text);
    if digits.is_empty() {
        return None;
    }
    let mut value = 0u64;
    for &byte in digits {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value.checked_mul(10)?.checked_add(u64::from(digit))?;
    }
    Some(if negative { value.wrapping_neg() } else { value })
}

fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    }
}

fn until_nul(text: &[u8]) -> &[u8] {
    memchr::memchr(0, text).map_or(text, |end| &text[..end])
}

/// C's `isspace`.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn only_canonical_integers_are_accepted() {
        for text in ["", "-", "+1", "01", "-0", "-01", " 1", "1 ", "1a", "0x1", "9223372036854775808", "1\0"] {
            assert_eq!(parse_int(text.as_bytes()), None, "{text:?}");
        }
        for text in ["99999999999999999999", "-9223372036854775809", "18446744073709551616", "--1"] {
            assert_eq!(parse_int(text.as_bytes()), None, "{text:?}");
        }
        assert_eq!(parse_int(b"0"), Some(0));
        assert_eq!(parse_int(b"-9223372036854775808"), Some(i64::MIN));
        assert_eq!(parse_int(b"9223372036854775807"), Some(i64::MAX));
    }

    #[test]
    fn unsigned_numbers_are_parsed_as_in_c() {
        assert_eq!(parse_unsigned(b"18446744073709551615"), Some(u64::MAX));
        assert_eq!(parse_unsigned(b"18446744073709551616"), None);
        assert_eq!(parse_unsigned(b"007"), Some(7));
        assert_eq!(parse_unsigned(b" +7"), Some(7));
        assert_eq!(parse_unsigned(b"-1"), None);
        assert_eq!(parse_unsigned(b"-01"), Some(u64::MAX));
        assert_eq!(parse_unsigned(b""), None);
        assert_eq!(parse_unsigned(b"7\0"), None);
    }

    #[test]
    fn cursors_are_parsed_as_in_redis() {
        for (text, cursor) in [
            (&b"0"[..], Some(0)),
            (b"-1", Some(u64::MAX)),
            (b"+1", Some(1)),
            (b"05", Some(5)),
            (b" 5", None),
            (b"", Some(0)),
            (b"5 ", None),
            (b"18446744073709551615", Some(u64::MAX)),
            (b"18446744073709551616", None),
            (b"-18446744073709551616", None),
            (b"-18446744073709551615", Some(1)),
            (b"0x5", None),
            (b"-", None),
            (b"+-5", None),
            (b"5\0x", Some(5)),
            (b"\n", None),
        ] {
            assert_eq!(parse_cursor(text), cursor, "{}", text.escape_ascii());
        }
    }

    #[test]
    fn timeouts_are_seconds_rounded_up_to_milliseconds() {
        use TimeoutError::*;
        for (text, timeout) in [
            ("0.1", Ok(100)),
            ("0", Ok(0)),
            ("-0", Ok(0)),
            ("1", Ok(1000)),
            ("0.0001", Ok(1)),
            ("1e-30", Ok(1)),
            ("-0.0001", Ok(0)),
            // 0.001 is a little less in binary.
            ("-0.001", Ok(0)),
            ("-0.002", Err(Negative)),
            ("-1", Err(Negative)),
            ("0x10", Ok(16_000)),
            ("9223372036854775.807", Ok(i64::MAX as u64)),
            ("9223372036854775.808", Err(Negative)),
            ("1e300", Err(Negative)),
            ("inf", Err(Negative)),
            ("-inf", Err(Negative)),
            ("nan", Err(NotFloat)),
            ("abc", Err(NotFloat)),
            ("", Err(NotFloat)),
            (" 1", Err(NotFloat)),
        ] {
            assert_eq!(parse_timeout_ms(text.as_bytes()), timeout, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn integers_round_trip(value in any::<i64>()) {
            prop_assert_eq!(parse_int(value.to_string().as_bytes()), Some(value));
        }

        #[test]
        fn integers_are_canonical_or_refused(text in "-?[0-9]{0,21}") {
            let canonical = text.parse::<i64>().ok().filter(|value| value.to_string() == text);
            prop_assert_eq!(parse_int(text.as_bytes()), canonical);
        }
    }
}
