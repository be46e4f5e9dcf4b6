//! The data types of Redis, such as hashes and streams: `value` keeps them in memory, and `rdb` encodes them for DUMP
//! and `dump.rdb`. A value does not know its key.

pub(crate) mod rdb;
pub(crate) mod value;
