//! The library `os`. As in Valkey and Redis 7.4, it has only `clock`.

use std::ffi::c_int;
use std::time::Duration;

use mlua::ffi::{self, lua_State};
use nix::time::ClockId;

use crate::script::stack::add_function;

/// Pushes the table.
pub(super) unsafe fn push_library(l: *mut lua_State) {
    // SAFETY: setting up, with an infallible allocator.
    unsafe {
        ffi::lua_createtable(l, 0, 1);
        add_function(l, b"clock", clock);
    }
}

/// The CPU time of the process in seconds.
unsafe extern "C-unwind" fn clock(l: *mut lua_State) -> c_int {
    let used = ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from);
    // SAFETY: a C function of a live VM has free slots.
    unsafe { ffi::lua_pushnumber(l, used.as_secs_f64()) };
    1
}
