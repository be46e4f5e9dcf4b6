//! What the keyspace knows of a hold besides its item.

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
    /// Whether the key was listed only because clients waited for it. Set when the hold ends.
    pub(crate) is_promoted: bool,
    /// Whether another caller has tried to store the same value, which therefore identifies no holder.
    pub(crate) has_common_value: bool,
    /// Whether a caller was refused when the hold had lasted for longer than one lease.
    pub(crate) has_refused_past_lease: bool,
    /// Whether one of several holds of the key has ended, so that the others may be younger than the key.
    pub(crate) has_lost_a_holder: bool,
}
