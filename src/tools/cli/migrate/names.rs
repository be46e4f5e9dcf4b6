//! [`UsedNames`]: how the clients of the proxy have used the keys with each name, such as `order:*`.
//!
//! It forgets nothing, because a forgotten name could leave a held lock behind. For the same reason, the proxy stores
//! its table on holdfast, and reads it again after a restart. The names that do not fit into the table go into a Bloom
//! filter, which can only err by finding a use that has not happened, and which is not stored.

use super::prefixes::prefixes_of;
use crate::base::limits::STATS_NAME_BYTES_MAX;
use crate::lock::recognition::naming::{Name, name_of};
use crate::tools::cli::system::{Uptime, now};
use ahash::AHashMap;
use bitflags::bitflags;
use xxhash_rust::xxh3::xxh3_128;

const TABLE_MAX: usize = 10_000;
/// With 200,000 names in the filter, it mistakes five of a million others for one of them.
const FILTER_BYTES: usize = 16 << 20;

bitflags! {
    /// These bits are stored, so their values must not change.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub(super) struct Uses: u8 {
        /// Any request to this process has named such a key.
        const NAMED = 1;
        const WRITTEN = 1 << 1;
        /// It has got a TTL in a request of its own, as some locks do, and many other keys.
        const EXPIRED = 1 << 2;
        /// A script or a conditional SET has used it, as libraries use a lock.
        const TAKEN = 1 << 3;
        /// It is no key, but a [prefix](super::prefixes) from which a script builds keys.
        const PREFIX = 1 << 4;
        /// A request to an earlier process has named such a key.
        const NAMED_BEFORE_RESTART = 1 << 5;
        /// FCALL has used it.
        const OF_FUNCTION = 1 << 6;
        const LOCK_LIKE = Self::EXPIRED.bits() | Self::TAKEN.bits();
    }
}

struct Usage {
    uses: Uses,
    /// All used keys with this name begin so. That tells `app1:lock:7` from `app2:lock:7`, which have one name.
    common_start: Vec<u8>,
}

pub(super) struct UsedNames {
    table: AHashMap<Name, Usage>,
    /// Each byte has the uses of all its names. Empty until the table is full.
    filter: Vec<u8>,
    /// The names in the table that have changed since they were stored, oldest change first.
    unstored: Vec<Name>,
    /// Grows whenever a prefix is new, or covers more keys.
    pub(super) prefix_changes: u64,
    pub(super) since: Uptime,
}

impl Default for UsedNames {
    fn default() -> Self {
        Self { table: AHashMap::new(), filter: Vec::new(), unstored: Vec::new(), prefix_changes: 0, since: now() }
    }
}

impl UsedNames {
    /// Notes a use of `key`, which has this `name`. Returns whether that is news.
    pub(super) fn note(&mut self, name: &Name, key: &[u8], uses: Uses) -> bool {
        let has_room = self.table.len() < TABLE_MAX;
        let is_news = match self.table.get_mut(name) {
            Some(known) => {
                let common_len = known.common_start.iter().zip(key).take_while(|(one, other)| one == other).count();
                if known.uses.contains(uses) && common_len == known.common_start.len() {
                    return false;
                }
                known.uses |= uses;
                known.common_start.truncate(common_len);
                self.unstored.push(name.clone());
                true
            }
            None if has_room => {
                let common_start = key[..key.len().min(STATS_NAME_BYTES_MAX)].to_vec();
                self.table.insert(name.clone(), Usage { uses, common_start });
                self.unstored.push(name.clone());
                true
            }
            None => self.add_to_filter(name, uses),
        };
        self.prefix_changes += u64::from(is_news && uses.contains(Uses::PREFIX));
        is_news
    }

    /// Returns whether the filter has changed.
    fn add_to_filter(&mut self, name: &Name, uses: Uses) -> bool {
        let is_news = !self.uses(name).contains(uses);
        if self.filter.is_empty() {
            self.filter = vec![0; FILTER_BYTES];
        }
        cells(name).for_each(|at| self.filter[at] |= uses.bits());
        is_news
    }

    pub(super) fn uses(&self, name: &Name) -> Uses {
        match self.table.get(name) {
            Some(usage) => usage.uses,
            None if self.filter.is_empty() => Uses::empty(),
            None => Uses::from_bits_truncate(cells(name).fold(u8::MAX, |bits, at| bits & self.filter[at])),
        }
    }

