//! [`State`]: all that the journal can rebuild. These are the databases, the libraries of functions, the offset
//! between wall time and server time, and what the nodes of a cluster share.

use super::cluster_settings::ClusterSettings;
use super::db::{Db, top};
use super::db_handle::DbHandle;
use super::growth::Growth;
use super::libraries::Libraries;
use super::locks::LockState;
use super::recorder::Recorder;
use super::scan_order::ScanOrder;
use super::scripts::Scripts;
use super::snapshot_scan::SnapshotScan;
use super::{Receipts, StringOrigin, Token};
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::Value;
use crate::database::effect::Source;
use crate::storage::replication::FeatureLevel;
use ahash::RandomState;
use smallvec::SmallVec;
use std::hash::{BuildHasher, Hasher};

/// The database, name and origin of a key; then its value, deadline and token.
type DescribedItem<'a> = ((usize, &'a [u8], StringOrigin), &'a Value, Option<Deadline>, Option<Token>);

/// The data set. Two states are equal if their databases contain equal keys with equal values and deadlines, and their
/// libraries, scripts and cluster settings are equal.
pub(crate) struct State {
    pub(super) dbs: Vec<Db>,
    /// The time and the database of the last key that [`State::expire_one`] has deleted.
    last_expiry: (Millis, usize),
    hasher: RandomState,
    pub(crate) scan_order: ScanOrder,
    wall_offset_ms: i64,
    /// Whether a long key has ever had a deadline. If not, no database needs to be asked.
    pub(super) had_long_expiring_key: bool,
    pub(super) snapshot_scan: Option<Box<SnapshotScan>>,
    growth: Option<Growth>,
    pub(super) libraries: Libraries,
    pub(super) library_bytes: usize,
    pub(crate) locks: LockState,
    /// The scripts that the next leader of the cluster must know.
    pub(crate) scripts: Scripts,
    /// What CONFIG SET and ACL have changed for all nodes of the cluster.
    pub(crate) cluster_settings: ClusterSettings,
    /// What all members of the cluster can apply. It never falls.
    pub(crate) feature_level: FeatureLevel,
    /// The Redis server that this one follows.
    pub(crate) source: Option<Source>,
    /// The replies that agents may lack.
    pub(crate) receipts: Receipts,
}

impl State {
    /// Creates `databases` empty databases. The hash of keys gets a new random seed, so that clients cannot choose keys
    /// with the same hash.
    pub(crate) fn new(databases: usize, now: Millis) -> Self {
        Self {
            dbs: (0..databases).map(|_| Db::new(now, 0)).collect(),
            last_expiry: (now, 0),
            hasher: RandomState::new(),
            scan_order: ScanOrder::new(RandomState::new().hash_one(0)),
            wall_offset_ms: 0,
            had_long_expiring_key: false,
            snapshot_scan: None,
            growth: None,
            libraries: Libraries::new(),
            library_bytes: 0,
            locks: LockState::default(),
            scripts: Scripts::default(),
            cluster_settings: ClusterSettings::default(),
            feature_level: FeatureLevel::ZERO,
            source: None,
            receipts: Receipts::default(),
        }
    }

    #[inline]
    pub(super) fn hash(&self, key: &[u8]) -> u64 {
        // `hash_one` would hash the length first, which `write` does again.
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish()
    }

    /// The number of databases.
    pub(crate) fn databases(&self) -> usize {
        self.dbs.len()
    }

    /// The database with this index.
    ///
    /// # Panics
    /// When `index` is not below [`State::databases`].
    pub(crate) fn db(&self, index: usize) -> &Db {
        &self.dbs[index]
    }

    /// The number of keys in all databases, including expired keys that are not deleted yet.
    pub(crate) fn key_count(&self) -> usize {
        self.dbs.iter().map(Db::len).sum()
    }

    /// Prepares an empty database for `count` keys that are about to be loaded.
    pub(crate) fn reserve_keys(&mut self, db: usize, count: u32) {
        self.dbs[db].table.reserve(count);
    }

