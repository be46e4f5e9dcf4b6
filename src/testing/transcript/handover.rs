//! Moves the connections of a transcript to the next leader, as the server does with sockets.

use super::Stage;
use super::connections::Connection;
use crate::execution::engine::{CopiedSession, Handover, IdleCopy};
use crate::execution::session::{Attachment, ResumeError, Resumption, Session, SessionFlags};
use crate::storage::journal::Ticket;
use std::collections::VecDeque;
use std::sync::Arc;

/// A connection between two leaders.
pub(crate) struct MovingConnection {
    pub(crate) name: String,
    resumption: Option<Resumption>,
    pending: VecDeque<Vec<Vec<u8>>>,
    bytes: Vec<u8>,
}

/// The idle sessions that a leader has sent ahead of its handover.
#[derive(Default)]
pub(crate) struct IdleClients {
    copied: Vec<CopiedSession>,
    pub(crate) copies: Vec<IdleCopy>,
}

impl Stage {
    /// The session of a connection, which is opened if necessary.
    pub(crate) fn session(&mut self, name: &str) -> Arc<Session> {
        Arc::clone(&self.open(name).client.session)
    }

    /// The sessions of all connections, with their names.
    pub(crate) fn sessions(&self) -> Vec<(String, Arc<Session>)> {
        self.connections.by_name.iter().map(|(name, it)| (name.clone(), Arc::clone(&it.client.session))).collect()
    }

    /// Closes the connections that the engine has ended, and returns their names.
    pub(crate) fn close_killed(&mut self) -> Vec<String> {
        let killed = self.connections.by_name.iter().filter(|(_, it)| it.client.session.has(SessionFlags::KILLED));
        let names: Vec<_> = killed.map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.close(name));
        names
    }

    pub(crate) fn copy_idle_clients(&self) -> IdleClients {
        let mut copied = Vec::new();
        let copies = self.engine.copy_idle_sessions(&self.engine.open_sessions(), &mut copied);
        IdleClients { copied, copies }
    }

    /// The copies, the greatest id of a client, and the handover, which must be the end of its message.
    pub(crate) fn export_clients(&mut self, idle: &IdleClients) -> Option<Vec<u8>> {
        let handover = self.engine.export_clients(&idle.copied)?;
        Some(borsh::to_vec(&(&idle.copies, self.connections.next_id, handover)).expect("in memory"))
    }

    pub(crate) fn expect_clients(&mut self, bytes: &[u8]) {
        let (copies, id, mut handover): (Vec<IdleCopy>, _, Handover) = borsh::from_slice(bytes).expect("a handover");
        handover.copies = copies.into_iter().map(|copy| copy.into_session(1)).collect();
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
