//! The lock of LOCK and MLOCK: its requests, queues, deadlocks, tokens, session locks and revocations.

pub(crate) mod claim;
pub(crate) mod deadlock;
#[cfg(test)]
pub(crate) mod invariants;
pub(crate) mod nesting;
pub(crate) mod queue;
pub(crate) mod request;
pub(crate) mod revocation;
pub(crate) mod sessions;
pub(crate) mod tokens;
