//! Brings a connection to rest before it closes, because its node stops.
//!
//! A request that is on its way while the connection closes gets no reply. So a connection closes when its client sends
//! nothing: right after a reply, or after a time of silence. Most libraries notice the close before their next request,
//! or send that request again.
//!
//! Redisson 4 does neither: it reports an unknown outcome, and its lock stays held. So its requests get an error, after
//! which it pauses and tries again. Redisson does not tell its name, so this applies to all anonymous clients.

use super::Engine;
use crate::command::{CommandError, args};
use crate::session::{Session, SessionFlags};
use std::sync::Arc;

/// Redisson, redis-py, go-redis and redis-rs try again after LOADING.
pub(super) const NODE_STOPS: CommandError =
    CommandError::Text("LOADING This node stops, and has not executed the request. Send it again to another node");

fn is_anonymous(session: &Session) -> bool {
    !session.has(SessionFlags::RESP3) && session.info.lock().lib_name.is_empty()
}

impl Engine {
    /// Begins to drain a connection. Its client keeps its session locks when it closes.
    pub(crate) fn drain(&mut self, session: &Arc<Session>) {
        session.set_flags(SessionFlags::DRAINING | SessionFlags::INTERRUPTED);
        session.assign_flags(SessionFlags::REFUSED, is_anonymous(session));
        self.end_drained_wait(session);
    }

    /// Delays the next turn of a drained connection if it must not get an error, and returns true then. `name` is its
    /// first command.
    ///
    /// After an error in a batch, Redisson 3.20 executes the batch three more times, and then reports the error. It
    /// sends each lock script as a batch, with EVAL. The delay keeps its other connections silent while they close.
    pub(crate) fn delay_drained_batch(&mut self, session: &Session, name: &[u8], is_pipeline: bool) -> bool {
        let is_delayed = session.has(SessionFlags::REFUSED) && (is_pipeline || args::is(name, "EVAL"));
        if is_delayed {
            session.clear_flags(SessionFlags::REFUSED);
            session.set_flags(SessionFlags::PAUSED);
        }
        is_delayed
    }

    /// Ends the blocked command or the delay of a drained connection.
    pub(crate) fn end_drained_wait(&mut self, session: &Arc<Session>) {
        /// How the names of libraries begin that repeat a blocked command after a close, but not after the error.
        const RESENDING: [&[u8]; 2] = [b"Lettuce", b"ioredis"];
        debug_assert!(self.runs_requests(), "a handover contains the wait");
        self.replica.read_clock();
        if session.has(SessionFlags::BLOCKED) && RESENDING.iter().any(|it| session.info.lock().lib_name.starts_with(it))
        {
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
