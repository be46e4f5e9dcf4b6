//! Lua's allocator: counts bytes and enforces the memory limit, except while it is infallible. It reuses small blocks.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr;

use super::error::call_hook_soon;
use super::state::State;

use crate::base::limits::SCRIPT_REPEATED_BYTES_MAX;

/// Lua's memory use and its limit.
#[derive(Debug)]
pub(super) struct Meter {
    pub(super) used_bytes: Cell<usize>,
    pub(super) limit_bytes: Cell<usize>,
    /// Bytes in use after the last full collection.
    pub(super) live_bytes: Cell<usize>,
    /// While set, the limit does not apply, because Lua must not raise an error: no protected call runs, or Rust frames
    /// with destructors may be on the stack. If the system has no memory, the process aborts.
    pub(super) infallible: Cell<bool>,
    /// An allocation has failed since this was last cleared.
    pub(super) allocation_failed: Cell<bool>,
}

impl Meter {
    /// Whether a list of Lua's strings with `bytes` in all repeats so many that a copy could fill the memory.
    #[inline]
    pub(super) fn repeats_too_much(&self, bytes: usize) -> bool {
        bytes > self.used_bytes.get() + SCRIPT_REPEATED_BYTES_MAX
    }
}

/// Blocks begin at multiples of this, and their sizes are rounded up to one.
const ALIGN: usize = 16;
/// Sizes of blocks that are reused: 16, 32 and so on up to 128 bytes.
const REUSED_SIZES: usize = 8;
/// How many free blocks of one size are kept for reuse.
const FREE_BLOCKS_MAX: usize = 1024;
/// After it has allocated a block of this size, Lua calls the hook at once: further instructions may take long.
const LARGE_BYTES: usize = 1 << 20;

/// Free blocks. Scripts allocate and free many small blocks, and the allocator of the process takes longer for them.
#[derive(Debug, Default)]
pub(super) struct FreeBlocks([FreeList; REUSED_SIZES]);

/// Free blocks of one size.
#[derive(Debug, Default)]
struct FreeList {
    /// Each free block contains the address of the next one.
    first: Cell<Option<ptr::NonNull<c_void>>>,
    len: Cell<usize>,
}

/// The layout of a block of `size` bytes.
fn layout(size: usize) -> Layout {
    Layout::from_size_align(size.next_multiple_of(ALIGN), ALIGN).expect("a possible size")
}

impl FreeBlocks {
    /// The list for blocks of `size` bytes, which is not 0; `None` if they are too large.
    fn list(&self, size: usize) -> Option<&FreeList> {
        self.0.get((size - 1) / ALIGN)
    }

    /// Returns null if the system has no memory.
    ///
    /// # Safety
    /// `size` is not 0.
    unsafe fn allocate(&self, size: usize) -> *mut c_void {
        if let Some(list) = self.list(size)
            && let Some(block) = list.first.get()
        {
            // SAFETY: `free` wrote the address into the block, which no code has used since.
            list.first.set(unsafe { block.cast().read() });
            list.len.set(list.len.get() - 1);
            return block.as_ptr();
        }
        // SAFETY: the size is not 0.
        unsafe { alloc(layout(size)).cast() }
    }

    /// # Safety
    /// `block` was returned by `allocate` for this size.
    unsafe fn free(&self, block: *mut c_void, size: usize) {
        match self.list(size) {
            Some(list) if list.len.get() < FREE_BLOCKS_MAX => {
                // SAFETY: a block has space for an address, and no code uses it any more.
                unsafe { block.cast::<Option<ptr::NonNull<c_void>>>().write(list.first.get()) };
                list.first.set(ptr::NonNull::new(block));
                list.len.set(list.len.get() + 1);
            }
            // SAFETY: by contract.
            _ => unsafe { dealloc(block.cast(), layout(size)) },
        }
    }

    /// Changes the size of a block as `lua_Alloc` does. Null stands for a block of size 0.
    ///
    /// # Safety
    /// `block` has the size `old`.
    unsafe fn resize(&self, block: *mut c_void, old: usize, new: usize) -> *mut c_void {
        if old.div_ceil(ALIGN) == new.div_ceil(ALIGN) {
            return block;
        }
        // SAFETY: by contract; all blocks of one size after rounding have the same layout.
        unsafe {
            if old.min(new) > REUSED_SIZES * ALIGN {
                return realloc(block.cast(), layout(old), layout(new).size()).cast();
            }
            let moved = if new > 0 { self.allocate(new) } else { ptr::null_mut() };
            if !moved.is_null() && old > 0 {
                ptr::copy_nonoverlapping(block.cast::<u8>(), moved.cast(), old.min(new));
            }
            if old > 0 && (new == 0 || !moved.is_null()) {
                self.free(block, old);
            }
            moved
        }
    }
}

impl Drop for FreeBlocks {
    fn drop(&mut self) {
        for (list, size) in self.0.iter().zip((1..).map(|nth| nth * ALIGN)) {
            while let Some(block) = list.first.get() {
                // SAFETY: the list contains free blocks of this size.
                unsafe {
                    list.first.set(block.cast().read());
                    dealloc(block.as_ptr().cast(), layout(size));
                }
            }
        }
    }
}

/// Whether the block may be for a table whose keys move from its hash part to its array part. That allocation must not
/// fail: the keys would stay in both parts, and `lua_next` would never reach the end. The new hash part is not larger
/// than the old one, which Lua frees next.
fn may_replace_hash_part(old: usize, new: usize, used: usize) -> bool {
    const NODE_BYTES: usize = 40;
    old == 0 && new <= used && new.is_multiple_of(NODE_BYTES) && (new / NODE_BYTES).is_power_of_two()
}

/// The `lua_Alloc` of every VM.
///
/// # Safety
/// `ud` is the [`State`] of the VM, and `block` was returned by this function with size `old`.
pub(super) unsafe extern "C" fn allocate(ud: *mut c_void, block: *mut c_void, old: usize, new: usize) -> *mut c_void {
    // SAFETY: by contract; State is only ever shared, its fields are cells.
    let State { meter, free_blocks, main_coroutine, .. } = unsafe { &*ud.cast::<State>() };
    let old = if block.is_null() { 0 } else { old };
    let used = meter.used_bytes.get();
    let limit = meter.limit_bytes.get();
    let exceeds_limit = new > old && !meter.infallible.get() && used + (new - old) > limit;
    if exceeds_limit && !(used <= limit && may_replace_hash_part(old, new, used)) {
        meter.allocation_failed.set(true);
        return ptr::null_mut();
    }
    if new > isize::MAX as usize - ALIGN {
        return ptr::null_mut();
    }
    // SAFETY: by contract.
    let resized = unsafe { free_blocks.resize(block, old, new) };
    // Lua requires that shrinking succeeds, and an infallible allocation must not fail.
    if resized.is_null() && new > 0 {
        if meter.infallible.get() || new <= old {
            handle_alloc_error(layout(new));
        }
        return ptr::null_mut();
    }
    meter.used_bytes.set(used + new - old);
    if new >= LARGE_BYTES && !main_coroutine.get().is_null() {
        // SAFETY: the VM is live.
        unsafe { call_hook_soon(main_coroutine.get()) };
    }
    resized
}
