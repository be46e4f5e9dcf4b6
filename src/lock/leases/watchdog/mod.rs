//! The watchdog: a lock that matches `lock-watchdog` outlives its lease while its holder is connected, by at most a
//! maximum.
//!
//! The key keeps the deadline that its client has set, and the keyspace asks the watchdog only after that has passed.
//! So the watchdog can never shorten a lease, and it writes nothing to the journal.
//!
//! - [`Rules`] and [`covers`] say which keys are extended, and for how long. They need only what the journal stores,
//!   so each leader finds the same limit for a lock.
//! - [`ConnectedHolders`] says who is connected. Only the present leader knows that.
//! - [`WatchedHolds`] has the holder and the extension of each lock in one database.
//!
//! An extension ends early only if the holder is known to be gone. Whatever the server forgets, as in a failover,
//! leaves the lock *in doubt*: it stays until its release or its maximum. A renewal that names the owner ends the
//! doubt, unless several clients have changed the lock.
//!
//! An extension sends no keyspace event, and aborts no transaction that watches the key. A lock keeps its holder when
//! its rule changes.

mod holders;
mod holds;
mod rules;

pub(crate) use holders::{ConnectedHolders, Identity, Presence};
pub(crate) use holds::WatchedHolds;
pub(crate) use rules::{COSTS, Rule, Rules};

use crate::data_types::value::Value;
use crate::lock::format::Format;
use crate::lock::{StringOrigin, is_auxiliary_string};

/// The TTL that clients see past the lease. It is short, because Redisson sleeps for it, and adds it to nested leases.
pub(crate) const VISIBLE_TTL_MS: i64 = 1000;

/// Whether the watchdog extends such a key if a rule matches it.
pub(crate) fn covers(key: &[u8], value: &Value, origin: StringOrigin) -> bool {
    match value {
        Value::String(_) => origin.is_acquisition() && !is_auxiliary_string(key),
        // A read lock has several holders, and the owner of LOCK has chosen between a lease and a session.
        _ => Format::if_hash(value).is_some_and(|format| format.is_extendable),
    }
}

/// How a hold has ended that the watchdog had extended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExtensionEnd {
    Released,
    HolderGone,
    MaximumReached,
}

impl ExtensionEnd {
    /// The values of the metric's label, in the order of the variants.
    pub(crate) const LABELS: [&str; 3] = ["released", "holder_gone", "maximum_reached"];
}

/// Why the watchdog has let a lease expire.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ExpiryReason {
    /// It never extends such a key.
    #[default]
    NotCovered,
    NoRule,
    RuleRemoved,
    HolderGone,
    /// The holder of a rule with `connection` is gone.
    ConnectionClosed,
    MaximumReached,
}
