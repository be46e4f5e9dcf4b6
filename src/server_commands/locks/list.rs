//! LOCKS LIST: the locks that are held longest, or that have the most waiters. It scans all locks in slices, and the
//! engine serves other clients between them.

use super::metrics::with_totals;
use super::monitor::{LockMonitor, scan_slice};
use super::readable::ReadableKeys;
use super::waits::LockView;
use crate::engine::{Engine, WaitId};
use crate::glob;
use crate::keyspace::LockCursor;
use crate::lock::NAME_BYTES_MAX;
use crate::lock::view::top_locks::TopLocks;
use crate::reply::Reply;
use indexmap::IndexMap;

/// The number of handles that a scan with a pattern visits before it reads the clock.
const MATCH_HANDLES_PER_CLOCK_READ: usize = 16;

/// The order of the locks in the reply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ListOrder {
    #[default]
    Age,
    Waiters,
}

/// The options of LOCKS LIST, except COUNT.
#[derive(Default)]
pub(super) struct ListOptions {
    pub(super) order: ListOrder,
    pub(super) pattern: Option<Vec<u8>>,
    pub(super) readable: ReadableKeys,
    /// Adds the readable strings that `SET .. NX` created and that are no locks.
    pub(super) with_nx: bool,
    pub(super) with_totals: bool,
}

impl ListOptions {
    /// The reply never contains longer keys.
    fn matches(&self, key: &[u8]) -> bool {
        key.len() <= NAME_BYTES_MAX && self.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key))
    }
}

/// A LOCKS LIST request and the progress of its scan.
pub(super) struct ListRequest {
    options: ListOptions,
    cursor: LockCursor,
    found: TopLocks,
    /// The wait of the client for the reply.
    pub(super) wait: WaitId,
}

impl ListRequest {
    pub(super) fn new(options: ListOptions, count: usize) -> Self {
        Self { options, cursor: LockCursor::default(), found: TopLocks::new(count), wait: WaitId::default() }
    }

    /// Scans for one slice of time. Returns true when the scan is complete.
    pub(super) fn scan(&mut self, engine: &mut Engine, monitor: &LockMonitor) -> bool {
        let Self { options, cursor, found, .. } = self;
        scan_slice(engine, |engine, count| {
            let view = LockView { engine, monitor };
            let may_read = options.with_nx.then(|| options.readable.filter(engine));
            // One match can take milliseconds.
            let count = if options.pattern.is_some() { count.min(MATCH_HANDLES_PER_CLOCK_READ) } else { count };
            engine.replica.state.scan_holds(cursor, count, may_read.is_some(), |lock| {
                if options.matches(lock.key)
                    && (lock.lease.is_lock() || may_read.as_ref().is_some_and(|may| may(lock.key)))
                {
                    let rank = match options.order {
                        ListOrder::Age => lock.lease.age_ms(engine.replica.now),
                        ListOrder::Waiters => view.count_named_waiters(lock.db, lock.key) as i64,
                    };
                    found.offer(rank, lock.db, lock.key);
                }
            })
        })
    }

    /// The reply, from the locks that the scan has found and the other keys for which owners wait.
    pub(super) fn into_reply(self, engine: &Engine, monitor: &LockMonitor) -> Reply {
        let (view, mut top) = (LockView { engine, monitor }, TopLocks::new(self.found.count()));
        let mut ranks: IndexMap<_, _, ahash::RandomState> = self.found.into_ranked().collect();
        let awaited: Vec<_> = view.awaited().collect();
        let all_waiters: usize = awaited.iter().map(|(_, waiters)| *waiters).sum();
        for (name, waiters) in awaited.into_iter().filter(|((_, key), _)| self.options.matches(key)) {
            match self.options.order {
                ListOrder::Waiters => drop(ranks.insert(name, waiters as i64)),
                ListOrder::Age if engine.replica.state.lock(name.0, &name.1).is_none() => {
                    ranks.entry(name).or_insert(0);
                }
                ListOrder::Age => {}
            }
        }
        ranks.iter().for_each(|((db, key), rank)| top.offer(*rank, *db, key));
        let shows_value = self.options.readable.value_filter(engine);
        let reports = top.into_names().filter_map(|(db, key)| view.report(db, &key, false, &shows_value));
        let found = Reply::Array(reports.collect());
        if self.options.with_totals { with_totals(engine, all_waiters, found) } else { found }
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
            let mut request = ListRequest::new(ListOptions::default(), 1);
            request.wait.client = client;
            monitor.add_list_request(request, Millis(0));
        }
        monitor.client_left(&Session::new(1, 0, Millis(0), ClientInfo::default()));
        assert!(monitor.list_requests.iter().map(|request| request.wait.client).eq([2]));
    }
}
