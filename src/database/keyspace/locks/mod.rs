//! Connects the items of the databases to [`lock`](crate::lock), which has the rules. This module grants no lock.

mod clients;
mod events;
mod fencing;
mod final_leases;
mod forgotten;
#[cfg(test)]
mod invariants;
mod leases;
mod lifecycle;
mod marks;
mod origin;
mod scan;
mod session_holds;
mod shared_holds;
mod verdicts;
mod watchdog;

pub(crate) use clients::Renewer;
pub(crate) use forgotten::{BREAK_EFFECT, Break};
pub(super) use forgotten::{Provenance, Recount};
pub(super) use lifecycle::NewKey;
pub(super) use marks::UnusualHolds;
pub(crate) use origin::{CACHED_EFFECT, SCRIPTED_EFFECT};
pub(crate) use scan::LockCursor;
pub(crate) use session_holds::DetachedSessions;
pub(crate) use shared_holds::{BrokenHold, HoldPart};
