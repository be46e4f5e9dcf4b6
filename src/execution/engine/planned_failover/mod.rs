//! The engine's part in a [planned failover](crate::execution::planned_failover). `transfer.rs` holds requests, and
//! exports and imports the clients. `idle.rs` sends idle ones ahead. `drain.rs` ends the connections of a node that
//! stops.

mod drain;
mod idle;
mod transfer;

pub(super) use drain::NODE_STOPS;
pub(crate) use idle::{CopiedSession, IdleCopy};
pub(crate) use transfer::Handover;
pub(super) use transfer::Handovers;
