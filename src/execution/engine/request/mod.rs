//! The way of a request through the engine.
//!
//! 1. `batch.rs` groups the requests of one connection that run while the engine is locked once.
//! 2. `admission.rs` checks whether the request may run, with `pause.rs`, `permissions.rs` and `slots.rs`.
//! 3. `call.rs` runs the command, and each command of a script or transaction.
//! 4. `change.rs` tells the other parts of the engine about the changes of each of these commands.
//! 5. `finish.rs` appends one entry to the journal, puts messages into outboxes, and serves the waiting clients.

pub(super) mod admission;
pub(super) mod batch;
pub(super) mod call;
mod change;
pub(super) mod finish;
pub(super) mod pause;
pub(super) mod permissions;
pub(super) mod slots;

use super::{Engine, Flow, RegisteredCommand, agent};
use crate::execution::session::Client;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::{Encoder, ProtocolError};

impl Engine {
    /// Executes one request, and appends its reply to `client.reply`. The caller must call [`Engine::finish_batch`]
    /// after the last request of the batch.
    pub(crate) fn execute(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        if self.local.pause.delay_if_transferring(client) {
            return Flow::Paused;
        }
        if agent::concerns_agent(client, argv) {
            return self.execute_for_agent(client, argv);
        }
        let reply_bytes_max = self.begin_request(client, argv);
        let mut reply = std::mem::take(&mut client.reply);
        let start = reply.len();
        let (flow, called) = self.run_request(client, argv, &mut reply, reply_bytes_max);
        self.finish_request(client, called.is_some(), reply, start);
        flow
    }

    /// Prepares the engine for a request. Returns the maximum length of its reply.
    #[inline(always)]
    pub(super) fn begin_request(&mut self, client: &Client, argv: Argv<'_>) -> usize {
        let begins_batch = !self.batch.is_running();
        self.set_request_time();
        self.catch_up(argv, begins_batch);

        // The watchdog must know the connection before it takes a lock.
        self.identify_holder(&client.session);

        // All changes so far belong to timers or to earlier requests. The reply does not wait for their entries, and
        // these entries cannot confirm that this server still leads when the command runs.
        self.dataset.recorder.take_ticket();
        self.has_just_appended = false;
        self.dirty_before_request = self.dataset.recorder.dirty;
        debug_assert!(self.dataset.recorder.output.changes.is_empty(), "keys change only in `change_data`");

        self.local.clients.begin_request(client)
    }

    /// Does the work of the timers that a request must not overtake, because the timers may be late.
    #[inline(always)]
    fn catch_up(&mut self, argv: Argv<'_>, begins_batch: bool) {
        // A lock that has expired belongs to its oldest waiter.
        if self.local.waiters.locks().has_calls() && self.leads() {
            self.serve_expired_locks();
        }

        // Writers pay for eviction, so that they cannot add data faster than it frees memory.
        if self.local.quota.eviction.due_batches > 0 {
            self.evict_before_request(argv);
        }

        // The request may contain a Unix time. Reading the wall clock once in each batch is enough.
        if begins_batch && self.dataset.measure_wall_step(self.batch.now_us()).is_some() && self.leads() {
            self.apply_wall_clock_step();
        }
    }

    /// Runs, queues or refuses a request, and appends its reply. Also returns the command, if it has run.
    #[inline(always)]
    pub(super) fn run_request(
        &mut self,
        client: &mut Client,
        argv: Argv<'_>,
        reply: &mut Vec<u8>,
        reply_bytes_max: usize,
    ) -> (Flow, Option<&'static RegisteredCommand>) {
        let len_max = reply.len().saturating_add(reply_bytes_max);
        let mut out = Encoder::new(reply, client.resp3).up_to(len_max);
        let (flow, called) = self.admit(client, argv, &mut out);
        self.end_request_quota();
        if client.is_muted() {
            out.drop_unkept();
        }
        if out.has_overflown() {
            self.local.clients.close_for_output(&client.session);
        }
        if flow != Flow::Paused {
            client.end_request();
        }
        if !self.local.clients.tracking().is_empty() {
            self.local.clients.end_caching(client, self.local.commands);
        }
        (flow, called)
    }

    /// Appends the entry of a request, sends its messages, and gives `reply` back to the client. The output of this
    /// request begins at `start`.
    #[inline(always)]
    pub(super) fn finish_request(&mut self, client: &mut Client, has_run: bool, mut reply: Vec<u8>, start: usize) {
        if has_run {
            self.finish_command();
        }
        self.local.clients.end_request(&mut reply, start);
        client.reply = reply;
        client.ticket = client.ticket.max(self.dataset.recorder.take_ticket());
    }

    #[inline]
    pub(super) fn must_log_in(&self, client: &Client) -> bool {
        !client.authenticated && self.local.permissions.users.asks_for_password()
    }

    /// Writes the error for a request that cannot be parsed. Returns [`Flow::Close`], or like
    /// [`Engine::execute`] [`Flow::Paused`] during a transfer of the leadership.
    pub(crate) fn protocol_error(&mut self, client: &mut Client, error: &ProtocolError) -> Flow {
        if self.local.pause.delay_if_transferring(client) {
            return Flow::Paused;
        }
        self.local.stats.error(b"ERR");
        agent::write_protocol_error(&client.session, error, client.is_muted(), &mut client.reply);
        Flow::Close
    }
}
