//! How commands and the journal read and set fencing tokens.

use super::db_handle::DbHandle;
use super::state::State;
use super::tokens::Token;
use crate::time::{Deadline, Millis};

impl State {
    /// The largest fencing token so far.
    pub fn last_token(&self) -> u64 {
        self.last_token
    }

    /// Makes all later tokens greater than `number`.
    pub fn raise_last_token(&mut self, number: u64) {
        self.last_token = self.last_token.max(number);
    }

    /// The token for the next lock: greater than all before, and at least the Unix time in microseconds. So tokens grow
    /// even after a backup was restored or the data was lost, unless the wall clock was set back.
    pub fn next_token(&self, now: Millis) -> u64 {
        let unix_us = now.0.saturating_add(self.wall_offset_ms()).saturating_mul(1000);
        (self.last_token + 1).max(u64::try_from(unix_us).unwrap_or(0))
    }

    /// The token of a key; `None` if the key is not a lock that LOCK took.
    pub fn token(&self, db: usize, key: &[u8]) -> Option<Token> {
        let db = &self.dbs[db];
        if db.tokens.is_empty() {
            return None;
        }
        db.tokens.get(db.find(self.hash(key), key)?)
    }

    /// Applies an effect of the form `TOKEN last` or `TOKEN key number [SESSION]`. Returns false for any other effect.
    pub fn apply_token(&mut self, db: usize, effect: &[&[u8]]) -> bool {
        let number = |word: &[u8]| str::from_utf8(word).ok()?.parse().ok();
        match effect {
            [b"TOKEN", last] => number(last).map(|last| self.raise_last_token(last)).is_some(),
            [b"TOKEN", key, word, rest @ ..] => {
                let token = number(word).map(|number| Token { number, session: rest == [b"SESSION"] });
                token.map(|token| self.set_token(db, key, token)).is_some()
            }
            _ => false,
        }
    }

    /// Sets the token of a key. Does nothing if the key is missing.
    pub fn set_token(&mut self, db: usize, key: &[u8], token: Token) {
        self.raise_last_token(token.number);
        let hash = self.hash(key);
        if let Some(handle) = self.dbs[db].find(hash, key) {
            self.dbs[db].tokens.set(handle, token);
        }
    }

    /// The database, key and token of each lock that lasts as long as a connection (LOCK .. SESSION).
    pub fn session_locks(&self) -> Vec<(usize, Box<[u8]>, u64)> {
        let dbs = self.dbs.iter().enumerate();
        dbs.flat_map(|(index, db)| {
            db.tokens.sessions().map(move |(handle, token)| (index, db.items[handle].key.as_bytes().into(), token))
        })
        .collect()
    }
}

impl DbHandle<'_> {
    /// Sets the token of a key that exists, and logs it.
    pub fn set_token(&mut self, key: &[u8], token: Token) {
        self.state.set_token(self.db, key, token);
        token.log(key, |words| self.log(words));
    }

    /// Sets the deadline of a key, even if the old one has passed. Does nothing if the key is missing or has a later
    /// deadline. Logs nothing.
    pub fn extend_lease(&mut self, key: &[u8], deadline: Deadline) {
        if let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key)
            && self.state.dbs[self.db].deadline(handle).is_none_or(|old| old.at <= deadline.at)
        {
            self.set_item_deadline(handle, deadline);
        }
    }

    /// Must be called when LOCK did not get the lock `key` for `owner`.
    pub fn count_refused_owner(&mut self, key: &[u8], owner: &[u8]) {
        self.recorder.locks.count_refused(self.db, key, owner);
    }

    /// Must be called when a lock loses an owner: removes its token.
    pub fn remove_token(&mut self, key: &[u8]) {
        if self.state.token(self.db, key).is_some()
            && let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key)
        {
            self.state.dbs[self.db].tokens.remove(handle);
        }
    }
}
