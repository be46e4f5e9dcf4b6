//! The VM: compiles a script once, runs it often.

use std::ffi::{CStr, c_int};
use std::fmt;
use std::panic::resume_unwind;
use std::ptr::NonNull;

use mlua::ffi::{self, lua_State};

use super::cache::Cache;
use super::compile::{compile_error, compile_text};
use super::environment::{Environment, compile_with_locals};
use super::proxy::unwrap_proxy;
use super::sandbox::SandboxKind;
use super::shebang::{self, Flags};
use super::stack::{add_text, array_capacity, push, push_field, set_field};
use super::state::State;
use super::{Host, Limits, bytecode, error, memory, return_value, sandbox};
use crate::protocol::reply::Sink;

/// The name of a script: the SHA-1 of its text in 40 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sha(pub(crate) [u8; 40]);

/// The first 16 digits tell scripts apart well enough, and are much faster to hash than all.
impl std::hash::Hash for Sha {
    #[inline]
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        state.write_u128(u128::from_ne_bytes(self.0.as_chunks().0[0]));
    }
}

impl Sha {
    /// The name of this text.
    pub(crate) fn of(source: &[u8]) -> Self {
        let mut digits = [0; 40];
        for (pair, byte) in digits.as_chunks_mut::<2>().0.iter_mut().zip(sha1_smol::Sha1::from(source).digest().bytes())
        {
            pair[0] = b"0123456789abcdef"[usize::from(byte >> 4)];
            pair[1] = b"0123456789abcdef"[usize::from(byte & 15)];
        }
        Self(digits)
    }

    /// A name as a client gives it, in either case; `None` unless it has 40 characters.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut digits: [u8; 40] = text.try_into().ok()?;
        digits.make_ascii_lowercase();
        Some(Self(digits))
    }
}

impl fmt::Display for Sha {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

impl fmt::Debug for Sha {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A compiled script. Valid for the next [`Vm::run`]; a later load or flush may evict it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Script {
    /// Its SHA-1.
    pub(crate) sha: Sha,
    /// The flags of its shebang; [`Flags::COMPAT`] if it has none.
    pub(crate) flags: Flags,
    reference: c_int,
}

/// How a run ended. The reply has been written to the sink in both cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunStatus {
    /// The script raised an error that nothing caught.
    pub(crate) failed: bool,
    /// The reply is or contains an error that did not come from a failed command, so error statistics must still count
    /// it.
    pub(crate) uncounted_error: bool,
}

/// Figures for INFO.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Memory {
    /// `used_memory_vm_eval`: bytes that Lua has allocated.
    pub(crate) vm_bytes: usize,
    /// `used_memory_scripts_eval`: bytes of cached sources.
    pub(crate) scripts_bytes: usize,
    /// `number_of_cached_scripts`.
    pub(crate) cached_scripts: usize,
}

/// One Lua state with its sandbox and its scripts.
pub(crate) struct Vm {
    pub(super) l: *mut lua_State,
    state: NonNull<State>,
    cache: Cache,
    pub(super) limits: Limits,
    /// By [`Script::reference`]: the environments of scripts that have their own.
    environments: Vec<Option<Environment>>,
    /// The next call ends before Lua would call the hook. Without a hook, each instruction is faster.
    is_short: bool,
}

// SAFETY: the Lua state and everything it points to belong to this value alone, and nothing in it is tied to a thread.
unsafe impl Send for Vm {}

/// Less garbage is not worth a full collection.
const GARBAGE_BYTES_MIN: usize = 1 << 20;

// The main stack always holds these values, so a run needs no lookup.
pub(super) const GLOBALS: c_int = 1;
const ERROR_HANDLER: c_int = 2;
/// The names of the two tables.
pub(super) const KEYS: c_int = 3;
pub(super) const ARGV: c_int = 4;
/// The table `redis` without write protection, and the metatable of an [`Environment`].
pub(super) const REDIS: c_int = 5;
pub(super) const ENVIRONMENT_METATABLE: c_int = 6;
const LAST: c_int = ENVIRONMENT_METATABLE;

