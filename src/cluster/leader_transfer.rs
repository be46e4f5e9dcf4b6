//! Planned changes of the leader: after FAILOVER, before the process that leads ends, and while its disk is full.
//!
//! The leader first waits, while it serves its clients, until another node has almost all entries. Then no request runs
//! any more, and the other node gets the clients (`announcement.rs`). When all replies are sent, it is elected within a
//! few milliseconds. If that fails, this node continues to lead, and runs the requests that have waited.
//! `engine/leader_transfer.rs` has the engine's part.

use super::founding::read_id;
use super::operations::{OK, Request, Running};
use super::{Cluster, Leadership, Purpose};
use crate::command::{CommandError, args};
use crate::engine::Engine;
use crate::journal::{NodeId, PeerStatus};
use crate::limits::{FAILOVER_TIMEOUT, FAILOVER_TIMEOUT_MAX};
use crate::net::Shared;
use crate::replication::NodeHandle;
use crate::time::Millis;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::select;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

/// The pause between two looks at the other nodes, or at a slow script.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long new requests wait while the leader sends the replies to earlier ones.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long this node waits for the new leader. The core gives up earlier, so this matters only if no node leads.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the leader checks whether its disk is full.
const DISK_CHECK_PAUSE: Duration = Duration::from_secs(1);

/// How long another node may take to say whether it can lead.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(300);

/// Whether a node that has all entries can lead. Nodes send the number to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    /// Its engine still applies entries, and clients would have to wait for that.
    Applying = 0,
    /// No client could take a new lock.
    DiskFull = 1,
    Ready = 2,
}

/// The planned change of the leader, if one is under way.
#[derive(Default)]
pub(super) struct Transfer {
    /// Locked while a change is under way.
    running: Mutex<()>,
    /// FAILOVER ABORT was requested.
    is_aborted: AtomicBool,
}

/// Why another node does not lead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("FAILOVER already in progress.")]
    Running,
    #[error("FAILOVER was aborted")]
    Aborted,
    #[error("This node does not lead")]
    NotLeading,
    #[error("No other node answers and has all entries. This node continues to lead")]
    NoFollower,
    #[error("A slow script runs. SCRIPT KILL stops it. This node continues to lead")]
    Busy,
    #[error("The other node did not take over in time. This node continues to lead")]
    NotElected,
    #[error("No node leads at the moment")]
    NoLeader,
}

/// The node that an administrator has chosen.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Id(NodeId),
    /// Its host and its port for clients.
    Address(String, u16),
}

/// The arguments of FAILOVER.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    to: Option<Target>,
    limit: Duration,
    aborts: bool,
}

const NO_REPLICA: CommandError =
    CommandError::Text("ERR FAILOVER target HOST and PORT is not a replica. CLUSTER NODES lists all nodes");

/// Reads the id of a node as CLUSTER NODES shows it.
pub(super) fn parse_id(word: &[u8]) -> Option<NodeId> {
    str::from_utf8(word).ok().filter(|word| word.len() == 16).and_then(read_id)
}

