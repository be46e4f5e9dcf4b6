//! Applies `maxmemory` and the space of the disk to requests.

mod disk;
mod memory;

pub(super) use disk::{EXPIRE_COMMANDS, FirstWrite, split_zadd_options};
pub(super) use memory::{OUT_OF_MEMORY, SHORT_TOKEN_BYTES};
pub(crate) use memory::{Quota, request_bytes};
