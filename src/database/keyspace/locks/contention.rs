//! What the view has noted about unusual holds, and the strings that are locks only because clients wait for them.

use crate::base::shrink::Shrink;
use crate::base::time::Deadline;
use crate::database::keyspace::{Db, Recorder, State};
use crate::lock::format::readers::is_hold_key;
use crate::lock::format::recognition::{is_lock_if_awaited, is_shown};
use crate::lock::marks::HoldNote;
use crate::lock::usage::Evidence;
use crate::lock::{Certainty, LockName, Shape};
use ahash::AHashMap;
use std::collections::{BTreeMap, BTreeSet};

/// The unusual holds of one database, by the handles of their items.
#[derive(Default)]
pub(in crate::database::keyspace) struct Contention {
    /// The holds for which an owner has waited, or whose sessions have ended.
    notes: AHashMap<u32, HoldNote>,
    /// The strings that are locks only while clients wait for them. Each has a note.
    promoted: BTreeSet<u32>,
    /// The deadlines that `LOCK .. FINAL` has set. Each of these holds has a note.
    pub(super) final_deadlines: BTreeMap<u32, Deadline>,
}

impl Contention {
    /// Forgets a hold that ends.
    #[inline]
    pub(super) fn remove(&mut self, handle: u32) -> Option<HoldNote> {
        if self.notes.is_empty() { None } else { self.remove_note(handle) }
    }

    #[inline(never)]
    fn remove_note(&mut self, handle: u32) -> Option<HoldNote> {
        let note = self.notes.remove(&handle)?;
        self.notes.shrink_if_sparse();
        self.final_deadlines.remove(&handle);
        Some(HoldNote { is_promoted: self.promoted.remove(&handle), ..note })
    }

    /// The note of an item whose hold has begun.
    pub(super) fn note(&mut self, handle: u32) -> &mut HoldNote {
        self.notes.entry(handle).or_default()
    }

    pub(in crate::database::keyspace) fn has_note(&self, handle: u32) -> bool {
        self.notes.contains_key(&handle)
    }

    pub(super) fn find_note(&self, handle: u32) -> Option<HoldNote> {
        self.notes.get(&handle).copied()
    }

    pub(super) fn is_promoted(&self, handle: u32) -> bool {
        self.promoted.contains(&handle)
    }
}

impl State {
    /// Notes that an owner waits for `key`, or that its holder has waited for `waited_ms`. A string that may be a lock
    /// is listed from now on, until [`State::demote_lock`].
    pub(crate) fn note_contention(&mut self, db: usize, key: &[u8], waited_ms: Option<i64>) {
        let Some(handle) = self.handle_of(db, key) else { return };
        let db = &mut self.dbs[db];
        let item = &db.items[handle];
        if item.lease.has_begun() && !item.lease.is_lock() && is_lock_if_awaited(key, &item.value, item.lease) {
            db.set_lock(handle, true);
            db.contention.promoted.insert(handle);
        }
        if let Some(note) = db.note_of_hold(handle) {
            note.waited_ms = waited_ms.unwrap_or(note.waited_ms);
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
        let (observation, names) = (recorder.observed(), &recorder.locks.names);
        let database = &self.dbs[db];
        match self.handle_of(db, key).filter(|handle| database.items[*handle].lease.is_lock()) {
            Some(at) => observation.evidence(database.as_lock(db, at), database.contention.is_promoted(at), names),
            None => Evidence::of(names.classify(key, Shape::Token) == Certainty::Certain, observation.usage_of(key)),
        }
    }

    /// Whether only refusals suggest that `key` is a lock. A rate limiter or a duplicate filter causes them, too.
    pub(crate) fn is_unconfirmed_lock(&self, db: usize, key: &[u8], recorder: &Recorder) -> bool {
        let (database, names) = (&self.dbs[db], &recorder.locks.names);
        self.handle_of(db, key).is_some_and(|handle| {
            let item = database.as_lock(db, handle);
            item.lease.is_candidate()
                && !database.was_extended(handle)
                && (!item.lease.is_lock() || database.contention.is_promoted(handle))
                && !is_shown(key, item.value, item.lease.origin(), names)
                && !recorder.observed().confirms(item, names)
        })
    }

    /// The strings that [`State::note_contention`] has made locks.
    pub(crate) fn promoted_locks(&self) -> impl Iterator<Item = LockName> {
        self.dbs.iter().enumerate().flat_map(|(index, db)| {
            db.contention.promoted.iter().map(move |handle| (index, db.items[*handle].key.as_bytes().into()))
        })
    }

    /// No client waits for one of the [`State::promoted_locks`] any more.
    pub(crate) fn demote_lock(&mut self, db: usize, key: &[u8], recorder: &Recorder) {
        if let Some(handle) = self.handle_of(db, key)
            && self.dbs[db].contention.promoted.remove(&handle)
        {
            self.dbs[db].judge_lock(db, handle, &recorder.locks.names, recorder.observation.as_deref());
        }
    }
}

impl Db {
    fn note_of_hold(&mut self, handle: u32) -> Option<&mut HoldNote> {
        let item = &self.items[handle];
        let has_note = item.lease.is_lock() || item.lease.has_begun() && is_hold_key(item.key.as_bytes());
        has_note.then(|| self.contention.note(handle))
    }
}
