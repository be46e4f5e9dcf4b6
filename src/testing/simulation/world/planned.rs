//! Carries out the steps of [`Transfer`] and [`Stop`] with events, as `node/cluster/planned_failover/` does with
//! sockets. It decides only whether another node answers, and when.

use super::routes::Route;
use super::{Event, Server, World};
use crate::base::limits::FAILOVER_TIMEOUT;
use crate::base::time::Millis;
use crate::config::ShutdownOptions;
use crate::execution::engine::ShutdownResult;
use crate::execution::planned_failover::candidate::{Candidate, Readiness};
use crate::execution::planned_failover::drain::Progress;
use crate::execution::planned_failover::stop::{self, AnnouncedStops, Stop};
use crate::execution::planned_failover::timeline::{
    ANNOUNCEMENT_MS_MAX, DRAIN_PAUSE_MS, ELECTION_MS_MAX, READINESS_MS_MAX, after, millis,
};
use crate::execution::planned_failover::timeouts::Timeouts;
use crate::execution::planned_failover::transfer::{self, Host as _, Outcome, Transfer};
use crate::execution::session::SessionFlags;
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use crate::testing::transcript::IdleClients;
use rand::RngExt;

/// The time for each idle client. It is long, so that some of them send a request before the handover.
const COPY_MS: i64 = 40;

/// The planned failovers of one process.
#[derive(Default)]
pub(super) struct Planned {
    transfer: Option<Transfer>,
    idle_clients: IdleClients,
    stop: Option<Stop>,
    /// The stop has begun the transfer, and continues after it.
    stop_awaits_transfer: bool,
    /// How long after its stop the node starts again.
    down_ms: i64,
    pub(super) announced_stops: AnnouncedStops,
}

/// How a planned failover of a node continues.
pub(super) enum Continuation {
    Transfer(Outcome),
    Election {
        deadline: Millis,
    },
    Stop(bool),
    /// `start` is in the time of the leader.
    Drain {
        leader: NodeId,
        start: Option<Millis>,
        deadline: Millis,
    },
}

impl World {
    /// FAILOVER TO, sent to the node `id`. No effect if it does not lead.
    pub(in crate::testing::simulation) fn transfer_leadership(&mut self, id: NodeId, to: NodeId) {
        self.begin_transfer(id, Some(to), millis(FAILOVER_TIMEOUT));
    }

    /// SIGTERM, or SHUTDOWN NOW unless it `is_planned`. The node starts again `down_ms` after its end.
    pub(in crate::testing::simulation) fn stop(&mut self, id: NodeId, is_planned: bool, down_ms: i64) {
        let stop = Stop::new(self.now(), is_planned, self.now());
        if let Some(server) = self.node(id).server.as_mut().filter(|server| server.planned.stop.is_none()) {
            (server.planned.stop, server.planned.down_ms) = (Some(stop), down_ms);
            self.continue_after(0, id, Continuation::Stop(true));
        }
    }

    /// Whether a transfer or the stop of this node is under way.
    pub(in crate::testing::simulation) fn is_changing(&self, id: NodeId) -> bool {
        self.nodes[&id].server.as_ref().is_some_and(|it| it.planned.transfer.is_some() || it.planned.stop.is_some())
    }

    pub(in crate::testing::simulation) fn dropped_handovers(&mut self, id: NodeId) -> u64 {
        self.server(id).stage.engine.dropped_handovers()
    }

    fn now(&self) -> Millis {
        Millis(self.now_us / 1000)
    }

    fn continue_after(&mut self, ms: i64, id: NodeId, continuation: Continuation) {
        let time_us = ms.max(0) * 1000 + self.random.random_range(50..1000);
        self.add(time_us, Event::Planned(id, self.nodes[&id].starts, continuation));
    }

    /// Whether `to` answers a question of `from` now.
    fn answers(&self, from: NodeId, to: NodeId) -> bool {
        let runs = self.nodes.get(&to).is_some_and(|it| it.server.is_some() && it.paused_until_us <= self.now_us);
        from == to || runs && !self.cut.contains(&(from, to)) && !self.cut.contains(&(to, from))
    }

