//! A planned change of the leader: this server ends its leadership without losing anything, and another node leads.
//!
//! 1. [`Engine::hold_requests`]: requests wait, as during CLIENT PAUSE. Nothing changes State any more.
//! 2. [`Engine::export_clients`]: the caller sends the result to the other node, unless that one is too old.
//! 3. [`Engine::transfer_leadership`]: once every reply can be sent, this server follows.
//! 4. [`Engine::end_transfer`]: the connections leave for the new leader, with the requests that wait. Without step 2
//!    they close after their replies, and these requests never run. If no other node leads, this server leads again and
//!    runs them.

use super::Engine;
use crate::journal::{NodeId, WriteClass};

impl Engine {
    /// Whether this server leads, and no transfer is under way.
    pub(crate) fn runs_requests(&self) -> bool {
        self.leads() && !self.local.pause.is_transferring()
    }

    /// Makes all requests wait until [`Engine::end_transfer`].
    pub fn hold_requests(&mut self) {
        self.local.pause.set_transferring(true);
        if self.leads() {
            self.log_transfer_time();
            // Once the other nodes have confirmed this, no reply waits for an earlier confirmation.
            self.journal.confirm_leadership();
        }
    }

    /// The next leader continues from this time. Logged even if no key has a deadline: this node keeps its timer
    /// wheels, and no key would expire if it led again at an earlier time.
    pub(super) fn log_transfer_time(&mut self) {
        self.replica.read_clock();
        if self.journal.check_space(WriteClass::Release).is_ok() {
            self.log_clock();
        }
    }

    /// Ends the leadership of this server in favour of another node. Returns false if it does not lead, or if replies
    /// still wait for the journal: then the caller must try again.
    pub fn transfer_leadership(&mut self, to: NodeId) -> bool {
        let is_started = self.local.pause.is_transferring() && self.leads() && self.journal.transfer_leadership(to);
        if is_started {
            self.restart_snapshot();
            self.cancel_snapshot();
            self.replica.resign();
        }
        is_started
    }

    /// Runs the requests that wait, or releases all connections if another node leads. Must be called after
    /// [`Engine::hold_requests`], whatever has happened since.
    pub fn end_transfer(&mut self) {
        self.recover_if_lost();
        let waiting = self.local.pause.set_transferring(false);
        if !self.leads() {
            self.release_clients();
            // The connections whose clients wait for a reply leave first.
            self.local.ready.splice(..0, waiting);
            return;
        }
        self.cancel_handover();
        waiting.iter().for_each(|session| self.wake(session));
        self.local.request_timer(self.replica.now);
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::Flow;
    use crate::resp::ProtocolError;
    use crate::session::{Client, ClientInfo, Session};
    use crate::time::Millis;
    use crate::transcript::Stage;

    #[test]
    fn protocol_error_gets_its_reply_after_the_transfer() {
        let mut engine = Stage::new().engine;
        let mut client = Client::new(Session::new(1, 0, Millis(0), ClientInfo::default()), true);
        engine.hold_requests();
        assert_eq!(engine.protocol_error(&mut client, &ProtocolError::InvalidBulkLength), Flow::Paused);
        assert_eq!(engine.finish_turn(&mut client), 0);
        engine.end_transfer();
        assert_eq!(engine.take_ready().len(), 1, "the engine wakes the connection");
        assert_eq!(engine.protocol_error(&mut client, &ProtocolError::InvalidBulkLength), Flow::Close);
        assert_eq!(engine.finish_turn(&mut client), "-ERR Protocol error: invalid bulk length\r\n".len());
    }
}
