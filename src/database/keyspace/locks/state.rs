//! [`LockState`]: what State knows about locks across its databases.

use super::forgotten::Provenance;
use crate::base::time::Millis;
use crate::lock::leases::watchdog::Rules;
use crate::lock::libraries::announcements::FreedLocks;
use crate::lock::native::claim::StoredPlaces;
use crate::lock::native::sessions::SessionLocks;
use crate::lock::recognition::learned::StoredNames;
use crate::lock::recognition::usage::NameFacts;

/// The part of State for locks.
#[derive(Default)]
pub(crate) struct LockState {
    // The journal contains these.
    pub(super) last_token: u64,
    /// The places of owners that have waited for a lock for some time.
    places: StoredPlaces,
    names: StoredNames,

    // Each node derives these from the entries.
    /// Whether a hold key has ever had a token. If not, no key is a part of a shared hold.
    pub(super) has_shared_holds: bool,
    pub(super) freed_locks: FreedLocks,
    pub(super) provenance: Provenance,

    // No journal contains these. They are here because they decide whether a key has expired.
    pub(super) sessions: SessionLocks,
    /// The active rules of `lock-watchdog`.
    pub(super) watchdog: Rules,
}

impl LockState {
    pub(crate) fn places(&self) -> &StoredPlaces {
        &self.places
    }

    pub(crate) fn places_mut(&mut self) -> &mut StoredPlaces {
        &mut self.places
    }

    /// What leaders have learned about names.
    pub(crate) fn names(&self) -> &StoredNames {
        &self.names
    }

    pub(crate) fn store_name(&mut self, hash: u64, facts: NameFacts) {
        if facts == NameFacts::NONE {
            self.names.remove(&hash)
        } else {
            self.names.insert(hash, facts)
        };
    }

    #[inline]
    pub(crate) fn has_shared_holds(&self) -> bool {
        self.has_shared_holds
    }

    pub(crate) fn freed_locks(&self) -> &FreedLocks {
        &self.freed_locks
    }

    pub(crate) fn freed_locks_mut(&mut self) -> &mut FreedLocks {
        &mut self.freed_locks
    }

    /// The time of the newest entry, if that says that the server stops on purpose.
    pub(crate) fn stopped_at(&self) -> Option<Millis> {
        self.provenance.stopped_at
    }

    #[inline]
    pub(crate) fn sessions(&self) -> &SessionLocks {
        &self.sessions
    }

    #[inline]
    pub(crate) fn sessions_mut(&mut self) -> &mut SessionLocks {
        &mut self.sessions
    }

    pub(crate) fn watchdog(&self) -> &Rules {
        &self.watchdog
    }

    /// Takes over what an RDB image lacks from the state that this one replaces.
    pub(in crate::database::keyspace) fn keep_unsaved(&mut self, before: Self) {
        self.last_token = self.last_token.max(before.last_token);
        (self.places, self.names) = (before.places, before.names);
    }
}

/// Compares what the journal contains.
impl PartialEq for LockState {
    fn eq(&self, other: &Self) -> bool {
        self.last_token == other.last_token && self.places == other.places && self.names == other.names
    }
}
