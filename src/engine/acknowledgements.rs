//! WAIT and WAITAOF: a client waits until other nodes, or the disk of this one, have all earlier writes.

use super::Engine;
use super::blocked_clients::Wait;
use super::commands::{Flow, ServerContext, ServerResult};
use crate::journal::Position;
use crate::reply::{Reply, Sink};
use crate::request::ClientId;

/// The error of WAITAOF with `appendonly no`.
pub(super) const NO_LOG: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// Who must have the writes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand {
    /// Whether the disk of this node must have them; `None` for WAIT, whose reply does not mention it.
    pub(super) local: Option<bool>,
    pub(super) replicas: i64,
}

/// A client that waits until an entry is on enough disks.
pub(crate) struct DiskWait {
    client: ClientId,
    /// The place of this wait among all waits. The client may have started another one since.
    order: u64,
    target: Position,
    demand: Demand,
}

/// Replies when `demand` is met for all entries so far, or after the timeout.
pub(super) fn wait(
    cx: &mut ServerContext<'_>,
    demand: Demand,
    ttl_ms: Option<i64>,
    out: &mut dyn Sink,
) -> ServerResult {
    let target = match cx.engine.journal.last() {
        last if cx.engine.journal.records() => last,
        // A log that is being started has the next term. All its entries are after this position.
        Position { term, .. } => Position { term: term + 1, index: 0 },
    };
    let (reply, is_met) = cx.engine.count_acknowledgements(target, demand);
    if is_met {
        reply.replay(out);
        return Ok(Flow::Next);
    }
    let wait = Wait { keys: Vec::new(), attempt: None, wanted_type: "", ttl_ms, on_timeout: reply };
    let flow = cx.serve_or_wait(wait, out)?;
    if flow == Flow::Blocked && cx.engine.expects_acknowledgements(target, demand) {
        let clients = &mut cx.engine.local.blocked_clients;
        clients.disk_waits.push(DiskWait { client: cx.client.session.id, order: clients.last_order, target, demand });
        cx.engine.journal.sync_soon();
    }
    Ok(flow)
}

impl Engine {
    /// Ends the waits for entries that are on disk now: those of WAIT and WAITAOF, of throttled clients and of the
    /// cleanup. Must be called after each progress of the journal.
    pub fn serve_disk_waits(&mut self) {
        self.resume_throttled();
        if self.local.blocked_clients.disk_waits.is_empty() || self.local.pause.is_transferring() {
            return;
        }
        for wait in std::mem::take(&mut self.local.blocked_clients.disk_waits) {
            let (reply, ends) = if self.local.config.appendonly || wait.demand.local != Some(true) {
                self.count_acknowledgements(wait.target, wait.demand)
            } else {
                (Reply::Error(NO_LOG.to_owned()), true)
            };
            if ends {
                self.reply_to_blocked_client(wait.client, wait.order, &reply);
            } else if let Some(blocked) = self.local.blocked_clients.by_client.get_mut(&wait.client)
                && blocked.order == wait.order
            {
                blocked.on_timeout = reply;
                if self.expects_acknowledgements(wait.target, wait.demand) {
                    self.local.blocked_clients.disk_waits.push(wait);
                }
            }
        }
    }

    /// The reply as of now, and whether it meets the demand.
    fn count_acknowledgements(&self, target: Position, demand: Demand) -> (Reply, bool) {
        let replicas = self.safe_replicas().max(self.journal.followers_with(target) as i64);
        let has_replicas = replicas >= demand.replicas;
        let Some(needs_disk) = demand.local else { return (Reply::Int(replicas), has_replicas) };
        let is_durable = self.durable_position() >= target;
        let counts = vec![Reply::Int(is_durable.into()), Reply::Int(replicas)];
        (Reply::Array(counts), has_replicas && (is_durable || !needs_disk))
    }

    /// Whether a count that the client waits for can still rise.
    fn expects_acknowledgements(&self, target: Position, demand: Demand) -> bool {
        self.replica.term() > 0 || demand.local == Some(true) && self.durable_position() < target
    }

    /// How many other nodes have each change on disk before its client gets the reply.
    fn safe_replicas(&self) -> i64 {
        let Some(status) = self.journal.status() else { return self.local.config.safe_replicas() };
        let voters = 1 + status.peers.iter().filter(|peer| peer.votes).count();
        (voters / 2) as i64
    }
}
