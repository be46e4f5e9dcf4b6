//! What a planned failover assumes about client libraries.
//!
//! Requests have no numbers, so the server guesses from a connection how its client reacts to an error or a close. All
//! such guesses are in this table. It gets no new rows: a client that needs more uses `holdfast agent`.
//!
//! | Library | Recognised by | Treatment | Test in `redis-tests/cluster` |
//! |---|---|---|---|
//! | Redisson 4 | [`is_anonymous`] | In a drain, its requests get `LOADING`. | `test_rolling_restarts` |
//! | Redisson 3, 4 | [`is_anonymous_subscriber`] | It closes first, and its address waits. | `test_rolling_restarts` |
//! | Redisson 3.20 | [`repeats_refused_batch`] | A delay replaces `LOADING`. | `test_rolling_restarts` |
//! | Lettuce, ioredis | [`resends_after_close`] | A close replaces `LOADING`. | none; a unit test of the drain |
//! | Redisson 3, 4 | [`Discovery::Polling`] | The old leader delays its address. | `test_failovers` |
//! | go-redis, Jedis | [`Discovery::Subscription`] | The same, for a shorter time. | `test_sentinel` |
//! | Redisson 3 | [`repeatable_bytes`] | These requests are not delayed. | `test_failovers` |
//! | Redisson 3 | [`awaits_last_replies`] | The delay ends early. | `test_failovers` |

use super::timeline::{SENTINEL_MESSAGE_MS_MAX, SENTINEL_POLL_MS_MAX, SENTINEL_SWITCH_MS_MAX};
use crate::base::time::Millis;
use crate::execution::session::{Session, SessionFlags};
use crate::protocol::resp::{Limits, Parsed, Parser};

/// Whether the client may be Redisson, which by default neither names its library nor uses RESP3.
///
/// Most libraries notice a close before their next request, or send that request again. Redisson 4 does neither: it
/// reports an unknown outcome, and its lock stays held. After an error it pauses and tries again.
pub(super) fn is_anonymous(session: &Session) -> bool {
    !session.has(SessionFlags::RESP3) && session.info.lock().lib_name.is_empty()
}

/// Whether the waiters of Redisson may use this connection.
///
/// Redisson fails if it must subscribe while this connection is closed. It subscribes after an attempt on any other
/// connection, also through another node.
pub(super) fn is_anonymous_subscriber(session: &Session) -> bool {
    session.has(SessionFlags::SUBSCRIBED | SessionFlags::HAD_MESSAGES) && is_anonymous(session)
}

/// Whether the requests of an anonymous client may be a batch of Redisson 3.20. `name` is their first command.
///
/// After an error in a batch, that version executes the batch three more times, and then reports the error. It sends
/// each lock script as a batch, with EVAL. A subscriber gets no error, and must close on time.
pub(super) fn repeats_refused_batch(session: &Session, name: &[u8], is_pipeline: bool) -> bool {
    let subscribes = is_anonymous_subscriber(session) || name.eq_ignore_ascii_case(b"SUBSCRIBE");
    !subscribes && (is_pipeline || name.eq_ignore_ascii_case(b"EVAL"))
}

/// Whether the client is blocked, and its library repeats such a command after a close, but not after `LOADING`.
pub(super) fn resends_after_close(session: &Session) -> bool {
    const LIBRARIES: [&[u8]; 2] = [b"Lettuce", b"ioredis"];
    session.has(SessionFlags::BLOCKED) && LIBRARIES.iter().any(|name| session.info.lock().lib_name.starts_with(name))
}

/// How a client of the Sentinel port learns of a new leader.
///
/// It then closes its connections to the old leader, and sends the requests without a reply again. If the old leader
/// had forwarded them, they would run twice.
#[derive(Clone, Copy)]
pub(crate) enum Discovery {
    /// It has last asked at this time. Redisson closes its first connection, on which it also lists the replicas.
    /// Ruby's redis-client lists only the Sentinels, and never polls.
    Polling(Millis),
    Subscription,
}

impl Discovery {
    /// What a request to the Sentinel port shows. Clients that send SENTINEL MASTERS ask only for a new connection.
    pub(crate) fn of(argv: &[&[u8]], now: Millis) -> Option<Self> {
        let is = |at: usize, word: &str| argv.get(at).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        if is(0, "SENTINEL") && is(1, "GET-MASTER-ADDR-BY-NAME") {
            Some(Self::Polling(now))
        } else {
            (is(0, "SUBSCRIBE") || is(0, "PSUBSCRIBE")).then_some(Self::Subscription)
        }
    }

    /// How long the client needs to switch; `None` if it has stopped polling.
    pub(crate) fn switch_ms(self, now: Millis) -> Option<i64> {
        match self {
            Self::Polling(at) => (now.since(at) <= SENTINEL_POLL_MS_MAX).then_some(SENTINEL_SWITCH_MS_MAX),
            Self::Subscription => Some(SENTINEL_MESSAGE_MS_MAX),
        }
    }
}

/// The length of the requests at the start of `input` that may run twice, because they concern only their connection.
///
/// Redisson 3 fails to take a lock if the SUBSCRIBE or the QUIT of its subscriber has no reply when it switches.
pub(crate) fn repeatable_bytes(input: &[u8]) -> usize {
    const NAMES: [&[u8]; 9] =
        [b"AUTH", b"CLIENT", b"HELLO", b"INFO", b"PING", b"QUIT", b"READONLY", b"ROLE", b"SELECT"];
    let (mut parser, mut bytes) = (Parser::new(), 0);
    while let Ok(Parsed::Request { consumed }) = parser.parse(&input[bytes..], &Limits::default()) {
        let name = parser.source(&input[bytes..])[parser.args()[0].clone()].to_ascii_uppercase();
        if !name.ends_with(b"SUBSCRIBE") && !NAMES.contains(&&*name) {
            break;
        }
        bytes += consumed;
    }
    bytes
}

/// Whether the client that has sent `input` has switched, and will not repeat it.
///
/// Redisson 3 switches with QUIT on each connection, and then waits for the replies.
pub(crate) fn awaits_last_replies(input: &[u8]) -> bool {
    input.ends_with(b"*1\r\n$4\r\nQUIT\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_overtakes_a_delayed_one() {
        assert_eq!(repeatable_bytes(b"ping\r\nUNSUBSCRIBE\r\nINCR a\r\nPING\r\n"), "ping\r\nUNSUBSCRIBE\r\n".len());
        assert_eq!(repeatable_bytes(b"PING"), 0);
    }
}
