//! Planned changes of the leader. Does what `cluster/leader_transfer.rs` does around the engine, and brings the
//! connections to the new leader in a random order.

use super::{Event, Server, World};
use crate::journal::NodeId;
use crate::session::ResumeError;
use crate::transcript::MovingConnection;
use rand::Rng;

/// How long requests wait for the replies to earlier ones, and then for the new leader.
const REPLY_TIMEOUT_US: i64 = 500_000;
const ELECTION_TIMEOUT_US: i64 = 2_000_000;
/// The pause before a connection or a request looks for its leader again.
pub(super) const RETRY_US: i64 = 5_000;

/// A change of the leader that is under way.
pub(super) struct Transfer {
    to: NodeId,
    deadline_us: i64,
    /// Whether the old leader has ended its leadership.
    is_started: bool,
}

/// A connection on its way to the new leader.
pub(super) struct Move {
    connection: MovingConnection,
    /// Whether its client waits for a reply.
    waits: bool,
}

/// Where the requests of a connection go that has left its first node.
#[derive(Clone, Copy)]
pub(super) enum Route {
    Moving,
    To(NodeId),
    Closed,
}

impl World {
    /// Makes the leader `id` transfer its leadership to another node. No effect if it does not lead.
    pub(in crate::simulation) fn transfer_leadership(&mut self, id: NodeId, to: NodeId) {
        let now_us = self.now_us;
        let Some(server) = &mut self.node(id).server else { return };
        let is_free = server.transfer.is_none() && server.engine_free_us <= now_us;
        if !is_free || server.stage.engine.recover_if_lost() {
            return;
        }
        server.stage.engine.hold_requests();
        let clients = server.stage.export_clients().expect("it leads");
        server.flush();
        server.transfer = Some(Transfer { to, deadline_us: now_us + REPLY_TIMEOUT_US, is_started: false });
        if let Some(successor) = self.node(to).server.as_mut().filter(|_| to != id) {
            successor.stage.expect_clients(&clients);
        }
        self.start_task(id);
    }

    pub(super) fn begin_move(&mut self, moved: Move) {
        self.routes.insert(moved.connection.name.clone(), Route::Moving);
        let time_us = self.random.random_range(self.move_us.clone());
        self.add(time_us, Event::Resume(Box::new(moved)));
    }

    /// Gives a connection to the node that leads now.
    pub(super) fn resume(&mut self, moved: Box<Move>) {
        let Some(id) = self.leader().filter(|id| self.nodes[id].paused_until_us <= self.now_us) else {
            return self.add(RETRY_US, Event::Resume(moved));
        };
        self.advance_clock(id);
        let (server, name) = (self.node(id).server.as_mut().expect("it leads"), moved.connection.name.clone());
        match server.stage.resume(&moved.connection) {
            Ok(()) => {
                server.waiting.extend(moved.waits.then(|| name.clone()));
                server.flush();
                self.routes.insert(name, Route::To(id));
                self.add(0, Event::Wake(id));
            }
            Err(ResumeError::Later) => self.add(RETRY_US, Event::Resume(moved)),
            Err(ResumeError::Unknown) => {
                self.routes.insert(name.clone(), Route::Closed);
                self.replies.extend(moved.waits.then_some((name, None)));
            }
        }
    }
}

impl Server {
    /// Continues the change of the leader. Returns the connections that leave, because another node leads.
    pub(super) fn continue_transfer(&mut self, now_us: i64) -> Vec<Move> {
        let Some(transfer) = &mut self.transfer else { return Vec::new() };
        let engine = &mut self.stage.engine;
        if !transfer.is_started && engine.transfer_leadership(transfer.to) {
            (transfer.is_started, transfer.deadline_us) = (true, now_us + ELECTION_TIMEOUT_US);
            return Vec::new();
        }
        let status = self.stepper.status();
        let has_leader = engine.leads() || (!status.leads && status.leader > 0);
        let is_over = if transfer.is_started { has_leader } else { !engine.leads() };
        if !is_over && now_us < transfer.deadline_us {
            return Vec::new();
        }
        engine.end_transfer();
        self.transfer = None;
        let leaving = self.stage.take_leaving();
        self.stage.run_pending();
        let take = |connection: MovingConnection| {
            let waits = self.waiting.extract_if(.., |name| *name == connection.name).count() > 0;
            Move { connection, waits }
        };
        leaving.into_iter().map(take).collect()
    }

    /// The clients whose connections close when the server ends.
    pub(super) fn into_clients(self) -> impl Iterator<Item = String> {
        self.waiting.into_iter()
    }
}
