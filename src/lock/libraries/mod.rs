//! The conventions of other lock libraries.
//!
//! `redisson.rs`, `registry.rs` (Spring Integration), `symfony.rs`, `channels.rs` and `key_names.rs` know how these
//! libraries name and store things.
//! `wakeups.rs` has the messages for their waiting clients, and `turns.rs` shares a lock between these clients and the
//! queue. `token_sharing.rs` joins Redisson's tokens with ours.

pub(crate) mod channels;
pub(super) mod key_names;
pub(crate) mod redisson;
pub(crate) mod registry;
pub(crate) mod symfony;
pub(crate) mod token_sharing;
pub(super) mod turns;
pub(crate) mod wakeups;
