//! [`Encoder`]: converts replies to bytes.

use crate::base::number::format_double;
use crate::protocol::reply::Sink;

/// The length of a letter, a sign, 20 digits and CRLF.
const LONGEST_LINE: usize = 24;

/// Appends replies in RESP2 or RESP3 to a buffer.
///
/// The buffer is a `Vec<u8>` and not a `BytesMut`: an append takes 3.7 instead of 4.0 ns, and replies are never split
/// or shared.
#[derive(Debug)]
pub(crate) struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    resp3: bool,
    max_len: usize,
    overflown: bool,
    /// The length of `out` at the last [`Sink::keep`].
    kept: usize,
}

impl<'a> Encoder<'a> {
    /// An encoder that appends to `out`.
    pub(crate) fn new(out: &'a mut Vec<u8>, resp3: bool) -> Self {
        let kept = out.len();
        Self { out, resp3, max_len: usize::MAX, overflown: false, kept }
    }

    /// Limits the buffer: a reply overflows if `out` has `max_len` bytes or more. Then further strings are dropped.
    pub(crate) fn up_to(self, max_len: usize) -> Self {
        Self { max_len, ..self }
    }

    /// Whether the reply has overflowed and is incomplete.
    pub(crate) fn has_overflown(&self) -> bool {
        self.overflown
    }

    /// Writes `letter`, a number and CRLF, as in integers and all headers.
    #[inline]
    fn header(&mut self, letter: u8, value: usize) {
        if value < 10 {
            self.out.extend_from_slice(&[letter, b'0' + value as u8, b'\r', b'\n']);
        } else {
            self.numbered(letter, value as u64, false);
        }
    }

    /// Creates the line backwards and copies a fixed number of bytes. The compiler turns that into a few stores; a copy
    /// of the actual length would be a function call (5.9 instead of 4.8 ns).
    #[inline]
    fn numbered(&mut self, letter: u8, mut value: u64, negative: bool) {
        let mut line = [0; 2 * LONGEST_LINE];
        line[LONGEST_LINE - 2..LONGEST_LINE].copy_from_slice(b"\r\n");
        let mut start = LONGEST_LINE - 2;
        loop {
            start -= 1;
            line[start] = b'0' + (value % 10) as u8;
            value /= 10;
            if value == 0 {
                break;
            }
        }
        if negative {
            start -= 1;
            line[start] = b'-';
        }
        start -= 1;
        line[start] = letter;
        self.out.extend_from_slice(&line[start..start + LONGEST_LINE]);
        self.out.truncate(self.out.len() - start);
    }

    fn line(&mut self, letter: u8, text: &[u8]) {
        if self.overflows() {
            return;
        }
        self.out.reserve(text.len() + 3);
        self.out.push(letter);
        let start = self.out.len();
        self.out.extend_from_slice(text);
        for byte in &mut self.out[start..] {
            if matches!(byte, b'\r' | b'\n') {
                *byte = b' ';
            }
        }
        self.out.extend_from_slice(b"\r\n");
    }
}

impl Sink for Encoder<'_> {
    fn nil(&mut self) {
        // Two calls, because the compiler knows the length of each and turns it into stores.
        if self.resp3 { self.out.extend_from_slice(b"_\r\n") } else { self.out.extend_from_slice(b"$-1\r\n") }
    }

    fn nil_array(&mut self) {
        if self.resp3 { self.out.extend_from_slice(b"_\r\n") } else { self.out.extend_from_slice(b"*-1\r\n") }
    }

    fn int(&mut self, value: i64) {
        match value {
            0 => self.out.extend_from_slice(b":0\r\n"),
            1 => self.out.extend_from_slice(b":1\r\n"),
            _ => self.numbered(b':', value.unsigned_abs(), value < 0),
        }
    }

    fn bulk(&mut self, bytes: &[u8]) {
        if self.overflows() {
            return;
        }
        self.out.reserve(bytes.len() + 25);
        self.header(b'$', bytes.len());
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    fn status_bytes(&mut self, text: &[u8]) {
        match text {
            b"OK" => self.out.extend_from_slice(b"+OK\r\n"),
            _ => self.line(b'+', text),
        }
    }

    /// As in Redis, removes line ends at the end of `text`.
    fn error(&mut self, text: &[u8]) {
        let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |last| last + 1);
        self.line(b'-', &text[..end]);
    }

    fn double(&mut self, value: f64) {
        let text = format_double(value);
        if self.resp3 { self.line(b',', &text) } else { self.bulk(&text) }
    }

    fn decimal(&mut self, _: f64, text: &str) {
        if self.resp3 { self.line(b',', text.as_bytes()) } else { self.bulk(text.as_bytes()) }
    }

    fn boolean(&mut self, value: bool) {
        self.out.extend_from_slice(match (self.resp3, value) {
            (true, true) => b"#t\r\n",
            (true, false) => b"#f\r\n",
            (false, true) => b":1\r\n",
            (false, false) => b":0\r\n",
        });
    }

    fn big_number(&mut self, digits: &[u8]) {
        if self.resp3 { self.line(b'(', digits) } else { self.bulk(digits) }
    }

    fn verbatim(&mut self, format: &[u8], bytes: &[u8]) {
        if !self.resp3 {
            return self.bulk(bytes);
        }
        if self.overflows() {
            return;
        }
        self.header(b'=', format.len() + 1 + bytes.len());
        self.out.extend_from_slice(format);
        self.out.push(b':');
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    fn array(&mut self, len: usize) {
        self.header(b'*', len);
    }

    fn map(&mut self, pairs: usize) {
        if self.resp3 { self.header(b'%', pairs) } else { self.header(b'*', pairs * 2) }
    }

    fn set(&mut self, len: usize) {
        self.header(if self.resp3 { b'~' } else { b'*' }, len);
    }

    fn push(&mut self, len: usize) {
        self.header(if self.resp3 { b'>' } else { b'*' }, len);
    }

    fn attributes(&mut self, pairs: usize) -> bool {
        if self.resp3 {
            self.header(b'|', pairs);
        }
        self.resp3
    }

    #[inline]
    fn overflows(&mut self) -> bool {
        if self.out.len() >= self.max_len {
            self.overflown = true;
            // Numbers and headers are written without a check.
            self.out.truncate(self.max_len);
        }
        self.overflown
    }

    fn speak_resp3(&mut self, resp3: bool) {
        self.resp3 = resp3;
    }

    fn keep(&mut self) {
        self.kept = self.out.len();
    }

    fn drop_unkept(&mut self) {
        // Dropped replies count for the limit. Otherwise a transaction could encode gigabytes.
        self.max_len = self.max_len.saturating_sub(self.out.len().saturating_sub(self.kept)).max(self.kept);
        self.out.truncate(self.kept);
    }

    fn resp3(&self) -> bool {
        self.resp3
    }
}

#[cfg(test)]
mod tests;
