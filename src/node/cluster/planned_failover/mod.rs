//! Carries out the steps of a [planned failover](crate::execution::planned_failover) with sockets and timers.
//!
//! - `failover.rs` has the commands that begin a transfer, and `transfer.rs` runs one. `announcement.rs` has its
//!   messages to the other nodes. `placement.rs` begins one if another node is better.
//! - A connection leaves the old leader in `departure.rs`, and finds its session again in `resumption.rs`.
//!   `switching.rs` delays it if its client finds the new leader by itself.
//! - `stop.rs` runs the stop of this node, and on the leader the drain of any node.

mod announcement;
mod departure;
mod failover;
mod idle_limit;
mod placement;
mod resumption;
mod stop;
mod switching;
mod transfer;

pub(crate) use departure::route_leaving;
pub(super) use failover::{failover, sentinel_failover};
pub(super) use resumption::{accept_resumption, find_session};
pub(super) use stop::{drain, note_stop};
pub(super) use switching::{Watcher, wait_for_switch};

use crate::base::time::Clock;
use crate::config::PlacementSettings;
use crate::execution::planned_failover::placement::Placement;
use crate::execution::planned_failover::stop::AnnouncedStops;
use crate::execution::planned_failover::timeouts::Timeouts;
use announcement::Announcements;
use departure::MovingClients;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use switching::SwitchingClients;
use tokio::sync::watch;

/// What a node knows about planned failovers, its own and those of others.
pub(super) struct PlannedFailovers {
    /// Locked while a transfer is under way.
    transfer: tokio::sync::Mutex<()>,
    /// FAILOVER ABORT was requested.
    is_aborted: AtomicBool,
    is_stopping: AtomicBool,
    /// A copy, because a slow script may hold the engine.
    settings: Mutex<PlacementSettings>,
    pub(super) placement: Mutex<Placement>,
    pub(super) announcements: Announcements,
    pub(super) switching_clients: SwitchingClients,
    pub(super) moving_clients: MovingClients,
    /// Becomes true when clients must leave, because the process ends.
    pub(super) closes_clients: watch::Sender<bool>,
    pub(super) announced_stops: Mutex<AnnouncedStops>,
}

impl PlannedFailovers {
    pub(super) fn new(settings: PlacementSettings, timeouts: Timeouts) -> Self {
        Self {
            transfer: tokio::sync::Mutex::default(),
            is_aborted: AtomicBool::default(),
            is_stopping: AtomicBool::default(),
            settings: Mutex::new(settings),
            placement: Mutex::default(),
            announcements: Announcements::new(timeouts.release_ms()),
            switching_clients: SwitchingClients::new(Clock::system()),
            moving_clients: MovingClients::default(),
            closes_clients: watch::Sender::default(),
            announced_stops: Mutex::default(),
        }
    }
}
