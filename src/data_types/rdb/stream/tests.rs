//! Streams as Redis and Valkey write them, and damaged ones.

use super::*;
use crate::data_types::rdb::{dump, read_value, unseal};
use crate::data_types::value::stream::BlockLimits;
use crate::data_types::value::{EncodingLimits, Scalar, Value};
use proptest::prelude::*;

/// DUMP without its last ten bytes, after `XADD s 1-1 a 1`, `XADD s 2-0 b x c y`, `XADD s 3-0 a 3`, `XDEL s 1-1`,
/// `XGROUP CREATE s g 0`, `XREADGROUP GROUP g c STREAMS s >` and `XCLAIM s g c 0 2 3 TIME 5 JUSTID`.
const OF_REDIS_7_0: &str = "\
    130110000000000000000100000000000000013e3e000000180002010101010181610200010301000100010101040100010101dfff020201\
    816202817802816302817902080102010201dfff0203010401ff020300020001010301016703000302000000000000000200000000000000\
    0005000000000000000100000000000000030000000000000000050000000000000001010163ee7265caa201000002000000000000000200\
    0000000000000000000000000000030000000000000000";
const OF_VALKEY_9_1: &str = "\
    150110000000000000000100000000000000013e3e000000180002010101010181610200010301000100010101040100010101dfff020201\
    816202817802816302817902080102010201dfff0203010401ff020300020001010301016703000302000000000000000200000000000000\
    0005000000000000000100000000000000030000000000000000050000000000000001010163a67365caa2010000a67365caa20100000200\
    00000000000002000000000000000000000000000000030000000000000000";
/// Also after `XNACK s g FAIL IDS 1 3-0` and `XIDMPRECORD s p m 2-0`.
const OF_REDIS_8_8: &str = "\
    1b0110000000000000000100000000000000013e3e000000180002010101010181610200010301000100010101040100010101dfff020201\
    816202817802816302817902080102010201dfff0203010401ff020300020001010301016703000302000000000000000200000000000000\
    00050000000000000001000000000000000300000000000000000000000000000000010101633f7465caa20100003f7465caa20100000100\
    000000000000020000000000000000010000000000000003000000000000000040644064010170000100";

fn bytes_of(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal")).collect()
}

/// Reads a type byte and a stream, which must end with the bytes.
fn read(bytes: &[u8]) -> Result<Value, Error> {
    let mut reader = Reader::for_client(&bytes[1..]);
    let value = read_value(bytes[0], &mut reader, &EncodingLimits::default())?;
    if reader.remaining() == 0 { Ok(value) } else { Err(Error::Corrupt("bytes after the value")) }
}

fn rewritten(value: &Value) -> Value {
    read(unseal(&dump(value, 0)).expect("a valid checksum")).expect("holdfast has written it")
}

#[test]
fn streams_of_all_versions_are_read() {
    let id = |ms, seq| StreamId { ms, seq };
    let mut expected = Stream::new();
    for (id, words) in [(id(1, 1), "a 1"), (id(2, 0), "b x c y"), (id(3, 0), "a 3")] {
        let words: Vec<_> = words.split(' ').map(|word| Scalar::of(word.as_bytes())).collect();
        expected.entries_mut().push(id, &words, BlockLimits::default());
    }
    expected.entries_mut().delete(id(1, 1));
    let mut group = ConsumerGroup::new(id(3, 0), Some(3));
    group.see_consumer(b"c", 0);
    [2, 3].into_iter().for_each(|ms| group.assign(id(ms, 0), b"c", Delivery::first(5)));
    assert!(expected.add_group(b"g", group));
    for hex in [OF_REDIS_7_0, OF_VALKEY_9_1] {
        assert_eq!(read(&bytes_of(hex)).expect("sound"), Value::Stream(expected.clone()));
    }
    let (group, _) = expected.group_mut(b"g").expect("it was added");
    group.see_consumer(NO_CONSUMER, 0);
    group.assign(id(3, 0), NO_CONSUMER, Delivery::first(0));
    let mut bytes = bytes_of(OF_REDIS_8_8);
    assert_eq!(read(&bytes).expect("sound"), Value::Stream(expected));
    while bytes.len() > 1 {
        bytes.pop();
        assert!(matches!(read(&bytes), Err(Error::CutShort)));
    }
}

/// Otherwise a payload of a megabyte could take many gigabytes.
#[test]
fn names_of_a_node_stay_shared_after_an_entry_with_other_names() {
    let name = vec![b'n'; 10_000];
    let mut block = crate::data_types::value::stream::Block::new([Scalar::Bytes(&name)].into_iter());
    block.push(StreamId::from(1), &[Scalar::Int(1), Scalar::Int(2)]);
    (2..1000).for_each(|id| block.push_values(StreamId::from(id), &[Scalar::Int(0)]));
    let mut stream = Stream::new();
    assert!(stream.entries_mut().push_block(block));
    stream.entries_mut().counters = Counters { last_id: StreamId::MAX, added: 999, max_deleted: StreamId::MIN };
    assert!(rewritten(&Value::Stream(stream)).memory_usage() < 2 * name.len());
}

fn any_stream() -> impl Strategy<Value = Value> {
    let word = prop_oneof!["[ab]{0,2}", ".{0,80}", any::<i64>().prop_map(|int| int.to_string())];
    let entry = (prop::collection::vec([word.clone(), word], 1..3), prop::option::of(("[cd]", any::<i64>())));
    let id = (0..128u32, any::<u128>()).prop_map(|(shift, id)| StreamId::from(id >> shift | 1));
    prop::collection::btree_map(id, entry, 0..12).prop_map(|entries| {
        let (mut stream, mut group) = (Stream::new(), ConsumerGroup::new(StreamId::MAX, None));
        for (id, (pairs, pending)) in entries {
            let words: Vec<_> = pairs.iter().flatten().map(|word| Scalar::of(word.as_bytes())).collect();
            stream.entries_mut().push(id, &words, BlockLimits { entries: 5, bytes: 0 });
            if let Some((consumer, unix_ms)) = pending {
                group.see_consumer(consumer.as_bytes(), unix_ms);
                group.assign(id, consumer.as_bytes(), Delivery::first(unix_ms));
            }
        }
        assert!(stream.add_group(b"g", group));
        Value::Stream(stream)
    })
}

fn any_payload() -> impl Strategy<Value = Vec<u8>> {
    let plain = any_stream().prop_map(|value| {
        let mut bytes = vec![StreamFormat::Redis7 as u8];
        crate::data_types::rdb::push_value(&mut bytes, &value, Strings::Plain, 0);
        bytes
    });
    prop_oneof![plain, prop::sample::select(&[OF_REDIS_7_0, OF_VALKEY_9_1, OF_REDIS_8_8][..]).prop_map(bytes_of)]
}

proptest! {
    #[test]
    fn streams_round_trip(value in any_stream()) {
        prop_assert_eq!(rewritten(&value), value);
    }

    #[test]
    fn changed_stream_is_refused_or_valid_and_small(
        mut bytes in any_payload(),
        kind in prop::option::weighted(0.2, prop::sample::select(&[15u8, 19, 21, 26, 27][..])),
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![0..4u8, any::<u8>()]), 1..4),
    ) {
        bytes[0] = kind.unwrap_or(bytes[0]);
        for (place, byte) in changes {
            let at = 1 + place.index(bytes.len() - 1);
            bytes[at] = byte;
        }
        if let Ok(value) = read(&bytes) {
            prop_assert!(value.memory_usage() < 1024 + 16 * bytes.len());
            prop_assert_eq!(rewritten(&value), value);
        }
    }
}
