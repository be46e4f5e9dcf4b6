//! Gives locks the time in which no holder could renew them, after an [outage](crate::lock::leases::outage).

use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{ClockOrigin, Deadline, Millis};
use crate::database::dataset::Role;
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use crate::lock::leases::outage::{Outage, Sessions};
use crate::storage::journal::{Position, WriteClass};

/// The extensions of about a million locks fit into one entry, so that a second crash finds all or none of them.
const ENTRY_BYTES_MAX: usize = 96 << 20;
/// The size of an extension without its key.
const EFFECT_BYTES: usize = 48;

/// The database, the key and the later deadline of each lock.
type Leases = Vec<(usize, Vec<u8>, Deadline)>;

/// An outage whose time has passed, and whose locks have not got their leases yet. No entry may be appended meanwhile.
#[must_use]
pub(in crate::execution::engine) struct PassedOutage {
    outage: Outage,
    leases: Leases,
}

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
        let mut stops_clock = self.dataset.role() != Role::Single && outage.is_short();
        Mistake::StopClockInOutage.replace(&mut stops_clock, true);
        if stops_clock {
            return None;
        }
        let leases = self.find_leases(outage, Sessions::Lost)?;

        // This also takes back the duration of the search, in which no holder could renew either.
        self.dataset.clock.continue_from(outage.ended);
        self.dataset.read_clock();
        Some(PassedOutage { outage, leases })
    }

    /// Ends an outage during which this server has kept its clients and its clock. No entry may be under way.
    pub(in crate::execution::engine) fn give_time_back(&mut self, outage: Outage) {
        let Some(mut leases) = self.find_leases(outage, Sessions::Kept) else {
            return self.rewind_clock(self.dataset.now);
        };

        // The search belongs to the outage. To set the clock back instead would need a write to a disk that may be
        // slow.
        self.dataset.read_clock();
        let search_ms = self.dataset.now.since(outage.ended).max(0);
        leases.iter_mut().for_each(|(.., deadline)| deadline.at.0 += search_ms);

        self.dataset.state.locks.sessions_mut().extend_graces(outage);
        self.extend_locks(PassedOutage { outage, leases });
    }

    /// The locks with their later deadlines; `None` if a leader must stop its clock, because it cannot log them.
    fn find_leases(&self, outage: Outage, sessions: Sessions) -> Option<Leases> {
        // Only a source decides when its keys expire.
        let (state, known) = (&self.dataset.state, self.dataset.recorder.locks.known());
        let mut leases = if state.has_source() { Leases::new() } else { state.leases_after(outage, sessions, known) };
        Mistake::SkipExtension.replace(&mut leases, Leases::new());

        // The next leader must not get the later time without the extensions.
        (self.dataset.role() == Role::Single || self.can_log_leases(&leases)).then_some(leases)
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

        if self.dataset.role() == Role::Single {
            let (outages, now) = (&mut self.local.persistence.outages, self.dataset.now);
            outages.retain(|(earlier, _)| earlier.may_matter_at(now));
            outages.push((outage, is_logged.then(|| self.journal.last())));
        }
    }

    /// A single server has rebuilt State from the entries up to `kept`. Repeats the extensions that these lack.
    pub(in crate::execution::engine) fn repeat_lost_extensions(&mut self, kept: Position) {
        for (outage, entry) in std::mem::take(&mut self.local.persistence.outages) {
            if entry.is_none_or(|entry| entry > kept) && outage.may_matter_at(self.dataset.now) {
                let leases = self.find_leases(outage, Sessions::Lost).unwrap_or_default();
                self.extend_locks(PassedOutage { outage, leases });
                self.rewind_clock(self.dataset.now);
            }
        }
    }

    fn can_log_leases(&self, leases: &Leases) -> bool {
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
