//! Functions (Redis 7.0): libraries of Lua code that register functions when they are loaded. FCALL calls a function by
//! name.
//!
//! Functions have their own VM, so a library's local variables live as long as the library, and scripts do not see
//! them. While a library is loaded it sees few globals (`library.rs`); its functions see the same globals as scripts.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::sync::Arc;

use ahash::{AHashMap, AHashSet};
use mlua::ffi;
use smallvec::SmallVec;

use super::library::{self, CALLBACK, DESCRIPTION, FLAGS, NAME};
use super::sandbox::SandboxKind;
use super::shebang::{self, Flags};
use super::stack::bytes;
use super::vm::{self, RunStatus, Vm};
use super::{Host, Interrupt, Limits, bytecode, compile};
use crate::protocol::reply::Sink;

/// A registered function. Valid for [`Functions::run`] until its library is replaced or deleted.
#[derive(Debug)]
pub(crate) struct Function {
    /// The registered name.
    pub(crate) name: Vec<u8>,
    /// The registered description.
    pub(crate) description: Option<Vec<u8>>,
    /// The registered flags.
    pub(crate) flags: Flags,
    reference: c_int,
}

/// What FUNCTION RESTORE does with existing libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RestorePolicy {
    /// Deletes them first.
    Flush,
    /// Keeps them, and fails if a restored library has the same name as an existing one.
    Append,
    /// Keeps them, except those that a restored library of the same name replaces.
    Replace,
}

/// All libraries, in a VM of their own.
pub(crate) struct Functions {
    vm: Vm,
    libraries: BTreeMap<Vec<u8>, Vec<Arc<Function>>>,
    /// By name in lower case.
    functions: AHashMap<Vec<u8>, Arc<Function>>,
    /// Whether a library was deleted since the last call of [`Functions::free_garbage`].
    has_deleted: bool,
    /// See [`Functions::overhead_bytes`].
    overhead_bytes: usize,
}

/// A library whose code has run, but which FCALL cannot use yet.
struct PendingLibrary {
    name: Vec<u8>,
    functions: Vec<Arc<Function>>,
}

/// Bytes that INFO counts for a function in addition to its name and description.
const FUNCTION_BYTES: usize = 120;

const NO_MEMORY: &[u8] = b"ERR Error registering functions: not enough memory";

impl Function {
    /// The memory that the function takes outside of Lua.
    fn bytes(&self) -> usize {
        FUNCTION_BYTES + self.name.len() + self.description.as_ref().map_or(0, Vec::len)
    }
}

/// The memory that a library takes outside of Lua, without its code.
fn library_bytes(name: &[u8], functions: &[Arc<Function>]) -> usize {
    name.len() + functions.iter().map(|function| function.bytes()).sum::<usize>()
}

