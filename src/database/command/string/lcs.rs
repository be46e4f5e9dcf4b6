//! LCS: the longest common subsequence of two strings, by dynamic programming with a row for each byte of the first
//! string and a column for each byte of the second.

use super::{LONGEST, READ};
use crate::data_types::value::{IntBuffer, StringValue};
use crate::database::command::args::{self, is};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Group, KeySpec, Spec,
};
use crate::protocol::reply::Sink;
use std::ops::Range;

pub(super) const LCS: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, 1, 1, Access::RO.union(Access::ACCESS))],
        since: "7.0.0",
        summary: "Returns the longest common subsequence of two strings, its length, or the matching ranges.",
        syntax: "key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]",
        ..Spec::new("lcs", -3, Group::String, READ)
    },
    lcs,
);

fn lcs(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    // Counts hits and misses.
    for key in &cx.args[1..3] {
        cx.keys.read(key);
    }
    let (mut a_buffer, mut b_buffer) = (IntBuffer::new(), IntBuffer::new());
    let (a, b) = (operand(cx, cx.args[1], &mut a_buffer)?, operand(cx, cx.args[2], &mut b_buffer)?);
    let (mut wants_len, mut wants_matches, mut with_len, mut min_len) = (false, false, false, 0);
    let mut rest = cx.args[3..].iter();
    while let Some(word) = rest.next() {
        if is(word, "idx") {
            wants_matches = true;
        } else if is(word, "len") {
            wants_len = true;
        } else if is(word, "withmatchlen") {
            with_len = true;
        } else if is(word, "minmatchlen") {
            min_len = args::int(rest.next().ok_or(CommandError::Syntax)?)?.max(0) as usize;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if wants_len && wants_matches {
        return Err(CommandError::Text("ERR If you want both the length and indexes, please just use IDX."));
    }
    let table = Table::of(a, b)?;
    if wants_len {
        out.int(table.len());
    } else if wants_matches {
        let mut matches = table.matches(a, b);
        matches.retain(|(at, _)| at.len() >= min_len);
        write_matches(&matches, table.len(), with_len, out);
    } else {
        let matches = table.matches(a, b);
        let common: Vec<u8> = matches.iter().rev().flat_map(|(at, _)| &a[at.clone()]).copied().collect();
        out.bulk(&common);
    }
    Ok(())
}

fn operand<'a>(cx: &'a DataContext<'_>, key: &[u8], buffer: &'a mut IntBuffer) -> Result<&'a [u8], CommandError> {
    const NO_STRING: CommandError = CommandError::Text("ERR The specified keys must contain string values");
    let string = cx.keys.peek_as::<StringValue>(key).map_err(|_| NO_STRING)?;
    Ok(string.map_or(b"", |string| string.scalar().bytes(buffer)))
}

fn write_matches(matches: &[(Range<usize>, Range<usize>)], len: i64, with_len: bool, out: &mut dyn Sink) {
    out.map(2);
    out.bulk(b"matches");
    out.array(matches.len());
    for (in_a, in_b) in matches {
        out.array(if with_len { 3 } else { 2 });
        for range in [in_a, in_b] {
            out.array(2);
            out.int(range.start as i64);
            out.int(range.end as i64 - 1);
        }
        if with_len {
            out.int(in_a.len() as i64);
        }
    }
    out.bulk(b"len");
    out.int(len);
}

/// The length of the longest common subsequence for each pair of prefixes.
struct Table {
    cells: Vec<u32>,
    width: usize,
}

impl Table {
    /// # Errors
    /// If the table would take more memory than the longest string: as in Redis, this also limits the time.
    fn of(a: &[u8], b: &[u8]) -> Result<Self, CommandError> {
        let width = b.len() + 1;
        let size = width.saturating_mul(a.len() + 1);
        if size > LONGEST / size_of::<u32>() {
            return Err(CommandError::Text(
                "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
            ));
        }
        let mut cells = vec![0; size];
        for (i, byte) in a.iter().enumerate() {
            let (above, row) = cells[i * width..(i + 2) * width].split_at_mut(width);
            let (mut left, mut diagonal) = (0, 0);
            for ((cell, &above), other) in row[1..].iter_mut().zip(&above[1..]).zip(b) {
                left = if byte == other { diagonal + 1 } else { above.max(left) };
                *cell = left;
                diagonal = above;
            }
        }
        Ok(Self { cells, width })
    }

    fn len(&self) -> i64 {
        self.cells.last().map_or(0, |&len| i64::from(len))
    }

    /// The ranges of common bytes in both strings, the last range first.
    fn matches(&self, a: &[u8], b: &[u8]) -> Vec<(Range<usize>, Range<usize>)> {
        let mut runs: Vec<(Range<usize>, Range<usize>)> = Vec::new();
        let (mut i, mut j) = (a.len(), b.len());
        while i > 0 && j > 0 {
            if a[i - 1] == b[j - 1] {
                match runs.last_mut() {
                    Some((in_a, in_b)) if in_a.start == i && in_b.start == j => {
                        (in_a.start, in_b.start) = (i - 1, j - 1);
                    }
                    _ => runs.push((i - 1..i, j - 1..j)),
                }
                (i, j) = (i - 1, j - 1);
            } else if self.cells[(i - 1) * self.width + j] > self.cells[i * self.width + j - 1] {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        runs
    }
}
