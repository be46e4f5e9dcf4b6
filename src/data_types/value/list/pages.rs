//! [`ListPages`]: the elements of a long list. Its pages differ in length, so an edit in the middle changes only the
//! pages that it concerns, and during a snapshot it copies only those.

use std::collections::VecDeque;
use std::ops::Range;

use super::{End, List};
use crate::base::shrink::Shrink;
use crate::data_types::value::pages::{PAGE_LEN, Page};
use crate::data_types::value::scalar::Scalar;
use crate::data_types::value::string::StringValue;
use crate::data_types::value::table::TableValue;

/// A sequence of strings. Access to both ends is O(1), and by index O(log n).
#[derive(Clone, Default)]
pub(super) struct ListPages {
    /// None is empty.
    pages: VecDeque<NumberedPage>,
    len: usize,
    /// The heap bytes of the elements.
    owned_bytes: usize,
}

#[derive(Clone)]
struct NumberedPage {
    /// The number of its first element. The elements of a list have consecutive numbers, but not from 0, so a change at
    /// the head renumbers no other page.
    first: i64,
    page: Page<StringValue>,
}

impl NumberedPage {
    fn len(&self) -> usize {
        self.page.items().len()
    }
}

impl ListPages {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Whether there are so few elements that a snapshot may as well copy all of them.
    pub(super) fn is_short(&self) -> bool {
        self.pages.len() <= 1
    }

    pub(super) fn get(&self, index: usize) -> Option<&StringValue> {
        let (place, offset) = (index < self.len).then(|| self.locate(index))?;
        self.pages[place].page.items().get(offset)
    }

    /// The elements at `indexes`, which must exist.
    pub(super) fn range(&self, indexes: Range<usize>) -> impl DoubleEndedIterator<Item = &StringValue> {
        let places =
            if indexes.is_empty() { 0..0 } else { self.locate(indexes.start).0..self.locate(indexes.end - 1).0 + 1 };
        self.pages.range(places).flat_map(move |page| {
            let first = self.first_index_of(page);
            &page.page.items()[indexes.start.saturating_sub(first)..page.len().min(indexes.end - first)]
        })
    }

    #[inline]
    pub(super) fn push(&mut self, end: End, element: StringValue) {
        self.len += 1;
        self.owned_bytes += element.memory_usage();
        match (end, self.page_at(end).filter(|page| page.len() < PAGE_LEN)) {
            (End::Front, Some(page)) => {
                page.first -= 1;
                page.page.items_mut().insert(0, element);
            }
            (End::Back, Some(page)) => page.page.items_mut().push(element),
            (_, None) => self.attach(end, Page::of([element])),
        }
    }

    #[inline]
    pub(super) fn pop(&mut self, end: End) -> Option<StringValue> {
        let page = self.page_at(end)?;
        let popped = match end {
            _ if page.len() == 1 => self.detach(end)?.into_items().pop()?,
            End::Front => {
                page.first += 1;
                page.page.items_mut().remove(0)
            }
            End::Back => page.page.items_mut().pop()?,
        };
        self.len -= 1;
        self.owned_bytes -= popped.memory_usage();
        Some(popped)
    }

    /// Removes `count` elements at one end, or all if there are fewer.
    pub(super) fn discard(&mut self, end: End, mut count: usize) {
        // Whole pages first, because each `pop` at the head moves the rest of its page.
        while self.page_at(end).is_some_and(|page| page.len() <= count) {
            let elements = self.detach(end).expect("it was just seen").into_items();
            count -= elements.len();
            self.len -= elements.len();
            self.owned_bytes -= elements.iter().map(StringValue::memory_usage).sum::<usize>();
        }
        for _ in 0..count.min(self.len) {
            self.pop(end);
        }
    }

    /// Replaces the element at `index`, which must exist.
    pub(super) fn set(&mut self, index: usize, element: StringValue) {
        let (place, offset) = self.locate(index);
        self.owned_bytes += element.memory_usage();
        let old = std::mem::replace(&mut self.pages[place].page.items_mut()[offset], element);
        self.owned_bytes -= old.memory_usage();
    }

    /// Inserts before the element at `index`, which must exist. Renumbers the pages before it.
    pub(super) fn insert(&mut self, index: usize, element: StringValue) {
        let (place, _) = self.locate(index);
        let page = &mut self.pages[place];
        if page.len() == PAGE_LEN {
            let second_half = Page::of(page.page.items_mut().drain(PAGE_LEN / 2..));
            let first = page.first + page.len() as i64;
            self.pages.insert(place + 1, NumberedPage { first, page: second_half });
        }

        let (place, offset) = self.locate(index);
        self.len += 1;
        self.owned_bytes += element.memory_usage();
        self.pages[place].page.items_mut().insert(offset, element);
        self.pages.range_mut(..=place).for_each(|page| page.first -= 1);
    }

