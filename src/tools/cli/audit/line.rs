//! One line of MONITOR: `1700000000.123456 [0 10.0.0.7:50112] "SET" "key" "value"`.

use crate::base::time::Millis;
use smallvec::SmallVec;

/// The client of a command that a script has called.
pub(crate) const SCRIPT: &[u8] = b"lua";
/// Longer than each address, and than the path of a Unix socket.
const CLIENT_BYTES_MAX: usize = 128;

pub(crate) struct Line<'a> {
    /// Unix time on the server.
    pub(super) time: Millis,
    pub(crate) db: u32,
    pub(crate) client: &'a [u8],
    /// The command and its arguments. Never empty.
    pub(crate) words: SmallVec<&'a [u8], 16>,
}

impl<'a> Line<'a> {
    /// Parses a line without its line break. It replaces the escapes in place, so that no word needs a copy.
    pub(super) fn parse(text: &'a mut [u8]) -> Option<Self> {
        let (head, mut rest) = text.split_at_mut(memchr::memchr(b'"', text)?);
        let (time, source) = split_time(head)?;
        let (db, client) = split_number(source.strip_prefix(b"[")?.strip_suffix(b"] ")?, b' ')?;
        let mut words = SmallVec::new();
        while let [b'"', quoted @ ..] = rest {
            let (word, after) = unquote(quoted)?;
            words.push(word);
            match after {
                [] if client.len() <= CLIENT_BYTES_MAX => {
                    return Some(Self { time, db: db.try_into().ok()?, client, words });
                }
                [b' ', next @ ..] => rest = next,
                _ => break,
            }
        }
        None
    }
}

/// The time with which a line begins, and the rest. On a connection, the time follows the `+` of a simple string.
pub(super) fn split_time(text: &[u8]) -> Option<(Millis, &[u8])> {
    let (seconds, fraction) = split_number(text.strip_prefix(b"+").unwrap_or(text), b'.')?;
    let (_, rest) = split_number(fraction, b' ')?;
    let digits = fraction.iter().take_while(|byte| **byte != b' ').chain(b"00").take(3);
    Some((Millis(digits.fold(seconds, append_digit)), rest))
}

/// The number before `separator`, and the text after it. The number is so small that no sum of times overflows.
fn split_number(text: &[u8], separator: u8) -> Option<(i64, &[u8])> {
    const DIGITS_MAX: usize = 11;
    let (digits, rest) = text.split_at(text.iter().take(DIGITS_MAX).take_while(|byte| byte.is_ascii_digit()).count());
    let rest = rest.strip_prefix(&[separator]).filter(|_| !digits.is_empty())?;
    Some((digits.iter().fold(0, append_digit), rest))
}

fn append_digit(number: i64, digit: &u8) -> i64 {
    number * 10 + i64::from(digit - b'0')
}

/// The word up to the closing quote, and the text after that quote.
fn unquote(text: &mut [u8]) -> Option<(&[u8], &mut [u8])> {
    let (mut read, mut written) = (0, 0);
    loop {
        // In binary data, most escapes directly follow another one.
        if *text.get(read)? != b'\\' {
            let plain = memchr::memchr2(b'"', b'\\', &text[read..])?;
            if read != written {
                text.copy_within(read..read + plain, written);
            }
            (read, written) = (read + plain, written + plain);
        }
        let digit = |byte: u8| char::from(byte).to_digit(16);
        let (byte, length) = match text[read..] {
            [b'"', ..] => {
                let (word, rest) = text.split_at_mut(read + 1);
                return Some((&word[..written], rest));
            }
            [_, b'x', high, low, ..] => ((digit(high)? << 4 | digit(low)?) as u8, 4),
            [_, b'n', ..] => (b'\n', 2),
            [_, b'r', ..] => (b'\r', 2),
            [_, b't', ..] => (b'\t', 2),
            [_, b'a', ..] => (0x07, 2),
            [_, b'b', ..] => (0x08, 2),
            [_, byte @ (b'"' | b'\\'), ..] => (byte, 2),
            _ => return None,
        };
        text[written] = byte;
        (read, written) = (read + length, written + 1);
    }
}
