//! [`ClusterStatus`]: the nodes of a cluster as one of them sees them. The metrics, the page, `INFO nodes`,
//! `holdfast status` and the error without a leader all show this value.
//!
//! It measures nothing: `node/cluster/reports.rs` fills it.

mod certificate;
mod disk;
mod source;

pub(crate) use certificate::CertificateExpiry;
pub(crate) use disk::{DiskSample, DiskWatch};
pub(crate) use source::SourceStatus;

use crate::base::limits::NODE_LAG_ENTRIES_MAX;
use crate::base::time::Clock;
use borsh::{BorshDeserialize, BorshSerialize};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::fmt::Write;

/// The version of this program.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Marks the permanent id among the [ids](ClusterStatus::ids) of a cluster.
pub(crate) const CLUSTER_ID_PREFIX: &str = "cluster:";

/// A part of the leader's warning while it is short of memory or disk space for new locks. Nodes of all versions pass
/// warnings on, so each of them can tell that state from this text.
pub(crate) const LOCKS_ARE_REFUSED: &str = "New locks are refused";

/// Whether a cluster serves clients, and whether it has all its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Healthy,
    /// A node leads, but another one is unreachable or lags. Or the disk of a single server hangs.
    Degraded,
    NoLeader,
    /// All nodes are online, so it is safe to restart one. But the leader grants no new locks.
    RefusingLocks,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Role {
    Leader,
    #[default]
    Follower,
    /// A new member that does not vote yet.
    Learner,
}

/// One member. A field is `None` if the node that describes the cluster does not know it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct NodeStatus {
    /// As in CLUSTER NODES. A single server has none.
    pub(crate) id: Option<String>,
    /// The host, and the port for clients.
    pub(crate) address: Option<String>,
    pub(crate) role: Role,
    /// Whether it answers the node that describes the cluster, and the leader.
    pub(crate) is_reachable: bool,
    /// Whether it loads its data.
    pub(crate) is_loading: bool,
    /// Whether it is a single server whose disk hangs.
    pub(crate) is_stalled: bool,
    pub(crate) version: Option<String>,
    /// The highest feature level that its program supports.
    pub(crate) feature_level: Option<u16>,
    /// The entries of the leader that it lacks. Without a leader: those of the reachable node that has committed most.
    pub(crate) lag: Option<u64>,
    /// Also `None` if it uses no TLS.
    pub(crate) certificate: Option<CertificateExpiry>,
    /// Its setting `replica-priority`.
    pub(crate) priority: Option<u32>,
    /// The time of its recent syncs, or the age of a sync that takes longer.
    pub(crate) sync_us: Option<u64>,
    /// From the node that describes the cluster.
    pub(crate) round_trip_us: Option<u64>,
}

/// What a node knows about itself apart from Raft. Nodes of different versions exchange it.
#[derive(Debug, Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct OwnStatus {
    pub(crate) certificate: Option<CertificateExpiry>,
    pub(crate) source: Option<SourceStatus>,
    /// See [`ClusterStatus::node_warnings`]. A report has them in another place.
    #[borsh(skip)]
    pub(crate) warnings: Vec<String>,
    /// Only a single server with a journal has it.
    #[borsh(skip)]
    pub(crate) disk: Option<DiskWatch>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ClusterStatus {
    /// The permanent id of the cluster, which outlasts its members. A single server has none.
    pub(crate) cluster_id: Option<String>,
    /// The id of the node that describes the cluster; `None` on a single server.
    pub(crate) seen_by: Option<String>,
    /// The newest Raft term that this node has seen.
    pub(crate) term: u64,
    /// Empty until the node belongs to a cluster.
    pub(crate) nodes: Vec<NodeStatus>,
    /// The Redis server that the cluster follows. Meanwhile it refuses all writes.
    pub(crate) source: Option<SourceStatus>,
    /// What the reachable nodes warn of: sentences of one line, without their full stop.
    pub(crate) node_warnings: BTreeSet<String>,
}

impl Health {
    fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::NoLeader => "no-leader",
            Self::RefusingLocks => "refusing-locks",
        }
    }
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
        }
    }
}

