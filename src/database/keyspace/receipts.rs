//! [`Receipts`]: for each connection through an agent, the replies that the agent may lack (`agent_protocol/`).
//!
//! A connection registers nowhere. Each receipt gets the next *stamp*, and rows are forgotten in the order of their
//! stamps, up to the *horizon*. So a missing row means that no request has written, if the agent has seen a stamp that
//! is not before the horizon.
//!
//! Opening a connection, or only reading, therefore costs no entry. Snapshots of the journal contain the receipts, but
//! `dump.rdb`, SYNC and `export-aof` do not.

use crate::agent_protocol::control::{Attach, IdHash};
use crate::agent_protocol::replies::{Replies, RepliesRef};
use crate::base::limits::RECEIPT_BYTES_MAX;
use crate::base::mistake::{Mistake, is_made};
use crate::base::shrink::Shrink;
use crate::database::effect::Effect;
use ahash::AHashMap;

/// The approximate memory of a row without its frames.
const ROW_BYTES: usize = 128;

/// One row: the stored replies of one connection.
#[derive(Default, PartialEq)]
struct ConnectionReceipts {
    replies: Replies,
    stamp: u64,
}

/// All receipts. Each function that changes them passes its effect to `log`.
#[derive(Default, PartialEq)]
pub(crate) struct Receipts {
    rows: AHashMap<IdHash, ConnectionReceipts>,
    frame_bytes: usize,
    /// Random, so that data from a backup have another one. 0 until the first agent has come.
    history: u64,
    /// The newest stamp.
    count: u64,
    horizon: u64,
}

impl Receipts {
    pub(crate) fn history(&self) -> u64 {
        self.history
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn horizon(&self) -> u64 {
        self.horizon
    }

    /// The approximate size, in memory and in a snapshot.
    pub(crate) fn bytes(&self) -> usize {
        self.rows.len() * ROW_BYTES + self.frame_bytes
    }

    /// The frames that the agent lacks, and the number of the last request that has run. `None` if either is unknown.
    pub(crate) fn missing_replies(&self, id: IdHash, attach: &Attach) -> Option<(&[u8], u64)> {
        let Some(ConnectionReceipts { replies, .. }) = self.rows.get(&id) else {
            let mut is_certain = attach.sent == attach.answered || self.horizon <= attach.stamp.count;
            Mistake::IgnoreHorizon.replace(&mut is_certain, true);
            return is_certain.then_some((&[], attach.answered));
        };
        let mut frames = replies.frames_after(attach.answered);
        if is_made(Mistake::AcceptGap) {
            frames.get_or_insert(replies.frames());
        }
        Some((frames?, replies.last().max(attach.answered)))
    }

    pub(crate) fn begin_history(&mut self, history: u64, log: impl FnOnce(&Effect<'_>)) {
        self.history = history;
        self.log_horizon(log);
    }

    /// Adds `newer` to the row of `id`, and drops the replies up to `confirmed`.
    #[inline]
    pub(crate) fn add(&mut self, id: IdHash, confirmed: u64, newer: RepliesRef<'_>, log: impl FnOnce(&Effect<'_>)) {
        self.store(id, confirmed, newer, self.count + 1);
        log(&Effect::Receipt { id, confirmed, replies: newer, stamp: self.count });
    }

    /// Removes the rows with a stamp up to `horizon`. O(rows).
    pub(crate) fn forget(&mut self, horizon: u64, log: impl FnOnce(&Effect<'_>)) {
        self.horizon = horizon;
        self.rows.retain(|_, row| row.stamp > horizon);
        self.rows.shrink_if_sparse();
        self.frame_bytes = self.rows.values().map(|row| row.replies.frames().len()).sum();
        self.log_horizon(log);
    }

    /// The lowest horizon after which at most `bytes_max` are left. O(rows log rows).
    pub(crate) fn horizon_for(&self, bytes_max: usize) -> u64 {
        let mut rows: Vec<_> = self.rows.values().map(|row| (row.stamp, row.replies.frames().len())).collect();
        rows.sort_unstable();
        let mut kept_bytes = 0;
        let newest_dropped = rows.into_iter().rfind(|(_, frame_bytes)| {
            kept_bytes += ROW_BYTES + frame_bytes;
            kept_bytes > bytes_max
        });
        newest_dropped.map_or(self.horizon, |(stamp, _)| stamp)
    }

    /// Passes the effects that rebuild all receipts to `log`; none if no agent has ever come.
    pub(crate) fn log_all(&self, mut log: impl FnMut(&Effect<'_>)) {
        if self.history != 0 || self.count != 0 {
            self.log_horizon(&mut log);
            for (id, row) in &self.rows {
                log(&Effect::Receipt { id: *id, confirmed: 0, replies: row.replies.borrowed(), stamp: row.stamp });
            }
        }
    }

    /// Applies [`Effect::ForgetReceipts`].
    pub(crate) fn restore(&mut self, history: u64, count: u64, horizon: u64) {
        (self.history, self.count) = (history, count);
        self.forget(horizon, |_| ());
    }

    /// Applies [`Effect::Receipt`].
    #[inline]
    pub(crate) fn store(&mut self, id: IdHash, confirmed: u64, newer: RepliesRef<'_>, stamp: u64) {
        let row = self.rows.entry(id).or_default();
        self.frame_bytes -= row.replies.frames().len();
        row.replies.drop_through(confirmed);
        row.replies.append(newer);
        row.replies.limit(RECEIPT_BYTES_MAX);
        self.frame_bytes += row.replies.frames().len();
        (row.stamp, self.count) = (stamp, self.count.max(stamp));
    }

    fn log_horizon(&self, log: impl FnOnce(&Effect<'_>)) {
        log(&Effect::ForgetReceipts { history: self.history, count: self.count, horizon: self.horizon });
    }
}
