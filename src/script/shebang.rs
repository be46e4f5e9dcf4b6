//! The first line of a script, `#!lua flags=no-writes,allow-stale`, or of a library, `#!lua name=locks`.

use bitflags::bitflags;

use crate::base::limits::SHEBANG_BYTES_MAX;
use crate::protocol::reply::before_nul;
use crate::protocol::resp::split_quoted;

/// The error text for an invalid name of a library or a function (Redis 7.0 uses the same text for both).
pub(super) const INVALID_NAME: &str = "Library names can only contain letters, numbers, or underscores(_) and must be \
                                       at least one character long";

bitflags! {
    /// Flags that a script declares in its shebang.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Flags: u8 {
        /// The script must not write.
        const NO_WRITES = 1;
        /// The script may run when memory is short.
        const ALLOW_OOM = 2;
        /// The script may run on a replica that has lost its master.
        const ALLOW_STALE = 4;
        /// The script must not run in a cluster.
        const NO_CLUSTER = 8;
        /// The script may use keys of several slots.
        const ALLOW_CROSS_SLOT_KEYS = 16;
        /// The script has no shebang: Redis derives its limits from the commands that it runs, as before 7.0.
        const COMPAT = 32;
    }
}

/// The names of the flags, in the order in which Redis 7.0 lists them.
const NAMES: [(&str, Flags); 5] = [
    ("no-writes", Flags::NO_WRITES),
    ("allow-oom", Flags::ALLOW_OOM),
    ("allow-stale", Flags::ALLOW_STALE),
    ("no-cluster", Flags::NO_CLUSTER),
    ("allow-cross-slot-keys", Flags::ALLOW_CROSS_SLOT_KEYS),
];

impl Flags {
    /// The flag with this name, as functions declare it: the case does not matter.
    pub(super) fn parse_name(name: &[u8]) -> Option<Self> {
        NAMES.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())).map(|(_, flag)| *flag)
    }

    /// The names of the flags that are set.
    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        NAMES.iter().filter(move |(_, flag)| self.contains(*flag)).map(|(name, _)| *name)
    }
}

/// Splits a script into its flags and its Lua code. The code keeps the first line end, so line numbers stay right. The
/// error is the text of an error reply.
pub(super) fn parse(source: &[u8]) -> Result<(Flags, &[u8]), Vec<u8>> {
    if !source.starts_with(b"#!") {
        return Ok((Flags::COMPAT, source));
    }
    let Some(end) = line_end(source) else {
        return Err(b"ERR Invalid script shebang".to_vec());
    };
    let Some(words) = split_words(&source[..end]) else { return Err(b"ERR Invalid engine in script shebang".to_vec()) };
    if !words[0].eq_ignore_ascii_case(b"#!lua") {
        return Err([b"ERR Unexpected engine in script shebang: ", words[0].as_slice()].concat());
    }
    let mut flags = Flags::empty();
    for word in &words[1..] {
        let Some(list) = word.strip_prefix(b"flags=") else {
            return Err([b"ERR Unknown lua shebang option: ", word.as_slice()].concat());
        };
        for name in list.split(|&byte| byte == b',').filter(|_| !list.is_empty()) {
            let unknown = || [b"ERR Unexpected flag in script shebang: ", name].concat();
            flags |= NAMES.iter().find(|(known, _)| known.as_bytes() == name).ok_or_else(unknown)?.1;
        }
    }
    Ok((flags, &source[end..]))
}

/// Splits a library into its name and its Lua code, like [`parse`]. The error is the text of an error reply.
pub(super) fn parse_library(source: &[u8]) -> Result<(Vec<u8>, &[u8]), Vec<u8>> {
    if !source.starts_with(b"#!") {
        return Err(b"ERR Missing library metadata".to_vec());
    }
    let end = line_end(source);
    let words = end.and_then(|end| split_words(&source[..end]));
    let (Some(end), Some(words)) = (end, words) else { return Err(b"ERR Invalid library metadata".to_vec()) };
    let mut name = None;
    for word in &words[1..] {
        let given = word.split_at_checked(NAME.len()).filter(|(key, _)| key.eq_ignore_ascii_case(NAME));
        let Some((_, given)) = given else {
            return Err([b"ERR Invalid metadata value given: ", word.as_slice()].concat());
        };
        if name.replace(given.to_vec()).is_some() {
            return Err(b"ERR Invalid metadata value, name argument was given multiple times".to_vec());
        }
    }
    let name = name.ok_or(b"ERR Library name was not given")?;
    if !is_valid_name(&name) {
        return Err(format!("ERR {INVALID_NAME}").into_bytes());
    }
    let engine = words[0].strip_prefix(b"#!").unwrap_or_default();
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err([b"ERR Engine '", engine, b"' not found"].concat());
    }
    Ok((name, &source[end..]))
}

/// The name that a library's shebang declares. The error is the text of an error reply.
pub(crate) fn library_name(code: &[u8]) -> Result<Vec<u8>, Vec<u8>> {
    parse_library(code).map(|(name, _)| name)
}

const NAME: &[u8] = b"name=";

/// The position of the first line end; Redis searches for it in a C string. `None` if the line is very long,
/// because its words take many times their length in memory.
fn line_end(source: &[u8]) -> Option<usize> {
    before_nul(&source[..source.len().min(SHEBANG_BYTES_MAX)]).iter().position(|byte| *byte == b'\n')
}

/// Whether a library or function may have this name.
pub(super) fn is_valid_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

/// The words of a line, at least one; `None` if quotes are not balanced.
fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut bytes, mut words) = (Vec::new(), Vec::new());
    let balanced = split_quoted(line, &mut bytes, &mut words) && !words.is_empty();
    balanced.then(|| words.into_iter().map(|word| bytes[word].to_vec()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_first_line_is_refused() {
        let source = format!("#!lua{}\nreturn 1", " flags=".repeat(10_000));
        assert_eq!(parse(source.as_bytes()), Err(b"ERR Invalid script shebang".to_vec()));
    }
}
