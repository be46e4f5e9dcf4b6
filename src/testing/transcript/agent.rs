//! A client behind an agent: the shipped [`ClientRelay`], and links whose bytes move only when the test says so.

use super::{Stage, split, text};
use crate::agent_protocol::control::{ConnectionId, Control, write_request};
use crate::agent_protocol::frame::{Kind, Received, Stamp};
use crate::agent_protocol::relay::{ClientRelay, Phase, Timeouts};
use crate::base::time::Millis;
use crate::execution::engine::Flow;
use crate::execution::server_commands::may_write;
use crate::execution::session::{Attachment, Client, Outbox, Registry, Resumption, SessionFlags};
use crate::protocol::resp::{Limits, Parsed, Parser};
use std::sync::Arc;

/// A connection to one process of a server.
pub(crate) struct AgentLink {
    /// The bytes that are on their way in each direction.
    pub(crate) to_server: Vec<u8>,
    pub(crate) to_agent: Vec<u8>,
    /// `None` once the server has closed it.
    client: Option<Client>,
    sessions: Arc<Registry>,
    /// See `Session::take_last_output`.
    last_output: Option<Outbox>,
}

impl AgentLink {
    pub(crate) fn open(stage: &mut Stage) -> Self {
        stage.open("link");
        let client = stage.connections.by_name.remove("link").expect("it was just opened").client;
        Self {
            to_server: Vec::new(),
            to_agent: Vec::new(),
            client: Some(client),
            sessions: stage.engine.sessions(),
            last_output: None,
        }
    }

    /// The agent's probe asks for a shared stamp. The answer arrives even if no other node confirms the leadership.
    pub(crate) fn ask_for_stamp(stage: &mut Stage) -> Option<Stamp> {
        let mut probe = Self::open(stage);
        Control::Stamp.write(&mut probe.to_server);
        probe.serve(stage);
        probe.to_agent.extend(probe.client.iter().flat_map(|client| client.session.outbox.lock().to_vec()));
        probe.close(stage);

        let Received::Frame(header, note) = Received::parse(&probe.to_agent) else { return None };
        (header.kind == Kind::Stamp).then(|| borsh::from_slice(note).expect("a stamp"))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_none()
    }

    /// The process of the server has ended.
    pub(crate) fn reset(&mut self) {
        self.client = None;
    }

    /// The server runs the requests that it can run, and sends the output that is safe.
    pub(crate) fn serve(&mut self, stage: &mut Stage) {
        self.client.take_if(|_| !Arc::ptr_eq(&self.sessions, &stage.engine.sessions()));
        let (Some(client), engine) = (&mut self.client, &mut stage.engine) else { return };
        let session = Arc::clone(&client.session);
        let waits = SessionFlags::BLOCKED | SessionFlags::PAUSED | SessionFlags::CLOSE_AFTER_REPLY;
        let (mut parser, mut has_batch) = (Parser::new(), false);
        while self.last_output.is_none()
            && !session.has(waits | SessionFlags::KILLED)
            && let Ok(Parsed::Request { consumed }) = parser.parse(&self.to_server, &Limits::default())
        {
            let argv: Vec<_> = parser.args().iter().map(|at| &parser.source(&self.to_server)[at.clone()]).collect();
            has_batch = true;
            match engine.execute(client, &argv) {
                Flow::Paused => {}
                Flow::Close => session.set_flags(SessionFlags::CLOSE_AFTER_REPLY),
                Flow::Next | Flow::Blocked => drop(self.to_server.drain(..consumed)),
            }
        }
        if has_batch {
            engine.finish_batch(client);
        }
        self.last_output = self.last_output.take().or_else(|| session.take_last_output());
        let ends = self.last_output.is_some() || session.has(SessionFlags::CLOSE_AFTER_REPLY);
        let mut own = session.outbox.lock();
        let outbox = self.last_output.as_mut().unwrap_or(&mut own);
        while !session.has(SessionFlags::KILLED)
            && let ready @ [_, ..] = outbox.ready(engine.committed_ticket())
        {
            self.to_agent.extend_from_slice(ready);
            let count = ready.len();
            outbox.advance(count);
        }
        let has_ended = session.has(SessionFlags::KILLED) || ends && outbox.is_empty();
        drop(own);
        if matches!(session.attachment(), Attachment::Joining(..)) {
            self.sessions.remove(&session.id);
            self.client = self.client.take().and_then(|own| Resumption::of(own, false)?.resume(&self.sessions).ok());
        } else if has_ended {
            self.close(stage);
        }
    }

