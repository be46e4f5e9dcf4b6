//! The *extras* of a hold: what the keyspace knows about it besides its item.

use super::hold_end::EndReason;
use super::identity::Identities;
use crate::base::time::{Deadline, Millis};

/// Only an unusual hold has extras. They end with it.
#[derive(Default)]
pub(crate) struct HoldExtras {
    pub(crate) note: Option<HoldNote>,
    /// A deadline that is meant to be the last one, and why. It has no meaning once the hold has another one.
    pub(crate) final_deadline: Option<(Deadline, EndReason)>,
    pub(crate) identities: Identities,
}

/// What the history must know of a hold besides its item. Most holds have no note.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HoldNote {
    /// How long the holder has waited for the lock.
    pub(crate) waited_ms: i64,
    /// Why the hold is about to end, unless a client or its deadline is the only cause.
    pub(crate) end_reason: Option<EndReason>,
    /// Whether another caller has tried to store the same value, which therefore identifies no holder.
    pub(crate) has_common_value: bool,
    /// When a caller was last refused.
    pub(crate) refused_at: Millis,
    /// Whether one of several holds of the key has ended, so that the others may be younger than the key.
    pub(crate) has_lost_a_holder: bool,
    /// Whether this is the placeholder of a hold that `lock-max-hold` has revoked.
    pub(crate) replaces_overdue_hold: bool,
}
