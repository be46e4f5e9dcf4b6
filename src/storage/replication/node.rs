//! A Raft node as all threads see it. The engine reaches it through the log, as [`Consensus`].

use super::arrivals::Arrivals;
use super::driver::Driver;
use super::inbox::Inbox;
use super::majority::MajoritySpace;
use super::read_requests::ReadRequests;
use super::state::NodeState;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::{Clock, Millis};
use crate::storage::journal::{Consensus, Entry, Full, LogHandle, NodeId, PeerStatus, Position, Ticket};
use bytes::Bytes;
use parking_lot::Mutex;
use std::io;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock, Weak};

/// See [`NodeHandle::send_long_entries_with`](super::NodeHandle::send_long_entries_with).
pub(super) type SendParts = Box<dyn Fn(NodeId, Vec<Bytes>) + Send + Sync>;

/// What all threads share of a node.
pub(super) struct Node {
    pub(super) log: LogHandle,
    pub(super) state: NodeState,
    pub(super) majority: MajoritySpace,
    pub(super) clock: Arc<Clock>,
    pub(super) arrivals: Mutex<Arrivals>,
    pub(super) send_parts: OnceLock<SendParts>,
    inbox: Mutex<Inbox>,
    /// Locked before `inbox`, so that a request is always in one of the two when [`Node::restart`] discards it.
    read_requests: Mutex<ReadRequests>,
    /// It ends with the log.
    driver: Weak<Mutex<Driver>>,
}

impl Node {
    pub(super) fn new(log: LogHandle, state: NodeState, clock: Arc<Clock>, driver: Weak<Mutex<Driver>>) -> Self {
        Self {
            majority: MajoritySpace::new(log.segment_bytes()),
            log,
            state,
            clock,
            arrivals: Mutex::default(),
            send_parts: OnceLock::new(),
            inbox: Mutex::default(),
            read_requests: Mutex::default(),
            driver,
        }
    }

    /// Adds input for the next step, and wakes the node's thread.
    pub(super) fn submit(&self, add: impl FnOnce(&mut Inbox)) {
        add(&mut self.inbox.lock());
        self.log.wake_batcher();
    }

    /// Like [`Node::submit`], but the caller takes the step itself, unless another thread is taking one.
    pub(super) fn submit_and_step(&self, add: impl FnOnce(&mut Inbox)) {
        let Some(driver) = self.driver.upgrade() else { return };
        add(&mut self.inbox.lock());
        match driver.try_lock() {
            Some(mut driver) => driver.step(None),
            None => self.log.wake_batcher(),
        }
    }

    /// Moves the ReadIndex request that `take` returns into the inbox. Returns false if there is none.
    pub(super) fn start_read_request(&self, take: impl FnOnce(&mut ReadRequests) -> Option<u64>) -> bool {
        let mut requests = self.read_requests.lock();
        take(&mut requests).inspect(|id| self.inbox.lock().read_index_id = Some(*id)).is_some()
    }

    pub(super) fn has_input(&self) -> bool {
        !self.inbox.lock().is_empty()
    }

    pub(super) fn take_inbox(&self) -> Inbox {
        std::mem::take(&mut self.inbox.lock())
    }

    /// Continues after `last`: the engine has discarded what it executed, or begins to lead.
    fn restart(&self, last: Position) {
        // What was read before must not be confirmed by a later leadership.
        *self.read_requests.lock() = ReadRequests::default();
        self.inbox.lock().read_index_id = None;
        self.log.restart(last);
    }
}

impl Consensus for Node {
    fn check_leadership(&self) -> Result<(), Full> {
        if is_made(Mistake::ExecuteUnasked) {
            return Ok(());
        }
        if self.state.leads_in().is_none() {
            return Err(Full("this node does not lead its cluster".to_owned()));
        }
        Ok(())
    }

    fn check_space(&self, needed_bytes: u64, queued_bytes: u64) -> Result<(), Full> {
        self.majority.check(needed_bytes, queued_bytes)
    }

    fn leads_in(&self) -> Option<u64> {
        self.state.leads_in()
    }

    fn try_lead(&self) -> Option<Position> {
        self.state.try_lead().inspect(|last| self.restart(*last))
    }

    fn transfer_leadership(&self, last: Position, to: NodeId) -> bool {
        let is_started = self.state.resign(last);
        if is_started {
            self.submit(|inbox| inbox.successor = Some(to));
        }
        is_started
    }

    fn current_entries(&self) -> RangeInclusive<u64> {
        self.state.current_entries()
    }

    fn confirm_leadership(&self) -> u64 {
        let read_index_id = self.state.next_read_index_id();
        self.read_requests.lock().add(read_index_id);
        read_index_id
    }

    fn flush_reads(&self) {
        let confirmed = self.state.ticket().read_index_id;
        if self.start_read_request(|requests| requests.take_due(confirmed, self.log.is_distant())) {
            self.submit_and_step(|_| ());
        }
    }

    fn committed(&self) -> Ticket {
        self.state.ticket()
    }

    fn is_lost(&self) -> bool {
        self.state.is_lost()
    }

    fn recover(&self, last: Position) -> io::Result<(u64, Position)> {
        let state = &self.state;
        self.log.wait_until(|| state.is_lost() || state.leads_in().is_none() || state.last_stored() >= last)?;
        let (index, last) = state.recover();
        self.restart(last);
        Ok((index, last))
    }

    fn set_reading(&self, is_reading: bool) {
        self.state.set_reading(is_reading);
    }

    fn take_committed(&self, take: &mut dyn FnMut(Position, Entry) -> Result<(), String>) -> Result<(), String> {
        self.state.take_committed(take)
    }

    fn begin_snapshot(&self, last: u64) -> Option<u64> {
        self.state.begin_snapshot(last)
    }

    fn newest_arrival(&self) -> Option<(Millis, i64)> {
        self.arrivals.lock().newest(&self.clock)
    }

    fn followers_with(&self, index: u64) -> usize {
        self.state.followers_with(index)
    }

    fn peers(&self) -> Vec<PeerStatus> {
        self.state.peers()
    }

    fn memory_bytes(&self) -> u64 {
        self.state.status().memory_bytes
    }
}
