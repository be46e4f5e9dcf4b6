//! How sure the view is that a key is a lock, and the releases from which it learns that.

use crate::data_types::value::{IntBuffer, Value};
use crate::database::keyspace::db::Item;
use crate::database::keyspace::{DbHandle, Recorder, State};
use crate::lock::libraries::registry::is_registry_lock;
use crate::lock::usage::{Evidence, Use};
use crate::lock::view::shown::is_declared;
use crate::lock::{Certainty, Origin, Shape};

impl Item {
    /// The evidence for an item that the view shows. It `is_promoted` if it is shown only because clients wait for it.
    pub(super) fn evidence(&self, is_promoted: bool, recorder: &Recorder) -> Evidence {
        let key = self.key.as_bytes();
        if is_declared(key, &self.value, &recorder.locks.names) {
            Evidence::Declared
        } else if is_promoted && self.lease.origin() != Origin::Nx && is_registry_lock(key, &self.value) {
            // The scripts of its waiters have compared the owner.
            Evidence::Use
        } else {
            Evidence::of(false, recorder.observed().usage_of(key))
        }
    }
}

impl State {
    /// The evidence for a key that the view shows. For a free lock, only its name counts.
    pub(crate) fn evidence(&self, db: usize, key: &[u8], recorder: &Recorder) -> Evidence {
        let db = &self.dbs[db];
        match db.find(self.hash(key), key).filter(|handle| db.items[*handle].lease.is_lock()) {
            Some(handle) => db.items[handle].evidence(db.contention.is_promoted(handle), recorder),
            None => {
                let is_declared = recorder.locks.names.classify(key, Shape::Token) == Certainty::Certain;
                Evidence::of(is_declared, recorder.observed().usage_of(key))
            }
        }
    }
}

impl DbHandle<'_> {
    /// Deletes `key` for a command that has found `owner` in it. Returns whether it existed.
    pub(crate) fn delete_compared(&mut self, key: &[u8], owner: &[u8]) -> bool {
        self.recorder.lock_records.is_comparing = true;
        let existed = self.delete(key);
        self.recorder.lock_records.is_comparing = false;

        if let Some(observation) = &mut self.recorder.observation {
            observation.comparing_request_ended(&[key], &[owner]);
        }
        existed
    }

    /// Counts a use of a candidate whose name says nothing.
    #[inline(never)]
    pub(super) fn learn_use(&mut self, handle: u32, what: Use) {
        let Some(observation) = &mut self.recorder.observation else { return };
        let Item { key, value, .. } = &self.state.dbs[self.db].items[handle];

        let may_compare = self.recorder.is_scripted || self.recorder.lock_records.is_comparing;
        if what == Use::Release
            && may_compare
            && let Value::String(owner) = value
        {
            observation.released_conditionally(key.as_bytes(), owner.bytes(&mut IntBuffer::new()));
        } else {
            observation.used(key.as_bytes(), what);
        }
    }
}
