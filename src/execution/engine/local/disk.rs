//! Feeds the [`DiskWatch`] of a single server.

use crate::config::Fsync;
use crate::execution::engine::Engine;
use crate::execution::status::{DiskSample, DiskWatch};
use std::sync::atomic::Ordering;

impl Engine {
    /// Must be called once a second on a single server. Logs a slow or hanging disk.
    pub(crate) fn watch_disk(&mut self) {
        // A full disk has its own reports.
        let status = self.journal.status().filter(|status| status.write_error.is_none());
        self.local.disk = status.map(|status| {
            let never_syncs = self.local.config.appendfsync == Fsync::Never;
            let stored = if never_syncs { self.committed().index } else { status.durable };
            let (mut watch, appended) = (self.local.disk.unwrap_or_default(), self.journal.last().index);
            if let Some(line) = watch.add(DiskSample { syncs: status.syncs, sync_us: status.sync_us, appended, stored })
            {
                tracing::warn!("{line}");
            }
            watch
        });
        self.local.atomics.disk_hangs.store(self.local.disk.is_some_and(|disk| disk.hangs()), Ordering::Relaxed);
    }

    pub(crate) fn disk_watch(&self) -> Option<DiskWatch> {
        self.local.disk
    }
}