impl Functions {
    /// A VM without libraries.
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            vm: Vm::with_sandbox(limits, SandboxKind::Functions),
            libraries: BTreeMap::new(),
            functions: AHashMap::new(),
            has_deleted: false,
            overhead_bytes: 0,
        }
    }

    /// Loads one library and returns its name. `host` handles the `redis.log` calls of its code. With `replace` it
    /// replaces a library of the same name. An error is the text of an error reply; then nothing has changed.
    pub(crate) fn load(&mut self, code: &[u8], replace: bool, host: &mut dyn Host) -> Result<Vec<u8>, Vec<u8>> {
        let (name, _) = shebang::parse_library(code)?;
        if !replace && self.libraries.contains_key(&name) {
            return Err([b"ERR Library '", name.as_slice(), b"' already exists"].concat());
        }
        self.restore(&[code], RestorePolicy::Replace, host)?;
        Ok(name)
    }

    /// Loads all libraries and returns their names, or changes nothing and returns an error.
    pub(crate) fn restore(
        &mut self,
        codes: &[impl AsRef<[u8]>],
        policy: RestorePolicy,
        host: &mut dyn Host,
    ) -> Result<Vec<Vec<u8>>, Vec<u8>> {
        let mut pending = Vec::new();
        let mut bytes = 0;
        // The limits of time and memory also apply to all libraries together.
        let outcome = codes.iter().try_for_each(|code| {
            if let Interrupt::Kill(reason) = host.interrupt() {
                return Err(format!("ERR Error registering functions: {reason}").into_bytes());
            }
            let library = self.run_library(code.as_ref(), host)?;
            bytes += library_bytes(&library.name, &library.functions);
            pending.push(library);
            if bytes > self.vm.state().meter.limit_bytes.get() { Err(NO_MEMORY.to_vec()) } else { Ok(()) }
        });
        let outcome = outcome.and_then(|()| self.check_names(&pending, policy));
        if let Err(error) = outcome {
            pending.iter().for_each(|library| self.drop_functions(&library.functions));
            return Err(error);
        }
        if policy == RestorePolicy::Flush {
            self.flush();
        }
        let names: Vec<_> = pending.iter().map(|library| library.name.clone()).collect();
        // All are deleted first, because a function may move from one library to another.
        for name in &names {
            self.delete(name);
        }
        for library in pending {
            for function in &library.functions {
                self.functions.insert(function.name.to_ascii_lowercase(), Arc::clone(function));
            }
            self.overhead_bytes += library_bytes(&library.name, &library.functions);
            self.libraries.insert(library.name, library.functions);
        }
        Ok(names)
    }

    /// Checks that the names of the new libraries and functions are unique, also among the existing ones.
    fn check_names(&self, pending: &[PendingLibrary], policy: RestorePolicy) -> Result<(), Vec<u8>> {
        let exists = |kind: &[u8], name: &[u8]| Err([b"ERR ", kind, b" ", name, b" already exists"].concat());
        let (mut libraries, mut names) = (AHashSet::new(), AHashSet::<Vec<u8>>::new());
        for library in pending {
            if !libraries.insert(&library.name) {
                return Err([b"ERR Library '", library.name.as_slice(), b"' already exists"].concat());
            }
            for function in &library.functions {
                if !names.insert(function.name.to_ascii_lowercase()) {
                    return exists(b"Function", &function.name);
                }
            }
        }
        if policy == RestorePolicy::Flush {
            return Ok(());
        }
        let mut replaced = AHashSet::new();
        for (library, functions) in pending.iter().filter_map(|library| self.libraries.get_key_value(&library.name)) {
            if policy == RestorePolicy::Append {
                return exists(b"Library", library);
            }
            replaced.extend(functions.iter().map(|function| &function.name));
        }
        let is_taken = |name: &[u8]| self.find(name).is_some_and(|existing| !replaced.contains(&existing.name));
        match pending.iter().flat_map(|library| &library.functions).find(|function| is_taken(&function.name)) {
            Some(function) => exists(b"Function", &function.name),
            None => Ok(()),
        }
    }

    /// Compiles a library and runs its code, which registers the functions.
    fn run_library(&mut self, code: &[u8], host: &mut dyn Host) -> Result<PendingLibrary, Vec<u8>> {
        let (name, body) = shebang::parse_library(code)?;
        let l = self.vm.l;
        self.vm.begin_run(host);
        // SAFETY: the allocator is infallible except while code is compiled and run, which Lua protects; the main stack
        // holds the function's globals below the function.
        let outcome = unsafe {
            library::push_globals(l);
            self.vm.state().meter.infallible.set(false);
            let status = compile::compile_text(l, body, c"@user_function".as_ptr());
            self.vm.state().meter.infallible.set(true);
            if status != 0 {
                Err([b"ERR Error compiling function: ", compile::compile_error(l)].concat())
            } else {
                // With the deprecated API, a function can read its environment and change it.
                let assigns = self.vm.limits.deprecated_api || bytecode::inspect(l).assigns_global;
                ffi::lua_pushvalue(l, -2);
                ffi::lua_setfenv(l, -2);
                library::start_registrations(l);
                let status = self.vm.protected_call(0, 0, 0);
                let outcome = if status != 0 {
                    Err([b"ERR Error registering functions: ".as_slice(), &library::error_text_of(l)].concat())
                } else if self.description_bytes() > self.vm.state().meter.limit_bytes.get() {
                    Err(NO_MEMORY.to_vec())
                } else {
                    library::open_globals(l, assigns);
                    Ok(self.take_registrations())
                };
                library::drop_registrations(l);
                outcome
            }
        };
        self.vm.end_run();
        match outcome? {
            functions if functions.is_empty() => Err(b"ERR No functions registered".to_vec()),
            functions => Ok(PendingLibrary { name, functions }),
        }
    }

    /// The memory for copies of all registered descriptions. In Lua they may be one string.
    ///
    /// # Safety
    /// As [`Functions::take_registrations`].
    unsafe fn description_bytes(&self) -> usize {
        let (l, mut bytes) = (self.vm.l, 0);
        // SAFETY: by contract; each registration is a table.
        unsafe {
            ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, self.vm.state().registrations_ref.get());
            for index in 1..=ffi::lua_objlen(l, -1) as c_int {
                ffi::lua_rawgeti_(l, -1, index);
                ffi::lua_rawgeti_(l, -1, DESCRIPTION);
                bytes += ffi::lua_objlen(l, -1);
                ffi::lua_pop(l, 2);
            }
            ffi::lua_pop(l, 1);
        }
        bytes
    }

    /// Returns the registered functions, in the order of registration.
    ///
    /// # Safety
    /// Between `begin_run` and `end_run`, after a library has run.
    unsafe fn take_registrations(&mut self) -> Vec<Arc<Function>> {
        let l = self.vm.l;
        let mut functions = Vec::new();
        // SAFETY: by contract; `register_function` filled the slots, with strings where they are read as such.
        unsafe {
            ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, self.vm.state().registrations_ref.get());
            for index in 1..=ffi::lua_objlen(l, -1) as c_int {
                ffi::lua_rawgeti_(l, -1, index);
                let text = |slot| {
                    ffi::lua_rawgeti_(l, -1, slot);
                    ffi::lua_tolstring(l, -1, std::ptr::null_mut());
                    let text = (ffi::lua_isstring(l, -1) != 0).then(|| bytes(l, -1).to_vec());
                    ffi::lua_pop(l, 1);
                    text
                };
                let (name, description) = (text(NAME).unwrap_or_default(), text(DESCRIPTION));
                ffi::lua_rawgeti_(l, -1, FLAGS);
                let flags = Flags::from_bits_truncate(ffi::lua_tonumber(l, -1) as u8);
                ffi::lua_rawgeti_(l, -2, CALLBACK);
                let reference = ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX);
                ffi::lua_pop(l, 2);
                functions.push(Arc::new(Function { name, description, flags, reference }));
            }
            ffi::lua_pop(l, 1);
        }
        functions
    }

    /// The function with this name; the case does not matter.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Arc<Function>> {
        let mut lower: SmallVec<u8, 64> = name.into();
        lower.make_ascii_lowercase();
        self.functions.get(lower.as_slice())
    }

    /// Calls a function with two lists and writes its reply to `sink`. If the host panics, the panic resumes here after
    /// Lua has unwound.
    pub(crate) fn run(
        &mut self,
        function: &Function,
        keys: &[&[u8]],
        argv: &[&[u8]],
        host: &mut dyn Host,
        sink: &mut dyn Sink,
    ) -> RunStatus {
        let l = self.vm.l;
        self.vm.begin_run(host);
        // SAFETY: the allocator is infallible outside of `call`; the reference is valid by the contract of `Function`.
        let ran = unsafe {
            ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, function.reference);
            vm::push_list(l, keys);
            vm::push_list(l, argv);
            self.vm.call(2, &function.name, sink)
        };
        self.vm.end_run();
        ran
    }

    /// The libraries with their functions, ordered by name.
    pub(crate) fn libraries(&self) -> impl ExactSizeIterator<Item = (&[u8], &[Arc<Function>])> {
        self.libraries.iter().map(|(name, functions)| (name.as_slice(), functions.as_slice()))
    }

    /// The number of functions in all libraries.
    pub(crate) fn count(&self) -> usize {
        self.functions.len()
    }

    /// Deletes a library. Returns false if it does not exist.
    pub(crate) fn delete(&mut self, library: &[u8]) -> bool {
        let Some(functions) = self.libraries.remove(library) else { return false };
        for function in &functions {
            self.functions.remove(&function.name.to_ascii_lowercase());
        }
        self.drop_functions(&functions);
        self.has_deleted = true;
        self.overhead_bytes -= library_bytes(library, &functions);
        true
    }

    /// Deletes all libraries.
    pub(crate) fn flush(&mut self) {
        self.functions.clear();
        self.overhead_bytes = 0;
        for functions in std::mem::take(&mut self.libraries).values() {
            self.drop_functions(functions);
        }
        self.vm.collect();
    }

    fn drop_functions(&mut self, functions: &[Arc<Function>]) {
        functions.iter().for_each(|function| self.vm.unreference(function.reference));
    }

    /// Frees garbage if it may take much memory.
    pub(crate) fn free_garbage(&mut self) {
        if std::mem::take(&mut self.has_deleted) || self.vm.has_grown() {
            self.vm.collect();
        }
    }

    /// Changes the memory limit of the VM.
    pub(crate) fn set_memory_limit(&mut self, bytes: usize) {
        self.vm.set_memory_limit(bytes);
    }

    /// `used_memory_vm_functions`: bytes that Lua has allocated.
    pub(crate) fn vm_bytes(&self) -> usize {
        self.vm.memory().vm_bytes
    }

    /// `used_memory_functions` without the source code of the libraries, which this module does not store.
    pub(crate) fn overhead_bytes(&self) -> usize {
        self.overhead_bytes
    }
}

impl std::fmt::Debug for Functions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Functions").field("libraries", &self.libraries).finish_non_exhaustive()
    }
}
