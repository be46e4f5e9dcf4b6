//! How commands and the journal read and set fencing tokens.

use crate::base::event::EventClasses;
use crate::base::time::Millis;
use crate::data_types::value::{StringValue, Value};
use crate::database::effect::Effect;
use crate::database::keyspace::{DbHandle, Event, NewDeadline, Recorder, State, Token};
use crate::lock::HoldId;
use crate::lock::format::hold_key::is_hold_key;
use crate::lock::format::redisson::{is_token_counter, token_counter};
use crate::lock::libraries::token_sharing::shared_token;
use crate::lock::native::tokens::next_token;

const COUNTER_RAISED: Event = Event::new(EventClasses::STRING, "incrby");

impl State {
    /// The largest fencing token so far.
    pub(crate) fn last_token(&self) -> u64 {
        self.locks.last_token
    }

    /// Makes all later tokens greater than `number`.
    pub(crate) fn raise_last_token(&mut self, number: u64) {
        self.locks.last_token = self.locks.last_token.max(number);
    }

    /// The token for the next lock: greater than all before, and at least the Unix time in microseconds.
    pub(crate) fn next_token(&self, now: Millis) -> u64 {
        next_token(self.locks.last_token, now.0.saturating_add(self.wall_offset_ms()))
    }

    /// After a loss of changes: lets each counter of Redisson continue from the next token, because the server may have
    /// counted further. So does a counter that was lost, now that there is a token.
    pub(crate) fn raise_token_counters(&mut self, recorder: &mut Recorder, now: Millis) {
        let token = self.next_token(now);
        self.raise_last_token(token);
        self.db_handle(recorder, 0, now).log_effect(&Effect::LastToken(token));

        let counters = self.all().filter(|(_, key, ..)| is_token_counter(key));
        for (db, counter) in Vec::from_iter(counters.map(|(db, key, ..)| (db, key.to_vec()))) {
            let mut keys = self.db_handle(recorder, db, now);
            if keys.count_of(&counter).is_some_and(|count| count < token.cast_signed()) {
                keys.set_token_counter(&counter, token);
            }
        }
    }

    /// The token of a key; `None` if the key is not a lock that LOCK took.
    pub(crate) fn token(&self, db: usize, key: &[u8]) -> Option<Token> {
        let db = &self.dbs[db];
        if db.locks.tokens.is_empty() {
            return None;
        }
        db.locks.tokens.get(db.find(self.hash(key), key)?)
    }

    /// Copies the locks of a database that is about to lose its tokens for a snapshot that has not visited them yet.
    pub(in crate::database::keyspace) fn capture_tokens(&mut self, db: usize) {
        if self.dbs[db].snapshot.is_some() {
            let handles: Vec<_> = self.dbs[db].locks.tokens.handles().collect();
            handles.into_iter().for_each(|handle| self.capture_before_change(db, handle));
        }
    }

    /// Sets the token of a key. Does nothing if the key is missing.
    pub(crate) fn set_token(&mut self, db: usize, key: &[u8], token: Token) {
        self.raise_last_token(token.number);
        let hash = self.hash(key);
        if let Some(handle) = self.dbs[db].find(hash, key) {
            self.dbs[db].locks.tokens.set(handle, token);
            self.locks.has_shared_holds |= is_hold_key(key);
            if !token.session {
                // The key has just got a lease of its own.
                self.locks.sessions.remove_hold(HoldId::new(db, handle));
            }
        }
    }
}

