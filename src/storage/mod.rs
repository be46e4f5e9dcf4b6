//! Makes changes durable: `journal` is the write-ahead log, and `replication` copies it to a quorum with Raft. Neither
//! knows what the changes mean.

pub(crate) mod journal;
pub(crate) mod replication;
