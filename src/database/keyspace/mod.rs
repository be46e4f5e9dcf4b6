//! [`State`]: the databases with their keys, values and deadlines, the libraries of functions, and what the nodes of a
//! cluster share.
//!
//! [`DbHandle::read`] handles expiry, hits and misses, the access time and the ticket. [`DbHandle::changed`] handles
//! the dirty count, WATCH, keyspace events, the journal position and blocked clients. The [`Recorder`] collects the
//! effects of a command. [`State::begin_snapshot_scan`] copies the data set while commands run. This module has no
//! commands, clients or clock: the caller passes `now`.

mod caller;
mod cluster_settings;
mod db;
mod db_handle;
mod defragmentation;
mod eviction;
mod field_expiry;
mod garbage;
mod growth;
mod key;
mod libraries;
mod locks;
mod receipts;
mod recorder;
mod scan_order;
mod scripts;
mod slab;
mod snapshot_progress;
mod snapshot_scan;
mod source;
mod state;
mod tickets;
mod typed;

pub(crate) use crate::base::histogram::{BOUNDS_MS, Histogram};
pub(crate) use crate::base::time::NewDeadline;
pub(crate) use crate::database::effect::{
    LibraryChange, ScriptChange, ScriptSource, SettingChange, Source, SourceProgress, StreamPosition,
};
pub(crate) use crate::lock::StringOrigin;
pub(crate) use crate::lock::format::HeldLock;
pub(crate) use crate::lock::leases::hold_end::HoldEnd;
pub(crate) use crate::lock::leases::lease_info::LeaseInfo;
pub(crate) use crate::lock::native::tokens::Token;
pub(crate) use caller::{Caller, ExpiredKeys};
pub(crate) use cluster_settings::ClusterSettings;
pub(crate) use db::Db;
pub(crate) use db_handle::DbHandle;
pub(crate) use defragmentation::DefragmentationScan;
pub(crate) use eviction::{EvictionRule, EvictionScan, EvictionStep};
pub(crate) use garbage::Garbage;
pub(crate) use garbage::{PendingGarbage, pending_garbage_bytes};
pub(crate) use locks::LockCursor;
pub(crate) use locks::{BrokenHold, DetachedSessions, HoldPart, Renewer};
pub(crate) use receipts::Receipts;
pub(crate) use recorder::{Change, ChangeKind, Event, KeyspaceStats, Recorder};
pub(crate) use scan_order::ScanOrder;
pub(crate) use scripts::StoredScript;
pub(crate) use snapshot_scan::CapturedItem;
pub(crate) use state::State;
pub(crate) use typed::{Typed, WrongType};