impl NodeStatus {
    const ONLINE: &str = "online";
    const LOADING: &str = "loading";
    const STALLED: &str = "stalled";
    const UNREACHABLE: &str = "unreachable";

    pub(crate) fn state(&self) -> &'static str {
        match self {
            Self { is_reachable: false, .. } => Self::UNREACHABLE,
            Self { is_loading: true, .. } => Self::LOADING,
            Self { is_stalled: true, .. } => Self::STALLED,
            Self { lag: Some(lag), .. } if *lag > NODE_LAG_ENTRIES_MAX => "lagging",
            _ => Self::ONLINE,
        }
    }

    fn fields(&self) -> [(&'static str, Value); 11] {
        [
            ("id", json!(self.id)),
            ("address", json!(self.address)),
            ("role", json!(self.role.name())),
            ("state", json!(self.state())),
            ("version", json!(self.version)),
            ("feature-level", json!(self.feature_level)),
            ("lag", json!(self.lag)),
            ("certificate-expires-at", json!(self.certificate.map(|expiry| expiry.unix_s))),
            ("priority", json!(self.priority)),
            ("sync-us", json!(self.sync_us)),
            ("round-trip-us", json!(self.round_trip_us)),
        ]
    }

    /// Unknown names are ignored, because a later version may add some.
    fn from_info(text: &str) -> Option<Self> {
        let fields = parse_info_line(text);
        let text = |name| fields.get(name).map(|value| (*value).to_owned());
        let (role, state) = (*fields.get("role")?, *fields.get("state")?);
        Some(Self {
            id: text("id"),
            address: text("address"),
            role: [Role::Leader, Role::Follower, Role::Learner].into_iter().find(|known| known.name() == role)?,
            is_reachable: state != Self::UNREACHABLE,
            is_loading: state == Self::LOADING,
            is_stalled: state == Self::STALLED,
            version: text("version"),
            feature_level: fields.get("feature_level").and_then(|level| level.parse().ok()),
            lag: fields.get("lag").and_then(|lag| lag.parse().ok()),
            certificate: text("certificate_expires_at")
                .and_then(|at| Some(CertificateExpiry { unix_s: at.parse().ok()? })),
            priority: fields.get("priority").and_then(|priority| priority.parse().ok()),
            sync_us: fields.get("sync_us").and_then(|us| us.parse().ok()),
            round_trip_us: fields.get("round_trip_us").and_then(|us| us.parse().ok()),
        })
    }
}

impl ClusterStatus {
    /// A server without a cluster. It always leads.
    pub(crate) fn of_single_server() -> Self {
        let version = Some(VERSION.to_owned());
        let server = NodeStatus { role: Role::Leader, is_reachable: true, version, lag: Some(0), ..Default::default() };
        Self { nodes: vec![server], ..Self::default() }
    }

    /// Adds the present state of the node that describes the cluster. It must be the leader.
    pub(crate) fn with_own(mut self, OwnStatus { certificate, source, warnings, disk }: OwnStatus) -> Self {
        self.node_warnings.extend(warnings);
        for node in self.nodes.iter_mut().filter(|node| node.id == self.seen_by) {
            node.certificate = certificate;
            if let Some(disk) = disk {
                (node.sync_us, node.is_stalled) = (Some(disk.sync_us()), disk.hangs());
            }
        }
        Self { source, ..self }
    }

    /// The ids of the members, and then that of the cluster. Two servers share their locks if they have one in common.
    pub(crate) fn ids(&self) -> Vec<String> {
        let permanent = self.cluster_id.iter().map(|id| format!("{CLUSTER_ID_PREFIX}{id}"));
        self.nodes.iter().filter_map(|node| node.id.clone()).chain(permanent).collect()
    }

    pub(crate) fn leader(&self) -> Option<&NodeStatus> {
        self.nodes.iter().find(|node| node.role == Role::Leader)
    }

    pub(crate) fn voters(&self) -> usize {
        self.nodes.iter().filter(|node| node.role != Role::Learner).count()
    }

    pub(crate) fn reachable_voters(&self) -> usize {
        self.nodes.iter().filter(|node| node.role != Role::Learner && node.is_reachable).count()
    }

