//! The *source*: the Redis server that this one follows after REPLICAOF, and how much of its data State contains.
//!
//! Each entry with changes of the source ends with an effect that names the new progress. So the data and the progress
//! agree after a restart, after a loss of entries, and on each node of a cluster.

use super::state::State;
use crate::database::effect::SourceProgress;

impl State {
    /// Whether this server follows a source. Then only the source changes keys, and only it decides that one expires.
    #[inline]
    pub(crate) fn has_source(&self) -> bool {
        self.source.is_some()
    }

    /// Whether a full sync from the source is due or running.
    pub(crate) fn is_loading_source(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.progress == SourceProgress::Loading)
    }
}
