//! Listpacks: strings and integers in one byte array, as Redis 7.0 stores small values.
//!
//! A header of six bytes (total size, and the number of elements or 65,535 if there are more), the elements, and the
//! byte 255. Each element is followed by its own length, for reading backwards.

use super::read::{Error, Reader};
use crate::data_types::value::Scalar;

const HEADER_LEN: usize = 6;
const END: u8 = 0xff;
const COUNT_UNKNOWN: u16 = u16::MAX;

/// Builds a listpack.
pub(super) struct Listpack {
    bytes: Vec<u8>,
    count: usize,
}

impl Listpack {
    pub(super) fn new() -> Self {
        Self { bytes: vec![0; HEADER_LEN], count: 0 }
    }

    /// The approximate size after adding an element of `more` bytes.
    pub(super) fn size_with(&self, more: usize) -> usize {
        /// The maximum overhead of an element: five bytes before it and five after it.
        const OVERHEAD: usize = 10;
        self.bytes.len() + more + OVERHEAD + 1
    }

    pub(super) fn push(&mut self, element: Scalar<'_>) {
        let start = self.bytes.len();
        match element.as_int() {
            Some(int) => push_int(&mut self.bytes, int),
            None => push_bytes(&mut self.bytes, element),
        }
        let (length, size) = encode_back_length(self.bytes.len() - start);
        self.bytes.extend_from_slice(&length[..size]);
        self.count += 1;
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        let size = u32::try_from(self.bytes.len()).expect("callers keep far below 4 GiB");
        self.bytes[..4].copy_from_slice(&size.to_le_bytes());
        let count = u16::try_from(self.count).unwrap_or(COUNT_UNKNOWN);
        self.bytes[4..HEADER_LEN].copy_from_slice(&count.to_le_bytes());
        self.bytes
    }
}

fn push_int(out: &mut Vec<u8>, int: i64) {
    let bytes = int.to_le_bytes();
    match int {
        0..128 => out.push(int as u8),
        -4096..4096 => out.extend_from_slice(&(0xc000 | (int as u16 & 0x1fff)).to_be_bytes()),
        -0x8000..0x8000 => {
            out.push(0xf1);
            out.extend_from_slice(&bytes[..2]);
        }
        -0x80_0000..0x80_0000 => {
            out.push(0xf2);
            out.extend_from_slice(&bytes[..3]);
        }
        -0x8000_0000..0x8000_0000 => {
            out.push(0xf3);
            out.extend_from_slice(&bytes[..4]);
        }
        _ => {
            out.push(0xf4);
            out.extend_from_slice(&bytes);
        }
    }
}

fn push_bytes(out: &mut Vec<u8>, element: Scalar<'_>) {
    let Scalar::Bytes(bytes) = element else { unreachable!("what is no integer is bytes") };
    match bytes.len() {
        length @ 0..64 => out.push(0x80 | length as u8),
        length @ 64..4096 => out.extend_from_slice(&(0xe000 | length as u16).to_be_bytes()),
        length => {
            out.push(0xf0);
            out.extend_from_slice(&(length as u32).to_le_bytes());
        }
    }
    out.extend_from_slice(bytes);
}

/// Encodes the length that follows an element: seven bits in each byte, the highest first. Returns the buffer and the
/// number of bytes used.
fn encode_back_length(length: usize) -> ([u8; 5], usize) {
    // These limits are one too low, as in Redis.
    let size = match length {
        0..128 => 1,
        128..16383 => 2,
        16383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    };
    let mut bytes = [0; 5];
    for (at, byte) in bytes[..size].iter_mut().enumerate() {
        let bits = (length >> (7 * (size - 1 - at))) as u8 & 0x7f;
        *byte = if at == 0 { bits } else { bits | 0x80 };
    }
    (bytes, size)
}

/// Reads the elements of a listpack from an untrusted source.
pub(super) struct Elements<'a> {
    rest: Reader<&'a [u8]>,
    /// The number of remaining elements according to the header, if it has the number.
    expected: Option<usize>,
    done: bool,
}

impl<'a> Elements<'a> {
    pub(super) fn new(listpack: &'a [u8]) -> Result<Self, Error> {
        let mut rest = Reader::new(listpack);
        if u32::from_le_bytes(rest.array()?) as usize != listpack.len() {
            return Err(Error::Corrupt("wrong size of a listpack"));
        }
        let count = u16::from_le_bytes(rest.array()?);
        Ok(Self { rest, expected: (count != COUNT_UNKNOWN).then_some(count.into()), done: false })
    }

