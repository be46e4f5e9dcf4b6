//! [`Pages`]: the entries of a table, stored so that a change during a snapshot copies one page of them.
//!
//! A page belongs to its collection alone until [`Pages::share`] is called, and again after its next change. So
//! commands need no atomic operation while no snapshot runs.

use super::shared::Shared;
use crate::base::shrink::Shrink;
use std::mem;
use std::ops::{Index, IndexMut};

/// Tests use small pages, so that they have many.
pub(super) const PAGE_LEN: usize = if cfg!(test) { 4 } else { 128 };

/// The memory that an item owns.
pub(super) trait HeapBytes {
    fn heap_bytes(&self) -> usize;
}

/// A sequence that grows and shrinks at its end. Access by index is O(1).
#[derive(Clone)]
pub(super) struct Pages<T> {
    /// The first [`PAGE_LEN`] items. A short sequence has no others, and so needs no whole page.
    front: Vec<T>,
    /// Only the last page can have fewer than [`PAGE_LEN`] items, and none is empty.
    pages: Vec<Page<T>>,
    len: usize,
    /// The heap bytes of the items. A change through [`IndexMut`] must not alter them.
    owned_bytes: usize,
}

/// Up to [`PAGE_LEN`] items, which a snapshot can have too.
#[derive(Clone)]
pub(super) enum Page<T> {
    Own(Vec<T>),
    Shared(Shared<Vec<T>>),
}

impl<T> Page<T> {
    /// A page of these items, with room for [`PAGE_LEN`].
    pub(super) fn of(items: impl IntoIterator<Item = T>) -> Self {
        let mut page = Vec::with_capacity(PAGE_LEN);
        page.extend(items);
        Self::Own(page)
    }

    #[inline]
    pub(super) fn items(&self) -> &[T] {
        match self {
            Self::Own(items) => items,
            Self::Shared(items) => items,
        }
    }
}

impl<T: Clone> Page<T> {
    /// The items, to be changed. Copies them if a snapshot has them too.
    #[inline]
    pub(super) fn items_mut(&mut self) -> &mut Vec<T> {
        if let Self::Shared(_) = self {
            self.make_own();
        }
        let Self::Own(items) = self else { unreachable!("converted above") };
        items
    }

    #[cold]
    fn make_own(&mut self) {
        let mut items = mem::replace(self, Self::Own(Vec::new())).into_items();
        items.reserve_exact(PAGE_LEN - items.len());
        *self = Self::Own(items);
    }

    pub(super) fn into_items(self) -> Vec<T> {
        match self {
            Self::Own(items) => items,
            Self::Shared(items) => items.into_inner(),
        }
    }

    /// Lets later clones share the items.
    pub(super) fn share(&mut self) {
        if let Self::Own(items) = self {
            *self = Self::Shared(Shared::new(mem::take(items)));
        }
    }
}

impl<T> Default for Pages<T> {
    fn default() -> Self {
        Self { front: Vec::new(), pages: Vec::new(), len: 0, owned_bytes: 0 }
    }
}

impl<T> Pages<T> {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Whether there are so few items that a snapshot may as well copy all of them.
    pub(super) fn is_short(&self) -> bool {
        self.pages.is_empty()
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> Option<&T> {
        match index.checked_sub(PAGE_LEN) {
            None => self.front.get(index),
            Some(at) => self.pages.get(at / PAGE_LEN)?.items().get(at % PAGE_LEN),
        }
    }

    /// Heap bytes, with those of the items.
    pub(super) fn memory_usage(&self) -> usize {
        let capacity = self.front.capacity() + self.pages.len() * PAGE_LEN;
        capacity * size_of::<T>() + self.pages.capacity() * size_of::<Page<T>>() + self.owned_bytes
    }

    /// See [`Value::data_bytes`](super::Value::data_bytes).
    pub(super) fn data_bytes(&self) -> usize {
        self.len * (size_of::<T>() + super::List::ELEMENT_BYTES) + self.owned_bytes
    }

    fn shrink(&mut self) {
        self.pages.shrink_if_sparse();
        if self.pages.is_empty() {
            self.front.shrink_if_sparse();
        }
    }
}

impl<T: Clone + HeapBytes> Pages<T> {
    #[inline]
    pub(super) fn push_back(&mut self, item: T) {
        self.len += 1;
        self.owned_bytes += item.heap_bytes();
        match self.pages.last_mut() {
            None if self.front.len() < PAGE_LEN => self.front.push(item),
            Some(last) if last.items().len() < PAGE_LEN => last.items_mut().push(item),
            _ => self.pages.push(Page::of([item])),
        }
    }

