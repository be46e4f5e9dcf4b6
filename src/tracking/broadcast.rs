//! The prefixes of broadcast clients, and the changed keys under each prefix.

use crate::request::ClientId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// An invalidation message for one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broadcast {
    /// The client that has tracking on.
    pub client: ClientId,
    /// The changed keys, sorted. Clients with the same keys share the list.
    pub keys: Arc<[Arc<[u8]>]>,
}

/// All prefixes that have a client.
#[derive(Debug, Default)]
pub(super) struct Prefixes {
    by_prefix: BTreeMap<Box<[u8]>, Prefix>,
    /// The prefixes with changed keys. Some may have no client any more.
    stale: BTreeSet<Box<[u8]>>,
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

    /// Adds a changed key to all prefixes that it starts with. The time does not depend on the number of others: one
    /// client can have a million.
    pub(super) fn change(&mut self, key: &[u8], author: Option<ClientId>) {
        let mut end = Bound::Included(key);
        let mut shared_key = None;
        while let Some((name, prefix)) = self.by_prefix.range_mut::<[u8], _>((Bound::Unbounded, end)).next_back() {
            let common = name.iter().zip(key).take_while(|(one, other)| one == other).count();
            // No other prefix of the key that is longer than `common` sorts before `name`.
            end = Bound::Included(&key[..common]);
            if common == name.len() {
                if prefix.stale.is_empty() {
                    self.stale.insert(name.clone());
                }
                prefix.stale.insert(Arc::clone(shared_key.get_or_insert_with(|| key.into())), author);
                end = Bound::Excluded(&key[..common]);
            }
        }
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.stale.is_empty()
    }

    /// The messages about all changes since the last call, ordered by prefix, then by client id. A client for which
    /// `noloop` is true gets no keys that it changed last itself.
    pub(super) fn take(&mut self, noloop: impl Fn(ClientId) -> bool) -> Vec<Broadcast> {
        let mut broadcasts = Vec::new();
        for name in std::mem::take(&mut self.stale) {
            let Some(prefix) = self.by_prefix.get_mut(&name) else { continue };
            let stale = std::mem::take(&mut prefix.stale);
            let all: Arc<[Arc<[u8]>]> = stale.keys().cloned().collect();
            let authors: BTreeSet<_> = stale.values().flatten().collect();
            for &client in &prefix.clients {
                let keys = if authors.contains(&client) && noloop(client) {
                    let others = stale.iter().filter(|(_, author)| **author != Some(client));
                    others.map(|(key, _)| key.clone()).collect()
                } else {
                    Arc::clone(&all)
                };
                if !keys.is_empty() {
                    broadcasts.push(Broadcast { client, keys });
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
        let all = prefixes.take(|_| true);
        assert!(Arc::ptr_eq(&all[0].keys, &all[1].keys) && Arc::ptr_eq(&all[0].keys[0], &all[2].keys[0]));
    }
}
