//! The globals that scripts see: those of Redis 7.0 and Valkey 9.1, write-protected.
//!
//! Lua 5.1 has no read-only tables. A protected table is therefore an empty one, the *proxy*, whose metatable reads
//! fields from the real table and refuses writes. This file replaces the functions that bypass metatables (`rawset`,
//! `next`, ...) by versions that handle proxies, so a script sees no difference.

use std::ffi::c_int;

use mlua::ffi::{self, lua_CFunction, lua_State};

use super::proxy::{is_proxy, push_for_proxy, unwrap_proxy};
use super::stack::{add_function, add_text, bytes, is, push, push_field, raise_text, raise_with_position, set_field};
use super::state::{STEPS_MAX, state};
use super::{Limits, compile, deprecated, error, lib, library, random, redis, string_library, variadic};
use crate::base::limits::LUA_PAUSE_PERCENT_MIN;

const READ_ONLY: &str = "Attempt to modify a readonly table";

/// Globals of the base library that Redis does not offer.
const REMOVED: [&[u8]; 5] = [b"dofile", b"loadfile", b"print", b"module", b"require"];

/// `lua_resume` creates these strings outside of a protected call, where a failed allocation ends the process. If they
/// exist already, it allocates nothing.
const RESUME_ERRORS: [&[u8]; 3] =
    [b"C stack overflow", b"error in error handling", b"cannot resume non-suspended coroutine"];

/// Slots of [`super::state::State::originals`].
#[derive(Clone, Copy)]
pub(super) enum Original {
    Insert,
    Sort,
    Foreach,
    Foreachi,
    Rep,
    Collect,
    Unpack,
    Setfenv,
    Resume,
    Wrap,
    /// The function that `coroutine.wrap` returns.
    ResumeWrapped,
}

/// The code that uses the globals. Each kind has another table `redis`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SandboxKind {
    /// Scripts of EVAL.
    Scripts,
    /// Functions of a library, when FCALL runs them.
    Functions,
    /// The code of a library while FUNCTION LOAD runs it.
    Library,
}

/// Builds the globals. Leaves the real table of globals on the stack and makes its proxy the environment of new chunks.
///
/// # Safety
/// `l` is fresh, and the allocator infallible.
pub(super) unsafe fn set_up(l: *mut lua_State, limits: &Limits, kind: SandboxKind) {
    // SAFETY: no allocation fails, so this only builds tables.
    unsafe {
        ffi::lua_checkstack(l, 64);
        for open in [ffi::luaopen_base as lua_CFunction, ffi::luaopen_table, ffi::luaopen_string, ffi::luaopen_math] {
            ffi::lua_pushcclosure(l, open, 0);
            ffi::lua_call(l, 0, 0);
        }
        for text in RESUME_ERRORS {
            push(l, text);
            ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX);
        }
        ffi::lua_createtable(l, 0, 64);
        let proxied_tables = ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX);
        ffi::lua_createtable(l, 0, 4);
        let visible_metatables = ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX);
        state(l).proxied_tables_ref.set(proxied_tables);
        state(l).visible_metatables_ref.set(visible_metatables);
        ffi::lua_pushvalue(l, ffi::LUA_GLOBALSINDEX);
        let deprecated = deprecated::NAMES.iter().filter(|_| !limits.deprecated_api);
        for name in REMOVED.iter().chain(deprecated) {
            ffi::lua_pushnil(l);
            set_field(l, -2, name);
        }
        if limits.deprecated_api {
            deprecated::restrict(l);
        }
        replace_base(l);
        replace_in_libraries(l);
        if kind == SandboxKind::Scripts {
            add_function(l, b"__redis__err__handler", error::message_handler);
            push_field(l, -1, b"__redis__err__handler");
            set_field(l, -2, b"__server__err__handler");
        } else {
            library::set_up(l, limits);
        }
        redis::push_redis(l, limits, kind);
        protect(l);
        redis::set_redis(l);
        lib::open(l);
        variadic::limit_arguments(l);
        for name in
            [b"os".as_slice(), b"string", b"table", b"math", b"coroutine", b"cjson", b"cmsgpack", b"struct", b"bit"]
        {
            push_field(l, -1, name);
            protect(l);
            set_field(l, -2, name);
        }
        protect_string_metatable(l);
        protect_globals(l);
    }
}

