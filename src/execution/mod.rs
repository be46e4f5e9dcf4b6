//! Runs the requests of clients: the engine, the state of connections, permissions, subscriptions and server commands.
//! Nothing here uses a socket, so a test can drive a whole server.
//!
//! - `status`: the nodes of a cluster as one of them sees them, as text and JSON. It measures nothing.
//! - `pubsub` and `tracking`: the subscriptions, and which client caches which key. Both only determine which clients
//!   must get a message, and send nothing.
//! - `acl`: users and their permissions. It has no connections, no clock and no files.
//! - `session`: the state of a connection.
//! - `planned_failover`: the steps of a planned failover, and of the stop of a node. It has no clock and no engine.
//! - `engine`: runs all commands, one at a time.
//! - `server_commands`: INFO, CLIENT, CONFIG, ACL and others. The engine does not depend on them, but notifies them as
//!   observers.

pub(crate) mod acl;
pub(crate) mod engine;
pub(crate) mod planned_failover;
pub(crate) mod pubsub;
pub(crate) mod server_commands;
pub(crate) mod session;
pub(crate) mod status;
pub(crate) mod tracking;
