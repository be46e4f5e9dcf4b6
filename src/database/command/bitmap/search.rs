//! BITCOUNT and BITPOS: count and find bits in a range of a string.

use super::READ_KEY;
use crate::data_types::value::{IntBuffer, StringValue};
use crate::database::command::args::{self, is};
use crate::database::command::{Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, Spec};
use crate::protocol::reply::Sink;
use std::ops::Range;

const HISTORY: &[(&str, &str)] = &[("7.0.0", "Accepts an `index_unit`.")];

/// The number of bits in one unit of a range.
fn unit_bits(word: Option<&&[u8]>) -> Result<usize, CommandError> {
    match word {
        Some(word) if is(word, "bit") => Ok(1),
        Some(word) if !is(word, "byte") => Err(CommandError::Syntax),
        _ => Ok(8),
    }
}

/// The offsets of the bits from unit `start` to unit `end`, both inclusive. Negative indexes count from the end; those
/// before the first unit become 0.
fn bit_range(bytes: &[u8], start: i64, end: i64, unit_bits: usize) -> Range<usize> {
    let len = (bytes.len() * 8 / unit_bits) as i64;
    let absolute = |index: i64| if index < 0 { (index + len).max(0) } else { index };
    let (start, end) = (absolute(start), absolute(end).min(len - 1));
    if start > end { 0..0 } else { start as usize * unit_bits..(end as usize + 1) * unit_bits }
}

/// Divides a range of bits into the bits before the first whole word of 64 bits, these words, and the bits after them.
fn split(bytes: &[u8], bits: Range<usize>) -> (Range<usize>, &[[u8; 8]], Range<usize>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let (words, _) = bytes[start / 8..bits.end / 8].as_chunks();
    (bits.start..start, words, start + 64 * words.len()..bits.end)
}

fn is_set(bytes: &[u8], offset: usize) -> bool {
    bytes[offset / 8] & super::mask(offset) != 0
}

fn count_ones(bytes: &[u8], bits: Range<usize>) -> usize {
    let (head, words, tail) = split(bytes, bits);
    let in_words: usize = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones() as usize).sum();
    in_words + head.chain(tail).filter(|offset| is_set(bytes, *offset)).count()
}

fn find(bytes: &[u8], bits: Range<usize>, wanted: bool) -> Option<usize> {
    let (head, words, tail) = split(bytes, bits);
    let other = [if wanted { 0 } else { u8::MAX }; 8];
    let first = |mut offsets: Range<usize>| offsets.find(|offset| is_set(bytes, *offset) == wanted);
    first(head.clone()).or_else(|| {
        let skipped = words.iter().take_while(|word| **word == other).count();
        first(head.end + 64 * skipped..tail.end)
    })
}

pub(super) const BITCOUNT: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "2.6.0",
        summary: "Returns the number of set bits in a string, or in a range of its bytes or bits.",
        syntax: "key index=[start end index_unit=[BYTE | BIT]]",
        history: HISTORY,
        ..Spec::new("bitcount", -2, Group::Bitmap, Flags::READONLY)
    },
    bitcount,
);

/// Redis 7.0 does not check the range if the key is missing.
fn bitcount(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let Some(value) = cx.keys.read_as::<StringValue>(cx.args[1])? else {
        out.int(0);
        return Ok(());
    };
    let mut buffer = IntBuffer::new();
    let bytes = value.bytes(&mut buffer);
    let bits = match cx.args[2..] {
        [] => 0..bytes.len() * 8,
        [start, end] | [start, end, _] => match (args::int(start)?, args::int(end)?) {
            (start @ ..0, end) if start > end => 0..0,
            (start, end) => bit_range(bytes, start, end, unit_bits(cx.args.get(4))?),
        },
        _ => return Err(CommandError::Syntax),
    };
    out.int(count_ones(bytes, bits) as i64);
    Ok(())
}

pub(super) const BITPOS: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "2.8.7",
        summary: "Returns the offset of the first bit with a value in a string or a range of it; -1 if none has it.",
        syntax: "key bit index=[start end_index=[end index_unit=[BYTE | BIT]]]",
        history: HISTORY,
        ..Spec::new("bitpos", -3, Group::Bitmap, Flags::READONLY)
    },
    bitpos,
);

fn bitpos(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let wanted = match args::int(cx.args[2])? {
        0 => false,
        1 => true,
        _ => return Err(CommandError::Text("ERR The bit argument must be 1 or 0.")),
    };
    let Some(value) = cx.keys.read_as::<StringValue>(cx.args[1])? else {
        out.int(if wanted { -1 } else { 0 });
        return Ok(());
    };
    if cx.args.len() > 6 {
        return Err(CommandError::Syntax);
    }
    let index = |at: usize| cx.args.get(at).map(|word| args::int(word)).transpose();
    let (start, unit_bits, end) = (index(3)?, unit_bits(cx.args.get(5))?, index(4)?);
    let mut buffer = IntBuffer::new();
    let bytes = value.bytes(&mut buffer);
    let bits = bit_range(bytes, start.unwrap_or(0), end.unwrap_or(-1), unit_bits);
    // A range without an end includes the zeros after the string.
    let after_end = (!wanted && end.is_none() && !bits.is_empty()).then_some(bits.end);
    out.int(find(bytes, bits, wanted).or(after_end).map_or(-1, |offset| offset as i64));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn words_give_the_same_results_as_single_bits(
            runs in prop::collection::vec((prop_oneof![Just(0), Just(u8::MAX), any::<u8>()], 1usize..20), 0..6),
            start in -500i64..500,
            end in -500i64..500,
        ) {
            let bytes: Vec<u8> = runs.into_iter().flat_map(|(byte, len)| std::iter::repeat_n(byte, len)).collect();
            let bits = bit_range(&bytes, start, end, 1);
            let with = |wanted| bits.clone().filter(|at| is_set(&bytes, *at) == wanted).collect::<Vec<_>>();
            prop_assert_eq!(count_ones(&bytes, bits.clone()), with(true).len());
            for wanted in [false, true] {
                prop_assert_eq!(find(&bytes, bits.clone(), wanted), with(wanted).first().copied());
            }
        }
    }
}
