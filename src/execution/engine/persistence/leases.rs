//! Gives leases the time in which no holder could renew them, because a single server did not run requests.

use crate::base::time::{Deadline, Millis};
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use crate::storage::journal::WriteClass;

/// A restart extends no lease beyond this time after the start. A holder that lives has renewed its lock by then, and a
/// long lease, such as that of a nightly job, should end when its holder has planned.
const RESUMED_LEASE_MS_MAX: i64 = 60_000;

/// Which leases are extended, and by how much.
#[derive(Debug, Clone, Copy)]
pub(super) enum Extension {
    /// Each key lasts this many milliseconds longer, but at most so long from now.
    Grace(i64),
    /// Each certain lock keeps the lease that it had left at this time, up to [`RESUMED_LEASE_MS_MAX`].
    Resume(Millis),
}

impl Extension {
    /// The longest lease that it gives.
    fn lease_ms_max(self) -> i64 {
        match self {
            Self::Grace(grace_ms) => grace_ms,
            Self::Resume(_) => RESUMED_LEASE_MS_MAX,
        }
    }

    /// The later deadline that replaces `old` at `now`.
    fn apply(self, old: Deadline, now: Millis) -> Option<Deadline> {
        let at = match self {
            Self::Grace(grace_ms) => old.at.0.min(now.0).saturating_add(grace_ms),
            // The holder of a Unix time counts on that very time.
            Self::Resume(stopped_at) if old.wall || old.passed(stopped_at) => return None,
            Self::Resume(stopped_at) => now.0 + old.at.since(stopped_at).min(RESUMED_LEASE_MS_MAX),
        };
        (at > old.at.0).then_some(Deadline { at: Millis(at), ..old })
    }
}

impl Engine {
    /// Extends the leases at the start. `stopped_at` is the time of the newest entry, if the data are from the journal.
    pub(super) fn extend_leases_at_start(&mut self, stopped_at: Option<Millis>) {
        let (before, grace_ms) = (self.journal.last(), self.local.config.restart_lease_grace_ms);
        let has_own_leases = !self.dataset.state.has_source();
        if let Some(stopped_at) = stopped_at.filter(|at| *at < self.dataset.now && has_own_leases) {
            self.extend_leases_at(self.dataset.now, Extension::Resume(stopped_at));
        }
        if grace_ms > 0 {
            self.extend_leases(grace_ms);
        }

        // Otherwise the first renewals would wait until the disk has these entries.
        if self.journal.last() > before {
            let start = self.dataset.clock.now();
            self.journal.wait_until_durable();
            self.rewind_clock(start);
        }
    }

    /// Moves the deadline of each key to `grace_ms` after the old deadline, but at most to `grace_ms` after now.
    pub(in crate::execution::engine) fn extend_leases(&mut self, grace_ms: i64) {
        self.extend_leases_at(self.dataset.now, Extension::Grace(grace_ms));
    }

    /// Repeats the extensions whose time has not ended. After a loss, the journal may lack them.
    pub(in crate::execution::engine) fn repeat_lease_extension(&mut self) {
        for (at, extension) in std::mem::take(&mut self.local.persistence.lease_extensions) {
            if self.dataset.now.since(at) < extension.lease_ms_max() {
                self.extend_leases_at(at, extension);
            }
        }
    }

    /// Never shortens a lease. Sets the clock back by the duration of this call, because a million leases take seconds.
    fn extend_leases_at(&mut self, now: Millis, extension: Extension) {
        let start = self.dataset.clock.now();
        let extensions = &mut self.local.persistence.lease_extensions;
        extensions.retain(|(at, earlier)| now.since(*at) < earlier.lease_ms_max());
        extensions.push((now, extension));

        let (state, extend) = (&self.dataset.state, |old| extension.apply(old, now));
        let extended = match extension {
            Extension::Grace(_) => state.map_deadlines(extend),
            Extension::Resume(_) => state.map_certain_leases(extend),
        };
        if !extended.is_empty() {
            tracing::info!("Extending {} leases by up to {} ms", extended.len(), extension.lease_ms_max());
        }

        extended.into_iter().for_each(|(db, key, deadline)| self.extend_lease(db, &key, deadline));
        self.rewind_clock(start);
    }

    fn extend_lease(&mut self, db: usize, key: &[u8], deadline: Deadline) {
        self.change_data(Caller::SERVER, |engine| {
            engine.dataset.db_handle(db).extend_lease(key, deadline);

            // If this is not logged, the next start extends the lease again.
            if engine.journal.check_space(WriteClass::Update).is_ok() && engine.check_entry_size(key.len()).is_ok() {
                engine.dataset.recorder.log_effect(db, &Effect::Hint(Hint::Extended { key, deadline }));
            }
        });
        // Not `finish_command`: serving blocked clients would advance the time.
        self.finish_changes();
    }
}
