//! The items of [shared locks](crate::lock::format::readers).
//!
//! A hold of LOCK .. SHARED needs both its field in the hash and its hold key. Any command can remove one of them, so
//! the keyspace reports that, and [`repair_holds`](crate::database::command::lock::repair_holds) removes the other in
//! the same entry. A hold without a token, as after SWAPDB, is like one of Redisson until its owner renews it.

use crate::base::time::Deadline;
use crate::data_types::value::Value;
use crate::database::keyspace::{DbHandle, State};
use crate::lock::format::ends_hold_within_key;
use crate::lock::format::hold_key::{SharedHolder, hold_key, is_hold_key};
use crate::lock::format::native::owners;
use crate::lock::format::readers::as_shared;
use crate::lock::{Name, exclusive_owner};

/// A hold that LOCK .. SHARED has taken. Its deadline may have passed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SharedHold {
    pub(crate) deadline: Deadline,
}

/// A shared hold that has lost one of its two parts.
pub(crate) struct BrokenHold {
    pub(crate) db: usize,
    /// The key of the lock.
    pub(crate) key: Name,
    pub(crate) owner: Box<[u8]>,
    pub(crate) lost: HoldPart,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldPart {
    Field,
    HoldKey,
}

impl State {
    /// The holds of LOCK .. SHARED on the lock `key`. Each owner in the hash costs one lookup.
    pub(crate) fn shared_holds<'a>(&'a self, db: usize, key: &'a [u8]) -> impl Iterator<Item = SharedHold> + 'a {
        let fields = self.value(db, key).and_then(as_shared).into_iter().flat_map(owners);
        fields.filter_map(move |(owner, _)| self.shared_hold(db, key, owner))
    }

    /// The hold for which `owner` has a hold key with a token. Does not look at the hash.
    pub(crate) fn shared_hold(&self, db: usize, key: &[u8], owner: &[u8]) -> Option<SharedHold> {
        let (name, database) = (hold_key(key, owner), &self.dbs[db]);
        let handle = database.find(self.hash(&name), &name)?;
        SharedHolder::ours(&name, &database.items[handle].value).filter(|reader| reader.key == key)?;
        database.locks.tokens.get(handle)?;
        Some(SharedHold { deadline: self.deadline(db, handle)? })
    }

    /// The key of the lock of which `name` is a hold key of LOCK .. SHARED; `None` for other keys.
    pub(crate) fn lock_of_hold_key<'a>(&self, db: usize, name: &'a [u8]) -> Option<&'a [u8]> {
        let value = is_hold_key(name).then(|| self.value(db, name))??;
        SharedHolder::ours(name, value).filter(|_| self.token(db, name).is_some()).map(|reader| reader.key)
    }

    /// The deadline of a key, without any side effect. It may have passed.
    pub(crate) fn deadline_of(&self, db: usize, key: &[u8]) -> Option<Deadline> {
        self.deadline(db, self.dbs[db].find(self.hash(key), key)?)
    }
}

impl DbHandle<'_> {
    /// A command has removed fields from the hash `key`, perhaps not all of `fields`. An exclusive lock loses its
    /// token. A shared one loses the holds of these owners.
    pub(crate) fn fields_removed(&mut self, key: &[u8], fields: &[&[u8]]) {
        if ends_hold_within_key(fields) {
            self.state.note_hold(self.db, key, |note| note.has_lost_a_holder = true);
            self.report(|events| events.part_released(key));
        }
        if self.state.token(self.db, key).is_none() {
            return;
        }
        if self.state.value(self.db, key).and_then(as_shared).is_none() {
            self.remove_token(key);
        }
        if self.state.locks.has_shared_holds && !self.recorder.is_applying() {
            let broken = fields.iter().map(|owner| BrokenHold::new(self.db, key.into(), owner, HoldPart::Field));
            self.recorder.output.locks.broken_holds.extend(broken);
        }
    }

    /// Reports the shared holds that need an item which is about to be removed, or to lose its token.
    #[inline]
    pub(in crate::database::keyspace) fn break_shared_holds(&mut self, handle: u32) {
        if self.state.locks.has_shared_holds && !self.recorder.is_applying() {
            self.report_broken_holds(handle);
        }
    }

    #[inline(never)]
    fn report_broken_holds(&mut self, handle: u32) {
        let (db, database) = (self.db, &self.state.dbs[self.db]);
        let has_token = || database.locks.tokens.get(handle).is_some();
        let (name, value) = (database.items[handle].key.as_bytes(), &database.items[handle].value);
        match value {
            Value::String(_) => {
                // The value of Redisson's hold keys is 1, which can be the key of a lock, too.
                let reader = SharedHolder::ours(name, value).filter(|reader| reader.key != b"1" || has_token());
                let broken = reader.map(|it| BrokenHold::new(db, it.key.into(), it.owner, HoldPart::HoldKey));
                self.recorder.output.locks.broken_holds.extend(broken);
            }
            Value::Hash(hash) if has_token() && exclusive_owner(value).is_none() => {
                let mut key = None;
                for (owner, _) in owners(hash) {
                    let key = Name::clone(key.get_or_insert_with(|| name.into()));
                    self.recorder.output.locks.broken_holds.push(BrokenHold::new(db, key, owner, HoldPart::Field));
                }
            }
            _ => {}
        }
    }
}

impl BrokenHold {
    fn new(db: usize, key: Name, owner: &[u8], lost: HoldPart) -> Self {
        Self { db, key, owner: owner.into(), lost }
    }
}
