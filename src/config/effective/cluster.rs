//! The settings for a cluster.

use super::addresses;
use crate::base::limits::{ELECTION_TIMEOUT_MS_MAX, ELECTION_TIMEOUT_MS_MIN};
use crate::config::discovery::master_name;
use crate::config::leadership::MoveLeader;
use crate::config::table::{I32, SettingSpec, checked, int, one_of, row, text, yes_no};
use crate::config::transition::parse_level_max;
use crate::config::value::Kind;

pub(super) const REPLICAS: &[SettingSpec] = &[
    int("min-replicas-to-write", "0", 0, I32)
        .alias("min-slaves-to-write")
        .replicated()
        .effect(|s, v| s.min_replicas_to_write = v.int() as u32)
        .about(
            "Reject writes while fewer other nodes have responded in the last second. Each reply waits for a quorum \
             anyway.",
        ),
    int("min-replicas-max-lag", "10", 0, I32)
        .alias("min-slaves-max-lag")
        .replicated()
        .effect(|s, v| s.min_replicas_max_lag_s = v.int() as u32)
        .about("0 turns `min-replicas-to-write` off. Other values make no difference."),
];

pub(super) const CLUSTER: &[SettingSpec] = &[
    row("cluster-nodes", "", Kind::Nodes).immutable().effect(|s, v| s.cluster.nodes = addresses(v)).about(
        "The addresses of all nodes. Changing them later does not [add or remove \
         nodes](../operating/cluster.md#add-and-remove-nodes).",
    ),
    yes_no("cluster-bootstrap", "yes").immutable().effect(|s, v| s.cluster_bootstrap = v.bool()).about(
        "With `no`, only [`holdfast members bootstrap`](../operating/cluster.md#prevent-an-unwanted-bootstrap) forms \
         a new cluster.",
    ),
    yes_no("cluster-rejoin", "no").immutable().effect(|s, v| s.cluster_rejoin = v.bool()).about(
        "A node that starts empty [replaces the \
         member](../operating/cluster.md#replace-a-node-that-has-lost-its-files) at its address.",
    ),
    int("cluster-port", "0", 0, 65535)
        .immutable()
        .effect(|s, v| s.cluster.port = v.int() as u16)
        .about("The port for Raft and other traffic between nodes; 0: `port` + 10000."),
    int("sentinel-port", "-1", -1, 65535)
        .immutable()
        .effect(|s, v| s.cluster.sentinel_port = u16::try_from(v.int()).ok())
        .about(
            "The port for Sentinel clients and for management; -1: `port` + 20000; 0: none. Its offset from `port` \
             must be the same on all nodes.",
        ),
    yes_no("cluster-enabled", "no").immutable().effect(|s, v| s.cluster_enabled = v.bool()).about(
        "Serve [clients of Redis Cluster](../guides/redis-clients.md#redis-cluster-clients), as one shard with \
         all slots. It does not form a cluster: `cluster-nodes` does.",
    ),
    checked("sentinel-master-name", "mymaster", master_name)
        .immutable()
        .effect(|s, v| s.sentinel_master_name = v.text().to_vec())
        .about("The master name that Sentinel clients look up."),
    yes_no("sentinel-open-lookup", "no")
        .immutable()
        .effect(|s, v| s.sentinel_open_lookup = v.bool())
        .about("Sentinel clients find the leader without a login. Management still needs one."),
    yes_no("tls-sentinel", "no").immutable().effect(|s, v| s.tls_sentinel = v.bool()).about(
        "The Sentinel port uses TLS, and sends clients to `tls-port`; `port 0` implies it. The offset between \
         `tls-port` and `port` must be the same on all nodes.",
    ),
    yes_no("cluster-always-master", "no").immutable().effect(|s, v| s.cluster_always_master = v.bool()).about(
        "`ROLE`, `INFO` and `HELLO` say `master` on each node, for clients that refuse a replica. The Sentinel \
         port then lists no replicas.",
    ),
    text("cluster-announce-ip", "")
        .effect(|s, v| s.cluster.announce_ip = String::from_utf8_lossy(v.text()).into_owned())
        .about("The host at which others can reach this node. By default, the other nodes detect it."),
    int("cluster-announce-port", "0", 0, 65535)
        .effect(|s, v| s.cluster.announce_port = v.int() as u16)
        .about("The same for the client port."),
    int("cluster-announce-bus-port", "0", 0, 65535)
        .effect(|s, v| s.cluster.announce_bus_port = v.int() as u16)
        .about("The same for the cluster port."),
    text("cluster-config-file", "nodes.conf").immutable().effect(|s, v| s.cluster.config_file = v.path()).about(
        "The file in `dir` with the id of the node and the members of its cluster. Never copy it to another node.",
    ),
    text("masterauth", "").sensitive().effect(|s, v| s.cluster.secret = v.text().to_vec()).about(
        "The shared secret with which nodes authenticate each other. It is required if clients need a password.",
    ),
    yes_no("tls-cluster", "no")
        .effect(|s, v| s.cluster.tls = v.bool())
        .about("The nodes [encrypt their connections](../operating/security.md#tls) with `tls-cert-file`."),
    int("cluster-election-timeout", "1000", ELECTION_TIMEOUT_MS_MIN, ELECTION_TIMEOUT_MS_MAX)
        .immutable()
        .effect(|s, v| s.election_timeout_ms = v.int())
        .about(
            "How many milliseconds the other nodes wait for a silent leader before they elect a new one. If its \
             process has crashed, they do so immediately.",
        ),
    one_of("cluster-move-leader", "yes", &["yes", "disk-only", "no"])
        .replicated()
        .effect(|s, v| s.move_leader = MoveLeader::of(v.choice()))
        .about(
            "Whether the leader automatically hands over to a [better \
             node](../operating/cluster.md#which-node-leads); `disk-only`: only if its disk is full or hangs.",
        ),
    int("replica-priority", "100", 0, I32)
        .alias("slave-priority")
        .effect(|s, v| s.replica_priority = v.int() as u32)
        .about(
            "The node with the lowest value is preferred as the leader. One with 0 leads only while no other node \
             can.",
        ),
    text("masterauth-alternate", "")
        .sensitive()
        .immutable()
        .effect(|s, v| s.alternate_secret = v.text().to_vec())
        .about(
            "A second secret that the node accepts while you rotate `masterauth`; `nopass` stands for nodes without a \
             secret.",
        ),
    yes_no("tls-cluster-optional", "no")
        .immutable()
        .effect(|s, v| s.tls_cluster_optional = v.bool())
        .about("The node accepts other nodes with and without TLS, while you change `tls-cluster`."),
    checked("cluster-feature-level-max", "-1", |text| parse_level_max(text).map(drop))
        .immutable()
        .effect(|s, v| s.feature_level_max = parse_level_max(v.text()).expect("the value was checked"))
        .about(
            "Keeps the cluster at this [feature level](../operating/upgrade.md#feature-levels), which must be at \
             least 12, so that you can roll back an upgrade; -1: no limit.",
        ),
];
