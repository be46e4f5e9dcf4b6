//! A running server: `net` has the connections and I/O threads, `cluster` talks to the other nodes, and `server` starts
//! and stops the process.

pub(crate) mod cluster;
pub(crate) mod net;
pub(crate) mod server;
