//! The text of config and ACL files as editors save it, the words of a line, and the usual causes of an invalid line.

use crate::protocol::resp::{quote, split_quoted};
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::io::Read;

/// Reads a file without its byte order mark, and converts it to UTF-8 if that mark says UTF-16, which Windows
/// PowerShell writes. All other bytes pass unchanged, because a value need not be UTF-8.
pub(crate) fn decode_text(file: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file)
}

fn decoded(file: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(file.len());
    decode_text(file).read_to_end(&mut text).expect("a slice can be read");
    text
}

/// The [decoded](decode_text) text, with LF for each line end (LF, CR LF or CR).
///
/// # Errors
/// It has a zero byte, which would silently end its line.
pub(super) fn normalize(file: &[u8]) -> Result<Vec<u8>, &'static str> {
    let text = decoded(file);
    if text.contains(&0) {
        return Err("it contains zero bytes, so it is not a text file. Save it as UTF-8");
    }

    let lines = text.split(|b| *b == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    let mut normal = lines.flat_map(|line| line.split(|b| *b == b'\r')).collect::<Vec<_>>().join(&b'\n');
    normal.extend(text.ends_with(b"\r").then_some(b'\n'));
    Ok(normal)
}

/// Gives `normal`, which has LF, the line end CR LF if the first line of `original` has that. CR alone is not kept,
/// because Redis cannot read it.
pub(super) fn with_line_ends_of(original: &[u8], normal: Vec<u8>) -> Vec<u8> {
    let original = decoded(original);
    let first_end = original.iter().position(|b| matches!(b, b'\r' | b'\n'));
    if !first_end.is_some_and(|at| original[at..].starts_with(b"\r\n")) {
        return normal;
    }
    normal.split(|b| *b == b'\n').collect::<Vec<_>>().join(&b"\r\n"[..])
}

/// What probably makes a line invalid, if its error does not show that. `words` are those of the line.
pub(super) fn likely_cause(words: &[Vec<u8>]) -> Option<String> {
    let is_invisible = |c: &char| *c != ' ' && (is_blank(*c) || c.is_control());
    let text = String::from_utf8_lossy(&words.concat()).into_owned();
    if let Some(invisible) = text.chars().find(is_invisible) {
        return Some(format!("The line contains the invisible character U+{:04X}", u32::from(invisible)));
    }
    let (name, values) = words.split_first()?;
    let cause = if name.contains(&b'=') || name.ends_with(b":") || values.first().is_some_and(|value| value == b"=") {
        "Only a space separates a name from its value"
    } else if name.starts_with(b"--") {
        "Only the command line has dashes before a name"
    } else if values.iter().enumerate().any(|(at, value)| value == b"#" || at > 0 && value.starts_with(b"#")) {
        "A comment needs a line of its own"
    } else {
        return None;
    };
    Some(cause.to_owned())
}

/// Whether a character is a space of any width.
pub(super) fn is_blank(char: char) -> bool {
    char.is_whitespace() || matches!(char, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

pub(super) fn trim(mut line: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] | [rest @ .., b' ' | b'\t' | b'\r' | b'\n'] = line {
        line = rest;
    }
    line
}

/// Splits a line into words. Double quotes allow the escapes `\n \r \t \a \b \xHH`, and `\` before any other byte;
/// single quotes allow `\'`. `None` if a quote is not closed, or if its word continues after it.
pub(super) fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut bytes, mut ranges) = (Vec::new(), Vec::new());
    let closed = split_quoted(line, &mut bytes, &mut ranges);
    closed.then(|| ranges.into_iter().map(|range| bytes[range].to_vec()).collect())
}

/// The word for a config file: in double quotes if it contains special characters or is empty.
pub(super) fn quoted(word: &[u8]) -> Vec<u8> {
    let plain = |byte: &u8| matches!(byte, b'!'..=b'~') && !matches!(byte, b'"' | b'\'' | b'\\' | b'#');
    if !word.is_empty() && word.iter().all(plain) {
        return word.to_vec();
    }
    in_quotes(word)
}

/// The word in double quotes, with the escapes of [`split_words`].
pub(super) fn in_quotes(word: &[u8]) -> Vec<u8> {
    let mut text = String::new();
    quote(word, &mut text);
    text.into_bytes()
}

/// Splits a list at spaces and commas. A comma is part of a key pattern after `\`, and inside `[..]` or `{..}`.
pub(super) fn split_list<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let words = words.iter().flat_map(|word| word.split(u8::is_ascii_whitespace));
    words.flat_map(split_at_commas).filter(|item| !item.is_empty()).collect()
}

fn split_at_commas(word: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut depth, mut is_escaped) = (0_usize, false);
    word.split(move |byte| {
        match byte {
            _ if std::mem::take(&mut is_escaped) => {}
            b'\\' => is_escaped = true,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' => return depth == 0,
            _ => {}
        }
        false
    })
}