    /// Makes the next lookups of these keys faster in a large database.
    pub(crate) fn prefetch<'a>(&self, db: usize, keys: impl Iterator<Item = &'a [u8]>) {
        let hashes: SmallVec<u32, 32> = keys.map(|key| top(self.hash(key))).collect();
        self.dbs[db].table.prefetch(&hashes);
    }

    /// The value under a key, without any side effect. Its deadline may have passed.
    pub(crate) fn value(&self, db: usize, key: &[u8]) -> Option<&Value> {
        let database = &self.dbs[db];
        Some(&database.items[database.find(self.hash(key), key)?].value)
    }

    /// One step of a scan that changes nothing: visits keys that are not expired. `cursor`, `count` and the result are
    /// those of [`DbHandle::scan`].
    pub(crate) fn scan_keys(
        &self,
        db: usize,
        cursor: u64,
        count: usize,
        now: Millis,
        mut visit: impl FnMut(&[u8]),
    ) -> u64 {
        self.dbs[db].scan(cursor, count, |handle| {
            if !self.is_expired(db, handle, now) {
                visit(self.dbs[db].items[handle].key.as_bytes());
            }
        })
    }

    /// Like [`State::value`], but `None` for a key that has expired at `now`.
    pub(crate) fn live_value(&self, db: usize, key: &[u8], now: Millis) -> Option<&Value> {
        let handle = self.dbs[db].find(self.hash(key), key).filter(|handle| !self.is_expired(db, *handle, now))?;
        Some(&self.dbs[db].items[handle].value)
    }

    /// A handle to database `db`.
    pub(crate) fn db_handle<'a>(&'a mut self, recorder: &'a mut Recorder, db: usize, now: Millis) -> DbHandle<'a> {
        DbHandle { state: self, recorder, db, now }
    }

    /// The next server time at which [`State::expire_one`] may have work, over all databases.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.dbs.iter().filter_map(Db::next_deadline).min()
    }

    /// Deletes one expired key, the earliest of its timer wheel first, or else some expired fields of one hash. Returns
    /// false if no timer is due. The timer of a lock that a session or the watchdog keeps only leaves the wheel.
    pub(crate) fn expire_one(&mut self, recorder: &mut Recorder, now: Millis) -> bool {
        // Not each key of a mass expiry may visit all databases. But the others must not wait for its end, so
        // each millisecond begins with the next one.
        let first = self.last_expiry.1 + usize::from(self.last_expiry.0 != now);
        for db in (first..self.dbs.len()).chain(0..first) {
            if let Some(handle) = self.dbs[db].pop_due(now) {
                self.last_expiry = (now, db);
                let mut keys = self.db_handle(recorder, db, now);
                if !keys.outlives_timer(handle) {
                    keys.expire(handle);
                }
                return true;
            }
            if self.dbs[db].relink_due_extension(now) {
                self.last_expiry = (now, db);
                return true;
            }
            if let Some(handle) = self.dbs[db].pop_due_hash(now) {
                self.last_expiry = (now, db);
                self.db_handle(recorder, db, now).run_field_timer(handle);
                return true;
            }
        }
        false
    }

    /// Calls `map` for each deadline, even a past one. Returns the results that are `Some`, each with its database and
    /// key. Changes nothing.
    pub(crate) fn map_deadlines(&self, map: impl Fn(Deadline) -> Option<Deadline>) -> Vec<(usize, Vec<u8>, Deadline)> {
        self.all().filter_map(|(db, key, _, deadline)| map(deadline?).map(|new| (db, key.to_vec(), new))).collect()
    }

    /// The bytes of all very long keys that have a deadline. The journal needs that much space when they expire.
    pub(crate) fn long_expiring_key_bytes(&self) -> usize {
        if self.had_long_expiring_key { self.dbs.iter().map(|db| db.long_expiring_key_bytes).sum() } else { 0 }
    }

    /// Wall time minus server time.
    pub(crate) fn wall_offset_ms(&self) -> i64 {
        self.wall_offset_ms
    }

    /// Converts a wall time to a deadline.
    pub(crate) fn wall_deadline(&self, wall_ms: i64) -> Deadline {
        Deadline { at: Millis(wall_ms.saturating_sub(self.wall_offset_ms)), wall: true }
    }

    /// Converts a deadline to wall time.
    pub(crate) fn wall_ms(&self, deadline: Deadline) -> i64 {
        deadline.at.0.saturating_add(self.wall_offset_ms)
    }

    /// Stores a new offset after a step of the wall clock. Deadlines that were given as wall time move with it, all
    /// others stay. O(number of databases).
    pub(crate) fn set_wall_offset(&mut self, offset_ms: i64) {
        if std::mem::replace(&mut self.wall_offset_ms, offset_ms) != offset_ms {
            self.dbs.iter_mut().for_each(|db| db.set_wall_offset(offset_ms));
        }
    }

    pub(super) fn swap(&mut self, a: usize, b: usize) {
        self.settle_growth();
        self.dbs.swap(a, b);
        self.locks.sessions_mut().swap_databases(a, b);
        // Under a name that another lock may have had, they could be smaller than that lock's.
        self.dbs[a].locks.clear_tokens();
        self.dbs[b].locks.clear_tokens();
    }

    pub(super) fn take_db(&mut self, index: usize, now: Millis) -> Db {
        self.remove_session_holds(index);
        self.settle_growth();
        std::mem::replace(&mut self.dbs[index], Db::new(now, self.wall_offset_ms))
    }

    /// Takes over what RDB images lack from the State that this one replaces: the fencing tokens and the sessions of
    /// unchanged locks, the places, the receipts, and the scripts and settings of a cluster.
    pub(crate) fn keep_unsaved_data(&mut self, mut before: Self) {
        for (db, key, value, _) in before.all() {
            if let Some(token) = before.token(db, key)
                && self.value(db, key) == Some(value)
            {
                self.set_token(db, key, token);
            }
        }
        self.attach_sessions(before.detach_sessions());
        (self.scripts, self.cluster_settings) = (before.scripts, before.cluster_settings);
        (self.feature_level, self.source) = (before.feature_level, before.source);
        self.locks.keep_unsaved(before.locks);
        self.receipts = before.receipts;
    }

    /// All keys of all databases with value and deadline, in no defined order, expired keys included.
    pub(crate) fn all(&self) -> impl Iterator<Item = (usize, &[u8], &Value, Option<Deadline>)> {
        self.all_with_origin_and_token().map(|((db, key, _), value, deadline, _)| (db, key, value, deadline))
    }

    /// As [`State::all`], with the origin and the token of each key.
    pub(crate) fn all_with_origin_and_token(&self) -> impl Iterator<Item = DescribedItem<'_>> {
        self.dbs.iter().enumerate().flat_map(move |(index, db)| {
            db.items.iter().map(move |(handle, item)| {
                let key = (index, item.key.as_bytes(), db.stored_origin(handle));
                (key, &item.value, self.deadline(index, handle), db.locks.token(handle))
            })
        })
    }

    /// The sum of `measure` over all keys. Its arguments are the key, the value, and how many of deadline and token the
    /// key has.
    pub(crate) fn sum_over_keys(&self, measure: impl Fn(&[u8], &Value, usize) -> usize) -> usize {
        let items = self.dbs.iter().flat_map(|db| db.items.iter().map(|(handle, item)| (item, db.locks.token(handle))));
        let sizes = items.map(|(item, token)| {
            measure(item.key.as_bytes(), &item.value, usize::from(item.has_deadline()) + usize::from(token.is_some()))
        });
        sizes.sum()
    }
}

