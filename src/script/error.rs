//! Errors: raises them, adds their source and line, and makes the error reply of a failed script.

use std::ffi::c_int;
use std::mem::MaybeUninit;

use mlua::ffi::{self, lua_Debug, lua_State};

use super::number;
use super::proxy::is_proxy;
use super::stack::{add_text, bytes, is, push, push_field, set_field};
use super::state::{State, state};
use crate::protocol::reply::quoting;

/// Pushes the error table `{err = "ERR text"}`.
pub(super) unsafe fn push_error(l: *mut lua_State, text: &[u8]) {
    // SAFETY: the caller has a few slots of stack left.
    unsafe {
        ffi::lua_createtable(l, 0, 1);
        push(l, b"ERR ");
        push(l, text);
        ffi::lua_concat(l, 2);
        set_field(l, -2, b"err");
    }
}

/// Ends a killed script with the error that the host gave. From now on the hook fires at every line and instruction, so
/// the script cannot continue by catching the error.
pub(super) unsafe fn end_killed_script(l: *mut lua_State) -> ! {
    // SAFETY: this frame owns nothing.
    unsafe {
        ffi::lua_checkstack(l, 8);
        ffi::lua_sethook(l, Some(hook), ffi::LUA_MASKLINE | ffi::LUA_MASKCOUNT, 1);
        push_error(l, state(l).kill_message.get().as_bytes());
        ffi::lua_error(l)
    }
}

/// Counts steps of a library function. Ends the script if it was killed.
#[inline]
pub(super) unsafe fn count_steps(l: *mut lua_State, steps: usize) {
    // SAFETY: called by a C function of a live VM; no frame owns anything when `end_killed_script` raises.
    unsafe {
        if state(l).is_killed_after(steps) {
            end_killed_script(l);
        }
    }
}

/// Whether Lua uses more than its memory limit, even after a collection. Code that pushes values while the allocator is
/// infallible checks this afterwards.
#[inline]
pub(super) unsafe fn over_limit(l: *mut lua_State, state: &State) -> bool {
    let over = || state.meter.used_bytes.get() > state.meter.limit_bytes.get();
    if !over() {
        return false;
    }
    // SAFETY: a collection runs no code of scripts, and raises nothing.
    unsafe { ffi::lua_gc(l, ffi::LUA_GCCOLLECT, 0) };
    state.meter.allocation_failed.set(over());
    over()
}

/// Lua calls the hook after at most so many instructions, because the next one may use much memory and take long.
pub(super) const HOOK_PERIOD: usize = 100;

/// Makes Lua call the hook after some instructions.
pub(super) unsafe fn set_hook(l: *mut lua_State) {
    // SAFETY: `l` belongs to a live VM.
    unsafe {
        let period = state(l).adapt_steps_limit().min(HOOK_PERIOD);
        ffi::lua_sethook(l, Some(hook), ffi::LUA_MASKCOUNT, period as c_int);
    }
}

/// Makes Lua call the hook before the next instruction of this coroutine.
pub(super) unsafe fn call_hook_soon(l: *mut lua_State) {
    // SAFETY: as above. Lua permits this call at any time, even in a signal handler.
    unsafe { ffi::lua_sethook(l, Some(hook), ffi::LUA_MASKCOUNT, 1) };
}

unsafe extern "C-unwind" fn hook(l: *mut lua_State, _: *mut lua_Debug) {
    // SAFETY: as above.
    unsafe {
        count_steps(l, HOOK_PERIOD);
        set_hook(l);
    }
}

/// The message handler of every run, and the global `__redis__err__handler`: turns the error into a table and adds
/// source and line.
pub(super) unsafe extern "C-unwind" fn message_handler(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM; `position` is plain data that lua_getinfo fills before it is read.
    unsafe {
        ffi::lua_settop(l, 1);
        if !is(l, 1, ffi::LUA_TTABLE) {
            value_to_text(l);
            ffi::lua_createtable(l, 0, 3);
            ffi::lua_insert(l, 1);
            push(l, b"ERR ");
            ffi::lua_insert(l, 2);
            ffi::lua_concat(l, 2);
            set_field(l, 1, b"err");
        }
        let mut position = MaybeUninit::<lua_Debug>::zeroed();
        let mut has_position = ffi::lua_getstack(l, 1, position.as_mut_ptr()) != 0;
        if has_position {
            ffi::lua_getinfo(l, c"Sl".as_ptr(), position.as_mut_ptr());
            if *(*position.as_ptr()).what == b'C' as std::ffi::c_char {
                has_position = ffi::lua_getstack(l, 2, position.as_mut_ptr()) != 0;
                if has_position {
                    ffi::lua_getinfo(l, c"Sl".as_ptr(), position.as_mut_ptr());
                }
            }
        }
        // All scripts share the protected tables.
        if has_position && !is_proxy(l, 1) {
            ffi::lua_pushstring_(l, (*position.as_ptr()).source);
            set_field(l, 1, b"source");
            ffi::lua_pushinteger(l, (*position.as_ptr()).currentline as ffi::lua_Integer);
            set_field(l, 1, b"line");
        }
    }
    1
}

/// Turns the value on top into a string, as `tostring` without metamethods does.
unsafe fn value_to_text(l: *mut lua_State) {
    // SAFETY: one value is on the stack; type names are static C strings.
    unsafe {
        match ffi::lua_type(l, -1) {
            ffi::LUA_TSTRING => {}
            ffi::LUA_TNUMBER => {
                ffi::lua_tolstring(l, -1, std::ptr::null_mut());
            }
            ffi::LUA_TBOOLEAN if ffi::lua_toboolean(l, -1) != 0 => push(l, b"true"),
            ffi::LUA_TBOOLEAN => push(l, b"false"),
            kind => ffi::lua_pushstring_(l, ffi::lua_typename(l, kind)),
        }
        if ffi::lua_gettop(l) > 1 {
            ffi::lua_replace(l, 1);
        }
    }
}

