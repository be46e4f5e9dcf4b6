//! The globals that a library sees while FUNCTION LOAD runs its code, above all `redis.register_function`.
//!
//! Registrations are collected in a Lua list in the registry, because a frame that may raise an error must not own
//! memory. [`super::functions`] reads the list when the library's code has ended.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State};

use super::deprecated::hide_metatable;
use super::redis::{add_constants, log, raise_error, set_redis};
use super::sandbox::{SandboxKind, protect, refuse_write, undefined_global};
use super::shebang::{Flags, INVALID_NAME, is_valid_name};
use super::stack::{add_function, bytes, check_bytes, is, push, set_field};
use super::state::state;
use super::vm::GLOBALS;
use super::{Limits, error};
use crate::protocol::reply::quoting;

/// The indexes of a registration's fields, both in its table and on the stack of `register_function`.
pub(super) const NAME: c_int = 1;
pub(super) const CALLBACK: c_int = 2;
pub(super) const DESCRIPTION: c_int = 3;
pub(super) const FLAGS: c_int = 4;

/// Stores the globals of libraries that are being loaded in the registry.
///
/// # Safety
/// Setting up, with an infallible allocator.
pub(super) unsafe fn set_up(l: *mut lua_State, limits: &Limits) {
    // SAFETY: straight-line table building.
    unsafe {
        ffi::lua_createtable(l, 0, 1);
        ffi::lua_createtable(l, 0, 8);
        add_function(l, b"register_function", register_function);
        add_function(l, b"log", log);
        add_constants(l, limits, SandboxKind::Library);
        forbid_undefined(l);
        protect(l);
        set_redis(l);
        forbid_undefined(l);
        state(l).library_globals_ref.set(ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX));
    }
}

/// Makes it an error to read an absent field of the table on top.
unsafe fn forbid_undefined(l: *mut lua_State) {
    // SAFETY: a table is on top.
    unsafe {
        ffi::lua_createtable(l, 0, 1);
        add_function(l, b"__index", undefined_global);
        ffi::lua_setmetatable(l, -2);
    }
}

/// Pushes the globals of a library that is about to be loaded.
///
/// # Safety
/// The allocator is infallible.
pub(super) unsafe fn push_globals(l: *mut lua_State) {
    // SAFETY: by contract.
    unsafe {
        ffi::lua_createtable(l, 0, 0);
        ffi::lua_createtable(l, 0, 2);
        ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, state(l).library_globals_ref.get());
        set_field(l, -2, b"__index");
        add_function(l, b"__newindex", refuse_write);
        hide_metatable(l);
        ffi::lua_setmetatable(l, -2);
    }
}

/// Turns the globals on top into those that functions see when FCALL runs them. If the library's code assigns to no
/// global, the fields are copied into the table itself, which saves a failed lookup at each use.
///
/// # Safety
/// On the main stack, with the table of [`push_globals`] on top and an infallible allocator.
pub(super) unsafe fn open_globals(l: *mut lua_State, assigns: bool) {
    // SAFETY: by contract; a traversal that only reads the table it traverses.
    unsafe {
        ffi::lua_getmetatable(l, -1);
        if assigns {
            ffi::lua_pushvalue(l, GLOBALS);
            set_field(l, -2, b"__index");
        } else {
            add_function(l, b"__index", undefined_global);
            ffi::lua_pushnil(l);
            while ffi::lua_next(l, GLOBALS) != 0 {
                ffi::lua_pushvalue(l, -2);
                ffi::lua_insert(l, -2);
                ffi::lua_rawset(l, -5);
            }
        }
        ffi::lua_pop(l, 1);
    }
}

unsafe extern "C-unwind" fn register_function(l: *mut lua_State) -> c_int {
    // SAFETY: a C function of a live VM; neither this frame nor those below own anything when they raise.
    unsafe {
        if state(l).registrations_ref.get() == ffi::LUA_NOREF {
            raise_error(l, b"redis.register_function can only be called on FUNCTION LOAD command");
        }
        match ffi::lua_gettop(l) {
            1 => read_named_arguments(l),
            2 => read_positional_arguments(l),
            _ => raise_error(l, b"wrong number of arguments to redis.register_function"),
        }
        if !is_valid_name(check_bytes(l, NAME)) {
            raise_error(l, INVALID_NAME.as_bytes());
        }
        add_registration(l)
    }
}

/// `register_function(name, callback)`.
unsafe fn read_positional_arguments(l: *mut lua_State) {
    // SAFETY: as above.
    unsafe {
        if ffi::lua_isstring(l, NAME) == 0 {
            raise_error(l, b"first argument to redis.register_function must be a string");
        }
        if !is(l, CALLBACK, ffi::LUA_TFUNCTION) {
            raise_error(l, b"second argument to redis.register_function must be a function");
        }
        ffi::lua_pushnil(l);
        ffi::lua_pushnumber(l, 0.0);
    }
}

/// `register_function{function_name = .., callback = .., description = .., flags = ..}`: puts the fields into the slots
/// that [`read_positional_arguments`] fills.
unsafe fn read_named_arguments(l: *mut lua_State) {
    // SAFETY: as above; the table moves to slot 5, and keys are only read when they are strings.
    unsafe {
        if !is(l, 1, ffi::LUA_TTABLE) {
            raise_error(
                l,
                b"calling redis.register_function with a single argument is only applicable to Lua table \
                  (representing named arguments).",
            );
        }
        for _ in NAME..=FLAGS {
            ffi::lua_pushnil(l);
            ffi::lua_insert(l, 1);
        }
        ffi::lua_pushnumber(l, 0.0);
        ffi::lua_replace(l, FLAGS);
        ffi::lua_pushnil(l);
        while ffi::lua_next(l, FLAGS + 1) != 0 {
            if ffi::lua_isstring(l, -2) == 0 {
                raise_error(l, b"named argument key given to redis.register_function is not a string");
            }
            read_named_argument(l);
        }
        if is(l, NAME, ffi::LUA_TNIL) {
            raise_error(l, b"redis.register_function must get a function name argument");
        }
        if is(l, CALLBACK, ffi::LUA_TNIL) {
            raise_error(l, b"redis.register_function must get a callback argument");
        }
        ffi::lua_settop(l, FLAGS);
    }
}

