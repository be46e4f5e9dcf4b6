//! Recovers when the journal has lost entries that were not committed. State then contains changes that are lost, and
//! clients wait for replies that the server must not send.
//!
//! After the journal reports the loss, no command runs. At the end of the batch, or before the next timer, the engine
//! closes all connections and rebuilds State from the committed entries. It keeps what is not in the journal: settings,
//! users, cached scripts, CLIENT PAUSE, and scheduled saves and compactions.
//!
//! A single server loses entries only if its disk has no space for them. Its leases do not run while it rebuilds State.
//!
//! In a cluster the journal reports a loss when this server is no longer the leader. The server then follows: it
//! applies the entries of the new leader, runs no command, and leads again when it is elected. That ends CLIENT PAUSE.
//! The journal of a cluster also contains the scripts, and what ACL and CONFIG SET have changed for all nodes.

use crate::base::allocator::release_free_memory;
use crate::database::keyspace::{Recorder, ScanOrder};
use crate::execution::engine::Engine;
use crate::execution::engine::scripts::ScriptCache;
use crate::execution::engine::scripts::functions::Libraries;
use crate::execution::planned_failover::drain::Drains;
use crate::storage::journal::Progress;

/// How often the server reads its journal before an error ends it.
const READINGS_MAX: usize = 5;

impl Engine {
    /// Whether no command may use State, because the journal has lost entries, State could not be rebuilt, or this
    /// server follows another one.
    #[inline]
    pub(crate) fn is_stale(&self) -> bool {
        self.journal.is_lost() || self.halted || !self.replica.leads()
    }

    /// Whether this server runs commands. In a cluster only the leader does.
    pub(crate) fn leads(&self) -> bool {
        !self.is_stale()
    }

    /// If the journal has lost entries, closes all connections, rebuilds State from the committed entries and returns
    /// true. Clients that wait for a reply get none, not even an error, because their request may have been committed.
    /// If State cannot be rebuilt, this returns true too; the server ends, and no command runs before that.
    ///
    /// A follower applies the entries of the leader, and begins to lead if it was elected. This returns true then, too.
    pub(crate) fn recover_if_lost(&mut self) -> bool {
        if !self.is_stale() {
            return false;
        }
        // After another loss, which can interrupt the recovery, the next call begins again.
        if !self.halted
            && let Err(error) = self.recover().and_then(|()| self.follow())
            && !self.journal.is_lost()
        {
            self.end_without_data(&error);
        }
        true
    }

    /// Ends the server, because State could not be rebuilt. No command runs before that.
    pub(in crate::execution::engine) fn end_without_data(&mut self, error: &str) {
        tracing::error!("Cannot rebuild the data set from the journal: {error}");
        self.halt();
    }

    /// Ends the server with an error. No command runs before that.
    pub(crate) fn halt(&mut self) {
        self.halted = true;
        self.shut_down(1);
    }

    /// Applies new entries of the leader. Begins to lead if this server was elected.
    fn follow(&mut self) -> Result<(), String> {
        if self.replica.leads() {
            return Ok(());
        }
        let mut applied_bytes = 0;
        self.journal.take_committed(&mut |entry| {
            applied_bytes += entry.effects.as_bytes().len();
            self.replica.apply(&entry)
        })?;
        self.adopt_cluster_settings();
        self.defragment(applied_bytes);
        self.local.handovers.drop_outdated(&*self.journal);
        let Some(term) = self.journal.try_lead() else { return Ok(()) };
        if term == self.replica.term() {
            self.replica.resume();
            if !self.replica.state.sessions.has_holds() {
                // `end_transfer` may have closed the connections that held session locks.
                self.await_lock_owners();
            }
            tracing::warn!("No other node leads the cluster: this server continues");
            return Ok(());
        }
        if self.local.pause.is_transferring() && term > self.replica.term() + 1 {
            // Another node may have led since the transfer began, and served the clients of this one.
            self.local.pause.set_transferring(false);
            self.release_clients();
        }
        let handover = self.local.handovers.take_fitting(term, &*self.journal);
        self.replica.promote(term);
        self.replica.state.scan_order = ScanOrder::new(term);
        if !self.local.pause.is_transferring() {
            // The time may have gone back since this server last led, so an old CLIENT PAUSE could seem to continue.
            self.local.pause.end().iter().for_each(|session| self.wake(session));
        }
        ScriptCache::of(self).forget_compiled();
        self.await_lock_owners();
        self.replica.recorder.observed_mut().restart(self.replica.now);
        self.local.observers.iter_mut().for_each(|observer| observer.leadership_began());
        tracing::info!("This server leads the cluster in term {term}");
        Libraries::of(self).reload();
        self.require_minimum_level();
        self.apply_wall_clock_step();
        self.restart_following();
        self.local.drains = Drains::default();
        if let Some(handover) = handover {
            self.import_clients(handover);
        }
        self.local.timer.request(self.replica.now);
        Ok(())
    }

