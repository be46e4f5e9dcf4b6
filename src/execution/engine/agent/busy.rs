//! Serves links while a slow script holds the engine. No request changes data then, so none needs a receipt.

use super::close;
use super::control::{can_become_link, run_on_link};
use super::replies::{close_on_request, finish_reply, is_unrepeatable, note_request};
use crate::agent_protocol::control::{Control, NAME};
use crate::agent_protocol::frame::{self, CloseReason, Kind, LeaderInfo, Stamp, write_note};
use crate::database::command::Group;
use crate::execution::engine::busy::deferred::Deferred;
use crate::execution::engine::busy::handler::RunningScript;
use crate::execution::engine::{BusyHandler, Flow};
use crate::execution::session::{Client, RestoreRequests};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::Encoder;
use std::sync::Arc;

impl BusyHandler {
    /// [`BusyHandler::execute`] for a request of a link, and for `AGENT ..`.
    pub(in crate::execution::engine) fn execute_for_agent(
        &self,
        running: &mut RunningScript,
        client: &mut Client,
        argv: Argv<'_>,
        reply: &mut Vec<u8>,
    ) -> Flow {
        if client.session.is_link() && client.session.link().phase.is_restoring() {
            // The agent tries again with another link.
            return Flow::Close;
        }
        if argv[0] == NAME {
            return self.run_control(running, client, argv, reply);
        }
        if is_unrepeatable(self.commands, client, argv) {
            return close(reply, CloseReason::Unrepeatable);
        }
        let start = frame::begin(reply);
        let (flow, called) = self.run_request(running, client, argv, reply);
        let mut link = client.session.link();
        if called.is_some_and(|row| row.spec.group == Group::Connection) {
            // Only the engine can describe the connection.
            link.state = RestoreRequests::Outdated;
        }
        let events = note_request(client, &mut link, called, self.must_log_in(client));
        finish_reply(&client.session, &mut link, events, reply, start);
        if flow == Flow::Close {
            close_on_request(&client.session, reply);
        }
        flow
    }

    fn run_control(&self, running: &mut RunningScript, client: &Client, argv: Argv<'_>, reply: &mut Vec<u8>) -> Flow {
        match Control::parse(argv) {
            Some(control) if run_on_link(&client.session, &control) => {}
            Some(Control::Move | Control::Drain(..)) => {}
            _ if client.session.is_link() => return close(reply, CloseReason::Protocol),
            // A new client needs no receipts, and may have come for SCRIPT KILL.
            Some(Control::Attach(attach, options)) if attach.sent == 0 && can_become_link(client) => {
                client.session.become_link(&attach, options, 0, Stamp::default());
                running.deferred.push(Deferred::Link(Arc::clone(&client.session)));
                write_note(
                    reply,
                    Kind::Leader,
                    &LeaderInfo { must_log_in: self.must_log_in(client), ..LeaderInfo::default() },
                );
            }
            _ => Encoder::new(reply, client.resp3).error(&running.busy().wire_text()),
        }
        Flow::Next
    }

    fn must_log_in(&self, client: &Client) -> bool {
        !client.authenticated && self.users.read().asks_for_password()
    }
}
