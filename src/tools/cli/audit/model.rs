//! [`Model`]: the audit's own copy of the keys that may be locks.
//!
//! MONITOR shows requests but no replies, so the audit must work out for itself who got a lock. For example:
//!
//! ```text
//! 0.0 s  SET job a NX PX 1000    the model assumes that a holds `job` until 1.0 s
//! 0.5 s  SET job b NX PX 1000    so this was refused
//! 1.2 s  SET job b NX PX 1000    and this was granted, which makes the hold of a a *lost hold*
//! 1.5 s  DELIFEQ job a           a returns to its lost hold, which proves an overlap with b
//! ```
//!
//! This file decides which keys to follow, and forgets some when memory is short. `key.rs` has the rules for one key.

use super::action::{Action, Form, Guard, OwnerId, Ttl};
use super::event::{Event, Holder, KeyRole};
use super::key::{Key, Visit};
use super::names::Names;
use super::table::Table;
use crate::base::time::Millis;
use crate::lock::leases::overlap::LostHolds;
use crate::lock::names_lock;
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Default)]
pub(super) struct Model {
    /// The results. Keys with the same *name*, such as `orders:*`, share a row of the report.
    pub(super) names: Names,
    keys: Table<Key>,
    /// The holds that have expired without a release, and whose owners may still return.
    lost: LostHolds<Holder>,
    /// Shared holds and those of LOCK ([`Action::Enter`]), which are only timed. By key and owner: the time of the
    /// first request, and whether it is shared.
    entered: Table<(Millis, bool)>,
    /// A key that is not in `keys` has not been locked since this time, but may still be held from before.
    complete_since: Option<Millis>,
    /// How long the audit has waited for its first line. Nobody can have taken a lock in that time.
    pub(super) idle_start_ms: i64,
    /// The table was too small for all held locks, so the report may miss findings.
    pub(super) has_overflowed: bool,
}

impl Model {
    /// Notes the time of the first line. Later calls have no effect.
    pub(super) fn begin_at(&mut self, first_line: Millis) {
        self.complete_since.get_or_insert(Millis(first_line.0 - self.idle_start_ms));
    }

    /// For a command that changes a whole database, such as FLUSHDB.
    pub(super) fn forget_keys(&mut self, now: Millis) {
        (self.keys, self.lost, self.entered) = Default::default();
        self.complete_since = Some(now);
    }

    /// For a key whose state is unknown, because some commands of a script may be missing.
    pub(super) fn forget_key(&mut self, event: &Event<'_>) {
        self.keys.remove(key_id(event));
        self.lost.attempted(event.db as usize, event.key, |_| true);
        self.complete_since = Some(event.time);
    }

    /// Applies one action to its key, and begins to follow that key if the action suggests a lock.
    pub(super) fn apply(&mut self, event: &Event<'_>, action: Action<'_>) {
        let id = key_id(event);
        if !self.keys.contains(id) {
            if !may_reveal_lock(event, action) || self.names.excludes(event.key) {
                return;
            }
            if self.keys.make_room(|key| key.is_held() && self.names.rows[key.row].is_listed()) {
                self.has_overflowed = true;
                self.complete_since = Some(event.time);
            }
        }

        let known_since = self.complete_since.unwrap_or(event.time);
        let key = self.keys.use_or_insert(id, || Key::new(self.names.add_key(event.key), known_since));
        let mut visit = Visit { row: &mut self.names.rows[key.row], key, lost: &mut self.lost, event };

        let hold_id = |owner: OwnerId| xxh3_64_with_seed(&owner, id);
        match action {
            Action::Enter { owner, is_shared, .. } => {
                self.entered.make_room(|_| false);
                self.entered.use_or_insert(hold_id(owner), || (event.time, is_shared));
            }
            Action::Leave(owner) | Action::Release(Guard::Passed(&[owner])) => {
                if let Some((asked_at, is_shared)) = self.entered.remove(hold_id(owner)) {
                    visit.count_entered_hold(asked_at, is_shared);
                }
            }
            _ => {}
        }

        visit.apply(action);
    }

    /// Judges the state of each key after the traffic from `start` to `end`.
    pub(super) fn finish(&mut self, start: Millis, end: Millis) {
        for key in self.keys.values() {
            key.finish(&mut self.names.rows[key.row], start, end);
        }
    }
}

fn key_id(event: &Event<'_>) -> u64 {
    xxh3_64_with_seed(event.key, event.db.into())
}

/// Other traffic, such as that of a cache, costs one lookup and no memory.
fn may_reveal_lock(event: &Event<'_>, action: Action<'_>) -> bool {
    match action {
        Action::Attempt(owner, _) | Action::Store(owner, Ttl::Ms(_), _) => owner.form != Form::Data,
        Action::Enter { .. } | Action::Watch => true,
        Action::Refusal(..) | Action::Probe(..) => event.role == KeyRole::Main,
        Action::Renew(.., guard) => !matches!(guard, Guard::None),
        Action::Increment | Action::Store(..) => names_lock(event.key),
        _ => false,
    }
}