    pub(super) fn continue_planned(&mut self, id: NodeId, continuation: Continuation) {
        match continuation {
            Continuation::Transfer(outcome) => self.continue_transfer(id, outcome),
            Continuation::Election { deadline } => {
                let host = OldLeader(self, id);
                if host.leads() || host.leader().is_some_and(|leader| leader != id) || self.now() >= deadline {
                    self.continue_transfer(id, Outcome::Done);
                } else {
                    self.continue_after(1, id, continuation);
                }
            }
            Continuation::Stop(has_succeeded) => self.continue_stop(id, has_succeeded),
            Continuation::Drain { leader, start, deadline } => self.drain(id, leader, start, deadline),
        }
    }

    /// False if the node does not run, or has begun one already.
    fn begin_transfer(&mut self, id: NodeId, to: Option<NodeId>, limit_ms: i64) -> bool {
        let transfer = Transfer::new(to, after(self.now(), limit_ms));
        let Some(server) = self.node(id).server.as_mut().filter(|it| it.planned.transfer.is_none()) else {
            return false;
        };
        server.planned.transfer = Some(transfer);
        self.continue_after(0, id, Continuation::Transfer(Outcome::Done));
        true
    }

    fn continue_transfer(&mut self, id: NodeId, outcome: Outcome) {
        use transfer::Step;
        let (mut transfer, now) = (self.server(id).planned.transfer.take().expect("it has begun"), self.now());
        let step = transfer.next(&mut OldLeader(self, id), outcome, now);
        self.server(id).planned.transfer = Some(transfer);
        let (ms, outcome) = match step {
            Step::Sleep(ms) => (ms, Outcome::Done),
            Step::AskReadiness(nodes) => {
                let (answering, silent): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|it| self.answers(id, *it));
                let answers = answering.into_iter().map(|it| {
                    Candidate::unmeasured(it, Readiness::of(self.server(it).stepper.handle(), Timeouts::DEFAULT))
                });
                (if silent.is_empty() { 0 } else { READINESS_MS_MAX }, Outcome::Readiness(answers.collect()))
            }
            Step::Announce(successor) if self.answers(id, successor) => {
                let Server { planned, stage, .. } = self.server(id);
                planned.idle_clients = stage.copy_idle_clients();
                (planned.idle_clients.copies.len() as i64 * COPY_MS, Outcome::Done)
            }
            Step::Announce(_) => (ANNOUNCEMENT_MS_MAX, Outcome::Failed),
            Step::HandOver(successor, deadline) => match self.export_clients(id) {
                Some(clients) if self.answers(id, successor) => {
                    self.server(successor).stage.expect_clients(&clients);
                    (0, Outcome::Done)
                }
                Some(_) => (deadline.since(now), Outcome::Failed),
                None => (0, Outcome::Failed),
            },
            Step::AwaitElection => {
                return self.continue_after(0, id, Continuation::Election { deadline: after(now, ELECTION_MS_MAX) });
            }
            Step::End(result) => {
                let planned = &mut self.server(id).planned;
                planned.transfer = None;
                if std::mem::take(&mut planned.stop_awaits_transfer) {
                    self.continue_after(0, id, Continuation::Stop(result.is_ok()));
                }
                return;
            }
        };
        self.continue_after(ms, id, Continuation::Transfer(outcome));
    }

    fn export_clients(&mut self, id: NodeId) -> Option<Vec<u8>> {
        let Server { planned, stage, .. } = self.server(id);
        stage.export_clients(&planned.idle_clients)
    }

    fn continue_stop(&mut self, id: NodeId, has_succeeded: bool) {
        use stop::Step;
        let leader = self.serving_leader().filter(|leader| self.answers(id, *leader));
        [id].into_iter().chain(leader).for_each(|node| self.close_finished(node));
        let (mut stop, now) = (self.server(id).planned.stop.take().expect("it has begun"), self.now());
        let step = stop.next(&mut StoppingNode(self, id), has_succeeded, now);
        self.server(id).planned.stop = Some(stop);
        let (ms, has_succeeded) = match (step, leader) {
            (Step::Sleep(ms), _) => (ms, true),
            (Step::Transfer(ms), _) if self.begin_transfer(id, None, ms) => {
                self.server(id).planned.stop_awaits_transfer = true;
                return;
            }
            (Step::Transfer(_) | Step::Announce(_), None) | (Step::Transfer(_), Some(_)) => (0, false),
            (Step::Drain(ms), Some(leader)) => return self.drain(id, leader, None, after(now, ms)),
            (Step::Drain(_), None) => (0, true),
            (Step::ShutDown, _) => (
                0,
                self.server(id).stage.engine.try_shut_down(ShutdownOptions::default(), false) == ShutdownResult::Done,
            ),
            (Step::Announce(_), Some(leader)) => {
                let Server { planned, stage, .. } = self.server(leader);
                planned.announced_stops.note(id, stage.clock.now());
                (0, true)
            }
            (Step::Exit, _) => {
                let down_ms = self.server(id).planned.down_ms;
                self.crash(id, 1.0);
                return self.restart_after(id, down_ms);
            }
        };
        self.continue_after(ms, id, Continuation::Stop(has_succeeded));
    }

    fn drain(&mut self, id: NodeId, leader: NodeId, start: Option<Millis>, deadline: Millis) {
        if self.now() >= deadline || !self.answers(id, leader) {
            return self.continue_after(0, id, Continuation::Stop(true));
        }
        self.advance_clock(leader);
        let stage = &mut self.server(leader).stage;
        let start = start.unwrap_or(stage.clock.now());
        let sessions = stage.engine.open_sessions();
        let own = sessions.iter().filter(|session| id == leader || session.info.lock().forwarded_by == Some(id));
        let progress = stage.engine.drain(own.map(|it| (it.clone(), !it.outbox.lock().is_empty())), start);
        stage.run_pending();
        self.close_finished(leader);
        self.add(0, Event::Wake(leader));
        match progress {
            Progress::Running => {
                self.continue_after(DRAIN_PAUSE_MS, id, Continuation::Drain { leader, start: Some(start), deadline });
            }
            ended => self.continue_after(0, id, Continuation::Stop(ended == Progress::Done)),
        }
    }

    fn running(&self, id: NodeId) -> &Server {
        self.nodes[&id].server.as_ref().expect("it runs")
    }
}

