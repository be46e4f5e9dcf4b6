//! Finds the scripts of clients, and replicates them.
//!
//! The leader of a cluster adds the scripts of its clients to State, so that the next leader knows them too, and no
//! client gets NOSCRIPT after a change of the leader. A new leader compiles a script when a client first runs it.
//!
//! A single server does not do this: it forgets its scripts when it ends, as Redis does.

use super::Scripts;
use crate::base::limits::{COMPILE_TIMEOUT_US, STORED_SCRIPT_BYTES_MAX, STORED_SCRIPT_BYTES_MIN};
use crate::base::time::Clock;
use crate::config::Config;
use crate::database::command::Flags;
use crate::database::dataset::Dataset;
use crate::database::keyspace::{Recorder, ScriptChange, ScriptSource, State};
use crate::execution::engine::commands::RegisteredCommand;
use crate::execution::engine::scripts::functions::LoadingHost;
use crate::execution::engine::{Engine, ServerContext};
use crate::protocol::request::Argv;
use crate::script::{self, Script, Sha, Vm};
use crate::storage::journal::WriteClass;

impl ServerContext<'_> {
    /// Adds a script that the client has sent, and that was compiled, to State. If the disk is almost full, only this
    /// leader knows the script: the client may need it to release a lock.
    pub(super) fn replicate_script(&mut self, sha: &Sha, text: &[u8], source: ScriptSource) {
        let engine = &mut *self.engine;
        if ScriptCache::of(engine).are_replicated {
            engine.dataset.recorder.touch_libraries();
            if engine.check_journal(WriteClass::Growth).is_ok() && engine.check_new_data(text.len()).is_ok() {
                let bytes_max = ScriptCache::of(engine).stored_bytes_max();
                engine.dataset.state.scripts.add(&mut engine.dataset.recorder, &sha.0, text, source, bytes_max);
            }
        }
    }
}

/// The scripts that this server knows: compiled in its VM, or as texts in State. No script may be running.
pub(in crate::execution::engine) struct ScriptCache<'a> {
    scripts: &'a mut Scripts,
    state: &'a mut State,
    recorder: &'a mut Recorder,
    config: &'a Config,
    clock: &'a Clock,
    /// Whether State gets the scripts of clients.
    are_replicated: bool,
    /// The server time when the request began.
    now_us: i64,
}

impl<'a> ScriptCache<'a> {
    #[inline(always)]
    pub(in crate::execution::engine) fn of(engine: &'a mut Engine) -> Self {
        let (are_replicated, now_us) = (engine.dataset.term() > 0, engine.batch.now_us());
        let Dataset { state, recorder, clock, .. } = &mut engine.dataset;
        let (scripts, config) = (&mut engine.local.scripts, &engine.local.config);
        Self { scripts, state, recorder, config, clock, are_replicated, now_us }
    }

    fn vm(&mut self) -> &mut Vm {
        self.scripts.vm.as_deref_mut().expect("no script runs")
    }

    /// Finds or compiles the script of a client.
    pub(super) fn load(&mut self, source: &[u8], keep: bool) -> Result<Script, Vec<u8>> {
        let vm = self.scripts.vm.as_deref_mut().expect("no script runs");
        let until_us = self.now_us + COMPILE_TIMEOUT_US;
        vm.load_with_host(source, keep, &mut LoadingHost::new(self.clock, until_us, "it takes too long"))
    }

    /// The flags of the command. For EVAL, FCALL and their variants, the flags that the script or function declares, if
    /// it declares any (Redis 7.0).
    pub(in crate::execution::engine) fn request_flags(&mut self, row: &RegisteredCommand, argv: Argv<'_>) -> Flags {
        let declared = match (row.spec.name, argv) {
            ("eval" | "eval_ro", [_, source, ..]) => self.load(source, false).ok().map(|script| script.flags),
            ("evalsha" | "evalsha_ro", [_, sha, ..]) => {
                Sha::parse(sha).and_then(|sha| self.find(&sha)).map(|script| script.flags)
            }
            ("fcall" | "fcall_ro", [_, name, ..]) => {
                let functions = self.scripts.functions.as_ref();
                functions.and_then(|functions| functions.find(name)).map(|function| function.flags)
            }
            _ => None,
        };
        let Some(declared) = declared.filter(|flags| !flags.contains(script::Flags::COMPAT)) else {
            return row.spec.flags;
        };
        let mut flags = row.spec.flags - Flags::MAY_REPLICATE;
        if !declared.contains(script::Flags::NO_WRITES) {
            flags |= Flags::WRITE;
            flags.set(Flags::DENYOOM, !declared.contains(script::Flags::ALLOW_OOM));
        }
        flags
    }

    /// The limit for the texts of each [`ScriptSource`]. Scripts must leave most of `maxmemory` to the keys, because
    /// a restart does not remove them.
    fn stored_bytes_max(&self) -> usize {
        match self.config.effective_maxmemory_bytes() as usize {
            0 => STORED_SCRIPT_BYTES_MAX,
            limit => (limit / 16).clamp(STORED_SCRIPT_BYTES_MIN, STORED_SCRIPT_BYTES_MAX),
        }
    }

    /// The compiled script with this SHA-1.
    #[inline]
    pub(super) fn find(&mut self, sha: &Sha) -> Option<Script> {
        let compiled = self.vm().find(sha);
        if !self.are_replicated {
            return compiled;
        }
        self.recorder.touch_libraries();
        let stored = self.state.scripts.find(&sha.0);
        if compiled.is_some() {
            return compiled;
        }
        let (text, source) = stored?;
        let vm = self.scripts.vm.as_deref_mut().expect("no script runs");
        // If it does not fit into the memory limit of this server, the client sends the text and gets that error.
        vm.load(text, source == ScriptSource::Load).ok()
    }

    /// Whether a script with this SHA-1 is known. Does not count as a use.
    pub(super) fn contains(&mut self, sha: &Sha) -> bool {
        if !self.are_replicated {
            return self.vm().contains(sha);
        }
        self.recorder.touch_libraries();
        self.vm().contains(sha) || self.state.scripts.contains(&sha.0)
    }

    /// Removes all scripts.
    pub(super) fn flush(&mut self) {
        self.vm().flush();
        if !self.state.scripts.is_empty() {
            self.state.scripts.change(self.recorder, ScriptChange::Flush);
        }
    }

    /// Removes the compiled scripts, for a server that begins to lead: another leader may have removed some of them.
    pub(super) fn forget_compiled(&mut self) {
        self.vm().flush();
    }
}