    /// Whether the node belongs to a cluster, and reaches no majority of its voters.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.voters() > 0 && self.reachable_voters() <= self.voters() / 2
    }

    pub(crate) fn health(&self) -> Health {
        let is_short = self.node_warnings.iter().any(|warning| warning.contains(LOCKS_ARE_REFUSED));
        match self.leader() {
            None => Health::NoLeader,
            Some(_) if self.nodes.iter().any(|node| node.state() != NodeStatus::ONLINE) => Health::Degraded,
            Some(_) if is_short || self.source.is_some() => Health::RefusingLocks,
            Some(_) => Health::Healthy,
        }
    }

    /// For example `1 of 3 nodes reachable`. It counts the voters, and names no node.
    pub(crate) fn reach(&self) -> String {
        match self.voters() {
            0 => "this node belongs to no cluster yet".to_owned(),
            1 => format!("{} of 1 node reachable", self.reachable_voters()),
            voters => format!("{} of {voters} nodes reachable", self.reachable_voters()),
        }
    }

    /// For example `no leader: 1 of 3 nodes reachable`.
    pub(crate) fn summary(&self) -> String {
        let mut text = format!("{}: {}", self.health().name().replace('-', " "), self.reach());
        let is_counted = |node: &&NodeStatus| !node.is_reachable && node.role != Role::Learner;
        let others = self.nodes.iter().filter(|node| node.state() != NodeStatus::ONLINE && !is_counted(node));
        for node in others {
            let _ = write!(text, ", a {} is {}", node.role.name(), node.state());
        }
        if let Some(source) = &self.source {
            let _ = write!(text, "; refuses all locks as a {}", source.summary());
        }
        text
    }

    /// A sentence for each certificate that has expired or expires soon, and the warnings of the nodes.
    pub(crate) fn warnings(&self, clock: &Clock) -> Vec<String> {
        let warning = |node: &NodeStatus| {
            let (name, warning) = (node.address.as_deref().unwrap_or("this server"), node.certificate?.warning(clock)?);
            Some(format!("The certificate of {name} {warning}."))
        };
        self.nodes.iter().filter_map(warning).chain(self.node_warnings.iter().map(|it| format!("{it}."))).collect()
    }

    pub(crate) fn to_json(&self, clock: &Clock) -> Value {
        let nodes: Vec<Value> = self.nodes.iter().map(|node| node.fields().into_iter().collect()).collect();
        json!({
            "state": self.health().name(),
            "summary": self.summary(),
            "seen-by": self.seen_by,
            "term": self.term,
            "voters": self.voters(),
            "reachable-voters": self.reachable_voters(),
            "nodes": nodes,
            "source": self.source.as_ref().map(|source| source.fields().into_iter().collect::<Value>()),
            "warnings": self.warnings(clock),
        })
    }

    /// The lines of `INFO nodes`, without the title. They omit what is unknown.
    pub(crate) fn to_info(&self) -> String {
        let mut text = format!("nodes_state:{}\r\nnodes_term:{}\r\n", self.health().name(), self.term);
        if let Some(id) = &self.seen_by {
            let _ = write!(text, "nodes_seen_by:{id}\r\n");
        }
        for (n, node) in self.nodes.iter().enumerate() {
            let _ = write!(text, "node{n}:{}\r\n", info_line(node.fields()));
        }
        if let Some(id) = &self.cluster_id {
            let _ = write!(text, "nodes_cluster_id:{id}\r\n");
        }
        if let Some(source) = &self.source {
            let _ = write!(text, "nodes_source:{}\r\n", source.to_info());
        }
        for (n, warning) in self.node_warnings.iter().enumerate() {
            let _ = write!(text, "nodes_warning{n}:{warning}\r\n");
        }
        text
    }

    /// Reads the reply to `INFO nodes`; `None` if the server has no such section.
    pub(crate) fn from_info(text: &str) -> Option<Self> {
        let nodes = (0..).map_while(|n| info_field(text, &format!("node{n}")));
        let warnings = (0..).map_while(|n| info_field(text, &format!("nodes_warning{n}")));
        Some(Self {
            node_warnings: warnings.map(str::to_owned).collect(),
            cluster_id: info_field(text, "nodes_cluster_id").map(str::to_owned),
            seen_by: info_field(text, "nodes_seen_by").map(str::to_owned),
            term: info_field(text, "nodes_term")?.parse().ok()?,
            nodes: nodes.map(NodeStatus::from_info).collect::<Option<_>>()?,
            source: info_field(text, "nodes_source").and_then(SourceStatus::from_info),
        })
    }
}

