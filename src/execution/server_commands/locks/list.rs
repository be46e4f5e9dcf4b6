//! LOCKS LIST: the locks that are held longest, those that have the most waiters, or a page of all.
//!
//! A request first *scans* the keys for its locks, then adds the other keys for which owners wait, and then *describes*
//! each. It does that in slices, and the engine serves other clients between them.

use super::cursor::{ListCursor, NO_CURSOR};
use super::fields::text;
use super::held::Held;
use super::metrics::with_totals;
use super::readable::ReadableKeys;
use super::search::Search;
use crate::base::time::Millis;
use crate::database::keyspace::{HeldLock, LockCursor};
use crate::execution::engine::lock::{SCAN_PAUSE_MS, scan_slice};
use crate::execution::engine::{Engine, LockView, Observer, WaitId, Waiter};
use crate::execution::session::Session;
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
    /// The search also compares the waiters.
    pub(super) with_waiters: bool,
}

impl ListOptions {
    /// Compares only what the user may see, like [`Self::matches_holder`].
    fn matches_key(&self, view: LockView<'_>, db: usize, key: &[u8], may_read: impl Fn(&[u8]) -> bool) -> bool {
        let is_whole = !self.search.needs_key() || may_read(key);
        let has_name = if is_whole { self.search.matches_name(view, key) } else { self.search.name.is_none() };
        has_name && self.search.matches_key(&view.shown_key(db, key, is_whole))
    }

    /// Compares only what the user may see. Otherwise patterns would reveal a hidden owner.
    fn matches_holder(&self, view: LockView<'_>, lock: HeldLock<'_>, may_read: impl Fn(&[u8]) -> bool) -> bool {
        if !self.search.needs_holder() {
            return true;
        }

        let may_read = may_read(lock.key);
        let matches = |owner: &[u8], item| self.search.matches_holder(owner, || view.shown_client(item, may_read));
        Held::of(view.read(lock), may_read).is_some_and(|held| match &held.holds[..] {
            [] => matches(b"", lock),
            holds => holds.iter().any(|hold| matches(&held.shown_owner(hold), hold.item)),
        })
    }

    /// As in LOCKS GET, only a user who may read a key learns who waits for it.
    fn matches_waiter(&self, engine: &Engine, db: usize, key: &[u8]) -> bool {
        let matches = |waiter: Waiter| self.search.matches_holder(&waiter.owner, || waiter.client);
        self.with_waiters
            && engine.view().count_named_waiters(db, key) > 0
            && self.readable.filter(engine)(key)
            && engine.view().waiters(db, key).into_iter().any(matches)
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
    pub(super) fn advance(&mut self, engine: &mut Engine) -> Option<Reply> {
        let is_complete = engine.find_locks() && scan_slice(&engine.clock(), |count| self.step(engine, count));
        let (Stage::Describing(done), true) = (&mut self.stage, is_complete) else { return None };

        let rows = Reply::Array(std::mem::take(&mut done.rows));
        let found = if self.options.with_totals { with_totals(engine, done.waiters, rows) } else { rows };
        let Selection::Page(_) = self.options.selection else { return Some(found) };
        let next = done.next_page.map(|next| next.to_text(engine.term()));
        Some(Reply::Array(vec![text(next.as_deref().unwrap_or(NO_CURSOR)), found]))
    }

    /// Visits `count` handles, or describes one key. Returns false when nothing is left to do.
    fn step(&mut self, engine: &Engine, count: usize) -> bool {
        match &mut self.stage {
            Stage::Scanning(scan) => {
                if !scan.visit_keys(engine, &self.options, count) {
                    self.stage = Stage::Describing(scan.add_awaited(engine, &self.options));
                }
            }
            Stage::Describing(Rows { remaining, rows, .. }) => {
                let Some((db, key)) = remaining.next() else { return false };
                rows.extend(engine.view().report(db, &key, None, self.options.readable.filter(engine)(&key)));
            }
        }
        true
    }
}

impl Scan {
    /// Returns false after the last key, or when the page is full.
    fn visit_keys(&mut self, engine: &Engine, options: &ListOptions, count: usize) -> bool {
        // One match can take milliseconds. And a page must have room for each lock that its cursor has passed.
        let count = if options.search.is_empty() { count } else { count.min(MATCH_HANDLES_PER_CLOCK_READ) };
        let count = if let Selection::Page(_) = options.selection { count.min(self.found.room()) } else { count };

        let (view, may_read) = (engine.view(), options.readable.filter(engine));

        // An awaited string comes after the scan.
        let is_added = |item: HeldLock<'_>| options.with_nx && !view.observation.lists(item) && may_read(item.key);
        let visit = |lock: HeldLock<'_>| {
            if (lock.lease.is_lock() || is_added(lock))
                && options.matches_key(view, lock.db, lock.key, &may_read)
                && (options.matches_holder(view, lock, &may_read) || options.matches_waiter(engine, lock.db, lock.key))
            {
                let rank = match options.selection {
                    Selection::Oldest | Selection::Page(_) => view.read(lock).age_ms(),
                    Selection::MostAwaited => view.count_named_waiters(lock.db, lock.key) as i64,
                };
                self.found.offer(rank, lock.db, lock.key);
            }
        };
        count > 0 && view.state.scan_locks(&mut self.cursor, count, options.with_nx, visit)
    }

