//! [`Stamps`]: the newest stamp that a connection may name when it opens a link.
//!
//! The stamp promises that the receipts of all unanswered requests are newer. If that were false, a leader that has
//! forgotten such a receipt would run its request again. A stamp on the link follows all earlier replies, so it is
//! valid at once. A *shared* stamp comes from the agent's probe and can overtake replies, so it must wait for them.

use crate::agent_protocol::frame::Stamp;

#[derive(Default)]
pub(super) struct Stamps {
    pub(super) valid: Stamp,
    /// A shared stamp, and how many requests had been sent when the relay got it. It counts only committed receipts, so
    /// each later request gets a newer receipt, on any leader.
    waiting: Option<(Stamp, u64)>,
}

impl Stamps {
    pub(super) fn share(&mut self, stamp: Stamp, sent: u64, answered: u64) {
        self.accept_waiting(answered);
        // A stamp that still waits is kept, or a pipeline that never empties would accept none.
        self.waiting.get_or_insert((stamp, sent));
        self.accept_waiting(answered);
    }

    fn accept_waiting(&mut self, answered: u64) {
        // Only a link may change the history. Otherwise the client would not notice that its data is lost.
        if let Some((stamp, _)) = self.waiting.take_if(|(_, sent)| *sent <= answered)
            && stamp.history == self.valid.history
        {
            self.valid.count = self.valid.count.max(stamp.count);
        }
    }
}
