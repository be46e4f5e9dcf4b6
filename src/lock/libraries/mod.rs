//! How the clients of other lock libraries wait. [`format`](super::format) has what they store.
//!
//! `channels.rs` and `key_names.rs` know how these libraries name things, and `fair_queue.rs` reads a queue that one of
//! them stores. `wakeups.rs` and `announcements.rs` have the messages for waiters, and `sleepers.rs` knows who may need
//! one. `turns.rs` leaves a free lock to these clients for a moment, and `contention/` chooses one of them if the lock
//! is hot. `token_sharing.rs` joins Redisson's tokens with ours, and `dead_waiters.rs` keeps its fair lock moving.

pub(crate) mod announcements;
pub(crate) mod channels;
pub(crate) mod contention;
pub(crate) mod dead_waiters;
pub(crate) mod fair_queue;
pub(crate) mod key_names;
pub(crate) mod sleepers;
pub(crate) mod token_sharing;
pub(crate) mod turns;
pub(crate) mod wakeups;
