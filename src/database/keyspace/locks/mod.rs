//! Connects the items of the databases to [`lock`](crate::lock), which has the rules. This module grants no lock.
//!
//! A database, State and the recorder each keep what they know about locks in one struct, whose fields only this folder
//! can reach: `tables.rs`, `state.rs` and `recording.rs`.

mod clients;
mod events;
mod extras;
mod fencing;
mod final_leases;
mod forgotten;
#[cfg(test)]
mod invariants;
mod learning;
mod leases;
mod lifecycle;
mod max_hold;
mod origin;
mod recording;
mod scan;
mod session_holds;
mod shared_holds;
mod state;
mod tables;
mod verdicts;
mod watchdog;

pub(crate) use clients::Renewer;
pub(super) use recording::{LockOutput, LockRecorder};
pub(crate) use scan::LockCursor;
pub(crate) use session_holds::DetachedSessions;
pub(crate) use shared_holds::{BrokenHold, HoldPart};
pub(super) use state::LockState;
pub(super) use tables::LockTables;