/// The global `pcall`: like Lua's, but if the error is a table with the field `err`, it returns only that text.
pub(super) unsafe extern "C-unwind" fn pcall(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM; lua_insert needs the slot that lua_pushboolean takes, and 20 are free.
    unsafe {
        if ffi::lua_gettop(l) == 0 {
            // Redis 7.0 calls the unused slot above its stack, which contains a boolean.
            ffi::lua_pushboolean(l, 1);
        }
        let count = ffi::lua_gettop(l);
        ffi::lua_pushboolean(l, 1);
        ffi::lua_insert(l, 1);
        if ffi::lua_pcall(l, count - 1, ffi::LUA_MULTRET, 0) != 0 {
            ffi::lua_remove(l, 1);
            if is(l, -1, ffi::LUA_TTABLE) {
                ffi::lua_getfield_(l, -1, c"err".as_ptr());
                if ffi::lua_isstring(l, -1) != 0 {
                    ffi::lua_replace(l, -2);
                }
            }
            ffi::lua_pushboolean(l, 0);
            ffi::lua_insert(l, 1);
        }
        ffi::lua_gettop(l)
    }
}

/// The global `xpcall`: like Lua's, but a killed script runs no message handler.
pub(super) unsafe extern "C-unwind" fn xpcall(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM that owns nothing.
    unsafe {
        ffi::luaL_checkany(l, 2);
        ffi::lua_settop(l, 2);
        if is(l, 2, ffi::LUA_TFUNCTION) && ffi::lua_iscfunction(l, 2) == 0 {
            ffi::lua_pushcclosure(l, handle_unless_killed, 1);
        }
        ffi::lua_insert(l, 1);
        let status = ffi::lua_pcall(l, 0, ffi::LUA_MULTRET, 1);
        ffi::luaL_checkstack_(l, 1, c"too many results".as_ptr());
        ffi::lua_pushboolean(l, c_int::from(status == 0));
        ffi::lua_replace(l, 1);
        ffi::lua_gettop(l)
    }
}

/// Calls the message handler in the upvalue. If the hook has raised the error, Lua calls no hook in the handler, so
/// nothing could end it.
unsafe extern "C-unwind" fn handle_unless_killed(l: *mut lua_State) -> c_int {
    // SAFETY: as above; the error is the only argument.
    unsafe {
        if !state(l).killed.get() {
            ffi::lua_pushvalue(l, ffi::lua_upvalueindex(1));
            ffi::lua_insert(l, 1);
            ffi::lua_call(l, 1, 1);
        }
    }
    1
}

/// The error reply of a failed run, from the error value on top, and whether error statistics have already counted it.
///
/// Redis 7.0.15 crashes on an error table without a text; holdfast replies `ERR unknown error`.
pub(super) unsafe fn error_reply_of(l: *mut lua_State, sha: &[u8]) -> (Vec<u8>, bool) {
    // SAFETY: the allocator is infallible, so nothing raises; slices are copied before their value is popped.
    unsafe {
        if !is(l, -1, ffi::LUA_TTABLE) {
            let text = if is(l, -1, ffi::LUA_TSTRING) { bytes(l, -1) } else { b"execution failure" };
            return (quoting(&[b"ERR Error running script ", sha, b", ", text]), false);
        }
        let text = error_text(l);
        let text = match (text_field(l, b"source"), text_field(l, b"line")) {
            (Some(source), Some(line)) => quoting(&[&text, b" script: ", sha, b", on ", &source, b":", &line, b"."]),
            _ => quoting(&[&text]),
        };
        (text, is_counted(l, -1))
    }
}

/// Whether the error table at `index` is marked as already counted by the error statistics.
pub(super) unsafe fn is_counted(l: *mut lua_State, index: c_int) -> bool {
    // SAFETY: the caller checked that it is a table and has two slots left.
    unsafe {
        push_field(l, index, b"ignore_error_stats_update");
        let is_counted = ffi::lua_toboolean(l, -1) != 0;
        ffi::lua_pop(l, 1);
        is_counted
    }
}

/// The text of the error table on top.
pub(super) unsafe fn error_text(l: *mut lua_State) -> Vec<u8> {
    // SAFETY: a table is on top and the allocator infallible.
    unsafe { text_field(l, b"err") }.unwrap_or_else(|| b"ERR unknown error".to_vec())
}

unsafe fn text_field(l: *mut lua_State, name: &[u8]) -> Option<Vec<u8>> {
    // SAFETY: as above.
    unsafe {
        push_field(l, -1, name);
        let text = match ffi::lua_type(l, -1) {
            ffi::LUA_TSTRING => Some(bytes(l, -1).to_vec()),
            ffi::LUA_TNUMBER => Some(number::format(&mut [0; number::MAX_LEN], ffi::lua_tonumber(l, -1), 14).to_vec()),
            _ => None,
        };
        ffi::lua_pop(l, 1);
        text
    }
}

/// Pushes the table of a failed command.
pub(super) unsafe fn push_command_error(l: *mut lua_State, text: &[u8]) {
    // SAFETY: the caller has a few slots of stack left.
    unsafe {
        ffi::lua_createtable(l, 0, 4);
        add_text(l, b"err", text);
        ffi::lua_pushboolean(l, 1);
        set_field(l, -2, b"ignore_error_stats_update");
    }
}
