//! Keeps the fencing tokens of LOCK and of Redisson's `RFencedLock` in one order, or warns that they are not.
//!
//! Redisson counts the tokens of each lock with INCR in a separate key. With `lock-shared-tokens`, that INCR moves the
//! counter to the next token of the server.

use crate::base::limits::SHARED_TOKEN_MAX;
use crate::base::secrets::hash_secrets;
use crate::lock::quoted;

/// The number of keys for which the server remembers that LOCK has taken them.
const RECENT_KEYS: usize = 4096;

/// The token that follows both a counter of Redisson and the tokens of the server, whose next one is `next`. `None` if
/// the counter is too large.
pub(crate) fn shared_token(next: u64, count: i64) -> Option<u64> {
    let count = u64::try_from(count).unwrap_or(0);
    (count < next.max(SHARED_TOKEN_MAX)).then_some(next.max(count + 1))
}

/// Warns when one key gets tokens of both kinds. LOCK leaves nothing behind after a release, so this remembers its
/// recent keys.
#[derive(Default)]
pub(crate) struct MixedTokens {
    /// Keys that LOCK has taken, at an index that their hash determines. Empty before the first one.
    recent: Vec<RecentKey>,
}

#[derive(Clone, Copy, Default)]
struct RecentKey {
    /// A hash of the database and of the name of Redisson's counter.
    id: u64,
    has_warned: bool,
}

impl MixedTokens {
    /// Event: LOCK gives a token for the lock whose counter would have this id.
    pub(crate) fn remember(&mut self, id: u64) {
        self.recent.resize(RECENT_KEYS, RecentKey::default());
        let key = &mut self.recent[id as usize % RECENT_KEYS];
        *key = RecentKey { id, has_warned: key.has_warned && key.id == id };
    }

    /// Logs a warning if LOCK has recently taken the lock to which `counter` belongs, once for each lock.
    pub(crate) fn warn_if_mixed(&mut self, id: u64, counter: &[u8]) {
        let key = self.recent.get_mut(id as usize % RECENT_KEYS).filter(|key| key.id == id);
        if key.is_some_and(|key| !std::mem::replace(&mut key.has_warned, true)) {
            let counter = quoted(&hash_secrets(counter));
            tracing::warn!(
                limited = true,
                "LOCK and RFencedLock give unrelated fencing tokens for the lock of {counter}. Set \
                 `lock-shared-tokens yes`"
            );
        }
    }
}
