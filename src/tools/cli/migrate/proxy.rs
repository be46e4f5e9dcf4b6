//! [`Proxy`]: what all tasks of `holdfast migrate proxy` share. They run on one thread.

use super::gate::Gate;
use super::servers::Route;
use super::traffic::Traffic;
use super::wire::{Ends, Wire};
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::sync::Notify;

/// The time between two looks at the record.
pub(super) const POLL_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Proxy {
    /// Random for each process.
    pub(super) id: String,
    /// The host name and the address, which a restarted proxy has again.
    pub(super) name: String,
    pub(super) route: Route,
    /// Whether clients of other machines are served only by a server that needs a password. The servers see only the
    /// address of the proxy, so neither their firewall nor their own `protected-mode` keeps a stranger out.
    pub(super) is_protected: bool,
    pub(super) gate: Gate,
    pub(super) traffic: RefCell<Traffic>,
    /// The connection that waits for a failover of Redis.
    pub(super) failover_probe: Cell<Option<Ends>>,
    /// Whether it has seen one since the start of the last attempt.
    pub(super) has_failed_over: Cell<bool>,
    /// Tells the clients that have moved to Redis of its failover.
    pub(super) failovers: Notify,
    /// The connection that has stored the copy. It stays open, because for the watchdog it has taken the copied locks.
    pub(super) lock_holder: RefCell<Option<Wire>>,
}
