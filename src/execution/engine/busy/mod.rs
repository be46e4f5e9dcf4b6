//! Requests that arrive while a slow script holds the engine.
//!
//! `handler.rs` has the state that the I/O threads use instead of the engine, and `replies.rs` runs or refuses their
//! requests. What these requests change in the engine waits in `deferred.rs` for the next command of the script.

pub(super) mod deferred;
pub(super) mod handler;
mod replies;
