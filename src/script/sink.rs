//! The [`Sink`] of `redis.call`: converts a command's reply into Lua values.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State};
use smallvec::SmallVec;

use super::error::{over_limit, push_command_error};
use super::number;
use super::stack::{add_text, array_capacity, push, set_field};
use super::state::{State, state};
use crate::protocol::reply::Sink;

/// Pushes one reply. Use it only while the allocator is infallible: then pushing raises no error.
pub(super) struct LuaSink {
    l: *mut lua_State,
    resp3: bool,
    /// Registry slot of a table `{ok = "OK"}` that the script may get.
    ok_ref: Option<c_int>,
    failed: bool,
    /// The error that the call fails with, once Lua's stack or memory is full; the rest of the reply is dropped.
    overflow_error: Option<&'static [u8]>,
    /// The total length of the pushed strings.
    pub(super) string_bytes: usize,
    open: SmallVec<OpenAggregate, 4>,
}

struct OpenAggregate {
    kind: Kind,
    remaining: usize,
    len: c_int,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// The table is on top.
    Array,
    /// The wrapper `{map = ..}` and the inner table are on top, then the key if its value is still missing.
    Map,
    /// The wrapper `{set = ..}` and the inner table are on top.
    Set,
}

/// Maximum number of stack slots for one level of nesting, scalars and their tables included.
const LEVEL_SLOTS: c_int = 8;

impl LuaSink {
    pub(super) fn new(l: *mut lua_State, state: &State) -> Self {
        let ok_ref = state.shares_ok_table.get().then(|| state.ok_ref.get());
        let resp3 = state.resp.get() == 3;
        Self { l, resp3, ok_ref, failed: false, overflow_error: None, string_bytes: 0, open: SmallVec::new() }
    }

    /// Ends the reply: leaves exactly one value above `top`. Returns whether it is an error.
    pub(super) fn finish(&mut self, top: c_int) -> bool {
        // SAFETY: the stack has at least the slots of a C function. If the host wrote no reply, the value is nil.
        unsafe {
            if let Some(text) = self.overflow_error {
                ffi::lua_settop(self.l, top);
                push_command_error(self.l, text);
                return true;
            }
            ffi::lua_settop(self.l, top + 1);
        }
        self.failed
    }

    /// Reserves stack slots for the next value. Returns false if that fails; then nothing more may be pushed.
    fn reserve(&mut self) -> bool {
        // SAFETY: infallible, so growing the stack does not raise.
        if self.overflow_error.is_none()
            && !self.open.is_empty()
            && unsafe { ffi::lua_checkstack(self.l, LEVEL_SLOTS) } == 0
        {
            self.overflow_error = Some(b"ERR reached lua stack limit");
        }
        self.overflow_error.is_none()
    }

    /// Adds the value on top to the innermost open aggregate, if there is one.
    fn add_to_parent(&mut self) {
        loop {
            let Some(open) = self.open.last_mut() else { return };
            // SAFETY: `Kind` describes the stack layout of each kind.
            unsafe {
                match open.kind {
                    Kind::Array => {
                        open.len += 1;
                        ffi::lua_rawseti_(self.l, -2, open.len);
                    }
                    Kind::Map if open.remaining.is_multiple_of(2) => {
                        if ffi::lua_type(self.l, -1) == ffi::LUA_TNIL {
                            // Lua has no nil keys.
                            ffi::lua_pop(self.l, 1);
                            push(self.l, b"");
                        }
                    }
                    Kind::Map => ffi::lua_rawset(self.l, -3),
                    Kind::Set => {
                        if ffi::lua_type(self.l, -1) == ffi::LUA_TNIL {
                            ffi::lua_pop(self.l, 1);
                        } else {
                            ffi::lua_pushboolean(self.l, 1);
                            ffi::lua_rawset(self.l, -3);
                        }
                    }
                }
            }
            open.remaining -= 1;
            if open.remaining > 0 || !self.close() {
                return;
            }
        }
    }

    /// Closes the innermost aggregate and leaves its table on top. Returns whether the table belongs to another
    /// aggregate.
    fn close(&mut self) -> bool {
        let Some(open) = self.open.pop() else { return false };
        // SAFETY: wrapper and inner table are on top.
        unsafe {
            match open.kind {
                Kind::Array => {}
                Kind::Map => set_field(self.l, -2, b"map"),
                Kind::Set => set_field(self.l, -2, b"set"),
            }
        }
        !self.open.is_empty()
    }

