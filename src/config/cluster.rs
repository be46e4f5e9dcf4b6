//! Settings of a node of a cluster.

use super::{Config, ConfigError, Given, Settings};
use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;
use std::path::PathBuf;

/// The cluster port of a node is its port plus this number, as in Redis.
const CLUSTER_PORT_OFFSET: u16 = 10_000;
/// The same for the Sentinel port: 26379 if the port is 6379.
pub(super) const SENTINEL_PORT_OFFSET: u16 = 20_000;

/// What every node of a cluster needs.
const REQUIRED: [(&str, &[u8]); 2] = [("appendonly", b"yes"), ("appendfsync", b"always")];

/// What CONFIG SET cannot change on a node of a cluster: other nodes know it, or safety depends on it.
pub(super) const FIXED: [&str; 11] = [
    "appendonly",
    "appendfsync",
    "bind",
    "port",
    "tls-port",
    "masterauth",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-bus-port",
    "tls-cluster",
    "tls-replication",
];

/// The settings `cluster-..`, `masterauth` and `tls-cluster`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    /// The addresses of all nodes; empty on a single server. holdfast's own.
    pub(crate) nodes: Vec<String>,
    /// The port for other nodes; 0 means [`Settings::main_port`] plus 10000.
    pub(crate) port: u16,
    /// The port for clients that look for the leader; 0 means none, and `None` [`Settings::main_port`] plus 20000.
    pub(crate) sentinel_port: Option<u16>,
    /// The host by which other nodes reach this one; empty if they know it.
    pub(crate) announce_ip: String,
    /// The port that clients of this node use; 0 if other nodes know it.
    pub(crate) announce_port: u16,
    /// The cluster port by which other nodes reach this one; 0 if they know it.
    pub(crate) announce_bus_port: u16,
    /// Name of the file in `dir` that contains the membership.
    pub(crate) config_file: PathBuf,
    /// The secret that the nodes share; empty means none.
    pub(crate) secret: Vec<u8>,
    /// Whether the nodes encrypt their connections. They use the settings `tls-..`.
    pub(crate) tls: bool,
}

/// Where a node can be reached. The host may be a name.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct NodeAddress {
    /// A name or an IP address, without brackets.
    pub(crate) host: String,
    /// The port for clients.
    pub(crate) port: u16,
    /// The port for other nodes.
    pub(crate) cluster_port: u16,
}

impl NodeAddress {
    /// Reads `host[:port][@cluster-port]`. An IPv6 address before a port needs brackets. `None` if it is invalid.
    pub(crate) fn parse(text: &str, default_port: u16, default_cluster_port: Option<u16>) -> Option<Self> {
        let (text, cluster_port) = match text.rsplit_once('@') {
            Some((text, port)) => (text, Some(port.parse().ok()?)),
            None => (text, default_cluster_port),
        };
        let (host, port) = match text.strip_prefix('[').and_then(|text| text.split_once(']')) {
            Some((host, "")) => (host, None),
            Some((host, port)) => (host, Some(port.strip_prefix(':')?)),
            None => match text.rsplit_once(':') {
                Some((host, port)) if !host.contains(':') => (host, Some(port)),
                _ => (text, None),
            },
        };
        let port: u16 = port.map_or(Some(default_port), |port| port.parse().ok())?;
        let cluster_port = cluster_port.or_else(|| port.checked_add(CLUSTER_PORT_OFFSET))?;
        let is_valid = !host.is_empty() && !host.contains(|c: char| c.is_whitespace()) && port > 0 && cluster_port > 0;
        is_valid.then(|| Self { host: host.to_owned(), port, cluster_port })
    }
}

impl Display for NodeAddress {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { host, port, cluster_port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}@{cluster_port}")
        } else {
            write!(f, "{host}:{port}@{cluster_port}")
        }
    }
}

impl Settings {
    /// Whether this server is a node of a cluster.
    pub(crate) fn is_clustered(&self) -> bool {
        !self.cluster.nodes.is_empty()
    }

    /// How many other nodes have each change on disk before its client gets the reply.
    pub(crate) fn safe_replicas(&self) -> i64 {
        (self.cluster.nodes.len() / 2) as i64
    }

    /// The port for other nodes; 0 on a single server.
    pub(crate) fn cluster_port(&self) -> u16 {
        match self.cluster.port {
            _ if !self.is_clustered() => 0,
            0 => self.main_port().saturating_add(CLUSTER_PORT_OFFSET),
            port => port,
        }
    }

