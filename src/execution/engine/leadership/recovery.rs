//! Changes the [`Role`] of the server when its journal asks for that, and rebuilds State if entries were lost.
//!
//! The journal learns of elections and losses on other threads, and only reports them. After it has reported a loss, no
//! command runs. The engine reacts in [`Engine::recover_if_lost`], at the end of the batch or before the next timer:
//!
//! | role | the journal reports | the engine | new role |
//! |---|---|---|---|
//! | `Single` | a loss, because the disk is full | demotes its parts, and rebuilds State | `Single` |
//! | `Leader` | a loss, because it no longer leads | demotes its parts, and rebuilds State | `Follower` |
//! | `Follower` | a loss, because a snapshot has arrived | rebuilds State | `Follower` |
//! | `Follower` | committed entries | applies them | `Follower` |
//! | `Follower` | that it leads in a new term | promotes its parts | `Leader` |
//! | `Follower` | that it still leads, after it has resigned | resumes | `Leader` |
//!
//! If State cannot be rebuilt, the new role is `Halted`. A leader that resigns loses no entry, so it keeps its State
//! and its clients (`planned_failover/transfer.rs`).
//!
//! `Engine::promote` and `Engine::demote` call one method of each part that has work to do, and say why their order is
//! right. What is not in the journal survives both: settings, users, cached scripts, and scheduled saves and
//! compactions. The journal of a cluster also contains the scripts, and what ACL and CONFIG SET have changed.

use crate::base::allocator::release_free_memory;
use crate::base::coverage::RareCase;
use crate::base::time::Millis;
use crate::database::dataset::Role;
use crate::execution::engine::Engine;
use crate::execution::engine::scripts::functions::Libraries;
use crate::execution::planned_failover::drain::Drains;
use crate::storage::journal::Position;

/// How often the server reads its journal before an error ends it.
const READINGS_MAX: usize = 5;

impl Engine {
    /// Whether no command may use State, because the role forbids that, or because the journal has lost entries.
    #[inline]
    pub(crate) fn is_stale(&self) -> bool {
        self.journal.is_lost() || !self.dataset.leads()
    }

    /// Whether this server runs commands. In a cluster only the leader does.
    pub(crate) fn leads(&self) -> bool {
        !self.is_stale()
    }

    pub(in crate::execution::engine) fn is_halted(&self) -> bool {
        self.dataset.role() == Role::Halted
    }

    /// Does what the journal asks for. Returns true if State was stale, whatever the role is now.
    ///
    /// After a loss all connections are closed. Clients that wait for a reply get none, not even an error, because
    /// their request may have been committed.
    pub(crate) fn recover_if_lost(&mut self) -> bool {
        if !self.is_stale() {
            return false;
        }

        // A further loss can interrupt the reading of the journal. That is no failure: the next call begins again.
        if let Err(error) = self.recover().and_then(|()| self.follow())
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
        self.dataset.halt();
        self.shut_down(1);
    }

    /// Rebuilds State if the journal has lost entries.
    fn recover(&mut self) -> Result<(), String> {
        if !self.journal.is_lost() {
            return Ok(());
        }
        match self.dataset.role() {
            Role::Single => {
                let kept = self.committed();
                let start = self.demote("A write did not fit on the disk");
                self.rebuild()?;
                self.continue_alone(start, kept);
                Ok(())
            }
            Role::Leader => {
                self.demote("This node no longer leads");
                self.rebuild()
            }
            Role::Follower => {
                RareCase::FollowerDiscardsState.reach();
                self.rebuild()
            }
            Role::Halted => Ok(()),
        }
    }

    /// On a follower, applies the new entries of the leader, and begins to lead if this server was elected.
    fn follow(&mut self) -> Result<(), String> {
        if self.dataset.role() != Role::Follower {
            return Ok(());
        }

        let mut applied_bytes = 0;
        self.journal.take_committed(&mut |entry| {
            applied_bytes += entry.effects.as_bytes().len();
            self.dataset.apply(&entry)
        })?;
        self.adopt_cluster_settings();
        self.defragment(applied_bytes);
        self.local.handovers.drop_outdated(&*self.journal);

        // The journal returns a term only after it has passed on all entries, so State and settings are complete.
        match self.journal.try_lead() {
            Some(term) if term == self.dataset.term() => self.resume(),
            Some(term) => self.promote(term),
            None => {}
        }
        Ok(())
    }

