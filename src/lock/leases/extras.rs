//! What the keyspace knows of a hold besides its item.

use super::identity::Identities;
use crate::base::time::{Deadline, Millis};

/// The marks of an unusual hold. They end with it.
#[derive(Default)]
pub(crate) struct HoldExtras {
    pub(crate) note: Option<HoldNote>,
    /// The deadline that `LOCK .. FINAL` has set.
    pub(crate) final_deadline: Option<Deadline>,
    pub(crate) identities: Identities,
}

/// How a hold ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldEnd {
    /// The key was deleted, or given another owner.
    Released,
    /// The deadline passed.
    Expired,
}

/// What the history must know of a hold besides its item. Most holds have no note.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HoldNote {
    /// How long the holder has waited for the lock.
    pub(crate) waited_ms: i64,
    /// Whether the lock is about to be released because its sessions have ended.
    pub(crate) is_session_closed: bool,
    /// Whether the lock is about to be deleted because the lease of `LOCK .. FINAL` has ended.
    pub(crate) is_planned: bool,
    /// Whether the lock is about to expire because its thread has [forgotten](super::forgotten) it.
    pub(crate) is_forgotten: bool,
    /// Whether another caller has tried to store the same value, which therefore identifies no holder.
    pub(crate) has_common_value: bool,
    /// When a caller was last refused.
    pub(crate) refused_at: Millis,
    /// Whether one of several holds of the key has ended, so that the others may be younger than the key.
    pub(crate) has_lost_a_holder: bool,
}
