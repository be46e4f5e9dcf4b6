//! Small building blocks that know nothing about keys or clients: limits, numbers, patterns, time, timers, a hash
//! index, and the calls that differ between operating systems.

pub(crate) mod allocator;
pub(crate) mod event;
pub(crate) mod glob;
pub(crate) mod hash_index;
pub(crate) mod histogram;
pub(crate) mod limits;
pub(crate) mod number;
pub(crate) mod platform;
pub(crate) mod secrets;
pub(crate) mod shrink;
pub(crate) mod time;
pub(crate) mod wheel;
