//! LOCKS LIST: the locks that are held longest, or that have the most waiters. It scans all locks in slices, and the
//! engine serves other clients between them.

use super::monitor::{LockMonitor, scan_slice};
use super::report::LockView;
use super::top_locks::TopLocks;
use crate::engine::{Engine, WaitId};
use crate::glob;
use crate::keyspace::LockCursor;
use crate::lock::NAME_BYTES_MAX;
use crate::reply::Reply;

/// The number of handles that a scan with a pattern visits before it reads the clock.
const MATCH_HANDLES_PER_CLOCK_READ: usize = 16;

/// The order of the locks in the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListOrder {
    Age,
    Waiters,
}

/// A LOCKS LIST request and the progress of its scan.
pub(super) struct ListRequest {
    order: ListOrder,
    pattern: Option<Vec<u8>>,
    cursor: LockCursor,
    found: TopLocks,
    /// The wait of the client for the reply.
    pub(super) wait: WaitId,
}

impl ListRequest {
    pub(super) fn new(order: ListOrder, pattern: Option<&[u8]>, count: usize) -> Self {
        let pattern = pattern.map(<[u8]>::to_vec);
        Self { order, pattern, cursor: LockCursor::default(), found: TopLocks::new(count), wait: WaitId::default() }
    }

    /// Scans for one slice of time. Returns true when the scan is complete.
    pub(super) fn scan(&mut self, engine: &mut Engine, monitor: &LockMonitor) -> bool {
        let Self { order, pattern, cursor, found, .. } = self;
        scan_slice(engine, |engine, count| {
            let view = LockView { engine, monitor };
            // One match can take milliseconds.
            let count = if pattern.is_some() { count.min(MATCH_HANDLES_PER_CLOCK_READ) } else { count };
            engine.replica.state.scan_locks(cursor, count, |lock| {
                // The reply never contains longer keys.
                let matches = |pattern: &Vec<u8>| lock.key.len() <= NAME_BYTES_MAX && glob::matches(pattern, lock.key);
                if pattern.as_ref().is_none_or(matches) {
                    let rank = match order {
                        ListOrder::Age => lock.lease.age_ms(engine.replica.now),
                        ListOrder::Waiters => view.count_waiters(lock) as i64,
                    };
                    found.offer(rank, lock.db, lock.key);
                }
            })
        })
    }

    /// The reply, from the keys that the scan has found.
    pub(super) fn into_reply(self, engine: &Engine, monitor: &LockMonitor) -> Reply {
        let view = LockView { engine, monitor };
        let names = self.found.into_names();
        Reply::Array(names.filter_map(|(db, key)| view.report(engine.replica.state.lock(db, &key)?, false)).collect())
    }
}

impl LockMonitor {
    /// Continues the oldest request. Returns true if no request is left.
    pub(super) fn continue_list_request(&mut self, engine: &mut Engine) -> bool {
        let mut request = self.list_requests.remove(0);
        if request.scan(engine, self) {
            let wait = request.wait;
            let reply = request.into_reply(engine, self);
            engine.reply_to_blocked_client(wait, &reply);
        } else {
            self.list_requests.insert(0, request);
        }
        self.list_requests.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Observer;
    use crate::session::{ClientInfo, Session};
    use crate::time::Millis;

    #[test]
    fn request_ends_when_its_client_leaves() {
        let mut monitor = LockMonitor::default();
        for client in [1, 2] {
            let mut request = ListRequest::new(ListOrder::Age, None, 1);
            request.wait.client = client;
            monitor.add_list_request(request, Millis(0));
        }
        monitor.client_left(&Session::new(1, 0, Millis(0), ClientInfo::default()));
        assert!(monitor.list_requests.iter().map(|request| request.wait.client).eq([2]));
    }
}
