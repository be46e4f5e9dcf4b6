//! The values that the server exports to Prometheus.

use super::fields::map;
use crate::database::keyspace::Histogram;
use crate::execution::engine::Engine;
use crate::lock::view::deadlocks::DeadlockCounts;
use crate::lock::view::stats::Counts;
use crate::protocol::reply::Reply;

/// Counters since the server started, and current values.
#[derive(Debug, Clone, Default)]
pub(crate) struct LockMetrics {
    /// The number of held locks.
    pub(crate) locks: usize,
    /// The number of owners that wait for a lock.
    pub(crate) waiters: usize,
    /// The number of successful attempts to take a lock.
    pub(crate) taken: u64,
    /// The number of failed attempts.
    pub(crate) refused: u64,
    /// The number of expired leases. Only locks that LOCK or Redisson took count.
    pub(crate) expired: u64,
    /// Those of them that have ended because their thread had forgotten them.
    pub(crate) forgotten: u64,
    /// The number of holds that `lock-max-hold` has ended.
    pub(crate) overdue: u64,
    /// The durations of the waits after which a client got the lock.
    pub(crate) waits: Histogram,
    /// The durations of the holds that have ended.
    pub(crate) holds: Histogram,
    /// The times from the deadline of a key to its deletion.
    pub(crate) expiry_lag: Histogram,
    /// The number and the total length of the stalls, for each cause.
    pub(crate) stalls: [u64; 3],
    pub(crate) stall_ms: [u64; 3],
    /// The number of times that the journal was synced to disk.
    pub(crate) syncs: u64,
    /// The total time of these syncs.
    pub(crate) sync_us: u64,
    /// The number of journal entries that are not committed.
    pub(crate) lag: u64,
    /// Whether this server is the leader. A single server always is.
    pub(crate) leader: bool,
}

/// Reads all values. O(number of waiters).
pub(crate) fn lock_metrics(engine: &mut Engine) -> LockMetrics {
    engine.find_locks();
    let view = engine.view();
    let (locks, last, status) = (&view.observation.totals, engine.last_position(), engine.journal_status());
    LockMetrics {
        locks: view.lock_count(),
        waiters: view.waiter_count(),
        taken: locks.taken,
        refused: locks.refused,
        expired: locks.expired,
        forgotten: locks.forgotten,
        overdue: locks.overdue,
        waits: locks.waits,
        holds: locks.holds,
        expiry_lag: engine.keyspace_stats().expiry_lag,
        stalls: engine.stats().stalls,
        stall_ms: engine.stats().stall_ms,
        syncs: status.as_ref().map_or(0, |status| status.syncs),
        sync_us: status.as_ref().map_or(0, |status| status.sync_us),
        lag: last.index.saturating_sub(engine.committed().index),
        leader: engine.has_leader_role(),
    }
}

/// The reply of a subcommand with the option WITHTOTALS.
pub(super) fn with_totals(engine: &Engine, waiters: usize, found: Reply) -> Reply {
    map(vec![
        ("locks", Reply::Int(engine.view().lock_count() as i64)),
        ("waiters", Reply::Int(waiters as i64)),
        ("slow-ms", engine.config().lock_log_slower_than_ms.map_or(Reply::Nil, Reply::Int)),
        ("found", found),
    ])
}

/// The counters of each label.
pub(crate) fn lock_totals(engine: &mut Engine) -> Vec<(String, Counts)> {
    let now = engine.now();
    engine.view_mut().observation.stats.totals(now)
}

pub(crate) fn deadlock_counts(engine: &mut Engine) -> DeadlockCounts {
    engine.view().own.deadlocks.counts(engine.leads())
}
