//! Sends entries that are only on the disk to the followers that lack them.
//!
//! A node keeps its newest 8 MB of entries in memory. Older ones are read from the segments, also across one
//! compaction. A follower that lacks entries from before the newest snapshot gets that snapshot instead if one of these
//! applies:
//!
//! - The journal has removed the entries, after another compaction or because the disk is full.
//! - They are more than twice as large as the snapshot, which is then faster.
//! - The leader has restarted since the compaction, because a start reads only the segments after the newest snapshot.

use super::Driver;
use crate::storage::journal::{EntryId, NodeId};
use crate::storage::replication::jobs::{EntriesRequest, Job};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Time after a failed read until the next one.
const RETRY_US: i64 = 2_000_000;

#[derive(Default)]
pub(super) struct CatchUp {
    /// The followers for which the log's thread reads.
    reading: BTreeSet<NodeId>,
    failed_us: Option<i64>,
}

impl Driver {
    /// Asks the disk for the next entries of each follower that lags. A follower has one read of about a megabyte at a
    /// time, because the same thread must also write the new entries.
    pub(super) fn read_stored_entries(&mut self, now_us: i64) {
        if self.catch_up.failed_us.is_some_and(|failed_us| now_us < failed_us + RETRY_US) {
            return;
        }

        for (to, run) in self.core.take_wanted_runs() {
            if self.catch_up.reading.insert(to) {
                self.jobs.push(Job::ReadEntries(EntriesRequest { to, term: self.core.status().term, run }));
            }
        }
    }

    /// Takes the result of a read that [`Driver::read_stored_entries`] has asked for.
    pub(super) fn send_stored_entries(
        &mut self,
        request: &EntriesRequest,
        entries: Result<Vec<(EntryId, Bytes)>, String>,
        now_us: i64,
    ) {
        self.catch_up.reading.remove(&request.to);
        let error = match entries {
            Ok(entries) => return self.core.send_stored(request.to, request.term, entries),
            Err(error) => error,
        };

        // A full disk makes the journal remove the segments before its newest snapshot early. Once the core has
        // forgotten their entries, the follower gets that snapshot.
        let replaced = self.snapshots.first().map_or(0, |newest| newest.last.index);
        self.core.compact(replaced, 0);

        if request.run.indices.end > replaced + 1 {
            tracing::warn!(limited = true, "{error}. After BGREWRITEAOF, that node gets a snapshot instead");
            self.catch_up.failed_us = Some(now_us);
        }
    }
}
