//! The quota: which writes may run when memory or disk space is short.
//!
//! Memory and disk each have a [`Level`]. Each write has a [`Cost`], which names the highest level that admits it:
//!
//! | purpose | example | memory | disk |
//! |---|---|---|---|
//! | growth | a new lock, MSET, RPUSH | `normal` | `normal` |
//! | replacement | `SET .. XX` with more than 1 KB | `normal`, with a margin | `tight` |
//! | update | the HINCRBY of a reentrant lock, LMOVE | all | `normal`; in a script `tight` |
//! | release | PEXPIRE, `SET .. IFEQ`, UNLOCK, HDEL | all | `critical` |
//! | deletion | DEL, UNLINK, FLUSHDB, FLUSHALL | all | all; in a script `critical` |
//!
//! A write that makes a value longer runs only up to the memory level `tight`, and a request of more than 4 KB only up
//! to the disk level `tight`. A command whose entry contains stored data, such as SPOP or SWAPDB, needs the disk level
//! `normal`.
//!
//! The engine cannot undo changes, so only the first write of a script or transaction can be refused. That write says
//! little about the others, so a [`Ledger`] remembers the net growth that each script has caused during a shortage, and
//! the engine refuses one that keeps adding data. Ledgers also measure the memory that is reserved for locks. A single
//! run that exceeds its headroom is stopped, and can then clean up from its [`Allowance`].
//!
//! This module is only the rule. It measures nothing, and knows no command: `database/command/cost.rs` finds the cost
//! of a request, and `execution/engine/quota/` finds the levels.

mod ledger;

pub(crate) use ledger::{Ledger, REVIEWS_PER_REQUEST, RunId, RunIds};

use crate::base::limits::{ALLOWANCE_BYTES, SMALL_WRITE_BYTES};

/// The journal has reserved space for smaller entries. For larger ones, the engine asks it before each write.
pub(crate) const LARGE_ENTRY_BYTES: usize = 1 << 20;
/// The data that COPY, SETRANGE and similar commands may add to those in their entry, whatever space the disk has. The
/// engine decides about such small changes before the first write, so that no script ends halfway.
pub(crate) const UNLOGGED_BYTES_MIN: usize = 64 << 10;

/// How short the memory or the disk space is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Level {
    /// All writes run.
    #[default]
    Normal,
    /// No client can add data. The server exceeds `maxmemory`, and new locks use their reserve. Or the journal uses
    /// its reserve or has reached its limit for data, and no client can take a lock.
    Tight,
    /// Writes that look like renewals cannot add data either. The server exceeds `maxmemory` by more than one step,
    /// or the journal has used up most of its reserve or its margin for updates.
    Critical,
    /// For memory, twice as far above `maxmemory`: workers cannot add data either. For the disk: only deletions run.
    Exhausted,
}

impl Level {
    /// The level of a server that exceeds `maxmemory` by `excess_bytes`, if the levels are `step_bytes` apart.
    pub(crate) fn of_memory(excess_bytes: u64, step_bytes: u64) -> Self {
        match excess_bytes.div_ceil(step_bytes) {
            0 => Self::Normal,
            1 => Self::Tight,
            2 => Self::Critical,
            _ => Self::Exhausted,
        }
    }

    /// As INFO shows it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::Tight => "tight",
            Self::Critical => "critical",
            Self::Exhausted => "exhausted",
        }
    }
}

/// The levels of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Levels {
    pub(crate) memory: Level,
    pub(crate) disk: Level,
}

impl Levels {
    pub(crate) fn highest(self) -> Level {
        self.memory.max(self.disk)
    }
}

/// What a write means for locks. The quota refuses writes in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// It stores data, for example a new lock.
    Growth,
    /// It replaces a value with one that is longer than a token, and creates no key.
    Replacement,
    /// It overwrites a number or a score, as some libraries do to renew a lock. Or it takes a job off a queue.
    Update,
    /// It renews or releases a lock, or it only removes or moves data.
    Release,
    /// It deletes whole keys. After that, a compaction may free the disk.
    Deletion,
}

/// What a write can add to a snapshot, besides the digits of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Added {
    Nothing,
    /// A deadline or a fencing token for a key that has none, or a key for a moved element. It takes little memory, but
    /// a snapshot repeats the key.
    Attribute,
    /// At most the arguments of the request.
    Arguments,
    /// Any amount.
    Unknown,
}

