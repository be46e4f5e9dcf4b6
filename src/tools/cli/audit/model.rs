//! [`Model`]: the keys that may be locks. It stands in for the replies, which MONITOR does not show.

use super::action::{Action, Form, Guard, OwnerId, Ttl};
use super::event::{Event, Holder, KeyRole};
use super::key::{Key, Visit};
use super::names::Names;
use super::table::Table;
use crate::base::time::Millis;
use crate::lock::has_word_lock;
use crate::lock::overlap::LostHolds;
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Default)]
pub(super) struct Model {
    pub(super) names: Names,
    keys: Table<Key>,
    lost: LostHolds<Holder>,
    /// The holds of [`Action::Enter`] by key and owner: the time of the first request, and whether it is shared.
    entered: Table<(Millis, bool)>,
    /// A lock that is not in the table has not been taken since this time.
    complete_since: Option<Millis>,
    /// How long the audit has waited for its first line.
    pub(super) idle_start_ms: i64,
    pub(super) has_forgotten_holds: bool,
}

impl Model {
    /// Only the first call counts.
    pub(super) fn begin_at(&mut self, first_line: Millis) {
        self.complete_since.get_or_insert(Millis(first_line.0 - self.idle_start_ms));
    }

    pub(super) fn forget_keys(&mut self, now: Millis) {
        (self.keys, self.lost, self.entered) = Default::default();
        self.complete_since = Some(now);
    }

    pub(super) fn forget_key(&mut self, event: &Event<'_>) {
        self.keys.remove(key_id(event));
        self.lost.attempted(event.db as usize, event.key, |_| true);
        self.complete_since = Some(event.time);
    }

    pub(super) fn apply(&mut self, event: &Event<'_>, action: Action<'_>) {
        let id = key_id(event);
        if !self.keys.contains(id) {
            if !may_reveal_lock(event, action) || self.names.excludes(event.key) {
                return;
            }
            if self.keys.make_room(|key| key.is_held() && self.names.rows[key.row].is_listed()) {
                (self.has_forgotten_holds, self.complete_since) = (true, Some(event.time));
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
        Action::Increment | Action::Store(..) => has_word_lock(event.key),
        _ => false,
    }
}
