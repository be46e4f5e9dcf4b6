//! [`SourceBatch`]: changes of the Redis server that this one follows. The engine stores them as one entry.

use crate::database::effect::Effect;
use crate::database::keyspace::{LibraryChange, SourceProgress};
use crate::storage::journal::Effects;

/// Changes of the source. They are effects, with deadlines in server time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SourceChanges {
    pub(crate) effects: Effects,
    /// The messages that clients of the source have published.
    pub(crate) messages: Vec<SourceMessage>,
    /// Whether the quota must treat the effects as growth.
    pub(crate) adds_data: bool,
    /// Whether the effects may name keys that were skipped, because this server lacks their type.
    pub(crate) skips_keys: bool,
}

/// A message of PUBLISH or SPUBLISH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourceMessage {
    pub(crate) is_sharded: bool,
    pub(crate) channel: Vec<u8>,
    pub(crate) text: Vec<u8>,
}

/// Changes of the source, and the progress after them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourceBatch {
    pub(crate) changes: SourceChanges,
    pub(crate) progress: SourceProgress,
}

impl SourceChanges {
    pub(super) fn append(&mut self, mut later: Self) {
        later.effects.borrowed().for_each(|(db, argv)| self.effects.push(db, &argv));
        self.messages.append(&mut later.messages);
        self.adds_data |= later.adds_data;
    }
}

impl SourceBatch {
    /// A batch without changes.
    pub(crate) fn of(progress: SourceProgress) -> Self {
        Self { changes: SourceChanges::default(), progress }
    }

    /// The first batch of a full sync. It deletes all keys and libraries.
    pub(crate) fn reset() -> Self {
        let mut batch = Self::of(SourceProgress::Loading);
        batch.changes.effects.push(0, &[b"FLUSHALL"]);
        Effect::Library(LibraryChange::Flush).push_to(0, &mut batch.changes.effects);
        batch
    }
}
