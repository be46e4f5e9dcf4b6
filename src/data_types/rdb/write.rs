//! Writing lengths and strings.

use super::{COMPRESSED, INT8, INT16, INT32, LENGTH32, LENGTH64, lzf};
use crate::base::number::parse_int;
use std::io::{self, Write};

/// The maximum length of a string that may be stored as an integer.
const MAX_INTEGER_LEN: usize = 11;
/// Strings up to this length are not compressed.
const MAX_UNCOMPRESSED_LEN: usize = 20;

/// Longer strings are compressed in pieces of this length, so that they need no buffer of their size.
const PIECE_BYTES: usize = 1 << 20;

pub(super) const IN_MEMORY: &str = "writing to memory succeeds";

/// Writes a length: 6, 14, 32 or 64 bits, big-endian.
pub(super) fn write_length(out: &mut impl Write, length: u64) -> io::Result<()> {
    let bytes = length.to_be_bytes();
    match length {
        0..0x40 => out.write_all(&bytes[7..]),
        0x40..0x4000 => out.write_all(&(0x4000 | length as u16).to_be_bytes()),
        0x4000..=0xffff_ffff => write_tagged(out, LENGTH32, &bytes[4..]),
        _ => write_tagged(out, LENGTH64, &bytes),
    }
}

/// How strings are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strings {
    /// Compressed if that saves more than four bytes.
    Compressed,
    /// Not compressed (`rdbcompression no`).
    Plain,
}

/// Appends a string: as an integer if it is the text of a 32-bit integer, else as `strings` determines.
pub(crate) fn push_string(out: &mut Vec<u8>, bytes: &[u8], strings: Strings) {
    write_string(out, bytes, strings).expect(IN_MEMORY);
}

/// See [`push_string`].
pub(super) fn write_string(out: &mut impl Write, bytes: &[u8], strings: Strings) -> io::Result<()> {
    if bytes.len() <= MAX_INTEGER_LEN
        && let Some(int) = parse_int(bytes).and_then(|int| i32::try_from(int).ok())
    {
        return write_int(out, int);
    }
    if strings == Strings::Compressed && bytes.len() > MAX_UNCOMPRESSED_LEN && try_write_compressed(out, bytes)? {
        return Ok(());
    }
    write_length(out, bytes.len() as u64)?;
    out.write_all(bytes)
}

/// Returns false, and writes nothing, if compression saves too little.
fn try_write_compressed(out: &mut impl Write, bytes: &[u8]) -> io::Result<bool> {
    let limit = bytes.len() - 4;
    if bytes.len() <= PIECE_BYTES {
        let Some(packed) = lzf::compress(bytes, limit) else { return Ok(false) };
        write_compressed_lengths(out, packed.len(), bytes.len())?;
        return out.write_all(&packed).map(|()| true);
    }

    // LZF has no header, so compressed pieces can be joined. Their length precedes them, which takes a second pass.
    let pieces = bytes.chunks(PIECE_BYTES).map(|piece| lzf::compress(piece, usize::MAX).expect("there is no limit"));
    let packed_len = pieces.clone().map(|packed| packed.len()).sum();
    if packed_len >= limit {
        return Ok(false);
    }
    write_compressed_lengths(out, packed_len, bytes.len())?;
    for packed in pieces {
        out.write_all(&packed)?;
    }
    Ok(true)
}

fn write_compressed_lengths(out: &mut impl Write, packed_len: usize, len: usize) -> io::Result<()> {
    out.write_all(&[COMPRESSED])?;
    write_length(out, packed_len as u64)?;
    write_length(out, len as u64)
}

fn write_int(out: &mut impl Write, int: i32) -> io::Result<()> {
    if let Ok(int) = i8::try_from(int) {
        write_tagged(out, INT8, &int.to_le_bytes())
    } else if let Ok(int) = i16::try_from(int) {
        write_tagged(out, INT16, &int.to_le_bytes())
    } else {
        write_tagged(out, INT32, &int.to_le_bytes())
    }
}

pub(super) fn write_tagged(out: &mut impl Write, tag: u8, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&[tag])?;
    out.write_all(bytes)
}
