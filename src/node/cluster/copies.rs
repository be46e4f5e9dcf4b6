//! One member id belongs to one process. A second process that has started from a copy of a member's files could vote
//! and confirm entries in its name, and then two majorities could exist.
//!
//! So before this node serves a process that it does not know, it asks at the stored address of the member. If another
//! process answers there, the new one is a *copy*: it is told so, and retires (`retirement.rs`). If none answers, the
//! member has moved. A copy that starts while its original is down cannot be told from that.

use super::peers::report_copy;
use super::processes::Process;
use super::{Cluster, ConnectionKind, PeerStream};
use crate::base::limits::COPY_WARNING_TIME;
use crate::base::time::Millis;
use crate::config::NodeAddress;
use indexmap::IndexMap;
use parking_lot::Mutex;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::select;

/// This node remembers so many refused processes. A copy has a new one at each start.
const REFUSED_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Copies {
    /// They stay refused while their original restarts.
    refused: Mutex<IndexMap<Process, Warning>>,
    /// Whether a member has sent messages to this process, which is therefore the one at the stored address.
    is_addressed: AtomicBool,
    is_own_process_copy: AtomicBool,
}

struct Warning {
    text: String,
    until: Millis,
}

/// What a process with the id of a member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessKind {
    Member,
    Copy,
    /// The process at the stored address does not answer, but its connection is still open. It may only hang.
    Undecided,
}

impl Copies {
    pub(super) fn is_refused(&self, process: Process) -> bool {
        self.refused.lock().contains_key(&process)
    }

    pub(super) fn is_own_process_copy(&self) -> bool {
        self.is_own_process_copy.load(Ordering::Relaxed)
    }

    /// A sentence for each copy that was refused recently.
    pub(super) fn warnings(&self, now: Millis) -> Vec<String> {
        self.refused.lock().values().filter(|it| now < it.until).map(|it| it.text.clone()).collect()
    }
}

impl Cluster {
    /// Must succeed before this node serves a connection from `host`.
    pub(super) async fn refuse_copy(
        &self,
        stream: &mut PeerStream,
        process: Process,
        host: &str,
        purpose: &ConnectionKind,
    ) -> io::Result<()> {
        // Its answer changes nothing, and the check itself asks this question.
        if *purpose == ConnectionKind::Bootstrap {
            return Ok(());
        }
        match (self.identify(process, host).await, purpose) {
            (ProcessKind::Member, _) => {
                self.copies.is_addressed.fetch_or(*purpose == ConnectionKind::Messages, Ordering::Relaxed);
                return Ok(());
            }
            (ProcessKind::Copy, ConnectionKind::Messages) => report_copy(stream).await?,
            (ProcessKind::Undecided, ConnectionKind::Messages) => tracing::warn!(
                limited = true,
                "A process on {host} must wait, because node {} has its id and is still connected. If that node has \
                 moved, stop its old process",
                self.name(process.node)
            ),
            _ => {}
        }
        Err(io::Error::other("another process has its id"))
    }

    /// What the process at `address` is. Must be called before a member gets an address that it has not stated itself.
    pub(super) async fn identify_at(&self, address: &NodeAddress) -> ProcessKind {
        match self.dial(address, None, &ConnectionKind::Bootstrap).await {
            Ok((_, process)) => self.identify(process, &address.host).await,
            Err(_) => ProcessKind::Undecided,
        }
    }

    async fn identify(&self, process: Process, host: &str) -> ProcessKind {
        if self.copies.is_refused(process) {
            return ProcessKind::Copy;
        }
        let ask_stored_address = async {
            let stored = self.address(process.node)?;
            Some(self.dial(&stored, Some(process.node), &ConnectionKind::Bootstrap).await.ok()?.1)
        };
        let found = select! {
            biased;
            () = self.processes.wait_until_current(process) => return ProcessKind::Member,
            found = ask_stored_address => found,
        };
        match found {
            Some(original) if original != process => {
                self.note_copy(process, host);
                ProcessKind::Copy
            }
            None if self.network.queues.is_connected(process.node) => ProcessKind::Undecided,
            _ => {
                self.note_process(process);
                ProcessKind::Member
            }
        }
    }

    fn note_copy(&self, process: Process, host: &str) {
        let name = self.name(process.node);
        let text = format!(
            "A process on {host} was refused, because it uses a copy of the files of node {name}. Stop it, and \
             empty its `dir` before you add it as a new node"
        );
        let until = Millis(self.clock.now().0 + COPY_WARNING_TIME.as_millis() as i64);
        let mut refused = self.copies.refused.lock();
        if refused.insert(process, Warning { text: text.clone(), until }).is_none() {
            tracing::warn!("{text}");
        }
        if refused.len() > REFUSED_MAX {
            refused.shift_remove_index(0);
        }
    }

    /// A member has found another process with the id of this node. Returns whether this node retires for that.
    pub(super) fn confirms_copy(&self) -> bool {
        if self.copies.is_addressed.load(Ordering::Relaxed) {
            tracing::warn!(
                limited = true,
                "A member refuses this node, because it has found another process with the same id. Stop that copy, \
                 and then restart this node"
            );
            return false;
        }
        self.copies.is_own_process_copy.store(true, Ordering::Relaxed);
        true
    }
}
