//! Reads ziplists and zipmaps, the encodings of small values in Redis before 7.0.

use super::read::{Error, Reader};
use crate::data_types::value::Scalar;

const END: u8 = 0xff;
const COUNT_UNKNOWN: u16 = u16::MAX;
/// A length of this size or more follows in four bytes.
const LONG: u8 = 0xfe;

/// Reads the elements of a ziplist. A ziplist has a header of ten bytes (total size, position of the last element,
/// number of elements), the elements, and the byte 255. Each element starts with the length of the previous one.
pub(super) struct Elements<'a> {
    rest: Reader<&'a [u8]>,
    /// The number of remaining elements according to the header, if it has the number.
    remaining: Option<usize>,
    /// The length of the previous element.
    previous: usize,
    done: bool,
}

impl<'a> Elements<'a> {
    pub(super) fn new(ziplist: &'a [u8]) -> Result<Self, Error> {
        let mut rest = Reader::new(ziplist);
        if u32::from_le_bytes(rest.array()?) as usize != ziplist.len() {
            return Err(Error::Corrupt("wrong size of a ziplist"));
        }
        // The position of the last element, which is only needed to read backwards.
        let [_, _, _, _] = rest.array()?;
        let count = u16::from_le_bytes(rest.array()?);
        let remaining = (count != COUNT_UNKNOWN).then_some(count.into());
        Ok(Self { rest, remaining, previous: 0, done: false })
    }

    fn read(&mut self) -> Result<Option<Scalar<'a>>, Error> {
        let before = self.rest.remaining();
        let previous = match self.rest.byte()? {
            END if self.rest.remaining() == 0 && self.remaining.unwrap_or(0) == 0 => return Ok(None),
            END => return Err(Error::Corrupt("unexpected end of a ziplist")),
            LONG => u32::from_le_bytes(self.rest.array()?) as usize,
            length => length.into(),
        };
        if previous != self.previous {
            return Err(Error::Corrupt("wrong length of the previous element in a ziplist"));
        }
        if let Some(remaining) = &mut self.remaining {
            *remaining = remaining.checked_sub(1).ok_or(Error::Corrupt("too many elements in a ziplist"))?;
        }
        let element = self.element()?;
        self.previous = before - self.rest.remaining();
        Ok(Some(element))
    }

    fn element(&mut self) -> Result<Scalar<'a>, Error> {
        let rest = &mut self.rest;
        let first = rest.byte()?;
        let length = match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, rest.byte()?]).into(),
            0x80..0xc0 => u32::from_be_bytes(rest.array()?) as usize,
            0xc0 => return Ok(Scalar::Int(i16::from_le_bytes(rest.array()?).into())),
            0xd0 => return Ok(Scalar::Int(i32::from_le_bytes(rest.array()?).into())),
            0xe0 => return Ok(Scalar::Int(i64::from_le_bytes(rest.array()?))),
            0xf0 => return Ok(Scalar::Int(rest.int24()?)),
            0xfe => return Ok(Scalar::Int(i8::from_le_bytes(rest.array()?).into())),
            // The number is in the byte itself, plus one.
            0xf1..=0xfd => return Ok(Scalar::Int(i64::from(first & 0x0f) - 1)),
            _ => return Err(Error::Corrupt("unknown element encoding in a ziplist")),
        };
        Ok(Scalar::Bytes(rest.slice(length)?))
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<Scalar<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let read = self.read();
        self.done = !matches!(read, Ok(Some(_)));
        read.transpose()
    }
}

/// Reads the fields and values of a zipmap alternately. It has a header of one byte, then strings with their lengths;
/// after the length of a value follows the number of unused bytes after it.
pub(super) struct Zipmap<'a> {
    rest: Reader<&'a [u8]>,
    value_next: bool,
    done: bool,
}

impl<'a> Zipmap<'a> {
    pub(super) fn new(zipmap: &'a [u8]) -> Result<Self, Error> {
        let mut rest = Reader::new(zipmap);
        rest.byte()?;
        Ok(Self { rest, value_next: false, done: false })
    }

    fn read(&mut self) -> Result<Option<Scalar<'a>>, Error> {
        let length = match self.rest.byte()? {
            END if self.rest.remaining() == 0 && !self.value_next => return Ok(None),
            END => return Err(Error::Corrupt("unexpected end of a zipmap")),
            LONG => u32::from_le_bytes(self.rest.array()?) as usize,
            length => length.into(),
        };
        let unused = if self.value_next { self.rest.byte()? } else { 0 };
        let text = self.rest.slice(length)?;
        self.rest.slice(unused.into())?;
        self.value_next = !self.value_next;
        Ok(Some(Scalar::Bytes(text)))
    }
}

impl<'a> Iterator for Zipmap<'a> {
    type Item = Result<Scalar<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let read = self.read();
        self.done = !matches!(read, Ok(Some(_)));
        read.transpose()
    }
}