    #[inline(always)]
    fn read(&mut self) -> Result<Option<Scalar<'a>>, Error> {
        let before = self.rest.remaining();
        let first = self.rest.byte()?;
        if first == END {
            return if self.rest.remaining() == 0 && self.expected.unwrap_or(0) == 0 {
                Ok(None)
            } else {
                Err(Error::Corrupt("unexpected end of a listpack"))
            };
        }
        if let Some(expected) = &mut self.expected {
            let Some(left) = expected.checked_sub(1) else {
                return Err(Error::Corrupt("too many elements in a listpack"));
            };
            *expected = left;
        }
        let element = self.element(first)?;
        let has_back_length = match before - self.rest.remaining() {
            length @ 0..128 => self.rest.byte()? == length as u8,
            length => self.read_long_back_length(length)?,
        };
        if !has_back_length {
            return Err(Error::Corrupt("wrong back length in a listpack"));
        }
        Ok(Some(element))
    }

    /// Whether the next bytes encode `length`. At the limit of each size the first of them is 0, and some releases of
    /// Redis 8.8 and 8.10 omit it.
    fn read_long_back_length(&mut self, length: usize) -> Result<bool, Error> {
        let (bytes, size) = encode_back_length(length);
        let first = self.rest.byte()?;
        match &bytes[..size] {
            [0, 0xff, others @ ..] if first == 0x7f => Ok(self.rest.slice(others.len())? == others),
            [own, others @ ..] => Ok(first == *own && self.rest.slice(others.len())? == others),
            [] => Ok(false),
        }
    }

    #[inline(always)]
    fn element(&mut self, first: u8) -> Result<Scalar<'a>, Error> {
        let rest = &mut self.rest;
        let int = match first {
            0..0x80 => first.into(),
            0x80..0xc0 => return Ok(Scalar::Bytes(rest.slice((first & 0x3f).into())?)),
            0xc0..0xe0 => {
                // 13 bits, shifted to the top and back for the sign.
                let bits = u16::from_be_bytes([first, rest.byte()?]);
                i64::from((bits << 3) as i16 >> 3)
            }
            0xe0..0xf0 => {
                let length = u16::from_be_bytes([first & 0x0f, rest.byte()?]);
                return Ok(Scalar::Bytes(rest.slice(length.into())?));
            }
            0xf0 => {
                let length = u32::from_le_bytes(rest.array()?);
                return Ok(Scalar::Bytes(rest.slice(length as usize)?));
            }
            0xf1 => i16::from_le_bytes(rest.array()?).into(),
            0xf2 => rest.int24()?,
            0xf3 => i32::from_le_bytes(rest.array()?).into(),
            0xf4 => i64::from_le_bytes(rest.array()?),
            _ => return Err(Error::Corrupt("unknown element encoding in a listpack")),
        };
        Ok(Scalar::Int(int))
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<Scalar<'a>, Error>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let read = self.read();
        self.done = !matches!(read, Ok(Some(_)));
        read.transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn packed(elements: &[Vec<u8>]) -> Vec<u8> {
        let mut listpack = Listpack::new();
        elements.iter().for_each(|element| listpack.push(Scalar::Bytes(element)));
        listpack.finish()
    }

    fn unpacked(listpack: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
        Elements::new(listpack)?.map(|element| element.map(Scalar::to_vec)).collect()
    }

    #[test]
    fn elements_are_encoded_as_in_redis() {
        let listpack = packed(&[b"1".to_vec(), b"-1".to_vec(), b"a".to_vec(), b"70000".to_vec()]);
        assert_eq!(
            listpack,
            [&[20, 0, 0, 0, 4, 0][..], &[1, 1], &[0xdf, 0xff, 2], &[0x81, b'a', 2], &[0xf2, 0x70, 0x11, 0x01, 4, 0xff]]
                .concat()
        );
    }

    #[test]
    fn listpack_with_more_elements_than_the_header_can_count() {
        let elements = vec![b"x".to_vec(); 70_000];
        assert_eq!(unpacked(&packed(&elements)).ok(), Some(elements));
    }

    #[test]
    fn back_length_at_the_limit_of_a_size_has_two_forms() {
        let with_back_length = |text_len: usize, back_length: &[u8]| {
            let text = [&[0xf0][..], &(text_len as u32).to_le_bytes(), &vec![b'x'; text_len]].concat();
            let body = [&[2, 0][..], &text, back_length, &[7, 1, END]].concat();
            unpacked(&[&(body.len() as u32 + 4).to_le_bytes()[..], &body].concat()).ok()
        };
        for (text_len, back_length, is_valid) in [
            (16_378, &b"\x00\xff\xff"[..], true),
            (16_378, b"\x7f\xff", true),
            (16_378, b"\x7f\xfe", false),
            (16_379, b"\x7f\xff", false),
            (2_097_146, b"\x00\xff\xff\xff", true),
            (2_097_146, b"\x7f\xff\xff", true),
        ] {
            let expected = is_valid.then(|| vec![vec![b'x'; text_len], b"7".to_vec()]);
            assert!(with_back_length(text_len, back_length) == expected, "{text_len} {back_length:?}");
        }
    }

    fn element() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..100),
            (0u32..64, any::<i64>()).prop_map(|(shift, int)| (int >> shift).to_string().into_bytes()),
            prop_oneof![120usize..132, 4090usize..4100, 16370usize..16390].prop_map(|length| vec![b'x'; length]),
        ]
    }

    proptest! {
        #[test]
        fn elements_round_trip(elements in prop::collection::vec(element(), 0..30)) {
            prop_assert_eq!(unpacked(&packed(&elements)).ok(), Some(elements));
        }

        #[test]
        fn changed_listpack_never_panics(
            elements in prop::collection::vec(element(), 0..10),
            places in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
            cut in any::<prop::sample::Index>(),
        ) {
            let mut listpack = packed(&elements);
            for (place, byte) in places {
                let place = place.index(listpack.len());
                listpack[place] = byte;
            }
            if let Ok(elements) = unpacked(&listpack) {
                prop_assert!(elements.len() <= listpack.len());
            }
            listpack.truncate(cut.index(listpack.len()));
            prop_assert!(unpacked(&listpack).is_err());
        }
    }
}
