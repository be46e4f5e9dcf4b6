//! LOCKS LIST: the locks that are held longest, those that have the most waiters, or a page of all. It scans the locks
//! in slices, and the engine serves other clients between them.

use super::cursor::{ListCursor, NO_CURSOR};
use super::fields::text;
use super::held::Held;
use super::metrics::with_totals;
use super::monitor::{LockMonitor, scan_slice};
use super::readable::{ReadableKeys, ShowsOwner};
use super::search::Search;
use super::waits::LockView;
use crate::database::keyspace::{HeldLock, LockCursor};
use crate::execution::engine::{Engine, WaitId};
use crate::lock::LockName;
use crate::lock::format::Keys;
use crate::lock::view::top_locks::TopLocks;
use crate::protocol::reply::Reply;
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
    /// With a cursor, the reply has the next locks instead of the first in the order.
    pub(super) page: Option<ListCursor>,
    pub(super) search: Search,
    pub(super) readable: ReadableKeys,
    /// Adds the readable strings that `SET .. NX` created and that are no locks.
    pub(super) with_nx: bool,
    pub(super) with_totals: bool,
}

impl ListOptions {
    /// Compares only what the user may see. Otherwise patterns would reveal a hidden owner.
    fn matches_holder(&self, view: LockView<'_>, lock: HeldLock<'_>, shows_owner: impl ShowsOwner) -> bool {
        let matches = |owner: &[u8], item| self.search.matches_holder(owner, || view.client(item));
        !self.search.needs_holder()
            || Held::of(view.read(lock), shows_owner).is_some_and(|held| match &held.holds[..] {
                [] => matches(b"", lock),
                holds => holds.iter().any(|hold| matches(&held.shown_owner(hold), hold.item)),
            })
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
        let cursor = options.page.unwrap_or_default().locks;
        Self { options, cursor, found: TopLocks::new(count), wait: WaitId::default() }
    }

    /// Scans for one slice of time. Returns true when the scan is complete, or the page is full.
    pub(super) fn scan(&mut self, engine: &mut Engine, monitor: &LockMonitor) -> bool {
        let Self { options, cursor, found, .. } = self;
        scan_slice(engine, |engine, count| {
            let view = monitor.view(engine);
            let may_read = options.with_nx.then(|| options.readable.filter(engine));
            let shows_owner = options.readable.owner_filter(engine);
            // One match can take milliseconds.
            let count = if options.search.is_empty() { count } else { count.min(MATCH_HANDLES_PER_CLOCK_READ) };
            let count = if options.page.is_some() { count.min(found.room()) } else { count };
            let visit = |lock: HeldLock<'_>| {
                if options.search.matches_key(lock.key)
                    && (lock.lease.is_lock() || may_read.as_ref().is_some_and(|may| may(lock.key)))
                    && options.matches_holder(view, lock, &shows_owner)
                {
                    let rank = match options.order {
                        ListOrder::Age => view.read(lock).age_ms(),
                        ListOrder::Waiters => view.count_named_waiters(lock.db, lock.key) as i64,
                    };
                    found.offer(rank, lock.db, lock.key);
                }
            };
            count > 0 && engine.replica.state.scan_holds(cursor, count, options.with_nx, visit)
        })
    }

    /// The reply, from the locks that the scan has found and the other keys for which owners wait.
    pub(super) fn into_reply(self, engine: &Engine, monitor: &LockMonitor) -> Reply {
        let Self { options, cursor, mut found, .. } = self;
        let (view, state) = (monitor.view(engine), &engine.replica.state);
        let shows_owner = options.readable.owner_filter(engine);
        let mut awaited: Vec<_> = view.awaited().collect();
        let all_waiters: usize = awaited.iter().map(|(_, waiters)| *waiters).sum();
        awaited.retain(|((db, key), _)| {
            let matches = |lock| options.matches_holder(view, lock, &shows_owner);
            options.search.matches_key(key)
                && state.stored(*db, key).map_or(!options.search.needs_holder(), matches)
                && (options.order == ListOrder::Waiters || state.lock(*db, key).is_none())
        });
        let reply = |found: TopLocks| {
            let reports = found.into_names().filter_map(|(db, key)| view.report(db, &key, false, &shows_owner));
            let found = Reply::Array(reports.collect());
            if options.with_totals { with_totals(engine, all_waiters, found) } else { found }
        };
        let Some(page) = options.page else { return reply(with_awaited(found, awaited, options.order)) };
        // The page has room only after the last lock.
        let next = ListCursor { locks: cursor, awaited: page.awaited.saturating_add(found.room()) };
        awaited.sort_unstable();
        awaited.iter().take(next.awaited).skip(page.awaited).for_each(|((db, key), _)| found.offer(0, *db, key));
        let next = if found.room() == 0 { &next.to_text(engine.replica.term()) } else { NO_CURSOR };
        Reply::Array(vec![text(next), reply(found)])
    }
}

/// The first in the `order` among the locks that were `found`, and the keys with these numbers of waiters.
fn with_awaited(found: TopLocks, awaited: Vec<(LockName, usize)>, order: ListOrder) -> TopLocks {
    let mut top = TopLocks::new(found.count());
    let mut ranks: IndexMap<_, _, ahash::RandomState> = found.into_ranked().collect();
    for (name, waiters) in awaited {
        let rank = ranks.entry(name).or_insert(0);
        if order == ListOrder::Waiters {
            *rank = waiters as i64;
        }
    }
    ranks.iter().for_each(|((db, key), rank)| top.offer(*rank, *db, key));
    top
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
    use crate::base::time::Millis;
    use crate::execution::engine::Observer;
    use crate::execution::session::{ClientInfo, Session};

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
