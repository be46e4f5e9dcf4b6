//! Whether the value of a string lock says who is asking. A careful client stores a random token, but others store a
//! constant, the number of a thread, or the time.

/// False for a small number, which many clients use, and which scripts also get as a lease or as an increment.
pub(crate) fn may_identify_holder(value: &[u8]) -> bool {
    const DIGITS_MIN: usize = 10;
    value.len() >= DIGITS_MIN || !value.iter().all(u8::is_ascii_digit)
}

/// Whether all attempts with this value, while the lock has the value `held`, probably come from one caller.
pub(crate) fn identifies_caller(value: &[u8], held: &[u8]) -> bool {
    value != held && value != b"0" && !is_unix_time(value)
}

/// In seconds or milliseconds, with or without a fraction.
fn is_unix_time(value: &[u8]) -> bool {
    let digits = value.iter().take_while(|byte| byte.is_ascii_digit()).count();
    matches!(digits, 10 | 13) && matches!(value[0], b'1' | b'2') && matches!(value.get(digits), None | Some(b'.'))
}
