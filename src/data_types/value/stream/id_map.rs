//! [`IdMap`]: an ordered map from ids, for data that are mostly added at the end and removed at the beginning.
//!
//! The items are stored in pages, and a clone shares them. So a command that changes a map while a snapshot has a clone
//! of it copies the list of the pages, and one page.

use super::StreamId;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// Tests use small pages, so that they have many.
const PAGE_LEN_MAX: usize = if cfg!(test) { 4 } else { 128 };

/// Sorted by id, and never empty.
type Page<V> = VecDeque<(StreamId, V)>;

/// A lookup is O(log n). A change in the middle moves up to half a page, and sometimes half of the list of pages.
#[derive(Clone)]
pub(crate) struct IdMap<V> {
    pages: VecDeque<Arc<Page<V>>>,
    len: usize,
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self { pages: VecDeque::new(), len: 0 }
    }
}

impl<V> IdMap<V> {
    /// The memory of one item.
    pub(super) const ITEM_BYTES: usize = size_of::<(StreamId, V)>();

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The page and the index in it of the first item that is not `before`. If there is none, the page does not exist.
    fn partition_point(&self, before: impl Fn(StreamId) -> bool) -> (usize, usize) {
        let page = self.pages.partition_point(|page| page.back().is_some_and(|(id, _)| before(*id)));
        (page, self.pages.get(page).map_or(0, |items| items.partition_point(|(id, _)| before(*id))))
    }

    fn find(&self, id: StreamId) -> Option<(usize, usize)> {
        let (page, at) = self.partition_point(|other| other < id);
        (self.pages.get(page)?[at].0 == id).then_some((page, at))
    }

    pub(crate) fn get(&self, id: StreamId) -> Option<&V> {
        self.find(id).map(|(page, at)| &self.pages[page][at].1)
    }

    pub(crate) fn first(&self) -> Option<(StreamId, &V)> {
        self.pages.front()?.front().map(as_item)
    }

    pub(crate) fn last(&self) -> Option<(StreamId, &V)> {
        self.pages.back()?.back().map(as_item)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (StreamId, &V)> + Clone {
        self.pages.iter().flat_map(|items| items.iter()).map(as_item)
    }

    /// The items with at least this id, in ascending order.
    pub(crate) fn iter_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, &V)> + Clone {
        let (page, at) = self.partition_point(|id| id < start);
        let pages = self.pages.range(page..).enumerate();
        pages.flat_map(move |(nth, items)| items.range(if nth == 0 { at } else { 0 }..)).map(as_item)
    }

    /// The items with at most this id, in descending order.
    pub(super) fn iter_back_from(&self, end: StreamId) -> impl Iterator<Item = (StreamId, &V)> + Clone {
        let (page, at) = self.partition_point(|id| id <= end);
        let partial = self.pages.get(page).into_iter().flat_map(move |items| items.range(..at).rev());
        partial.chain(self.pages.range(..page).rev().flat_map(|items| items.iter().rev())).map(as_item)
    }
}

fn as_item<V>((id, value): &(StreamId, V)) -> (StreamId, &V) {
    (*id, value)
}

impl<V: Clone> IdMap<V> {
    pub(super) fn get_mut(&mut self, id: StreamId) -> Option<&mut V> {
        self.find(id).map(|(page, at)| &mut Arc::make_mut(&mut self.pages[page])[at].1)
    }

    pub(super) fn last_mut(&mut self) -> Option<&mut V> {
        Arc::make_mut(self.pages.back_mut()?).back_mut().map(|(_, value)| value)
    }

    /// Visits all values. Afterwards no clone shares a page.
    pub(super) fn for_each_mut(&mut self, mut visit: impl FnMut(&mut V)) {
        self.pages.iter_mut().flat_map(Arc::make_mut).for_each(|(_, value)| visit(value));
    }

    /// Returns the value that the id had before.
    pub(super) fn insert(&mut self, id: StreamId, value: V) -> Option<V> {
        if self.last().is_none_or(|(last, _)| last < id) {
            self.push(id, value);
            return None;
        }
        let (page, at) = self.partition_point(|other| other < id);
        let items = Arc::make_mut(&mut self.pages[page]);
        if items[at].0 == id {
            return Some(std::mem::replace(&mut items[at].1, value));
        }
        if items.len() == PAGE_LEN_MAX {
            let upper_half = items.split_off(PAGE_LEN_MAX / 2);
            self.pages.insert(page + 1, Arc::new(upper_half));
            return self.insert(id, value);
        }
        items.insert(at, (id, value));
        self.len += 1;
        None
    }

    fn push(&mut self, id: StreamId, value: V) {
        match self.pages.back_mut().filter(|items| items.len() < PAGE_LEN_MAX) {
            Some(items) => Arc::make_mut(items).push_back((id, value)),
            None => self.pages.push_back(Arc::new(Page::from([(id, value)]))),
        }
        self.len += 1;
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<V> {
        let (page, at) = self.find(id)?;
        let items = Arc::make_mut(&mut self.pages[page]);
        let (_, value) = items.remove(at)?;
        if items.is_empty() {
            self.pages.remove(page);
            shrink(&mut self.pages);
        } else {
            shrink(items);
        }
        self.len -= 1;
        Some(value)
    }
}

/// Unlike [`crate::base::shrink`], this also shrinks small buffers: a map can have many pages with a single item each.
fn shrink<T>(items: &mut VecDeque<T>) {
    if items.capacity() > 8 * items.len().max(1) {
        items.shrink_to(2 * items.len());
    }
}

impl<V: PartialEq> PartialEq for IdMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: fmt::Debug> fmt::Debug for IdMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