/// The name of each script in its errors.
pub(super) const SCRIPT_NAME: &CStr = c"@user_script";
const COMPILE_ERROR: &[u8] = b"ERR Error compiling script (new function): ";

impl Vm {
    /// A VM without scripts. Aborts the process if the system has no memory for it.
    pub(crate) fn new(limits: Limits) -> Self {
        Self::with_sandbox(limits, SandboxKind::Scripts)
    }

    pub(super) fn with_sandbox(limits: Limits, kind: SandboxKind) -> Self {
        let state = NonNull::from(Box::leak(Box::new(State::new(limits.memory_bytes))));
        // SAFETY: the state lives until `drop`; it starts infallible, so setting up cannot fail.
        let l = unsafe {
            let l = ffi::lua_newstate(memory::allocate, state.as_ptr().cast());
            ffi::lua_atpanic(l, abort_unprotected);
            state.as_ref().main_coroutine.set(l);
            sandbox::set_up(l, &limits, kind);
            ffi::lua_pushcclosure(l, error::message_handler, 0);
            push(l, b"KEYS");
            push(l, b"ARGV");
            push_field(l, GLOBALS, b"redis");
            unwrap_proxy(l, REDIS);
            ffi::lua_createtable(l, 0, 1);
            ffi::lua_pushvalue(l, GLOBALS);
            set_field(l, ENVIRONMENT_METATABLE, b"__index");
            ffi::lua_settop(l, LAST);
            ffi::lua_createtable(l, 0, 1);
            add_text(l, b"ok", b"OK");
            state.as_ref().ok_ref.set(ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX));
            ffi::lua_gc(l, ffi::LUA_GCCOLLECT, 0);
            l
        };
        Self { l, state, cache: Cache::default(), limits, environments: Vec::new(), is_short: false }
    }

    pub(super) fn state(&self) -> &State {
        // SAFETY: this value owns the state, and only shared references to it exist.
        unsafe { self.state.as_ref() }
    }

    /// Finds or compiles a script. The error is the text of an error reply.
    ///
    /// With `keep`, later scripts of EVAL do not evict it, as SCRIPT LOAD promises. But all cached scripts together
    /// take at most half of the memory limit, so that each client can always compile and run its own. Beyond that the
    /// scripts of EVAL are evicted, then the least recently used ones. Their clients get NOSCRIPT, as after a restart.
    pub(crate) fn load(&mut self, source: &[u8], keep: bool) -> Result<Script, Vec<u8>> {
        let script = match self.cache.find_source(source) {
            Some(script) => script,
            None => {
                let script = self.compile(source)?;
                self.cache.insert(source, script);
                if !self.limit_cache_memory() {
                    self.flush();
                    return Err([COMPILE_ERROR, b"not enough memory"].concat());
                }
                script
            }
        };
        if keep {
            self.cache.keep(&script.sha);
        }
        while let Some(old) = self.cache.evict(self.limits.cached_scripts) {
            self.drop_script(old);
        }
        Ok(script)
    }

    /// Evicts scripts until the rest takes at most half of the memory limit. Returns false if the newest alone takes
    /// more.
    fn limit_cache_memory(&mut self) -> bool {
        let limit = self.limits.memory_bytes / 2;
        let used_bytes = |vm: &Self| vm.state().meter.used_bytes.get() + vm.cache.overhead_bytes();
        if used_bytes(self) <= limit {
            return true;
        }
        self.drop_arguments();
        self.collect();
        // Without a margin, each new script could cause a full collection.
        while used_bytes(self) > limit - limit / 8 {
            let evicted = self.cache.evict_many();
            if evicted.is_empty() {
                return used_bytes(self) <= limit;
            }
            evicted.into_iter().for_each(|script| self.drop_script(script));
            self.collect();
        }
        true
    }

    /// Like [`Vm::load`], but `host` can end a long compilation with [`Host::interrupt`]. Lua 5.1 takes minutes to
    /// compile some texts of a megabyte.
    pub(crate) fn load_with_host(&mut self, source: &[u8], keep: bool, host: &mut dyn Host) -> Result<Script, Vec<u8>> {
        self.begin_run(host);
        let loaded = self.load(source, keep);
        self.state().host.set(None);
        self.state().killed.set(false);
        loaded
    }

    /// The script with this SHA-1.
    pub(crate) fn find(&mut self, sha: &Sha) -> Option<Script> {
        self.cache.find(sha)
    }

    /// Whether a script with this SHA-1 is cached. Does not count as a use.
    pub(crate) fn contains(&self, sha: &Sha) -> bool {
        self.cache.contains(sha)
    }

    /// Drops all scripts, and what they changed, such as the settings of `cjson`.
    pub(crate) fn flush(&mut self) {
        let new = Self::new(self.limits);
        new.state().random.set(self.state().random.get());
        *self = new;
    }

    /// Frees all garbage.
    pub(super) fn collect(&self) {
        // SAFETY: a collection runs no code of scripts: 5.1 finalizers exist for userdata only, and the userdata that
        // scripts can make have none.
        let collect_once = || unsafe { ffi::lua_gc(self.l, ffi::LUA_GCCOLLECT, 0) };
        let meter = &self.state().meter;
        // Each collection halves Lua's buffer for concatenations and its table of strings.
        loop {
            let before = meter.used_bytes.get();
            collect_once();
            if before.saturating_sub(meter.used_bytes.get()) < GARBAGE_BYTES_MIN.max(before / 8) {
                break;
            }
        }
        meter.allocation_failed.set(false);
        meter.live_bytes.set(meter.used_bytes.get());
    }

    /// Whether the VM has grown by much since the last full collection.
    pub(super) fn has_grown(&self) -> bool {
        let meter = &self.state().meter;
        let live = meter.live_bytes.get();
        meter.used_bytes.get() > live + GARBAGE_BYTES_MIN.max(live / 8)
    }

    /// Frees garbage and the arguments of the last script, if they may take much memory.
    pub(crate) fn free_garbage(&self) {
        if self.has_grown() {
            self.drop_arguments();
            self.collect();
        }
    }

    /// Frees the arguments of the last script, which stay in the globals `KEYS` and `ARGV` until the next run.
    fn drop_arguments(&self) {
        // SAFETY: no script runs, so the main stack is as `new` laid it out.
        unsafe { set_arguments(self.l, GLOBALS, [&[], &[]]) };
    }

    /// Changes the memory limit. Evicts scripts if they take too much of it.
    pub(crate) fn set_memory_limit(&mut self, bytes: usize) {
        self.state().meter.limit_bytes.set(bytes);
        if bytes < std::mem::replace(&mut self.limits.memory_bytes, bytes) && self.cache.len() > 0 {
            self.limit_cache_memory();
        }
    }

    /// Figures for INFO.
    pub(crate) fn memory(&self) -> Memory {
        Memory {
            vm_bytes: self.state().meter.used_bytes.get(),
            scripts_bytes: self.cache.overhead_bytes(),
            cached_scripts: self.cache.len(),
        }
    }

    fn drop_script(&mut self, script: Script) {
        // `compile` made the reference, and the cache entry that contained it was removed.
        self.unreference(script.reference);
        if let Some(environment) = self.environments.get_mut(script.reference as usize).and_then(Option::take) {
            self.unreference(environment.reference);
        }
    }

    pub(super) fn unreference(&mut self, reference: c_int) {
        // SAFETY: a slot that is already free is left alone.
        unsafe { ffi::luaL_unref(self.l, ffi::LUA_REGISTRYINDEX, reference) };
    }

    fn compile(&mut self, source: &[u8]) -> Result<Script, Vec<u8>> {
        self.state().meter.allocation_failed.set(false);
        let compiled = self.compile_once(source);
        if compiled.is_ok() || !self.state().meter.allocation_failed.get() {
            return compiled;
        }
        // Garbage may have taken the memory: Lua 5.1 does not collect it when an allocation fails.
        self.drop_arguments();
        self.collect();
        self.compile_once(source)
    }

    fn compile_once(&mut self, source: &[u8]) -> Result<Script, Vec<u8>> {
        let (flags, body) = shebang::parse(source)?;
        let l = self.l;
        // SAFETY: loading is protected by Lua; after it the allocator is infallible, so nothing raises.
        unsafe {
            ffi::lua_checkstack(l, 16);
            self.state().meter.infallible.set(false);
            let status = compile_text(l, body, SCRIPT_NAME.as_ptr());
            self.state().meter.infallible.set(true);
            if status == 0 {
                // With the deprecated API, a script can read its environment, so it must not get the real table.
                let behaviour = bytecode::inspect(l);
                let mut environment = None;
                if !self.limits.deprecated_api && !behaviour.assigns_global {
                    if !behaviour.may_change_table && !behaviour.uses_redis_as_value {
                        compile_with_locals(l, body, behaviour);
                    }
                    ffi::lua_pushvalue(l, GLOBALS);
                    ffi::lua_setfenv(l, -2);
                    environment = (!behaviour.may_change_table).then(|| Environment::new(l, behaviour));
                }
                let reference = ffi::luaL_ref(l, ffi::LUA_REGISTRYINDEX);
                let len = self.environments.len().max(reference as usize + 1);
                self.environments.resize_with(len, || None);
                self.environments[reference as usize] = environment;
                Ok(Script { sha: Sha::of(source), flags, reference })
            } else {
                let text = [COMPILE_ERROR, compile_error(l)].concat();
                ffi::lua_pop(l, 1);
                Err(text)
            }
        }
    }

    /// Runs a script and writes its reply to `sink`. If the host panics, the panic resumes here after Lua has unwound.
    pub(crate) fn run(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        argv: &[&[u8]],
        host: &mut dyn Host,
        sink: &mut dyn Sink,
    ) -> RunStatus {
        let l = self.l;
        self.begin_run(host);
        let behaviour = self.environments[script.reference as usize].as_ref().map(|it| it.behaviour);
        self.state().shares_ok_table.set(behaviour.is_some_and(|it| !it.may_compare_tables));
        self.is_short = behaviour.is_some_and(|it| !it.may_reach_hook);
        // SAFETY: outside of lua_pcall the allocator is infallible, so nothing raises there; the stack was laid out by
        // `new`.
        let ran = unsafe {
            match &mut self.environments[script.reference as usize] {
                Some(environment) => environment.set_arguments(l, [keys, argv]),
                None => set_arguments(l, GLOBALS, [keys, argv]),
            }
            ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, script.reference);
            let ran = self.call(0, &script.sha.0, sink);
            if let Some(environment) = &mut self.environments[script.reference as usize] {
                environment.drop_large_arguments(l);
            }
            ran
        };
        let collects = self.needs_collection();
        if collects {
            self.drop_arguments();
        }
        self.end_run();
        if collects {
            // Cached scripts grow when they keep their arguments.
            self.limit_cache_memory();
        }
        ran
    }

    /// Whether the script has an environment of its own, because it cannot change a table.
    #[cfg(test)]
    pub(super) fn has_environment(&self, script: &Script) -> bool {
        self.environments[script.reference as usize].is_some()
    }

    /// Calls the function that is below its arguments on the stack, and writes its return value to `sink`; errors
    /// name `source_name`.
    ///
    /// # Safety
    /// Between `begin_run` and `end_run`, with function and arguments on top of the main stack.
    pub(super) unsafe fn call(&mut self, argument_count: c_int, source_name: &[u8], sink: &mut dyn Sink) -> RunStatus {
        let l = self.l;
        // SAFETY: by contract; the allocator is infallible except during the call itself.
        unsafe {
            let status = self.protected_call(argument_count, 1, ERROR_HANDLER);
            if status == 0 {
                let uncounted_error = return_value::write_reply(l, self.state().resp.get() == 3, sink);
                RunStatus { failed: false, uncounted_error }
            } else {
                let (text, counted) = error::error_reply_of(l, source_name);
                sink.error(&text);
                RunStatus { failed: true, uncounted_error: !counted }
            }
        }
    }

    /// `lua_pcall` with the hook and the limit in force. Resumes a panic of the host.
    ///
    /// # Safety
    /// As [`Vm::call`].
    pub(super) unsafe fn protected_call(&mut self, argument_count: c_int, results: c_int, handler: c_int) -> c_int {
        let l = self.l;
        // SAFETY: by contract.
        let status = unsafe {
            if std::mem::take(&mut self.is_short) && self.state().adapt_steps_limit() >= error::HOOK_PERIOD {
                ffi::lua_sethook(l, None, 0, 0);
            } else {
                error::set_hook(l);
            }
            self.state().meter.infallible.set(false);
            ffi::lua_pcall(l, argument_count, results, handler)
        };
        self.state().meter.infallible.set(true);
        if let Some(payload) = self.state().panic.take() {
            self.end_run();
            resume_unwind(payload);
        }
        status
    }

    /// Whether garbage may take more than half of the memory that live values leave free.
    fn needs_collection(&self) -> bool {
        let meter = &self.state().meter;
        let live = meter.live_bytes.get();
        meter.allocation_failed.get()
            || meter.used_bytes.get() > live + meter.limit_bytes.get().saturating_sub(live) / 2
    }

    pub(super) fn begin_run(&mut self, host: &mut dyn Host) {
        // SAFETY: only the lifetime changes; `end_run` takes the pointer back before the borrow of `run` is over.
        let host: NonNull<dyn Host> = unsafe { std::mem::transmute(NonNull::from(host)) };
        let state = self.state();
        debug_assert!(state.host.get().is_none(), "a script runs already");
        debug_assert!(state.meter.infallible.get(), "the limit applies only in protected calls");
        state.host.set(Some(host));
        state.resp.set(2);
        state.killed.set(false);
        state.steps.set(0);
        // SAFETY: growing the stack cannot fail now.
        unsafe { ffi::lua_checkstack(self.l, 16) };
    }

    pub(super) fn end_run(&mut self) {
        let state = self.state();
        state.host.set(None);
        state.killed.set(false);
        // SAFETY: still infallible; a collection runs no code of scripts.
        unsafe {
            ffi::lua_settop(self.l, LAST);
            if state.collector_touched.replace(false) {
                ffi::lua_gc(self.l, ffi::LUA_GCSETPAUSE, 200);
                ffi::lua_gc(self.l, ffi::LUA_GCSETSTEPMUL, 200);
                ffi::lua_gc(self.l, ffi::LUA_GCRESTART, 0);
            }
        }
        if self.needs_collection() {
            self.collect();
        }
    }
}

