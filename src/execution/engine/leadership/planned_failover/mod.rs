//! The engine's part in a [planned failover](crate::execution::planned_failover).
//!
//! - `transfer.rs`: the old leader holds requests, and describes its clients in a handover (`handover.rs`). `idle.rs`
//!   sends the idle ones ahead.
//! - `import.rs`: the new leader takes them over.
//! - `drain.rs` ends the connections of a node that stops.

mod drain;
mod handover;
mod idle;
mod import;
mod transfer;

pub(in crate::execution::engine) use drain::NODE_STOPS;
pub(crate) use handover::Handover;
pub(in crate::execution::engine) use handover::Handovers;
pub(crate) use idle::{CopiedSession, IdleCopy};
