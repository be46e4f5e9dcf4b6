//! Tests values in the format of holdfast, of redis-server and of old versions, and invalid input.

use super::super::{COMPRESSED, seal, unseal};
use super::*;
use crate::data_types::rdb::push_string;
use proptest::prelude::*;
use proptest::sample::Index;
use std::collections::BTreeMap;

fn written(value: &Value) -> Vec<u8> {
    let mut out = vec![value_type(value)];
    push_value(&mut out, value, Strings::Compressed, 0);
    out
}

fn read(bytes: &[u8]) -> Result<Value, Error> {
    let (kind, rest) = bytes.split_first().ok_or(Error::CutShort)?;
    read_value(*kind, &mut Reader::new(rest), &EncodingLimits::default())
}

fn text() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        8 => prop::collection::vec(any::<u8>(), 0..20),
        4 => (0u32..64, any::<i64>()).prop_map(|(shift, int)| (int >> shift).to_string().into_bytes()),
        1 => (any::<u8>(), 60usize..300).prop_map(|(byte, length)| vec![byte; length]),
    ]
}

/// Mostly few elements, sometimes more than a compact encoding allows.
fn many<T: std::fmt::Debug>(one: impl Strategy<Value = T>) -> impl Strategy<Value = Vec<T>> {
    let count = prop_oneof![6 => 1usize..8, 1 => 100usize..600];
    (count, prop::collection::vec(one, 600)).prop_map(|(count, mut all)| {
        all.truncate(count);
        all
    })
}

fn list(elements: &[Vec<u8>]) -> Value {
    let mut list = List::new();
    elements.iter().for_each(|element| list.push_back(element));
    Value::List(list)
}

fn set(members: &[Vec<u8>]) -> Value {
    let mut set = Set::new();
    for member in members {
        set.insert(member, &EncodingLimits::default());
    }
    Value::Set(set)
}

fn hash(pairs: &[(Vec<u8>, Vec<u8>)]) -> Value {
    let mut hash = Hash::new();
    for (field, value) in pairs {
        hash.insert(field, value, &EncodingLimits::default());
    }
    Value::Hash(hash)
}

fn sorted_set(pairs: &[(Vec<u8>, f64)]) -> Value {
    let mut set = SortedSet::new();
    for (member, score) in pairs {
        set.insert(member, *score, &EncodingLimits::default());
    }
    Value::SortedSet(set)
}

fn score() -> impl Strategy<Value = f64> {
    let special = prop::sample::select(vec![f64::INFINITY, f64::NEG_INFINITY, 0.0, 1e300, 0.1, 1.0, -3.0]);
    prop_oneof![special, any::<i64>().prop_map(|int| int as f64), -1e3..1e3]
}

