//! Following a Redis server, the *source*, after REPLICAOF.
//!
//! State names the source and the progress (`database/keyspace/source.rs`). On the leader, one thread of the server has
//! the connection: the *link*. It converts what the source sends to batches of effects, and passes them to
//! [`Engine::store_from_source`]. The leader applies a batch exactly as a restart or a follower does, and logs it as
//! one entry together with the new progress. So nothing expires, and each transaction of the source stays whole.
//!
//! A link continues from the progress in State. So it ends whenever State may have changed without it, and the engine
//! asks its environment for a new one.
//!
//! `takeover.rs` begins and ends the following, and `batch.rs` stores the batches.

mod batch;
mod takeover;
#[cfg(test)]
mod tests;

pub(crate) use batch::Stored;

use super::Engine;
use crate::base::time::Millis;
use crate::database::effect::Effect;
use crate::database::keyspace::{Source, SourceProgress};
use crate::storage::journal::{Position, Progress};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// What this process knows about the following, in addition to State.
#[derive(Default)]
pub(crate) struct Following {
    /// Keeps the [`LinkId`] of the present link valid.
    link: Option<Arc<()>>,
    status: LinkStatus,
    /// The entries of batches that may not be committed or on disk yet, oldest first, each with the offset before it.
    uncommitted: VecDeque<(Position, Option<u64>)>,
}

/// The state of the link, for INFO.
#[derive(Debug, Clone, Default)]
pub(crate) struct LinkStatus {
    /// When the link last passed a batch; `None` while it has no connection.
    pub(crate) last_batch: Option<Millis>,
    /// When the engine last stored a batch of this link.
    pub(crate) last_stored: Option<Millis>,
    /// Why the last connection has failed, or why a batch waits.
    pub(crate) error: Option<String>,
}

/// Identifies a link.
#[derive(Debug, Clone)]
pub(crate) struct LinkId(Weak<()>);

impl LinkId {
    /// Whether the engine takes no more batches from this link. Needs no lock.
    pub(crate) fn has_ended(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl Following {
    pub(crate) fn status(&self) -> &LinkStatus {
        &self.status
    }

    /// Notes why the link makes no progress, and logs that unless it is the last reason again.
    fn report(&mut self, source: &Source, error: String) {
        if self.status.error.as_ref() != Some(&error) {
            tracing::warn!(limited = true, "Cannot follow the source {source} for now: {error}");
        }
        self.status.error = Some(error);
    }
}

/// The interface of the link.
impl Engine {
    /// Begins a link, if one is needed. The caller must call [`Engine::end_link`] when it stops using it.
    pub(crate) fn begin_link(&mut self) -> Option<LinkId> {
        self.needs_link().then(|| LinkId(Arc::downgrade(self.local.following.link.insert(Arc::new(())))))
    }

    /// Ends a link. If one is still needed, the next tick asks for it.
    pub(crate) fn end_link(&mut self, link: &LinkId) {
        if !link.has_ended() {
            self.drop_link();
        }
    }

    /// The source that the link must follow; `None` if the link must end.
    pub(crate) fn source_of(&self, link: &LinkId) -> Option<&Source> {
        self.dataset.state.source.as_ref().filter(|_| !link.has_ended() && self.leads())
    }

    /// Notes that the link has no connection, and the reason.
    pub(crate) fn link_failed(&mut self, link: &LinkId, error: String) {
        if let Some(source) = self.source_of(link).cloned() {
            self.local.following.status.last_batch = None;
            self.local.following.report(&source, error);
        }
    }

    /// The offset in the stream of the source up to which all changes are committed, and on disk if there is a log;
    /// `None` while these data are incomplete.
    pub(crate) fn committed_source_offset(&self) -> Option<u64> {
        let stored = self.dataset.state.source.as_ref()?.position()?.offset;
        let (entries, committed) = (&self.local.following.uncommitted, self.committed_on_disk());
        let first = entries.partition_point(|(entry, _)| *entry <= committed);
        entries.get(first).map_or(Some(stored), |(_, before)| *before)
    }

    /// Whether a restart would find the data up to that offset.
    pub(crate) fn keeps_source_on_disk(&self) -> bool {
        self.local.config.appendonly && !self.local.persistence.is_journal_incomplete()
    }

    /// Unless `appendfsync` is `always`, an entry is committed before it is on disk.
    fn committed_on_disk(&self) -> Position {
        match self.journal.progress() {
            Progress::Good { committed, durable } => committed.min(durable),
            Progress::Lost { after } => after,
        }
    }
}

/// Events in the engine.
impl Engine {
    /// State contains only committed entries, and the link may not know them.
    pub(super) fn restart_following(&mut self) {
        self.local.following.uncommitted.clear();
        self.source_changed();
    }

    /// Asks the environment for a link, if one is needed.
    pub(super) fn request_link(&self) {
        if self.needs_link() {
            self.local.env.request_source_link();
        }
    }

    fn source_changed(&mut self) {
        self.drop_link();
        self.local.update_write_restrictions(&mut self.dataset);
        self.request_link();
    }

    fn drop_link(&mut self) {
        (self.local.following.link, self.local.following.status) = (None, LinkStatus::default());
    }

    fn needs_link(&self) -> bool {
        let continues = |source: &Source| !matches!(source.progress, SourceProgress::Stopped { .. });
        self.dataset.state.source.as_ref().is_some_and(continues) && self.local.following.link.is_none() && self.leads()
    }

    /// Changes the source in State, as part of the next entry.
    fn set_source(&mut self, source: Option<Source>) {
        let recorder = &mut self.dataset.recorder;
        recorder.log_effect(0, &Effect::Source(source.clone().map(Box::new)));
        if source.as_ref().and_then(Source::position).is_none() {
            // The offsets of a later full sync may belong to another stream.
            self.local.following.uncommitted.clear();
        }
        self.dataset.state.source = source;
    }
}
