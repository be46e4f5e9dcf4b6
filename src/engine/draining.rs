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

use crate::command::{CommandError, args};
use crate::session::{Session, SessionFlags};
use crate::time::Millis;
use std::net::IpAddr;

/// Redisson, redis-py, go-redis and redis-rs try again after LOADING.
pub(super) const NODE_STOPS: CommandError =
    CommandError::Text("LOADING This node stops, and has not executed the request. Send it again to another node");

/// When each step happens, counted from the start of the stop. The subscribers close first, because Redisson opens only
/// two connections at a time, in the order in which they have closed.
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

/// What the engine does with a connection whose node stops.
pub(super) enum Step {
    /// Delays the writes of anonymous clients at this address until then, and ends the wait of the connection.
    PauseHost(IpAddr, Millis),
    /// Ends its blocked command or its delay.
    EndWait,
    /// Closes it after its replies.
    Close,
}

/// The next step for a connection whose node has begun to stop at `start`; `None` if it must wait.
pub(super) fn next_step(session: &Session, start: Millis, now: Millis, has_output: bool) -> Option<Step> {
    let is_delayed = session.has(SessionFlags::PAUSED);
    let is_quiet = match is_anonymous_subscriber(session) {
        // Messages do not count: a new subscriber gets those that it needs.
        true => now.since(start) >= CLOSE_SUBSCRIBERS_MS,
        false => !has_output && now.since(start.max(session.last_active())) >= REST_MS,
    };
    if !session.has(SessionFlags::DRAINING) {
        session.set_flags(SessionFlags::DRAINING | SessionFlags::INTERRUPTED);
        session.assign_flags(SessionFlags::REFUSED, session.is_anonymous());
        let host = session.ip().filter(|_| is_anonymous_subscriber(session));
        Some(host.map_or(Step::EndWait, |ip| Step::PauseHost(ip, Millis(now.0 + DELAY_MS))))
    } else if is_quiet && !is_delayed || now.since(start) >= CLOSE_ALL_MS {
        Some(Step::Close)
    } else {
        (session.has(SessionFlags::BLOCKED) || is_delayed && now.since(start) >= DELAY_MS).then_some(Step::EndWait)
    }
}

/// Whether the client is blocked, and its library repeats such a command after a close, but not after [`NODE_STOPS`].
pub(super) fn resends_after_close(session: &Session) -> bool {
    const LIBRARIES: [&[u8]; 2] = [b"Lettuce", b"ioredis"];
    session.has(SessionFlags::BLOCKED) && LIBRARIES.iter().any(|name| session.info.lock().lib_name.starts_with(name))
}

/// Delays the next turn of a drained connection if it must not get an error, and returns true then. `name` is its first
/// command. The caller must hold the engine's lock.
///
/// After an error in a batch, Redisson 3.20 executes the batch three more times, and then reports the error. It sends
/// each lock script as a batch, with EVAL. The delay keeps its other connections silent while they close.
pub(crate) fn delay_drained_batch(session: &Session, name: &[u8], is_pipeline: bool) -> bool {
    // A subscriber gets no error, and must close on time.
    let subscribes = is_anonymous_subscriber(session) || args::is(name, "SUBSCRIBE");
    let is_delayed = session.has(SessionFlags::REFUSED) && !subscribes && (is_pipeline || args::is(name, "EVAL"));
    if is_delayed {
        session.clear_flags(SessionFlags::REFUSED);
        session.set_flags(SessionFlags::PAUSED);
    }
    is_delayed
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
        let delays = [0, 1].map(|nth| super::delay_drained_batch(&drained[nth], b"SUBSCRIBE", true));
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
