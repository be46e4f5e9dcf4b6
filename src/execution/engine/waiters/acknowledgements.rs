//! WAIT and WAITAOF: a client waits until other nodes, or the disk of this one, have all earlier writes.

use super::{Wait, WaitId};
use crate::config::Config;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::{Flow, ServerContext, ServerResult};
use crate::protocol::reply::{Reply, Sink};
use crate::storage::journal::{Journal, Position, Progress};

/// The error of WAITAOF with `appendonly no`.
pub(in crate::execution::engine) const NO_LOG: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// Who must have the writes.
#[derive(Debug, Clone, Copy)]
pub(in crate::execution::engine) struct Demand {
    /// Whether the disk of this node must have them; `None` for WAIT, whose reply does not mention it.
    pub(in crate::execution::engine) local: Option<bool>,
    pub(in crate::execution::engine) replicas: i64,
}

/// A client that waits until an entry is on enough disks.
pub(super) struct DiskWait {
    pub(super) id: WaitId,
    target: Position,
    demand: Demand,
}

/// Replies when `demand` is met for all entries so far, or after the timeout.
pub(in crate::execution::engine) fn wait(
    cx: &mut ServerContext<'_>,
    demand: Demand,
    ttl_ms: Option<i64>,
    out: &mut dyn Sink,
) -> ServerResult {
    let target = match cx.engine.journal.last() {
        last if cx.engine.journal.records() => last,
        // A log that is being started has the next term. All its entries are after this position.
        Position { epoch, .. } => Position { epoch: epoch + 1, index: 0 },
    };
    let (reply, can_rise) = match Acknowledgements::of(cx.engine).count(target, demand) {
        Outcome::Ended(reply) => {
            reply.replay(out);
            return Ok(Flow::Next);
        }
        Outcome::Open(reply) => (reply, true),
        Outcome::Stalled(reply) => (reply, false),
    };

    // If the journal has progressed since the count, its notification waits for the engine, and so finds this wait.
    let wait = Wait { keys: Vec::new(), attempt: None, wanted_type: "", ttl_ms, on_timeout: reply };
    let flow = cx.serve_or_wait(wait, out)?;
    if let Some(id) = cx.engine.local.waiters.wait_of(cx.client.session.id)
        && can_rise
    {
        cx.engine.local.waiters.disk_waits.push(DiskWait { id, target, demand });
        cx.engine.journal.sync_soon();
    }
    Ok(flow)
}

/// Which disks have which entries.
pub(super) struct Acknowledgements<'a> {
    journal: &'a dyn Journal,
    config: &'a Config,
    is_clustered: bool,
}

/// The state of a [`DiskWait`], with the reply as of now.
pub(super) enum Outcome {
    Ended(Reply),
    Open(Reply),
    /// No count can rise any more, so only the timeout ends the wait.
    Stalled(Reply),
}

impl<'a> Acknowledgements<'a> {
    pub(super) fn of(engine: &'a Engine) -> Self {
        Self { journal: &*engine.journal, config: &engine.local.config, is_clustered: engine.dataset.term() > 0 }
    }

    pub(super) fn outcome(&self, wait: &DiskWait) -> Outcome {
        if !self.config.appendonly && wait.demand.local == Some(true) {
            return Outcome::Ended(Reply::Error(NO_LOG.to_owned()));
        }
        self.count(wait.target, wait.demand)
    }

    /// The position up to which all entries are on disk.
    fn durable_position(&self) -> Position {
        match self.journal.progress() {
            Progress::Good { durable, .. } => durable,
            Progress::Lost { after } => after,
        }
    }

    /// Compares the present counts with the demand.
    fn count(&self, target: Position, demand: Demand) -> Outcome {
        let replicas = self.safe_replicas().max(self.journal.followers_with(target) as i64);
        // Read only once. If a sync ended between two reads, the wait would be neither met nor able to rise.
        let is_durable = demand.local.map(|_| self.durable_position() >= target);
        let reply = match is_durable {
            Some(is_durable) => Reply::Array(vec![Reply::Int(is_durable.into()), Reply::Int(replicas)]),
            None => Reply::Int(replicas),
        };

        let lacks_disk = demand.local == Some(true) && is_durable == Some(false);
        if !lacks_disk && replicas >= demand.replicas {
            Outcome::Ended(reply)
        } else if lacks_disk || self.is_clustered {
            Outcome::Open(reply)
        } else {
            Outcome::Stalled(reply)
        }
    }

    /// How many other nodes have each change on disk before its client gets the reply.
    fn safe_replicas(&self) -> i64 {
        let Some(status) = self.journal.status() else { return self.config.safe_replicas() };
        let voters = 1 + status.peers.iter().filter(|peer| peer.votes).count();
        (voters / 2) as i64
    }
}

#[cfg(test)]
mod tests;
