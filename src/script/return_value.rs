//! Converts the value that a script returns into the client's reply.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State};

use super::error::is_counted;
use super::number::to_integer;
use super::stack::{bytes, is, push_field};
use super::state::state;
use crate::protocol::reply::{Sink, before_nul, one_line, quoting};

/// A table of which some items have been written. It is on the Lua stack; a map or set has its last key above it.
enum Aggregate {
    Array { next: c_int, len: c_int },
    MapOrSet { is_map: bool, has_value_on_top: bool },
}

/// Writes the value on top of the stack as a reply, and pops it. With `resp3`, the RESP version of the script, booleans
/// keep their type. Returns whether the reply contains an error that the error statistics have not counted yet.
///
/// # Safety
/// The allocator is infallible: then nothing here raises.
#[inline]
pub(super) unsafe fn write_reply(l: *mut lua_State, resp3: bool, sink: &mut dyn Sink) -> bool {
    let mut open = Vec::new();
    let mut uncounted = false;
    // SAFETY: each step keeps the stack layout described at `Aggregate`; `write_value` reserves stack slots before it
    // reads a table.
    unsafe {
        let below = ffi::lua_gettop(l) - 1;
        write_value(l, resp3, sink, &mut open, &mut uncounted);
        while let Some(aggregate) = open.last_mut() {
            // A table that contains others many times can make a reply without end.
            if sink.overflows() {
                ffi::lua_settop(l, below);
                break;
            }
            match aggregate {
                Aggregate::Array { next, len } if *next > *len => {
                    ffi::lua_pop(l, 1);
                    open.pop();
                    continue;
                }
                Aggregate::Array { next, .. } => {
                    ffi::lua_rawgeti_(l, -1, *next);
                    *next += 1;
                }
                Aggregate::MapOrSet { has_value_on_top, .. } if *has_value_on_top => *has_value_on_top = false,
                Aggregate::MapOrSet { is_map, has_value_on_top } => {
                    if ffi::lua_next(l, -2) == 0 {
                        ffi::lua_pop(l, 1);
                        open.pop();
                        continue;
                    }
                    if *is_map {
                        ffi::lua_pushvalue(l, -2);
                    } else {
                        ffi::lua_pop(l, 1);
                        ffi::lua_pushvalue(l, -1);
                    }
                    *has_value_on_top = *is_map;
                }
            }
            write_value(l, resp3, sink, &mut open, &mut uncounted);
        }
    }
    uncounted
}

/// Writes the value on top and pops it. A table with items stays there and is added to `open`.
unsafe fn write_value(
    l: *mut lua_State,
    resp3: bool,
    sink: &mut dyn Sink,
    open: &mut Vec<Aggregate>,
    uncounted: &mut bool,
) {
    // SAFETY: types are checked before values are read.
    unsafe {
        // The client can only parse a complete reply, so errors take the place of all values that are still missing.
        let killed = state(l).is_killed_after(1);
        if killed || ffi::lua_checkstack(l, 4) == 0 {
            let text = if killed { state(l).kill_message.get() } else { "reached lua stack limit" };
            sink.error(&quoting(&[b"ERR ", text.as_bytes()]));
            *uncounted = true;
            ffi::lua_pop(l, 1);
            return;
        }
        match ffi::lua_type(l, -1) {
            ffi::LUA_TSTRING => sink.bulk(bytes(l, -1)),
            ffi::LUA_TBOOLEAN if resp3 => sink.boolean(ffi::lua_toboolean(l, -1) != 0),
            ffi::LUA_TBOOLEAN if ffi::lua_toboolean(l, -1) != 0 => sink.int(1),
            ffi::LUA_TNUMBER => sink.int(to_integer(ffi::lua_tonumber(l, -1))),
            ffi::LUA_TTABLE => {
                if !write_special_table(l, sink, open, uncounted) {
                    begin_array(l, sink, open);
                }
                return;
            }
            _ => sink.nil(),
        }
        ffi::lua_pop(l, 1);
    }
}

