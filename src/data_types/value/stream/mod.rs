//! The stream type: entries in the order of their ids, and consumer groups. It has no clock, blocking or replies.
//!
//! Entries are packed into blocks (`block.rs`). Blocks and pending entries are stored in pages (`id_map.rs`). A clone
//! shares both, so a change during a snapshot copies one pointer for each page, the consumers, and what it changes.

mod block;
mod entries;
mod group;
mod id;
mod id_map;

pub(crate) use block::{Block, Entry};
pub(crate) use entries::{BlockLimits, Counters, Entries, Threshold};
pub(crate) use group::{Consumer, ConsumerGroup, Delivery, Pending};
pub(crate) use id::StreamId;

use super::byte_string::CowBox;
use std::collections::BTreeMap;

/// A sequence of entries with ascending ids, and the groups that read it. Unlike other collections, it can be the value
/// of a key while it is empty.
#[derive(Clone, Debug)]
pub(crate) struct Stream(CowBox<Parts>);

#[derive(Clone, Debug, Default, PartialEq)]
struct Parts {
    entries: Entries,
    groups: BTreeMap<Box<[u8]>, ConsumerGroup>,
}

impl Stream {
    pub(crate) fn new() -> Self {
        Self(CowBox::new(Parts::default()))
    }

    pub(crate) fn entries(&self) -> &Entries {
        &self.0.entries
    }

    pub(crate) fn entries_mut(&mut self) -> &mut Entries {
        &mut self.0.entries
    }

    /// The groups in the order of their names.
    pub(crate) fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &ConsumerGroup)> {
        self.0.groups.iter().map(|(name, group)| (&**name, group))
    }

    pub(crate) fn groups_mut(&mut self) -> impl Iterator<Item = &mut ConsumerGroup> {
        self.0.groups.values_mut()
    }

    pub(crate) fn group(&self, name: &[u8]) -> Option<&ConsumerGroup> {
        self.0.groups.get(name)
    }

    /// A group to change, and the entries that it reads.
    pub(crate) fn group_mut(&mut self, name: &[u8]) -> Option<(&mut ConsumerGroup, &Entries)> {
        let Parts { entries, groups } = &mut *self.0;
        Some((groups.get_mut(name)?, entries))
    }

    /// Returns false if a group has this name already.
    #[must_use]
    pub(crate) fn add_group(&mut self, name: &[u8], group: ConsumerGroup) -> bool {
        self.group(name).is_none() && self.0.groups.insert(name.into(), group).is_none()
    }

    /// Returns false if no group has this name.
    pub(crate) fn remove_group(&mut self, name: &[u8]) -> bool {
        self.0.groups.remove(name).is_some()
    }

    pub(super) fn memory_usage(&self) -> usize {
        let group_bytes: usize = self.groups().map(|(name, group)| name.len() + group.memory_usage()).sum();
        size_of::<Parts>() + self.entries().memory_usage() + group_bytes
    }

    /// Copies all that a clone shares.
    pub(super) fn unshare(&mut self) {
        self.entries_mut().unshare();
        self.groups_mut().for_each(ConsumerGroup::unshare);
    }
}

impl PartialEq for Stream {
    fn eq(&self, other: &Self) -> bool {
        *self.0 == *other.0
    }
}

#[cfg(test)]
mod tests;