unsafe fn replace_base(l: *mut lua_State) {
    // SAFETY: the globals are on top.
    unsafe {
        add_function(l, b"next", next);
        ffi::lua_pushcclosure(l, next, 0);
        ffi::lua_pushcclosure(l, pairs, 1);
        set_field(l, -2, b"pairs");
        add_function(l, b"rawget", rawget);
        add_function(l, b"rawset", rawset);
        add_function(l, b"getmetatable", getmetatable);
        add_function(l, b"setmetatable", setmetatable);
        add_function(l, b"pcall", error::pcall);
        add_function(l, b"xpcall", error::xpcall);
        add_function(l, b"load", compile::load);
        add_function(l, b"loadstring", compile::loadstring);
        replace_function(l, b"collectgarbage", Original::Collect, collectgarbage);
        replace_function(l, b"unpack", Original::Unpack, unpack);
    }
}

unsafe fn replace_in_libraries(l: *mut lua_State) {
    // SAFETY: the globals are on top.
    unsafe {
        push_field(l, -1, b"table");
        replace_function(l, b"insert", Original::Insert, insert);
        add_function(l, b"remove", remove);
        replace_function(l, b"sort", Original::Sort, sort);
        replace_function(l, b"foreach", Original::Foreach, foreach);
        replace_function(l, b"foreachi", Original::Foreachi, foreachi);
        ffi::lua_pop(l, 1);
        push_field(l, -1, b"string");
        string_library::replace_functions(l);
        ffi::lua_pop(l, 1);
        push_field(l, -1, b"coroutine");
        replace_function(l, b"resume", Original::Resume, resume::<false>);
        replace_function(l, b"wrap", Original::Wrap, wrap);
        ffi::lua_pop(l, 1);
        push_field(l, -1, b"math");
        add_function(l, b"random", random::random);
        add_function(l, b"randomseed", random::random_seed);
        ffi::lua_pop(l, 1);
    }
}

/// Replaces a C function of the table on top, and saves the original in `slot`.
pub(super) unsafe fn replace_function(l: *mut lua_State, name: &[u8], slot: Original, replacement: lua_CFunction) {
    // SAFETY: a table is on top.
    unsafe {
        push_field(l, -1, name);
        state(l).originals[slot as usize].set(ffi::lua_tocfunction(l, -1));
        ffi::lua_pop(l, 1);
        add_function(l, name, replacement);
    }
}

/// Replaces the table on top by a proxy for it.
pub(super) unsafe fn protect(l: *mut lua_State) {
    // SAFETY: a table is on top.
    unsafe {
        ffi::lua_createtable(l, 0, 0);
        ffi::lua_createtable(l, 0, 2);
        ffi::lua_pushvalue(l, -3);
        set_field(l, -2, b"__index");
        add_function(l, b"__newindex", refuse_write);
        ffi::lua_setmetatable(l, -2);
        ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, state(l).proxied_tables_ref.get());
        ffi::lua_pushvalue(l, -2);
        ffi::lua_pushvalue(l, -4);
        ffi::lua_rawset(l, -3);
        ffi::lua_pop(l, 1);
        ffi::lua_remove(l, -2);
    }
}

/// Makes `getmetatable('')` return a protected table. String methods still use the real one, without an extra lookup.
unsafe fn protect_string_metatable(l: *mut lua_State) {
    // SAFETY: the globals are on top, with proxies for libraries.
    unsafe {
        push(l, b"");
        ffi::lua_getmetatable(l, -1);
        ffi::lua_createtable(l, 0, 1);
        push_field(l, -4, b"string");
        set_field(l, -2, b"__index");
        protect(l);
        set_field(l, -2, b"__metatable");
        ffi::lua_pop(l, 2);
    }
}

/// Gives the globals on top their metatable and their proxy.
unsafe fn protect_globals(l: *mut lua_State) {
    // SAFETY: the globals are on top.
    unsafe {
        ffi::lua_createtable(l, 0, 1);
        add_function(l, b"__index", undefined_global);
        ffi::lua_pushvalue(l, -1);
        protect(l);
        ffi::lua_insert(l, -2);
        ffi::lua_setmetatable(l, -3);
        ffi::lua_pushvalue(l, -2);
        protect(l);
        ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, state(l).visible_metatables_ref.get());
        ffi::lua_pushvalue(l, -2);
        ffi::lua_pushvalue(l, -4);
        ffi::lua_rawset(l, -3);
        ffi::lua_pop(l, 1);
        ffi::lua_remove(l, -2);
        ffi::lua_pushvalue(l, -1);
        set_field(l, -3, b"_G");
        ffi::lua_replace(l, ffi::LUA_GLOBALSINDEX);
        add_text(l, b"_VERSION", b"Lua 5.1");
    }
}

pub(super) unsafe extern "C-unwind" fn refuse_write(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM that owns nothing; so are all below.
    unsafe { raise_with_position(l, c"Attempt to modify a readonly table") }
}