    /// Begins to lead in a new term. No request or timer runs until all parts are ready.
    fn promote(&mut self, term: u64) {
        // First, because this compares the new term with the old one, and the handover with a journal that has no entry
        // of the new term yet.
        let handover = self.promote_transfer(term);

        // Server time is set here, so each later step counts from the right time.
        self.stop_stall_watch();
        let outage = self.measure_outage().filter(|_| handover.is_none());
        self.dataset.promote(term);
        let outage = outage.and_then(|outage| self.pass_outage(outage));
        tracing::info!("This server leads the cluster in term {term}");

        // These parts drop what they know from an earlier term, and read State. They append no entry and do not depend
        // on each other, so their order is free.
        self.local.pause.promote().iter().for_each(|session| self.wake(session));
        self.local.drains = Drains::default();
        self.promote_scripts();
        self.await_lock_owners();
        self.restart_following();
        self.dataset.recorder.observed_mut().restart(self.dataset.now);
        self.local.view.promote();
        self.local.sweep.restart();
        self.local.sleepers.took_over(self.dataset.now);

        // The first entries of the term. The extensions come first, because they must not follow the later time. Then
        // comes the level, so that a node which is too old stops before an entry that it cannot apply.
        if let Some(outage) = outage {
            self.extend_locks(outage);
            self.rewind_clock(self.dataset.now);
        }
        self.require_minimum_level();
        self.apply_wall_clock_step();
        self.begin_serving(handover.is_some());
        self.raise_tokens_after_reset();

        // Last, because this runs the blocked commands again, which can use every part. But it precedes the timers,
        // because a key that expires must find its watches and its waiters.
        if let Some(handover) = handover {
            self.import_clients(handover);
        }
        self.local.timer.request(self.dataset.now);
    }

    /// Leads again in the term in which this server has resigned. No other node has led, so all parts are still right.
    fn resume(&mut self) {
        RareCase::LeaderResumes.reach();
        self.dataset.resume();
        if !self.dataset.state.locks.sessions().has_holds() {
            // `end_transfer` may have closed the connections that held session locks.
            self.await_lock_owners();
        }
        tracing::warn!("No other node leads the cluster: this server continues");
    }

    /// Makes each part drop what depends on lost changes. The caller must then rebuild State, which also ends the role
    /// of a leader. Returns the server time at which this began.
    fn demote(&mut self, why: &str) -> Millis {
        RareCase::LeaderDiscardsState.reach();
        tracing::warn!("{why}: closing all connections and loading the data again. No acknowledged change is lost");
        self.dataset.read_clock();
        self.stop_stall_watch();
        let start = self.dataset.now;

        // The clients go while the old State still has their session locks. An observer may have paused some of them,
        // so it comes first.
        self.notify(|observer, engine| observer.journal_lost(engine));
        self.close_connections(false);
        self.storage().restart_snapshot();

        // Last, so that nothing which the steps above have recorded reaches the journal. The new recorder has no
        // settings yet.
        self.dataset.restart_recorder(self.wants_entries());
        self.local.copy_settings(&mut self.dataset);
        start
    }

    /// A single server continues after a recovery that began at `start`, and has `kept` the entries up to this one.
    fn continue_alone(&mut self, start: Millis, kept: Position) {
        assert_eq!(self.dataset.role(), Role::Single, "no other node can take over");

        // No holder could renew its lock meanwhile. The clock comes first, because the next steps append entries.
        self.rewind_clock(start);
        self.apply_wall_clock_step();
        self.begin_serving(false);
        self.repeat_lost_extensions(kept);

        // A journal loses no entry before its first snapshot is complete, but the engine may not have seen that result.
        self.first_snapshot_ended(&Ok(()));

        // The rebuilt State has a new timer wheel.
        self.local.timer.request(self.dataset.now);
    }

    /// Loads the data at the start, or when the server joins a cluster. After an error no command or timer runs.
    pub(crate) fn load(&mut self) -> Result<(), String> {
        while let Err(error) = self.rebuild() {
            let has_new_snapshot = self.dataset.role() == Role::Follower && self.journal.is_lost();
            if !has_new_snapshot {
                self.dataset.halt();
                return Err(error);
            }
        }
        // Some copies also depend on State, for example on its source.
        self.local.copy_settings(&mut self.dataset);
        Ok(())
    }

    /// Replaces State by one that is built from the committed entries. A node of a cluster follows afterwards.
    pub(in crate::execution::engine) fn rebuild(&mut self) -> Result<(), String> {
        // The role comes first, because it decides whose time the new State gets. A node that was elected meanwhile
        // begins to lead once State is complete.
        if self.journal.try_lead() != Some(self.dataset.term()) {
            self.dataset.step_down();
        }

        // Frees the memory of the old State before the new one needs it. The allocator would keep much of what another
        // thread has loaded.
        let sessions = self.storage().discard_state();
        release_free_memory();
        self.read_journal()?;
        self.dataset.state.attach_sessions(sessions);

        // The parts that keep something derived from State. The settings come first, because the others use them.
        self.local.node_settings.state_replaced();
        self.adopt_cluster_settings();
        self.restart_following();
        self.await_lock_owners();
        Libraries::of(self).reload();
        Ok(())
    }

    /// Builds State from the journal. Another thread may remove files meanwhile that a snapshot has replaced. So a
    /// reading can fail although the journal is sound, and another one succeeds.
    fn read_journal(&mut self) -> Result<(), String> {
        let mut left = READINGS_MAX;
        loop {
            left -= 1;
            match self.dataset.install(|take| self.journal.recover(take)) {
                Err(error) if left > 0 && !self.journal.is_lost() => {
                    RareCase::JournalIsReadAgain.reach();
                    tracing::warn!("Cannot read the journal, trying again: {error}");
                }
                read => return read,
            }
        }
    }
}

#[cfg(test)]
mod tests;
