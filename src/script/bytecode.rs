//! Reads compiled Lua 5.1 code, to find scripts that need less care than others.
//!
//! Code that assigns to no global may use the real table of globals as its environment instead of the write-protected
//! proxy. This saves a failed lookup at each use of a global. Code that changes no table may get tables that other runs
//! get too (see `environment.rs`).

use std::ffi::{c_int, c_void};

use mlua::ffi::{self, lua_State};

use super::error::HOOK_PERIOD;

const GET_GLOBAL: u32 = 5;
const GET_TABLE: u32 = 6;
const SET_GLOBAL: u32 = 7;
const SET_TABLE: u32 = 9;
const JUMP: u32 = 22;
const EQ: u32 = 23;
const FOR_LOOP: u32 = 31;
const CLOSURE: u32 = 36;
/// The operand of a jump to the next instruction. Smaller ones jump back.
const NO_JUMP: usize = (1 << 17) - 1;
/// Operands from here on are constants, smaller ones registers.
const FIRST_CONSTANT: u32 = 256;
/// Globals that do not change a table that a script passes to them, and that do not lead to the table of globals or to
/// code that the compiler has not seen. `error` adds fields to its argument.
const HARMLESS: &[&[u8]] = &[b"tonumber", b"tostring", b"type", b"math", b"string"];
const HEADER_LEN: usize = 12;

/// Longer bytecode is not inspected. It repeats the name of a variable for each function that uses the variable.
const CODE_BYTES_MAX: usize = 4 << 20;

/// Appends to the bytecode. Ends the dump if that would become too long.
unsafe extern "C-unwind" fn collect(_: *mut lua_State, piece: *const c_void, len: usize, ud: *mut c_void) -> c_int {
    // SAFETY: `ud` is the buffer handed to lua_dump, `piece` is valid for `len` bytes.
    let (code, piece) = unsafe { (&mut *ud.cast::<Vec<u8>>(), std::slice::from_raw_parts(piece.cast(), len)) };
    if code.len() + len > CODE_BYTES_MAX {
        return 1;
    }
    code.extend_from_slice(piece);
    0
}

/// What a Lua function does, with the functions inside it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Behaviour {
    pub(super) assigns_global: bool,
    /// It may change a table, or do more with `KEYS` and `ARGV` than read single items.
    pub(super) may_change_table: bool,
    /// It tests two values for equality, and neither is a constant.
    pub(super) may_compare_tables: bool,
    /// It does more with `redis` or `server` than read fields.
    pub(super) uses_redis_as_value: bool,
    /// It reads the global `server`, which is Valkey's name for `redis`.
    pub(super) reads_server: bool,
    /// It has a loop, a function, or [`HOOK_PERIOD`] instructions.
    pub(super) may_reach_hook: bool,
}

/// Inspects the function on top of the stack. Assumes the worst if its bytecode cannot be read.
///
/// # Safety
/// A Lua function is on top, and the allocator is infallible.
pub(super) unsafe fn inspect(l: *mut lua_State) -> Behaviour {
    let mut code = Vec::new();
    // SAFETY: lua_dump calls `collect` with this buffer only, and allocates nothing.
    let is_complete = unsafe { ffi::lua_dump_(l, collect, (&raw mut code).cast()) } == 0;
    let mut reader = BytecodeParser { rest: code.get(HEADER_LEN..).unwrap_or_default() };
    let mut behaviour = Behaviour::default();
    if !is_complete || reader.read_function(&mut behaviour).is_none() {
        behaviour = Behaviour {
            assigns_global: true,
            may_change_table: true,
            may_compare_tables: true,
            uses_redis_as_value: true,
            reads_server: true,
            may_reach_hook: true,
        };
    }
    behaviour
}

/// One instruction, as the macros in Lua's `lopcodes.h` read it.
#[derive(Clone, Copy)]
struct Instruction(u32);

impl Instruction {
    fn opcode(self) -> u32 {
        self.0 & 0x3f
    }