    fn begin_aggregate(&mut self, kind: Kind, remaining: usize) {
        if !self.reserve() {
            return;
        }
        // SAFETY: `reserve` succeeded.
        unsafe {
            if kind != Kind::Array {
                ffi::lua_createtable(self.l, 0, 1);
            }
            ffi::lua_createtable(self.l, if kind == Kind::Array { array_capacity(remaining) } else { 0 }, 0);
        }
        self.open.push(OpenAggregate { kind, remaining, len: 0 });
        if remaining == 0 && self.close() {
            self.add_to_parent();
        }
    }

    fn push_value(&mut self, push: impl FnOnce(*mut lua_State)) {
        if self.reserve() {
            push(self.l);
            self.add_to_parent();
        }
    }

    /// Pushes a string wrapped in a table, which represents RESP3 types that Lua lacks.
    fn push_wrapped(&mut self, name: &[u8], bytes: &[u8]) {
        // SAFETY: `push_value` reserved the slots.
        self.push_value(|l| unsafe {
            ffi::lua_createtable(l, 0, 1);
            add_text(l, name, bytes);
        });
    }
}

impl Sink for LuaSink {
    fn nil(&mut self) {
        let resp3 = self.resp3;
        // SAFETY: `push_value` reserved the slots, here and in all methods below.
        self.push_value(|l| unsafe { if resp3 { ffi::lua_pushnil(l) } else { ffi::lua_pushboolean(l, 0) } });
    }
    fn nil_array(&mut self) {
        self.nil();
    }
    fn int(&mut self, value: i64) {
        // SAFETY: as above.
        self.push_value(|l| unsafe { ffi::lua_pushnumber(l, value as f64) });
    }
    fn bulk(&mut self, bytes: &[u8]) {
        // SAFETY: as above.
        self.push_value(|l| unsafe { push(l, bytes) });
        self.string_bytes += bytes.len();
        // SAFETY: a live VM.
        if unsafe { state(self.l) }.meter.repeats_too_much(self.string_bytes) {
            self.overflow_error = Some(b"ERR not enough memory");
        }
    }
    fn status_bytes(&mut self, text: &[u8]) {
        match self.ok_ref {
            // SAFETY: as above.
            Some(ok) if text == b"OK" => {
                self.push_value(|l| unsafe { ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, ok) })
            }
            _ => self.push_wrapped(b"ok", text),
        }
    }
    fn error(&mut self, text: &[u8]) {
        self.failed |= self.open.is_empty();
        // SAFETY: as above.
        self.push_value(|l| unsafe { push_command_error(l, text) });
    }
    fn double(&mut self, value: f64) {
        if self.resp3 {
            // SAFETY: as above.
            self.push_value(|l| unsafe {
                ffi::lua_createtable(l, 0, 1);
                ffi::lua_pushnumber(l, value);
                set_field(l, -2, b"double");
            });
        } else {
            let mut buffer = [0; number::MAX_LEN];
            self.bulk(number::format(&mut buffer, value, 17));
        }
    }
    fn boolean(&mut self, value: bool) {
        if self.resp3 {
            // SAFETY: as above.
            self.push_value(|l| unsafe { ffi::lua_pushboolean(l, c_int::from(value)) });
        } else {
            self.int(i64::from(value));
        }
    }
    fn big_number(&mut self, digits: &[u8]) {
        if self.resp3 {
            self.push_wrapped(b"big_number", digits);
        } else {
            self.bulk(digits);
        }
    }
    fn verbatim(&mut self, format: &[u8], bytes: &[u8]) {
        if !self.resp3 {
            return self.bulk(bytes);
        }
        // SAFETY: as above.
        self.push_value(|l| unsafe {
            ffi::lua_createtable(l, 0, 1);
            ffi::lua_createtable(l, 0, 2);
            add_text(l, b"string", bytes);
            add_text(l, b"format", format);
            set_field(l, -2, b"verbatim_string");
        });
    }
    fn array(&mut self, len: usize) {
        self.begin_aggregate(Kind::Array, len);
    }
    fn map(&mut self, pairs: usize) {
        self.begin_aggregate(if self.resp3 { Kind::Map } else { Kind::Array }, pairs * 2);
    }
    fn set(&mut self, len: usize) {
        self.begin_aggregate(if self.resp3 { Kind::Set } else { Kind::Array }, len);
    }
    fn push(&mut self, len: usize) {
        self.begin_aggregate(Kind::Array, len);
    }
    fn overflows(&mut self) -> bool {
        // SAFETY: a live VM; the values pushed so far are on its stack, where a collection keeps them.
        if self.overflow_error.is_none() && unsafe { over_limit(self.l, state(self.l)) } {
            self.overflow_error = Some(b"ERR not enough memory");
        }
        self.overflow_error.is_some()
    }
    fn resp3(&self) -> bool {
        self.resp3
    }
}