/// Moves the value on top to the index of its field; the key is below it.
unsafe fn read_named_argument(l: *mut lua_State) {
    // SAFETY: as above.
    unsafe {
        let key = if is(l, -2, ffi::LUA_TSTRING) { bytes(l, -2) } else { b"" };
        if key.eq_ignore_ascii_case(b"function_name") {
            if ffi::lua_isstring(l, -1) == 0 {
                raise_error(l, b"function_name argument given to redis.register_function must be a string");
            }
            ffi::lua_replace(l, NAME);
        } else if key.eq_ignore_ascii_case(b"description") {
            if ffi::lua_isstring(l, -1) == 0 {
                raise_error(l, b"description argument given to redis.register_function must be a string");
            }
            ffi::lua_tolstring(l, -1, std::ptr::null_mut());
            ffi::lua_replace(l, DESCRIPTION);
        } else if key.eq_ignore_ascii_case(b"callback") {
            if !is(l, -1, ffi::LUA_TFUNCTION) {
                raise_error(l, b"callback argument given to redis.register_function must be a function");
            }
            ffi::lua_replace(l, CALLBACK);
        } else if key.eq_ignore_ascii_case(b"flags") {
            if !is(l, -1, ffi::LUA_TTABLE) {
                raise_error(
                    l,
                    b"flags argument to redis.register_function must be a table representing function flags",
                );
            }
            let flags = read_flags(l);
            ffi::lua_pop(l, 1);
            ffi::lua_pushnumber(l, f64::from(flags.bits()));
            ffi::lua_replace(l, FLAGS);
        } else {
            raise_error(l, b"unknown argument given to redis.register_function");
        }
    }
}

/// Reads the list of flag names on top.
unsafe fn read_flags(l: *mut lua_State) -> Flags {
    let mut flags = Flags::empty();
    // SAFETY: as above; flags are plain bits.
    unsafe {
        for index in 1.. {
            ffi::lua_rawgeti_(l, -1, index);
            if is(l, -1, ffi::LUA_TNIL) {
                break;
            }
            let named = if is(l, -1, ffi::LUA_TSTRING) { Flags::parse_name(bytes(l, -1)) } else { None };
            let Some(flag) = named else { raise_error(l, b"unknown flag given") };
            flags |= flag;
            ffi::lua_pop(l, 1);
        }
        ffi::lua_pop(l, 1);
    }
    flags
}

/// Adds the registration that is in the first stack slots to the list.
unsafe fn add_registration(l: *mut lua_State) -> c_int {
    // SAFETY: as above.
    unsafe {
        ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, state(l).registrations_ref.get());
        let registrations = FLAGS + 1;
        push_lower(l, check_bytes(l, NAME));
        ffi::lua_pushvalue(l, -1);
        ffi::lua_rawget_(l, registrations);
        if !is(l, -1, ffi::LUA_TNIL) {
            // Redis 7.0.15 accepts names that differ only in case, and crashes when it deletes the library.
            raise_error(l, b"Function already exists in the library");
        }
        ffi::lua_pop(l, 1);
        ffi::lua_pushboolean(l, 1);
        ffi::lua_rawset(l, registrations);
        ffi::lua_createtable(l, FLAGS, 0);
        for slot in NAME..=FLAGS {
            ffi::lua_pushvalue(l, slot);
            ffi::lua_rawseti_(l, -2, slot);
        }
        ffi::lua_rawseti_(l, registrations, ffi::lua_objlen(l, registrations) as c_int + 1);
    }
    0
}

/// Pushes a name in lower case.
unsafe fn push_lower(l: *mut lua_State, name: &[u8]) {
    // SAFETY: while the allocator is infallible nothing raises, so that this frame may own the text.
    unsafe {
        let was_infallible = state(l).meter.infallible.replace(true);
        push(l, &name.to_ascii_lowercase());
        state(l).meter.infallible.set(was_infallible);
    }
}

/// The text of the error on top, which a library's code raised.
pub(super) unsafe fn error_text_of(l: *mut lua_State) -> Vec<u8> {
    // SAFETY: on the main stack with an infallible allocator; the text is copied before it is popped.
    unsafe {
        if is(l, -1, ffi::LUA_TTABLE) {
            return quoting(&[&error::error_text(l)]);
        }
        let text = if ffi::lua_isstring(l, -1) != 0 { bytes(l, -1) } else { b"unknown error" };
        [b"ERR ", text].concat()
    }
}

/// Releases the list of registrations, if there is one.
pub(super) unsafe fn drop_registrations(l: *mut lua_State) {
    // SAFETY: releasing a reference raises nothing.
    unsafe { ffi::luaL_unref(l, ffi::LUA_REGISTRYINDEX, state(l).registrations_ref.replace(ffi::LUA_NOREF)) };
}

/// Creates the list of registrations.
pub(super) unsafe fn start_registrations(l: *mut lua_State) {
    // SAFETY: the allocator is infallible.
    unsafe {
        ffi::lua_createtable(l, 0, 0);
        state(l).registrations_ref.set(ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX));
    }
}
