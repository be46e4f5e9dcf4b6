//! The way of a request through the engine.
//!
//! 1. `turn.rs` groups the requests of one connection that run while the engine is locked once.
//! 2. `admission.rs` checks whether the request may run, with `pause.rs`, `permissions.rs` and `slots.rs`.
//! 3. `call.rs` runs the command.
//! 4. `finish.rs` appends one entry to the journal, and puts messages into outboxes.

pub(super) mod admission;
pub(super) mod call;
pub(super) mod finish;
pub(super) mod pause;
pub(super) mod permissions;
pub(super) mod slots;
pub(super) mod turn;