    /// The register that gets the result.
    fn a(self) -> u32 {
        self.0 >> 6 & 0xff
    }

    fn b(self) -> u32 {
        self.0 >> 23
    }

    fn c(self) -> u32 {
        self.0 >> 14 & 0x1ff
    }

    /// The number of a constant.
    fn bx(self) -> usize {
        (self.0 >> 14) as usize
    }
}

impl Behaviour {
    /// Adds what the instruction at `at` does, which reads a global.
    fn add_global_read(&mut self, code: &[Instruction], at: usize, constants: &[&[u8]]) {
        let register = code[at].a();
        let replaces_by_item =
            |next: &Instruction| next.opcode() == GET_TABLE && next.a() == register && next.b() == register;
        let reads_item = code.get(at + 1).is_some_and(replaces_by_item);
        match constants.get(code[at].bx()).copied().unwrap_or_default() {
            b"KEYS" | b"ARGV" => self.may_change_table |= !reads_item,
            name @ (b"redis" | b"server") => {
                self.uses_redis_as_value |= !reads_item;
                self.reads_server |= name == b"server";
            }
            name => self.may_change_table |= !HARMLESS.contains(&name),
        }
    }
}

struct BytecodeParser<'a> {
    rest: &'a [u8],
}

impl<'a> BytecodeParser<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len)?;
        self.rest = rest;
        Some(taken)
    }

    fn count(&mut self) -> Option<usize> {
        let bytes = self.take(size_of::<c_int>())?;
        usize::try_from(c_int::from_ne_bytes(bytes.try_into().ok()?)).ok()
    }

    /// A string without the zero at its end.
    fn string(&mut self) -> Option<&'a [u8]> {
        let len = usize::from_ne_bytes(self.take(size_of::<usize>())?.try_into().ok()?);
        let bytes = self.take(len)?;
        Some(bytes.split_last().map_or(bytes, |(_, text)| text))
    }

    /// Recurses for functions inside functions; Lua compiles at most 200 levels of them.
    fn read_function(&mut self, behaviour: &mut Behaviour) -> Option<()> {
        self.string()?;
        self.take(2 * size_of::<c_int>() + 4)?;
        let instructions = self.count()?;
        let (words, _) = self.take(instructions.checked_mul(4)?)?.as_chunks();
        let code: Vec<_> = words.iter().map(|&word| Instruction(u32::from_ne_bytes(word))).collect();
        let mut constants: Vec<&[u8]> = Vec::new();
        for _ in 0..self.count()? {
            constants.push(match self.take(1)?[0] {
                0 => b"",
                1 => self.take(1).map(|_| &b""[..])?,
                3 => self.take(size_of::<f64>()).map(|_| &b""[..])?,
                4 => self.string()?,
                _ => return None,
            });
        }
        for (at, instruction) in code.iter().enumerate() {
            match instruction.opcode() {
                GET_GLOBAL => behaviour.add_global_read(&code, at, &constants),
                SET_GLOBAL => behaviour.assigns_global = true,
                SET_TABLE => behaviour.may_change_table = true,
                EQ => behaviour.may_compare_tables |= instruction.b().max(instruction.c()) < FIRST_CONSTANT,
                JUMP => behaviour.may_reach_hook |= instruction.bx() < NO_JUMP,
                FOR_LOOP | CLOSURE => behaviour.may_reach_hook = true,
                _ => {}
            }
        }
        behaviour.may_reach_hook |= code.len() >= HOOK_PERIOD;
        for _ in 0..self.count()? {
            self.read_function(behaviour)?;
        }
        let lines = self.count()?;
        self.take(lines.checked_mul(size_of::<c_int>())?)?;
        for _ in 0..self.count()? {
            self.string()?;
            self.take(2 * size_of::<c_int>())?;
        }
        for _ in 0..self.count()? {
            self.string()?;
        }
        Some(())
    }
}
