//! Compares the parts of a stream with ordered maps under random operations.

use super::id_map::IdMap;
use super::*;
use crate::data_types::value::Scalar;
use proptest::prelude::*;

type Words = Vec<Vec<u8>>;

fn id(number: u64) -> StreamId {
    StreamId { ms: number / 4 * 100, seq: number % 4 * (u64::MAX / 3) }
}

fn owned<'a>(entries: impl Iterator<Item = Entry<'a>>) -> Vec<(StreamId, Words)> {
    entries.map(|entry| (entry.id, entry.words().map(Scalar::to_vec).collect())).collect()
}

fn words() -> impl Strategy<Value = Words> {
    let name = "[ab1]".prop_map(String::into_bytes);
    let value = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..200),
        (0u32..64, any::<i64>()).prop_map(|(shift, int)| (int >> shift).to_string().into_bytes()),
    ];
    prop::collection::vec((name, value).prop_map(<[_; 2]>::from), 1..3).prop_map(|pairs| pairs.concat())
}

fn with_entries(count: u64) -> Stream {
    let mut stream = Stream::new();
    for ms in 1..=count {
        let words = [&b"temperature"[..], b"21", b"place", b"north"].map(Scalar::of);
        stream.entries_mut().push(StreamId { ms, seq: 0 }, &words, BlockLimits::default());
    }
    stream
}

proptest! {
    #[test]
    fn id_map_equals_an_ordered_map(steps in prop::collection::vec((any::<bool>(), 0u64..60, 0u64..60), 0..200)) {
        let (mut map, mut twin) = (IdMap::default(), BTreeMap::new());
        for (inserts, changed, read) in steps {
            let (clone, twin_before) = (map.clone(), twin.clone());
            if inserts {
                prop_assert_eq!(map.insert(id(changed), read), twin.insert(id(changed), read));
            } else {
                prop_assert_eq!(map.remove(id(changed)), twin.remove(&id(changed)));
            }
            let item = |(id, value): (&StreamId, _)| (*id, value);
            prop_assert!(clone.iter().eq(twin_before.iter().map(item)));
            prop_assert!(map.iter_from(id(read)).eq(twin.range(id(read)..).map(item)));
            prop_assert!(map.iter_back_from(id(read)).eq(twin.range(..=id(read)).rev().map(item)));
            prop_assert_eq!((map.len(), map.get(id(read))), (twin.len(), twin.get(&id(read))));
        }
    }

    #[test]
    fn entries_equal_an_ordered_map(steps in prop::collection::vec((0..12, 0u64..60, words()), 0..60)) {
        let (mut entries, mut twin) = (Entries::default(), BTreeMap::new());
        for (nth, (kind, number, words)) in (1..).zip(steps) {
            let (at, len) = (id(number), twin.len());
            match kind {
                0..3 => prop_assert_eq!(entries.delete(at), twin.remove(&at).is_some()),
                3 => {
                    twin = twin.split_off(&id(number / 2));
                    prop_assert_eq!(entries.trim(Threshold::MinId(id(number / 2))), len - twin.len());
                }
                4 => {
                    twin = twin.into_iter().rev().take(number as usize / 2).collect();
                    prop_assert_eq!(entries.trim(Threshold::MaxLen(number as usize / 2)), len - twin.len());
                }
                _ => {
                    let scalars: Vec<_> = words.iter().map(|word| Scalar::of(word)).collect();
                    entries.push(id(nth), &scalars, BlockLimits { entries: 4, bytes: 400 });
                    twin.insert(id(nth), words);
                }
            }
            let item = |(id, words): (&StreamId, &Words)| (*id, words.clone());
            prop_assert!(owned(entries.iter_from(at)).into_iter().eq(twin.range(at..).map(item)));
            prop_assert!(owned(entries.iter_back_from(at)).into_iter().eq(twin.range(..=at).rev().map(item)));
            prop_assert_eq!(entries.get(at).map(Entry::word_count), twin.get(&at).map(Vec::len));
            prop_assert_eq!(entries.top_id(), twin.keys().last().copied().unwrap_or_default());
            prop_assert_eq!(entries.len(), twin.len());
        }
    }
}

#[test]
fn change_after_a_clone_copies_one_block() {
    let mut stream = with_entries(1000);
    let snapshot = stream.clone();
    let shared_blocks = |stream: &Stream| {
        let pairs = stream.entries().blocks().zip(snapshot.entries().blocks());
        pairs.filter(|(a, b)| std::ptr::eq(*a, *b)).count()
    };
    assert!(stream.entries_mut().delete(StreamId { ms: 500, seq: 0 }));
    assert_eq!((shared_blocks(&stream), snapshot.entries().len()), (9, 1000));
    stream.unshare();
    assert_eq!(shared_blocks(&stream), 0);
}

#[test]
fn entries_share_their_field_names() {
    assert!(with_entries(10_000).memory_usage() < 10_000 * "temperatureplace".len());
}

#[test]
fn ids_round_trip_as_text() {
    for id in [StreamId::MIN, StreamId { ms: 17, seq: 3 }, StreamId::MAX] {
        assert_eq!(StreamId::parse(&id.text(), 0), Some(id));
    }
    for text in ["", "-", "1-", "-1", "1-2-3", "x", "18446744073709551616"] {
        assert_eq!(StreamId::parse(text.as_bytes(), 0), None, "{text}");
    }
}