struct OldLeader<'a>(&'a mut World, NodeId);

impl transfer::Host for OldLeader<'_> {
    fn log(&self) -> &NodeHandle {
        self.0.running(self.1).stepper.handle()
    }

    fn leads(&self) -> bool {
        self.0.running(self.1).stage.engine.leads()
    }

    fn leader(&self) -> Option<NodeId> {
        let leader = self.log().leader();
        (leader.node > 0 && leader.has_committed).then_some(leader.node)
    }

    fn is_aborted(&self) -> bool {
        false
    }

    fn hold_requests(&mut self) -> bool {
        let is_free = self.0.running(self.1).engine_free_us <= self.0.now_us;
        if is_free {
            self.0.server(self.1).stage.engine.hold_requests();
        }
        is_free
    }

    fn has_committed_all(&self) -> bool {
        self.0.running(self.1).stage.engine.has_committed_all()
    }

    fn resign(&mut self, successor: NodeId) -> bool {
        self.0.server(self.1).stage.engine.transfer_leadership(successor)
    }

    fn release_requests(&mut self) -> bool {
        self.0.server(self.1).stage.engine.end_transfer();
        self.0.begin_moves(self.1);
        self.0.server(self.1).stage.run_pending();
        self.leads()
    }
}

struct StoppingNode<'a>(&'a mut World, NodeId);

impl stop::Host for StoppingNode<'_> {
    fn leads(&self) -> bool {
        self.0.running(self.1).stage.engine.leads()
    }

    fn is_transferring(&self) -> bool {
        self.0.running(self.1).planned.transfer.is_some()
    }

    fn moves_clients(&self) -> bool {
        self.0.routes_of(self.1).iter().any(|(_, route)| *route == Route::Moving)
    }

    fn forwards_clients(&self) -> bool {
        self.0.routes_of(self.1).iter().any(|(_, route)| *route != Route::To(self.1))
    }

    fn close_forwarded(&mut self) {
        for (name, route) in self.0.routes_of(self.1) {
            if let Route::To(leader) = route
                && leader != self.1
            {
                self.0.routes.insert(name, Route::Closing(leader));
            }
        }
    }

    fn has_last_output(&self) -> bool {
        self.0.running(self.1).stage.sessions().iter().any(|(_, session)| session.has(SessionFlags::CLOSE_AFTER_REPLY))
    }
}
