//! The new leader takes over the clients of the old one, from its [`Handover`].
//!
//! Their sessions are *detached* until their connections arrive: they get messages and grants like any other, and that
//! output waits for them.

use super::handover::Handover;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::execution::engine::clients::HandedSession;
use crate::execution::engine::waiters::HandedWait;
use crate::execution::session::{Client, HandedLink, Muted, Session, SessionFlags, WatchedKey};
use crate::protocol::request::{Argv, ClientId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The sessions that this server has taken over.
type Sessions = BTreeMap<ClientId, Arc<Session>>;

impl Engine {
    /// Keeps the handover of the leader until this server leads.
    pub(crate) fn expect_clients(&mut self, handover: Handover) {
        self.local.handovers.expected = Some(handover);
    }

    /// How many handovers this server has got and not used.
    pub(crate) fn dropped_handovers(&self) -> u64 {
        self.local.handovers.dropped
    }

    /// Takes over the clients of the leader before this one. No request may have run yet, and no key may have expired.
    pub(in crate::execution::engine) fn import_clients(&mut self, handover: Handover) {
        let sessions = self.import_sessions(handover.sessions, handover.links, handover.watches);
        self.import_idle_sessions(handover.copies, handover.confirmations);
        // This server does not know which keys the clients cache.
        self.local.clients.invalidate_all();
        self.finish_command();

        // The holders come before the waiters, so that no waiter gets a lock that is still held.
        self.import_holds(&handover.holds);
        let now = self.dataset.now;
        for lock in &handover.session_locks {
            self.dataset.state.import_session_lock(lock, |client| sessions.contains_key(&client), now);
        }

        // The places come before the blocked commands, so that each of these finds its place again.
        let queues = self.local.waiters.locks_mut();
        handover.places.iter().for_each(|place| queues.import(place, now));
        self.import_waits(handover.waits, &sessions);
    }

    /// Omits the sessions that cannot continue on this server.
    fn import_sessions(
        &mut self,
        sessions: Vec<HandedSession>,
        links: Vec<(ClientId, HandedLink)>,
        watches: Vec<(ClientId, Vec<WatchedKey>)>,
    ) -> Sessions {
        let mut links = BTreeMap::from_iter(links);
        let prepared = self.prepare_sessions(sessions, watches);
        let imported =
            prepared.into_iter().filter_map(|(it, handed)| self.import_session(it, links.remove(&handed.id()), handed));
        imported.map(|session| (session.id, session)).collect()
    }

    /// Runs the blocked commands again, in their order and with their deadlines.
    fn import_waits(&mut self, waits: Vec<HandedWait>, sessions: &Sessions) {
        // The agent of a link that was not handed over sends its wait again, in any order. Its place waits for that.
        let absent: BTreeSet<_> =
            waits.iter().map(|wait| wait.client).filter(|it| !sessions.contains_key(it)).collect();
        let kept_ms = self.local.config.lock_session_timeout_ms;
        self.local.waiters.locks_mut().await_owners(|client| absent.contains(&client), self.dataset.now, kept_ms);
        self.resume_queued_places();

        for wait in waits {
            let Some(session) = sessions.get(&wait.client) else { continue };
            let client = Client { db: wait.db, ..Client::of(Arc::clone(session)) };
            self.run_again(client, wait.silent, &wait.request.argv());
            if let Some(deadline_ms) = wait.deadline_ms {
                self.local.waiters.set_deadline(wait.client, Millis(deadline_ms));
            }
        }
    }

    /// Ends the detached sessions whose connection does not arrive. An agent can still restore its connections, so
    /// their places wait as after a crash.
    pub(in crate::execution::engine) fn drop_abandoned_sessions(&mut self) {
        let (now, kept_ms) = (self.dataset.now, self.local.config.lock_session_timeout_ms);
        let abandoned = self.local.clients.take_abandoned(now);
        let links: BTreeSet<_> = abandoned.iter().filter(|it| it.is_link()).map(|it| it.id).collect();
        abandoned.into_iter().for_each(|session| self.disconnect(&mut Client::of(session)));
        if !links.is_empty() {
            self.local.waiters.locks_mut().await_owners(|client| links.contains(&client), now, kept_ms);
        }
    }

    /// Creates the sessions with their watches. This comes first, because each later step can change a key.
    ///
    /// Unlike WATCH, it does not delete the keys whose deadline has passed: their expiry must break the watch.
    fn prepare_sessions(
        &mut self,
        sessions: Vec<HandedSession>,
        watches: Vec<(ClientId, Vec<WatchedKey>)>,
    ) -> Vec<(Arc<Session>, HandedSession)> {
        if is_made(Mistake::ExpireBeforeWatch) {
            self.expire_due(self.dataset.clock.now_us(), i64::MAX);
        }
        let (local, mut watches) = (&mut self.local, BTreeMap::from_iter(watches));
        let prepare = |handed: HandedSession| {
            let session = local.clients.prepare_import(&handed, &local.permissions.users, local.config.io_threads)?;
            if let Some(keys) = watches.remove(&session.id) {
                local.clients.import_watches(&session, keys);
            }
            Some((session, handed))
        };
        sessions.into_iter().filter_map(prepare).collect()
    }

    fn import_session(
        &mut self,
        session: Arc<Session>,
        link: Option<HandedLink>,
        handed: HandedSession,
    ) -> Option<Arc<Session>> {
        if handed.monitors() {
            self.run_again(Client::of(Arc::clone(&session)), true, &[b"MONITOR"]);
            if !session.has(SessionFlags::MONITOR) {
                self.local.clients.drop_kept_watches(&session);
                return None;
            }
        }
        if let Some(link) = link {
            session.import_link(link);
            self.add_link(Arc::clone(&session));
        }
        self.local.clients.import(&session, handed, self.dataset.now);
        Some(session)
    }

    /// Runs a request of a detached session, with all checks.
    fn run_again(&mut self, mut client: Client, is_silent: bool, argv: Argv<'_>) {
        client.muted.set(Muted::THIS, is_silent);
        self.execute(&mut client, argv);
        self.finish_batch(&mut client);
    }
}
