//! The text of config and ACL files as editors save it, and the usual causes of an invalid line.

/// The byte order mark of UTF-8.
const BOM: &[u8] = "\u{feff}".as_bytes();

const NOT_UTF8: &str = "the text is in UTF-16 or UTF-32. Save it as UTF-8";

/// The text with LF for each line end (LF, CR LF or CR), and without byte order marks at the starts of lines. Files
/// that were joined have one in the middle.
///
/// # Errors
/// The text has two or four bytes for each character.
pub(super) fn normalize(text: &[u8]) -> Result<Vec<u8>, &'static str> {
    if matches!(text, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..]) {
        return Err(NOT_UTF8);
    }
    let mut normal = Vec::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        while let Some(after) = rest.strip_prefix(BOM) {
            rest = after;
        }
        let (line, end) = rest.split_at(rest.iter().position(|b| matches!(b, b'\r' | b'\n')).unwrap_or(rest.len()));
        normal.extend_from_slice(line);
        normal.extend(end.first().map(|_| b'\n'));
        rest = end.strip_prefix(b"\r\n").or(end.get(1..)).unwrap_or_default();
    }
    Ok(normal)
}

/// Gives `normal`, which has LF, the line end CR LF if the first line of `original` has that. CR alone is not kept,
/// because Redis cannot read it.
pub(super) fn with_line_ends_of(original: &[u8], normal: Vec<u8>) -> Vec<u8> {
    let first_end = original.iter().position(|b| matches!(b, b'\r' | b'\n'));
    if !first_end.is_some_and(|at| original[at..].starts_with(b"\r\n")) {
        return normal;
    }
    normal.split(|b| *b == b'\n').collect::<Vec<_>>().join(&b"\r\n"[..])
}

/// What probably makes a line invalid, if its error does not show that. `words` are those of the line.
pub(super) fn likely_cause(words: &[Vec<u8>]) -> Option<String> {
    let is_invisible =
        |c: &char| *c != ' ' && (c.is_whitespace() || c.is_control() || matches!(c, '\u{200b}' | '\u{feff}'));
    let text = String::from_utf8_lossy(&words.concat()).into_owned();
    if let Some(invisible) = text.chars().find(is_invisible) {
        return Some(format!("The line contains the invisible character U+{:04X}", u32::from(invisible)));
    }
    let (name, values) = words.split_first()?;
    let cause = if name.contains(&b'=') || name.ends_with(b":") || values.first().is_some_and(|value| value == b"=") {
        "Only a space separates a name from its value"
    } else if name.starts_with(b"--") {
        "Only the command line has dashes before a name"
    } else if values.iter().any(|value| value == b"#") {
        "A comment needs a line of its own"
    } else {
        return None;
    };
    Some(cause.to_owned())
}
