//! Runs the two threads of a Raft node in the hands of a simulator.

use super::handle::NodeHandle;
use super::members::{MemberChange, Members};
use super::proposer::Proposer;
use super::startup::{Membership, start_node};
use super::state::Ledger;
use super::work::Status;
use crate::base::time::Clock;
use crate::storage::journal::{Next, NodeId, Simulated, Task, Wal, WalError, WalOptions, Writer};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// The writer and the proposer of a node, and the way by which messages reach it.
pub(crate) struct Stepper {
    writer: Writer,
    /// `None` after its end.
    proposer: Option<Proposer>,
    handle: NodeHandle,
}

impl Stepper {
    /// Opens the log of a Raft node without a thread.
    pub(crate) fn open(
        disk: &Simulated,
        options: &WalOptions,
        clock: Clock,
        membership: Membership,
    ) -> Result<(Wal, Self), WalError> {
        let (wal, writer, proposer) = start_node(disk.log_of_node(options)?, clock, membership)?;
        let handle = wal.node().expect("it is a member");
        Ok((wal, Self { writer, proposer: Some(proposer), handle }))
    }

    /// See [`Proposer::step`].
    pub(crate) fn step(&mut self) -> Option<Duration> {
        let wait = self.proposer.as_mut()?.step();
        self.proposer.take_if(|_| wait.is_none());
        wait
    }

    /// What the writer does next.
    pub(crate) fn next(&mut self) -> Next {
        self.writer.next()
    }

    /// Does it. Returns false when the log has failed.
    pub(crate) fn perform(&mut self, task: Task) -> bool {
        self.writer.perform(task)
    }

    /// Takes a step, and then performs all tasks that are due. Returns false when the log has failed.
    pub(crate) fn run_until_idle(&mut self) -> bool {
        self.step();
        while let Next::Perform(task) = self.next() {
            if !self.perform(task) {
                return false;
            }
        }
        true
    }

    pub(crate) fn receive(&self, from: NodeId, message: Vec<u8>) {
        self.handle.receive(from, Bytes::from(message));
    }

    pub(crate) fn change_members(&self, change: MemberChange) {
        self.handle.change_members(change);
    }

    /// The members of the cluster, as far as this node knows.
    pub(crate) fn members(&self) -> Arc<Members> {
        self.handle.members()
    }

    pub(crate) fn handle(&self) -> &NodeHandle {
        &self.handle
    }

    pub(crate) fn status(&self) -> Status {
        self.handle.node.state.status()
    }

