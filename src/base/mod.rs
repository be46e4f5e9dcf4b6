//! Small building blocks that know nothing about keys or clients: limits, numbers, patterns, time, timers, a hash
//! index, and the calls that differ between operating systems.

pub(crate) mod allocator;
pub mod event;
pub mod glob;
pub(crate) mod hash_index;
pub(crate) mod limits;
pub mod number;
pub(crate) mod platform;
pub(crate) mod secrets;
pub mod shrink;
pub mod time;
pub mod wheel;