    /// The port for clients that look for the leader; 0 if there is none, and on a single server.
    pub(crate) fn sentinel_port(&self) -> u16 {
        if !self.is_clustered() {
            return 0;
        }
        let default = || self.main_port().checked_add(SENTINEL_PORT_OFFSET);
        self.cluster.sentinel_port.or_else(default).unwrap_or_default()
    }

    /// The addresses in `cluster-nodes`.
    pub(crate) fn cluster_nodes(&self) -> Vec<NodeAddress> {
        let cluster_port = Some(self.cluster.port).filter(|port| *port > 0);
        let parse = |text: &String| NodeAddress::parse(text, self.main_port(), cluster_port);
        self.cluster.nodes.iter().filter_map(parse).collect()
    }
}

impl Config {
    /// At the end of a load: sets what a node of a cluster needs.
    pub(super) fn complete_cluster(&mut self) -> Result<(), ConfigError> {
        if !self.is_clustered() {
            let why = "--restore-users is only for a node of a cluster. A single server uses the users of its files";
            return if self.restore_users { Err(ConfigError::Other(why.to_owned())) } else { Ok(()) };
        }
        if self.repair {
            return Err(ConfigError::Other(
                "A node of a cluster cannot start with --repair: the other nodes rely on the records that it would \
                 remove. Empty its `dir`, start it, and run the command `holdfast members add` that it logs"
                    .to_owned(),
            ));
        }
        let is_too_high = self.cluster.port == 0 && self.main_port() > u16::MAX - CLUSTER_PORT_OFFSET;
        // Everything else in the addresses was checked.
        if is_too_high || self.cluster_nodes().len() < self.cluster.nodes.len() {
            return Err(ConfigError::Other(
                "Redis port number too high for cluster mode. The cluster port is the port plus 10000. Choose a port \
                 below 55536, or set cluster-port"
                    .to_owned(),
            ));
        }
        if self.sentinel_uses_tls() && self.port != 0 && self.tls.port == 0 {
            return Err(ConfigError::Other("`tls-sentinel yes` needs `tls-port`: clients continue there".to_owned()));
        }
        if self.tls_replication && !self.cluster.tls {
            let why = "`tls-replication yes` needs `tls-cluster yes`, because the nodes replicate on the cluster port";
            return Err(ConfigError::Other(why.to_owned()));
        }
        let has_only_tls = self.port == 0 && self.tls.port != 0;
        if has_only_tls && !self.given.contains(Given::TLS_CLUSTER) && !self.tls_cluster_optional {
            return Err(ConfigError::Other(
                "This node accepts clients only with TLS, but would send all data to the other nodes without it. For \
                 a new cluster, set `tls-cluster yes`. If the cluster already runs without that option, set \
                 `tls-cluster no` first, and then turn on TLS with `tls-cluster-optional`"
                    .to_owned(),
            ));
        }
        for (name, value) in REQUIRED {
            self.replace(name, value);
        }
        Ok(())
    }

    /// A warning if `bind` keeps the nodes on other machines from connecting to this one.
    pub(crate) fn bind_warning(&self) -> Option<String> {
        let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let is_closed = self.bind.iter().all(|address| is_local(address.trim_start_matches('-')));
        let remote = self.cluster_nodes().into_iter().find(|node| is_closed && !is_local(&node.host))?;
        Some(format!(
            "`bind {}` accepts connections only on the loopback interface, but `cluster-nodes` lists {}, so the nodes \
             cannot reach each other. Add this machine's address to `bind`, or use `bind * -::*`",
            self.bind.join(" "),
            remote.host
        ))
    }

    /// The setting `cluster-rejoin`.
    pub(crate) fn rejoins_cluster(&self) -> bool {
        self.cluster_rejoin
    }

    /// The setting `cluster-bootstrap`.
    pub(crate) fn bootstraps_cluster(&self) -> bool {
        self.cluster_bootstrap
    }

    /// Sets the number of databases, which a cluster fixes when it is bootstrapped.
    pub(crate) fn set_databases(&mut self, databases: usize) {
        self.replace("databases", databases.to_string().as_bytes());
    }

    /// Refuses changes that CONFIG SET must not make on a node of a cluster.
    pub(super) fn check_cluster(&self, changed: &[&'static str]) -> Result<(), ConfigError> {
        let fixed = changed.iter().find(|name| self.is_clustered() && FIXED.contains(name));
        fixed.map_or(Ok(()), |name| {
            let required = REQUIRED.iter().find(|(required, _)| required == name);
            let why = required.map_or("it can't be changed on a node of a cluster".to_owned(), |(_, value)| {
                format!("a node of a cluster needs the value '{}'", String::from_utf8_lossy(value))
            });
            Err(ConfigError::Set { name: (*name).to_owned(), why })
        })
    }
}