/// Counts how much the data grow.
impl State {
    /// Begins the count at 0, or ends it.
    pub(crate) fn count_growth(&mut self, is_on: bool) {
        self.growth = is_on.then(Growth::default);
    }

    /// `None` while nothing is counted.
    pub(crate) fn grown_bytes(&self) -> Option<i64> {
        self.growth.as_ref().map(|growth| growth.bytes(&self.dbs))
    }

    /// The size of the largest item that has changed during the count.
    pub(crate) fn largest_change_bytes(&self) -> u64 {
        self.growth.as_ref().map_or(0, |growth| growth.largest_bytes as u64)
    }

    #[inline(always)]
    pub(super) fn announce_change(&mut self, db: usize, handle: u32, is_new: bool) {
        if let Some(growth) = &mut self.growth {
            growth.announce(&self.dbs, db, handle, is_new);
        }
    }

    pub(super) fn settle_growth(&mut self) {
        self.growth.iter_mut().for_each(|growth| growth.settle(&self.dbs));
    }

    /// The size of all items, whose change the count is.
    #[cfg(test)]
    pub(crate) fn sum_of_item_bytes(&self) -> usize {
        self.dbs.iter().flat_map(|db| db.items.iter()).map(|(_, item)| item.bytes()).sum()
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.dbs.len() == other.dbs.len()
            && self.wall_offset_ms == other.wall_offset_ms
            && self.locks == other.locks
            && self.libraries == other.libraries
            && self.scripts == other.scripts
            && self.cluster_settings == other.cluster_settings
            && self.feature_level == other.feature_level
            && self.source == other.source
            && self.receipts == other.receipts
            && self.dbs.iter().zip(&other.dbs).all(|(a, b)| a.len() == b.len())
            && self.all().all(|(db, key, value, deadline)| {
                let other_db = &other.dbs[db];
                other_db.find(other.hash(key), key).is_some_and(|handle| {
                    let (item, other_deadline) = (&other_db.items[handle], other.deadline(db, handle));
                    let token = self.token(db, key);
                    // The leader extends such a lock without an entry.
                    let extended = token.is_some_and(|token| token.session) && deadline.is_some();
                    item.value == *value
                        && other_db.locks.token(handle) == token
                        && (other_deadline == deadline || (extended && other_deadline.is_some()))
                })
            })
    }
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut all: Vec<_> = self.all().collect();
        all.sort_by_key(|(db, key, ..)| (*db, key.to_vec()));
        let shown = all.iter().map(|(db, key, value, deadline)| {
            (format!("{db} {}", String::from_utf8_lossy(key)), format!("{value:?} {deadline:?}"))
        });
        f.debug_map().entries(shown).entries(&self.libraries).finish()
    }
}