impl DbHandle<'_> {
    /// Sets the token of a key that exists, and logs it.
    pub(crate) fn set_token(&mut self, key: &[u8], token: Token) {
        self.state.set_token(self.db, key, token);
        self.log_effect(&Effect::Token { key, token });
    }

    /// Removes the token of a lock that loses its owner.
    pub(crate) fn remove_token(&mut self, key: &[u8]) {
        if self.state.token(self.db, key).is_some()
            && let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key)
        {
            self.remove_item_token(handle);
        }
    }

    /// Removes the token of an item that stays. It no longer belongs to any session.
    #[inline]
    pub(in crate::database::keyspace) fn remove_item_token(&mut self, handle: u32) {
        if !self.state.dbs[self.db].locks.tokens.is_empty() {
            self.break_shared_holds(handle);
            self.leave_sessions(handle);
            self.state.dbs[self.db].locks.tokens.remove(handle);
        }
    }

    /// The token for a new owner that takes the lock `key` with LOCK. Raises Redisson's counter for that lock to it.
    pub(crate) fn next_lock_token(&mut self, key: &[u8]) -> u64 {
        let counter = token_counter(key);
        let next = self.state.next_token(self.now);
        let Some(token) = self.count_of(&counter).and_then(|count| shared_token(next, count)) else { return next };
        self.set_token_counter(&counter, token);
        token
    }

    /// The number in a counter. Most locks have none, so they pay for one lookup only.
    fn count_of(&mut self, counter: &[u8]) -> Option<i64> {
        self.state.dbs[self.db].find(self.state.hash(counter), counter)?;
        self.write_as::<StringValue>(counter).ok()??.as_int()
    }

    /// Whether INCR must set `key` to a token of the server.
    pub(crate) fn draws_token(&mut self, key: &[u8]) -> bool {
        if !is_token_counter(key) || self.recorder.is_applying() {
            return false;
        }
        self.recorder.settings.shares_tokens || self.state.locks.last_token > 0 && self.count_of(key).is_none()
    }

    /// Gives a counter a token of the server. The entry contains the result, so it depends on no setting or clock.
    pub(crate) fn set_token_counter(&mut self, counter: &[u8], token: u64) {
        self.put(counter, Value::String(StringValue::from(token as i64)), NewDeadline::Unchanged);
        self.changed(counter, COUNTER_RAISED);
        self.log(&[b"SET", counter, token.to_string().as_bytes(), b"KEEPTTL"]);
    }

    /// The next token of the server that is greater than `count`; `None` if `count` is too large.
    pub(crate) fn token_after(&self, count: i64) -> Option<u64> {
        shared_token(self.state.next_token(self.now), count)
    }
}

#[cfg(test)]
mod tests {
    use crate::storage::journal::Memory;
    use crate::testing::transcript::{Stage, check, config_of, replay_with};

    const SHARED: &[&str] = &["--lock-shared-tokens", "yes"];

    #[test]
    fn tokens_of_both_kinds_rise_within_one_millisecond() {
        let mut stage = Stage::with_journal(config_of(SHARED), Box::new(Memory::keeping()));
        let first = stage.engine.state_mut().next_token(stage.clock.now());
        let increment = r#"EVAL "return redis.call('incr', KEYS[1])" 1 redisson_lock_token:{l}"#;
        for (request, token) in [increment, "LOCK l a PX 100", increment, increment].into_iter().zip(first..) {
            stage.play(&format!("A: {request}\nA= :{token}"));
        }
        stage.play("A: INCR redisson_lock_tokens\nA= :1");
        stage.assert_replays();
        stage.assert_reloads();
        assert_eq!(stage.engine.state().last_token(), first + 3);
    }

    #[test]
    fn tokens_continue_after_a_larger_counter() {
        replay_with(
            SHARED,
            r#"
            A: SET redisson_lock_token:{l} 4000000000000000 PX 5000
            A= +OK
            A: LOCK l a PX 100
            A= :4000000000000001
            A: INCR redisson_lock_token:{l}
            A= :4000000000000002
            A: PTTL redisson_lock_token:{l}
            A= :5000
            A: MSET redisson_lock_token:{huge} 9000000000000000000 redisson_lock_token:{text} x
            A= +OK
            A: INCR redisson_lock_token:{huge}
            A~ -ERR the counter is too large
            A: INCR redisson_lock_token:{text}
            A~ -ERR value is not an integer
            A: LOCK huge a PX 100
            A= :4000000000000003
            "#,
        );
    }

    #[test]
    fn redisson_counts_from_one_until_the_first_lock_command() {
        check("A: INCR redisson_lock_token:{l}\nA= :1\nA: INCR redisson_lock_token:{l}\nA= :2");
    }

    #[test]
    fn tokens_of_one_key_grow_whoever_takes_it() {
        let mut stage = Stage::with_journal(config_of(&[]), Box::new(Memory::keeping()));
        let first = stage.engine.state_mut().next_token(stage.clock.now());
        let increment = |key| format!(r#"EVAL "return redis.call('incr', KEYS[1])" 1 redisson_lock_token:{{{key}}}"#);
        for (request, reply) in [
            (increment("old"), 1),
            (increment("other"), 1),
            // LOCK raises a counter that exists, and continues above it.
            ("LOCK old a PX 100".to_owned(), first),
            ("UNLOCK old a".to_owned(), 1),
            (increment("old"), first + 1),
            ("LOCK old a PX 100 SHARED".to_owned(), first + 2),
            (increment("old"), first + 3),
            // It creates none, and a new one starts from its tokens.
            ("LOCK new a PX 100".to_owned(), first + 3),
            ("EXISTS redisson_lock_token:{new}".to_owned(), 0),
            (increment("new"), first + 4),
            (increment("other"), 2),
        ] {
            stage.play(&format!("A: {request}\nA= :{reply}"));
        }
        stage.assert_replays();
        stage.assert_reloads();
    }
}
