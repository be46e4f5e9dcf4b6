//! The allocator of the process: what it has given out, and how to make it reuse or return memory that was freed.
//!
//! mimalloc has a call for the latter, but only `unsafe` code can use it. The functions here cause the same work with
//! ordinary allocations. They do no harm if another version ignores them, and a `measured_` test in `tests/backup.rs`
//! and `redis-tests/full-server/test_loading.py` notice that.

use cap::Cap;
#[cfg(not(tsan))]
use mimalloc::MiMalloc as Allocator;
/// The thread sanitizer (`redis-tests/threads`) supports only the system's allocator.
#[cfg(tsan)]
use std::alloc::System as Allocator;
use std::hint::black_box;

/// The allocator of the process, also used by Lua. It counts the allocated bytes, without a limit.
#[global_allocator]
static ALLOCATOR: Cap<Allocator> = Cap::new(Allocator, usize::MAX);

/// From now on, the process aborts if it allocates more than this in total.
#[cfg(test)]
pub(crate) fn limit_allocator(bytes: usize) {
    ALLOCATOR.set_limit(bytes).expect("less is allocated");
}

/// The bytes that all threads have allocated, and not yet freed.
#[inline(always)]
pub(crate) fn allocated_bytes() -> u64 {
    ALLOCATOR.allocated() as u64
}

/// mimalloc gives each block above this size a page of its own.
pub(crate) const LARGE_BLOCK_BYTES: usize = 128 << 10;

/// Returns the free memory of this thread, and that which belongs to no thread, to the system. mimalloc does that
/// before it lets an allocation fail.
///
/// No other thread may be running the engine, because the request counts as used memory for a moment.
pub(crate) fn release_free_memory() {
    /// More than fits into the address space, but less than the 2^48 bytes that mimalloc refuses without trying.
    const IMPOSSIBLE_BYTES: usize = (1 << 48) - (1 << 32);
    // The allocator of the thread sanitizer would abort, and tests run several engines in one process.
    if !cfg!(any(tsan, test)) {
        let mut impossible = Vec::<u8>::new();
        let _ = impossible.try_reserve_exact(IMPOSSIBLE_BYTES);
        black_box(impossible);
    }
}

/// Takes over the pages of the threads that have ended, so that this thread reuses each block that it frees in them.
/// mimalloc does that only when a thread has used up a segment of 32 MB, which would waste up to two of those. It also
/// takes over full segments once it has passed them a few times, so this function keeps asking for new ones.
///
/// No other thread may be running the engine, because the requests count as used memory for a moment.
pub(crate) fn adopt_abandoned_pages() {
    /// Two of these fill a segment. Nothing touches them, so they need no resident memory.
    const BLOCK_BYTES: usize = 15 << 20;
    for _ in 0..16 {
        let mut blocks: [Vec<u8>; 8] = Default::default();
        blocks.iter_mut().for_each(|block| drop(block.try_reserve_exact(BLOCK_BYTES)));
        black_box(blocks);
    }
}

/// Makes the large blocks reusable that this thread has allocated and other threads have freed. mimalloc looks for them
/// only once in a hundred large allocations, so a thread that passes on blocks of 1 MB would take up to 100 MB.
pub(crate) fn reclaim_large_blocks() {
    for _ in 0..100 {
        black_box(Vec::<u8>::with_capacity(LARGE_BLOCK_BYTES + 1));
    }
}
