//! Connects the items of the databases to [`lock`](crate::lock), which has the rules. Nothing here decides who gets a
//! lock.

mod fencing;
mod lifecycle;
mod scan;
mod session_holds;

pub use scan::{HeldLock, LockCursor};
pub(crate) use session_holds::DetachedSessions;
