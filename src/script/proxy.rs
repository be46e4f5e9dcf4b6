//! Recognizes the proxies with which `sandbox.rs` protects tables from changes.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State};

use super::stack::is;
use super::state::state;

/// If the table at `index` (absolute) is a proxy, pushes its value in the registry table `slot`.
pub(super) unsafe fn push_for_proxy(l: *mut lua_State, index: c_int, slot: c_int) -> bool {
    // SAFETY: called from C functions with free slots.
    unsafe {
        if ffi::lua_getmetatable(l, index) == 0 {
            return false;
        }
        ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, slot);
        ffi::lua_pushvalue(l, index);
        ffi::lua_rawget_(l, -2);
        if is(l, -1, ffi::LUA_TNIL) {
            ffi::lua_pop(l, 3);
            return false;
        }
        ffi::lua_insert(l, -3);
        ffi::lua_pop(l, 2);
        true
    }
}

/// Replaces a proxy at `index` by its real table. Only for a function that does not pass the table on to the script.
pub(super) unsafe fn unwrap_proxy(l: *mut lua_State, index: c_int) {
    // SAFETY: as above.
    unsafe {
        if push_for_proxy(l, index, state(l).proxied_tables_ref.get()) {
            ffi::lua_replace(l, index);
        }
    }
}

pub(super) unsafe fn is_proxy(l: *mut lua_State, index: c_int) -> bool {
    // SAFETY: as above.
    unsafe {
        let found = push_for_proxy(l, index, state(l).proxied_tables_ref.get());
        if found {
            ffi::lua_pop(l, 1);
        }
        found
    }
}
