//! Notices that the process of another node has ended, so that the election need not wait for its timeout.
//!
//! Two things prove it: the node's connection closes and its machine refuses a new one, or the node greets with another
//! [`ProcessId`]. A firewall that rejects packets looks like the first. That does no harm, because the nodes that still
//! hear the leader refuse to vote.

use super::authentication::{Greeting, ProcessId};
use super::{Cluster, ConnectionKind};
use crate::storage::journal::NodeId;
use std::collections::BTreeMap;
use std::io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The kernel closes the sockets of a process one by one, so its port can still accept a connection and then reset it.
const ATTEMPTS: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// One run of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Process {
    pub(super) node: NodeId,
    id: ProcessId,
}

impl Process {
    pub(super) fn of(greeting: &Greeting) -> Self {
        Self { node: greeting.node, id: greeting.process() }
    }
}

pub(super) struct Processes {
    pub(super) own: ProcessId,
    /// The process that this node has last accepted for each other node.
    current: watch::Sender<BTreeMap<NodeId, Process>>,
}

impl Processes {
    pub(super) fn new(own: ProcessId) -> Self {
        Self { own, current: watch::Sender::default() }
    }

    /// Returns whether its node had another process before.
    fn replace(&self, process: Process) -> bool {
        let mut before = None;
        self.current.send_modify(|current| before = current.insert(process.node, process));
        before.is_some_and(|before| before != process)
    }

    pub(super) async fn wait_until_current(&self, process: Process) {
        drop(self.current.subscribe().wait_for(|current| current.get(&process.node) == Some(&process)).await);
    }

    pub(super) async fn wait_until_replaced(&self, process: Process) {
        drop(self.current.subscribe().wait_for(|current| current.get(&process.node) != Some(&process)).await);
    }
}

impl Cluster {
    /// Takes a process that has proved the secret, and is no copy (`copies.rs`).
    pub(super) fn note_process(&self, process: Process) {
        if self.processes.replace(process) {
            self.note_ended(process.node);
        }
    }

    /// Must be called after the last message on a connection from `node`. Returns whether the same process answers.
    pub(super) async fn check_process(&self, node: NodeId) -> bool {
        let process = || self.processes.current.borrow().get(&node).copied();
        let before = process();
        for _ in 0..ATTEMPTS {
            match self.connect(node, ConnectionKind::Probe).await.map_err(|error| error.kind()) {
                Ok(_) => return before.is_some() && before == process(),
                Err(ConnectionReset | BrokenPipe | UnexpectedEof) => sleep(RETRY_PAUSE).await,
                Err(ConnectionRefused) => {
                    self.note_ended(node);
                    break;
                }
                Err(_) => break,
            }
        }
        false
    }

    fn note_ended(&self, node: NodeId) {
        tracing::debug!("A process of node {} has ended", self.name(node));
        if let Some(log) = self.log.get() {
            log.note_ended(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::replication::LevelSupport;

    #[test]
    fn only_another_process_of_a_known_node_is_new() {
        let processes = Processes::new(0);
        let found = [(1, 7), (1, 7), (2, 8), (2, 8), (1, 8), (2, 9)].map(|(node, process)| {
            processes.replace(Process::of(&Greeting::new(node, [0; 16], LevelSupport::up_to(None), process, [0; 32])))
        });
        assert_eq!(found, [false, false, false, false, true, true]);
    }
}