    fn recover(&mut self) -> Result<(), String> {
        let Progress::Lost { .. } = self.journal.progress() else { return Ok(()) };
        if !self.replica.leads() {
            // A snapshot of the leader has replaced the entries that this server has applied.
            return self.rebuild();
        }
        let why = if self.replica.term() > 0 { "This node no longer leads" } else { "A write did not fit on the disk" };
        tracing::warn!("{why}: closing all connections and loading the data again. No acknowledged change is lost");
        self.replica.read_clock();
        let start = self.replica.now;
        self.notify(|observer, engine| observer.journal_lost(engine));
        self.close_connections(false);
        self.storage().restart_snapshot();
        let recorder = Recorder::new(self.wants_entries());
        let lost = std::mem::replace(&mut self.replica.recorder, recorder);
        self.replica.recorder.stats = lost.stats;
        self.replica.recorder.observation = lost.observation.map(|it| Box::new(it.after_journal_loss()));
        // The newest RDB file may contain lost changes, so it must be saved again.
        self.replica.recorder.dirty = lost.dirty + 1;
        self.local.copy_settings(&mut self.replica);
        self.rebuild()?;
        if !self.replica.leads() {
            return Ok(());
        }
        // No holder could renew its lock meanwhile.
        self.rewind_clock(start);
        self.apply_wall_clock_step();
        self.repeat_lease_extension();
        // A log loses no entry before its first snapshot is complete. The engine may not have seen that result.
        self.first_snapshot_ended(&Ok(()));
        // The rebuilt State has a new timer wheel.
        self.local.timer.request(self.replica.now);
        Ok(())
    }

    /// Loads the data at the start, or when the server joins a cluster. After an error no command or timer runs.
    pub(crate) fn load(&mut self) -> Result<(), String> {
        while let Err(error) = self.rebuild() {
            // A snapshot of the leader may have replaced the files meanwhile.
            if self.replica.leads() || !self.journal.is_lost() {
                self.halted = true;
                return Err(error);
            }
        }
        // Some copies also depend on State, for example on its source.
        self.local.copy_settings(&mut self.replica);
        Ok(())
    }

    /// Replaces State by one that is built from the committed entries.
    pub(in crate::execution::engine) fn rebuild(&mut self) -> Result<(), String> {
        if self.journal.try_lead() != Some(self.replica.term()) {
            // If it was elected meanwhile, it begins to lead once State is complete.
            self.replica.step_down();
        }
        // Frees the memory of the old State before the new one needs it. The allocator would keep much of what another
        // thread has loaded.
        let sessions = self.storage().discard_state();
        release_free_memory();
        self.read_journal()?;
        self.replica.state.attach_sessions(sessions);
        self.local.node_settings.state_replaced();
        self.adopt_cluster_settings();
        self.restart_following();
        self.await_lock_owners();
        Libraries::of(self).reload();
        Ok(())
    }

    /// Builds State from the journal. Another thread may remove files meanwhile that a snapshot has replaced. So a
    /// reading can fail although the log is sound, and another one succeeds.
    fn read_journal(&mut self) -> Result<(), String> {
        let mut left = READINGS_MAX;
        loop {
            left -= 1;
            match self.replica.install(|take| self.journal.recover(take)) {
                Err(error) if left > 0 && !self.journal.is_lost() => {
                    tracing::warn!("Cannot read the journal, trying again: {error}");
                }
                read => return read,
            }
        }
    }
}

#[cfg(test)]
mod tests;
