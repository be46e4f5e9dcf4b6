//! The prefixes of broadcast clients, and the changed keys under each prefix.

use crate::base::limits::TRACKING_BYTES_MAX;
use crate::protocol::request::ClientId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// An estimate for one key under one prefix, without its name.
const STALE_KEY_BYTES: usize = 64;
/// The search for one key may visit this many prefixes that do not match. Each further one counts for
/// [`TRACKING_BYTES_MAX`], because thousands of prefixes can differ from a key in their last byte.
const FREE_MISSES: usize = 16;

/// An invalidation message for one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Broadcast {
    /// The client that has tracking on.
    pub(crate) client: ClientId,
    /// The changed keys, sorted; `None` if all keys count as changed. Clients with the same keys share the list.
    pub(crate) keys: Option<Arc<[Arc<[u8]>]>>,
}

/// All prefixes that have a client.
#[derive(Debug, Default)]
pub(super) struct Prefixes {
    by_prefix: BTreeMap<Box<[u8]>, Prefix>,
    /// The prefixes with changed keys. Some may have no client any more.
    stale: BTreeSet<Box<[u8]>>,
    /// See [`TRACKING_BYTES_MAX`].
    stale_bytes: usize,
}

#[derive(Debug, Default)]
struct Prefix {
    clients: BTreeSet<ClientId>,
    /// Changed keys, each with the client that changed it last.
    stale: BTreeMap<Arc<[u8]>, Option<ClientId>>,
}

impl Prefixes {
    pub(super) fn len(&self) -> usize {
        self.by_prefix.len()
    }

    pub(super) fn listen(&mut self, prefix: &[u8], client: ClientId) {
        self.by_prefix.entry(prefix.into()).or_default().clients.insert(client);
    }

    pub(super) fn leave(&mut self, prefix: &[u8], client: ClientId) {
        if let Some(found) = self.by_prefix.get_mut(prefix) {
            found.clients.remove(&client);
            if found.clients.is_empty() {
                self.by_prefix.remove(prefix);
            }
        }
    }

    /// Adds a changed key to all prefixes that it starts with. The search visits only a few other prefixes, although
    /// one client can have a million.
    pub(super) fn change(&mut self, key: &[u8], author: Option<ClientId>) {
        let mut end = Bound::Included(key);
        let (mut shared_key, mut misses) = (None, 0);
        while self.stale_bytes <= TRACKING_BYTES_MAX
            && let Some((name, prefix)) = self.by_prefix.range_mut::<[u8], _>((Bound::Unbounded, end)).next_back()
        {
            let common = name.iter().zip(key).take_while(|(one, other)| one == other).count();
            // No other prefix of the key that is longer than `common` sorts before `name`.
            end = Bound::Included(&key[..common]);
            if common == name.len() {
                if prefix.stale.is_empty() {
                    self.stale.insert(name.clone());
                }
                prefix.stale.insert(Arc::clone(shared_key.get_or_insert_with(|| key.into())), author);
                self.stale_bytes += STALE_KEY_BYTES + key.len();
                end = Bound::Excluded(&key[..common]);
            } else if misses < FREE_MISSES {
                misses += 1;
            } else {
                self.stale_bytes += STALE_KEY_BYTES + key.len();
            }
        }
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.stale.is_empty() || self.stale_bytes > TRACKING_BYTES_MAX
    }

    /// The messages about all changes since the last call, ordered by prefix, then by client id. A client for which
    /// `noloop` is true gets no keys that it changed last itself.
    pub(super) fn take(&mut self, noloop: impl Fn(ClientId) -> bool) -> Vec<Broadcast> {
        if std::mem::take(&mut self.stale_bytes) > TRACKING_BYTES_MAX {
            self.stale.clear();
            self.by_prefix.values_mut().for_each(|prefix| prefix.stale.clear());
            let clients: BTreeSet<_> = self.by_prefix.values().flat_map(|prefix| &prefix.clients).collect();
            return clients.into_iter().map(|&client| Broadcast { client, keys: None }).collect();
        }
        let (mut broadcasts, mut copied_bytes) = (Vec::new(), 0);
        for name in std::mem::take(&mut self.stale) {
            let Some(prefix) = self.by_prefix.get_mut(&name) else { continue };
            let stale = std::mem::take(&mut prefix.stale);
            let all: Arc<[Arc<[u8]>]> = stale.keys().cloned().collect();
            let authors: BTreeSet<_> = stale.values().flatten().collect();
            for &client in &prefix.clients {
                let keys = if authors.contains(&client) && noloop(client) {
                    copied_bytes += size_of_val(&*all);
                    if copied_bytes > TRACKING_BYTES_MAX {
                        broadcasts.push(Broadcast { client, keys: None });
                        continue;
                    }
                    let others = stale.iter().filter(|(_, author)| **author != Some(client));
                    others.map(|(key, _)| key.clone()).collect()
                } else {
                    Arc::clone(&all)
                };
                if !keys.is_empty() {
                    broadcasts.push(Broadcast { client, keys: Some(keys) });
                }
            }
        }
        broadcasts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_and_clients_share_one_copy_of_a_key() {
        let mut prefixes = Prefixes::default();
        (1..).zip(["k", "k", "ke"]).for_each(|(client, prefix)| prefixes.listen(prefix.as_bytes(), client));
        prefixes.change(b"key", None);
        let all: Vec<_> = prefixes.take(|_| true).into_iter().filter_map(|broadcast| broadcast.keys).collect();
        assert!(Arc::ptr_eq(&all[0], &all[1]) && Arc::ptr_eq(&all[0][0], &all[2][0]));
    }

    #[test]
    fn lists_for_many_authors_are_limited() {
        let mut prefixes = Prefixes::default();
        for client in 1..=1000 {
            prefixes.listen(b"", client);
            prefixes.change(client.to_string().as_bytes(), Some(client));
        }
        let broadcasts = prefixes.take(|_| true);
        assert_eq!(broadcasts.len(), 1000);
        assert!(broadcasts.iter().filter(|broadcast| broadcast.keys.is_some()).count() < 100);
    }

    #[test]
    fn search_among_many_similar_prefixes_is_limited() {
        let mut prefixes = Prefixes::default();
        (0..1000).for_each(|len| prefixes.listen(format!("{}0", "a".repeat(len)).as_bytes(), 1));
        (0..100_000).for_each(|_| prefixes.change(b"aaaaaaaa", None));
        assert!(!prefixes.has_changes());
        prefixes.change(&[b'a'; 2000], None);
        assert!(prefixes.has_changes());
        assert_eq!(prefixes.take(|_| false), [Broadcast { client: 1, keys: None }]);
    }

    #[test]
    fn too_many_changes_invalidate_all_keys_once() {
        let mut prefixes = Prefixes::default();
        [(1, "k"), (1, "l"), (2, "other")]
            .iter()
            .for_each(|(client, prefix)| prefixes.listen(prefix.as_bytes(), *client));
        (0..20_000).for_each(|nth| prefixes.change(format!("k{nth}").as_bytes(), None));
        prefixes.change(b"other", None);
        assert_eq!(prefixes.take(|_| false), [1, 2].map(|client| Broadcast { client, keys: None }));
        prefixes.change(b"k", None);
        assert_eq!(
            prefixes.take(|_| false),
            [Broadcast { client: 1, keys: Some([Arc::from(*b"k") as Arc<[u8]>].into()) }]
        );
    }
}
