//! The sparse encoding: runs of registers with the same value.
//!
//! | bits | run |
//! |---|---|
//! | `00llllll` | `l + 1` zeros |
//! | `01llllll llllllll` | `l + 1` zeros |
//! | `1vvvvvll` | `l + 1` registers with the value `v + 1` |
//!
//! A client can store any bytes with SET, so no function relies on the runs to cover exactly all registers.

use super::sketch::{Corrupt, REGISTERS, Registers};
use smallvec::SmallVec;

const SHORT_ZEROS_MAX: usize = 64;
const VALUE_MAX: u8 = 32;
const VALUES_MAX: usize = 4;

/// The encoding of a HyperLogLog without elements.
pub(super) const EMPTY: [u8; 2] = [0x7f, 0xff];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) value: u8,
    pub(super) len: usize,
    /// The length of its encoding.
    pub(super) bytes: usize,
}

impl Run {
    /// The first run; `None` if `encoded` is empty or ends within it.
    #[inline]
    fn read(encoded: &[u8]) -> Option<Self> {
        let (value, len, bytes) = match *encoded {
            [byte @ 0x80..=0xff, ..] => ((byte >> 2 & 0x1f) + 1, usize::from(byte & 3), 1),
            [byte @ 0..=0x3f, ..] => (0, usize::from(byte), 1),
            [high, low, ..] => (0, usize::from(u16::from_be_bytes([high & 0x3f, low])), 2),
            _ => return None,
        };
        Some(Self { value, len: len + 1, bytes })
    }
}

/// The encoding of `len` registers with this value, which must fit one run. Empty if `len` is 0.
fn encode(value: u8, len: usize) -> SmallVec<u8, 2> {
    match (value, len) {
        (_, 0) => SmallVec::new(),
        (0, ..=SHORT_ZEROS_MAX) => SmallVec::inline([len as u8 - 1]),
        (0, _) => SmallVec::inline((0x4000 | (len as u16 - 1)).to_be_bytes()),
        _ => SmallVec::inline([0x80 | (value - 1) << 2 | (len as u8 - 1)]),
    }
}

/// Visits each run with the index of its first register.
///
/// # Errors
/// The runs do not cover exactly all registers. No visited run exceeds them.
pub(super) fn for_each_run(mut encoded: &[u8], mut visit: impl FnMut(usize, Run)) -> Result<(), Corrupt> {
    let mut first = 0;
    while first < REGISTERS {
        let run = Run::read(encoded).filter(|run| first + run.len <= REGISTERS).ok_or(Corrupt)?;
        visit(first, run);
        (encoded, first) = (&encoded[run.bytes..], first + run.len);
    }
    if encoded.is_empty() { Ok(()) } else { Err(Corrupt) }
}

/// Raises each of `registers` to its value in `encoded`.
pub(super) fn merge_into(encoded: &[u8], registers: &mut Registers) -> Result<(), Corrupt> {
    for_each_run(encoded, |first, run| {
        if run.value > 0 {
            registers[first..first + run.len].iter_mut().for_each(|value| *value = run.value.max(*value));
        }
    })
}

/// The number of registers in eight runs of one byte each; `None` if one of the bytes begins a longer run.
#[inline]
fn len_of_eight(bytes: [u8; 8]) -> Option<usize> {
    const EACH: u64 = u64::from_ne_bytes([1; 8]);
    let word = u64::from_ne_bytes(bytes);
    let has_value = word >> 7 & EACH;
    let is_long = word >> 6 & EACH & !has_value;
    let lens = word & (EACH * 0x3f) & !(has_value * 0x3c);
    (is_long == 0).then(|| lens.to_ne_bytes().iter().map(|len| usize::from(*len) + 1).sum())
}

/// The run that contains a register.
struct LocatedRun {
    run: Run,
    /// The index of its first register.
    first: usize,
    /// Where it begins, and where the run before it begins.
    at: usize,
    previous_at: usize,
}

/// Finds the register `index` in the runs that begin at `start`. PFADD spends most of its time here.
fn locate(bytes: &[u8], start: usize, index: usize) -> Result<LocatedRun, Corrupt> {
    let (mut first, mut at, mut previous_at) = (0, start, start);
    loop {
        if let Some(len) = bytes[at..].first_chunk().and_then(|eight| len_of_eight(*eight))
            && first + len <= index
        {
            (first, previous_at, at) = (first + len, at + 7, at + 8);
            continue;
        }
        let run = Run::read(&bytes[at..]).ok_or(Corrupt)?;
        if index < first + run.len {
            return Ok(LocatedRun { run, first, at, previous_at });
        }
        (first, previous_at, at) = (first + run.len, at, at + run.bytes);
    }
}

/// Raises a register to `value` in the runs that begin at `start`. Returns whether it was lower, or `None` if the value
/// needs the dense encoding or `bytes` would grow beyond `bytes_max`.
pub(super) fn raise(
    bytes: &mut Vec<u8>,
    start: usize,
    (index, value): (usize, u8),
    bytes_max: usize,
) -> Result<Option<bool>, Corrupt> {
    if value > VALUE_MAX {
        return Ok(None);
    }
    let LocatedRun { run, first, at, previous_at } = locate(bytes, start, index)?;
    if run.value >= value {
        return Ok(Some(false));
    }
    let parts = [(run.value, index - first), (value, 1), (run.value, first + run.len - index - 1)];
    let new: SmallVec<u8, 8> = parts.into_iter().flat_map(|(value, len)| encode(value, len)).collect();
    let old_len = bytes.len();
    let new_len = old_len + new.len() - run.bytes;
    if new_len > old_len.max(bytes_max) {
        return Ok(None);
    }
    bytes.resize(new_len.max(old_len), 0);
    bytes.copy_within(at + run.bytes..old_len, at + new.len());
    bytes[at..at + new.len()].copy_from_slice(&new);
    bytes.truncate(new_len);
    join_runs(bytes, previous_at);
    Ok(Some(true))
}

/// Joins neighbours with the same value near a change. It takes five steps, so that the bytes are those of Redis.
fn join_runs(bytes: &mut Vec<u8>, mut at: usize) {
    for _ in 0..5 {
        let Some(run) = Run::read(&bytes[at..]) else { return };
        match Run::read(&bytes[at + run.bytes..]) {
            Some(next) if run.value > 0 && next.value == run.value && run.len + next.len <= VALUES_MAX => {
                bytes.remove(at);
                bytes[at] = encode(run.value, run.len + next.len)[0];
            }
            _ => at += run.bytes,
        }
    }
}
