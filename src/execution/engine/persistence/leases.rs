//! Gives leases the time in which no holder could renew them: to locks after an [outage](crate::lock::leases::outage),
//! and to all keys with `restart-lease-grace` or while a deleted journal is replaced.

use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{ClockOrigin, Deadline, Millis};
use crate::database::dataset::Role;
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use crate::lock::leases::outage::{Outage, RENEWAL_MS_MAX};
use crate::storage::journal::WriteClass;

/// The extensions of about a million locks fit into one entry, so that a second crash finds all or none of them.
const ENTRY_BYTES_MAX: usize = 96 << 20;
/// The size of an extension without its key.
const EFFECT_BYTES: usize = 48;

/// An extension that the journal may lack.
#[derive(Debug, Clone, Copy)]
pub(super) enum Extension {
    /// Each key lasts this many milliseconds longer, but at most so long from this time.
    Grace(Millis, i64),
    Outage(Outage),
}

impl Extension {
    /// When the holders have renewed their leases at the latest.
    fn end(self) -> Millis {
        match self {
            Self::Grace(at, grace_ms) => Millis(at.0.saturating_add(grace_ms)),
            Self::Outage(outage) => Millis(outage.ended.0 + RENEWAL_MS_MAX),
        }
    }
}

/// An outage whose time has passed, and whose locks have not got their leases yet. No entry may be appended meanwhile.
#[must_use]
pub(in crate::execution::engine) struct PassedOutage {
    outage: Outage,
    leases: Vec<(usize, Vec<u8>, Deadline)>,
}

/// Outages.
impl Engine {
    /// The time since the newest entry; `None` without one. Must be asked before this server sets its clock.
    pub(in crate::execution::engine) fn measure_outage(&self) -> Option<Outage> {
        let (clock, is_single) = (&self.dataset.clock, self.dataset.role() == Role::Single);
        let began = if is_single { self.dataset.newest_entry } else { self.dataset.now };
        let by_wall = Millis(clock.wall_us().div_euclid(1000) - self.dataset.state.wall_offset_ms());

        let measured = match self.journal.newest_arrival() {
            // If that entry was replaced, an earlier one is the newest, and has arrived earlier still.
            Some((at, age_ms)) => at.min(began).checked_add(age_ms),
            None if clock.origin() != ClockOrigin::Anchor => None,
            None if is_single => Some(clock.now()),
            // A node stores its anchor a moment after a failover has stopped the clock, so it may be ahead.
            None => Some(clock.now().min(by_wall)),
        };
        (began > Millis::default()).then(|| Outage::new(began, measured, by_wall))
    }

    /// Sets server time to the end of the outage, and finds the locks. [`Engine::extend_locks`] must follow. `None` if
    /// a cluster stops its clock instead.
    pub(in crate::execution::engine) fn pass_outage(&mut self, outage: Outage) -> Option<PassedOutage> {
        let is_single = self.dataset.role() == Role::Single;
        if !is_single && outage.is_short() {
            return None;
        }
        if is_made(Mistake::StopClockInOutage) {
            return None;
        }

        // Only a source decides when its keys expire.
        let (state, known) = (&self.dataset.state, self.dataset.recorder.locks.known());
        let mut leases = if state.has_source() { Vec::new() } else { state.leases_after(outage, known) };
        if is_made(Mistake::SkipExtension) {
            leases.clear();
        }

        // The next leader must not get the later time without the extensions.
        if !is_single && !self.can_log_leases(&leases) {
            return None;
        }

        // This also takes back the duration of the search, in which no holder could renew either.
        self.dataset.clock.continue_from(outage.ended);
        self.dataset.read_clock();
        Some(PassedOutage { outage, leases })
    }

