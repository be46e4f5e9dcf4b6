//! The data set of this server, and the server time at which it is read and changed.
//!
//! [`Dataset`] is the one owner of State, of the clock and of the role. A *leader* runs commands, which change State
//! through a [`DbHandle`], and deletes keys whose deadline has passed. A *follower* only applies the entries that the
//! leader has written ([`Dataset::apply`]): no key expires, and its clock has no effect. A single server always leads.
//!
//! [`Dataset::install`] replaces State by what the entries of a journal or a snapshot make. A restart and the loss of
//! journal entries both use that function.
//!
//! Server time belongs to the leader. Each entry carries it, and while any lease runs, the leader also logs it once a
//! second. A new leader continues from the newest entry, and then adds the [outage](crate::lock::leases::outage) if
//! that was long. The time of a leader does not pass a [stall](crate::lock::leases::stall) until the engine ends that.

use crate::base::mistake::Mistake;
use crate::base::time::{Clock, ClockAnchor, Deadline, Millis};
use crate::data_types::value::EncodingLimits;
use crate::database::command::Packer;
use crate::database::effect::apply::{apply, apply_with, fits_level};
use crate::database::keyspace::{DbHandle, LockCursor, Recorder, ScanOrder, State};
use crate::lock::leases::stall::StallWatch;
use crate::lock::leases::watchdog::Rules;
use crate::storage::journal::{Entry, Position};
use std::sync::Arc;

/// Receives the entries that make a State, in order.
pub(crate) type TakeEntry<'a> = dyn FnMut(Entry) -> Result<(), String> + 'a;

/// A server ignores a smaller change of the difference between wall time and server time.
pub(crate) const CLOCK_STEP_MS: i64 = 100;

/// What a server may do with State. Only the methods of [`Dataset`] change it:
///
/// ```text
///         step_down             promote, resume
/// Single -----------> Follower -----------------> Leader        each role ------> Halted
///                              <-----------------                          halt
///                               step_down, resign
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Runs commands, and has no cluster. A node has this role only until it loads its journal.
    Single,
    /// Runs commands for a cluster.
    Leader,
    /// Applies the entries of the leader, or waits for one.
    Follower,
    /// Does neither, because the server is about to end. Its time stands still.
    Halted,
}

/// State, what the running command records about its changes, and server time.
pub(crate) struct Dataset {
    /// The data set.
    pub(crate) state: State,
    /// What the running command changed and read.
    pub(crate) recorder: Recorder,
    /// When values change their encoding.
    pub(crate) limits: EncodingLimits,
    /// Server time and wall time.
    pub(crate) clock: Arc<Clock>,
    /// Server time, frozen while a command, a script or a transaction runs. On a follower: the time of the newest
    /// entry.
    pub(crate) now: Millis,
    /// Time of the newest entry that this server has written or loaded as a leader.
    pub(crate) newest_entry: Millis,
    /// Says how far `now` may advance.
    pub(crate) stalls: StallWatch<Position>,
    /// The setting `lock-session-timeout`.
    session_timeout_ms: i64,
    /// The setting `lock-watchdog`.
    watchdog: Rules,
    role: Role,
    term: u64,
}

impl Dataset {
    /// Empty databases of a single server.
    pub(crate) fn new(databases: usize, limits: EncodingLimits, recording: bool, clock: Arc<Clock>) -> Self {
        let now = clock.now();
        let (state, recorder) = (State::new(databases, now), Recorder::new(recording));
        Self {
            state,
            recorder,
            limits,
            clock,
            now,
            newest_entry: now,
            stalls: StallWatch::default(),
            session_timeout_ms: 0,
            watchdog: Rules::default(),
            role: Role::Single,
            term: 0,
        }
    }

    pub(crate) fn role(&self) -> Role {
        self.role
    }