    /// The server notices the end of the link.
    pub(crate) fn close(&mut self, stage: &mut Stage) {
        let has_session = |it: &Client| self.last_output.is_none() && it.session.take_last_output().is_none();
        if let Some(mut client) = self.client.take().filter(has_session) {
            client.session.set_flags(SessionFlags::KILLED);
            self.sessions.remove(&client.session.id);
            stage.engine.disconnect(&mut client);
        }
    }

    /// The next reply or message of a connection without an agent, as text.
    pub(crate) fn next_reply(&mut self) -> Option<String> {
        let (reply, used) = text::read(&self.to_agent)?;
        self.to_agent.drain(..used);
        Some(reply)
    }
}

/// The bytes of a request in the notation of transcripts.
pub(crate) fn request_bytes(request: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_request(&mut bytes, &split(request).iter().map(Vec::as_slice).collect::<Vec<_>>());
    bytes
}

/// One connection of a client to an agent.
pub(crate) struct AgentClient {
    pub(crate) relay: ClientRelay,
    pub(crate) link: Option<AgentLink>,
    /// The clock of the agent. Only the test moves it.
    pub(crate) now: Millis,
}

impl AgentClient {
    pub(crate) fn new(id: u128) -> Self {
        Self::with_request_timeout(id, 2500)
    }

    pub(crate) fn with_request_timeout(id: u128, request_ms: i64) -> Self {
        let (timeouts, now) = (Timeouts { request_ms, connection_ms: 10_000 }, Millis(0));
        Self { relay: ClientRelay::new(ConnectionId(id.to_le_bytes()), timeouts, may_write, now), link: None, now }
    }

    /// Sends requests that `; ` separates, in one write.
    pub(crate) fn send(&mut self, requests: &str) {
        self.relay.receive_from_client(&requests.split("; ").flat_map(request_bytes).collect::<Vec<_>>(), self.now);
    }

    /// The replies and messages since the last call.
    pub(crate) fn replies(&mut self) -> Vec<String> {
        let output = &mut self.relay.to_client;
        std::iter::from_fn(|| text::read(output).inspect(|(_, used)| output.advance(*used))).map(|it| it.0).collect()
    }

    fn write(&mut self) {
        if let Some(link) = &mut self.link {
            link.to_server.extend_from_slice(&std::mem::take(&mut self.relay.to_link));
        }
    }

    pub(crate) fn share_stamp(&mut self, stage: &mut Stage) {
        AgentLink::ask_for_stamp(stage).into_iter().for_each(|stamp| self.relay.share_stamp(stamp));
    }

    /// Opens a link if the relay needs one.
    pub(crate) fn connect(&mut self, stage: &mut Stage) {
        if self.relay.phase() == Phase::Detached {
            self.link = Some(AgentLink::open(stage));
            self.relay.link_opened();
        }
    }

    /// The server gets the requests, and answers. The agent reads nothing.
    pub(crate) fn deliver(&mut self, stage: &mut Stage) {
        self.connect(stage);
        self.write();
        self.link.iter_mut().for_each(|link| link.serve(stage));
    }

    /// The agent reads at most so many bytes, or the end of the link.
    pub(crate) fn read(&mut self, bytes_max: usize) {
        let Some(link) = &mut self.link else { return };
        self.relay.receive_from_link(link.to_agent.drain(..bytes_max.min(link.to_agent.len())).as_slice(), self.now);
        if link.is_closed() && link.to_agent.is_empty() || self.relay.phase() == Phase::Detached {
            self.cut();
        }
    }

    /// The agent gives up its link. The server has not noticed that, and can still read its requests.
    pub(crate) fn cut(&mut self) -> Option<AgentLink> {
        self.write();
        self.relay.link_lost(self.now);
        self.link.take()
    }

    /// Moves bytes for enough round trips to notice a closed link, attach another one and get replies.
    pub(crate) fn exchange(&mut self, stage: &mut Stage) {
        for _ in 0..4 {
            self.deliver(stage);
            self.read(usize::MAX);
        }
    }
}
