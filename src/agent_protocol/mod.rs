//! The protocol between `holdfast agent` and the leader, with which each request runs once through a crash. No sockets,
//! no clock and no engine: the simulator drives the same code as the process in `tools/agent/`.
//!
//! Each connection of a client has a secret id, and a *link*: a connection from the agent to the client port of a node.
//! Both sides count the requests. The agent keeps each request until it has the reply. A request that changes something
//! logs a *receipt* in its own entry: its reply, and all earlier replies that the agent has not confirmed. After a
//! fault, the agent opens another link. The leader sends the replies from the receipts. All later requests have changed
//! nothing, so the agent sends them again.
//!
//! In a planned failover the session of a link stays, and the next link continues it. So nothing is restored or missed.
//!
//! - `control.rs`: what the agent sends besides the requests of its client. `frame.rs`: what the server sends.
//! - `replies.rs`: the content of a receipt. `database/keyspace/receipts.rs` stores it; `execution/engine/agent/` is
//!   the server's side.
//! - `relay.rs`: the agent's side of one connection. `routing.rs`: which node gets the links.
//! - `newcomer.rs`: who gets in at `maxclients`.
//!
//! `docs/internals/agent.md` explains why this is safe.

mod buffer;
pub(crate) mod control;
pub(crate) mod frame;
pub(crate) mod newcomer;
pub(crate) mod relay;
pub(crate) mod replies;
pub(crate) mod routing;

pub(crate) use buffer::Buffer;
