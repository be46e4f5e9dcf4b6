//! The receiving end of a snapshot: the thread that writes the snapshot reads the scanned keys from it.

use super::lineage::Lineage;
use super::omitted_keys::OmittedKeys;
use crate::data_types::rdb::Format;
use crate::database::command::Packer;
use crate::database::exchange::{SettingNotes, image_format};
use crate::database::keyspace::{CapturedItem, State};
use crate::storage::journal::Entry;
use std::io;
use std::sync::mpsc::Receiver;

/// A message from the scan to the thread.
pub(crate) enum Batch {
    Keys(Vec<CapturedItem>),
    /// All keys were sent. Without this message the snapshot is incomplete.
    End,
}

impl Batch {
    pub(crate) fn keys(self) -> Vec<CapturedItem> {
        match self {
            Self::Keys(keys) => keys,
            Self::End => Vec::new(),
        }
    }
}

/// The keys of a snapshot in the order of the scan.
pub(crate) struct SnapshotStream {
    batches: Receiver<Batch>,
    packer: Packer,
    /// Wall time minus server time.
    pub(crate) wall_offset_ms: i64,
    /// The oldest format of an image that can contain the keys.
    pub(crate) format: Format,
    pub(crate) last_token: u64,
    /// The code of all function libraries.
    pub(crate) libraries: Vec<Box<[u8]>>,
    pub(crate) settings: SettingNotes,
    pub(crate) lineage: Option<Lineage>,
}

impl SnapshotStream {
    pub(super) fn new(batches: Receiver<Batch>, packer: Packer, state: &State, lineage: Option<Lineage>) -> Self {
        let libraries = state.libraries().values().cloned().collect();
        let (wall_offset_ms, last_token) = (state.wall_offset_ms(), state.last_token());
        Self {
            batches,
            packer,
            wall_offset_ms,
            format: image_format(state),
            last_token,
            libraries,
            settings: SettingNotes::of(&state.cluster_settings),
            lineage,
        }
    }

    /// Calls `take` for each key. Waits for the scan.
    ///
    /// # Errors
    /// Those of `take`, and one if the engine cancels the snapshot.
    pub(crate) fn keys(&self, take: impl FnMut(CapturedItem) -> io::Result<()>) -> io::Result<()> {
        receive(&self.batches, take)
    }

    /// Calls `take` for journal entries that rebuild State from an empty one, without the `omitted` keys.
    ///
    /// # Errors
    /// As [`SnapshotStream::keys`].
    pub(super) fn entries(
        self,
        omitted: Option<&OmittedKeys>,
        mut take: impl FnMut(&Entry) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut packer = self.packer;
        if omitted.is_none() {
            packer.announce();
        }
        receive(&self.batches, |key| {
            if omitted.is_some_and(|omitted| omitted.contains(&key)) {
                return Ok(());
            }
            let mut outcome = Ok(());
            packer.add_of_origin((key.db, &key.key, key.origin), &key.value, key.deadline, key.token, |entry| {
                if outcome.is_ok() {
                    outcome = take(&entry);
                }
            });
            outcome
        })?;
        packer.finish().try_for_each(|entry| take(&entry))
    }
}

fn receive(batches: &Receiver<Batch>, mut take: impl FnMut(CapturedItem) -> io::Result<()>) -> io::Result<()> {
    loop {
        match batches.recv() {
            Ok(Batch::Keys(keys)) => keys.into_iter().try_for_each(&mut take)?,
            Ok(Batch::End) => return Ok(()),
            Err(_) => return Err(io::Error::other("the snapshot was cancelled")),
        }
    }
}
