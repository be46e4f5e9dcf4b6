//! Answers the requests `AGENT ..`.
//!
//! `AGENT LINK` has the id of a connection, the numbers of its answered and its sent requests, and the newest stamp
//! that the agent has seen. The leader first closes any earlier link with that id, because requests may still be on
//! their way there. The first case that applies then decides:
//!
//! | case | answer |
//! |---|---|
//! | The leader has closed the connection on purpose. | a refusal |
//! | The *history* in the stamp differs. | a refusal |
//! | The row of receipts has all frames that the agent lacks. | these frames, then the stamp |
//! | There is no row, and no request is open or the stamp is not before the horizon. | the stamp |
//! | otherwise | a refusal |
//!
//! The history changes whenever acknowledged entries may be lost: with a restore, with CLUSTER RESET, and with the
//! start of a single server that does not fsync each write or was repaired.
//!
//! The answer waits for the newest entry, and for the confirmation of the leadership. Only then does the agent restore
//! the connection, and send the remaining requests.

use super::close;
use crate::agent_protocol::control::{Attach, Control, IdHash, LinkOptions};
use crate::agent_protocol::frame::{CloseReason, Kind, LeaderInfo, Refusal, ReplyFlags, Stamp, write_note};
use crate::base::mistake::{Mistake, is_made};
use crate::config::Fsync;
use crate::execution::engine::{Engine, Flow};
use crate::execution::session::{Client, Session, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::Encoder;
use crate::storage::journal::WriteClass;
use rand::RngExt;
use std::sync::Arc;

/// Runs a request of a link that needs no engine. Returns false for any other one.
#[inline]
pub(super) fn run_on_link(session: &Session, control: &Control<'_>) -> bool {
    match control {
        Control::Ack(answered) if session.is_link() => {
            let mut link = session.link();
            link.confirmed = *answered;
            link.unlogged.drop_through(*answered);
        }
        Control::Bye if session.is_link() => session.set_flags(SessionFlags::CLIENT_LEFT),
        Control::Quiet if session.is_link() => session.set_flags(SessionFlags::QUIET),
        _ => return false,
    }
    true
}

/// Whether all output of the connection can have frames from now on.
pub(super) fn can_become_link(client: &Client) -> bool {
    let listens = SessionFlags::SUBSCRIBED | SessionFlags::MONITOR | SessionFlags::SYNC_STREAM;
    client.reply.is_empty() && !client.session.is_link() && !client.session.has(listens)
}

impl Engine {
    #[inline]
    pub(super) fn run_control(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        match Control::parse(argv) {
            Some(control) if run_on_link(&client.session, &control) => Flow::Next,
            control => self.run_rare_control(client, control),
        }
    }

    #[cold]
    fn run_rare_control(&mut self, client: &mut Client, control: Option<Control<'_>>) -> Flow {
        if self.is_stale() {
            return Flow::Close;
        }
        self.set_request_time();
        // The answer must wait until the other nodes have confirmed that this one still leads.
        self.has_just_appended = false;
        let is_link = client.session.is_link();
        if !is_link {
            self.ignore_probe(&client.session);
        }
        let is_restoring = is_link && client.session.link().phase.is_restoring();
        let error = match control {
            Some(Control::Hold(hold)) if is_restoring => return self.restore_hold(client, hold),
            Some(Control::Resume(resume)) if is_restoring => return self.resume_link(client, resume),
            Some(Control::Move) if is_link => {
                self.move_link(&client.session);
                return Flow::Next;
            }
            _ if is_link => return close(&mut client.reply, CloseReason::Protocol),
            Some(Control::Drain(ms, ids)) => {
                self.drain_links(ms, ids);
                return Flow::Next;
            }
            Some(question @ (Control::Leader | Control::Stamp)) => {
                let answer = self.describe_leader(client, ReplyFlags::empty());
                if matches!(question, Control::Stamp)
                    && let Some(stamp) = self.shared_stamp()
                {
                    write_note(&mut client.reply, Kind::Stamp, &stamp);
                }
                client.reply.extend(answer);
                return Flow::Next;
            }
            Some(Control::Attach(attach, options)) if can_become_link(client) => match self.prepare_receipts() {
                Ok(()) => return self.attach(client, &attach, options),
                Err(error) => error,
            },
            _ => Refusal::UNKNOWN_REQUEST,
        };
        Encoder::new(&mut client.reply, client.resp3).error(error.as_bytes());
        Flow::Next
    }

    /// Logs the history when the first agent comes.
    pub(super) fn prepare_receipts(&mut self) -> Result<(), &'static str> {
        if self.dataset.state.receipts.history() == 0 {
            self.journal.check_space(WriteClass::Release).map_err(|_| "TRYAGAIN The disk is full")?;
            let (history, dataset) = (self.local.random.random_range(1..=u64::MAX), &mut self.dataset);
            dataset.state.receipts.begin_history(history, |effect| dataset.recorder.add_effect(0, effect));
            self.finish_command();
        }
        Ok(())
    }

    /// The present stamp. Its history also changes with a new cluster, and with each start of a single server that may
    /// have lost acknowledged entries.
    pub(super) fn stamp(&self) -> Stamp {
        let (config, links, receipts) = (&self.local.config, &self.local.links, &self.dataset.state.receipts);
        let is_durable = config.appendonly && config.appendfsync == Fsync::Always && !config.repair;
        let origin = if self.dataset.term() > 0 || is_durable { links.cluster } else { links.run };
        Stamp { history: receipts.history() ^ origin, count: receipts.count() }
    }

    /// The frames that end the answers to LEADER and LINK.
    pub(super) fn describe_leader(&mut self, client: &Client, flags: ReplyFlags) -> Vec<u8> {
        if self.local.links.members.is_empty() {
            self.update_members();
        }
        let leader = LeaderInfo {
            cluster: self.local.links.cluster,
            term: self.dataset.term(),
            run: self.local.links.run,
            is_forwarded: client.session.info.lock().forwarded_by.is_some(),
            reserved: true,
            must_log_in: self.must_log_in(client),
            awaits_links: self.local.clients.awaits_connections(),
        };
        let mut frames = Vec::new();
        if !leader.must_log_in {
            self.write_members(&client.session, &mut frames);
        }
        leader.write(flags | ReplyFlags::SHARES_STAMPS, &mut frames);
        frames
    }

    /// Sends the replies that the agent lacks, and makes the connection a link. The later requests of the client have
    /// not run, and no earlier link can run them any more.
    fn attach(&mut self, client: &mut Client, attach: &Attach, options: LinkOptions) -> Flow {
        let id = attach.id.hash();
        if options.handover.is_some_and(|handover| self.join_session(client, id, handover)) {
            return Flow::Next;
        }
        let leader = self.describe_leader(client, ReplyFlags::empty());
        self.close_earlier_link(id);
        let (stamp, mut answer) = (self.stamp(), Vec::new());
        let flow = match self.dataset.state.receipts.missing_replies(id, attach) {
            _ if self.local.links.dismissed.contains(&id) => close(&mut answer, CloseReason::Server),
            _ if attach.sent > 0 && attach.stamp.history != stamp.history => close(&mut answer, CloseReason::DataLoss),
            None => close(&mut answer, CloseReason::NoReceipt),
            Some((frames, last)) => {
                if is_made(Mistake::StampFirst) {
                    write_note(&mut answer, Kind::Stamp, &stamp);
                }
                answer.extend_from_slice(frames);
                write_note(&mut answer, Kind::Stamp, &stamp);
                answer.extend(leader);
                client.session.clear_flags(SessionFlags::IDENTIFIED);
                self.dataset.recorder.locks.lost_links_mut().restore(id);
                client.session.become_link(attach, options, last, stamp);
                let earlier = self.local.links.open.insert(id, Arc::clone(&client.session));
                if !is_made(Mistake::KeepEarlierLink) {
                    debug_assert!(earlier.is_none(), "the earlier link is closed");
                }
                Flow::Next
            }
        };
        self.dataset.recorder.touch_all();
        let newest = self.dataset.recorder.take_ticket();
        let position = if is_made(Mistake::SendUncommittedReceipts) { self.committed() } else { newest };
        let ticket = self.pending_ticket(position).filter(|_| !is_made(Mistake::AttachUnconfirmed));
        // Not as a reply, because receipts may exceed the limit for output before the login.
        client.session.outbox.lock().push_raw(&answer, ticket);
        self.wake(&client.session);
        flow
    }

    /// Makes sure that no link with this id runs a request that is still on its way.
    fn close_earlier_link(&mut self, id: IdHash) {
        let earlier = self.local.links.open.get(&id).cloned().filter(|_| !is_made(Mistake::KeepEarlierLink));
        let Some(earlier) = earlier else { return };
        let place = self.local.waiters.locks().order_of_call(earlier.id);
        self.local.links.remove(&earlier);
        self.kill(&earlier);
        self.local.clients.drop_if_detached(&earlier);

        // The client still waits for its lock, and its agent will repeat the request. No later owner may pass it.
        if let Some(order) = place {
            let kept_ms = self.local.config.lock_session_timeout_ms;
            self.local.waiters.locks_mut().await_owner(order, self.dataset.now, kept_ms);
        }
    }

    /// Registers a link that has begun during a slow script, or on the leader before.
    pub(in crate::execution::engine) fn add_link(&mut self, session: Arc<Session>) {
        let id = session.link().id;
        self.close_earlier_link(id);
        self.dataset.recorder.locks.lost_links_mut().restore(id);
        self.local.links.open.insert(id, session);
        self.local.links.is_stamp_due = true;
    }
}
