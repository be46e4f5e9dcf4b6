//! Puts each reply of a link into a frame, and adds a receipt to the entry of each write.
//!
//! The receipt must be in the entry of its request. So each path calls this file after the command has written its
//! reply, and before `request/finish.rs` appends the entry.

use super::close;
use crate::agent_protocol::control::{NAME, write_request};
use crate::agent_protocol::frame::{self, CloseReason, HEADER_BYTES, Kind, OUTPUT_BYTES_MAX, ReplyFlags};
use crate::base::limits::{AGENT_STATE_BYTES_MAX, RECEIPT_BYTES_MAX, RECEIPT_REDUCED_BYTES_MAX};
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Millis;
use crate::database::command::{Flags, Group};
use crate::database::effect::Effect;
use crate::execution::engine::commands::transaction::queued_requests;
use crate::execution::engine::commands::{Commands, RegisteredCommand};
use crate::execution::engine::{Engine, Flow};
use crate::execution::session::{AgentLink, Client, RestoreRequests, Session, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::{Encoder, ProtocolError};
use crate::storage::journal::WriteClass;

impl Engine {
    /// [`Engine::execute`] for a request of a link, and for `AGENT ..`.
    #[inline(never)]
    pub(in crate::execution::engine) fn execute_for_agent(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        if argv[0] == NAME {
            return self.run_control(client, argv);
        }
        if is_unrepeatable(self.local.commands, client, argv) {
            return close(&mut client.reply, CloseReason::Unrepeatable);
        }
        let reply_bytes_max = self.begin_request(client, argv).min(OUTPUT_BYTES_MAX);
        let mut reply = std::mem::take(&mut client.reply);
        let start = frame::begin(&mut reply);
        let (mut flow, called) = self.run_request(client, argv, &mut reply, reply_bytes_max);
        let mut link = client.session.link();
        if flow == Flow::Paused {
            reply.truncate(start);
            drop(link);
        } else if link.phase.is_restoring() {
            drop(link);
            flow = super::state::end_restoring_request(client, flow, &mut reply, start);
        } else {
            let mut events = note_request(client, &mut link, called, self.must_log_in(client));
            if flow == Flow::Blocked {
                self.write_blocked(&client.session, &link, argv, &mut reply, start);
            } else {
                let may_change_state = called.is_some_and(changes_connection);
                events.set(ReplyFlags::NEW_STATE, self.update_state(&client.session, &mut link, may_change_state));
                finish_reply(&client.session, &mut link, events, &mut reply, start);
                if called.is_some_and(|row| self.has_effects(row)) {
                    self.log_receipt(&client.session, &mut link);
                } else if is_made(Mistake::OmitReads) {
                    link.unlogged.clear();
                }
            }
            link.waited_ms = 0;
            self.write_new_members(&client.session, &mut link, &mut reply);
            drop(link);
            if flow == Flow::Close {
                close_on_request(&client.session, &mut reply);
            }
        }
        self.finish_request(client, called.is_some(), reply, start);
        flow
    }

    /// The output for the reply that ends a wait: a frame on a link. `is_served` says that the effects in the recorder
    /// are those of this request. The caller must send the result with `Outbox::push_raw`.
    #[inline]
    pub(in crate::execution::engine) fn late_reply(
        &mut self,
        session: &Session,
        reply: Vec<u8>,
        is_served: bool,
    ) -> Vec<u8> {
        if !session.is_link() {
            return reply;
        }
        let (mut link, mut out) = (session.link(), Vec::with_capacity(HEADER_BYTES + reply.len()));
        let start = frame::begin(&mut out);
        out.extend_from_slice(&reply);
        // Only the ticket of a served request covers a change of the state.
        let is_new = is_served && self.update_state(session, &mut link, false);
        let events = if is_new { ReplyFlags::NEW_STATE } else { ReplyFlags::empty() };
        finish_reply(session, &mut link, events, &mut out, start);
        if is_made(Mistake::ServeWithoutReceipt) {
            return out;
        }
        if is_served {
            self.log_receipt(session, &mut link);
        }
        out
    }

    /// Whether the command that has just run must not run again.
    #[inline]
    fn has_effects(&self, row: &RegisteredCommand) -> bool {
        let recorder = &self.dataset.recorder;
        let mut publishing = Flags::MAY_REPLICATE | Flags::RUNS_QUEUE;
        Mistake::PublishAsRead.replace(&mut publishing, Flags::empty());
        recorder.entry.effects.len() > recorder.entry.expiries
            || !recorder.is_recording() && recorder.dirty != self.dirty_before_request
            || self.local.clients.has_messages() && row.is(publishing)
    }

    /// Adds the unlogged replies to the entry that is appended next.
    #[inline]
    fn log_receipt(&mut self, session: &Session, link: &mut AgentLink) {
        if self.dataset.recorder.entry.effects.is_empty() && !self.can_log(WriteClass::Expiry) {
            // A message must not take the disk space of releases. Without a receipt, no link may follow this one.
            return session.set_flags(SessionFlags::DISMISSED);
        }
        if link.unlogged.frames().len() > RECEIPT_REDUCED_BYTES_MAX && !self.can_log(WriteClass::Growth) {
            link.unlogged.limit(RECEIPT_REDUCED_BYTES_MAX);
        }
        if is_made(Mistake::ReceiptInLaterEntry) {
            self.finish_changes();
        }
        let dataset = &mut self.dataset;
        let log = |effect: &Effect<'_>| dataset.recorder.add_effect(0, effect);
        dataset.state.receipts.add(link.id, link.confirmed, link.unlogged.borrowed(), log);
        link.unlogged.clear();
        self.limit_receipts();
    }

    /// Finishes the frame of a request that waits, and shortens its wait by the time on earlier links.
    #[cold]
    fn write_blocked(&mut self, session: &Session, link: &AgentLink, argv: Argv<'_>, out: &mut Vec<u8>, start: usize) {
        let mut request = Vec::new();
        if let Some(blocked) = self.local.waiters.get(session.id) {
            if *blocked.request.argv() != *argv {
                write_request(&mut request, &blocked.request.argv());
            }
            if let Some(deadline) = blocked.deadline.filter(|_| link.waited_ms > 0) {
                let deadline = Millis(deadline.0 - i64::from(link.waited_ms)).max(self.dataset.now);
                self.local.waiters.set_deadline(session.id, deadline);
                self.local.timer.request(deadline);
            }
        }
        match request.len() {
            ..=AGENT_STATE_BYTES_MAX => frame::finish(out, start, Kind::Blocked, ReplyFlags::empty(), &request),
            _ => frame::finish(out, start, Kind::Blocked, ReplyFlags::FIXED, &[]),
        }
    }
}

/// Whether the request may have reached a server before, and may have done there what no receipt records. For example,
/// SHUTDOWN must not reach two leaders.
#[inline]
pub(super) fn is_unrepeatable(commands: &'static Commands, client: &Client, argv: Argv<'_>) -> bool {
    let link = client.session.link();
    if link.unlogged.last() >= link.last_repeated || link.phase.is_restoring() {
        return false;
    }
    let has_unlogged_effects = |row: &RegisteredCommand| match row.full_name {
        "migrate" | "script|kill" | "function|kill" => true,
        // Client libraries send these by themselves.
        "config|get" | "client|list" | "client|no-evict" | "role" => false,
        _ => row.is(Flags::ADMIN),
    };
    commands.resolve(argv).is_some_and(|row| {
        let queued = queued_requests(client, row).filter_map(|request| commands.resolve(&request.argv()));
        queued.chain([row]).any(has_unlogged_effects)
    })
}

fn changes_connection(row: &RegisteredCommand) -> bool {
    matches!(row.spec.group, Group::Connection | Group::PubSub | Group::Transactions | Group::Server)
}

/// Notes the state of the client after a request. Returns what that request has done.
#[inline]
pub(super) fn note_request(
    client: &Client,
    link: &mut AgentLink,
    row: Option<&RegisteredCommand>,
    must_log_in: bool,
) -> ReplyFlags {
    (link.flags, link.db) = (client.reply_flags(), client.db);
    link.flags.set(ReplyFlags::MUST_LOG_IN, must_log_in);
    let mut events = ReplyFlags::empty();
    let queued = client.transaction.as_ref().map_or(0, |transaction| 1 + transaction.queue.len());
    events.set(ReplyFlags::QUEUED, queued > std::mem::replace(&mut link.queued, queued));
    if client.session.has(SessionFlags::USER_CHOSEN) {
        client.session.clear_flags(SessionFlags::USER_CHOSEN);
        link.has_hidden_login = row.is_some_and(|row| row.is(Flags::RUNS_QUEUE));
        events.set(ReplyFlags::LOGIN, !link.has_hidden_login);
    }
    events
}

/// Finishes the frame that begins at `start`, and keeps a copy for the next receipt.
#[inline]
pub(super) fn finish_reply(
    session: &Session,
    link: &mut AgentLink,
    events: ReplyFlags,
    out: &mut Vec<u8>,
    start: usize,
) {
    if out.len() - start > u32::MAX as usize {
        out.truncate(start + HEADER_BYTES);
        session.interrupt();
    }
    let mut flags = link.flags | events;
    flags.set(ReplyFlags::FIXED, link.has_hidden_login || !matches!(link.state, RestoreRequests::Requests { .. }));
    let drain = session.flags() & (SessionFlags::DRAINING | SessionFlags::REFUSED);
    flags.set(ReplyFlags::CLOSES_AT_REST, drain == SessionFlags::DRAINING);
    let bytes_max = match session.has(SessionFlags::KILLED) {
        // The reply may have exceeded a limit, and be incomplete.
        true => 0,
        false if flags.contains(ReplyFlags::MUST_LOG_IN) => RECEIPT_REDUCED_BYTES_MAX,
        false => RECEIPT_BYTES_MAX,
    };
    if is_made(Mistake::OmitState) {
        frame::finish(out, start, Kind::Reply, flags - ReplyFlags::NEW_STATE, &[]);
        link.unlogged.push(&out[start..], bytes_max);
    }
    let note: &[u8] = match &link.state {
        RestoreRequests::Requests { bytes, .. } if events.contains(ReplyFlags::NEW_STATE) => bytes,
        _ => &[],
    };
    frame::finish(out, start, Kind::Reply, flags, note);
    if !is_made(Mistake::OmitState) {
        link.unlogged.push(&out[start..], bytes_max);
    }
}

/// A command such as QUIT has ended the connection.
pub(super) fn close_on_request(session: &Session, out: &mut Vec<u8>) {
    session.set_flags(SessionFlags::CLIENT_LEFT);
    close(out, CloseReason::Client);
}

/// Writes the last output of a connection, link or not, whose request cannot be parsed.
pub(crate) fn write_protocol_error(session: &Session, error: &ProtocolError, is_muted: bool, out: &mut Vec<u8>) {
    let mut text = Vec::new();
    if !is_muted {
        Encoder::new(&mut text, false).error(&error.wire_text());
    }
    if session.is_link() {
        session.set_flags(SessionFlags::DISMISSED);
        frame::write_message(&text, |bytes| out.extend_from_slice(bytes));
        close(out, CloseReason::Protocol);
    } else {
        out.extend(text);
    }
}
