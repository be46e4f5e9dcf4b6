//! What a [`ClientRelay`] does when a server at `maxclients` refuses the first link of its client.
//!
//! The server admits an operator's tool by its first request, but a link begins with a request of the agent. So the
//! relay looks at the client's input itself. For a tool, it opens a further link, on which it only copies bytes.

use super::{ClientRelay, Phase};
use crate::agent_protocol::newcomer::{MAXCLIENTS_REACHED, Newcomer};
use crate::base::limits::SPARE_CONNECTION_TIMEOUT;
use crate::base::time::Millis;

/// How the client gets its place on the server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Ordinary,
    /// The server is full, and the client has time until then for its first request.
    Undecided {
        deadline: Millis,
    },
    /// The server is full, and the client is an operator's tool.
    Operator,
}

impl ClientRelay {
    /// The server has refused a link because of `maxclients`. A client that was served before tries again.
    pub(crate) fn note_full_server(&mut self, now: Millis) {
        if self.leader.is_some() {
            return self.link_lost(now);
        }

        self.link = Default::default();
        self.to_link.clear();
        self.phase = Phase::Detached;
        self.admission = Admission::Undecided { deadline: Millis(now.0 + SPARE_CONNECTION_TIMEOUT.as_millis() as i64) };
        self.decide_admission();
    }

    /// False while a further link would only be refused again.
    pub(crate) fn wants_link(&self) -> bool {
        !matches!(self.admission, Admission::Undecided { .. })
    }

    /// Whether the next link must begin with the request of an operator's tool.
    pub(crate) fn needs_spare_connection(&self) -> bool {
        self.admission == Admission::Operator
    }

    /// Ends [`Admission::Undecided`] if the input so far allows that.
    pub(super) fn decide_admission(&mut self) {
        if self.wants_link() || self.phase != Phase::Detached {
            return;
        }

        match Newcomer::of(&self.requests.to_bytes()) {
            Some(Newcomer::Operator) => self.admission = Admission::Operator,
            None if self.ending.is_none() => {}
            _ => self.refuse(MAXCLIENTS_REACHED),
        }
    }
}