    /// The entries that were committed since the last call.
    pub(crate) fn take_ledger(&self) -> Vec<Ledger> {
        self.handle.node.state.take_ledger()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{LoggedTime, Machine, Millis};
    use crate::storage::journal::{Effects, Entry, Journal};
    use crate::storage::replication::RaftOptions;
    use parking_lot::Mutex;

    /// The engine opens files, too. If it hangs on the disk first, it appends no entry that the writer would hang on.
    #[test]
    fn a_leader_writes_to_its_disk_while_its_engine_is_silent() {
        let options = RaftOptions { is_first_leader: true, ..RaftOptions::new(7, Members::voting([7]), 1) };
        let (disk, machine) = (Simulated::default(), Machine::manual(Millis(0)));
        let clock = Clock::resume(machine.clone(), LoggedTime::default());
        let membership = Membership { options, send: Arc::new(|_, _| ()) };
        let (_wal, mut writer) = Stepper::open(&disk, &WalOptions::default(), clock, membership).expect("no log");
        let mut works_after = |us| {
            machine.advance_us(us);
            writer.run_until_idle()
        };
        assert!(works_after(100_000) && works_after(100_000));
        disk.fail_after(0);
        assert!(works_after(1_000_000) && !works_after(1_000_000));
    }

    /// A message and its receiver.
    type Sent = (NodeId, Vec<u8>);

    /// Two nodes, of which the first leads. Their messages wait in `sent`.
    struct Pair {
        machine: Machine,
        nodes: [(Wal, Stepper); 2],
        sent: Arc<Mutex<Vec<Sent>>>,
    }

    impl Pair {
        fn start() -> Self {
            let (machine, sent) = (Machine::manual(Millis(0)), Arc::<Mutex<Vec<_>>>::default());
            let nodes = [1, 2].map(|node| {
                let options =
                    RaftOptions { is_first_leader: node == 1, ..RaftOptions::new(node, Members::voting([1, 2]), 1) };
                let (sent, clock) = (Arc::clone(&sent), Clock::resume(machine.clone(), LoggedTime::default()));
                let membership = Membership { options, send: Arc::new(move |to, bytes| sent.lock().push((to, bytes))) };
                Stepper::open(&Simulated::default(), &WalOptions::default(), clock, membership).expect("no log")
            });
            let mut pair = Self { machine, nodes, sent };
            for _ in 0..100 {
                pair.machine.advance_us(10_000);
                pair.deliver();
            }
            let leader = &mut pair.nodes[0].0;
            leader.take_committed(&mut |_| Ok(())).expect("valid records");
            leader.try_lead().expect("the first leader is elected");
            pair
        }

        /// Returns the index of the leader's last batch.
        fn work(&mut self) -> u64 {
            for (_, writer) in &mut self.nodes {
                assert!(writer.run_until_idle());
            }
            self.nodes[0].1.status().last
        }

        fn deliver(&mut self) -> u64 {
            loop {
                let (last, sent) = (self.work(), std::mem::take(&mut *self.sent.lock()));
                if sent.is_empty() {
                    return last;
                }
                sent.into_iter().for_each(|(to, bytes)| self.nodes[to as usize - 1].1.receive(3 - to, bytes));
            }
        }

        fn append_and_flush(&mut self) -> u64 {
            let wal = &mut self.nodes[0].0;
            wal.append(&Entry { at: Millis(1), effects: Effects::default() });
            wal.flush().expect("a log")(None);
            self.work()
        }
    }

    #[test]
    fn records_share_a_batch_while_the_last_one_is_not_committed() {
        let mut pair = Pair::start();
        let first = pair.append_and_flush();
        assert_eq!([pair.append_and_flush(), pair.append_and_flush(), pair.deliver()], [first; 3]);
        assert_eq!(pair.append_and_flush(), first + 1, "after the commit, a flush has its effect");
        pair.deliver();
        assert_eq!(pair.nodes[0].0.progress().committed(), pair.nodes[0].0.last());
    }

    #[test]
    fn records_wait_only_briefly_for_a_slow_network_or_a_missing_flush() {
        for is_delivered in [false, true] {
            let mut pair = Pair::start();
            let first = pair.append_and_flush();
            assert_eq!(pair.append_and_flush(), first);
            if is_delivered {
                pair.deliver();
            }
            assert_eq!(pair.nodes[0].1.step(), Some(Duration::from_micros(100)));
            pair.machine.advance_us(100);
            assert_eq!(pair.work(), first + 1);
        }
    }

    /// On a slow disk, new messages arrive during each sync.
    #[test]
    fn a_node_closes_its_log_although_messages_wait() {
        let options_of_node = RaftOptions::new(7, Members::voting([7, 8, 9]), 1);
        let membership = Membership { options: options_of_node, send: Arc::new(|_, _| ()) };
        let clock = Clock::manual(Millis(0));
        let (mut wal, mut writer) =
            Stepper::open(&Simulated::default(), &WalOptions::default(), clock, membership).expect("no log");
        wal.close().expect("a sound disk");
        assert_eq!(writer.step(), None);
        // A heartbeat from node 8 to node 7, whose term 1 the node would have to store.
        let numbers = [7_u64, 8, 1, 0, 0, 0, 0, 0].map(u64::to_le_bytes).concat();
        writer.receive(8, [&[4, 0], &numbers[..], &[0; 4]].concat());
        assert_eq!(writer.next(), Next::Perform(Task::End));
    }
}