impl Drop for Vm {
    fn drop(&mut self) {
        // SAFETY: nothing uses the state after this; `with_sandbox` leaked the box.
        unsafe {
            ffi::lua_close(self.l);
            drop(Box::from_raw(self.state.as_ptr()));
        }
    }
}

impl fmt::Debug for Vm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vm").field("memory", &self.memory()).field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// Sets `KEYS` and `ARGV` in the table at stack index `globals` to new tables.
///
/// # Safety
/// On the main stack, with an infallible allocator. The table has no `__newindex`, or has both fields.
pub(super) unsafe fn set_arguments(l: *mut lua_State, globals: c_int, lists: [&[&[u8]]; 2]) {
    for (name, items) in [KEYS, ARGV].into_iter().zip(lists) {
        // SAFETY: by contract.
        unsafe {
            ffi::lua_pushvalue(l, name);
            push_list(l, items);
            ffi::lua_rawset(l, globals);
        }
    }
}

/// Pushes a new table of `items`.
///
/// # Safety
/// The allocator is infallible, and the stack has two free slots.
pub(super) unsafe fn push_list(l: *mut lua_State, items: &[&[u8]]) {
    // SAFETY: by contract.
    unsafe {
        ffi::lua_createtable(l, array_capacity(items.len()), 0);
        for (index, item) in (1..).zip(items) {
            push(l, item);
            ffi::lua_rawseti_(l, -2, index);
        }
    }
}

/// Lua calls this for an error outside of every protected call. The infallible allocator prevents such errors.
unsafe extern "C-unwind" fn abort_unprotected(_: *mut lua_State) -> c_int {
    std::process::abort()
}
