//! One node of a cluster: its connections to the other nodes, and how clients reach the leader. It carries the messages
//! of `replication`, and makes no Raft decision.
//!
//! - `bootstrap.rs` decides when separate nodes become a cluster; `formation.rs` asks the other nodes for that.
//!   `bootstrap_permission.rs` knows whether that is allowed. `backup.rs` loads the backup from which a new cluster
//!   starts.
//! - `node_file.rs` keeps the id of this node and the members of its cluster on disk. `opening.rs` opens its log.
//! - `authentication.rs` lets two nodes prove that they know the shared secret; `connecting.rs` does this on a socket.
//! - `cluster_port.rs` accepts the connections of other nodes. `connection_kind.rs` lists what they carry.
//! - `peers.rs` sends and receives Raft messages. `addresses.rs` finds nodes that have moved. `names.rs` keeps
//!   their host names while DNS lags.
//! - `copies.rs` refuses a second process with the id of a member. `relocation.rs` finds the members if all have moved,
//!   and keeps a copy of a whole cluster away from its original.
//! - `members.rs` follows the members of the cluster, which can change while it runs. `member_operations.rs` changes
//!   them for an administrator. `retirement.rs` stops a node for good, and `rejoining.rs` brings it back as a new one.
//! - `forwarding.rs` forwards clients of a follower to the leader. `sentinel/` helps clients to find it themselves.
//!   `loading.rs` keeps forwarding while the engine loads. `silence.rs` ends the connections of a follower that hangs.
//! - `leadership.rs` knows which node serves clients. `processes.rs` notices that the process of a node has ended.
//! - `planned_failover/` transfers the leadership to another node, and stops this one.
//! - `reports.rs` finds out the state of each member. `leaderless.rs` tells it to clients while no node leads.
//! - `catching_up.rs` finds out when this node counts for the majority again after its start.
//! - `shard.rs` describes the members to clients of Redis Cluster.
//! - `levels.rs` tells the engine which feature level the members allow. `saves.rs` lets a follower save its own file.
//! - `operations.rs` lists what administrators can do with the cluster, and runs it on the leader. `restored_users.rs`
//!   helps if no user may do it any more. `own_logins.rs` stops a node whose new password would have no effect.
//!
//! None of this runs on an I/O thread, because heartbeats must arrive while a slow script or a burst of requests
//! occupies these. `threads.rs` lists the threads.

mod addresses;
mod authentication;
mod backup;
mod bootstrap;
mod bootstrap_permission;
mod catching_up;
mod cluster_port;
mod connecting;
mod connection_kind;
mod copies;
mod formation;
pub(crate) mod forwarding;
mod leaderless;
mod leadership;
mod levels;
mod loading;
mod member_operations;
mod member_state;
mod members;
mod names;
mod network;
mod node_file;
mod opening;
mod operations;
mod own_logins;
mod peers;
mod planned_failover;
mod processes;
mod rejoining;
mod relocation;
mod reports;
mod restored_users;
mod retirement;
mod saves;
pub(crate) mod sentinel;
mod shard;
mod silence;
mod threads;

pub(crate) use catching_up::StartPhase;
pub(crate) use connection_kind::{ClientOrigin, ConnectionKind};
pub(crate) use leadership::Leadership;
pub(crate) use node_file::{check_directory, has_node_log};
pub(crate) use opening::check_node_files;
pub(crate) use planned_failover::route_leaving;

use crate::base::limits::PEER_HANDSHAKES_MAX;
use crate::base::time::Clock;
use crate::config::{Config, NodeAddress};
use crate::execution::engine::Engine;
use crate::execution::planned_failover::timeouts::Timeouts;
use crate::execution::session::Session;
use crate::node::net::ClusterNode;
use crate::node::net::leaving::LeavingConnection;
use crate::node::net::peer_stream::PeerStream;
use crate::node::net::stream::NewSocket;
use crate::node::net::tls::PeerTls;
use crate::storage::journal::NodeId;
use crate::storage::replication::{LevelSupport, NodeHandle};
use authentication::ClusterId;
use bytes::Bytes;
use catching_up::StartProgress;
use connecting::Identity;
use copies::Copies;
use formation::Formation;
use forwarding::Multiplexers;
use leadership::KnownLeader;
use levels::Levels;
use member_state::MemberState;
use network::Network;
use node_file::NodeFile;
use planned_failover::PlannedFailovers;
use processes::Processes;
use rand::TryRng;
use rand::rngs::SysRng;
use reports::Reports;
use sentinel::Sentinel;
use silence::SignsOfLife;
use std::io;
use std::sync::{Arc, OnceLock};
use threads::Threads;

/// For connections to and from another node.
const FILES_PER_NODE: usize = 8;
// The files are enough for nine nodes.
const _: () = assert!(2 * PEER_HANDSHAKES_MAX + 9 * FILES_PER_NODE <= crate::config::Settings::CLUSTER_FILES);

/// This node and what it knows about the others. Each part is defined in a file of its own, and the files that use
/// a part have further `impl` blocks.
pub(crate) struct Cluster {
    node: NodeId,
    /// Set once this node belongs to a cluster and its log is open.
    log: OnceLock<NodeHandle>,
    /// Unlike server time, it does not jump when this node begins to lead.
    clock: Clock,
    timeouts: Timeouts,
    threads: Threads,