pub(super) unsafe extern "C-unwind" fn undefined_global(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        if ffi::lua_isstring(l, 2) == 0 {
            raise_with_position(l, c"Second argument to luaProtectedTableError must be a string or number");
        }
        let name = ffi::lua_tolstring(l, 2, std::ptr::null_mut());
        ffi::luaL_error(l, c"Script attempted to access nonexistent global variable '%s'".as_ptr(), name)
    }
}

unsafe extern "C-unwind" fn next(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        ffi::lua_settop(l, 2);
        unwrap_proxy(l, 1);
        if ffi::lua_next(l, 1) != 0 {
            return 2;
        }
        ffi::lua_pushnil(l);
    }
    1
}

unsafe extern "C-unwind" fn pairs(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        ffi::lua_pushvalue(l, ffi::lua_upvalueindex(1));
        ffi::lua_pushvalue(l, 1);
        ffi::lua_pushnil(l);
    }
    3
}

unsafe extern "C-unwind" fn rawget(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        ffi::luaL_checkany(l, 2);
        ffi::lua_settop(l, 2);
        unwrap_proxy(l, 1);
        ffi::lua_rawget_(l, 1);
    }
    1
}

unsafe extern "C-unwind" fn rawset(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        ffi::luaL_checkany(l, 2);
        ffi::luaL_checkany(l, 3);
        ffi::lua_settop(l, 3);
        if is_proxy(l, 1) {
            raise_text(l, READ_ONLY.as_bytes());
        }
        ffi::lua_rawset(l, 1);
    }
    1
}

unsafe extern "C-unwind" fn getmetatable(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checkany(l, 1);
        if is(l, 1, ffi::LUA_TTABLE) && is_proxy(l, 1) {
            if !push_for_proxy(l, 1, state(l).visible_metatables_ref.get()) {
                ffi::lua_pushnil(l);
            }
        } else if ffi::lua_getmetatable(l, 1) == 0 {
            ffi::lua_pushnil(l);
        } else {
            ffi::luaL_getmetafield_(l, 1, c"__metatable".as_ptr());
        }
    }
    1
}

unsafe extern "C-unwind" fn setmetatable(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        let kind = ffi::lua_type(l, 2);
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        let is_valid = kind == ffi::LUA_TNIL || kind == ffi::LUA_TTABLE;
        ffi::luaL_argcheck(l, c_int::from(is_valid), 2, c"nil or table expected".as_ptr());
        if ffi::luaL_getmetafield_(l, 1, c"__metatable".as_ptr()) != 0 {
            raise_with_position(l, c"cannot change a protected metatable");
        }
        ffi::lua_settop(l, 2);
        if is_proxy(l, 1) {
            raise_text(l, READ_ONLY.as_bytes());
        }
        ffi::lua_setmetatable(l, 1);
    }
    1
}

pub(super) unsafe fn original(l: *mut lua_State, slot: Original) -> c_int {
    // SAFETY: the original function runs in this stack frame.
    unsafe {
        match state(l).originals[slot as usize].get() {
            Some(function) => function(l),
            None => 0,
        }
    }
}

unsafe extern "C-unwind" fn insert(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        if is(l, 1, ffi::LUA_TTABLE) && is_proxy(l, 1) {
            raise_text(l, READ_ONLY.as_bytes());
        }
        if ffi::lua_gettop(l) != 3 {
            return original(l, Original::Insert);
        }
        // Lua's own loop would move 2^31 items if the position is negative.
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        let position = ffi::luaL_checkinteger(l, 2) as c_int;
        let end = (ffi::lua_objlen(l, 1) as c_int + 1).max(position);
        for at in (position..end).rev() {
            error::count_steps(l, 1);
            ffi::lua_rawgeti_(l, 1, at);
            ffi::lua_rawseti_(l, 1, at + 1);
        }
        ffi::lua_rawseti_(l, 1, position);
    }
    0
}

/// Lua's own loop cannot be interrupted, and a table of 30 items with gaps can have the length 2^30.
unsafe extern "C-unwind" fn remove(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        let last = ffi::lua_objlen(l, 1) as c_int;
        let position = ffi::luaL_optinteger(l, 2, last.into()) as c_int;
        if !(1..=last).contains(&position) {
            return 0;
        }
        ffi::lua_rawgeti_(l, 1, position);
        for at in position..last {
            error::count_steps(l, 1);
            ffi::lua_rawgeti_(l, 1, at + 1);
            ffi::lua_rawseti_(l, 1, at);
        }
        ffi::lua_pushnil(l);
        ffi::lua_rawseti_(l, 1, last);
    }
    1
}

/// Lua counts the instructions of each coroutine separately, so a short one ends without a call of the hook.
unsafe extern "C-unwind" fn resume<const IS_WRAPPED: bool>(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        state(l).adapt_steps_limit();
        error::count_steps(l, error::HOOK_PERIOD);
        original(l, if IS_WRAPPED { Original::ResumeWrapped } else { Original::Resume })
    }
}

