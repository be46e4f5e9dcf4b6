//! [`Scripts`]: the Lua VMs of the server, and the commands that use them.

mod cache;
mod error_recorder;
pub(crate) mod eval;
pub(super) mod function_stats;
pub(crate) mod functions;

pub(super) use cache::ScriptCache;

use super::Engine;
use crate::config::Config;
use crate::script::{self, Functions, Vm};
use function_stats::FunctionCounts;
use functions::Libraries;

/// Memory usage and content of the script cache and the function libraries.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ScriptMemory {
    pub(crate) vm_bytes: u64,
    pub(crate) cached_scripts: usize,
    pub(crate) cached_bytes: u64,
    pub(crate) functions: usize,
    pub(crate) functions_bytes: u64,
    pub(crate) functions_vm_bytes: u64,
    pub(crate) libraries: usize,
}

/// The Lua VMs. A VM is moved out while its code runs, because that code borrows the engine.
pub(crate) struct Scripts {
    vm: Option<Box<Vm>>,
    /// The VM for functions; also `None` without libraries.
    functions: Option<Box<Functions>>,
    /// The numbers of libraries and functions after the last change of the libraries.
    function_counts: FunctionCounts,
}

impl Scripts {
    pub(super) fn new(config: &Config) -> Self {
        let vm = Some(Box::new(Vm::new(script_limits(config))));
        Self { vm, functions: None, function_counts: FunctionCounts::default() }
    }

    pub(super) fn apply_config(&mut self, config: &Config) {
        self.vm.iter_mut().for_each(|vm| vm.set_memory_limit(script_memory_limit(config)));
        self.functions.iter_mut().for_each(|functions| functions.set_memory_limit(script_memory_limit(config)));
    }

    /// Lua collects its garbage only while scripts run. This full collection stops all clients.
    pub(super) fn free_garbage(&mut self) {
        self.vm.iter().for_each(|vm| vm.free_garbage());
        self.functions.iter_mut().for_each(|functions| functions.free_garbage());
    }

    /// Memory usage of scripts and functions, for INFO and MEMORY.
    pub(crate) fn memory(&self) -> ScriptMemory {
        let counts = self.function_counts();
        let functions = ScriptMemory {
            functions: counts.functions,
            functions_bytes: counts.bytes as u64,
            functions_vm_bytes: counts.vm_bytes as u64,
            libraries: counts.libraries,
            ..ScriptMemory::default()
        };
        // While a script runs, its VM cannot be measured.
        let Some(vm) = &self.vm else { return functions };
        let memory = vm.memory();
        ScriptMemory {
            vm_bytes: memory.vm_bytes as u64,
            cached_scripts: memory.cached_scripts,
            cached_bytes: memory.scripts_bytes as u64,
            ..functions
        }
    }

    /// The numbers of libraries and functions, and their memory usage. While a function runs, the memory usage of the
    /// VM is that of the time when the libraries last changed.
    pub(crate) fn function_counts(&self) -> FunctionCounts {
        let vm_bytes = self.functions.as_ref().map_or(self.function_counts.vm_bytes, |functions| functions.vm_bytes());
        FunctionCounts { vm_bytes, ..self.function_counts }
    }
}

impl Engine {
    /// This server begins to lead. A follower applies the changes of scripts and functions only to State, so both VMs
    /// are outdated.
    pub(super) fn promote_scripts(&mut self) {
        ScriptCache::of(self).forget_compiled();
        Libraries::of(self).reload();
    }
}

/// The limits of a script VM with these settings.
fn script_limits(config: &Config) -> script::Limits {
    script::Limits {
        memory_bytes: script_memory_limit(config),
        deprecated_api: config.lua_enable_deprecated_api,
        ..script::Limits::default()
    }
}

/// The memory limit of a script VM; `usize::MAX` for none.
fn script_memory_limit(config: &Config) -> usize {
    match config.lua_memory_limit_bytes {
        0 => usize::MAX,
        bytes => bytes as usize,
    }
}
