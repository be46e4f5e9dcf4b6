//! The data of a VM that is not in Lua's own state. Any `lua_State` of the VM reaches it with two loads.

use std::any::Any;
use std::cell::{Cell, UnsafeCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::{self, NonNull};

use mlua::ffi::{self, lua_CFunction, lua_State};

use super::layout::Thread;
use super::memory::{FreeBlocks, Meter};
use super::{Host, Interrupt};

/// The host is asked after at most so many steps whether the script may continue. A step is an instruction, or as much
/// work of a library function.
pub(super) const STEPS_MAX: usize = 10_000;
/// If Lua uses more memory, the host is asked after fewer steps. One step can take time in proportion to the memory:
/// for example, it copies a text, or searches a table for the next item.
const SMALL_MEMORY_BYTES: usize = 256 << 10;

/// The allocator's user data. Only shared references to it exist, so all fields that change are cells.
pub(super) struct State {
    pub(super) meter: Meter,
    pub(super) free_blocks: FreeBlocks,
    /// Null while Lua creates the VM.
    pub(super) main_coroutine: Cell<*mut lua_State>,
    pub(super) host: Cell<Option<NonNull<dyn Host>>>,
    /// RESP version of the running script.
    pub(super) resp: Cell<u8>,
    pub(super) killed: Cell<bool>,
    /// Steps since the host was last asked whether the script may continue.
    pub(super) steps: Cell<usize>,
    /// The host is asked after so many.
    steps_limit: Cell<usize>,
    /// The running script cannot change a table, and cannot find out whether two are the same. So it may get one that
    /// others get too.
    pub(super) shares_ok_table: Cell<bool>,
    /// Registry slot of the table `{ok = "OK"}` for such scripts.
    pub(super) ok_ref: Cell<i32>,
    /// The error that ends a killed script.
    pub(super) kill_message: Cell<&'static str>,
    pub(super) panic: Cell<Option<Box<dyn Any + Send>>>,
    pub(super) random: Cell<u64>,
    pub(super) scratch: UnsafeCell<Scratch>,
    /// A script stopped or retuned the garbage collector.
    pub(super) collector_touched: Cell<bool>,
    /// Registry slots of two tables: from a proxy to the table that it protects, and to the metatable that scripts see.
    pub(super) proxied_tables_ref: Cell<i32>,
    pub(super) visible_metatables_ref: Cell<i32>,
    /// Registry slots of the globals that a library sees while it is loaded, and of the functions that it has
    /// registered.
    pub(super) library_globals_ref: Cell<i32>,
    pub(super) registrations_ref: Cell<i32>,
    pub(super) originals: [Cell<Option<lua_CFunction>>; 11],
}

/// Buffers of `redis.call`. They are here because its stack frame may not own memory.
#[derive(Default)]
pub(super) struct Scratch {
    pub(super) argv: Vec<&'static [u8]>,
    pub(super) numbers: Vec<u8>,
}

impl State {
    pub(super) fn new(memory_bytes: usize) -> Self {
        Self {
            meter: Meter {
                used_bytes: Cell::new(0),
                limit_bytes: Cell::new(memory_bytes),
                live_bytes: Cell::new(0),
                infallible: Cell::new(true),
                allocation_failed: Cell::new(false),
            },
            free_blocks: FreeBlocks::default(),
            main_coroutine: Cell::new(ptr::null_mut()),
            host: Cell::new(None),
            resp: Cell::new(2),
            killed: Cell::new(false),
            steps: Cell::new(0),
            steps_limit: Cell::new(STEPS_MAX),
            shares_ok_table: Cell::new(false),
            ok_ref: Cell::new(ffi::LUA_NOREF),
            kill_message: Cell::new(""),
            panic: Cell::new(None),
            random: Cell::new(super::random::INITIAL_STATE),
            scratch: UnsafeCell::default(),
            collector_touched: Cell::new(false),
            proxied_tables_ref: Cell::new(ffi::LUA_NOREF),
            visible_metatables_ref: Cell::new(ffi::LUA_NOREF),
            library_globals_ref: Cell::new(ffi::LUA_NOREF),
            registrations_ref: Cell::new(ffi::LUA_NOREF),
            originals: Default::default(),
        }
    }

    /// Runs `use_host` with the host and an infallible allocator. Returns `None` if no script runs or if the host
    /// panicked; then the script is killed, and the panic resumes after the script has ended.
    #[inline]
    pub(super) fn with_host<T>(&self, use_host: impl FnOnce(&mut dyn Host) -> T) -> Option<T> {
        let mut host = self.host.get()?;
        let was_infallible = self.meter.infallible.replace(true);
        // SAFETY: `Vm::run` set the pointer from a `&mut` that it holds until the run is over, and a host cannot reach
        // the VM, so this is the only reference in use.
        let result = catch_unwind(AssertUnwindSafe(|| use_host(unsafe { host.as_mut() })));
        self.meter.infallible.set(was_infallible);
        match result {
            Ok(result) => Some(result),
            Err(payload) => {
                self.panic.set(Some(payload));
                self.killed.set(true);
                None
            }
        }
    }

    /// Must be called regularly while the script runs. Returns whether it was killed.
    #[inline]
    pub(super) fn is_killed_after(&self, steps: usize) -> bool {
        let steps = self.steps.get().saturating_add(steps);
        self.steps.set(steps);
        self.killed.get() || steps >= self.steps_limit.get() && self.is_killed()
    }

    /// Adapts the number of steps between two calls of the host to the memory that Lua uses, and returns it.
    #[inline]
    pub(super) fn adapt_steps_limit(&self) -> usize {
        let used_bytes = self.meter.used_bytes.get().max(SMALL_MEMORY_BYTES);
        let limit = (STEPS_MAX * SMALL_MEMORY_BYTES / used_bytes).max(1);
        self.steps_limit.set(limit);
        limit
    }

    /// Whether Lua may have run for long since the host was last asked. With large values, a few instructions can.
    #[inline]
    pub(super) fn may_have_run_long(&self) -> bool {
        self.steps.get() > 0 || self.meter.used_bytes.get() > 8 * SMALL_MEMORY_BYTES
    }

    /// Asks the host whether the script was killed.
    #[cold]
    pub(super) fn is_killed(&self) -> bool {
        self.steps.set(0);
        if !self.killed.get()
            && let Some(Interrupt::Kill(text)) = self.with_host(|host| host.interrupt())
        {
            self.kill_message.set(text);
            self.killed.set(true);
        }
        self.killed.get()
    }
}

/// The [`State`] of the VM that `l` belongs to.
///
/// # Safety
/// `l` belongs to a live [`super::Vm`].
#[inline]
pub(super) unsafe fn state<'a>(l: *mut lua_State) -> &'a State {
    // SAFETY: every VM was created with a `State` as the allocator's user data, which outlives it.
    unsafe { &*(*(*l.cast::<Thread>()).shared).allocator_state.cast::<State>() }
}
