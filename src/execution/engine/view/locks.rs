//! Which keys the view lists, and how sure it is of each.
//!
//! It lists the keys that the keyspace has judged to be locks, and adds the *awaited* strings: those that were taken
//! like a lock, for as long as clients keep trying to take them.

use super::LockView;
use crate::database::keyspace::HeldLock;
use crate::lock::Verdict;
use crate::lock::format::{Hold, Keys, Lock};
use crate::lock::view::stuck::Stuck;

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

    pub(crate) fn verdict(self, db: usize, key: &[u8]) -> Verdict {
        self.state.judge_shown(db, key, self.known, self.now)
    }

    /// Whether only failed attempts suggest that a key is a lock.
    pub(crate) fn is_unconfirmed(self, db: usize, key: &[u8]) -> bool {
        self.state.is_unconfirmed_lock(db, key, self.known, self.now)
    }

    /// Why the `oldest` hold of a lock may be stuck now; `None` also if the key may just as well be data.
    pub(crate) fn stuck(self, lock: Lock<'_>, oldest: Option<&Hold<'_>>) -> Option<Stuck> {
        let HeldLock { db, key, .. } = lock.item;
        let may_be_data = self.is_unconfirmed(db, key) || !lock.item.was_taken() && !self.verdict(db, key).is_certain();
        if !self.observation.lists(lock.item) || may_be_data {
            return None;
        }
        Stuck::of(lock, oldest, self.count_waiters(db, key), self.observation.slow_ms)
    }
}