fn value() -> impl Strategy<Value = Value> {
    let int = || any::<i32>().prop_map(|int| int.to_string().into_bytes());
    prop_oneof![
        text().prop_map(|bytes| Value::String(StringValue::new(&bytes))),
        many(text()).prop_map(|elements| list(&elements)),
        many(text()).prop_map(|members| set(&members)),
        many(int()).prop_map(|members| set(&members)),
        // Distinct fields: a hash keeps the encoding of an overwritten long value, but its copy does not.
        many((text(), text())).prop_map(|pairs| hash(&Vec::from_iter(BTreeMap::from_iter(pairs)))),
        many((text(), score())).prop_map(|pairs| sorted_set(&pairs)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn values_round_trip_and_truncated_ones_are_refused(value in value(), cut in any::<Index>()) {
        let bytes = written(&value);
        let back = read(&bytes).expect("what we wrote");
        prop_assert_eq!(&back, &value);
        prop_assert_eq!(back.encoding(), value.encoding());
        prop_assert!(read(&bytes[..cut.index(bytes.len())]).is_err());
        let sealed = seal(bytes.clone());
        prop_assert_eq!(unseal(&sealed), Some(&bytes[..]));
    }

    #[test]
    fn changed_bytes_never_panic(value in value(), places in prop::collection::vec((any::<Index>(), 0u8..8), 1..6)) {
        let mut bytes = written(&value);
        for (place, bit) in places {
            let place = place.index(bytes.len());
            bytes[place] ^= 1 << bit;
        }
        if let Ok(value) = read(&bytes) {
            // Integers and compressed strings may become longer, at most by this factor.
            prop_assert!(value.len() <= bytes.len() * 100);
        }
    }

    #[test]
    fn random_bytes_of_any_type_never_panic(
        kind in 0u8..24,
        blob: bool,
        noise in prop::collection::vec(prop_oneof![0u8..4, any::<u8>()], 0..80),
    ) {
        let mut bytes = vec![kind];
        if blob {
            push_string(&mut bytes, &noise, Strings::Compressed);
        } else {
            bytes.extend(noise);
        }
        let _ = read(&bytes);
    }
}

/// Replies of redis-server 7.0.15 to DUMP, with the value.
fn of_redis() -> Vec<(&'static str, Value)> {
    let words = |text: &str| text.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
    let pairs = |text: &str| words(text).chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect::<Vec<_>>();
    let scored = |text: &str| {
        pairs(text)
            .into_iter()
            .map(|(score, member)| (member, parse_double(&score).expect("a score")))
            .collect::<Vec<_>>()
    };
    vec![
        ("00c290eefeff0a002875de7b13eb2800", Value::String(StringValue::new(b"-70000"))),
        (
            "0013393232333337323033363835343737353830370a003a657e9481e85f22",
            Value::String(StringValue::new(b"9223372036854775807")),
        ),
        ("00c309405a017878e04d000178780a0065307401220dcbae", Value::String(StringValue::new(&[b'x'; 90]))),
        (
            "12010240747400000008008161020101dfff02f1881303f270110104f4001a71180200000009866c6f6e67657207e047\
             746578742d6f662d6d6f72652d7468616e2d73697874792d74687265652d62797465732d61732d612d6c697374706163\
             6b2d6861732d616e6f746865722d666f726d2d7468656e49ff0a0056ea2187f1848b28",
            list(&words(
                "a 1 -1 5000 70000 9000000000 longer \
                 text-of-more-than-sixty-three-bytes-as-a-listpack-has-another-form-then",
            )),
        ),
        ("0b0e0200000003000000fdff0100f4010a009d70ca5b9ef30fe5", set(&words("1 -3 500"))),
        ("0b140400000003000000fdffffff0100000020a107000a004d47e01b0688cf9b", set(&words("1 -3 500000"))),
        (
            "0b200800000003000000fdffffffffffffff010000000000000000f2052a010000000a0088f89414e0bcb85d",
            set(&words("1 -3 5000000000")),
        ),
        ("0201066d656d6265720a00782717cf5e5d03c4", set(&words("member"))),
        (
            "101a1a000000060081660201018167028374776f04816802c12c02ff0a009e675bc129f2a703",
            hash(&pairs("f 1 g two h 300")),
        ),
        (
            "04010166c3094046017676e039000176760a00f21bfa0a02f2749c",
            hash(&pairs("f vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv")),
        ),
        (
            "11c34044404d104d0000000e00816102842d696e66058162200810312e3505816302000181660293302e3130e0050014\
             311481640203018165028531652b32300681670283203c0104ff0a006b79c99fb857a4a6",
            sorted_set(&scored("-inf a -1.5 b 0 c 0.1 f 3 d 1e20 e inf g")),
        ),
        (
            "0502c3094046016d6de03900016d6d00000000000000400161000000000000f83f0a0016e6a50b2e73a358",
            sorted_set(&scored("1.5 a 2 mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm")),
        ),
    ]
}

#[test]
fn values_are_encoded_as_in_redis() {
    for (hex, value) in of_redis() {
        let sealed: Vec<u8> =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect();
        let bytes = unseal(&sealed).expect("sealed by Redis");
        assert_eq!(read(bytes).expect("written by Redis"), value);
        let ours = written(&value);
        assert_eq!(ours[0], bytes[0], "{value:?}");
        // Redis may compress differently.
        let ours = written(&value);
        if !ours.contains(&COMPRESSED) && !bytes.contains(&COMPRESSED) {
            assert_eq!(ours, bytes, "{value:?}");
        }
    }
}

/// A ziplist as Redis before 7.0 writes it, with strings and all integer encodings.
fn ziplist(elements: &[&[u8]]) -> Vec<u8> {
    let (mut body, mut previous, mut last) = (Vec::new(), 0, 0);
    for element in elements {
        let start = body.len();
        last = start;
        match u8::try_from(previous) {
            Ok(previous) if previous < 254 => body.push(previous),
            _ => {
                body.push(254);
                body.extend_from_slice(&(previous as u32).to_le_bytes());
            }
        }
        push_ziplist_element(&mut body, element);
        previous = body.len() - start;
    }
    let mut out = (body.len() as u32 + 11).to_le_bytes().to_vec();
    out.extend_from_slice(&(last as u32 + 10).to_le_bytes());
    out.extend_from_slice(&(elements.len() as u16).to_le_bytes());
    out.extend(body);
    out.push(255);
    out
}

fn push_ziplist_element(out: &mut Vec<u8>, element: &[u8]) {
    let Some(int) = Scalar::Bytes(element).as_int() else {
        match element.len() {
            length @ 0..64 => out.push(length as u8),
            length @ 64..16384 => out.extend_from_slice(&(0x4000 | length as u16).to_be_bytes()),
            length => {
                out.push(0x80);
                out.extend_from_slice(&(length as u32).to_be_bytes());
            }
        }
        return out.extend_from_slice(element);
    };
    let (mark, width) = match int {
        0..=12 => return out.push(0xf1 + int as u8),
        -128..128 => (0xfe, 1),
        -0x8000..0x8000 => (0xc0, 2),
        -0x80_0000..0x80_0000 => (0xf0, 3),
        -0x8000_0000..0x8000_0000 => (0xd0, 4),
        _ => (0xe0, 8),
    };
    out.push(mark);
    out.extend_from_slice(&int.to_le_bytes()[..width]);
}

/// A type byte followed by a string.
fn blob(kind: u8, bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![kind];
    push_string(&mut out, bytes, Strings::Compressed);
    out
}

const OLD: [&[u8]; 10] =
    [b"0", b"12", b"-1", b"1000", b"-70000", b"100000000", b"-9223372036854775808", b"text", b"", &[b'x'; 300]];

fn owned(elements: &[&[u8]]) -> Vec<Vec<u8>> {
    elements.iter().map(|element| element.to_vec()).collect()
}

#[test]
fn ziplists_of_old_servers_are_read() {
    let long = vec![b'y'; 20_000];
    let elements: Vec<&[u8]> = OLD.into_iter().chain([&long[..], b"end"]).collect();
    let ziplist_of = |elements: &[&[u8]]| ziplist(elements);
    assert_eq!(read(&blob(LIST_ZIPLIST, &ziplist_of(&elements))).expect("a list"), list(&owned(&elements)));
    let pairs: Vec<_> = OLD.chunks(2).map(|pair| (pair[0].to_vec(), pair[1].to_vec())).collect();
    assert_eq!(read(&blob(HASH_ZIPLIST, &ziplist(&OLD))).expect("a hash"), hash(&pairs));
    let scored = [(b"a".to_vec(), -1.5), (b"7".to_vec(), 3.0), (b"b".to_vec(), f64::INFINITY)];
    let bytes = blob(SORTED_SET_ZIPLIST, &ziplist(&[b"a", b"-1.5", b"7", b"3", b"b", b"inf"]));
    assert_eq!(read(&bytes).expect("a sorted set"), sorted_set(&scored));
    let mut quicklist = vec![QUICKLIST, 2];
    push_string(&mut quicklist, &ziplist(&[b"a", b"1"]), Strings::Compressed);
    push_string(&mut quicklist, &ziplist(&[b"b"]), Strings::Compressed);
    assert_eq!(read(&quicklist).expect("a list"), list(&owned(&[b"a", b"1", b"b"])));
}

#[test]
fn zipmaps_plain_lists_and_scores_as_text_are_read() {
    let mut zipmap = b"\x02\x01a\x02\x02xy__\xfe\x2c\x01\0\0".to_vec();
    zipmap.extend_from_slice(&[b'f'; 300]);
    zipmap.extend_from_slice(b"\x01\x0012\xff");
    let broken = zipmap.clone();
    let at = zipmap.len() - 3;
    zipmap.remove(at);
    let pairs = [(b"a".to_vec(), b"xy".to_vec()), (vec![b'f'; 300], b"2".to_vec())];
    assert_eq!(read(&blob(HASH_ZIPMAP, &zipmap)).expect("a hash"), hash(&pairs));
    assert!(read(&blob(HASH_ZIPMAP, &broken)).is_err());
    assert_eq!(read(b"\x01\x02\x01a\xc0\x07").expect("a list"), list(&owned(&[b"a", b"7"])));
    let scored = [(b"a".to_vec(), 2.5), (b"b".to_vec(), f64::NEG_INFINITY), (b"c".to_vec(), f64::INFINITY)];
    assert_eq!(read(b"\x03\x03\x01a\x032.5\x01b\xff\x01c\xfe").expect("a sorted set"), sorted_set(&scored));
    assert!(read(b"\x03\x01\x01a\xfd").is_err(), "a score is not a number");
}

#[test]
fn sets_of_redis_7_2_are_read() {
    let mut listpack = Listpack::new();
    [&b"a"[..], b"1"].iter().for_each(|member| listpack.push(Scalar::Bytes(member)));
    assert_eq!(read(&blob(SET_LISTPACK, &listpack.finish())).expect("a set"), set(&owned(&[b"a", b"1"])));
}

#[test]
fn duplicate_or_incomplete_elements_are_refused() {
    let refused: [Vec<u8>; 7] = [
        vec![SET, 2, 1, b'a', 1, b'a'],
        vec![HASH, 2, 1, b'a', 1, b'x', 1, b'a', 1, b'y'],
        [&[SORTED_SET, 1, 1, b'a'][..], &f64::NAN.to_le_bytes()].concat(),
        blob(HASH_ZIPLIST, &ziplist(&[b"a", b"1", b"b"])),
        blob(SORTED_SET_ZIPLIST, &ziplist(&[b"a", b"word"])),
        blob(SET_INTSET, b"\x02\0\0\0\x02\0\0\0\x01\0\x01\0"),
        blob(SET_INTSET, b"\x03\0\0\0\x01\0\0\0\x01\0\0"),
    ];
    for bytes in refused {
        assert!(matches!(read(&bytes), Err(Error::Corrupt(_))), "{bytes:?}");
    }
}

#[test]
fn unsupported_types_are_named_in_the_error() {
    assert_eq!(read(&[6, 0]).expect_err("no place").to_string(), "the type AAAAAAAAA is not supported");
}
