//! CLIENT PAUSE, and other reasons for which commands wait.

use crate::base::mistake::Mistake;
use crate::base::time::Millis;
use crate::database::command::Flags;
use crate::execution::session::{Client, Session, SessionFlags};
use crate::protocol::request::ClientId;
use ahash::AHashSet;
use std::sync::Arc;

/// Which commands a pause delays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PauseMode {
    All,
    /// Commands that write or may have to be replicated.
    Writes,
}

/// The current pause, and the clients whose commands wait for its end.
#[derive(Default)]
pub(crate) struct Pause {
    /// CLIENT PAUSE, and when it ends.
    current: Option<(PauseMode, Millis)>,
    /// A MIGRATE is running, and no command may change its keys.
    migrating: bool,
    /// When a new log began to replace a deleted one. A crash would lose all changes until it is complete.
    replacing_log_since: Option<Millis>,
    /// The disk hangs, and no request may use keys.
    is_stalled: bool,
    /// The leadership is being transferred to another node, and no request may run.
    transferring: bool,
    paused_clients: Vec<Arc<Session>>,
    /// See [`Pause::take_has_resumed`].
    has_resumed: bool,
}

impl Pause {
    /// Starts a pause or extends the current one; never shortens or weakens it (Redis 7.0).
    pub(crate) fn start(&mut self, mode: PauseMode, until: Millis, now: Millis) {
        self.current = Some(match self.current.filter(|(_, end)| *end > now) {
            Some((PauseMode::All, end)) => (PauseMode::All, end.max(until)),
            Some((PauseMode::Writes, end)) => (mode, end.max(until)),
            None => (mode, until),
        });
    }

    /// Delays commands that may write while a MIGRATE runs, with or without CLIENT PAUSE. Returns the clients whose
    /// commands can run now.
    pub(crate) fn set_migrating(&mut self, migrating: bool) -> Vec<Arc<Session>> {
        self.migrating = migrating;
        if migrating || self.current.is_some() { Vec::new() } else { self.unmark_clients() }
    }

    /// Delays all requests while the leadership is transferred to another node. Returns the clients whose commands must
    /// be tried again.
    pub(crate) fn set_transferring(&mut self, transferring: bool) -> Vec<Arc<Session>> {
        self.transferring = transferring;
        if transferring { Vec::new() } else { self.take_clients() }
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.transferring
    }

    /// Delays the commands that may write while a new log replaces a deleted one.
    pub(in crate::execution::engine) fn start_for_new_journal(&mut self, now: Millis) {
        self.replacing_log_since = Some(now);
    }

    pub(in crate::execution::engine) fn new_journal_since(&self) -> Option<Millis> {
        self.replacing_log_since
    }

    /// Ends that pause, and returns the clients whose commands must be tried again; `None` if there was no such pause.
    pub(in crate::execution::engine) fn end_for_new_journal(&mut self) -> Option<Vec<Arc<Session>>> {
        self.replacing_log_since.take().map(|_| self.take_clients())
    }

    pub(in crate::execution::engine) fn start_for_stall(&mut self) {
        self.is_stalled = true;
    }

    /// Returns the clients whose commands must be tried again.
    pub(in crate::execution::engine) fn end_for_stall(&mut self) -> Vec<Arc<Session>> {
        if std::mem::take(&mut self.is_stalled) { self.take_clients() } else { Vec::new() }
    }

    /// Ends CLIENT PAUSE, and returns the clients whose commands have waited for it.
    pub(crate) fn end(&mut self) -> Vec<Arc<Session>> {
        self.current = None;
        self.take_clients()
    }

    /// This server begins to lead. Its time may have gone back since it last led, so an old CLIENT PAUSE could seem to
    /// continue. Ends that, unless this server still has its clients because its own transfer has not ended.
    pub(in crate::execution::engine) fn promote(&mut self) -> Vec<Arc<Session>> {
        if self.transferring { Vec::new() } else { self.end() }
    }

    /// Returns the clients whose commands must be tried again.
    fn take_clients(&mut self) -> Vec<Arc<Session>> {
        self.has_resumed |= !self.paused_clients.is_empty();
        self.unmark_clients()
    }

