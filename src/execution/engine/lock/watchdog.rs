//! Tells the [watchdog](crate::lock::leases::watchdog) which holders are connected.
//!
//! I/O threads accept connections without the engine. So the engine identifies a connection at its first request, and
//! searches for silent ones before it declares any holder gone.

use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::session::{Session, SessionFlags};
use crate::lock::leases::watchdog::{ConnectedHolders, Identity};
use crate::protocol::request::ClientId;

/// The connections that are known already, or that count for no holder.
const SKIPPED: SessionFlags = SessionFlags::IDENTIFIED
    .union(SessionFlags::NOT_LOGGED_IN)
    .union(SessionFlags::KILLED)
    .union(SessionFlags::CLOSE_AFTER_REPLY);

fn identify(holders: &mut ConnectedHolders, session: &Session, now: Millis) {
    // The flag comes first, so that a change of the name on another thread clears it again.
    session.set_flags(SessionFlags::IDENTIFIED);
    let name = session.info.lock().name.clone();
    holders.identify(session.id, Some(Identity { host: session.ip().map(|ip| ip.to_string()), name }), now);
}

impl Engine {
    /// Counts a connection for the holder with its present name.
    #[inline(always)]
    pub(in crate::execution::engine) fn identify_holder(&mut self, session: &Session) {
        if self.dataset.recorder.locks.holders().is_some() && !session.has(SKIPPED) {
            self.change_holder(session, identify);
        }
    }

    /// The probe of an agent has the host of its clients, but must not keep the locks of those without a name.
    pub(in crate::execution::engine) fn ignore_probe(&mut self, session: &Session) {
        session.set_flags(SessionFlags::IDENTIFIED);
        self.change_holder(session, |holders, session, now| holders.identify(session.id, None, now));
    }

    #[cold]
    fn change_holder(&mut self, session: &Session, change: fn(&mut ConnectedHolders, &Session, Millis)) {
        // The server's own requests have no connection, so nothing would report their end.
        if let Some(holders) = self.dataset.recorder.locks.holders_mut()
            && self.local.clients.sessions().contains_key(&session.id)
        {
            change(holders, session, self.dataset.now);
            self.local.timer.request_any(holders.next_timer());
        }
    }

    fn identify_silent_connections(&mut self) {
        let Some(holders) = self.dataset.recorder.locks.holders_mut() else { return };
        for session in self.local.clients.sessions().iter().filter(|session| !session.has(SKIPPED)) {
            identify(holders, &session, self.dataset.now);
        }
    }

    /// A connection has ended. If the server `has_closed` it, that says nothing about its process.
    pub(in crate::execution::engine) fn disconnect_holder(&mut self, session: &Session, has_closed: bool) {
        let Some(holders) = self.dataset.recorder.locks.holders_mut() else { return };
        let now = self.dataset.clock.now();
        let left_at = if has_closed || session.has(SessionFlags::INTERRUPTED) {
            None
        } else if session.has(SessionFlags::UNREACHABLE) {
            // As for a session lock: the kernel can give up before the timeout has passed.
            Some(now.max(Millis(session.last_active().0 + self.local.config.lock_session_timeout_ms)))
        } else {
            Some(now)
        };

        holders.disconnect(session.id, left_at);
        self.local.timer.request_any(holders.next_timer());
    }

    /// Ends the holders that have not reconnected. A pause or a delay of the server may have kept them from that.
    pub(super) fn run_watchdog_timer(&mut self, is_paused: bool) {
        let now = self.dataset.now;
        let Some(holders) = self.dataset.recorder.locks.holders_mut() else { return };
        if is_paused || self.dataset.stalls.is_behind(now) {
            holders.postpone(now);
        }
        if holders.next_timer().is_none_or(|at| at > now) {
            return;
        }

        self.identify_silent_connections();
        self.dataset.recorder.locks.holders_mut().into_iter().for_each(|holders| holders.end_absent(now));
        self.dataset.state.end_abandoned_extensions();
    }

    /// Runs once a second. Finds silent connections, which need the short keepalive too.
    pub(in crate::execution::engine) fn tend_watchdog(&mut self) {
        let holders = self.dataset.recorder.locks.holders();
        if holders.is_some_and(|it| it.connection_count() != self.local.clients.sessions().len()) {
            self.identify_silent_connections();
        }
    }

    /// Whether a connection that has sent nothing can keep a lock. With a password it cannot, because it could be
    /// anybody's.
    pub(crate) fn counts_silent_connections(&self) -> bool {
        !self.dataset.state.locks.watchdog().is_empty() && !self.local.permissions.users.asks_for_password()
    }

    /// See [`ConnectedHolders::take_keepalive_requests`].
    pub(crate) fn take_keepalive_requests(&mut self) -> Vec<ClientId> {
        self.dataset.recorder.locks.holders_mut().map_or(Vec::new(), |holders| holders.take_keepalive_requests())
    }
}