impl Options {
    fn parse(mut words: &[&[u8]]) -> Result<Self, CommandError> {
        let mut options = Self { to: None, limit: FAILOVER_TIMEOUT, aborts: false };
        if matches!(words, [word] if args::is(word, "ABORT")) {
            return Ok(Self { aborts: true, ..options });
        }
        while let [word, rest @ ..] = words {
            let id = rest.first().and_then(|word| parse_id(word));
            words = match rest {
                [_, rest @ ..] if args::is(word, "TO") && options.to.is_none() && id.is_some() => {
                    options.to = id.map(Target::Id);
                    rest
                }
                [host, port, rest @ ..] if args::is(word, "TO") && options.to.is_none() => {
                    let port = u16::try_from(args::int(port)?).map_err(|_| CommandError::Text("ERR Invalid port"))?;
                    options.to = Some(Target::Address(String::from_utf8_lossy(host).into_owned(), port));
                    rest
                }
                [ms, rest @ ..] if args::is(word, "TIMEOUT") => {
                    let limit = u64::try_from(args::int(ms)?).ok().map(Duration::from_millis);
                    let valid = limit.filter(|limit| !limit.is_zero() && *limit <= FAILOVER_TIMEOUT_MAX);
                    options.limit = valid.ok_or(CommandError::Text("ERR FAILOVER timeout must be 1 to 60000 ms"))?;
                    rest
                }
                _ if args::is(word, "FORCE") => {
                    return Err(CommandError::Text(
                        "ERR FORCE is not supported: a node that lacks entries cannot lead, so no lock is lost",
                    ));
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        Ok(options)
    }
}

/// FAILOVER. Replies when the other node leads.
pub(super) fn failover(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let options = Options::parse(request.args)?;
        let cluster = request.cluster;
        if options.aborts {
            if cluster.transfer.running.try_lock().is_ok() {
                return Err(CommandError::Text("ERR No failover in progress."));
            }
            cluster.transfer.is_aborted.store(true, Ordering::Relaxed);
            return Ok(OK.to_vec());
        }
        let to = match options.to {
            None => None,
            Some(target) => {
                let node = match target {
                    Target::Id(node) => Some(node).filter(|node| cluster.address(*node).is_some()),
                    Target::Address(host, port) => cluster.find_member(&host, port, |member| member.port).await,
                };
                Some(node.filter(|node| *node != cluster.node).ok_or(NO_REPLICA)?)
            }
        };
        match cluster.transfer_leadership(request.shared, to, options.limit).await {
            Ok(_) => Ok(OK.to_vec()),
            Err(why) => Err(CommandError::Owned(format!("ERR {why}"))),
        }
    })
}

/// While the disk of the leader is full, no client can take a new lock. So another node leads as soon as one has space.
pub(crate) async fn leave_full_disks(cluster: Arc<Cluster>, shared: Arc<Shared>) {
    loop {
        sleep(DISK_CHECK_PAUSE).await;
        if *cluster.leadership.borrow() != Leadership::Own || cluster.has_disk_space() {
            continue;
        }
        let Some(successor) = cluster.find_ready(None, &[], Readiness::Ready).await else { continue };
        tracing::warn!("The disk is full or too slow, but another node takes new data");
        if let Err(why) = cluster.transfer_leadership(&shared, Some(successor), FAILOVER_TIMEOUT).await {
            tracing::warn!("Cannot transfer the leadership to a node with space: {why}");
            sleep(FAILOVER_TIMEOUT).await;
        }
    }
}

impl Cluster {
    fn has_disk_space(&self) -> bool {
        self.log.get().is_none_or(NodeHandle::has_disk_space)
    }

    /// Whether this node can lead at once.
    pub(super) fn readiness(&self) -> Readiness {
        if !self.log.get().is_some_and(NodeHandle::has_applied_entries) {
            Readiness::Applying
        } else if self.has_disk_space() {
            Readiness::Ready
        } else {
            Readiness::DiskFull
        }
    }

    /// The other nodes that can be elected.
    fn voting_peers(&self) -> Vec<PeerStatus> {
        let Some(log) = self.log.get() else { return Vec::new() };
        let members = log.members();
        log.peers().into_iter().filter(|peer| members.voters.contains_key(&peer.node)).collect()
    }

    /// Asks other nodes whether they can lead: only `to`, or all that were not `tried`. Returns the node that is most
    /// ready, and at least as ready as `least`. Of equal ones it is the one with most entries.
    async fn find_ready(&self, to: Option<NodeId>, tried: &[NodeId], least: Readiness) -> Option<NodeId> {
        let mut peers = self.voting_peers();
        peers.retain(|peer| to.is_none_or(|to| to == peer.node) && !tried.contains(&peer.node) && peer.can_lead());
        peers.sort_by_key(|peer| peer.lag);
        let mut found = None;
        for peer in peers {
            let answer =
                timeout(ANSWER_TIMEOUT, async { self.connect(peer.node, Purpose::Readiness).await?.read_u8().await });
            let Ok(Ok(readiness)) = answer.await else { continue };
            if readiness >= least as u8 && found.is_none_or(|(best, _)| readiness > best) {
                found = Some((readiness, peer.node));
            }
        }
        found.map(|(_, node)| node)
    }

