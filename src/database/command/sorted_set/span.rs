//! The two ends of a range: by rank, by score or lexicographic.

use crate::base::number;
use crate::data_types::value::{LexBound, SortedSet, index_range};
use crate::database::command::{CommandError, args};
use std::ops::{Bound, Range};

/// The type of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// A parsed range, not yet applied to a set.
#[derive(Debug, Clone, Copy)]
pub(super) enum Span<'a> {
    /// Both ends are inclusive; negative ones count from the end.
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
    Lex(LexBound<'a>, LexBound<'a>),
}

impl<'a> Span<'a> {
    /// # Errors
    /// Depending on the type: `ERR value is not an integer or out of range`, `ERR min or max is not a float`, `ERR min
    /// or max not valid string range item`.
    pub(super) fn parse(by: By, min: &'a [u8], max: &'a [u8]) -> Result<Self, CommandError> {
        const NO_FLOAT: CommandError = CommandError::Text("ERR min or max is not a float");
        const NO_ITEM: CommandError = CommandError::Text("ERR min or max not valid string range item");
        match by {
            By::Rank => Ok(Self::Ranks(args::int(min)?, args::int(max)?)),
            By::Score => Ok(Self::Scores(score(min).ok_or(NO_FLOAT)?, score(max).ok_or(NO_FLOAT)?)),
            By::Lex => Ok(Self::Lex(lex(min).ok_or(NO_ITEM)?, lex(max).ok_or(NO_ITEM)?)),
        }
    }

    /// The ranks within the range. If `reverse`, those of [`Span::Ranks`] count from the highest member. O(log n).
    pub(super) fn within(&self, set: &SortedSet, reverse: bool) -> Range<usize> {
        match *self {
            Self::Ranks(start, end) => {
                let len = set.len();
                let ranks = index_range(start, end, len);
                if reverse { len - ranks.end..len - ranks.start } else { ranks }
            }
            Self::Scores(min, max) => set.ranks_by_score(min, max),
            Self::Lex(min, max) => set.ranks_by_lex(min, max),
        }
    }
}

fn score(text: &[u8]) -> Option<Bound<f64>> {
    let bound = number::parse_bound(text)?;
    Some(if bound.exclusive { Bound::Excluded(bound.value) } else { Bound::Included(bound.value) })
}

fn lex(text: &[u8]) -> Option<LexBound<'_>> {
    match text {
        // As in Redis, a NUL byte may follow either sign.
        [b'-'] | [b'-', 0, ..] => Some(LexBound::Lowest),
        [b'+'] | [b'+', 0, ..] => Some(LexBound::Highest),
        [b'[', member @ ..] => Some(LexBound::Including(member)),
        [b'(', member @ ..] => Some(LexBound::Excluding(member)),
        _ => None,
    }
}
