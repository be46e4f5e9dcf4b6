//! A client library for holdfast. Begin with [`Locks`].
//!
#![doc = include_str!("../README.md")]

mod acquire;
mod claim;
mod cleanups;
mod client;
mod clock;
mod cluster;
mod election;
mod error;
mod events;
mod guard;
mod hold;
mod holders;
mod keepers;
mod nesting;
mod node;
mod nodes;
mod pipeline;
mod release;
mod scoped;
mod search;
mod subscriber;
mod urls;
mod waiter;
mod waiting;
mod waits;

pub use acquire::Acquire;
pub use client::Locks;
pub use election::{Leader, Observer};
pub use error::Error;
pub use events::{Event, EventKind, LossReason};
pub use guard::LockGuard;
pub use holders::Holder;

/// Locks a mutex of this crate. No code of the user runs under one, so poison carries no information.
fn enter<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
