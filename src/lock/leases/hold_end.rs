//! How and why a hold ends.

/// How a hold ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldEnd {
    /// The key was deleted, or given another owner.
    Released,
    /// The deadline passed.
    Expired,
}

/// The rule of the server that ends a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndReason {
    /// It is released, because it was a session lock and its connections have ended.
    SessionClosed,
    /// The lease of `LOCK .. FINAL` has ended, or one that the holder of a string has shortened. It counts as released.
    Planned,
    /// It expires, because its thread has [forgotten](super::forgotten) it.
    Forgotten,
    /// It is revoked, or it expires, because it has reached its [maximum](super::max_hold).
    MaxHold,
}
