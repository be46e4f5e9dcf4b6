//! The protocol between `holdfast agent` and the leader, with which each request runs once through a crash. No sockets,
//! no clock and no engine: the simulator drives the same code as the process in `tools/agent/`.
//!
//! Each connection of a client has a random id of 128 bits, and a *link*: a channel or socket from the agent to the
//! client port of a node. Both sides count the requests, and the agent keeps each one until it has the reply.
//!
//! A request that logs an effect or publishes to a subscriber adds a *receipt* to its own journal entry; a blocked
//! command adds it to the entry that serves it. The receipt has its reply, and all earlier replies that the agent has
//! not confirmed and that no earlier receipt has, also those of reads. After a fault, the agent opens another link, and
//! the leader answers all requests up to the last committed write from the receipts. The later requests have changed
//! nothing, so the agent can safely send them again.
//!
//! ```text
//! client      agent               old leader              new leader
//!   │─ INCR n ─>│── request 7 ───────>│                       │
//!   │           │                     │── entry: INCR n, ────>│
//!   │           │                     X   receipt 7 = ":1"    │ is elected
//!   │           │── new link: answered 6, sent 7 ────────────>│
//!   │<── :1 ────│<─ reply 7, from the receipt ────────────────│
//! ```
//!
//! In a planned failover the session of a link stays, and the next link continues it. So nothing is restored or missed.
//!
//! - `control.rs`: what the agent sends besides the requests of its client. `frame.rs`: what the server sends.
//! - `replies.rs`: the content of a receipt. `database/keyspace/receipts.rs` stores it; `execution/engine/agent/` is
//!   the server's side.
//! - `relay.rs`: the agent's side of one connection. `routing.rs`: which node gets the links.
//! - `newcomer.rs`: who gets in at `maxclients`.
//!
//! The simulator runs neither the shared connection nor the probes of the agent. `redis-tests/agent` covers those.

mod buffer;
pub(crate) mod control;
pub(crate) mod frame;
pub(crate) mod newcomer;
pub(crate) mod relay;
pub(crate) mod replies;
pub(crate) mod routing;

pub(crate) use buffer::Buffer;
