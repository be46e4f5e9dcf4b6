//! The libraries that Redis adds to Lua: `bit`, `struct`, `cmsgpack`, `cjson`, `os`.
//!
//! Functions that encode or decode data own buffers, which a Lua error would leak. So they run in [`guarded`]: the
//! allocator is infallible, they return errors as values, and `guarded` raises the error when the buffers are freed.

mod bit;
mod cjson;
mod cjson_decode;
mod cjson_encode;
mod cmsgpack;
mod lua_struct;
mod os;

use std::ffi::{CStr, c_int};
use std::panic::{AssertUnwindSafe, catch_unwind};

use mlua::ffi::{self, lua_State};

use super::error;
use super::stack::{push, raise_text, set_field};
use super::state::{State, state};

/// Adds the libraries to the globals on top of the stack.
pub(super) unsafe fn open(l: *mut lua_State) {
    // SAFETY: setting up, with an infallible allocator.
    unsafe {
        bit::push_library(l);
        set_field(l, -2, b"bit");
        lua_struct::push_library(l);
        set_field(l, -2, b"struct");
        cmsgpack::push_library(l);
        set_field(l, -2, b"cmsgpack");
        cjson::push_library(l);
        set_field(l, -2, b"cjson");
        os::push_library(l);
        set_field(l, -2, b"os");
    }
}

/// Why a library function fails.
#[derive(Debug)]
pub(super) enum LibraryError {
    /// An error text; Lua adds the position of the caller.
    WithPosition(String),
    /// An error text without a position.
    WithoutPosition(&'static str),
    /// `bad argument #n to 'f' (text)`.
    Argument(c_int, Vec<u8>),
    /// `bad argument #n to 'f' (type expected, got ..)`.
    Type(c_int, &'static CStr),
    /// The result would exceed the VM's memory limit.
    Memory,
    /// The script was killed.
    Killed,
}

/// The number of values that a library function pushed, or its error.
pub(super) type LibraryResult = Result<c_int, LibraryError>;

/// A [`LibraryResult`] that owns no memory; the error text is on the Lua stack.
enum Completion {
    Done(c_int),
    WithPosition,
    WithoutPosition,
    Argument(c_int),
    Type(c_int, &'static CStr),
    Memory,
    Killed,
}

/// Runs the body of a library function, then raises its error if it returned one.
pub(super) unsafe fn guarded(l: *mut lua_State, body: unsafe fn(*mut lua_State, &State) -> LibraryResult) -> c_int {
    // SAFETY: this frame owns nothing when it raises an error.
    unsafe {
        let state = state(l);
        match run_body(l, state, body) {
            Completion::Done(_) | Completion::Memory if error::over_limit(l, state) => {
                raise_text(l, b"not enough memory")
            }
            Completion::Done(count) => count,
            Completion::Memory => raise_text(l, b"not enough memory"),
            Completion::WithPosition => ffi::luaL_error(l, c"%s".as_ptr(), ffi::lua_tostring(l, -1)),
            Completion::WithoutPosition => ffi::lua_error(l),
            Completion::Argument(index) => ffi::luaL_argerror(l, index, ffi::lua_tostring(l, -1)),
            Completion::Type(index, expected) => ffi::luaL_typerror(l, index, expected.as_ptr()),
            Completion::Killed => error::end_killed_script(l),
        }
    }
}

#[inline(never)]
unsafe fn run_body(
    l: *mut lua_State,
    state: &State,
    body: unsafe fn(*mut lua_State, &State) -> LibraryResult,
) -> Completion {
    let was_infallible = state.meter.infallible.replace(true);
    // SAFETY: infallible, so neither the body nor the pushes raise.
    let completion = unsafe {
        match catch_unwind(AssertUnwindSafe(|| body(l, state))) {
            Ok(Ok(count)) => Completion::Done(count),
            Ok(Err(error)) => {
                ffi::lua_checkstack(l, 4);
                match error {
                    LibraryError::WithPosition(text) => {
                        push(l, text.as_bytes());
                        Completion::WithPosition
                    }
                    LibraryError::WithoutPosition(text) => {
                        push(l, text.as_bytes());
                        Completion::WithoutPosition
                    }
                    LibraryError::Argument(index, text) => {
                        push(l, &text);
                        Completion::Argument(index)
                    }
                    LibraryError::Type(index, expected) => Completion::Type(index, expected),
                    LibraryError::Memory => Completion::Memory,
                    LibraryError::Killed => Completion::Killed,
                }
            }
            Err(payload) => {
                state.panic.set(Some(payload));
                state.killed.set(true);
                Completion::Killed
            }
        }
    };
    state.meter.infallible.set(was_infallible);
    completion
}

/// The bytes of a string for Lua. They and their copy in Lua exist at once, so both must fit into its memory limit.
pub(super) struct Buffer<'a> {
    pub(super) bytes: Vec<u8>,
    limit: usize,
    state: &'a State,
}

impl<'a> Buffer<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        let free = state.meter.limit_bytes.get().saturating_sub(state.meter.used_bytes.get());
        Self { bytes: Vec::new(), limit: free / 2, state }
    }

    pub(super) fn extend(&mut self, bytes: &[u8]) -> Result<(), LibraryError> {
        if bytes.len() > self.bytes.capacity() - self.bytes.len() {
            self.grow(self.bytes.len() + bytes.len())?;
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Makes room for `len` bytes in all. The capacity doubles, but never exceeds the limit.
    #[cold]
    fn grow(&mut self, len: usize) -> Result<(), LibraryError> {
        const CAPACITY_MIN: usize = 128;
        if len > self.limit {
            return Err(LibraryError::Memory);
        }
        let capacity = (2 * self.bytes.capacity()).max(CAPACITY_MIN).clamp(len, self.limit);
        self.bytes.try_reserve_exact(capacity - self.bytes.len()).map_err(|_| LibraryError::Memory)
    }

    /// Must be called for each table: one that contains others many times can take hours.
    pub(super) fn check_killed(&self) -> Result<(), LibraryError> {
        check_killed(self.state)
    }
}

/// Counts one step. Returns an error if the script was killed.
pub(super) fn check_killed(state: &State) -> Result<(), LibraryError> {
    if state.is_killed_after(1) { Err(LibraryError::Killed) } else { Ok(()) }
}

/// Returns an error if Lua uses more than its memory limit; for functions that build Lua values.
pub(super) fn check_memory(state: &State) -> Result<(), LibraryError> {
    if state.meter.used_bytes.get() > state.meter.limit_bytes.get() { Err(LibraryError::Memory) } else { Ok(()) }
}