    /// Makes another node the leader: `to`, or the one that has most entries. Returns the new leader.
    ///
    /// # Errors
    /// No other node leads within `limit`.
    pub(crate) async fn transfer_leadership(
        &self,
        shared: &Shared,
        to: Option<NodeId>,
        limit: Duration,
    ) -> Result<NodeId, TransferError> {
        let _running = self.transfer.running.try_lock().map_err(|_| TransferError::Running)?;
        self.transfer.is_aborted.store(false, Ordering::Relaxed);
        let deadline = after(shared, limit);
        sleep(self.announcements.switch_time()).await;
        let mut tried = Vec::new();
        loop {
            let successor = self.find_successor(shared, to, &tried, deadline).await?;
            tracing::info!("Transferring the leadership to node {}", self.name(successor));
            match self.try_transfer(shared, successor, deadline).await {
                Err(TransferError::NotElected) if to.is_none() => tried.push(successor),
                outcome => return outcome,
            }
        }
    }

    /// Makes another node the leader before this process ends, if one can lead.
    pub(crate) async fn end_leadership(&self, shared: &Shared, limit: Duration) {
        // An administrator may have sent FAILOVER just before.
        drop(timeout(limit, self.transfer.running.lock()).await);
        if *self.leadership.borrow() != Leadership::Own {
            return;
        }
        if let Err(why) = self.transfer_leadership(shared, None, limit).await {
            tracing::warn!("Cannot transfer the leadership before this node stops: {why}");
        }
    }