/// The sender of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A client, also with a transaction.
    Client,
    /// A script that has changed nothing yet. It `may_hold_lock` if all keys of the write exist, or if its first key is
    /// a held lock: python-redis-lock creates a key to notify its waiters, and then releases the lock.
    Script { may_hold_lock: bool },
}

/// What a request needs, with the data as they are before it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) purpose: Purpose,
    pub(crate) added: Added,
    /// If the journal entry contains stored data, although the request is short: their size, as far as it is known.
    pub(crate) logged_bytes: Option<usize>,
    /// If the write only replaces existing values: their size. A worker rewrites a job like this when it starts it.
    pub(crate) replaced_bytes: Option<usize>,
}

impl Cost {
    /// The cost of a write about which nothing is known.
    pub(crate) const GROWTH: Self = Self::new(Purpose::Growth, Added::Unknown);
    pub(crate) const UPDATE: Self = Self::new(Purpose::Update, Added::Nothing);
    pub(crate) const RELEASE: Self = Self::new(Purpose::Release, Added::Nothing);
    pub(crate) const DELETION: Self = Self::new(Purpose::Deletion, Added::Nothing);

    pub(crate) const fn new(purpose: Purpose, added: Added) -> Self {
        Self { purpose, added, logged_bytes: None, replaced_bytes: None }
    }

    /// This cost, but with `added` if `adds` is true, and otherwise with nothing added.
    pub(crate) const fn adding_if(self, adds: bool, added: Added) -> Self {
        Self { added: if adds { added } else { Added::Nothing }, ..self }
    }

    /// This cost, for a request whose entry contains `bytes` of stored data.
    pub(crate) const fn logging(self, bytes: usize) -> Self {
        Self { logged_bytes: Some(bytes), ..self }
    }

    /// This cost, for a request that may replace values of `bytes`.
    pub(crate) const fn replacing(self, bytes: Option<usize>) -> Self {
        Self { replaced_bytes: bytes, ..self }
    }

    /// The highest level of memory that admits the write. If `maxmemory` applied to renewals, a full server would end
    /// leases early, and reentrant locks could not be released.
    pub(crate) fn highest_memory_level(self) -> Level {
        match (self.purpose, self.added) {
            (Purpose::Growth | Purpose::Replacement, _) => Level::Normal,
            // Without a limit, such writes could make each of a million small values long.
            (_, Added::Arguments | Added::Unknown) => Level::Tight,
            (_, Added::Nothing | Added::Attribute) => Level::Exhausted,
        }
    }

    /// The highest level of the disk that admits the write, if it fits into the journal's limit for data.
    pub(crate) fn highest_disk_level(self, caller: Caller) -> Level {
        match (self.purpose, caller) {
            _ if self.logged_bytes.is_some() => Level::Normal,
            (Purpose::Growth | Purpose::Update, Caller::Client) => Level::Normal,
            (Purpose::Growth, Caller::Script { may_hold_lock: false }) => Level::Normal,
            (Purpose::Growth | Purpose::Update | Purpose::Replacement, _) => Level::Tight,
            (Purpose::Release, _) | (Purpose::Deletion, Caller::Script { .. }) => Level::Critical,
            (Purpose::Deletion, Caller::Client) => Level::Exhausted,
        }
    }

    /// Whether the write may give a deadline to a lock that its script has taken, and that would never expire.
    fn completes_lock(self) -> bool {
        self.purpose == Purpose::Release && self.added == Added::Attribute
    }
}

/// The last writes of a script or transaction that has exceeded its headroom, so that it leaves no lock without a
/// deadline. It counts the sizes of their requests.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    used_bytes: usize,
}

impl Allowance {
    /// Whether a request of `bytes` may still run. The more a lock needs a write, the longer the write is admitted. So
    /// a loop of other writes cannot prevent it.
    pub(crate) fn take(&mut self, cost: Cost, bytes: usize) -> bool {
        let total_bytes = self.used_bytes + bytes;
        let fits = if cost.completes_lock() {
            // The key may have any length.
            self.used_bytes < 2 * ALLOWANCE_BYTES
        } else if cost.highest_memory_level() == Level::Exhausted {
            total_bytes <= ALLOWANCE_BYTES
        } else {
            // For example, Redisson stores the result of a release in a new key.
            cost.added != Added::Unknown && total_bytes <= SMALL_WRITE_BYTES
        };
        if fits {
            self.used_bytes = total_bytes;
        }
        fits
    }
}

#[cfg(test)]
mod tests;