unsafe extern "C-unwind" fn wrap(l: *mut lua_State) -> c_int {
    // SAFETY: as above. Lua's function returns a C closure whose only upvalue is the coroutine; so does this one.
    unsafe {
        original(l, Original::Wrap);
        state(l).originals[Original::ResumeWrapped as usize].set(ffi::lua_tocfunction(l, -1));
        ffi::lua_getupvalue(l, -1, 1);
        ffi::lua_pushcclosure(l, resume::<true>, 1);
    }
    1
}

/// Lua's quicksort takes quadratic time for some orders.
unsafe extern "C-unwind" fn sort(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        count_calls(l, 2);
        if ffi::lua_isnoneornil(l, 2) != 0 {
            ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
            ffi::lua_settop(l, 1);
            ffi::lua_pushcclosure(l, is_less, 0);
        }
        original(l, Original::Sort)
    }
}

/// The order that `sort` uses by default.
unsafe extern "C-unwind" fn is_less(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        // Lua calls `strcoll` once for each NUL byte.
        error::count_steps(l, 1 + if is(l, 1, ffi::LUA_TSTRING) { bytes(l, 1).len() } else { 0 });
        let is_less = ffi::lua_lessthan(l, 1, 2);
        ffi::lua_pushboolean(l, is_less);
    }
    1
}

unsafe extern "C-unwind" fn foreach(l: *mut lua_State) -> c_int {
    // SAFETY: as above; the library hands keys and values to the script, not the table.
    unsafe {
        if is(l, 1, ffi::LUA_TTABLE) {
            unwrap_proxy(l, 1);
        }
        count_calls(l, 2);
        original(l, Original::Foreach)
    }
}

unsafe extern "C-unwind" fn foreachi(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        count_calls(l, 2);
        original(l, Original::Foreachi)
    }
}

/// A C function that a library function calls counts as so many steps.
const CALL_STEPS: usize = 100;

/// Must be called before a library function calls the function at `index` many times. Lua calls the hook only in
/// functions written in Lua. So this replaces a C function by one that counts its calls.
unsafe fn count_calls(l: *mut lua_State, index: c_int) {
    // SAFETY: as above.
    unsafe {
        if ffi::lua_iscfunction(l, index) != 0 {
            ffi::lua_pushvalue(l, index);
            ffi::lua_pushcclosure(l, counted_call, 1);
            ffi::lua_replace(l, index);
        }
    }
}

unsafe extern "C-unwind" fn counted_call(l: *mut lua_State) -> c_int {
    // SAFETY: as above; the upvalue is the function to call.
    unsafe {
        error::count_steps(l, CALL_STEPS);
        let argument_count = ffi::lua_gettop(l);
        ffi::lua_pushvalue(l, ffi::lua_upvalueindex(1));
        ffi::lua_insert(l, 1);
        ffi::lua_call(l, argument_count, ffi::LUA_MULTRET);
        ffi::lua_gettop(l)
    }
}

/// Lua's `unpack` computes the count as an `int`, and an optimizing compiler removes its overflow check. Without the
/// check here, such a call crashes the server.
unsafe extern "C-unwind" fn unpack(l: *mut lua_State) -> c_int {
    // SAFETY: as above; both numbers are read as the library reads them.
    unsafe {
        ffi::luaL_checktype(l, 1, ffi::LUA_TTABLE);
        let first = ffi::luaL_optinteger(l, 2, 1) as c_int;
        let last = match ffi::lua_isnoneornil(l, 3) {
            0 => ffi::luaL_checkinteger(l, 3) as c_int,
            _ => ffi::lua_objlen(l, 1) as c_int,
        };
        if i64::from(last) - i64::from(first) >= i64::from(c_int::MAX) {
            raise_with_position(l, c"too many results to unpack");
        }
        original(l, Original::Unpack)
    }
}

unsafe extern "C-unwind" fn collectgarbage(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        if is(l, 1, ffi::LUA_TSTRING) && !matches!(bytes(l, 1), b"collect" | b"count" | b"step") {
            state(l).collector_touched.set(true);
            // Without a pause, each allocation can be a full collection, also where no hook runs. Lua ends the name of
            // the option at a NUL byte.
            if bytes(l, 1).starts_with(b"setpause") && (ffi::luaL_optinteger(l, 2, 0) as c_int) < LUA_PAUSE_PERCENT_MIN
            {
                ffi::lua_settop(l, 1);
                ffi::lua_pushinteger(l, LUA_PAUSE_PERCENT_MIN.into());
            }
        }
        error::count_steps(l, STEPS_MAX);
        original(l, Original::Collect)
    }
}
