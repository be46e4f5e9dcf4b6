//! The keys that clients cache.

use crate::base::limits::TRACKING_BYTES_MAX;
use crate::base::shrink::Shrink;
use crate::protocol::request::ClientId;
use indexmap::IndexMap;
use rand::RngExt;
use smallvec::SmallVec;

/// Clients by ascending id. Most keys have few readers; with thousands of readers a binary search is still fast.
type Readers = SmallVec<ClientId, 2>;

#[derive(Debug, Default)]
pub(super) struct Table {
    keys: IndexMap<Box<[u8]>, Readers, ahash::RandomState>,
    /// **Invariant:** the sum of the lengths of all `Readers`. [`Table::clear`] checks it.
    items: usize,
    key_bytes: usize,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn items(&self) -> usize {
        self.items
    }

    pub(super) fn clear(&mut self) {
        debug_assert_eq!(self.items, self.keys.values().map(SmallVec::len).sum::<usize>(), "all readers are counted");
        *self = Self::default();
    }

    /// Adds a reader. When the list is full, it first removes readers for which `is_tracking` is false. So the list has
    /// at most twice as many entries as it had tracking readers at some time.
    pub(super) fn add(&mut self, key: &[u8], client: ClientId, is_tracking: impl Fn(ClientId) -> bool) {
        let readers = match self.keys.get_mut(key) {
            Some(readers) => readers,
            None => {
                self.key_bytes += key.len();
                self.keys.entry(key.into()).or_default()
            }
        };
        if readers.binary_search(&client).is_ok() {
            return;
        }
        if readers.len() == readers.capacity() {
            let before = readers.len();
            readers.retain(|reader| is_tracking(*reader));
            self.items -= before - readers.len();
        }
        let place = readers.partition_point(|reader| *reader < client);
        readers.insert(place, client);
        self.items += 1;
    }

    /// Removes a key and returns its readers.
    pub(super) fn remove(&mut self, key: &[u8]) -> Vec<ClientId> {
        self.keys.shrink_if_sparse();
        self.keys.swap_remove(key).map_or_else(Vec::new, |readers| {
            self.items -= readers.len();
            self.key_bytes -= key.len();
            readers.into_vec()
        })
    }

    pub(super) fn is_full(&self, most: usize) -> bool {
        self.keys.len() > most || self.key_bytes > TRACKING_BYTES_MAX
    }

    /// If the table is full, removes a random key.
    pub(super) fn evict(&mut self, most: usize, random: &mut impl RngExt) -> Option<(Box<[u8]>, Vec<ClientId>)> {
        if !self.is_full(most) {
            return None;
        }
        self.keys.shrink_if_sparse();
        let (key, readers) = self.keys.swap_remove_index(random.random_range(0..self.keys.len()))?;
        self.items -= readers.len();
        self.key_bytes -= key.len();
        Some((key, readers.into_vec()))
    }
}