unsafe fn begin_array(l: *mut lua_State, sink: &mut dyn Sink, open: &mut Vec<Aggregate>) {
    // SAFETY: a table is on top.
    unsafe {
        let mut len = 0;
        loop {
            ffi::lua_rawgeti_(l, -1, len + 1);
            let end = is(l, -1, ffi::LUA_TNIL);
            ffi::lua_pop(l, 1);
            if end {
                break;
            }
            len += 1;
        }
        sink.array(len as usize);
        open.push(Aggregate::Array { next: 1, len });
    }
}

/// Writes the table on top if one of its fields makes it an error, a status or a RESP3 type.
unsafe fn write_special_table(
    l: *mut lua_State,
    sink: &mut dyn Sink,
    open: &mut Vec<Aggregate>,
    uncounted: &mut bool,
) -> bool {
    // SAFETY: a table is on top; a branch that writes a scalar pops field and table.
    unsafe {
        if push_field_of_type(l, b"err", ffi::LUA_TSTRING) {
            *uncounted |= !is_counted(l, -2);
            sink.error(&quoting(&[bytes(l, -1)]));
        } else if push_field_of_type(l, b"ok", ffi::LUA_TSTRING) {
            sink.status_bytes(before_nul(bytes(l, -1)));
        } else if push_field_of_type(l, b"double", ffi::LUA_TNUMBER) {
            sink.double(ffi::lua_tonumber(l, -1));
        } else if push_field_of_type(l, b"map", ffi::LUA_TTABLE) {
            begin_map_or_set(l, sink, open, true);
            return true;
        } else if push_field_of_type(l, b"set", ffi::LUA_TTABLE) {
            begin_map_or_set(l, sink, open, false);
            return true;
        } else if push_field_of_type(l, b"big_number", ffi::LUA_TSTRING) {
            sink.big_number(&one_line(bytes(l, -1)));
        } else if push_field_of_type(l, b"verbatim_string", ffi::LUA_TTABLE) {
            if !write_verbatim(l, sink) {
                ffi::lua_pop(l, 1);
                return false;
            }
        } else {
            return false;
        }
        ffi::lua_pop(l, 2);
    }
    true
}

/// Pushes the field if it has this type; returns whether it does.
unsafe fn push_field_of_type(l: *mut lua_State, name: &[u8], kind: c_int) -> bool {
    // SAFETY: a table is on top.
    unsafe {
        push_field(l, -1, name);
        let found = is(l, -1, kind);
        if !found {
            ffi::lua_pop(l, 1);
        }
        found
    }
}

unsafe fn begin_map_or_set(l: *mut lua_State, sink: &mut dyn Sink, open: &mut Vec<Aggregate>, is_map: bool) {
    // SAFETY: the inner table is on top, the outer one below it and no longer needed.
    unsafe {
        ffi::lua_remove(l, -2);
        let mut len = 0;
        ffi::lua_pushnil(l);
        while ffi::lua_next(l, -2) != 0 {
            ffi::lua_pop(l, 1);
            len += 1;
        }
        if is_map {
            sink.map(len);
        } else {
            sink.set(len);
        }
        ffi::lua_pushnil(l);
        open.push(Aggregate::MapOrSet { is_map, has_value_on_top: false });
    }
}

/// Writes the verbatim string that the table on top describes, if both of its fields are strings.
unsafe fn write_verbatim(l: *mut lua_State, sink: &mut dyn Sink) -> bool {
    // SAFETY: a table is on top; the two strings stay on the stack while they are read.
    unsafe {
        if !push_field_of_type(l, b"format", ffi::LUA_TSTRING) {
            return false;
        }
        push_field(l, -2, b"string");
        let complete = is(l, -1, ffi::LUA_TSTRING);
        if complete {
            let format = before_nul(bytes(l, -2));
            let mut padded = [b' '; 3];
            let len = format.len().min(3);
            padded[..len].copy_from_slice(&format[..len]);
            sink.verbatim(&padded, bytes(l, -1));
        }
        ffi::lua_pop(l, 2);
        complete
    }
}
