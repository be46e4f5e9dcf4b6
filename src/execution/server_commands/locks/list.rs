//! LOCKS LIST: the locks that are held longest, those that have the most waiters, or a page of all.
//!
//! A request first *scans* the keys for its locks, then adds the other keys for which owners wait, and then *describes*
//! each. It does that in slices, and the engine serves other clients between them.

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

/// Which locks the reply has.
#[derive(Clone, Copy, Default)]
pub(super) enum Selection {
    #[default]
    Oldest,
    MostAwaited,
    /// The next ones, in no order.
    Page(ListCursor),
}

/// The options of LOCKS LIST, except COUNT.
#[derive(Default)]
pub(super) struct ListOptions {
    pub(super) selection: Selection,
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

/// A LOCKS LIST request and its progress.
pub(super) struct ListRequest {
    options: ListOptions,
    stage: Stage,
    /// The wait of the client for the reply.
    pub(super) wait: WaitId,
}

enum Stage {
    Scanning(Scan),
    Describing(Rows),
}

struct Scan {
    cursor: LockCursor,
    found: TopLocks,
}

struct Rows {
    /// The keys that have no row yet.
    remaining: std::vec::IntoIter<LockName>,
    rows: Vec<Reply>,
    /// Of all keys, for WITHTOTALS.
    waiters: usize,
    /// `None` after the last page.
    next_page: Option<ListCursor>,
}

impl ListRequest {
    pub(super) fn new(options: ListOptions, count: usize) -> Self {
        let cursor = if let Selection::Page(page) = options.selection { page.locks } else { LockCursor::default() };
        Self { options, stage: Stage::Scanning(Scan { cursor, found: TopLocks::new(count) }), wait: WaitId::default() }
    }

    /// Works for one slice of time. Returns the reply when it is complete.
    pub(super) fn advance(&mut self, engine: &mut Engine, monitor: &LockMonitor) -> Option<Reply> {
        let is_complete = scan_slice(engine, |engine, count| self.step(monitor.view(engine), count));
        let (Stage::Describing(done), true) = (&mut self.stage, is_complete) else { return None };

        let rows = Reply::Array(std::mem::take(&mut done.rows));
        let found = if self.options.with_totals { with_totals(engine, done.waiters, rows) } else { rows };
        let Selection::Page(_) = self.options.selection else { return Some(found) };
        let next = done.next_page.map(|next| next.to_text(engine.term()));
        Some(Reply::Array(vec![text(next.as_deref().unwrap_or(NO_CURSOR)), found]))
    }

    /// Visits `count` handles, or describes one key. Returns false when nothing is left to do.
    fn step(&mut self, view: LockView<'_>, count: usize) -> bool {
        match &mut self.stage {
            Stage::Scanning(scan) => {
                if !scan.visit_keys(view, &self.options, count) {
                    self.stage = Stage::Describing(scan.add_awaited(view, &self.options));
                }
            }
            Stage::Describing(Rows { remaining, rows, .. }) => {
                let Some((db, key)) = remaining.next() else { return false };
                rows.extend(view.report(db, &key, None, self.options.readable.owner_filter(view.engine)));
            }
        }
        true
    }
}

impl Scan {
    /// Returns false after the last key, or when the page is full.
    fn visit_keys(&mut self, view: LockView<'_>, options: &ListOptions, count: usize) -> bool {
        // One match can take milliseconds. And a page must have room for each lock that its cursor has passed.
        let count = if options.search.is_empty() { count } else { count.min(MATCH_HANDLES_PER_CLOCK_READ) };
        let count = if let Selection::Page(_) = options.selection { count.min(self.found.room()) } else { count };

        let may_read = options.with_nx.then(|| options.readable.filter(view.engine));
        let shows_owner = options.readable.owner_filter(view.engine);
        let visit = |lock: HeldLock<'_>| {
            if options.search.matches_key(lock.key)
                && (lock.lease.is_lock() || may_read.as_ref().is_some_and(|may| may(lock.key)))
                && options.matches_holder(view, lock, &shows_owner)
            {
                let rank = match options.selection {
                    Selection::Oldest | Selection::Page(_) => view.read(lock).age_ms(),
                    Selection::MostAwaited => view.count_named_waiters(lock.db, lock.key) as i64,
                };
                self.found.offer(rank, lock.db, lock.key);
            }
        };
        count > 0 && view.engine.state().scan_locks(&mut self.cursor, count, options.with_nx, visit)
    }

    /// Ends the scan, which cannot find the missing keys and the data for which owners wait.
    fn add_awaited(&mut self, view: LockView<'_>, options: &ListOptions) -> Rows {
        let (state, shows_owner) = (view.engine.state(), options.readable.owner_filter(view.engine));
        let mut awaited: Vec<_> = view.awaited().collect();
        let waiters = awaited.iter().map(|(_, waiters)| *waiters).sum();

        // The scan has ranked each lock, but has not counted its subscribers as waiters.
        let ranks_again = matches!(options.selection, Selection::MostAwaited);
        awaited.retain(|((db, key), _)| {
            let matches = |lock| options.matches_holder(view, lock, &shows_owner);
            options.search.matches_key(key)
                && (ranks_again || state.lock(*db, key).is_none())
                && state.stored(*db, key).map_or(!options.search.needs_holder(), matches)
        });

        let found = std::mem::replace(&mut self.found, TopLocks::new(0));
        let (found, next_page) = match options.selection {
            Selection::Oldest => (merge(found, awaited.into_iter().map(|(name, _)| (name, 0))), None),
            Selection::MostAwaited => (merge(found, awaited), None),
            Selection::Page(page) => fill_page(found, awaited, ListCursor { locks: self.cursor, ..page }),
        };
        Rows { remaining: found.into_names().collect::<Vec<_>>().into_iter(), rows: Vec::new(), waiters, next_page }
    }
}

/// The highest ranks among the locks that were `found` and these other keys. A key among both gets its new rank.
fn merge(found: TopLocks, others: impl IntoIterator<Item = (LockName, usize)>) -> TopLocks {
    let mut top = TopLocks::new(found.count());
    let mut ranks: IndexMap<_, _, ahash::RandomState> = found.into_ranked().collect();
    ranks.extend(others.into_iter().map(|(name, rank)| (name, rank as i64)));
    ranks.iter().for_each(|((db, key), rank)| top.offer(*rank, *db, key));
    top
}

/// Fills the room that a page has after the last lock. Returns it with the cursor of the next page, if it is full.
fn fill_page(
    mut page: TopLocks,
    mut awaited: Vec<(LockName, usize)>,
    at: ListCursor,
) -> (TopLocks, Option<ListCursor>) {
    let next = ListCursor { awaited: at.awaited.saturating_add(page.room()), ..at };
    awaited.sort_unstable();
    awaited.iter().take(next.awaited).skip(at.awaited).for_each(|((db, key), _)| page.offer(0, *db, key));
    let next = (page.room() == 0).then_some(next);
    (page, next)
}

impl LockMonitor {
    /// Continues the oldest request. Returns true if no request is left.
    pub(super) fn continue_list_request(&mut self, engine: &mut Engine) -> bool {
        let mut request = self.list_requests.remove(0);
        if let Some(reply) = request.advance(engine, self) {
            engine.reply_to_blocked_client(request.wait, &reply);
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
