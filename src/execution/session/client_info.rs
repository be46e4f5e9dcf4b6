//! What CLIENT LIST shows of a connection. Other threads read it without the lock of the engine.

use crate::base::time::Millis;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicI64, AtomicU32, AtomicUsize, Ordering};

/// Properties of a connection that seldom change.
#[derive(Debug, Clone, Default)]
#[allow(missing_docs, reason = "named as CLIENT LIST names them")]
pub(crate) struct ClientInfo {
    pub(crate) addr: String,
    pub(crate) laddr: String,
    pub(crate) fd: i32,
    pub(crate) name: Vec<u8>,
    pub(crate) lib_name: Vec<u8>,
    pub(crate) lib_ver: Vec<u8>,
    /// `None` for the default user.
    pub(crate) user: Option<Arc<[u8]>>,
    pub(crate) subscriptions: usize,
    pub(crate) patterns: usize,
    pub(crate) shard_subscriptions: usize,
    /// The number of prefixes of CLIENT TRACKING .. BCAST.
    pub(crate) prefixes: usize,
    /// The address of this server, if the client is connected to another node, which forwards the connection.
    pub(crate) forwarded_to: Option<IpAddr>,
    /// The id of the node that forwards the connection.
    pub(crate) forwarded_by: Option<u64>,
}

/// The IP address in [`ClientInfo::addr`]; `None` for a Unix socket.
pub(crate) fn ip_of(addr: &str) -> Option<IpAddr> {
    addr.parse::<SocketAddr>().ok().map(|addr| addr.ip().to_canonical())
}

/// The [`Activity`] of a connection as atomic values: the engine stores it after each batch of requests without a lock.
#[derive(Debug)]
pub(crate) struct SharedActivity {
    last_active: AtomicI64,
    command: AtomicU32,
    db: AtomicU32,
    queued: AtomicI32,
    queued_bytes: AtomicUsize,
    watched: AtomicUsize,
}

/// What a connection is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Activity {
    /// When the client last sent or received bytes, or was accepted.
    pub(crate) last_active: Millis,
    /// The id of the last command; `None` before the first, and after an unknown one.
    pub(crate) command: Option<u32>,
    /// Selected database.
    pub(crate) db: usize,
    /// Number of queued requests; `None` outside of MULTI.
    pub(crate) queued: Option<usize>,
    /// The memory that they take.
    pub(crate) queued_bytes: usize,
    /// Number of watched keys.
    pub(crate) watched: usize,
}

impl SharedActivity {
    /// The activity of a new connection.
    pub(super) fn new(created: Millis) -> Self {
        Self {
            last_active: AtomicI64::new(created.0),
            command: AtomicU32::new(0),
            db: AtomicU32::new(0),
            queued: AtomicI32::new(-1),
            queued_bytes: AtomicUsize::new(0),
            watched: AtomicUsize::new(0),
        }
    }

    /// Stores the activity after a batch of requests.
    pub(crate) fn set(&self, activity: Activity) {
        self.last_active.store(activity.last_active.0, Ordering::Relaxed);
        self.command.store(activity.command.map_or(0, |id| id + 1), Ordering::Relaxed);
        self.db.store(activity.db as u32, Ordering::Relaxed);
        self.queued.store(activity.queued.map_or(-1, |count| count as i32), Ordering::Relaxed);
        self.queued_bytes.store(activity.queued_bytes, Ordering::Relaxed);
        self.watched.store(activity.watched, Ordering::Relaxed);
    }

    /// Notes that the connection sent or received bytes, or that its wait has ended.
    #[inline]
    pub(crate) fn touch(&self, now: Millis) {
        self.last_active.store(now.0, Ordering::Relaxed);
    }

    /// The activity after the last batch of requests.
    pub(crate) fn activity(&self) -> Activity {
        Activity {
            last_active: Millis(self.last_active.load(Ordering::Relaxed)),
            command: self.command.load(Ordering::Relaxed).checked_sub(1),
            db: self.db.load(Ordering::Relaxed) as usize,
            queued: usize::try_from(self.queued.load(Ordering::Relaxed)).ok(),
            queued_bytes: self.queued_bytes.load(Ordering::Relaxed),
            watched: self.watched.load(Ordering::Relaxed),
        }
    }
}
