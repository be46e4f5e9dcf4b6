//! The RDB format of redis-server. holdfast reads the versions up to Redis 8.12 and Valkey 9.2, and writes that of
//! Redis 7.0, or of Redis 7.4 if hash fields have deadlines.
//!
//! This module only converts bytes to values and back: it has no keyspace, opens no files and reads no clock. The input
//! may come from any client (RESTORE). A [`Reader`] never panics, and never allocates more memory than the input that
//! it has read justifies.

mod expiring_hash;
mod foreign;
mod format;
mod image;
mod listpack;
mod lzf;
mod object;
mod payload;
mod read;
pub(crate) mod stream;
mod write;
mod ziplist;

pub(crate) use foreign::Foreign;
pub(crate) use format::{Format, is_image};
pub(crate) use image::read_any_image;
#[cfg(test)]
pub(crate) use image::read_image;
pub(crate) use image::{ImageError, ImageOptions, ImageWriter, Item};
pub(crate) use object::{push_value, read_value, value_type};
#[cfg(test)]
pub(crate) use payload::seal_as;
pub(crate) use payload::{Payload, foreign_type};
pub(crate) use payload::{dump, read_libraries, seal, unseal};
pub(crate) use read::{Error, Reader};
pub(crate) use write::{Strings, push_string};

use crc::{Crc, Table};

/// The first byte of a function library, in an image and in the reply of FUNCTION DUMP; its code follows as a string.
pub(crate) const FUNCTION: u8 = 245;

/// The two upper bits of a length's first byte determine the format. With these bits, a string in a special encoding
/// follows.
const ENCODED: u8 = 0xc0;
const INT8: u8 = 0xc0;
const INT16: u8 = 0xc1;
const INT32: u8 = 0xc2;
const COMPRESSED: u8 = 0xc3;
const LENGTH32: u8 = 0x80;
const LENGTH64: u8 = 0x81;

/// The checksum of Redis: CRC-64 with the polynomial of Jones. With 16 tables it takes 16 bytes in each step.
static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&crc::CRC_64_REDIS);
