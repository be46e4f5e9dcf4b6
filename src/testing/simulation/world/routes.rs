//! The sockets of clients: which node has each one, and which leader serves it. After a planned failover they reach the
//! new leader in a random order.

use super::{Event, World};
use crate::execution::session::{ResumeError, SessionFlags};
use crate::storage::journal::NodeId;
use crate::testing::transcript::MovingConnection;
use rand::RngExt;

/// The pause before a connection or a request looks for its leader again.
pub(super) const RETRY_US: i64 = 5_000;

/// A connection on its way to the new leader.
pub(super) struct Move {
    connection: MovingConnection,
    /// Whether its client waits for a reply.
    waits: bool,
}

/// Where the requests of a connection go.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Moving,
    To(NodeId),
    /// Its node forwards no more requests to this leader.
    Closing(NodeId),
    Closed,
}

impl World {
    /// Opens a connection to the node `home`, which forwards it if it does not lead. Without this call, a connection
    /// opens with its first request, and only a leader accepts it.
    pub(in crate::testing::simulation) fn connect(&mut self, home: NodeId, client: &str) {
        let leader = self.leader().expect("a node leads");
        self.advance_clock(leader);
        self.homes.insert(client.to_owned(), home);
        self.attach(client, leader);
    }

    fn attach(&mut self, client: &str, leader: NodeId) {
        let follower = Some(self.homes[client]).filter(|home| *home != leader);
        self.server(leader).stage.session(client).info.lock().forwarded_by = follower;
        self.routes.insert(client.to_owned(), Route::To(leader));
    }

    /// The open connections whose socket this node has, unless it has served them from the start.
    pub(super) fn routes_of(&self, home: NodeId) -> Vec<(String, Route)> {
        let routes =
            self.homes.iter().filter(|(_, it)| **it == home).map(|(name, _)| (name.clone(), self.routes[name]));
        routes.filter(|(_, route)| *route != Route::Closed).collect()
    }

    /// Sends the connections that the engine of a node has released to the next leader.
    pub(super) fn begin_moves(&mut self, id: NodeId) {
        for connection in self.server(id).stage.take_leaving() {
            let waits = self.server(id).take_waiting(&connection.name);
            self.homes.entry(connection.name.clone()).or_insert(id);
            let route = self.routes.entry(connection.name.clone()).or_insert(Route::To(id));
            *route = if *route == Route::To(id) { Route::Moving } else { Route::Closed };
            let time_us = self.random.random_range(self.move_us.clone());
            self.add(time_us, Event::Resume(Box::new(Move { connection, waits })));
        }
    }

    /// Gives a connection to the node that leads now.
    pub(super) fn resume(&mut self, moved: Box<Move>) {
        let name = moved.connection.name.clone();
        if self.routes[&name] == Route::Closed {
            return self.replies.extend(moved.waits.then_some((name, None)));
        }
        let Some(id) = self.serving_leader() else { return self.add(RETRY_US, Event::Resume(moved)) };
        self.advance_clock(id);
        let server = self.server(id);
        match server.stage.resume(&moved.connection) {
            Ok(()) => {
                server.waiting.extend(moved.waits.then(|| name.clone()));
                server.flush();
                self.attach(&name, id);
                self.add(0, Event::Wake(id));
            }
            Err(ResumeError::Later) => self.add(RETRY_US, Event::Resume(moved)),
            Err(ResumeError::Unknown) => {
                self.routes.insert(name.clone(), Route::Closed);
                self.replies.extend(moved.waits.then_some((name, None)));
            }
        }
    }

    /// The leader, if its process and its engine run commands.
    pub(super) fn serving_leader(&self) -> Option<NodeId> {
        let leads = |id: &NodeId| self.nodes[id].server.as_ref().is_some_and(|server| server.stage.engine.leads());
        self.leader().filter(|id| leads(id) && self.nodes[id].paused_until_us <= self.now_us)
    }

    /// Ends the connections of a leader that must close, and have sent their last reply.
    pub(super) fn close_finished(&mut self, id: NodeId) {
        self.follow(id);
        for (name, session) in self.server(id).stage.sessions() {
            let must_close = session.has(SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::KILLED)
                || self.routes.get(&name) == Some(&Route::Closing(id));
            if must_close && session.outbox.lock().is_empty() {
                let is_interrupted = self.server(id).planned.announced_stops.concern(&session);
                self.close(id, &name, is_interrupted);
            }
        }
    }

    /// The process of a node has ended, and with it the connections that it has forwarded or served.
    pub(super) fn reset_connections(&mut self, id: NodeId) {
        let served = self.routes.values_mut().filter(|route| [Route::To(id), Route::Closing(id)].contains(route));
        served.for_each(|route| *route = Route::Closed);
        for (name, route) in self.routes_of(id) {
            if let Route::To(leader) | Route::Closing(leader) = route {
                self.close(leader, &name, true);
            }
            self.routes.insert(name, Route::Closed);
        }
    }

    fn close(&mut self, leader: NodeId, name: &str, is_interrupted: bool) {
        self.routes.insert(name.to_owned(), Route::Closed);
        let server = self.server(leader);
        let session = server.stage.session(name);
        if is_interrupted {
            session.interrupt();
        }
        // Otherwise the next leader has the session.
        if session.try_fix() {
            server.stage.close(name);
            server.flush();
        }
        if server.take_waiting(name) {
            self.add(300, Event::Reply(name.to_owned(), None));
        }
    }
}
