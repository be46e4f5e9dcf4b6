//! [`State`]: the databases with their keys, values and deadlines, the libraries of functions, and what the nodes of a
//! cluster share.
//!
//! [`DbHandle::read`] handles expiry, hits and misses, the access time and the ticket. [`DbHandle::changed`] handles
//! the dirty count, WATCH, keyspace events, the journal position and blocked clients. The [`Recorder`] collects the
//! effects of a command. [`State::begin_snapshot_scan`] copies the data set while commands run. This module has no
//! commands, clients or clock: the caller passes `now`.

mod cluster_settings;
mod db;
mod db_handle;
mod fencing;
mod freed_locks;
mod key;
mod lease_info;
mod libraries;
mod lock_activity;
mod lock_scan;
mod mixed_tokens;
mod recorder;
mod registry_locks;
mod scripts;
mod slab;
mod snapshot_progress;
mod snapshot_scan;
mod state;
mod table;
mod token_sharing;
mod tokens;
mod typed;

pub use cluster_settings::{ClusterSettings, SettingChange, Texts};
pub use db::{Db, Garbage};
pub use db_handle::{DbHandle, NewDeadline};
pub use lease_info::LeaseInfo;
pub use libraries::{Libraries, LibraryChange};
pub use lock_activity::{BOUNDS_MS, Histogram, HoldEnd, LockActivity, LockEvent};
pub use lock_scan::{HeldLock, LockCursor};
pub use recorder::{Change, ChangeKind, Event, ExpiredKeys, KeyspaceStats, Recorder, RecorderMode};
pub use scripts::{ScriptChange, ScriptSource, Scripts, StoredScript};
pub use snapshot_scan::SnapshotItem;
pub use state::State;
pub use tokens::Token;
pub use typed::{Typed, WrongType};
