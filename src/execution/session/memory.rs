//! The memory of a connection. CLIENT LIST shows it as `tot-mem`, and `maxmemory-clients` limits the sum.

use super::{Activity, Client, Session, SessionFlags, Transaction};
use crate::base::limits::LOGIN_COUNTED_BYTES;
use std::sync::atomic::{AtomicI64, Ordering};

/// Estimates, without the bytes of the names.
const WATCH_BYTES: usize = 128;
const SUBSCRIPTION_BYTES: usize = 160;
const BLOCKED_KEY_BYTES: usize = 256;
const PREFIX_BYTES: usize = 160;

impl Session {
    /// The number of bytes, including `query_buffer_bytes` of requests.
    pub(crate) fn memory_usage(&self, query_buffer_bytes: usize, activity: &Activity) -> usize {
        let names = {
            let info = self.info.lock();
            (info.subscriptions + info.patterns + info.shard_subscriptions) * SUBSCRIPTION_BYTES
                + info.prefixes * PREFIX_BYTES
        };
        let multi = activity.queued.map_or(0, |_| activity.queued_bytes + size_of::<Transaction>());
        let output = self.outbox.lock().buffered_len();
        let own = size_of::<Self>() + size_of::<Client>();
        let login = if self.has(SessionFlags::NOT_LOGGED_IN) { LOGIN_COUNTED_BYTES } else { 0 };
        let blocked =
            if self.has(SessionFlags::BLOCKED) { self.blocked_request_bytes.load(Ordering::Relaxed) } else { 0 };
        own + login + names + activity.watched * WATCH_BYTES + multi + blocked + output + query_buffer_bytes
    }

    /// Marks the client as blocked by a request of `request_bytes` that waits for `keys`. The engine keeps the request
    /// and two copies of each key.
    pub(crate) fn set_blocked(&self, request_bytes: usize, keys: &[Box<[u8]>]) {
        let key_bytes: usize = keys.iter().map(|key| 2 * key.len() + BLOCKED_KEY_BYTES).sum();
        self.blocked_request_bytes.store(request_bytes + key_bytes, Ordering::Relaxed);
        self.set_flags(SessionFlags::BLOCKED);
    }

    /// Updates `total`, the sum over all connections, with the current size of this one. A killed connection counts as
    /// 0. Returns the size.
    pub(crate) fn account(&self, total: &AtomicI64) -> usize {
        // As in Redis, the output for SYNC does not count: it contains all data.
        let bytes = if self.has(SessionFlags::KILLED | SessionFlags::SYNC_STREAM) {
            0
        } else {
            self.memory_usage(self.query_buffer_bytes(), &self.activity.activity())
        };
        let before = self.accounted.swap(bytes, Ordering::Relaxed);
        total.fetch_add(bytes as i64 - before as i64, Ordering::Relaxed);
        bytes
    }

    /// Subtracts a closed connection from `total`.
    pub(crate) fn unaccount(&self, total: &AtomicI64) {
        total.fetch_sub(self.accounted.swap(0, Ordering::Relaxed) as i64, Ordering::Relaxed);
    }
}
