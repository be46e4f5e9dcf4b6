//! The conventions of other lock libraries.
//!
//! `redisson.rs`, `registry.rs` (Spring Integration) and `channels.rs` know how these libraries name things.
//! `wakeups.rs` has the messages for their waiting clients, and `turns.rs` shares a lock between these clients and the
//! queue. `token_sharing.rs` joins Redisson's tokens with ours.

pub(crate) mod channels;
pub(crate) mod redisson;
pub(crate) mod registry;
pub(crate) mod token_sharing;
pub(super) mod turns;
pub(crate) mod wakeups;