    // How this node becomes and stays a member.
    formation: Formation,
    member: MemberState,
    start: StartProgress,
    levels: Levels,

    // The other nodes.
    network: Network,
    processes: Processes,
    copies: Copies,
    signs_of_life: SignsOfLife,
    reports: Reports,

    // Who leads, and how clients get there.
    leader: KnownLeader,
    multiplexers: Multiplexers,
    sentinel: Sentinel,
    planned: PlannedFailovers,
}

/// The text of addresses, for [`NodeFile::listed`].
fn list(addresses: &[NodeAddress]) -> String {
    addresses.iter().map(NodeAddress::to_string).collect::<Vec<_>>().join(" ")
}

impl Cluster {
    /// Reads the id of this node and its cluster, if it belongs to one. At the first start it gets a random id. Sets
    /// `databases` to that of the cluster.
    ///
    /// # Errors
    /// The file `cluster-config-file` cannot be used. The text is complete.
    pub(crate) fn new(config: &mut Config) -> Result<Arc<Self>, String> {
        let file = NodeFile::open(config)?;
        let file = match file.retirement {
            Some(_) if config.rejoins_cluster() => rejoining::set_files_aside(config, &file)?,
            Some(retirement) => return Err(retirement.explain(false)),
            None => file,
        };
        if let Some(membership) = &file.membership {
            config.set_databases(membership.databases);
            if file.listed != list(&config.cluster_nodes()) {
                tracing::warn!(
                    "`cluster-nodes` has changed. This does not add or remove nodes: use `holdfast members set` for \
                     that"
                );
            }
        }
        cluster_port::warn_of_weak_checks(config);

        let timeouts = Timeouts { election_ms: config.election_timeout_ms() };
        let process = SysRng.try_next_u32().map_err(|error| format!("No randomness: {error}"))?;
        Ok(Arc::new(Self {
            node: file.node,
            log: OnceLock::new(),
            clock: Clock::system(),
            timeouts,
            network: Network::new(config, &file)?,
            formation: Formation::new(config, &file),
            member: MemberState::new(config, file),
            start: StartProgress::default(),
            levels: Levels::new(LevelSupport::up_to(config.feature_level_max())),
            processes: Processes::new(process),
            copies: Copies::default(),
            signs_of_life: SignsOfLife::default(),
            reports: Reports::default(),
            leader: KnownLeader::default(),
            multiplexers: Multiplexers::default(),
            sentinel: Sentinel::new(config),
            planned: PlannedFailovers::new(config.placement(), timeouts),
            threads: Threads::start()?,
        }))
    }

    /// Opens an authenticated connection to the cluster port of `node`. The other side knows its purpose.
    ///
    /// # Errors
    /// The node is unknown, does not answer within two seconds, or refuses the connection.
    pub(crate) async fn connect(&self, node: NodeId, purpose: ConnectionKind) -> io::Result<PeerStream> {
        let address = self.address(node).ok_or(io::ErrorKind::AddrNotAvailable)?;
        let (stream, process) = self.dial(&address, Some(node), &purpose).await?;
        if self.copies.is_refused(process) {
            return Err(io::Error::other("the process there was refused as a copy. Stop it, and start the original"));
        }
        self.note_process(process);
        Ok(stream)
    }

    /// The id and the address of a node, for the server's log.
    fn name(&self, node: NodeId) -> String {
        self.address(node).map_or_else(|| format!("{node:016x}"), |address| format!("{node:016x} at {address}"))
    }

    fn identity(&self) -> Identity<'_> {
        let cluster =
            self.member.statement.lock().membership.as_ref().map_or(ClusterId::default(), bootstrap::Membership::id);
        Identity { node: self, cluster, tls: self.network.tls.lock().clone() }
    }

    /// Uses other certificates for new connections between nodes.
    pub(crate) fn set_tls(&self, tls: Option<PeerTls>) {
        *self.network.tls.lock() = tls;
    }

    /// Passes a message of another node to the log.
    fn receive(&self, from: NodeId, message: Bytes) {
        self.signs_of_life.note(from);
        if let Some(log) = self.log.get() {
            log.receive(from, message);
            if log.has_lost_entries() {
                self.member.retirement.notify_one();
            }
        }
    }

    /// Must be called after each change of the journal.
    pub(crate) fn follow_journal(self: &Arc<Self>, engine: &mut Engine) {
        self.follow_members();
        self.follow_level(engine);
        self.follow_own_logins(engine);
        self.follow(engine);

        // An entry may have changed `maxmemory`.
        if let Some(log) = self.log.get().filter(|_| !engine.leads()) {
            log.limit_backlog(engine.config().backlog_bytes_max());
        }
    }
}

impl ClusterNode for Cluster {
    fn leads(&self) -> bool {
        *self.leader.leadership.borrow() == Leadership::Own
    }

    fn can_move(&self, socket: &NewSocket) -> bool {
        let forwards_with_tls = || self.network.tls.lock().as_ref().is_some_and(|tls| tls.connects);
        matches!(socket, NewSocket::Peer(_)) || !socket.is_tls() || forwards_with_tls()
    }

    fn move_connection(&self, connection: LeavingConnection) {
        self.planned.moving_clients.send(connection);
    }

    fn is_forwarded_by_stopping_node(&self, session: &Session) -> bool {
        self.planned.announced_stops.lock().concern(session)
    }
}