    /// Appends the first entry with the time after the outage. It has the extensions, so no crash can separate them.
    pub(in crate::execution::engine) fn extend_locks(&mut self, PassedOutage { outage, leases }: PassedOutage) {
        if leases.is_empty() {
            return;
        }
        tracing::info!("Extending {} leases after an outage of {:.1} seconds", leases.len(), outage.ms() as f64 / 1e3);
        if is_made(Mistake::LogTimeBeforeExtension) {
            self.log_clock();
        }

        let is_logged = self.can_log_leases(&leases);
        for (db, key, deadline) in leases {
            self.extend_lease(db, &key, deadline, is_logged);
            if self.dataset.recorder.entry.effects.as_bytes().len() > ENTRY_BYTES_MAX {
                let now = std::mem::replace(&mut self.dataset.now, outage.began);
                self.finish_changes();
                self.dataset.now = now;
            }
        }
        // Not `finish_command`: serving blocked clients would advance the time.
        self.finish_changes();

        // Otherwise the first renewals would wait until the disk has this entry.
        if self.dataset.role() == Role::Single {
            let is_stored = is_logged && self.journal.wait_until_durable() && !self.journal.is_lost();
            self.local.persistence.lease_extensions.extend((!is_stored).then_some(Extension::Outage(outage)));
        }
        self.rewind_clock(self.dataset.now);
    }

    fn can_log_leases(&self, leases: &[(usize, Vec<u8>, Deadline)]) -> bool {
        let bytes = leases.iter().map(|(_, key, _)| key.len() + EFFECT_BYTES).sum();
        leases.is_empty()
            || (self.journal.check_space(WriteClass::Update).is_ok() && self.check_entry_size(bytes).is_ok())
    }

    fn extend_lease(&mut self, db: usize, key: &[u8], deadline: Deadline, is_logged: bool) {
        self.change_keys(Caller::SERVER, db, |mut keys| {
            keys.extend_lease(key, deadline);
            if is_logged {
                keys.log_effect(&Effect::Hint(Hint::Extended { key, deadline }));
            }
        });
    }
}

/// The grace for all keys.
impl Engine {
    /// Applies `restart-lease-grace`.
    pub(super) fn grant_restart_grace(&mut self) {
        let (before, grace_ms) = (self.journal.last(), self.local.config.restart_lease_grace_ms);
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
        self.apply_extension(Extension::Grace(self.dataset.now, grace_ms));
    }

    /// Repeats the extensions whose time has not ended. After a loss, the journal may lack them.
    pub(in crate::execution::engine) fn repeat_lease_extension(&mut self) {
        for extension in std::mem::take(&mut self.local.persistence.lease_extensions) {
            if self.dataset.now < extension.end() {
                self.apply_extension(extension);
            }
        }
    }

    /// Never shortens a lease. Sets the clock back by the duration of this call, because a million leases take seconds.
    fn apply_extension(&mut self, extension: Extension) {
        let (start, state) = (self.dataset.clock.now(), &self.dataset.state);
        let (at, grace_ms) = match extension {
            Extension::Grace(at, grace_ms) => (at, grace_ms),
            Extension::Outage(outage) => {
                let leases = state.leases_after(outage, self.dataset.recorder.locks.known());
                return self.extend_locks(PassedOutage { outage, leases });
            }
        };
        let extensions = &mut self.local.persistence.lease_extensions;
        extensions.retain(|earlier| at < earlier.end());
        extensions.push(extension);

        let leases = state.map_deadlines(|old| {
            let new = Millis(old.at.0.min(at.0).saturating_add(grace_ms));
            (new > old.at).then_some(Deadline { at: new, ..old })
        });
        if !leases.is_empty() {
            tracing::info!("Extending {} leases by up to {grace_ms} ms", leases.len());
        }
        for lease in leases {
            // If this is not logged, the next start extends the lease again.
            let is_logged = self.can_log_leases(std::slice::from_ref(&lease));
            self.extend_lease(lease.0, &lease.1, lease.2, is_logged);
            self.finish_changes();
        }
        self.rewind_clock(start);
    }
}
