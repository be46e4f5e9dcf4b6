//! [`MixedTokens`]: warns when one key gets fencing tokens both from LOCK and from Redisson's `RFencedLock`.

/// The number of keys for which the server remembers that LOCK has taken them.
const RECENT_KEYS: usize = 4096;

/// LOCK leaves nothing behind after a release, so this remembers its recent keys.
#[derive(Default)]
pub(super) struct MixedTokens {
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
    /// Must be called when LOCK gives a token for the lock whose counter would have this id.
    pub(super) fn remember(&mut self, id: u64) {
        self.recent.resize(RECENT_KEYS, RecentKey::default());
        let key = &mut self.recent[id as usize % RECENT_KEYS];
        *key = RecentKey { id, has_warned: key.has_warned && key.id == id };
    }

    /// Logs a warning if LOCK has recently taken the lock to which `counter` belongs, once for each lock.
    pub(super) fn warn_if_mixed(&mut self, id: u64, counter: &[u8]) {
        const SHOWN_BYTES_MAX: usize = 200;
        let key = self.recent.get_mut(id as usize % RECENT_KEYS).filter(|key| key.id == id);
        if key.is_some_and(|key| !std::mem::replace(&mut key.has_warned, true)) {
            let counter = counter[..counter.len().min(SHOWN_BYTES_MAX)].escape_ascii();
            tracing::warn!(
                limited = true,
                "LOCK and RFencedLock give unrelated fencing tokens for the lock of \"{counter}\". Set \
                 `lock-shared-tokens yes`"
            );
        }
    }
}
