//! [`Listing`]: decides whether the pause can do without a scan, which would also visit each key that stays.
//!
//! The proxy scans before the pause, and MONITOR then shows each key that is written, so the [`Leases`] know all keys
//! that move. That list lacks a key only in these cases, after which the pause scans again:
//!
//! - A client has begun to use the name of a key that was to stay.
//! - MONITOR has shown a request whose keys the proxy cannot tell, such as SWAPDB or a line that is too long.
//!
//! [`Leases`]: super::leases::Leases

use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::recognition::remote::locks_of_helper;
use ahash::AHashSet;
use xxhash_rust::xxh3::xxh3_64;

/// So many hashes take about 75 MB. With more, any new name outdates the list.
const NAMES_MAX: usize = 4_000_000;

#[derive(Default)]
pub(super) struct Listing {
    /// A hash of each name whose use would make a key move that is not in the list.
    staying_names: AHashSet<u64>,
    pub(super) is_outdated: bool,
}

impl Listing {
    /// This key exists, and stays unless a client uses its name, or that of its lock.
    pub(super) fn note_staying(&mut self, key: &[u8]) {
        if self.staying_names.len() < NAMES_MAX {
            let keys = locks_of_helper(key).into_iter().chain([key]);
            self.staying_names.extend(keys.map(|key| xxh3_64(&name_of(key))));
        }
    }

    /// A client has used this name in a new way.
    pub(super) fn note_use(&mut self, name: &Name) {
        self.is_outdated |= self.staying_names.len() >= NAMES_MAX || self.staying_names.contains(&xxh3_64(name));
    }
}
