//! How the keyspace and the commands report to the [view](crate::lock::view::observation), and what `lock` may read.

use crate::base::time::Millis;
use crate::database::keyspace::{Caller, Db, DbHandle, HeldLock, Recorder, State, Token};
use crate::lock::format::{Keys, Lock};
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::forgotten::OwnLease;
use crate::lock::leases::lease_info::NEVER;
use crate::lock::view::observation::Events;
use crate::lock::{HoldId, StringOrigin};
use crate::protocol::request::Argv;

impl Recorder {
    /// `None` while entries are applied.
    #[inline(always)]
    pub(super) fn lock_events<'a>(&'a mut self, state: &'a State, db: usize, now: Millis) -> Option<Events<'a>> {
        let Caller { client, is_scripted, .. } = *self.caller();
        let tables = self.observation.as_deref_mut()?;
        Some(Events { tables, known: &mut self.locks.known, keys: state, db, client, is_scripted, now })
    }

    /// Whether the running command has something to tell the view.
    #[inline]
    pub(crate) fn has_lock_events(&self) -> bool {
        self.observation.as_ref().is_some_and(|observation| observation.has_events())
    }
}

impl DbHandle<'_> {
    /// Reports an event of the running command. That changes no key and no reply.
    #[inline(always)]
    pub(crate) fn report(&mut self, event: impl FnOnce(&mut Events<'_>)) {
        if let Some(mut events) = self.recorder.lock_events(self.state, self.db, self.now) {
            event(&mut events);
        }
    }

    /// [`DbHandle::peek`], with the keys beside this one.
    pub(crate) fn peek_lock(&self, key: &[u8]) -> Option<Lock<'_>> {
        let item = HeldLock { value: self.peek(key)?, ..self.state.stored(self.db, key)? };
        Some(Lock { item, keys: self.state, now: self.now })
    }

    /// Counts that a client tried to take the lock `key` for `owner`, but another owner holds it. `owner` is empty
    /// if a script has read the deadline of the lock. No effect if the key is not a lock, unless it was created like
    /// one and other clients keep trying.
    pub(crate) fn count_refused_lock(&mut self, key: &[u8], owner: &[u8]) {
        self.report(|events| events.found_taken(key, owner));
    }

    /// Counts that LOCK did not get the lock `key` for `owner`.
    pub(crate) fn count_refused_owner(&mut self, key: &[u8], owner: &[u8]) {
        self.report(|events| events.refused(key, owner));
    }

    /// A script begins.
    #[inline]
    pub(crate) fn begin_script(&mut self) {
        self.recorder.locks.has_claimed = false;
        self.report(|events| events.script_began());
    }

    /// The script or function with this name has ended.
    #[inline]
    pub(crate) fn end_script(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, has_written: bool) {
        if self.recorder.locks.recount.is_some() {
            self.end_recount();
        }
        if self.recorder.locks.has_claimed {
            self.confirm_claims(keys, args);
        }
        self.recorder.locks.known.learned.judge_releases(keys, args);
        if !self.recorder.locks.renewals.is_empty() {
            self.judge_renewals(keys, args);
        }
        self.report(|events| events.script_ended(name, keys, args, has_written));
    }

    /// A command has used the value of `key` in a way in which no lock is used.
    pub(crate) fn used_as_data(&mut self, key: &[u8]) {
        if let Some(item) = self.state.stored(self.db, key).filter(|_| !self.recorder.is_applying()) {
            self.recorder.locks.known.used_as_data(item, self.recorder.caller().is_scripted);
        }
    }
}

impl Db {
    /// An item of the database `db` with its stored deadline, which a session may have extended.
    #[inline(always)]
    pub(in crate::database::keyspace) fn as_lock(&self, db: usize, handle: u32) -> HeldLock<'_> {
        let item = &self.items[handle];
        let deadline = self.deadline(handle).unwrap_or(NEVER);
        HeldLock { db, key: item.key.as_bytes(), value: &item.value, deadline, lease: item.lease }
    }
}

impl State {
    pub(super) fn handle_of(&self, db: usize, key: &[u8]) -> Option<u32> {
        self.dbs[db].find(self.hash(key), key)
    }

    pub(super) fn item_as_lock(&self, db: usize, handle: u32) -> HeldLock<'_> {
        HeldLock { deadline: self.deadline(db, handle).unwrap_or(NEVER), ..self.dbs[db].as_lock(db, handle) }
    }

    pub(super) fn lock_at(&self, db: usize, handle: u32, now: Millis) -> Lock<'_> {
        Lock { item: self.item_as_lock(db, handle), keys: self, now }
    }

    /// Any key with the keys beside it, as if it were a lock; `None` if it is missing. It may have expired.
    pub(crate) fn read_lock(&self, db: usize, key: &[u8], now: Millis) -> Option<Lock<'_>> {
        Some(Lock { item: self.stored(db, key)?, keys: self, now })
    }
}

impl Keys for State {
    fn stored(&self, db: usize, key: &[u8]) -> Option<HeldLock<'_>> {
        Some(self.item_as_lock(db, self.handle_of(db, key)?))
    }

    fn living(&self, db: usize, key: &[u8], now: Millis) -> Option<HeldLock<'_>> {
        let handle = self.handle_of(db, key).filter(|handle| !self.is_expired(db, *handle, now))?;
        Some(self.item_as_lock(db, handle))
    }

    fn by_id(&self, id: HoldId) -> Option<HeldLock<'_>> {
        self.dbs[id.db()].items.get(id.item()).map(|_| self.item_as_lock(id.db(), id.item()))
    }

    fn token(&self, db: usize, key: &[u8]) -> Option<Token> {
        State::token(self, db, key)
    }

    fn origin(&self, db: usize, key: &[u8]) -> StringOrigin {
        State::origin(self, db, key)
    }

    fn note(&self, db: usize, key: &[u8]) -> Option<HoldNote> {
        self.dbs[db].locks.unusual.find_note(self.handle_of(db, key)?)
    }

    fn own_lease(&self, db: usize, key: &[u8]) -> Option<OwnLease> {
        self.own_lease_of(db, key)
    }

    fn wall_offset_ms(&self) -> i64 {
        State::wall_offset_ms(self)
    }
}
