//! LZF, the compression of strings in the RDB format.
//!
//! The compressed data are a sequence of chunks; the first byte determines the type. Below 32 it is the number of
//! literal bytes that follow, minus one. Otherwise the chunk is a match, which repeats earlier output: the upper three
//! bits are the length minus two (7 means that the next byte is added), and the lower five bits with the next byte are
//! the distance minus one.

const LITERALS_MAX: usize = 32;
const MATCH_MIN: usize = 3;
const MATCH_MAX: usize = 264;
const DISTANCE_MAX: usize = 1 << 13;
/// The greatest ratio of output to input: three bytes encode the longest match.
pub(super) const EXPANSION_MAX: usize = MATCH_MAX / 3;

/// Compresses `source`; `None` if the result would not be shorter than `limit`.
pub(super) fn compress(source: &[u8], limit: usize) -> Option<Vec<u8>> {
    let slots = source.len().next_power_of_two().clamp(1 << 6, 1 << 14);
    // The last position of each group of three bytes, plus one; 0 means none.
    let mut seen = vec![0u32; slots];
    let mut out = Vec::with_capacity(limit.min(source.len()));
    let (mut at, mut literals) = (0, 0);
    while at + MATCH_MIN <= source.len() {
        let slot = slot(&source[at..], slots);
        let before = std::mem::replace(&mut seen[slot], at as u32 + 1) as usize;
        let length = before.checked_sub(1).map_or(0, |before| match_length(source, before, at));
        if length < MATCH_MIN {
            at += 1;
            continue;
        }
        push_literals(&mut out, &source[literals..at]);
        push_match(&mut out, length, at - before);
        at += length;
        literals = at;
        if out.len() >= limit {
            return None;
        }
    }
    push_literals(&mut out, &source[literals..]);
    (out.len() < limit).then_some(out)
}

fn slot(source: &[u8], slots: usize) -> usize {
    let three = u32::from_le_bytes([source[0], source[1], source[2], 0]);
    (three.wrapping_mul(0x9e37_79b1) >> 18) as usize & (slots - 1)
}

/// The number of equal bytes at `before` and `at`; 0 if the distance is too large.
fn match_length(source: &[u8], before: usize, at: usize) -> usize {
    if at - before > DISTANCE_MAX {
        return 0;
    }
    let (old, new) = (&source[before..], &source[at..]);
    old.iter().zip(new).take(MATCH_MAX).take_while(|(old, new)| old == new).count()
}

fn push_literals(out: &mut Vec<u8>, literals: &[u8]) {
    for run in literals.chunks(LITERALS_MAX) {
        out.push(run.len() as u8 - 1);
        out.extend_from_slice(run);
    }
}

/// `distance` is the distance minus one.
fn push_match(out: &mut Vec<u8>, length: usize, distance: usize) {
    let length = length - 2;
    let (high, low) = ((distance >> 8) as u8, distance as u8);
    if length < 7 {
        out.extend_from_slice(&[(length as u8) << 5 | high, low]);
    } else {
        out.extend_from_slice(&[7 << 5 | high, (length - 7) as u8, low]);
    }
}

/// Decompresses `packed`; `None` if it is invalid or the result has another length than `length`.
pub(super) fn decompress(packed: &[u8], length: usize) -> Option<Vec<u8>> {
    if length > packed.len().saturating_mul(EXPANSION_MAX) {
        return None;
    }
    let mut out = Vec::with_capacity(length);
    let mut rest = packed;
    while let Some((&first, tail)) = rest.split_first() {
        if first < LITERALS_MAX as u8 {
            let (run, tail) = tail.split_at_checked(usize::from(first) + 1)?;
            out.extend_from_slice(run);
            rest = tail;
        } else {
            let (more, tail) = if first >> 5 == 7 { tail.split_first()? } else { (&0, tail) };
            let (&low, tail) = tail.split_first()?;
            let count = usize::from(first >> 5) + usize::from(*more) + 2;
            let distance = usize::from(first & 0x1f) << 8 | usize::from(low);
            let from = out.len().checked_sub(distance + 1)?;
            // Source and target may overlap: a run of equal bytes is a match with distance 1.
            let end = out.len() + count;
            while out.len() < end {
                out.extend_from_within(from..out.len().min(from + end - out.len()));
            }
            rest = tail;
        }
        if out.len() > length {
            return None;
        }
    }
    (out.len() == length).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn run_of_equal_bytes_is_a_literal_and_a_match() {
        assert_eq!(compress(&[b'x'; 100], 100).as_deref(), Some(&[0, b'x', 0xe0, 90, 0][..]));
        assert_eq!(decompress(&[0, b'x', 0xe0, 90, 0], 100), Some(vec![b'x'; 100]));
    }

    #[test]
    fn incompressible_data_is_refused() {
        assert_eq!(compress(b"abcdefghijklmnopqrstuvwxyz", 26), None);
        assert_eq!(compress(b"", 0), None);
    }

    #[test]
    fn short_input_cannot_announce_a_long_result() {
        assert_eq!(decompress(&[0, b'x'], usize::MAX), None);
        // The distance exceeds the output so far.
        assert_eq!(decompress(&[0, b'x', 0x20, 9], 4), None);
    }

    proptest! {
        #[test]
        fn compressed_data_round_trip(
            words in prop::collection::vec(prop_oneof![
                prop::collection::vec(any::<u8>(), 0..40),
                (any::<u8>(), 0usize..9000).prop_map(|(byte, count)| vec![byte; count]),
                Just(b"a repeated phrase".to_vec()),
            ], 0..20),
        ) {
            let bytes = words.concat();
            if let Some(packed) = compress(&bytes, bytes.len() * 2 + 1) {
                prop_assert_eq!(decompress(&packed, bytes.len()), Some(bytes.clone()));
                prop_assert_eq!(decompress(&packed, bytes.len() + 1), None);
            } else {
                prop_assert_eq!(bytes.len(), 0);
            }
        }

        #[test]
        fn random_bytes_never_panic(noise in prop::collection::vec(any::<u8>(), 0..200), length in 0usize..2000) {
            if let Some(bytes) = decompress(&noise, length) {
                prop_assert_eq!(bytes.len(), length);
            }
        }
    }
}
