//! Runs the writer of a Raft node in the hands of a simulator.

use super::handle::NodeHandle;
use super::members::{MemberChange, Members};
use super::startup::{Membership, start_node};
use super::state::Ledger;
use super::work::Status;
use crate::journal::{Next, NodeId, Simulated, Task, Wal, WalError, WalOptions, Writer};
use crate::time::Clock;
use bytes::Bytes;
use std::sync::Arc;

/// The writer of a log, and the way by which messages reach it.
pub(crate) struct Stepper {
    writer: Writer,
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
        let (wal, writer) = start_node(disk.log_of_node(options)?, clock, membership)?;
        let handle = wal.node().expect("it is a member");
        Ok((wal, Self { writer, handle }))
    }

    /// What the writer does next.
    pub(crate) fn next(&mut self) -> Next {
        self.writer.next()
    }

    /// Does it. Returns false when the log has failed.
    pub(crate) fn perform(&mut self, task: Task) -> bool {
        self.writer.perform(task)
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
    use crate::journal::Journal;
    use crate::replication::RaftOptions;
    use crate::time::{LoggedTime, Machine, Millis};

    /// The engine opens files, too. If it hangs on the disk first, it appends no entry that the writer would hang on.
    #[test]
    fn a_leader_writes_to_its_disk_while_its_engine_is_silent() {
        let options = RaftOptions { is_founder: true, ..RaftOptions::new(7, Members::voting([7]), 1) };
        let (disk, machine) = (Simulated::default(), Machine::manual(Millis(0)));
        let clock = Clock::resume(machine.clone(), LoggedTime::default());
        let membership = Membership { options, send: Arc::new(|_, _| ()) };
        let (_wal, mut writer) = Stepper::open(&disk, &WalOptions::default(), clock, membership).expect("no log");
        let mut works_after = |us| {
            machine.advance_us(us);
            while let Next::Perform(task) = writer.next() {
                if !writer.perform(task) {
                    return false;
                }
            }
            true
        };
        assert!(works_after(100_000) && works_after(100_000));
        disk.fail_after(0);
        assert!(works_after(1_000_000) && !works_after(1_000_000));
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
        writer.receive(8, vec![0]);
        assert_eq!(writer.next(), Next::Perform(Task::End));
    }
}
