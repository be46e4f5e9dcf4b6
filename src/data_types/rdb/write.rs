//! Writing lengths and strings.

use super::{COMPRESSED, INT8, INT16, INT32, LENGTH32, LENGTH64, lzf};
use crate::base::number::parse_int;

/// The maximum length of a string that may be stored as an integer.
const MAX_INTEGER_LEN: usize = 11;
/// Strings up to this length are not compressed.
const MAX_UNCOMPRESSED_LEN: usize = 20;

/// Appends a length: 6, 14, 32 or 64 bits, big-endian.
pub fn push_length(out: &mut Vec<u8>, length: u64) {
    match length {
        0..0x40 => out.push(length as u8),
        0x40..0x4000 => out.extend_from_slice(&(0x4000 | length as u16).to_be_bytes()),
        _ => match u32::try_from(length) {
            Ok(length) => {
                out.push(LENGTH32);
                out.extend_from_slice(&length.to_be_bytes());
            }
            Err(_) => {
                out.push(LENGTH64);
                out.extend_from_slice(&length.to_be_bytes());
            }
        },
    }
}

/// How strings are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strings {
    /// Compressed if that saves more than four bytes.
    Compressed,
    /// Not compressed (`rdbcompression no`).
    Plain,
}

/// Appends a string: as an integer if it is the text of a 32-bit integer, else as `strings` determines.
pub fn push_string(out: &mut Vec<u8>, bytes: &[u8], strings: Strings) {
    if bytes.len() <= MAX_INTEGER_LEN
        && let Some(int) = parse_int(bytes).and_then(|int| i32::try_from(int).ok())
    {
        return push_int(out, int);
    }
    if strings == Strings::Compressed
        && bytes.len() > MAX_UNCOMPRESSED_LEN
        && let Some(packed) = lzf::compress(bytes, bytes.len() - 4)
    {
        out.push(COMPRESSED);
        push_length(out, packed.len() as u64);
        push_length(out, bytes.len() as u64);
        out.extend_from_slice(&packed);
        return;
    }
    push_length(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn push_int(out: &mut Vec<u8>, int: i32) {
    if let Ok(int) = i8::try_from(int) {
        out.extend_from_slice(&[INT8, int as u8]);
    } else if let Ok(int) = i16::try_from(int) {
        out.push(INT16);
        out.extend_from_slice(&int.to_le_bytes());
    } else {
        out.push(INT32);
        out.extend_from_slice(&int.to_le_bytes());
    }
}
