//! Carries out the steps of a [drain](crate::execution::planned_failover::drain).

use crate::agent_protocol::frame::{CloseReason, Kind, ReplyFlags, write_flagged_note};
use crate::base::time::Millis;
use crate::database::command::CommandError;
use crate::execution::engine::Engine;
use crate::execution::planned_failover::drain::{Progress, Step};
use crate::execution::session::{Session, SessionFlags};
use std::sync::Arc;

/// Redisson, redis-py, go-redis and redis-rs try again after LOADING.
pub(in crate::execution::engine) const NODE_STOPS: CommandError =
    CommandError::Text("LOADING This node stops, and has not executed the request. Send it again to another node");

impl Engine {
    /// Takes the next step with the connections of a server whose drain has begun at `start`. Each comes with whether
    /// it has unsent output. The caller repeats this every few milliseconds. The clients keep their session locks.
    pub(crate) fn drain(&mut self, connections: impl Iterator<Item = (Arc<Session>, bool)>, start: Millis) -> Progress {
        // A handover may contain the connections.
        if !self.runs_requests() {
            return Progress::LeaderChanges;
        }
        self.dataset.read_clock();
        let mut progress = Progress::Done;
        for (session, has_output) in connections.filter(|(it, _)| !it.has(SessionFlags::CLOSE_AFTER_REPLY)) {
            if self.awaits_shutdown(session.id) {
                continue;
            }
            progress = Progress::Running;
            if !session.is_link() {
                self.drain_client(&session, start, has_output);
            } else if !(self.dataset.term() > 0 && self.move_link(&session)) && session.try_fix() {
                // The agent restores the connection through another node, or after the restart of a single server.
                self.close_after_replies(&session);
            }
        }
        progress
    }

    /// Takes the next step with a client whose node or agent stops.
    pub(in crate::execution::engine) fn drain_client(
        &mut self,
        session: &Arc<Session>,
        start: Millis,
        has_output: bool,
    ) {
        match self.local.drains.next_step(session, start, self.dataset.now, has_output, self.dataset.term() == 0) {
            None => {}
            Some(Step::EndWait) => {
                self.refuse_wait(session);
                self.wake(session);
            }
            Some(Step::Close) => {
                if session.is_link() {
                    let (mut frame, mut flags) = (Vec::new(), ReplyFlags::empty());
                    let is_at_rest = !session.has(SessionFlags::BLOCKED | SessionFlags::TRANSACTION);
                    flags.set(ReplyFlags::REFUSES, is_at_rest && session.has(SessionFlags::REFUSED));
                    write_flagged_note(&mut frame, Kind::Close, flags, &CloseReason::Stop);
                    session.outbox.lock().push_raw(&frame, None);
                }
                self.close_after_replies(session);
            }
        }
        self.local.timer.request_any(self.local.drains.next_timer());
    }

    fn close_after_replies(&mut self, session: &Arc<Session>) {
        session.set_flags(SessionFlags::CLOSE_AFTER_REPLY);
        self.local.waiters.remove(session.id, self.dataset.now, &mut self.local.timer);
        self.wake(session);
    }

    fn refuse_wait(&mut self, session: &Session) {
        // After an error of WAIT, a client would also repeat the write before it.
        self.end_wait_with(session.id, |blocked, out| match blocked.keys.is_empty() {
            true => blocked.on_timeout.replay(out),
            false => out.error(&NODE_STOPS.wire_text()),
        });
        self.local.pause.drop_client(session.id);
        session.clear_flags(SessionFlags::PAUSED);
    }
}

#[cfg(test)]
mod tests {
    use crate::execution::planned_failover::drain::delay_drained_batch;
    use crate::execution::session::SessionFlags;
    use crate::testing::transcript::Stage;

    fn drain_all(stage: &mut Stage) {
        let now = stage.engine.dataset.now;
        stage.engine.drain(stage.engine.open_sessions().into_iter().map(|session| (session, false)), now);
    }