/// `name=value,..`, without the values that are unknown.
fn info_line(fields: impl IntoIterator<Item = (&'static str, Value)>) -> String {
    let known = fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        format!("{}={value}", name.replace('-', "_"))
    });
    known.collect::<Vec<_>>().join(",")
}

fn parse_info_line(text: &str) -> HashMap<&str, &str> {
    text.split(',').filter_map(|field| field.split_once('=')).collect()
}

/// The value of the line `name:value` in a reply to INFO.
pub(crate) fn info_field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster with a node for each `role state lag`.
    fn cluster(nodes: &[&str]) -> ClusterStatus {
        let node = |words: &&str| {
            let fields = ["role", "state", "lag"].iter().zip(words.split(' '));
            let fields: Vec<_> = fields.map(|(name, value)| format!("{name}={value}")).collect();
            NodeStatus::from_info(&fields.join(",")).expect("a node")
        };
        let (cluster_id, seen_by) = (Some("c".to_owned()), Some("a".to_owned()));
        ClusterStatus { cluster_id, seen_by, term: 7, nodes: nodes.iter().map(node).collect(), ..Default::default() }
    }

    #[test]
    fn summary_says_what_is_missing() {
        let (leader, online, lost) = ("leader online 0", "follower online 1000", "follower unreachable");
        for (nodes, summary) in [
            (&[leader, online, online][..], "healthy: 3 of 3 nodes reachable"),
            (&[leader, online, lost], "degraded: 2 of 3 nodes reachable"),
            (&[leader, "follower online 1001", lost], "degraded: 2 of 3 nodes reachable, a follower is lagging"),
            (&[leader, "follower loading"], "degraded: 2 of 2 nodes reachable, a follower is loading"),
            (&[leader, "learner unreachable"], "degraded: 1 of 1 node reachable, a learner is unreachable"),
            (&[online, lost, lost, "learner online"], "no leader: 1 of 3 nodes reachable"),
            (&[], "no leader: this node belongs to no cluster yet"),
        ] {
            assert_eq!(cluster(nodes).summary(), summary);
        }
    }

    #[test]
    fn refusal_of_locks_hides_no_missing_node() {
        for (other, health) in [("follower online", Health::RefusingLocks), ("follower loading", Health::Degraded)] {
            let node_warnings = [format!("The disk is full. {LOCKS_ARE_REFUSED}. Add disk space")].into();
            assert_eq!(ClusterStatus { node_warnings, ..cluster(&["leader online 0", other]) }.health(), health);
        }
    }

    #[test]
    fn status_survives_info() {
        let mut status = cluster(&["leader online 0", "follower unreachable", "learner loading 5"]);
        (status.nodes[0].address, status.nodes[0].feature_level) = (Some("[::1]:7000".to_owned()), Some(2));
        status.nodes[1].certificate = Some(CertificateExpiry { unix_s: 1_700_000_000 });
        status.nodes[2] = NodeStatus {
            priority: Some(0),
            sync_us: Some(900),
            round_trip_us: Some(70_000),
            ..status.nodes[2].clone()
        };
        status.source = Some(SourceStatus { address: "[::1]:1".into(), state: "following".into(), lag_ms: Some(7) });
        status.node_warnings = ["One: a, b", "Two"].map(str::to_owned).into();
        for status in [status, ClusterStatus::of_single_server(), cluster(&[])] {
            assert_eq!(ClusterStatus::from_info(&status.to_info()), Some(status));
        }
        assert_eq!(ClusterStatus::from_info("# Server\r\nredis_mode:sentinel\r\n"), None);
    }
}
