//! On the leader: brings a connection to rest before it closes, because its node, its agent or a single server stops.
//!
//! A request that is on its way while the connection closes gets no reply. So a connection closes when its client sends
//! nothing: right after a reply, or after a time of silence. The flags of its session say how far it has come.
//!
//! An anonymous client must get no reply that makes it subscribe while its subscriber is closed. With a node, that
//! connection closes first, and another node replaces it at once. The next agent starts only after the drain, so there
//! it closes last.

use super::libraries::{is_anonymous, is_anonymous_subscriber, repeats_refused_batch, resends_after_close};
use super::timeline::{
    DRAIN_AGENT_DELAY_MS, DRAIN_DELAY_MS, DRAIN_MS_MAX, DRAIN_REST_MS, DRAIN_SUBSCRIBERS_MS, SINGLE_DRAIN_DELAY_MS,
    SINGLE_DRAIN_MS_MAX, after,
};
use crate::base::time::Millis;
use crate::execution::session::{Session, SessionFlags};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// What the leader does with a connection.
pub(crate) enum Step {
    /// Ends its blocked command or its delay.
    EndWait,
    /// Closes it after its replies.
    Close,
}

/// How far the drain of a node has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Some connections are not at rest.
    Running,
    Done,
    /// The node must ask the next leader.
    LeaderChanges,
}

/// The drains of all nodes and agents.
#[derive(Default)]
pub(crate) struct Drains {
    /// Until when the writes of the anonymous clients at each address wait, because a subscriber must be replaced.
    /// The clients of an agent count as another address.
    delays: BTreeMap<(IpAddr, bool), Millis>,
    /// When a stopping agent last had an anonymous client that is no subscriber.
    other_link_at: Millis,
}

impl Drains {
    /// The next step for a connection whose drain has begun at `start`; `None` if it must wait. `is_single` says that
    /// the server has no cluster.
    pub(crate) fn next_step(
        &mut self,
        session: &Session,
        start: Millis,
        now: Millis,
        has_output: bool,
        is_single: bool,
    ) -> Option<Step> {
        let (is_delayed, drained_ms) = (session.has(SessionFlags::PAUSED), now.since(start));
        if session.is_link() && session.has(SessionFlags::DRAINING) && is_anonymous(session) {
            if is_anonymous_subscriber(session) && !session.has(SessionFlags::PAUSED | SessionFlags::BLOCKED) {
                return self.close_last(session, start, now);
            }
            self.other_link_at = now;
        }
        let is_quiet = match is_anonymous_subscriber(session) {
            // Messages do not count: a new subscriber gets those that it needs.
            true => drained_ms >= DRAIN_SUBSCRIBERS_MS,
            false => !has_output && now.since(start.max(session.last_active())) >= DRAIN_REST_MS,
        };
        // The drain of a link is that of its agent, beside which the server runs on.
        let (delay_ms, drain_ms_max) = match is_single && !session.is_link() {
            true => (SINGLE_DRAIN_DELAY_MS, SINGLE_DRAIN_MS_MAX),
            false => (DRAIN_DELAY_MS, DRAIN_MS_MAX),
        };
        let end_wait = if resends_after_close(session) { Step::Close } else { Step::EndWait };
        if !session.has(SessionFlags::DRAINING) {
            self.begin(session, now);
            Some(end_wait)
        } else if is_quiet && !is_delayed || drained_ms >= drain_ms_max {
            Some(Step::Close)
        } else {
            (session.has(SessionFlags::BLOCKED) || is_delayed && drained_ms >= delay_ms).then_some(end_wait)
        }
    }

    fn close_last(&mut self, subscriber: &Session, start: Millis, now: Millis) -> Option<Step> {
        let alone_since = self.other_link_at.clamp(start, after(start, DRAIN_MS_MAX));
        (now.since(alone_since) >= DRAIN_REST_MS).then(|| {
            self.delay_address(subscriber, after(now, DRAIN_AGENT_DELAY_MS));
            Step::Close
        })
    }

    fn delay_address(&mut self, subscriber: &Session, until: Millis) {
        self.delays.extend(subscriber.ip().map(|ip| ((ip, subscriber.is_link()), until)));
    }

    fn begin(&mut self, session: &Session, now: Millis) {
        session.set_flags(SessionFlags::DRAINING | SessionFlags::INTERRUPTED);
        session.assign_flags(SessionFlags::REFUSED, is_anonymous(session));
        if is_anonymous_subscriber(session) && !session.is_link() {
            self.delay_address(session, after(now, DRAIN_DELAY_MS));
        }
    }

    /// Whether the writes of a connection must wait, because of the drain of another one.
    #[inline]
    pub(crate) fn delays_writes_of(&self, session: &Session) -> bool {
        !self.delays.is_empty() && self.has_delay_for(session)
    }

    #[cold]
    fn has_delay_for(&self, session: &Session) -> bool {
        !session.has(SessionFlags::DRAINING)
            && is_anonymous(session)
            && session.ip().is_some_and(|ip| self.delays.contains_key(&(ip, session.is_link())))
    }

    /// When the next of these delays ends.
    pub(crate) fn next_timer(&self) -> Option<Millis> {
        self.delays.values().min().copied()
    }

    /// Returns whether a delay has ended.
    pub(crate) fn end_due_delays(&mut self, now: Millis) -> bool {
        let before = self.delays.len();
        self.delays.retain(|_, until| *until > now);
        self.delays.len() < before
    }
}

/// Delays the next batch of a drained connection if it must not get an error, and returns true then. `name` is its
/// first command. The delay keeps the other connections of the client silent while they close. The caller must hold the
/// engine's lock.
pub(crate) fn delay_drained_batch(session: &Session, name: &[u8], is_pipeline: bool) -> bool {
    let is_delayed = session.has(SessionFlags::REFUSED) && repeats_refused_batch(session, name, is_pipeline);
    if is_delayed {
        session.clear_flags(SessionFlags::REFUSED);
        session.set_flags(SessionFlags::PAUSED);
    }
    is_delayed
}
