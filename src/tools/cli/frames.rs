//! Finds the ends of replies in RESP2 and RESP3 without decoding them, and encodes requests.

use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::Encoder;
use std::io;

/// Remembers its position in an incomplete frame, so that each byte is read once.
#[derive(Default)]
pub(super) struct Scanner {
    at: usize,
    /// The values that the frame still needs.
    missing: usize,
}

impl Scanner {
    /// The length of the frame with which `input` begins. After `None`, pass the same bytes again, followed by more.
    pub(super) fn scan(&mut self, input: &[u8]) -> io::Result<Option<usize>> {
        let invalid = || io::Error::other("the reply is not in the Redis protocol");
        if self.at == 0 {
            self.missing = 1;
        }

        while self.missing > 0 {
            let rest = input.get(self.at..).unwrap_or_default();
            let Some((line, _)) = split_line(rest) else {
                // Another protocol may never end its line.
                return if rest.first().is_none_or(u8::is_ascii_punctuation) { Ok(None) } else { Err(invalid()) };
            };
            let (bytes, values) = match line {
                [b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(', ..] | [b'$' | b'*', b'-', ..] => (0, 0),
                [b'$' | b'=' | b'!', ..] => (length(line).ok_or_else(invalid)? + 2, 0),
                [b'*' | b'~' | b'>', ..] => (0, length(line).ok_or_else(invalid)?),
                [b'%', ..] => (0, 2 * length(line).ok_or_else(invalid)?),
                // Attributes precede the value that they describe.
                [b'|', ..] => (0, 2 * length(line).ok_or_else(invalid)? + 1),
                _ => return Err(invalid()),
            };
            self.at += line.len() + 2 + bytes;
            self.missing = self.missing - 1 + values;
        }
        Ok((self.at <= input.len()).then(|| std::mem::take(&mut self.at)))
    }
}

fn split_line(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = memchr::memchr(b'\n', input)?;
    Some((&input[..end.saturating_sub(1)], &input[end + 1..]))
}

fn length(line: &[u8]) -> Option<usize> {
    str::from_utf8(line.get(1..)?).ok()?.parse::<u32>().ok().map(|length| length as usize)
}

/// The text of an error reply.
pub(super) fn error_of(frame: &[u8]) -> Option<&[u8]> {
    matches!(frame[0], b'-' | b'!').then(|| frame[1..].trim_ascii_end())
}

/// The strings with which an array or a push begins, such as `subscribe` and the channel.
pub(super) fn leading_strings(frame: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut elements = split_line(frame).filter(|_| matches!(frame[0], b'*' | b'>')).map(|(_, rest)| rest);
    std::iter::from_fn(move || {
        let (line, rest) = split_line(elements?).filter(|(line, _)| line.starts_with(b"$"))?;
        let (string, rest) = rest.split_at_checked(length(line)?)?;
        elements = rest.get(2..);
        Some(string)
    })
}

/// Whether a frame for a subscriber is a published message. For other clients, a list can look the same.
pub(super) fn is_message(frame: &[u8]) -> bool {
    matches!(leading_strings(frame).next(), Some(b"message" | b"pmessage" | b"smessage"))
}

pub(super) fn push_request(output: &mut Vec<u8>, argv: Argv<'_>) {
    Encoder::new(output, false).request(argv);
}

pub(super) fn request(argv: Argv<'_>) -> Vec<u8> {
    let mut output = Vec::new();
    push_request(&mut output, argv);
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_ends_at_its_last_byte_however_it_arrives() {
        for frame in [
            "+OK\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "*0\r\n",
            "$4\r\n\r\n\r\n\r\n",
            "*2\r\n*1\r\n:1\r\n$0\r\n\r\n",
            "%1\r\n+a\r\n~2\r\n_\r\n,1.5\r\n",
            "|1\r\n+a\r\n#t\r\n=5\r\ntxt:a\r\n",
        ] {
            let input = format!("{frame}+next\r\n");
            let mut scanner = Scanner::default();
            let found = (0..=input.len()).find_map(|end| Some((end, scanner.scan(&input.as_bytes()[..end]).ok()??)));
            assert_eq!(found, Some((frame.len(), frame.len())), "{frame:?}");
        }
        assert!(Scanner::default().scan(b"HTTP/1.1 400\r\n").is_err());
        assert!(Scanner::default().scan(b"\x15\x03\x03").is_err(), "an alert of TLS");
    }
}
