//! The inputs of a change besides its arguments: who makes it, and the settings that apply to it.

use crate::base::event::EventClasses;
use crate::base::limits::SPARSE_HYPERLOGLOG_BYTES_MAX;
use crate::data_types::value::stream::BlockLimits;
use crate::lock::leases::watchdog::Rules;
use crate::protocol::request::ClientId;

/// Who reads or changes keys, and under which rules. It is valid for one piece of work and cannot change meanwhile, so
/// no command inherits anything from the one before.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    /// 0 for the server itself.
    pub(crate) client: ClientId,
    /// Whether a script has called the command.
    pub(crate) is_scripted: bool,
    /// Whether a transaction after WATCH runs. Its plain writes have a condition, so they may take a lock.
    pub(crate) is_watched: bool,
    /// Whether an entry is applied. Then nothing expires, and nothing is logged.
    pub(crate) is_applying: bool,
    /// Whether the work may flush or exchange whole databases.
    pub(crate) replaces_databases: bool,
    /// Whether reads do not update the access time (CLIENT NO-TOUCH).
    pub(crate) no_touch: bool,
    /// Must be [`ExpiredKeys::Delete`] for writes.
    pub(crate) expired_keys: ExpiredKeys,
    /// How long a slow script or transaction had run before its present command. Server time is frozen meanwhile.
    pub(crate) elapsed_ms: i64,
    /// The limit for [`NextEntry::unlogged_bytes`](super::recorder::NextEntry::unlogged_bytes).
    pub(crate) unlogged_bytes_max: usize,
}

impl Caller {
    /// The server, when it acts on its own: for example, when it deletes expired keys.
    pub(crate) const SERVER: Self = Self {
        client: 0,
        is_scripted: false,
        is_watched: false,
        is_applying: false,
        replaces_databases: false,
        no_touch: false,
        expired_keys: ExpiredKeys::Delete,
        elapsed_ms: 0,
        unlogged_bytes_max: usize::MAX,
    };

    /// An entry of the journal, a file, or a change from the source.
    pub(super) const ENTRY: Self = Self { is_applying: true, ..Self::SERVER };

    /// A client, outside of scripts and transactions.
    pub(crate) fn client(id: ClientId) -> Self {
        Self { client: id, ..Self::SERVER }
    }
}

/// What a command does with the expired keys that it finds. They always count as missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiredKeys {
    /// It deletes them.
    Delete,
    /// It deletes them while its entry is small, so that the entry fits into the reserve of a full disk.
    DeleteFew,
    /// It keeps them: during CLIENT PAUSE, and while the disk is full.
    Keep,
}

/// The settings that data commands need. They are copied here, because a data command cannot reach the engine.
pub(crate) struct RecorderSettings {
    /// The event classes that `notify-keyspace-events` enables.
    pub(crate) events: EventClasses,
    /// Whether State has a source. Commands then keep all expired keys.
    pub(crate) has_source: bool,
    /// The setting `lock-shared-tokens`.
    pub(crate) shares_tokens: bool,
    /// The setting `lock-end-forgotten`.
    pub(crate) ends_forgotten_holds: bool,
    /// The setting `lock-max-hold`.
    pub(crate) max_holds: Rules,
    /// The setting `hll-sparse-max-bytes`. It has its default value while an entry is applied.
    pub(crate) sparse_hyperloglog_bytes_max: usize,
    /// The settings `stream-node-max-*`. Entries are applied with their defaults.
    pub(crate) stream_blocks: BlockLimits,
}

impl Default for RecorderSettings {
    fn default() -> Self {
        Self {
            events: EventClasses::empty(),
            has_source: false,
            shares_tokens: false,
            ends_forgotten_holds: false,
            max_holds: Rules::default(),
            sparse_hyperloglog_bytes_max: SPARSE_HYPERLOGLOG_BYTES_MAX,
            stream_blocks: BlockLimits::default(),
        }
    }
}
