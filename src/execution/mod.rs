//! Runs the requests of clients: the engine, the state of connections, permissions, subscriptions and server commands.
//! Nothing here uses a socket, so a test can drive a whole server.

pub(crate) mod acl;
pub(crate) mod engine;
pub(crate) mod planned_failover;
pub(crate) mod pubsub;
pub(crate) mod server_commands;
pub(crate) mod session;
pub(crate) mod status;
pub(crate) mod tracking;