    /// Whether this server runs commands and deletes keys whose deadline has passed.
    #[inline]
    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, Role::Single | Role::Leader)
    }

    /// The newest term in which this server has led; 0 on a single server.
    pub(crate) fn term(&self) -> u64 {
        self.term
    }

    /// Begins to lead in `term`, after all entries of earlier terms were applied. State does not know which keys are
    /// locks, until the caller has called [`State::recheck_locks`] for all keys.
    pub(crate) fn promote(&mut self, term: u64) {
        assert_eq!(self.role, Role::Follower, "only a follower is elected");
        assert!(term > self.term, "a node leads once in each term");
        (self.role, self.term, self.newest_entry) = (Role::Leader, term, self.now);
        self.state.scan_order = ScanOrder::new(term);
        self.recorder.recall_names(&self.state);

        // A cluster without entries has no time yet.
        let mut has_time = self.now > Millis::default();
        Mistake::TrustOwnClock.replace(&mut has_time, false);
        if has_time {
            self.clock.continue_from(self.now);
        }
        self.read_clock();
    }

    /// Begins to follow. State may contain changes that other nodes do not know: the caller must replace it with
    /// [`Dataset::install`].
    pub(crate) fn step_down(&mut self) {
        self.stalls.stop();

        // A node can join its cluster while it ends.
        if self.role != Role::Halted {
            self.role = Role::Follower;
        }
    }

    /// Ends the leadership of this server. State stays, because all of its changes are committed.
    pub(crate) fn resign(&mut self) {
        assert_eq!(self.role, Role::Leader, "only the leader of a cluster resigns");
        debug_assert!(self.recorder.entry.effects.is_empty(), "all changes are in the journal");
        self.role = Role::Follower;
        // Later entries may have any time after this.
        self.now = self.newest_entry;
        self.state.locks.sessions_mut().suspend();
    }

    /// Leads again after [`Dataset::resign`], in the same term.
    pub(crate) fn resume(&mut self) {
        assert_eq!(self.role, Role::Follower, "this server has resigned");
        assert!(self.term > 0, "only the leader of a cluster resigns");
        self.role = Role::Leader;
        self.read_clock();
    }

    /// Ends all work on State for good. A leader reads the clock once more, so that its last entry has this time.
    pub(crate) fn halt(&mut self) {
        self.read_clock();
        self.role = Role::Halted;
    }

    /// Forgets what was recorded about changes, because the journal has lost some of them. The statistics stay.
    pub(crate) fn restart_recorder(&mut self, is_recording: bool) {
        let lost = std::mem::replace(&mut self.recorder, Recorder::new(is_recording));
        self.recorder.stats = lost.stats;
        self.recorder.observation = lost.observation.map(|it| Box::new(it.after_journal_loss()));
        // The newest RDB file may contain lost changes, so it must be saved again.
        self.recorder.dirty = lost.dirty + 1;
    }

    /// Applies the next entry of the leader that this server follows.
    ///
    /// # Errors
    /// The text of an effect that cannot be applied. State is invalid then.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), String> {
        assert_eq!(self.role, Role::Follower, "a leader has made its changes itself");
        debug_assert!(entry.at >= self.now, "server time never goes back");
        apply(&mut self.state, entry, &self.limits)?;
        debug_assert!(fits_level(entry, self.state.feature_level), "the leader logs only what all members can apply");
        self.now = entry.at;
        // The next dump.rdb contains them.
        self.recorder.dirty += entry.effects.len() as u64;
        Ok(())
    }

    /// The time of a snapshot. In a cluster that is the time of the newest entry: if this server fails, the next leader
    /// continues from there, and time must not go back.
    pub(crate) fn snapshot_time(&self) -> Millis {
        if self.role == Role::Leader { self.newest_entry } else { self.now }
    }

    /// How server time runs. A follower does not know the clock of the leader, and continues from the newest entry.
    pub(crate) fn clock_anchor(&self) -> ClockAnchor {
        let mut anchor = self.clock.anchor();
        if !self.leads() {
            anchor.ahead_us += self.now.0 * 1000 - self.clock.now_us();
        }
        anchor
    }

    /// [`Dataset::advance_to`] the present. `now` does not change until the next call.
    pub(crate) fn read_clock(&mut self) -> bool {
        self.advance_to(self.clock.now_us())
    }

    /// Sets `now` to a time that was read from the clock. Returns false instead if a stall lies before that. No effect
    /// on a follower: its time is that of the leader, and it continues from there when it leads.
    #[inline]
    pub(crate) fn advance_to(&mut self, now_us: i64) -> bool {
        if !self.leads() {
            return true;
        }
        let now = Millis(now_us.div_euclid(1000));
        if !self.stalls.lets_pass(self.now, now) {
            return false;
        }

        self.now = now;
        self.state.locks.sessions_mut().extend(now, self.session_timeout_ms);
        true
    }

    /// Applies the setting `lock-session-timeout`.
    pub(crate) fn set_session_timeout(&mut self, timeout_ms: i64) {
        self.session_timeout_ms = timeout_ms;
        self.advance_to(self.now.0 * 1000);
    }

    pub(crate) fn set_watchdog(&mut self, rules: Rules) {
        self.watchdog = rules;
        self.update_watchdog();
    }

    /// Applies `lock-watchdog` to a State that has replaced the earlier one.
    pub(crate) fn update_watchdog(&mut self) {
        self.state.set_watchdog_rules(self.watchdog.clone());
        if !self.watchdog.is_empty() {
            self.recorder.locks.follow_holders();
        }
    }

    /// Gives each session lock a whole lease, in which its owner can take it again. Keeps a longer lease, because
    /// `lock-session-timeout` may have been longer when the owner got its token. No effect on a follower.
    pub(crate) fn restart_session_locks(&mut self) {
        if let Some(deadline) = Deadline::after(self.now, self.session_timeout_ms).filter(|_| self.leads()) {
            (0..self.state.databases()).for_each(|db| self.db_handle(db).extend_session_leases(deadline));
        }
    }

    /// Database `db` at this moment.
    pub(crate) fn db_handle(&mut self, db: usize) -> DbHandle<'_> {
        self.state.db_handle(&mut self.recorder, db, self.now)
    }

    /// Whether a timer of a key is due.
    pub(crate) fn is_expiry_due(&self) -> bool {
        self.state.next_deadline().is_some_and(|at| at <= self.now)
    }

    /// Whether State may contain expired keys. The locks of an ended session expire without a timer. A source may still
    /// renew a key whose deadline has passed here.
    pub(crate) fn has_expired_keys(&self) -> bool {
        !self.state.has_source() && (self.is_expiry_due() || self.state.locks.sessions().has_ended())
    }

    /// Wall time minus server time, if it differs from the offset in State by more than 100 ms.
    pub(crate) fn stepped_wall_offset_ms(&self) -> Option<i64> {
        let measure = || self.measure_wall_step(self.clock.now_us());
        // Twice, because a pause of this thread between the two clocks looks like a step.
        measure().and_then(|_| measure())
    }

    /// One measurement for [`Dataset::stepped_wall_offset_ms`], with a server time that the caller has just read.
    pub(crate) fn measure_wall_step(&self, now_us: i64) -> Option<i64> {
        let offset_ms = (self.clock.wall_us() - now_us).div_euclid(1000);
        ((offset_ms - self.state.wall_offset_ms()).abs() > CLOCK_STEP_MS).then_some(offset_ms)
    }

    /// Deletes one key whose deadline has passed. False if there is none, or if a source decides that.
    pub(crate) fn expire_one(&mut self) -> bool {
        debug_assert_ne!(self.role, Role::Follower, "only the leader decides that a key expires");
        !self.state.has_source() && self.state.expire_one(&mut self.recorder, self.now)
    }

    /// Replaces State by what the entries that `source` yields make of empty databases. Observers are not notified, and
    /// nothing is recorded.
    ///
    /// # Errors
    /// The text of an entry that cannot be applied, or the error of `source`. State then stays as it was.
    pub(crate) fn install(
        &mut self,
        source: impl FnOnce(&mut TakeEntry<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let databases = self.state.databases();
        // A follower does not know the time of the leader before the first entry.
        let mut fresh = self.leads().then(|| self.empty_state());
        let (mut last, mut recorder) = (Millis::default(), Recorder::applying());
        source(&mut |entry| {
            last = entry.at;
            apply_with(fresh.get_or_insert_with(|| State::new(databases, last)), &mut recorder, &entry, &self.limits)
        })?;
        let mut fresh = fresh.unwrap_or_else(|| State::new(databases, last));
        if self.leads() {
            self.recorder.recall_names(&fresh);
            find_locks(&mut fresh, &self.recorder, self.now);
            self.newest_entry = last;
        } else {
            self.now = last;
        }
        self.state = fresh;
        self.update_watchdog();
        Ok(())
    }

    /// Finds the keys that are locks, after State was loaded from a file.
    pub(crate) fn find_locks(&mut self) {
        find_locks(&mut self.state, &self.recorder, self.now);
    }

    /// A copy of State, made from its own snapshot.
    ///
    /// # Errors
    /// The text of an entry that cannot be applied.
    pub(crate) fn copy_state(&self) -> Result<State, String> {
        let mut copy = self.empty_state();
        let mut outcome = Ok(());
        Packer::begin(&self.state, self.now).with_records().add_all(&self.state, |entry| {
            if outcome.is_ok() {
                outcome = apply(&mut copy, &entry, &self.limits);
            }
        });
        find_locks(&mut copy, &self.recorder, self.now);
        outcome.map(|()| copy)
    }

    /// As many databases as State has, all empty.
    pub(crate) fn empty_state(&self) -> State {
        State::new(self.state.databases(), self.now)
    }
}

/// Finds the keys that are locks: entries do not know `lock-names`.
fn find_locks(state: &mut State, recorder: &Recorder, now: Millis) {
    let mut cursor = LockCursor::default();
    while state.recheck_locks(&mut cursor, usize::MAX, recorder, now) {}
}

#[cfg(test)]
mod tests;
