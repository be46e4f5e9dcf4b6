//! The structures of Lua that this module reads or changes without Lua's functions. They follow `lstate.h` and
//! `lobject.h` of Lua 5.1.5, the last release of 5.1.

use std::ffi::{c_int, c_void};
use std::slice;

use mlua::ffi::{LUA_TNUMBER, LUA_TSTRING, lua_State};

#[repr(C)]
pub(super) struct Thread {
    pub(super) next: *mut c_void,
    kind_marks_and_status: [u8; 3],
    stack_top: *const StackValue,
    /// The first argument of the running function.
    stack_base: *const StackValue,
    pub(super) shared: *mut GlobalState,
}

/// A value on the stack.
#[repr(C)]
struct StackValue {
    value: Payload,
    kind: c_int,
}

#[repr(C)]
union Payload {
    text: *const Text,
    number: f64,
}

/// What all coroutines of a VM share.
#[repr(C)]
pub(super) struct GlobalState {
    pub(super) strings: Buckets,
    allocator: *mut c_void,
    pub(super) allocator_state: *mut c_void,
    pub(super) current_white: u8,
    pub(super) collector_phase: u8,
    swept_buckets: c_int,
    collector_lists: [*mut c_void; 6],
    buffer: [usize; 3],
    collector_sizes: [usize; 4],
    collector_speed: [c_int; 2],
    panic: *mut c_void,
    registry: [u64; 2],
    pub(super) main_thread: *mut Thread,
}

#[repr(C)]
pub(super) struct Buckets {
    pub(super) first: *mut *mut Text,
    pub(super) strings: u32,
    pub(super) buckets: c_int,
}

/// The start of a string. Its characters and a zero byte come after it.
#[repr(C)]
pub(super) struct Text {
    pub(super) next: *mut Text,
    pub(super) kind: u8,
    pub(super) marks: u8,
    pub(super) reserved_word: u8,
    pub(super) hash: u32,
    pub(super) len: usize,
}

#[repr(C)]
pub(super) struct Userdata {
    pub(super) next: *mut c_void,
    pub(super) kind: u8,
    pub(super) marks: u8,
    pub(super) metatable: *mut c_void,
    pub(super) environment: *mut c_void,
    pub(super) len: usize,
}

/// An argument of a C function.
pub(super) enum Argument<'a> {
    Text(&'a [u8]),
    Number(f64),
    Other,
}

/// The arguments of the running C function. `lua_type` and `lua_tolstring` would take two calls for each.
///
/// # Safety
/// The stack does not change while the iterator exists. A text lives as long as its value stays on the stack.
#[inline]
pub(super) unsafe fn arguments<'a>(l: *mut lua_State) -> impl ExactSizeIterator<Item = Argument<'a>> {
    // SAFETY: the stack holds values from its base to its top, and `kind` says which field of a value is valid.
    unsafe {
        let Thread { stack_top, stack_base, .. } = *l.cast::<Thread>();
        let values = slice::from_raw_parts(stack_base, stack_top.offset_from_unsigned(stack_base));
        values.iter().map(|StackValue { value, kind }| match *kind {
            LUA_TSTRING => Argument::Text(slice::from_raw_parts(value.text.add(1).cast(), (*value.text).len)),
            LUA_TNUMBER => Argument::Number(value.number),
            _ => Argument::Other,
        })
    }
}
