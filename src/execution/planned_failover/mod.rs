//! Planned failovers: the *transfer* of the leadership to another node, and the *stop* of a node.
//!
//! This module decides what happens when. It has no socket, reads no clock and does not know the engine. Its two state
//! machines get the time and a *host*, whose calls return at once. Whatever takes time, they return to the caller as a
//! step. `node/cluster/planned_failover/` carries the steps out with sockets and timers, and the simulator with events.
//! Both use `execution/engine/leadership/planned_failover/` for sessions and requests.
//!
//! | File | Decides |
//! |---|---|
//! | `transfer.rs` | choose a successor, announce, hold requests, hand over the clients, resign, end |
//! | `candidate.rs` | which node is the best successor |
//! | `placement.rs` | when the leader begins a transfer by itself |
//! | `stop.rs` | transfer, let the connections move, drain them, close the rest |
//! | `drain.rs` | when the leader closes each connection of a node that stops |
//! | `libraries.rs` | which clients need a special treatment |
//! | `timeline.rs` | how long each step may take |
//! | `timeouts.rs` | which limits follow from the election timeout |
//!
//! # Promises
//!
//! `testing/simulation/planned.rs` checks them on clusters that have had faults.
//!
//! - A transfer closes no connection, and each request runs once.
//! - A transfer that fails leaves the old leader with its clients, and no request waits afterwards.
//! - A stop closes only the connections of its node. Each request that has run gets its reply first.
//! - A stop releases no session lock, and ends within [`timeline::STOP_MS_MAX`].

pub(crate) mod candidate;
pub(crate) mod drain;
pub(crate) mod libraries;
pub(crate) mod placement;
pub(crate) mod stop;
pub(crate) mod timeline;
pub(crate) mod timeouts;
pub(crate) mod transfer;
