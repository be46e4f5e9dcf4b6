//! [`Format`]: the versions of RDB. Redis and Valkey share them up to 11, and give different meanings to the bytes that
//! they have added since.

use crate::data_types::value::Value;

/// A version of the format, as in the header of an image and at the end of a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Format(pub(crate) u16);

impl Format {
    /// The first one with a checksum at the end of an image.
    pub(super) const WITH_CHECKSUM: Self = Self(5);
    pub(crate) const REDIS_7_0: Self = Self(10);
    /// Also that of Valkey 7.2 and 8.
    pub(crate) const REDIS_7_2: Self = Self(11);
    /// The first one with deadlines of hash fields.
    pub(crate) const REDIS_7_4: Self = Self(12);
    pub(super) const REDIS_8_8: Self = Self(14);
    /// Adds only compact hashes, which holdfast does not read.
    pub(super) const REDIS_8_10: Self = Self(15);
    /// Adds bitmaps and sets with deadlines, which holdfast does not read, and the mark of BLESS.
    pub(super) const REDIS_8_12: Self = Self(17);
    /// Valkey leaves the numbers before this one to Redis.
    pub(super) const VALKEY_9: Self = Self(80);
    /// Adds path hashes, which holdfast does not read.
    pub(super) const VALKEY_9_2: Self = Self(81);

    /// The oldest format that holdfast writes and that can contain the value.
    pub(super) fn for_value(value: &Value) -> Self {
        if value.has_field_deadlines() { Self::REDIS_7_4 } else { Self::REDIS_7_0 }
    }

    pub(super) fn is_readable(self) -> bool {
        self <= Self::REDIS_8_12 || (Self::VALKEY_9..=Self::VALKEY_9_2).contains(&self)
    }

    /// This format, or an earlier one of the same server that already has each type that holdfast reads.
    pub(super) fn for_known_types(self) -> Self {
        self.min(if self.is_valkey() { Self::VALKEY_9 } else { Self::REDIS_8_10 })
    }

    /// Whether this is a format of Redis that has the bytes which `first` has added.
    pub(super) fn is_redis_since(self, first: Self) -> bool {
        self >= first && !self.is_valkey()
    }

    pub(super) fn is_valkey(self) -> bool {
        self >= Self::VALKEY_9
    }

    /// The format that the first bytes of an image name: `REDIS0010` or `VALKEY080`.
    pub(super) fn of_header(header: &[u8; 9]) -> Option<Self> {
        let digits = MAGICS.iter().find_map(|magic| header.strip_prefix(*magic))?;
        let add = |number: u16, digit: &u8| digit.is_ascii_digit().then(|| number * 10 + u16::from(digit - b'0'));
        digits.iter().try_fold(0, add).filter(|number| *number > 0).map(Self)
    }

    /// The first bytes of an image for Redis.
    pub(super) fn header(self) -> String {
        format!("REDIS{:04}", self.0)
    }
}

const MAGICS: [&[u8]; 2] = [b"REDIS", b"VALKEY"];
/// The start of an image that Valkey 9.2 has compressed as a whole.
pub(super) const COMPRESSED_MAGIC: &[u8] = b"VCS";

/// Whether a file that begins with these bytes is an image.
pub(crate) fn is_image(start: &[u8]) -> bool {
    MAGICS.iter().any(|magic| start.starts_with(magic)) || start.starts_with(COMPRESSED_MAGIC)
}
