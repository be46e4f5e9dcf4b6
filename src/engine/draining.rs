//! Brings a connection to rest before it closes, because its node stops.
//!
//! A request that is on its way while the connection closes gets no reply. So a connection closes when its client sends
//! nothing: right after a reply, or after a time of silence. Most libraries notice the close before their next request,
//! or send that request again.
//!
//! Redisson 4 does neither: it reports an unknown outcome, and its lock stays held. So its requests get an error, after
//! which it pauses and tries again. Redisson does not tell its name, so this applies to all anonymous clients.
//!
//! Redisson also fails if it must subscribe while the connection for its subscriptions is closed. It subscribes after
//! an attempt on any other connection, also through another node. So the attempts from its address wait meanwhile.

use super::Engine;
use crate::command::{CommandError, args};
use crate::session::{Session, SessionFlags};
use crate::time::Millis;
use std::sync::Arc;

/// Redisson, redis-py, go-redis and redis-rs try again after LOADING.
pub(super) const NODE_STOPS: CommandError =
    CommandError::Text("LOADING This node stops, and has not executed the request. Send it again to another node");

/// When each step happens, counted from [`Engine::drain`]. The subscribers close first, because Redisson opens only two
/// connections at a time, in the order in which they have closed.
const CLOSE_SUBSCRIBERS_MS: i64 = 150;
/// A connection is at rest after this time without a byte. After an error, Redisson pauses at least 500 ms.
const REST_MS: i64 = 200;
/// By then, a client has replaced its other connections. Its delayed requests run.
const DELAY_MS: i64 = 700;
/// The connections close, even if they are not at rest.
const CLOSE_ALL_MS: i64 = 1000;

/// Whether the waiters of Redisson may use this connection.
fn is_anonymous_subscriber(session: &Session) -> bool {
    session.has(SessionFlags::SUBSCRIBED | SessionFlags::HAD_MESSAGES) && session.is_anonymous()
}

impl Engine {
    /// Takes the next step with a connection whose node has begun to stop at `start`. Must be called every few
    /// milliseconds, until the connection closes. Its client keeps its session locks.
    pub(crate) fn drain(&mut self, session: &Arc<Session>, start: Millis, has_output: bool) {
        debug_assert!(self.runs_requests(), "a handover contains the connection");
        self.replica.read_clock();
        let (now, is_delayed) = (self.replica.now, session.has(SessionFlags::PAUSED));
        let is_quiet = match is_anonymous_subscriber(session) {
            // Messages do not count: a new subscriber gets those that it needs.
            true => now.since(start) >= CLOSE_SUBSCRIBERS_MS,
            false => !has_output && now.since(start.max(session.last_active())) >= REST_MS,
        };
        if !session.has(SessionFlags::DRAINING) {
            self.begin_drain(session);
        } else if is_quiet && !is_delayed || now.since(start) >= CLOSE_ALL_MS {
            self.close_drained(session);
        } else if session.has(SessionFlags::BLOCKED) || is_delayed && now.since(start) >= DELAY_MS {
            self.end_drained_wait(session);
        }
    }

    fn begin_drain(&mut self, session: &Arc<Session>) {
        session.set_flags(SessionFlags::DRAINING | SessionFlags::INTERRUPTED);
        session.assign_flags(SessionFlags::REFUSED, session.is_anonymous());
        if let Some(ip) = session.ip().filter(|_| is_anonymous_subscriber(session)) {
            let until = Millis(self.replica.now.0 + DELAY_MS);
            self.local.pause.start_for_host(ip, until);
            self.local.request_timer(until);
        }
        self.end_drained_wait(session);
    }

    /// Delays the next turn of a drained connection if it must not get an error, and returns true then. `name` is its
    /// first command.
    ///
    /// After an error in a batch, Redisson 3.20 executes the batch three more times, and then reports the error. It
    /// sends each lock script as a batch, with EVAL. The delay keeps its other connections silent while they close.
    pub(crate) fn delay_drained_batch(&mut self, session: &Session, name: &[u8], is_pipeline: bool) -> bool {
        // A subscriber gets no error, and must close on time.
        let subscribes = is_anonymous_subscriber(session) || args::is(name, "SUBSCRIBE");
        let is_delayed = session.has(SessionFlags::REFUSED) && !subscribes && (is_pipeline || args::is(name, "EVAL"));
        if is_delayed {
            session.clear_flags(SessionFlags::REFUSED);
            session.set_flags(SessionFlags::PAUSED);
        }
        is_delayed
    }

    /// Ends the blocked command or the delay of a drained connection.
    fn end_drained_wait(&mut self, session: &Arc<Session>) {
        /// How the names of libraries begin that repeat a blocked command after a close, but not after the error.
        const RESENDING: [&[u8]; 2] = [b"Lettuce", b"ioredis"];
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
    fn close_drained(&mut self, session: &Arc<Session>) {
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
        let now = stage.engine.replica.now;
        stage.engine.open_sessions().iter().for_each(|session| stage.engine.drain(session, now, false));
    }

    #[test]
    fn attempts_wait_while_a_subscriber_is_replaced() {
        let mut stage = Stage::new();
        stage.play("S: SUBSCRIBE channel\nS~ [\nI: PING\nI= +PONG");
        let (drained, start) = (stage.engine.open_sessions(), stage.engine.replica.now);
        let closed_after = |stage: &mut Stage, transcript: &str| {
            stage.play(transcript);
            drained.iter().for_each(|session| stage.engine.drain(session, start, false));
            drained.iter().map(|session| session.has(SessionFlags::CLOSE_AFTER_REPLY)).collect::<Vec<_>>()
        };
        assert_eq!(closed_after(&mut stage, ""), [false, false]);
        let delays = [0, 1].map(|nth| stage.engine.delay_drained_batch(&drained[nth], b"SUBSCRIBE", true));
        assert_eq!(delays, [false, false]);
        stage.play("A: GET key\nA= nil\nA: INCR count\nA!\nNamed: HELLO 3\nNamed~ {\nNamed: INCR count\nNamed= :1");
        assert_eq!(closed_after(&mut stage, "advance 150"), [true, false]);
        assert_eq!(closed_after(&mut stage, "advance 50"), [true, true]);
        stage.play("advance 499\nA!\nadvance 1\nA= :2");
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
