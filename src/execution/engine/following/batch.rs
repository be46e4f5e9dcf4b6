//! Stores the batches of the link, as fast as the journal and the quota allow.

use super::LinkId;
use crate::base::secrets::hash_secrets;
use crate::config::Fsync;
use crate::database::command::{CommandResult, clip_word};
use crate::database::dataset::Dataset;
use crate::database::effect::Effect;
use crate::database::effect::apply::apply_effects;
use crate::database::exchange::{SourceBatch, SourceChanges, SourceMessage, Unsupported};
use crate::database::keyspace::{Caller, Source, SourceProgress};
use crate::execution::engine::Engine;
use crate::execution::engine::clients::messages::Departure;
use crate::execution::engine::quota::OUT_OF_MEMORY;
use crate::execution::engine::scripts::functions::Libraries;
use crate::execution::pubsub::Kind;
use crate::storage::journal::WriteClass;

/// The result of [`Engine::store_from_source`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stored {
    /// The batch is in State and in the journal. It may not be committed yet.
    Done,
    /// Nothing has changed. The link must pass the same batch again soon.
    Later,
    /// The link must end.
    Ended,
}

impl Engine {
    /// Applies and logs the next batch of a link. If one of its effects fails, the following stops.
    pub(crate) fn store_from_source(&mut self, link: &LinkId, batch: &SourceBatch) -> Stored {
        let Some(mut source) = self.source_of(link).cloned() else { return Stored::Ended };
        self.read_clock();
        self.local.following.status.last_batch = Some(self.dataset.now);
        if self.local.pause.runs(self.dataset.now) || self.local.persistence.throttles_cleanup() {
            return Stored::Later;
        }
        if let Err(error) = self.check_source_changes(&batch.changes) {
            self.local.following.report(&source, error.to_string());
            return Stored::Later;
        }
        self.local.following.status.error = None;
        self.local.following.status.last_stored = Some(self.dataset.now);
        let offset_before = source.position().map(|position| position.offset);
        source.progress = match self.apply_source_changes(&batch.changes) {
            Ok(()) => batch.progress.clone(),
            Err(why) => SourceProgress::Stopped { why },
        };
        let stored = report_progress(&source);
        self.set_source(Some(source));
        // While nothing expires, the link takes the share of the journal that the cleanup has otherwise.
        let bytes = self.dataset.recorder.entry.effects.as_bytes().len();
        self.storage().throttle_cleanup(bytes);
        self.finish_command();
        if self.local.config.appendfsync != Fsync::Always {
            // A client of the source may wait for the disk, with WAITAOF.
            self.journal.sync_soon();
        }
        self.note_uncommitted(offset_before);
        if stored == Stored::Ended {
            self.drop_link();
        }
        stored
    }

    /// Whether all members can apply the changes, and memory and disk have space for them.
    fn check_source_changes(&mut self, changes: &SourceChanges) -> CommandResult {
        self.levels().check_effects(&changes.effects)?;

        let bytes = changes.effects.as_bytes().len();
        if !changes.adds_data {
            self.check_journal(WriteClass::Release)?;
            return self.check_entry_size(bytes);
        }
        if self.out_of_memory(&[]) {
            return Err(OUT_OF_MEMORY);
        }
        self.check_journal(WriteClass::Growth)?;
        self.check_new_data(bytes)
    }

    /// Applies the changes, adds them to the next entry, and notifies clients.
    ///
    /// # Errors
    /// Describes the effect that failed. The entry then has the effects before it, because State has them.
    pub(super) fn apply_source_changes(&mut self, changes: &SourceChanges) -> Result<(), String> {
        let caller = Caller { replaces_databases: self.local.has_listeners(), ..Caller::SERVER };
        self.change_data(caller, |engine| engine.apply_source_effects(changes))?;
        for SourceMessage { is_sharded, channel, text } in &changes.messages {
            match is_sharded {
                true => self.local.clients.publish_without_patterns(Kind::Shard, Departure::AfterCommit, channel, text),
                false => self.local.clients.publish(channel, text),
            };
        }
        Ok(())
    }

    fn apply_source_effects(&mut self, changes: &SourceChanges) -> Result<(), String> {
        let Dataset { state, recorder, limits, now, newest_entry, .. } = &mut self.dataset;
        // The time of the entry, from which a follower counts the relative TTLs of Redis 6.
        let at = (*now).max(*newest_entry);
        let mut changes_libraries = false;
        // One at a time, because the effects before decide whether a key exists.
        let applied = changes.effects.borrowed().try_for_each(|(db, mut argv)| -> Result<(), String> {
            if changes.skips_keys && Unsupported::copies_skipped_key(state, db, &argv[..]) {
                argv[0] = b"DEL".as_slice();
                argv.remove(1);
                argv.truncate(2);
            }
            let effect = std::iter::once((db, argv.clone()));
            let discard = |garbage| self.local.env.discard(garbage);
            let applied = recorder.while_applying(|it| apply_effects(state, it, effect, at, limits, discard));
            applied.map_err(|why| match argv.get(1).copied() {
                Some(key) => format!("{why} (key '{}')", clip_word(&hash_secrets(key)).escape_ascii()),
                None => why,
            })?;
            changes_libraries |= matches!(Effect::parse(db, &argv), Ok(Effect::Library(_)));
            recorder.log(db, &argv);
            Ok(())
        });
        if changes_libraries {
            Libraries::of(self).reload();
        }
        applied
    }

    /// Remembers that the committed offset stays `offset_before` until the newest entry is committed and on disk.
    fn note_uncommitted(&mut self, offset_before: Option<u64>) {
        let committed = self.committed_on_disk();
        let entries = &mut self.local.following.uncommitted;
        entries.push_back((self.journal.last(), offset_before));
        entries.drain(..entries.partition_point(|(entry, _)| *entry <= committed));
    }
}

/// Logs it if the following has stopped. Returns whether the link continues.
fn report_progress(source: &Source) -> Stored {
    let SourceProgress::Stopped { why } = &source.progress else { return Stored::Done };
    tracing::error!(
        "This server has stopped following the source {source}, and its data are incomplete: {why}. Remove the cause \
         and send REPLICAOF {source} again"
    );
    Stored::Ended
}
