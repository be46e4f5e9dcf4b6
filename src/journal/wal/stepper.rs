//! Runs the writer of a Raft node in the hands of a simulator.

use super::cluster::{Cluster, Ledger};
use super::shared::Shared;
use super::simulated::Simulated;
use super::writer::{Next, Task, Writer};
use super::{Membership, Wal, WalError, WalOptions};
use crate::journal::raft::{MemberChange, Members, NodeId, Status};
use crate::journal::{Entry, Journal};
use crate::time::Clock;
use bytes::Bytes;
use std::sync::Arc;

impl Simulated {
    /// A disk with the log of a single server.
    pub(crate) fn with_log(entries: &[Entry]) -> Self {
        let disk = Self::default();
        let mut wal = Wal::on_disk(Arc::new(disk.clone()), &WalOptions::default(), 0, None).expect("an empty disk");
        entries.iter().for_each(|entry| _ = wal.append(entry));
        disk
    }
}

/// The writer of a log, and the way by which messages reach it.
pub(crate) struct Stepper {
    writer: Writer,
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
}

impl Stepper {
    /// Opens the log of a Raft node without a thread.
    pub(crate) fn open(
        disk: &Simulated,
        options: &WalOptions,
        clock: Clock,
        membership: Membership,
    ) -> Result<(Wal, Self), WalError> {
        let (wal, writer) = Wal::without_thread(Arc::new(disk.clone()), options, 0, clock, Some(membership))?;
        let cluster = wal.cluster.clone().expect("it is a member");
        let shared = Arc::clone(&wal.shared);
        Ok((wal, Self { writer, shared, cluster }))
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
        self.shared.receive(from, Bytes::from(message));
    }

    pub(crate) fn change_members(&self, change: MemberChange) {
        self.shared.change_members(change);
    }

    /// The members of the cluster, as far as this node knows.
    pub(crate) fn members(&self) -> Arc<Members> {
        self.cluster.members()
    }

    pub(crate) fn status(&self) -> Status {
        self.cluster.status()
    }

    /// The entries that were committed since the last call.
    pub(crate) fn take_ledger(&self) -> Vec<Ledger> {
        self.cluster.take_ledger()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::RaftOptions;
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
        let (wal, mut writer) =
            Stepper::open(&Simulated::default(), &WalOptions::default(), clock, membership).expect("no log");
        wal.shared.close();
        writer.receive(8, vec![0]);
        assert_eq!(writer.next(), Next::Perform(Task::End));
    }
}