    #[test]
    fn attempts_wait_while_a_subscriber_is_replaced() {
        let mut stage = Stage::new();
        stage.play("S: SUBSCRIBE channel\nS~ [\nI: PING\nI= +PONG");
        let (drained, start) = (stage.engine.open_sessions(), stage.engine.dataset.now);
        let closed_after = |stage: &mut Stage, transcript: &str| {
            stage.play(transcript);
            stage.engine.drain(drained.iter().map(|session| (session.clone(), false)), start);
            drained.iter().map(|session| session.has(SessionFlags::CLOSE_AFTER_REPLY)).collect::<Vec<_>>()
        };
        assert_eq!(closed_after(&mut stage, ""), [false, false]);
        let delays = [0, 1].map(|nth| delay_drained_batch(&drained[nth], b"SUBSCRIBE", true));
        assert_eq!(delays, [false, false]);
        stage.play("A: GET key\nA= nil\nA: INCR count\nA!\nNamed: HELLO 3\nNamed~ {\nNamed: INCR count\nNamed= :1");
        assert_eq!(closed_after(&mut stage, "advance 150"), [true, false]);
        assert_eq!(closed_after(&mut stage, "advance 50"), [true, true]);
        stage.play("advance 499\nA!\nadvance 1\nA= :2");
    }

    #[test]
    fn busy_client_of_a_single_server_gets_hardly_more_time_than_an_idle_one() {
        let mut stage = Stage::new();
        stage.play("Busy: PING\nBusy= +PONG\nDelayed: PING\nDelayed= +PONG");
        let (drained, start) = (stage.engine.open_sessions(), stage.engine.dataset.now);
        let flags_after = |stage: &mut Stage, transcript: &str, flag| {
            stage.play(transcript);
            stage.engine.drain(drained.iter().map(|session| (session.clone(), true)), start);
            drained.iter().map(|session| session.has(flag)).collect::<Vec<_>>()
        };
        assert_eq!(flags_after(&mut stage, "", SessionFlags::REFUSED), [true, true]);
        assert!(delay_drained_batch(&drained[1], b"EVAL", false));
        assert_eq!(flags_after(&mut stage, "advance 219", SessionFlags::PAUSED), [false, true]);
        assert_eq!(flags_after(&mut stage, "advance 1", SessionFlags::PAUSED), [false, false]);
        assert_eq!(flags_after(&mut stage, "advance 79", SessionFlags::CLOSE_AFTER_REPLY), [false, false]);
        assert_eq!(flags_after(&mut stage, "advance 1", SessionFlags::CLOSE_AFTER_REPLY), [true, true]);
    }

    #[test]
    fn delay_of_an_address_stops_no_grant_and_no_release() {
        let mut stage = Stage::new();
        stage.play("S: SUBSCRIBE channel\nS~ [");
        drain_all(&mut stage);
        for name in ["A", "B", "C"] {
            stage.play(&format!("{name}: CLIENT SETINFO lib-name named\n{name}= +OK"));
            stage.play(&format!("{name}: LOCK job {name} SESSION BLOCK 0"));
        }
        stage.play("A~ :\nB!\nA: UNLOCK job A\nA= :1\nB~ :\nC!\nB.close\nadvance 1\nC~ :");
        stage.play("Anonymous: INCR count\nAnonymous!");
    }

    #[test]
    fn each_request_gets_its_result_or_is_not_executed() {
        let mut stage = Stage::new();
        stage.play("A: LOCK job a SESSION\nA~ :\nB: LOCK job b PX 100 BLOCK 0\nC: WAIT 1 0");
        stage.play("D: MULTI\nD= +OK\nD: INCR count\nD= +QUEUED");
        drain_all(&mut stage);
        stage.play(
            r#"
            B~ -LOADING This node stops
            C= :0
            A: INCR count
            A~ -LOADING
            A: WAIT 0 0
            A= :0
            D: INCR count
            D= +QUEUED
            D: EXEC
            D= [:1, :2]
            A.close
            E: LOCK job e PX 100
            E= nil
            "#,
        );
    }

    #[test]
    fn library_that_resends_gets_no_error() {
        let mut stage = Stage::new();
        stage.play("A: CLIENT SETINFO lib-name Lettuce\nA= +OK\nA: BLPOP list 0");
        drain_all(&mut stage);
        assert!(stage.engine.open_sessions()[0].has(SessionFlags::CLOSE_AFTER_REPLY));
        stage.play("B: RPUSH list a\nB= :1\nB: LLEN list\nB= :1\nA!");
    }
}
