//! [`SharedConnection`]: the connection to one node, which carries the links of all clients.
//!
//! If the network loses a request, the kernel sends it again at growing intervals. Meanwhile its client may give up,
//! take the lock on a new connection, and release it. The old request would then take the lock again, for nobody. Only
//! a reset removes it from the kernel, so the agent must know when a connection loses packets.
//!
//! Under an emulator and on macOS the kernel does not tell, so the agent resets only a connection that it has found
//! dead (`replaced.rs`).

use crate::base::platform::sockets;
use crate::base::time::Millis;
use crate::execution::planned_failover::timeline::duration;
use crate::node::net::multiplexer::Multiplexer;
use parking_lot::Mutex;
use std::ops::Deref;
use std::os::fd::OwnedFd;
use std::sync::Weak;
use std::time::Duration;

pub(super) struct SharedConnection {
    multiplexer: Multiplexer,
    /// Weak, so that the socket closes when the connection ends. Empty for a Unix socket.
    socket: Weak<OwnedFd>,
    /// The first of the checks that have all found the kernel waiting for the same acknowledgement.
    unacknowledged_since: Mutex<Option<Millis>>,
}

impl SharedConnection {
    pub(super) fn new(multiplexer: Multiplexer, socket: Weak<OwnedFd>) -> Self {
        Self { multiplexer, socket, unacknowledged_since: Mutex::default() }
    }

    /// Asks the kernel whether the node's machine has acknowledged all bytes, as it does during a stall of the server.
    /// Repeated checks measure [`SharedConnection::unacknowledged_for`].
    pub(super) fn check_acknowledgements(&self, now: Millis) {
        let silence = self.socket.upgrade().and_then(|socket| sockets::silence(&socket));
        let mut since = self.unacknowledged_since.lock();

        *since = match (silence.filter(|silence| silence.awaits_answer), *since) {
            (None, _) => None,
            // No packet has arrived since the first check, so the kernel still waits for the same acknowledgement.
            (Some(silence), Some(first)) if silence.duration >= duration(now.since(first)) => Some(first),
            // Earlier silence proves nothing, because an idle connection may just have sent its first request.
            (Some(_), _) => Some(now),
        };
    }

    /// For how long the checks have found that the machine acknowledges nothing. `None` if it has all bytes, or if the
    /// system does not say.
    pub(super) fn unacknowledged_for(&self, now: Millis) -> Option<Duration> {
        self.unacknowledged_since.lock().map(|since| duration(now.since(since)))
    }
}

impl Deref for SharedConnection {
    type Target = Multiplexer;

    fn deref(&self) -> &Multiplexer {
        &self.multiplexer
    }
}

impl PartialEq for SharedConnection {
    fn eq(&self, other: &Self) -> bool {
        self.multiplexer == other.multiplexer
    }
}
