//! Connects the items of the databases to [`lock`](crate::lock), which has the rules. This module grants no lock.

mod clients;
mod contention;
mod events;
mod fencing;
mod final_leases;
#[cfg(test)]
mod invariants;
mod leases;
mod lifecycle;
mod origin;
mod scan;
mod session_holds;
mod shared_holds;
mod watchdog;

pub(super) use clients::Renewer;
pub(super) use contention::Contention;
pub(crate) use origin::{CACHED_EFFECT, SCRIPTED_EFFECT};
pub(crate) use scan::LockCursor;
pub(crate) use session_holds::DetachedSessions;
pub(crate) use shared_holds::{BrokenHold, HoldPart};
