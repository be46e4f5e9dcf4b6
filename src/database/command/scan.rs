//! The common parts of SCAN, SSCAN, HSCAN and ZSCAN: cursor, options, and the layout of the reply.

use super::args;
use super::error::CommandError;
use crate::base::glob;
use crate::base::number;
use crate::protocol::reply::Sink;

/// What a command scans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scanned {
    Keys,
    Fields,
    Members,
}

/// The options MATCH and COUNT, TYPE of SCAN, and NOVALUES of HSCAN.
pub(super) struct ScanOptions<'a> {
    pattern: &'a [u8],
    kind: Option<&'a [u8]>,
    /// About how many elements to visit in this step.
    pub(super) count: usize,
    /// False with NOVALUES.
    pub(super) has_values: bool,
}

impl<'a> ScanOptions<'a> {
    /// Parses the words after the cursor. If an option is repeated, the last one counts.
    ///
    /// # Errors
    /// `ERR syntax error`, also for a COUNT below 1; `ERR value is not an integer or out of range`.
    pub(super) fn parse(words: &[&'a [u8]]) -> Result<Self, CommandError> {
        Self::parse_for(words, Scanned::Members)
    }

    /// Like [`ScanOptions::parse`], with the further options of SCAN or HSCAN.
    pub(super) fn parse_for(mut words: &[&'a [u8]], scanned: Scanned) -> Result<Self, CommandError> {
        let mut options = Self { pattern: b"*", kind: None, count: 10, has_values: true };
        loop {
            match *words {
                [] => return Ok(options),
                [word, count, ref more @ ..] if args::is(word, "COUNT") => {
                    let count = usize::try_from(args::int(count)?).ok().filter(|count| *count > 0);
                    (options.count, words) = (count.ok_or(CommandError::Syntax)?, more);
                }
                [word, pattern, ref more @ ..] if args::is(word, "MATCH") => (options.pattern, words) = (pattern, more),
                [word, kind, ref more @ ..] if scanned == Scanned::Keys && args::is(word, "TYPE") => {
                    (options.kind, words) = (Some(kind), more);
                }
                [word, ref more @ ..] if scanned == Scanned::Fields && args::is(word, "NOVALUES") => {
                    (options.has_values, words) = (false, more);
                }
                _ => return Err(CommandError::Syntax),
            }
        }
    }

    /// Whether `element` belongs to the reply.
    pub(super) fn matches(&self, element: &[u8]) -> bool {
        matches_pattern(self.pattern, element)
    }

    /// Whether keys of this type belong to the reply.
    pub(super) fn matches_type(&self, type_name: &str) -> bool {
        self.kind.is_none_or(|kind| args::is(kind, type_name))
    }
}

/// Whether `element` matches `pattern`. The pattern `*` also matches the empty element: Redis does not call its matcher
/// for it, which would return false.
pub(super) fn matches_pattern(pattern: &[u8], element: &[u8]) -> bool {
    pattern == b"*" || glob::matches(pattern, element)
}

/// The cursor argument.
///
/// # Errors
/// `ERR invalid cursor`.
pub(super) fn cursor(arg: &[u8]) -> Result<u64, CommandError> {
    number::parse_cursor(arg).ok_or(CommandError::Text("ERR invalid cursor"))
}

/// Writes the reply of one step: the next cursor and the elements.
pub(super) fn write_step(next: u64, found: &[Vec<u8>], out: &mut dyn Sink) {
    out.array(2);
    out.bulk(next.to_string().as_bytes());
    out.array(found.len());
    found.iter().for_each(|element| out.bulk(element));
}
