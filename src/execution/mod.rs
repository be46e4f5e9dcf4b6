//! Runs the requests of clients: the engine, the state of connections, permissions, subscriptions and server commands.
//! Nothing here uses a socket, so a test can drive a whole server.

pub mod acl;
pub mod engine;
pub(crate) mod planned_failover;
pub mod pubsub;
pub mod server_commands;
pub mod session;
pub(crate) mod status;
pub mod tracking;