    fn pop_back(&mut self) -> Option<T> {
        self.len = self.len.checked_sub(1)?;
        let popped = match self.pages.last_mut() {
            None => self.front.pop(),
            Some(last) if last.items().len() > 1 => last.items_mut().pop(),
            Some(_) => self.pages.pop()?.into_items().pop(),
        };
        self.shrink();
        popped.inspect(|item| self.owned_bytes -= item.heap_bytes())
    }

    /// Removes the item at `index`, which must exist, and moves the last item there.
    pub(super) fn swap_remove(&mut self, index: usize) -> T {
        let mut item = self.pop_back().expect("the item exists");
        if index != self.len {
            self.update(index, |removed| mem::swap(removed, &mut item));
        }
        item
    }

    /// Changes the item at `index`, which must exist, in a way that may alter its heap bytes.
    pub(super) fn update(&mut self, index: usize, change: impl FnOnce(&mut T)) {
        self.owned_bytes -= self[index].heap_bytes();
        change(&mut self[index]);
        self.owned_bytes += self[index].heap_bytes();
    }

    /// A clone that shares the pages. O(number of pages).
    pub(super) fn share(&mut self) -> Self {
        self.pages.iter_mut().for_each(Page::share);
        self.clone()
    }

    /// Copies the pages that a clone shares, and calls `unshare_item` for each item.
    pub(super) fn unshare(&mut self, unshare_item: impl FnMut(&mut T)) {
        self.front.iter_mut().chain(self.pages.iter_mut().flat_map(Page::items_mut)).for_each(unshare_item);
    }
}

impl<T> Index<usize> for Pages<T> {
    type Output = T;

    #[inline]
    fn index(&self, index: usize) -> &T {
        self.get(index).expect("the index is below the length")
    }
}

impl<T: Clone> IndexMut<usize> for Pages<T> {
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut T {
        match index.checked_sub(PAGE_LEN) {
            None => &mut self.front[index],
            Some(at) => &mut self.pages[at / PAGE_LEN].items_mut()[at % PAGE_LEN],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    impl HeapBytes for u16 {
        fn heap_bytes(&self) -> usize {
            usize::from(*self)
        }
    }

    fn content(pages: &Pages<u16>) -> Vec<u16> {
        (0..).map_while(|index| pages.get(index).copied()).collect()
    }

    #[test]
    fn removal_copies_only_its_page_and_the_last_one() {
        let mut pages = Pages::default();
        (0..1000).for_each(|item| pages.push_back(item));
        let snapshot = pages.share();
        pages.swap_remove(500);

        let is_copied = |index: &usize| !std::ptr::eq(&snapshot[*index], &pages[*index]);
        assert!((PAGE_LEN..999).filter(is_copied).count() <= 2 * PAGE_LEN);
    }

    proptest! {
        #[test]
        fn pages_behave_like_a_vector_and_snapshots_never_change(
            ops in prop::collection::vec((0u8..9, any::<u16>()), 1..300),
        ) {
            let (mut pages, mut model, mut snapshots) = (Pages::default(), Vec::new(), Vec::new());
            for (action, item) in ops {
                let index = usize::from(item) % model.len().max(1);
                match action {
                    0..4 => (pages.push_back(item), model.push(item)).0,
                    4 => prop_assert_eq!(pages.pop_back(), model.pop()),
                    5 => snapshots.push((pages.share(), model.clone())),
                    _ if model.is_empty() => {}
                    6 | 7 => prop_assert_eq!(pages.swap_remove(index), model.swap_remove(index)),
                    _ => (pages.update(index, |old| *old = item), model[index] = item).0,
                }
                prop_assert!(content(&pages) == model && pages.len() == model.len());
                prop_assert_eq!(pages.owned_bytes, model.iter().map(HeapBytes::heap_bytes).sum::<usize>());
            }
            prop_assert!(snapshots.iter().all(|(snapshot, model)| content(snapshot) == *model));
        }
    }
}
