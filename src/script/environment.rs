//! The globals of scripts that cannot change a table.
//!
//! Most scripts for locks only pass strings and numbers to `redis.call`. Such a script has an environment of its own,
//! with the real table `redis` instead of the write-protected proxy, and with tables `KEYS` and `ARGV` that stay after
//! a run. The next run replaces only the arguments that differ: others, such as the length of a lease, are not copied
//! to Lua again.
//!
//! Together with the real table of globals (`bytecode.rs`), this saves 22% of the server's instructions in Redisson's
//! lock cycle, and 19% with the journal (`benches/instructions.py`).

use std::ffi::c_int;
use std::ptr;

use mlua::ffi::{self, lua_State};

use super::bytecode::Behaviour;
use super::compile::compile_text;
use super::redis::set_redis;
use super::stack::{bytes, push};
use super::vm::{ARGV, ENVIRONMENT_METATABLE, KEYS, REDIS, SCRIPT_NAME, set_arguments};

/// With more or longer arguments, a run gets new tables, which do not stay.
const KEPT_ITEMS_MAX: usize = 32;
const KEPT_BYTES_MAX: usize = 1024;

/// The environment of one script.
pub(super) struct Environment {
    /// Its table in the registry.
    pub(super) reference: c_int,
    /// Describes the whole run, because such a script can call no Lua code except its own.
    pub(super) behaviour: Behaviour,
    /// The items of `KEYS` and `ARGV`, which the tables keep alive. `None` if the tables are new in each run.
    kept: Option<[Vec<*const [u8]>; 2]>,
}

/// Whether the arguments may stay after a run.
fn are_small(items: &[&[u8]]) -> bool {
    items.len() <= KEPT_ITEMS_MAX && items.iter().map(|item| item.len()).sum::<usize>() <= KEPT_BYTES_MAX
}

/// Replaces the function on top, which was compiled from `source`, by one that looks up `redis` (or `server`), `KEYS`
/// and `ARGV` only once in each run. The script may only read items of these tables. Otherwise the text of an error
/// could change from "global 'redis'" to "local 'redis'".
///
/// # Safety
/// As [`Environment::new`].
pub(super) unsafe fn compile_with_locals(l: *mut lua_State, source: &[u8], behaviour: Behaviour) {
    /// For longer scripts, a second compilation takes too much time and memory.
    const SOURCE_BYTES_MAX: usize = 4096;
    if source.len() > SOURCE_BYTES_MAX {
        return;
    }

    let api = if behaviour.reads_server { "server" } else { "redis" };
    // Without a line break, so that errors keep their line numbers.
    let locals = format!("local {api}, KEYS, ARGV = {api}, KEYS, ARGV;");
    // SAFETY: by contract. `compile_text` raises no error.
    unsafe {
        match compile_text(l, &[locals.as_bytes(), source].concat(), SCRIPT_NAME.as_ptr()) {
            0 => ffi::lua_replace(l, -2),
            // The script needs almost all the locals, registers or upvalues that Lua allows.
            _ => ffi::lua_pop(l, 1),
        }
    }
}

impl Environment {
    /// Gives the function on top a new environment.
    ///
    /// # Safety
    /// As for all methods: no script runs, the allocator is infallible, and the main stack has eight free slots.
    pub(super) unsafe fn new(l: *mut lua_State, behaviour: Behaviour) -> Self {
        // SAFETY: by contract; the main stack is as `Vm::new` laid it out.
        unsafe {
            ffi::lua_createtable(l, 0, 4);
            ffi::lua_pushvalue(l, REDIS);
            set_redis(l);
            ffi::lua_pushvalue(l, ENVIRONMENT_METATABLE);
            ffi::lua_setmetatable(l, -2);
            ffi::lua_pushvalue(l, -1);
            ffi::lua_setfenv(l, -3);
            let mut environment = Self { reference: ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX), behaviour, kept: None };
            environment.drop_large_arguments(l);
            environment
        }
    }

    /// Sets `KEYS` and `ARGV`. [`Environment::drop_large_arguments`] must follow the run.
    ///
    /// # Safety
    /// As [`Environment::new`].
    pub(super) unsafe fn set_arguments(&mut self, l: *mut lua_State, lists: [&[&[u8]]; 2]) {
        // SAFETY: by contract.
        unsafe {
            if !lists.into_iter().all(are_small) {
                self.kept = None;
                return self.set_new_tables(l, lists);
            }
            self.drop_large_arguments(l);
            for (nth, items) in lists.into_iter().enumerate() {
                self.replace_items(l, nth, items);
            }
        }
    }

    /// Frees arguments that are too large to stay.
    ///
    /// # Safety
    /// As [`Environment::new`].
    pub(super) unsafe fn drop_large_arguments(&mut self, l: *mut lua_State) {
        if self.kept.is_none() {
            self.kept = Some([Vec::new(), Vec::new()]);
            // SAFETY: by contract.
            unsafe { self.set_new_tables(l, [&[], &[]]) };
        }
    }

    /// # Safety
    /// As [`Environment::new`].
    unsafe fn set_new_tables(&self, l: *mut lua_State, lists: [&[&[u8]]; 2]) {
        // SAFETY: by contract.
        unsafe {
            ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, self.reference);
            set_arguments(l, ffi::lua_gettop(l), lists);
            ffi::lua_pop(l, 1);
        }
    }

    /// Changes the items of `KEYS` or `ARGV` that differ from those of the last run.
    ///
    /// # Safety
    /// As [`Environment::new`].
    unsafe fn replace_items(&mut self, l: *mut lua_State, nth: usize, items: &[&[u8]]) {
        let Some(kept) = self.kept.as_mut().map(|lists| &mut lists[nth]) else { return };
        // SAFETY: the table keeps the strings in `kept` alive, and Lua never moves a string. The rest by contract.
        unsafe {
            let common = kept.len().min(items.len());
            let same = (0..common).take_while(|&index| *kept[index] == *items[index]).count();
            if same == kept.len() && same == items.len() {
                return;
            }
            ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, self.reference);
            ffi::lua_pushvalue(l, [KEYS, ARGV][nth]);
            ffi::lua_rawget_(l, -2);
            for (index, item) in items.iter().enumerate().skip(same) {
                if kept.get(index).is_some_and(|old| **old == **item) {
                    continue;
                }
                push(l, item);
                let copy = ptr::from_ref(bytes(l, -1));
                ffi::lua_rawseti_(l, -2, index as c_int + 1);
                match kept.get_mut(index) {
                    Some(old) => *old = copy,
                    None => kept.push(copy),
                }
            }
            for index in items.len()..kept.len() {
                ffi::lua_pushnil(l);
                ffi::lua_rawseti_(l, -2, index as c_int + 1);
            }
            kept.truncate(items.len());
            ffi::lua_pop(l, 2);
        }
    }
}
