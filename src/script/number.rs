//! Numbers as text, formatted as C does it.

use std::ffi::CStr;

use nix::libc;

/// Maximum length of the text that [`format()`] returns.
pub(super) const MAX_LEN: usize = 40;

/// Writes `number` in the format `%.{digits}g` and returns the text. Whole numbers of up to 14 digits take a faster
/// path.
pub(super) fn format(buffer: &mut [u8; MAX_LEN], number: f64, digits: i32) -> &[u8] {
    // Not `fract`, which calls the C library.
    let is_whole = (number as i64) as f64 == number;
    if is_whole && number.abs() < 1e14 && digits >= 14 && (number != 0.0 || number.is_sign_positive()) {
        return format_integer(buffer, number as i64);
    }
    // SAFETY: the length is passed along, and at most 17 digits, a sign, a point and an exponent fit in it.
    let len = unsafe { libc::snprintf(buffer.as_mut_ptr().cast(), MAX_LEN, FORMAT.as_ptr(), digits, number) };
    &buffer[..(len.max(0) as usize).min(MAX_LEN - 1)]
}

/// Writes `number` as the argument of a command. A whole number that fits into 64 bits becomes digits, so that commands
/// accept it as an integer. Others have the format of Redis 7.0, because stored members and keys depend on it.
pub(super) fn format_argument(buffer: &mut [u8; MAX_LEN], number: f64) -> &[u8] {
    let integer = to_integer(number);
    if integer as f64 == number { format_integer(buffer, integer) } else { format(buffer, number, 17) }
}

fn format_integer(buffer: &mut [u8; MAX_LEN], integer: i64) -> &[u8] {
    let mut text = itoa::Buffer::new();
    let text = text.format(integer).as_bytes();
    buffer[..text.len()].copy_from_slice(text);
    &buffer[..text.len()]
}

const FORMAT: &CStr = c"%.*g";

/// What a C cast from `double` to `long long` gives on x86-64: out of range and NaN become the smallest integer.
pub(super) fn to_integer(number: f64) -> i64 {
    if (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&number) { number as i64 } else { i64::MIN }
}
