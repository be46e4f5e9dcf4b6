//! Compares packed elements with a vector.

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug, PartialEq)]
enum Element {
    Int(i64),
    Bytes(Vec<u8>),
}

impl Element {
    fn of(scalar: Scalar<'_>) -> Element {
        match scalar {
            Scalar::Int(int) => Element::Int(int),
            Scalar::Bytes(bytes) => Element::Bytes(bytes.to_vec()),
        }
    }

    fn scalar(&self) -> Scalar<'_> {
        match self {
            Element::Int(int) => Scalar::Int(*int),
            Element::Bytes(bytes) => Scalar::Bytes(bytes),
        }
    }
}

fn content(packed: &Packed) -> Vec<Element> {
    packed.elements().map(Element::of).collect()
}

/// Integers of any width, and strings around each limit, whose bytes could be taken for the start of an element.
fn element() -> impl Strategy<Value = Element> {
    let len = prop_oneof![6 => 0usize..12, 2 => 114usize..131, 1 => 250usize..260];
    prop_oneof![
        (any::<i64>(), 0u32..64).prop_map(|(int, shift)| Element::Int(int >> shift)),
        (len, prop_oneof![Just(END), Just(b'1'), any::<u8>()]).prop_map(|(len, byte)| Element::Bytes(vec![byte; len])),
    ]
}

#[test]
fn full_block_needs_no_end_marker() {
    let mut packed = Packed::new();
    packed.insert(0, [Scalar::Bytes(&[b'o'; 38]), Scalar::Int(1)]);
    assert_eq!((packed.memory_usage(), packed.elements().count()), (40, 2));
    packed.remove(0..40);
    assert_eq!((packed.memory_usage(), packed.is_empty()), (0, true));
}

#[test]
fn integers_at_the_limits_of_each_width_survive() {
    for bit in 0..64 {
        let power = 1i64 << bit;
        for int in [power, power.wrapping_sub(1), power.wrapping_neg(), !power] {
            // The second form ends with its block.
            for prefix_len in [0, 15 - size_of_int(int)] {
                let elements = [Element::Bytes(vec![0; prefix_len]), Element::Int(int)];
                assert_eq!(content(&elements.iter().map(Element::scalar).collect()), elements);
            }
        }
    }
}

proptest! {
    #[test]
    fn packed_elements_behave_like_a_vector_and_clones_never_change(
        ops in prop::collection::vec((0u8..7, any::<usize>(), 0usize..6, element(), element()), 1..80),
    ) {
        let (mut packed, mut model, mut clones) = (Packed::new(), Vec::new(), Vec::new());
        for (action, start, count, first, second) in ops {
            let start = start % (model.len() + 1);
            let end = model.len().min(start + count);
            let [from, to] = [start, end].map(|index| packed.elements().after(index).offset());
            prop_assert_eq!(packed.offsets_of(start..start + count), from..to);
            match action {
                0..3 => {
                    packed.insert(from, [first.scalar(), second.scalar()]);
                    model.splice(start..start, [first, second]);
                }
                3 => {
                    packed.splice(from..to, [first.scalar()]);
                    model.splice(start..end, [first]);
                }
                4 => {
                    packed.remove(from..to);
                    model.drain(start..end);
                }
                5 => packed = packed.elements().collect(),
                _ => clones.push((packed.clone(), model.clone())),
            }
            prop_assert_eq!(&content(&packed), &model);
            prop_assert_eq!((packed.elements().count(), packed.is_empty()), (model.len(), model.is_empty()));
            prop_assert_eq!((packed.len(), packed.data_bytes()), (model.len(), packed.elements().end_offset()));
            prop_assert!(packed.bytes().len() <= 2 * room_for(packed.data_bytes()));
        }
        prop_assert!(clones.iter().all(|(clone, model)| content(clone) == *model));
    }

    #[test]
    fn rows_can_be_read_from_both_ends(
        model in prop::collection::vec(element(), 0..20),
        sides in prop::collection::vec(any::<bool>(), 12),
    ) {
        let packed: Packed = model.iter().map(Element::scalar).collect();
        let (mut rows, mut expected) = (packed.elements().rows::<2>(model.len() / 2), model.as_chunks::<2>().0.iter());
        for is_front in sides {
            let row = if is_front { rows.next() } else { rows.next_back() };
            let pair = if is_front { expected.next() } else { expected.next_back() };
            prop_assert_eq!(row.map(|row| row.take(2).map(Element::of).collect()), pair.map(|pair| pair.to_vec()));
        }
    }
}
