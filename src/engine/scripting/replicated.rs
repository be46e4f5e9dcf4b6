//! The leader of a cluster adds the scripts of its clients to State, so that the next leader knows them too, and no
//! client gets NOSCRIPT after a change of the leader. A new leader compiles a script when a client first runs it.
//!
//! A single server does not do this: it forgets its scripts when it ends, as Redis does.

use crate::engine::Engine;
use crate::journal::WriteClass;
use crate::keyspace::{ScriptChange, ScriptSource};
use crate::script::{Script, Sha};

impl Engine {
    fn replicates_scripts(&self) -> bool {
        self.replica.term() > 0
    }

    /// Must be called when a client has sent the text of a script, and the text was compiled. If the disk is almost
    /// full, only this leader knows the script: the client may need it to release a lock.
    pub(super) fn replicate_script(&mut self, sha: &Sha, text: &[u8], source: ScriptSource) {
        if self.replicates_scripts() {
            self.replica.recorder.touch_libraries();
            if self.check_journal(WriteClass::Growth).is_ok() && self.check_new_data(text.len()).is_ok() {
                let bytes_max = self.stored_script_bytes_max();
                self.replica.state.scripts.add(&mut self.replica.recorder, &sha.0, text, source, bytes_max);
            }
        }
    }

    /// The limit for the texts of each [`ScriptSource`]. Scripts must leave most of `maxmemory` to the keys, because
    /// a restart does not remove them.
    fn stored_script_bytes_max(&self) -> usize {
        const BYTES_MIN: usize = 1 << 20;
        const BYTES_MAX: usize = 64 << 20;
        match self.local.config.maxmemory_bytes as usize {
            0 => BYTES_MAX,
            limit => (limit / 16).clamp(BYTES_MIN, BYTES_MAX),
        }
    }

    /// The compiled script with this SHA-1.
    pub(super) fn find_script(&mut self, sha: &Sha) -> Option<Script> {
        let compiled = self.vm().find(sha);
        if !self.replicates_scripts() {
            return compiled;
        }
        self.replica.recorder.touch_libraries();
        let stored = self.replica.state.scripts.find(&sha.0);
        if compiled.is_some() {
            return compiled;
        }
        let (text, source) = stored?;
        let vm = self.local.vm.as_deref_mut().expect("no script runs");
        // If it does not fit into the memory limit of this server, the client sends the text and gets that error.
        vm.load(text, source == ScriptSource::Load).ok()
    }

    /// Whether a script with this SHA-1 is known. Does not count as a use.
    pub(super) fn knows_script(&mut self, sha: &Sha) -> bool {
        if !self.replicates_scripts() {
            return self.vm().contains(sha);
        }
        self.replica.recorder.touch_libraries();
        self.vm().contains(sha) || self.replica.state.scripts.contains(&sha.0)
    }

    /// Removes all scripts.
    pub(super) fn flush_scripts(&mut self) {
        self.vm().flush();
        if !self.replica.state.scripts.is_empty() {
            self.replica.state.scripts.change(&mut self.replica.recorder, ScriptChange::Flush);
        }
    }

    /// Must be called when this server begins to lead: another leader may have removed scripts that this one compiled
    /// earlier.
    pub(in crate::engine) fn forget_compiled_scripts(&mut self) {
        self.vm().flush();
    }
}