    /// Removes the `count` elements nearest to `end` that equal `target`, and returns how many there were.
    pub(super) fn remove_equal(&mut self, end: End, target: Scalar<'_>, count: usize) -> usize {
        // The visited pages leave the list, and get new numbers when they return.
        let (mut visited, mut removed) = (Vec::new(), 0);
        while removed < count
            && let Some(mut page) = self.detach(end)
        {
            let matches = page.items().iter().filter(|element| element.scalar() == target).count();
            let doomed = end.nearest(count - removed, matches);
            removed += doomed.len();
            if matches > 0 {
                let mut ordinals = 0..;
                let is_doomed = |element: &mut StringValue| {
                    element.scalar() == target && ordinals.next().is_some_and(|ordinal| doomed.contains(&ordinal))
                };
                let gone = page.items_mut().extract_if(.., is_doomed);
                self.owned_bytes -= gone.map(|element| element.memory_usage()).sum::<usize>();
            }
            visited.push(page);
        }

        self.len -= removed;
        visited.into_iter().rev().for_each(|page| self.attach(end, page));
        removed
    }

    /// Heap bytes, with those of the elements.
    pub(super) fn memory_usage(&self) -> usize {
        let page_bytes = self.pages.len() * PAGE_LEN * size_of::<StringValue>();
        self.pages.capacity() * size_of::<NumberedPage>() + page_bytes + self.owned_bytes
    }

    /// See [`Value::data_bytes`](crate::data_types::value::Value::data_bytes).
    pub(super) fn data_bytes(&self) -> usize {
        self.len * (size_of::<StringValue>() + List::ELEMENT_BYTES) + self.owned_bytes
    }

    /// A clone that shares the pages. O(number of pages).
    pub(super) fn share(&mut self) -> Self {
        self.pages.iter_mut().for_each(|page| page.page.share());
        self.clone()
    }

    /// Copies all that a clone shares.
    pub(super) fn unshare(&mut self) {
        self.pages.iter_mut().flat_map(|page| page.page.items_mut()).for_each(StringValue::unshare);
    }

    /// The place of the page with the element at `index`, which must exist, and its offset in that page.
    fn locate(&self, index: usize) -> (usize, usize) {
        let place = self.pages.partition_point(|page| self.first_index_of(page) <= index) - 1;
        (place, index - self.first_index_of(&self.pages[place]))
    }

    fn first_index_of(&self, page: &NumberedPage) -> usize {
        (page.first - self.pages[0].first) as usize
    }

    #[inline]
    fn page_at(&mut self, end: End) -> Option<&mut NumberedPage> {
        match end {
            End::Front => self.pages.front_mut(),
            End::Back => self.pages.back_mut(),
        }
    }

    /// Takes the page at one end. The caller counts its elements.
    fn detach(&mut self, end: End) -> Option<Page<StringValue>> {
        let detached = match end {
            End::Front => self.pages.pop_front(),
            End::Back => self.pages.pop_back(),
        };
        if self.pages.is_empty() {
            self.pages = VecDeque::new();
        }
        self.pages.shrink_if_sparse();
        detached.map(|page| page.page)
    }

    /// Adds a page at one end. The caller counts its elements.
    ///
    /// It joins its neighbour if both together fill at most half a page, so removals leave few sparse pages.
    fn attach(&mut self, end: End, page: Page<StringValue>) {
        let len = page.items().len();
        match (end, self.page_at(end)) {
            _ if len == 0 => {}
            (End::Front, Some(next)) if next.len() + len <= PAGE_LEN / 2 => {
                next.first -= len as i64;
                next.page.items_mut().splice(..0, page.into_items());
            }
            (End::Back, Some(last)) if last.len() + len <= PAGE_LEN / 2 => {
                last.page.items_mut().extend(page.into_items());
            }
            (End::Front, next) => {
                let first = next.map_or(0, |next| next.first) - len as i64;
                self.pages.push_front(NumberedPage { first, page });
            }
            (End::Back, last) => {
                let first = last.map_or(0, |last| last.first + last.len() as i64);
                self.pages.push_back(NumberedPage { first, page });
            }
        }
    }
}
