//! Moves the connections of a transcript to the next leader, as the server does with sockets.

use super::Stage;
use super::connections::Connection;
use crate::journal::Ticket;
use crate::session::{Attachment, ResumeError, Resumption};
use std::collections::VecDeque;

/// A connection between two leaders.
pub(crate) struct MovingConnection {
    pub(crate) name: String,
    resumption: Option<Resumption>,
    pending: VecDeque<Vec<Vec<u8>>>,
    bytes: Vec<u8>,
}

impl Stage {
    /// The greatest id of a client, and the handover, which must be the end of its message.
    pub(crate) fn export_clients(&mut self) -> Option<Vec<u8>> {
        Some(borsh::to_vec(&(self.connections.next_id, self.engine.export_clients()?)).expect("in memory"))
    }

    pub(crate) fn expect_clients(&mut self, bytes: &[u8]) {
        let (id, handover) = borsh::from_slice(bytes).expect("a handover");
        self.engine.expect_clients(handover);
        self.connections.next_id = self.connections.next_id.max(id);
    }

    /// Removes the connections that the engine has released.
    pub(crate) fn take_leaving(&mut self) -> Vec<MovingConnection> {
        let leaves =
            |(_, it): &(&String, &Connection)| matches!(it.client.session.attachment(), Attachment::Leaving(_));
        let names: Vec<_> = self.connections.by_name.iter().filter(leaves).map(|(name, _)| name.clone()).collect();
        let take = |name: String| {
            self.connections.received(&name, Ticket::MAX);
            let Connection { client, pending, bytes } = self.connections.by_name.remove(&name).expect("it is open");
            MovingConnection { name, resumption: Resumption::of(client, false), pending, bytes }
        };
        names.into_iter().map(take).collect()
    }

    /// Attaches a connection to its session, and runs its requests.
    pub(crate) fn resume(&mut self, moving: &MovingConnection) -> Result<(), ResumeError> {
        let (pending, bytes) = (moving.pending.clone(), moving.bytes.clone());
        if let Some(resumption) = &moving.resumption {
            let client = resumption.resume(&self.engine.sessions())?;
            self.connections.by_name.insert(moving.name.clone(), Connection { client, pending, bytes });
        } else {
            self.open(&moving.name).pending = pending;
        }
        self.run_pending();
        Ok(())
    }
}