    /// Whether a pause other than that of MIGRATE has ended since the last call, and had delayed a client.
    pub(in crate::execution::engine) fn take_has_resumed(&mut self) -> bool {
        std::mem::take(&mut self.has_resumed)
    }

    /// Returns all clients that wait, so that their commands are tried again.
    pub(in crate::execution::engine) fn unmark_clients(&mut self) -> Vec<Arc<Session>> {
        for session in &self.paused_clients {
            debug_assert!(session.has(SessionFlags::PAUSED), "the flag and the list agree");
            session.clear_flags(SessionFlags::PAUSED);
        }
        std::mem::take(&mut self.paused_clients)
    }

    /// How many clients wait for the end of the pause.
    pub(crate) fn client_count(&self) -> usize {
        self.paused_clients.len()
    }

    /// When CLIENT PAUSE ends by itself.
    pub(crate) fn until(&self) -> Option<Millis> {
        self.current.map(|(_, until)| until)
    }

    /// Whether the writes of all clients may have to wait.
    pub(crate) fn may_delay(&self) -> bool {
        self.current.is_some() || self.engine_delays_writes() || self.transferring || self.is_stalled
    }

    /// Whether commands that may write must wait even without CLIENT PAUSE.
    fn engine_delays_writes(&self) -> bool {
        self.migrating || self.replacing_log_since.is_some()
    }

    /// Whether a pause other than that of MIGRATE is in effect. No key is deleted meanwhile (Redis 7.0).
    pub(crate) fn runs(&self, now: Millis) -> bool {
        let is_by_engine = self.transferring || self.is_stalled || self.replacing_log_since.is_some();
        is_by_engine || self.current.is_some_and(|(_, until)| until > now)
    }

    /// Returns whether a command must wait, and then remembers its client. `flags` are those of the command, for EXEC
    /// with those of the queued commands. With `delays_writes`, the writes of this client wait without a pause.
    pub(crate) fn delay_if_paused(&mut self, flags: Flags, delays_writes: bool, now: Millis, client: &Client) -> bool {
        let mode = self.current.filter(|(_, until)| *until > now).map(|(mode, _)| mode);
        let delays_writes = delays_writes || self.engine_delays_writes();
        let must_wait = match mode.or(delays_writes.then_some(PauseMode::Writes)) {
            // In Redis 7.0 only replicas pass. Even CLIENT UNPAUSE waits.
            Some(PauseMode::All) => true,
            Some(PauseMode::Writes) => flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE),
            None => false,
        };
        if must_wait {
            self.delay(client);
        }
        must_wait
    }

    /// During a stall, makes the client wait until the stall ends, and returns true.
    pub(in crate::execution::engine) fn delay_if_stalled(&mut self, client: &Client) -> bool {
        let mut must_wait = self.is_stalled;
        Mistake::RunRequestsInStall.replace(&mut must_wait, false);
        if must_wait {
            self.delay(client);
        }
        must_wait
    }

    /// During a transfer of the leadership, makes the client wait until the transfer ends, and returns true.
    #[inline]
    pub(crate) fn delay_if_transferring(&mut self, client: &Client) -> bool {
        if self.transferring {
            self.delay(client);
        }
        self.transferring
    }

    /// Makes the client wait until a pause ends, or until [`Pause::resume`].
    pub(in crate::execution::engine) fn delay(&mut self, client: &Client) {
        if !client.session.has(SessionFlags::PAUSED) {
            client.session.set_flags(SessionFlags::PAUSED);
            self.paused_clients.push(Arc::clone(&client.session));
        }
    }

    /// Ends the waits of these clients. Returns those whose commands must be tried again.
    pub(in crate::execution::engine) fn resume(&mut self, clients: &[ClientId]) -> Vec<Arc<Session>> {
        if clients.is_empty() {
            return Vec::new();
        }
        let clients: AHashSet<_> = clients.iter().collect();
        let resumed = self.paused_clients.extract_if(.., |session| clients.contains(&session.id));
        resumed.inspect(|session| session.clear_flags(SessionFlags::PAUSED)).collect()
    }

    pub(crate) fn drop_client(&mut self, id: ClientId) {
        self.paused_clients.retain(|session| session.id != id);
    }
}
