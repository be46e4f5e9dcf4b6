//! [`Batch`]: the requests of one connection that run while the engine is locked once.

use crate::base::time::Clock;
use crate::execution::engine::quota::LARGE_BYTES;
use crate::execution::engine::{Engine, Flow};
use crate::execution::session::{Client, SessionFlags};
use crate::protocol::request::Argv;
use crate::protocol::resp::ProtocolError;

/// Borrows the engine until [`Batch::finish`] has moved the replies into the outbox. So the engine cannot be unlocked
/// before, and no message of a later batch precedes them.
#[must_use = "the replies reach the outbox in `finish`"]
pub(crate) struct Batch<'a>(&'a mut Engine);

impl<'a> Batch<'a> {
    pub(crate) fn begin(engine: &'a mut Engine) -> Self {
        Self(engine)
    }

    /// Whether a request of `bytes` may run in this batch. See [`Engine::evict_before_large_request`].
    #[inline]
    pub(crate) fn make_room(&mut self, bytes: usize, budget_us: i64) -> bool {
        bytes <= LARGE_BYTES || self.0.evict_before_large_request(budget_us)
    }

    /// See [`Engine::execute`].
    #[inline]
    pub(crate) fn execute(&mut self, client: &mut Client, argv: Argv<'_>) -> Flow {
        self.0.execute(client, argv)
    }

    /// See [`Engine::protocol_error`].
    pub(crate) fn protocol_error(&mut self, client: &mut Client, error: &ProtocolError) -> Flow {
        self.0.protocol_error(client, error)
    }

    /// The duration of the batch up to the end of its last command.
    #[inline]
    pub(crate) fn elapsed_us(&self) -> i64 {
        self.0.batch.start_us.map_or(0, |start_us| self.0.batch.read_us - start_us)
    }

    /// See [`Engine::finish_batch`].
    #[inline]
    pub(crate) fn finish(self, client: &mut Client) -> usize {
        self.0.finish_batch(client)
    }
}

/// With a destructor, the borrow lasts until the batch is finished, and not only until its last use.
impl Drop for Batch<'_> {
    fn drop(&mut self) {
        debug_assert!(!self.0.batch.is_running() || std::thread::panicking(), "a batch ends with `finish`");
    }
}

/// The server time during a batch. One reading of the clock ends a command and begins the next one, which saves a
/// system call for each request of a pipeline.
#[derive(Default)]
pub(in crate::execution::engine) struct BatchClock {
    /// When the running batch began; `None` between two batches.
    start_us: Option<i64>,
    /// The last reading.
    read_us: i64,
    /// Whether that reading has ended a command of this batch, and no request has begun since then.
    is_fresh: bool,
}

impl BatchClock {
    #[inline]
    pub(super) fn is_running(&self) -> bool {
        self.start_us.is_some()
    }

    /// When the running command began.
    #[inline]
    pub(in crate::execution::engine) fn now_us(&self) -> i64 {
        self.read_us
    }

    /// The time since the last reading belongs to no command.
    pub(in crate::execution::engine) fn skip_to(&mut self, clock: &Clock) {
        self.read_us = clock.now_us();
    }

    /// Reads the clock for the next command.
    #[inline]
    pub(in crate::execution::engine) fn read_clock(&mut self, clock: &Clock) -> i64 {
        (self.read_us, self.is_fresh) = (clock.now_us(), true);
        self.read_us
    }
}

impl Engine {
    /// Sets the time at which the next request runs. The first request begins a batch.
    #[inline(always)]
    pub(in crate::execution::engine) fn set_request_time(&mut self) {
        let is_fresh = std::mem::take(&mut self.batch.is_fresh);
        let now_us = if is_fresh { self.batch.read_us } else { self.dataset.clock.now_us() };
        if self.dataset.advance_to(now_us) {
            self.batch.read_us = now_us;
        } else {
            // This needs the earlier reading, which says whether a command has caused the stall.
            self.end_stall();
            self.batch.skip_to(&self.dataset.clock);
        }
        self.batch.start_us.get_or_insert(self.batch.read_us);
    }

    /// Moves the replies of a batch into the outbox of the client. The engine must have stayed locked since the first
    /// request, so that no message of a later batch precedes them. Returns the length of the outbox, which the caller
    /// must flush.
    pub(crate) fn finish_batch(&mut self, client: &mut Client) -> usize {
        (self.batch.start_us, self.batch.is_fresh) = (None, false);
        if self.local.pause.is_transferring() && !self.journal.is_lost() {
            // No request has run.
            debug_assert!(client.reply.is_empty(), "the engine was locked between the batches");
            return client.session.outbox.lock().len();
        }
        let now = self.running_time();
        if self.recover_if_lost() {
            client.reply.clear();
            client.session.set_flags(SessionFlags::KILLED);
            return self.local.clients.end_batch(client, None, false, now);
        }
        if self.local.clients.tracking().has_broadcasts() {
            client.ticket = client.ticket.max(self.broadcast());
            let end = client.reply.len();
            self.local.clients.end_request(&mut client.reply, end);
        }
        // The batch may have changed the name, and may be the last one.
        self.identify_holder(&client.session);
        client.session.activity.set(client.activity(now));
        self.storage().throttle_client(client);
        let ticket =
            if client.reply.is_empty() { None } else { self.pending_ticket(std::mem::take(&mut client.ticket)) };
        let must_log_in = self.must_log_in(client);
        let outbox_bytes = self.local.clients.end_batch(client, ticket, must_log_in, now);
        if self.local.atomics.limits_clients() {
            client.session.account(&self.local.atomics.client_bytes);
            self.evict_clients(Some(client.session.id));
        }
        outbox_bytes
    }
}