    /// The names of the prefixes from which a script may build this key.
    pub(super) fn prefixes(&self, key: &[u8]) -> impl Iterator<Item = Name> {
        let candidates = prefixes_of(if self.prefix_changes > 0 { key } else { &[] });
        candidates.map(name_of).filter(|name| self.uses(name).contains(Uses::PREFIX))
    }

    /// Whether the clients have used the name or a prefix of `key`, and may have done so for a key that has this
    /// `start`.
    pub(super) fn may_need(&self, key: &[u8], start: &[u8]) -> bool {
        self.prefixes(key).chain([name_of(key)]).any(|name| match self.table.get(&name) {
            Some(Usage { common_start, .. }) => common_start.starts_with(start) || start.starts_with(common_start),
            None => !self.uses(&name).is_empty(),
        })
    }

    /// The first 10,000 names.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Name, Uses)> {
        self.table.iter().map(|(name, usage)| (name, usage.uses))
    }
}

/// The table as a hash on holdfast. Each name is a field, and its value is the bits of its uses and its common start.
impl UsedNames {
    /// The fields and values of the oldest changes. They remain until [`UsedNames::mark_stored`].
    pub(super) fn changes(&self) -> Vec<[Vec<u8>; 2]> {
        let field = |name: &Name| {
            let Usage { uses, common_start } = &self.table[name];
            [name.to_vec(), [&[uses.bits()], &common_start[..]].concat()]
        };
        self.unstored.iter().take(TABLE_MAX).map(field).collect()
    }

    pub(super) fn mark_stored(&mut self, changes: usize) {
        self.unstored.drain(..changes);
    }

    /// holdfast has lost the hash.
    pub(super) fn mark_all_unstored(&mut self) {
        self.unstored = self.table.keys().cloned().collect();
    }

    /// The table that an earlier process has stored.
    pub(super) fn restore<'a>(fields: impl IntoIterator<Item = &'a [&'a [u8]; 2]>) -> Self {
        let mut names = Self::default();
        for [name, value] in fields {
            let Some((bits, common_start)) = value.split_first() else { continue };
            let mut uses = Uses::from_bits_truncate(*bits);
            if uses.contains(Uses::NAMED) {
                uses = (uses - Uses::NAMED) | Uses::NAMED_BEFORE_RESTART;
            }
            names.note(&Name::from(*name), common_start, uses);
        }
        names.unstored.clear();
        names
    }
}

fn cells(name: &[u8]) -> impl Iterator<Item = usize> + use<> {
    let hash = xxh3_128(name);
    (0..4).map(move |part| (hash >> (32 * part)) as u32 as usize % FILTER_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_table_forgets_no_use() {
        let name = |number: usize| Name::from(format!("job:{number}").as_bytes());
        let uses = |number: usize| if number.is_multiple_of(2) { Uses::TAKEN } else { Uses::WRITTEN };
        let mut names = UsedNames::default();
        assert!((0..3 * TABLE_MAX).all(|number| names.note(&name(number), b"job:", uses(number))));
        assert!((0..3 * TABLE_MAX).all(|number| !names.note(&name(number), b"job:", uses(number))));

        assert_eq!(names.iter().count(), TABLE_MAX);
        assert!((0..3 * TABLE_MAX).all(|number| names.uses(&name(number)) == uses(number)));
        assert!((3 * TABLE_MAX..4 * TABLE_MAX).all(|number| names.uses(&name(number)).is_empty()));
    }

    #[test]
    fn restarted_proxy_knows_the_stored_uses() {
        let mut names = UsedNames::default();
        let taken = Uses::NAMED | Uses::TAKEN;
        for (key, uses) in [("app1:lock:7", taken), ("app1:lock:8", taken), ("queue:", Uses::PREFIX)] {
            names.note(&name_of(key.as_bytes()), key.as_bytes(), uses);
        }
        let changes = names.changes();
        names.mark_stored(changes.len());
        let fields = Vec::from_iter(changes.iter().map(|[name, value]| [&name[..], &value[..]]));
        let restored = UsedNames::restore(&fields);

        assert!(names.changes().is_empty() && restored.changes().is_empty());
        assert_eq!(restored.uses(&name_of(b"app1:lock:9")), Uses::NAMED_BEFORE_RESTART | Uses::TAKEN);
        assert!(restored.may_need(b"app1:lock:9", b"app1:lock:9") && restored.may_need(b"queue:mail:1", b"queue:m"));
        assert!(restored.may_need(b"app2:lock:9", b"app") && !restored.may_need(b"app2:lock:9", b"app2:"));
    }
}
