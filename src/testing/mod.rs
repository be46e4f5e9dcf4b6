//! Code that only tests use: `bystander` checks that clients do not influence each other, `fuzz` mutates input,
//! `replay` checks that the journal rebuilds the data, `simulation` runs a cluster with faults, `size` scales random
//! tests, and `transcript` runs requests on a bare engine.

mod bystander;
mod fuzz;
mod replay;
mod simulation;
pub(crate) mod single;
pub(crate) mod size;
pub(crate) mod transcript;
