//! Which keys the view lists, and how sure it is of each.
//!
//! These are two questions, because the view also shows keys that may be data:
//!
//! 1. **Is the key listed?** [`LockView::lock`] returns each key that the keyspace has judged to be a lock. It also
//!    returns a string that looks like a lock, for as long as clients keep trying to take it.
//! 2. **How sure is that?** [`LockView::confidence`] answers on one scale, from which follows what may be reported.

use super::LockView;
use crate::database::keyspace::HeldLock;
use crate::lock::Verdict;
use crate::lock::format::{Hold, Keys, Lock};
use crate::lock::view::stuck::Stuck;

/// How sure the view is that a key is a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Confidence {
    /// Only failed attempts suggest it, and a rate limiter or a duplicate filter causes those, too.
    Unconfirmed,
    /// It behaves like a lock, but so do some caches and tokens.
    Likely,
    /// Its format, `lock-names` or its releases prove it, so it may reach a log, a metric or an alert.
    Certain,
}

impl<'a> LockView<'a> {
    /// An item with the keys beside it.
    pub(crate) fn read(self, item: HeldLock<'a>) -> Lock<'a> {
        Lock { item, keys: self.state, now: self.now }
    }

    /// `None` if the key is missing, or is not listed.
    pub(crate) fn lock(self, db: usize, key: &[u8]) -> Option<HeldLock<'a>> {
        self.state.stored(db, key).filter(|item| self.observation.lists(*item))
    }

    /// The number of listed keys in all databases. O(number of keys with failed attempts).
    pub(crate) fn lock_count(self) -> usize {
        let tried = self.attempts().keys().filter_map(|(db, key)| self.state.stored(db, key));
        self.state.lock_count() + tried.filter(|item| self.observation.is_awaited_string(*item)).count()
    }

    /// The finer scale that the whole server uses. Of a free lock, only the name counts.
    pub(crate) fn verdict(self, db: usize, key: &[u8]) -> Verdict {
        self.state.judge_shown(db, key, self.known, self.now)
    }

    pub(crate) fn confidence(self, db: usize, key: &[u8]) -> Confidence {
        if self.is_unconfirmed(db, key) {
            Confidence::Unconfirmed
        } else if self.verdict(db, key).is_certain() {
            Confidence::Certain
        } else {
            Confidence::Likely
        }
    }

    /// Whether the confidence is [`Confidence::Unconfirmed`]. This is cheaper, because it needs no verdict.
    pub(crate) fn is_unconfirmed(self, db: usize, key: &[u8]) -> bool {
        self.state.is_unconfirmed_lock(db, key, self.known, self.now)
    }

    /// Why the `oldest` hold of a lock may be stuck now; `None` also if the key may just as well be data.
    pub(crate) fn stuck(self, lock: Lock<'_>, oldest: Option<&Hold<'_>>) -> Option<Stuck> {
        let HeldLock { db, key, .. } = lock.item;
        let may_be_data = match self.confidence(db, key) {
            Confidence::Unconfirmed => true,
            // A key that was stored with neither a deadline nor NX is normally meant to stay.
            Confidence::Likely => !lock.item.was_taken(),
            Confidence::Certain => false,
        };
        if may_be_data || !self.observation.lists(lock.item) {
            return None;
        }
        Stuck::of(lock, oldest, self.count_waiters(db, key), self.observation.slow_ms)
    }
}
