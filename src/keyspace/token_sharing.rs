//! Keeps the fencing tokens of LOCK and of Redisson's `RFencedLock` in one order, or warns that they are not.
//!
//! Redisson counts the tokens of each lock with INCR in a separate key. With `lock-shared-tokens`, that INCR moves the
//! counter to the next token of the server.

use super::db_handle::DbHandle;
use super::recorder::RecorderMode;
use crate::lock::{TOKEN_COUNTER_PREFIX, redisson_name_parts};
use crate::value::Value;
use smallvec::SmallVec;

/// A counter above this does not raise the tokens of the server. They pass through Lua, which is exact up to 2^53.
const COUNTER_MAX: u64 = 1 << 52;

impl DbHandle<'_> {
    /// Identifies the counter with this hash among those of all databases.
    fn counter_id(&self, hash: u64) -> u64 {
        hash ^ self.db as u64
    }

    /// The token for a new owner that takes the lock `key` with LOCK.
    pub(crate) fn next_lock_token(&mut self, key: &[u8]) -> u64 {
        let mut counter = SmallVec::<[u8; 128]>::new();
        redisson_name_parts(TOKEN_COUNTER_PREFIX, key).iter().for_each(|part| counter.extend_from_slice(part));
        let (hash, db) = (self.state.hash(&counter), &self.state.dbs[self.db]);
        let count = db.find(hash, &counter).and_then(|handle| match &db.items[handle].value {
            Value::String(count) => count.as_int(),
            _ => None,
        });
        let next = self.state.next_token(self.now);
        if self.recorder.shares_tokens {
            return count.and_then(|count| self.token_after(count)).unwrap_or(next);
        }
        let id = self.counter_id(hash);
        self.recorder.mixed_tokens.remember(id);
        if count.is_some() {
            self.recorder.mixed_tokens.warn_if_mixed(id, &counter);
        }
        next
    }

    /// Must be called before INCR changes `key`. Returns whether the new value must be a token of the server.
    pub(crate) fn check_token_counter(&mut self, key: &[u8]) -> bool {
        let is_counter = key.strip_prefix(TOKEN_COUNTER_PREFIX.as_bytes()).is_some_and(|rest| rest.starts_with(b":"));
        if !is_counter || self.recorder.mode == RecorderMode::Applying {
            return false;
        }
        if !self.recorder.shares_tokens {
            let id = self.counter_id(self.state.hash(key));
            self.recorder.mixed_tokens.warn_if_mixed(id, key);
        }
        self.recorder.shares_tokens
    }

    /// The next token of the server that is greater than `count`; `None` if `count` is too large.
    pub(crate) fn token_after(&self, count: i64) -> Option<u64> {
        let (next, count) = (self.state.next_token(self.now), u64::try_from(count).unwrap_or(0));
        (count < next.max(COUNTER_MAX)).then_some(next.max(count + 1))
    }
}

#[cfg(test)]
mod tests {
    use crate::journal::Memory;
    use crate::transcript::{Stage, check, config_of, replay_with};

    const SHARED: &[&str] = &["--lock-shared-tokens", "yes"];

    #[test]
    fn tokens_of_both_kinds_rise_within_one_millisecond() {
        let mut stage = Stage::with_journal(config_of(SHARED), Box::new(Memory::keeping()));
        let first = stage.engine.replica.state.next_token(stage.engine.replica.now);
        let increment = r#"EVAL "return redis.call('incr', KEYS[1])" 1 redisson_lock_token:{l}"#;
        for (request, token) in [increment, "LOCK l a PX 100", increment, increment].into_iter().zip(first..) {
            stage.play(&format!("A: {request}\nA= :{token}"));
        }
        stage.play("A: INCR redisson_lock_tokens\nA= :1");
        stage.assert_replays();
        stage.assert_reloads();
        assert_eq!(stage.engine.replica.state.last_token(), first + 3);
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
    fn redisson_counts_from_one_by_default() {
        check("A: LOCK l a PX 100\nA~ :\nA: INCR redisson_lock_token:{l}\nA= :1");
    }
}
