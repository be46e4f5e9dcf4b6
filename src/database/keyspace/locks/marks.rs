//! The [marks](crate::lock::marks) of unusual holds, and the strings that are locks only because clients wait for them.

use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use crate::database::keyspace::{Db, DbHandle, Recorder, State};
use crate::lock::format::Hold;
use crate::lock::format::hold_key::is_hold_key;
use crate::lock::format::recognition::{is_lock_if_awaited, is_shown};
use crate::lock::learned::KnownLocks;
use crate::lock::marks::{HoldNote, Marks};
use crate::lock::usage::Evidence;
use crate::lock::{Certainty, LockName, Shape};
use ahash::AHashMap;
use std::collections::BTreeSet;

/// The unusual holds of one database, by the handles of their items. Only an item whose hold has begun has marks.
#[derive(Default)]
pub(in crate::database::keyspace) struct MarkedHolds {
    marks: AHashMap<u32, Marks>,
    /// Those whose note says [`HoldNote::is_promoted`].
    promoted: BTreeSet<u32>,
}

impl MarkedHolds {
    /// Forgets a hold that ends.
    #[inline]
    pub(super) fn remove(&mut self, handle: u32) -> Option<HoldNote> {
        if self.marks.is_empty() { None } else { self.remove_marks(handle) }
    }

    #[inline(never)]
    fn remove_marks(&mut self, handle: u32) -> Option<HoldNote> {
        let marks = self.marks.remove(&handle)?;
        self.marks.shrink_if_sparse();
        self.promoted.remove(&handle);
        marks.note
    }

    pub(in crate::database::keyspace) fn get(&self, handle: u32) -> Option<&Marks> {
        self.marks.get(&handle)
    }

    pub(super) fn marks(&mut self, handle: u32) -> &mut Marks {
        self.marks.entry(handle).or_default()
    }

    pub(super) fn note(&mut self, handle: u32) -> &mut HoldNote {
        self.marks(handle).note.get_or_insert_default()
    }

    pub(super) fn find_note(&self, handle: u32) -> Option<HoldNote> {
        self.get(handle)?.note
    }

    pub(super) fn is_promoted(&self, handle: u32) -> bool {
        self.promoted.contains(&handle)
    }
}

/// [Identities](crate::lock::identity).
impl State {
    /// The number of the identity of a hold; `None` if nobody has looked at it.
    pub(crate) fn identity(&self, hold: &Hold<'_>) -> Option<u64> {
        let marks = self.dbs[hold.item.db].marked.get(self.handle_of(hold.item.db, hold.item.key)?)?;
        marks.identities.get(&*hold.owner).copied()
    }

    /// Gives an identity to the hold of `owner` whose lease is in `key`, unless it has one.
    pub(crate) fn identify(&mut self, db: usize, key: &[u8], owner: &[u8], number: u64) {
        if let Some(handle) = self.handle_of(db, key).filter(|handle| self.dbs[db].items[*handle].lease.has_begun()) {
            self.dbs[db].marked.marks(handle).identities.entry(owner.into()).or_insert(number);
        }
    }
}

impl DbHandle<'_> {
    /// A command has removed elements from an item that stays. The owners that have left it lose their identities.
    #[inline]
    pub(in crate::database::keyspace) fn elements_removed(&mut self, handle: u32) {
        if !self.state.dbs[self.db].marked.marks.is_empty() {
            self.forget_former_owners(handle);
        }
    }

    #[inline(never)]
    fn forget_former_owners(&mut self, handle: u32) {
        let marks = self.state.dbs[self.db].marked.marks.get_mut(&handle);
        let Some(marks) = marks.filter(|marks| !marks.identities.is_empty()) else { return };
        let mut identities = std::mem::take(&mut marks.identities);
        {
            let is_owner = self.state.lock_at(self.db, handle, self.now).owner_filter();
            identities.retain(|owner, _| is_owner(owner));
        }
        self.state.dbs[self.db].marked.marks(handle).identities = identities;
    }
}

impl State {
    /// Changes the note of a key for which an owner waits or has waited. A string that may be a lock is listed from now
    /// on, until [`State::demote_lock`].
    pub(crate) fn note_contention(&mut self, db: usize, key: &[u8], change: impl FnOnce(&mut HoldNote)) {
        let Some(handle) = self.handle_of(db, key) else { return };
        let db = &mut self.dbs[db];
        let item = &db.items[handle];
        if item.lease.has_begun() && !item.lease.is_lock() && is_lock_if_awaited(key, &item.value, item.lease) {
            db.set_lock(handle, true);
            db.marked.promoted.insert(handle);
            db.marked.note(handle).is_promoted = true;
        }
        if let Some(note) = db.note_of_hold(handle) {
            change(note);
        }
    }

    /// Changes the note of `key`, if that is a lock or a hold key.
    pub(crate) fn note_hold(&mut self, db: usize, key: &[u8], change: impl FnOnce(&mut HoldNote)) {
        if let Some(note) = self.handle_of(db, key).and_then(|handle| self.dbs[db].note_of_hold(handle)) {
            change(note);
        }
    }

    /// The evidence for a key that the view shows. For a free lock, only its name counts.
    pub(crate) fn evidence(&self, db: usize, key: &[u8], recorder: &Recorder) -> Evidence {
        let KnownLocks { names, learned, .. } = &recorder.locks;
        let database = &self.dbs[db];
        match self.handle_of(db, key).filter(|handle| database.items[*handle].lease.is_lock()) {
            Some(at) => recorder.locks.evidence(database.as_lock(db, at), database.marked.find_note(at)),
            None => Evidence::of(names.classify(key, Shape::Token) == Certainty::Certain, learned.usage(key)),
        }
    }

    /// Whether only refusals suggest that `key` is a lock. A rate limiter or a duplicate filter causes them, too.
    pub(crate) fn is_unconfirmed_lock(&self, db: usize, key: &[u8], recorder: &Recorder, now: Millis) -> bool {
        let (database, names) = (&self.dbs[db], &recorder.locks.names);
        self.handle_of(db, key).is_some_and(|handle| {
            let item = database.as_lock(db, handle);
            item.lease.is_candidate()
                && !database.was_extended(handle)
                && (!item.lease.is_lock() || database.marked.is_promoted(handle))
                && !is_shown(self.lock_at(db, handle, now), names)
                && !recorder.locks.confirms(item)
        })
    }

    /// The strings that [`State::note_contention`] has made locks.
    pub(crate) fn promoted_locks(&self) -> impl Iterator<Item = LockName> {
        self.dbs.iter().enumerate().flat_map(|(index, db)| {
            db.marked.promoted.iter().map(move |handle| (index, db.items[*handle].key.as_bytes().into()))
        })
    }

    /// No client waits for one of the [`State::promoted_locks`] any more.
    pub(crate) fn demote_lock(&mut self, db: usize, key: &[u8], recorder: &Recorder, now: Millis) {
        if let Some(handle) = self.handle_of(db, key)
            && self.dbs[db].marked.promoted.remove(&handle)
        {
            self.dbs[db].marked.note(handle).is_promoted = false;
            self.judge_lock(db, handle, recorder, now);
        }
    }
}

impl Db {
    fn note_of_hold(&mut self, handle: u32) -> Option<&mut HoldNote> {
        let item = &self.items[handle];
        let has_note = item.lease.is_lock() || item.lease.has_begun() && is_hold_key(item.key.as_bytes());
        has_note.then(|| self.marked.note(handle))
    }
}
