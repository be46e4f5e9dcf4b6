//! Applies changed users to the open connections.

use crate::execution::acl::{DEFAULT, Users};
use crate::execution::engine::{Flow, ServerContext};
use crate::execution::pubsub::Kind;
use crate::execution::session::{Session, SessionFlags};
use std::collections::BTreeMap;
use std::sync::Arc;

impl ServerContext<'_> {
    /// Replaces all users. Closes the connections of removed users, and connections that are subscribed to channels
    /// which their user may no longer read; [`Flow::Close`] if this connection is one of them.
    pub(crate) fn replace_users(&mut self, users: Users) -> Flow {
        let before = Arc::clone(self.engine.users());
        self.engine.set_users(users);
        let now = Arc::clone(self.engine.users());
        let removed = self.close_users(|name| name.is_some_and(|name| now.find(name).is_none()));
        let unsubscribed = self.close_forbidden_subscribers(&before, &now);
        if removed == Flow::Close { removed } else { unsubscribed }
    }

    /// Closes all connections whose user matches; `None` is the default user. [`Flow::Close`] if this is one of them.
    fn close_users(&mut self, matches: impl Fn(Option<&[u8]>) -> bool) -> Flow {
        let mut sessions = self.engine.open_sessions();
        sessions.retain(|session| matches(session.info.lock().user.as_deref()));
        self.close_sessions(&sessions)
    }

    fn close_forbidden_subscribers(&mut self, before: &Users, now: &Users) -> Flow {
        let pubsub = self.engine.clients().pubsub();
        let mut keeps_channels = BTreeMap::new();
        let mut is_forbidden = |session: &Session| {
            let name = session.info.lock().user.clone();
            let name = name.as_deref().unwrap_or(DEFAULT);
            let (Some(old), Some(user)) = (before.find(name), now.find(name)) else { return false };
            // Once for each user, because the comparison is quadratic in its patterns.
            if Arc::ptr_eq(old, user)
                || *keeps_channels.entry(name.to_vec()).or_insert_with(|| user.keeps_channels_of(old))
            {
                return false;
            }
            [Kind::Channel, Kind::Pattern, Kind::Shard].into_iter().any(|kind| {
                let is_pattern = kind == Kind::Pattern;
                pubsub.names(kind, session.id).iter().any(|channel| !user.allows_channel(channel, is_pattern))
            })
        };
        let sessions = self.engine.open_sessions();
        let subscribers = sessions.iter().filter(|session| session.has(SessionFlags::SUBSCRIBED));
        let forbidden: Vec<_> = subscribers.filter(|session| is_forbidden(session)).cloned().collect();
        forbidden.iter().for_each(|session| session.set_flags(SessionFlags::INTERRUPTED));
        self.close_sessions(&forbidden)
    }

    /// Closes these connections. [`Flow::Close`] if this is one of them.
    pub(super) fn close_sessions(&mut self, sessions: &[Arc<Session>]) -> Flow {
        let mut flow = Flow::Next;
        for session in sessions {
            if session.id == self.client.session.id {
                flow = Flow::Close;
            } else {
                self.engine.kill(session);
            }
        }
        flow
    }
}
