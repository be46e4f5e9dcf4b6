//! A planned failover: this server ends its leadership without losing anything, and another node leads.
//!
//! 1. [`Engine::hold_requests`]: requests wait, as during CLIENT PAUSE. Nothing changes State any more.
//! 2. [`Engine::export_clients`]: once all entries are committed, the caller sends the result to the other node.
//! 3. [`Engine::transfer_leadership`]: once every reply can be sent, this server follows.
//! 4. [`Engine::end_transfer`]: the connections leave for the new leader, with the requests that wait. Without step 2
//!    they close after their replies, and these requests never run. If no other node leads, this server leads again and
//!    runs them.
//!
//! `handover.rs` describes the result of step 2, and `import.rs` is the part of the new leader.

use super::CopiedSession;
use super::handover::{Handover, current_entries};
use crate::database::dataset::Role;
use crate::execution::engine::Engine;
use crate::execution::engine::local::Local;
use crate::storage::journal::{NodeId, WriteClass};
use rand::RngExt;

impl Engine {
    /// Whether this server leads, and no transfer is under way.
    pub(crate) fn runs_requests(&self) -> bool {
        self.leads() && !self.local.pause.is_transferring()
    }

    /// Makes all requests wait until [`Engine::end_transfer`].
    pub(crate) fn hold_requests(&mut self) {
        self.read_clock();
        self.end_turns();
        self.local.pause.set_transferring(true);
        if self.leads() {
            self.store_names();
            self.log_transfer_time();
            // Once the other nodes have confirmed this, no reply waits for an earlier confirmation.
            self.journal.confirm_leadership();
        }
    }

    /// The next leader continues from this time. Logged even if no key has a deadline: this node keeps its timer
    /// wheels, and no key would expire if it led again at an earlier time.
    fn log_transfer_time(&mut self) {
        self.dataset.read_clock();
        if self.journal.check_space(WriteClass::Release).is_ok() {
            self.log_clock();
        }
    }

    /// Whether no entry of this server waits for a majority.
    pub(crate) fn has_committed_all(&self) -> bool {
        self.committed() == self.journal.last()
    }

    /// Describes all clients for the next leader. Their connections then stay open until [`Engine::end_transfer`].
    /// `None` if this server has lost its leadership since [`Engine::hold_requests`]. The next leader already has the
    /// sessions that were `copied`.
    pub(crate) fn export_clients(&mut self, copied: &[CopiedSession]) -> Option<Handover> {
        if !self.leads() || !self.local.pause.is_transferring() {
            return None;
        }
        self.local.handovers.is_exported = true;

        // The copies come first, because the export omits each session whose copy is still current.
        let id = self.local.random.random();
        let confirmations = copied.iter().map(|session| session.confirm(id)).collect();

        let Local { clients, waiters, .. } = &self.local;
        let sessions = clients.export(id, waiters);
        let links = sessions.iter().filter_map(|(session, _)| Some((session.id, session.export_link()?))).collect();

        Some(Handover {
            term: self.dataset.term(),
            entry: *current_entries(&*self.journal).end(),
            sessions: sessions.into_iter().map(|(_, handed)| handed).collect(),
            links,
            watches: clients.export_watches(),
            confirmations,
            copies: Vec::new(),
            session_locks: self.dataset.state.export_session_locks(),
            holds: self.view().export_holds(),
            places: waiters.locks().export(),
            waits: waiters.export(),
        })
    }

    /// Ends the leadership of this server in favour of another node. Returns false if it does not lead, or if replies
    /// still wait for the journal: then the caller must try again.
    pub(crate) fn transfer_leadership(&mut self, to: NodeId) -> bool {
        // The successor would continue from the time before a stall, so that must end first.
        let is_ready = self.local.pause.is_transferring() && self.leads() && !self.dataset.stalls.is_stalled();
        let is_started = is_ready && self.journal.transfer_leadership(to);
        if is_started {
            self.storage().restart_snapshot();
            self.dataset.resign();
        }
        is_started
    }

    /// Runs the requests that wait, or releases all connections if another node leads. This ends
    /// [`Engine::hold_requests`], whatever has happened since.
    pub(crate) fn end_transfer(&mut self) {
        self.recover_if_lost();
        let waiting = self.local.pause.set_transferring(false);
        if !self.leads() {
            self.release_clients();
            // The connections whose clients wait for a reply leave first.
            self.local.clients.flush_first(waiting);
            return;
        }

        waiting.iter().for_each(|session| self.wake(session));
        if std::mem::take(&mut self.local.handovers.is_exported) {
            self.local.clients.cancel_export(self.dataset.now);
            // The other node still has the handover. After this entry, it does not fit any more.
            self.log_transfer_time();
        }
        self.local.timer.request(self.dataset.now);
    }

    /// This server is about to lead in `term`. Returns the handover of the leader before it, if that fits.
    pub(in crate::execution::engine) fn promote_transfer(&mut self, term: u64) -> Option<Handover> {
        // If its own transfer has not ended yet, another node may have led since, and served the clients of this one.
        if self.local.pause.is_transferring() && term > self.dataset.term() + 1 {
            self.local.pause.set_transferring(false);
            self.release_clients();
        }
        self.local.handovers.take_fitting(term, &*self.journal)
    }

    /// Makes the connections of the handover leave for the next leader. All others close after their replies.
    fn release_clients(&mut self) {
        // A server that halts has not waited until all replies were safe.
        if std::mem::take(&mut self.local.handovers.is_exported) && self.dataset.role() == Role::Follower {
            self.local.clients.complete_export();
        }
        self.close_connections(true);
    }
}

#[cfg(test)]
mod tests {
    use crate::base::time::Millis;
    use crate::execution::engine::Flow;
    use crate::execution::session::{Client, ClientInfo, Session};
    use crate::protocol::resp::ProtocolError;
    use crate::testing::transcript::Stage;

    #[test]
    fn protocol_error_gets_its_reply_after_the_transfer() {
        let mut engine = Stage::new().engine;
        let mut client = Client::new(Session::new(1, 0, Millis(0), ClientInfo::default()), true);
        engine.hold_requests();
        assert_eq!(engine.protocol_error(&mut client, &ProtocolError::InvalidBulkLength), Flow::Paused);
        assert_eq!(engine.finish_batch(&mut client), 0);
        engine.end_transfer();
        assert_eq!(engine.take_ready().len(), 1, "the engine wakes the connection");
        assert_eq!(engine.protocol_error(&mut client, &ProtocolError::InvalidBulkLength), Flow::Close);
        assert_eq!(engine.finish_batch(&mut client), "-ERR Protocol error: invalid bulk length\r\n".len());
    }
}
