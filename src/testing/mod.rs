//! Code that only tests use: `fuzz` mutates input, `replay` checks that the journal rebuilds the data, `simulation`
//! runs a cluster with faults, and `transcript` runs requests on a bare engine.

mod fuzz;
mod replay;
mod simulation;
pub(crate) mod transcript;
