//! [`Garbage`]: deleted data that another thread frees.
//!
//! For a client, the data are gone when the deletion has replied, so its next write must find room. But the allocator
//! counts them until that thread has run. [`pending_garbage_bytes`] tells the quota how much is about to be freed.

use super::db::Db;
use crate::base::allocator::allocated_bytes;
use crate::data_types::value::Value;
use std::sync::atomic::{AtomicU64, Ordering};

/// The sum over all [`PendingGarbage`]. It is global, as the allocator is.
static PENDING_BYTES: AtomicU64 = AtomicU64::new(0);

/// Dropped data that would take too long to free while clients wait.
pub(crate) enum Garbage {
    /// A value (UNLINK, and overwriting a large one).
    Value(Value),
    /// A whole database (FLUSHDB ASYNC).
    Db(Box<Db>),
}

impl Db {
    /// The memory that is freed when it is dropped, or more.
    pub(super) fn estimate_bytes(&self) -> u64 {
        /// Clients do not notice the time that it takes to add up so many cells.
        const COUNTED_CELLS_MAX: usize = 4096;
        if self.items.extent() > COUNTED_CELLS_MAX {
            // The most that it can hold. A sample could miss the one list that fills the server.
            return allocated_bytes().saturating_sub(pending_garbage_bytes());
        }
        (self.overhead() + self.items.iter().map(|(_, item)| item.heap_bytes()).sum::<usize>()) as u64
    }
}

/// Garbage that counts for [`pending_garbage_bytes`] until it has been freed.
pub(crate) struct PendingGarbage {
    /// `None` only while it is dropped.
    garbage: Option<Garbage>,
    bytes: u64,
}

impl PendingGarbage {
    pub(crate) fn new(garbage: Garbage) -> Self {
        let bytes = match &garbage {
            Garbage::Value(value) => value.memory_usage() as u64,
            Garbage::Db(db) => db.estimate_bytes(),
        };
        PENDING_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Self { garbage: Some(garbage), bytes }
    }
}

impl Drop for PendingGarbage {
    fn drop(&mut self) {
        drop(self.garbage.take());
        PENDING_BYTES.fetch_sub(self.bytes, Ordering::Release);
    }
}

/// The memory that is about to be freed. It can be too high, because garbage counts in full until all of it is freed.
/// Read it before [`allocated_bytes`]: what has left this count has then left that one, too.
#[inline(always)]
pub(crate) fn pending_garbage_bytes() -> u64 {
    PENDING_BYTES.load(Ordering::Acquire)
}
