//! Brings a connection to rest before it closes, because its node stops.
//!
//! A request that is on its way while the connection closes gets no reply. Redisson then reports an unknown outcome, and
//! its lock stays held. So the server first refuses the requests of the connection with an error after which clients
//! pause and try again. The connection closes during that pause.

use super::Engine;
use crate::command::CommandError;
use crate::session::{Session, SessionFlags};
use std::sync::Arc;

/// LOADING is the only error after which all versions of Redisson try again. So do redis-py and redis-rs.
pub(super) const NODE_STOPS: CommandError =
    CommandError::Text("LOADING This node stops, and has not executed the request. Send it again to another node");

/// How the `lib-name` of clients begins that would pass the error on to the application. They send a request again by
/// themselves if its connection closes.
const RESENDING_LIBRARIES: [&[u8]; 3] = [b"Lettuce", b"ioredis", b"go-redis"];

impl Engine {
    /// From now on, no request of `session` uses keys, except in a transaction. The client keeps its session locks when
    /// the connection closes.
    pub(crate) fn drain(&mut self, session: &Arc<Session>) {
        debug_assert!(self.runs_requests(), "a handover contains the wait");
        self.replica.read_clock();
        session.set_flags(SessionFlags::DRAINING | SessionFlags::INTERRUPTED);
        if RESENDING_LIBRARIES.iter().any(|name| session.info.lock().lib_name.starts_with(name)) {
            return self.close_drained(session);
        }
        // After an error of WAIT, Redisson would also repeat the write before it.
        self.end_wait_with(session.id, |blocked, out| match blocked.keys.is_empty() {
            true => blocked.on_timeout.replay(out),
            false => out.error(&NODE_STOPS.wire_text()),
        });
        self.local.pause.drop_client(session.id);
        session.clear_flags(SessionFlags::PAUSED);
        self.wake(session);
    }

    /// Closes a connection after its replies.
    pub(crate) fn close_drained(&mut self, session: &Arc<Session>) {
        session.set_flags(SessionFlags::CLOSE_AFTER_REPLY);
        self.local.remove_blocked_client(session.id, self.replica.now);
        self.wake(session);
    }
}

#[cfg(test)]
mod tests {
    use crate::session::SessionFlags;
    use crate::transcript::Stage;

    fn drain_all(stage: &mut Stage) {
        stage.engine.open_sessions().iter().for_each(|session| stage.engine.drain(session));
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
            A: EVAL "return redis.call('INCR', 'count')" 0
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
