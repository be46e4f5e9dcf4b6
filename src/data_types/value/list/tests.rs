//! Compares the list with a vector, in both encodings and across the conversion.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::data_types::value::IntBuffer;
use crate::data_types::value::pages::PAGE_LEN;

#[derive(Debug, Clone)]
enum Op {
    Push(bool, Vec<u8>),
    Pop(bool),
    Set(usize, Vec<u8>),
    Insert(bool, Vec<u8>, Vec<u8>),
    Remove(bool, Vec<u8>, usize),
    Trim(usize, usize),
    Snapshot,
}

fn op() -> impl Strategy<Value = Op> {
    let element =
        || prop_oneof![100 => "[ab1]{0,2}", 50 => "-?[0-9]{1,2}", 1 => "x{8000}"].prop_map(String::into_bytes);
    prop_oneof![
        8 => (any::<bool>(), element()).prop_map(|(front, element)| Op::Push(front, element)),
        2 => any::<bool>().prop_map(Op::Pop),
        1 => (0usize..40, element()).prop_map(|(index, element)| Op::Set(index, element)),
        2 => (any::<bool>(), element(), element()).prop_map(|(after, pivot, new)| Op::Insert(after, pivot, new)),
        2 => (any::<bool>(), element(), 0usize..9).prop_map(|(front, gone, count)| Op::Remove(front, gone, count)),
        1 => (0usize..7, 0usize..120).prop_map(|(start, end)| Op::Trim(start, end)),
        1 => Just(Op::Snapshot),
    ]
}

fn remove(model: &mut Vec<Vec<u8>>, element: &[u8], count: usize) -> usize {
    let mut removed = 0;
    while removed < count {
        let Some(index) = model.iter().position(|stored| stored == element) else { break };
        model.remove(index);
        removed += 1;
    }
    removed
}

/// Runs `op` on both and compares the results.
fn step(list: &mut List, model: &mut Vec<Vec<u8>>, op: Op) {
    match op {
        Op::Push(true, element) => {
            list.push_front(&element);
            model.insert(0, element);
        }
        Op::Push(false, element) => {
            list.push_back(&element);
            model.push(element);
        }
        Op::Pop(true) => {
            let expected = (!model.is_empty()).then(|| model.remove(0));
            assert_eq!(list.pop_front().map(|popped| popped.to_vec()), expected);
        }
        Op::Pop(false) => assert_eq!(list.pop_back().map(|popped| popped.to_vec()), model.pop()),
        Op::Set(index, element) => {
            assert_eq!(list.set(index, &element), index < model.len());
            if let Some(place) = model.get_mut(index) {
                *place = element;
            }
        }
        Op::Insert(after, pivot, element) => {
            let index = model.iter().position(|stored| *stored == pivot);
            let inserted =
                if after { list.insert_after(&pivot, &element) } else { list.insert_before(&pivot, &element) };
            assert_eq!(inserted, index.is_some());
            if let Some(index) = index {
                model.insert(index + usize::from(after), element);
            }
        }
        Op::Remove(true, element, count) => {
            assert_eq!(list.remove_from_front(&element, count), remove(model, &element, count));
        }
        Op::Remove(false, element, count) => {
            model.reverse();
            assert_eq!(list.remove_from_back(&element, count), remove(model, &element, count));
            model.reverse();
        }
        Op::Trim(start, end) => {
            list.trim(start..end);
            *model = model.iter().take(end).skip(start).cloned().collect();
        }
        Op::Snapshot => {}
    }
}

fn content(list: &List) -> Vec<Vec<u8>> {
    list.iter().map(Scalar::to_vec).collect()
}

fn list_of(elements: &[Vec<u8>]) -> List {
    let mut list = List::new();
    elements.iter().for_each(|element| list.push_back(element));
    list
}

#[test]
fn edit_in_the_middle_during_a_snapshot_copies_few_elements() {
    let job = |number: u32| format!("job {number:10}").into_bytes();
    let addresses = |list: &List| -> BTreeSet<_> {
        list.iter().map(|element| element.bytes(&mut IntBuffer::new()).as_ptr()).collect()
    };
    let mut list = list_of(&(0..1000).map(job).collect::<Vec<_>>());
    let snapshot = list.share();

    assert_eq!(list.remove_from_front(&job(750), usize::MAX), 1);
    assert_eq!(list.remove_from_back(&job(250), 1), 1);
    assert!(list.insert_after(&job(500), &job(1000)));
    assert!(addresses(&list).difference(&addresses(&snapshot)).count() <= 3 * PAGE_LEN + 1);
}

#[test]
fn removals_all_over_a_list_free_its_pages() {
    let elements: Vec<_> = (0..4000).map(|index| vec![u8::from(index % PAGE_LEN == 0)]).collect();
    let mut list = list_of(&elements);
    let before = list.memory_usage();
    assert_eq!(list.remove_from_front(&[0], usize::MAX), 3000);
    assert!(list.memory_usage() < before * 3 / 4, "{} of {before} bytes", list.memory_usage());
}

#[test]
fn short_list_takes_one_byte_more_than_each_element() {
    assert_eq!(list_of(&vec![b"job-007".to_vec(); 10]).memory_usage(), 80);
}

proptest! {
    #[test]
    fn lists_and_their_snapshots_match_vectors(
        initial in prop::collection::vec("[ab1]".prop_map(String::into_bytes), 0..40),
        ops in prop::collection::vec(op(), 1..150),
        start in 0usize..20,
        end in 0usize..60,
    ) {
        let (mut list, mut model, mut snapshots) = (list_of(&initial), initial, Vec::new());
        for op in ops {
            if let Op::Snapshot = op {
                snapshots.push((list.share(), model.clone()));
            }
            step(&mut list, &mut model, op);
            prop_assert_eq!((list.len(), list.is_empty()), (model.len(), model.is_empty()));
            prop_assert_eq!(&content(&list), &model);
        }
        prop_assert!(snapshots.iter().all(|(snapshot, model)| content(snapshot) == *model));
        if let Encoding::Pages(pages) = &list.0 {
            let heap_bytes = |element: &Vec<u8>| StringValue::new(element).memory_usage();
            let bytes = model.iter().map(|it| size_of::<StringValue>() + List::ELEMENT_BYTES + heap_bytes(it));
            prop_assert_eq!(pages.data_bytes(), bytes.sum::<usize>());
        }
        let expected: Vec<_> = model.iter().take(end).skip(start).rev().cloned().collect();
        prop_assert_eq!(list.range(start..end).rev().map(Scalar::to_vec).collect::<Vec<_>>(), expected);
        prop_assert_eq!(list.get(start).map(Scalar::to_vec), model.get(start).cloned());
        prop_assert!(list == list.clone());
    }

    #[test]
    fn empty_lists_release_their_memory(len in 200usize..2000) {
        let mut list = List::new();
        for _ in 0..len {
            list.push_back(b"x");
        }
        while list.pop_front().is_some() {}
        prop_assert!(list.memory_usage() <= 64 * 32);
    }
}
