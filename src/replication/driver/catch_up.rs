//! Sends entries that are only on the disk to the followers that lack them.

use super::Driver;
use crate::journal::Storage;

/// Time after a failed read until the next one.
const RETRY_US: i64 = 2_000_000;

impl Driver {
    /// Reads one run for each follower that can take one. So a step waits for little of the disk.
    pub(super) fn send_stored_entries(&mut self, log: &Storage<'_>, now_us: i64) {
        if now_us < self.next_read_us {
            return;
        }
        for (to, run) in self.core.take_wanted_runs() {
            match log.read_entries(run.span, run.term, run.numbers) {
                Ok(entries) => self.core.send_stored(to, entries),
                Err(error) => {
                    tracing::warn!(limited = true, "{error}. After BGREWRITEAOF, that node gets a snapshot instead");
                    self.next_read_us = now_us + RETRY_US;
                }
            }
        }
    }
}
