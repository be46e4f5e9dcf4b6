//! Limits the library functions that take any number of arguments and read each of them.
//!
//! Lua calls no hook inside such a function, and a script can pass one long string thousands of times.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State};

use super::error::count_steps;
use super::stack::{is, push_field, raise_with_position, set_field};
use super::state::state;

/// Libraries and their functions. These functions have no upvalues.
const FUNCTIONS: [(&str, &[&str]); 4] = [
    ("math", &["max", "min"]),
    ("string", &["char", "format"]),
    ("bit", &["band", "bor", "bxor"]),
    ("struct", &["pack"]),
];

/// Reading so many bytes counts as one step.
const BYTES_PER_STEP: usize = 1024;

/// Replaces the functions by ones that check their arguments first.
///
/// # Safety
/// The globals are on top of the stack, the libraries have no proxies yet, and the allocator is infallible.
pub(super) unsafe fn limit_arguments(l: *mut lua_State) {
    for (library, names) in FUNCTIONS {
        // SAFETY: by contract.
        unsafe {
            push_field(l, -1, library.as_bytes());
            for name in names {
                push_field(l, -1, name.as_bytes());
                ffi::lua_pushcclosure(l, checked_call, 1);
                set_field(l, -2, name.as_bytes());
            }
            ffi::lua_pop(l, 1);
        }
    }
}

unsafe extern "C-unwind" fn checked_call(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM that owns nothing. The original function runs in this stack frame.
    unsafe {
        let strings = (1..=ffi::lua_gettop(l)).filter(|index| is(l, *index, ffi::LUA_TSTRING));
        let bytes: usize = strings.map(|index| ffi::lua_objlen(l, index)).sum();
        if state(l).meter.repeats_too_much(bytes) {
            raise_with_position(l, c"arguments are too long");
        }
        count_steps(l, bytes / BYTES_PER_STEP);
        ffi::lua_tocfunction(l, ffi::lua_upvalueindex(1)).map_or(0, |original| original(l))
    }
}
