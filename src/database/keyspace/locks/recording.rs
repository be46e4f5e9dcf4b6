//! The parts of the [`Recorder`](crate::database::keyspace::Recorder) for locks. Only a leader uses most of them.

use super::BrokenHold;
use super::forgotten::Recount;
use super::learning::ScriptedRenewal;
use crate::lock::leases::forgotten::{LateGrants, LostLinks};
use crate::lock::leases::watchdog::ConnectedHolders;
use crate::lock::libraries::announcements::Announcements;
use crate::lock::recognition::learned::KnownLocks;
use crate::lock::{LockName, LockNames};
use crate::storage::journal::Position;

/// What commands need to know about locks besides State, and what they note for later commands.
#[derive(Default)]
pub(crate) struct LockRecorder {
    /// Which keys are locks: by the settings, and by what clients have done with them.
    pub(super) known: KnownLocks,
    /// Who is connected, so that a grant can record its holder. `None` until the watchdog is turned on.
    pub(super) holders: Option<Box<ConnectedHolders>>,
    /// The connections whose holds are in doubt.
    pub(super) lost_links: LostLinks,
    /// The grants whose replies may turn out to be late.
    pub(super) late_grants: LateGrants<Position>,

    /// Whether the running script has changed a lock whose holder the watchdog does not know.
    pub(super) has_claimed: bool,
    /// The last reentry or inner release of the running script or entry.
    pub(super) recount: Option<Recount>,
    /// The strings that the running script has renewed.
    pub(super) renewals: Vec<ScriptedRenewal>,
}

impl LockRecorder {
    #[inline]
    pub(crate) fn known(&self) -> &KnownLocks {
        &self.known
    }

    #[inline]
    pub(crate) fn known_mut(&mut self) -> &mut KnownLocks {
        &mut self.known
    }

    #[inline]
    pub(crate) fn names(&self) -> &LockNames {
        &self.known.names
    }

    #[inline]
    pub(crate) fn holders(&self) -> Option<&ConnectedHolders> {
        self.holders.as_deref()
    }

    #[inline]
    pub(crate) fn holders_mut(&mut self) -> Option<&mut ConnectedHolders> {
        self.holders.as_deref_mut()
    }

    /// The watchdog is turned on.
    pub(crate) fn follow_holders(&mut self) {
        self.holders.get_or_insert_default();
    }

    pub(crate) fn lost_links_mut(&mut self) -> &mut LostLinks {
        &mut self.lost_links
    }

    #[inline]
    pub(crate) fn late_grants(&self) -> &LateGrants<Position> {
        &self.late_grants
    }

    pub(crate) fn late_grants_mut(&mut self) -> &mut LateGrants<Position> {
        &mut self.late_grants
    }
}

/// What the engine must do for locks after a piece of work.
#[derive(Default)]
pub(crate) struct LockOutput {
    /// The session locks that SWAPDB has moved, under their new names.
    pub(super) moved_session_locks: Vec<LockName>,
    /// The shared holds of which the work has removed a part.
    pub(super) broken_holds: Vec<BrokenHold>,
    /// The messages for the clients that wait for a lock on a channel. They are sent when the whole request ends.
    pub(super) announcements: Announcements,
}

impl LockOutput {
    /// Whether a hold must be repaired before the next command.
    #[inline(always)]
    pub(crate) fn needs_repair(&self) -> bool {
        self.moved_session_locks.len() | self.broken_holds.len() > 0
    }

    #[inline]
    pub(crate) fn broken_holds_mut(&mut self) -> &mut Vec<BrokenHold> {
        &mut self.broken_holds
    }

    #[inline]
    pub(crate) fn announcements_mut(&mut self) -> &mut Announcements {
        &mut self.announcements
    }
}