    /// Ends the scan, which finds no missing key, no awaited string and no other data for which owners wait.
    fn add_awaited(&mut self, engine: &Engine, options: &ListOptions) -> Rows {
        let (view, may_read) = (engine.view(), options.readable.filter(engine));
        let mut awaited: Vec<_> = view.awaited().collect();
        let waiters = view.count_once(&awaited);

        // The scan has ranked each lock, but has not counted its subscribers as waiters.
        let ranks_again = matches!(options.selection, Selection::MostAwaited);
        awaited.retain(|((db, key), _)| {
            let matches = |lock| options.matches_holder(view, lock, &may_read);
            options.matches_key(view, *db, key, &may_read)
                && (ranks_again || view.state.lock(*db, key).is_none())
                && (view.state.stored(*db, key).map_or(!options.search.needs_holder(), matches)
                    || options.matches_waiter(engine, *db, key))
        });

        let found = std::mem::replace(&mut self.found, TopLocks::new(0));
        let age_ms = |(db, key): &LockName| view.lock(*db, key).map_or(0, |lock| lock.lease.age_ms(view.now) as usize);
        let (found, next_page) = match options.selection {
            Selection::Oldest => {
                awaited.iter_mut().for_each(|(name, rank)| *rank = age_ms(name));
                (merge(found, awaited), None)
            }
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

/// The requests whose clients wait for their replies, oldest first. Only the first one collects keys, however many
/// there are.
#[derive(Default)]
pub(in crate::execution::server_commands) struct ListRequests {
    pub(super) waiting: Vec<ListRequest>,
    next_slice: Millis,
}

impl Observer for ListRequests {
    fn timers_run(&mut self, engine: &mut Engine) {
        if self.next_timer().is_none_or(|next| next > engine.now()) {
            return;
        }
        self.next_slice = Millis(engine.now().0 + SCAN_PAUSE_MS);
        if let Some(reply) = self.waiting[0].advance(engine) {
            engine.reply_to_blocked_client(self.waiting.remove(0).wait, &reply);
        }
    }

    fn next_timer(&self) -> Option<Millis> {
        (!self.waiting.is_empty()).then_some(self.next_slice)
    }

    fn client_left(&mut self, session: &Session) {
        self.waiting.retain(|request| request.wait.client != session.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::session::ClientInfo;

    #[test]
    fn request_ends_when_its_client_leaves() {
        let mut requests = ListRequests::default();
        for client in [1, 2] {
            let mut request = ListRequest::new(ListOptions::default(), 1);
            request.wait.client = client;
            requests.waiting.push(request);
        }
        requests.client_left(&Session::new(1, 0, Millis(0), ClientInfo::default()));
        assert!(requests.waiting.iter().map(|request| request.wait.client).eq([2]));
    }
}