    /// Waits until another node can lead, and returns the one that has most entries.
    async fn find_successor(
        &self,
        shared: &Shared,
        to: Option<NodeId>,
        tried: &[NodeId],
        deadline: Millis,
    ) -> Result<NodeId, TransferError> {
        loop {
            if *self.leadership.borrow() != Leadership::Own {
                return Err(TransferError::NotLeading);
            }
            let peers = self.voting_peers();
            let is_wanted = |peer: &&PeerStatus| to.is_none_or(|to| to == peer.node) && !tried.contains(&peer.node);
            if let Some(successor) = self.find_ready(to, tried, Readiness::DiskFull).await {
                return Ok(successor);
            }
            if !peers.iter().filter(is_wanted).any(PeerStatus::is_online) {
                return Err(if tried.is_empty() { TransferError::NoFollower } else { TransferError::NotElected });
            }
            if self.transfer.is_aborted.load(Ordering::Relaxed) {
                return Err(TransferError::Aborted);
            }
            if shared.clock.now() >= deadline {
                return Err(if tried.is_empty() { TransferError::NoFollower } else { TransferError::NotElected });
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Makes `successor` the leader. No request runs meanwhile.
    async fn try_transfer(
        &self,
        shared: &Shared,
        successor: NodeId,
        deadline: Millis,
    ) -> Result<NodeId, TransferError> {
        let note_failure = |error: &io::Error| {
            tracing::warn!("Cannot hand over the clients to node {}: {error}", self.name(successor));
        };
        let announced = || async {
            self.announce_transfer(successor).await.inspect_err(note_failure).map_err(|_| TransferError::NotElected)
        };
        let mut announcement = announced().await?;
        while !shared.try_with_engine(Engine::hold_requests) {
            if self.transfer.is_aborted.load(Ordering::Relaxed) {
                return Err(TransferError::Aborted);
            }
            if shared.clock.now() >= deadline {
                return Err(TransferError::Busy);
            }
            sleep(RETRY_PAUSE).await;
            // The other nodes expect the change only for a few seconds.
            announcement = announced().await?;
        }
        let held = shared.clock.now();
        self.switching_clients.set_delays(&announcement.switch_times);
        let has_clients = announcement.hand_over_clients(shared).await.inspect_err(note_failure).is_ok();
        if has_clients {
            self.resign(shared, successor).await;
        }
        let mut leads = false;
        shared.with_engine(|engine| {
            engine.end_transfer();
            self.follow(engine);
            leads = engine.leads();
        });
        let leader = *self.named_leader.borrow();
        if leads {
            self.switching_clients.set_delays(&[]);
            Err(TransferError::NotElected)
        } else if leader.is_current {
            let waited_ms = shared.clock.now().since(held);
            tracing::info!("Node {} leads. Requests have waited for {waited_ms} ms", self.name(leader.node));
            Ok(leader.node)
        } else {
            Err(TransferError::NoLeader)
        }
    }

    /// Ends the leadership of this node when it has sent all replies, and waits for the result of the election. Gives
    /// up if either takes too long.
    async fn resign(&self, shared: &Shared, successor: NodeId) {
        let deadline = after(shared, REPLY_TIMEOUT);
        let (mut leadership, mut named) = (self.leadership(), self.named_leader.subscribe());
        let mut has_resigned = false;
        loop {
            // All output must be sent first: when nodes of feature level 0 notice the new leader, they close the
            // connections that they forward.
            if !shared.owes_output() {
                shared.with_engine(|engine| {
                    has_resigned = engine.transfer_leadership(successor);
                    self.follow(engine);
                });
            }
            if has_resigned {
                break;
            }
            if shared.clock.now() >= deadline {
                return;
            }
            sleep(Duration::from_millis(1)).await;
        }
        select! {
            _ = named.wait_for(|leader| leader.is_current && leader.node != self.node) => {}
            _ = leadership.wait_for(|leader| *leader == Leadership::Own) => {}
            () = sleep(ELECTION_TIMEOUT) => {}
        }
    }
}

/// The time when `limit` will have passed.
fn after(shared: &Shared, limit: Duration) -> Millis {
    Millis(shared.clock.now().0 + limit.as_millis() as i64)
}

/// SENTINEL FAILOVER. Users of Redis Sentinel know this form.
pub(super) fn sentinel_failover(request: Request<'_>) -> Running<'_> {
    if request.args != [request.cluster.sentinel.options.name.as_bytes()] {
        return Box::pin(async { Err(super::sentinel::NO_SUCH_MASTER) });
    }
    failover(Request { args: &[], ..request })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
        Options::parse(&words).map_err(|error| String::from_utf8_lossy(&error.wire_text()).into_owned())
    }

    #[test]
    fn options_of_failover_are_those_that_make_sense() {
        let default = Options { to: None, limit: FAILOVER_TIMEOUT, aborts: false };
        assert_eq!(parse(""), Ok(default));
        let limit = Duration::from_millis(500);
        let to = Some(Target::Address("10.0.0.2".to_owned(), 6379));
        assert_eq!(parse("to 10.0.0.2 6379 timeout 500"), Ok(Options { to, limit, aborts: false }));
        let to = Some(Target::Id(0x2c9a_7eab_678d_2c7a));
        assert_eq!(parse("timeout 500 to 2c9a7eab678d2c7a"), Ok(Options { to, limit, aborts: false }));
        assert_eq!(parse("ABORT"), Ok(Options { to: None, limit: FAILOVER_TIMEOUT, aborts: true }));
        let refused = [
            ("TO 10.0.0.2", "syntax error"),
            ("TO a 1 TO b 2", "syntax error"),
            ("TO a 70000", "Invalid port"),
            ("TO a 1 FORCE TIMEOUT 5", "FORCE is not supported"),
            ("TIMEOUT 0", "1 to 60000 ms"),
            ("TIMEOUT 60001", "1 to 60000 ms"),
            ("ABORT TIMEOUT 5", "syntax error"),
            ("NOW", "syntax error"),
        ];
        for (line, why) in refused {
            let error = parse(line).expect_err(line);
            assert!(error.starts_with("ERR ") && error.contains(why), "{line}: {error}");
        }
    }
}
