//! The connections of a transcript, with their pending requests and received replies.

use super::text;
use crate::base::time::Clock;
use crate::execution::session::{Attachment, Client, ClientInfo, Registry, Session, SessionFlags};
use crate::protocol::request::ClientId;
use crate::storage::journal::Ticket;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub(super) struct Connection {
    pub(super) client: Client,
    /// Requests sent while the client waited.
    pub(super) pending: VecDeque<Vec<Vec<u8>>>,
    /// Received bytes that no line of the transcript has read yet.
    pub(super) bytes: Vec<u8>,
}

/// All connections by name.
pub(super) struct Connections {
    clock: Arc<Clock>,
    registry: Arc<Registry>,
    pub(super) by_name: BTreeMap<String, Connection>,
    pub(super) next_id: ClientId,
}

impl Connections {
    pub(super) fn new(clock: Arc<Clock>, registry: Arc<Registry>) -> Self {
        Self { clock, registry, by_name: BTreeMap::new(), next_id: 0 }
    }

    /// Takes all connections and leaves none here.
    pub(super) fn take(&mut self) -> Self {
        let none = Self::new(Arc::clone(&self.clock), Arc::clone(&self.registry));
        std::mem::replace(self, none)
    }

    /// The connection with this name, created if necessary. `authenticated`: no password is required.
    pub(super) fn open(&mut self, name: &str, authenticated: bool) -> &mut Connection {
        let Self { clock, registry, by_name, next_id } = self;
        by_name.entry(name.to_owned()).or_insert_with(|| {
            *next_id += 1;
            let addr = format!("127.0.0.1:{}", 10_000 + *next_id);
            let shown = ClientInfo { addr, laddr: "127.0.0.1:6379".to_owned(), ..ClientInfo::default() };
            let session = Session::new(*next_id, 0, clock.now(), shown);
            session.set_flags(SessionFlags::LOCAL);
            session.change_attachment(|_| Attachment::Movable);
            registry.insert(session.id, Arc::clone(&session));
            Connection { client: Client::new(session, authenticated), pending: VecDeque::new(), bytes: Vec::new() }
        })
    }

    /// Removes a connection, as the server does when its client disconnects.
    pub(super) fn close(&mut self, name: &str) -> Option<Connection> {
        let connection = self.by_name.remove(name)?;
        self.registry.remove(&connection.client.session.id);
        Some(connection)
    }

    /// The bytes that a connection has received, except those that wait for a position after `committed`.
    pub(super) fn received(&mut self, name: &str, committed: Ticket) -> Option<&mut Vec<u8>> {
        let connection = self.by_name.get_mut(name)?;
        let mut outbox = connection.client.session.outbox.lock();
        loop {
            let ready = outbox.ready(committed).to_vec();
            if ready.is_empty() {
                break;
            }
            outbox.advance(ready.len());
            connection.bytes.extend_from_slice(&ready);
        }
        Some(&mut connection.bytes)
    }

    /// The next reply or message on a connection, as text.
    pub(super) fn next_reply(&mut self, name: &str, committed: Ticket) -> Option<String> {
        let bytes = self.received(name, committed).filter(|bytes| !bytes.is_empty())?;
        let (text, used) = text::read(bytes).expect("whole replies");
        bytes.drain(..used);
        Some(text)
    }

    /// Checks one line with an expected reply (`A= ..`, `A~ ..` or `A! ..`).
    pub(super) fn check(&mut self, number: usize, line: &str, committed: Ticket) {
        let at = line.find(['=', '~', '!']).unwrap_or_else(|| panic!("line {number} is not understood: {line}"));
        let (name, expected) = (&line[..at], line[at + 1..].trim());
        let got = self.next_reply(name, committed);
        if &line[at..=at] == "!" {
            return assert!(got.is_none(), "line {number}: a reply waits on {name}: {got:?}");
        }
        let got = got.unwrap_or_else(|| panic!("line {number}: no reply waits on {name}: {line}"));
        let fits = if &line[at..=at] == "=" { got == expected } else { matches_loosely(expected, &got) };
        assert!(fits, "line {number}: {line}\n  expected {expected}\n  got      {got}");
    }
}

/// The connection and the request of a line that sends a request (`A: ..`).
pub(super) fn request_of(line: &str) -> Option<(&str, &str)> {
    line.split_once(':').filter(|(name, _)| !name.contains(['=', '~', '!']))
}

/// Whether `got` starts with `pattern`, in which `.*` matches anything.
fn matches_loosely(pattern: &str, got: &str) -> bool {
    let mut rest = got;
    pattern.split(".*").enumerate().all(|(n, part)| match rest.find(part) {
        Some(at) if n > 0 || at == 0 => {
            rest = &rest[at + part.len()..];
            true
        }
        _ => false,
    })
}
