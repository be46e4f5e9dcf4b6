//! What a node of a cluster tells systemd, and the files of the Debian package. `redis-tests/install` installs them.

use crate::cluster::{Cluster, SOON};
use crate::harness::Connection;
use std::os::unix::net::UnixDatagram;

const READY: &str = "READY=1\nSTATUS=Ready to accept connections";

/// The service manager of node 0.
struct Manager(UnixDatagram);

impl Manager {
    /// Starts node 0.
    fn start(cluster: &mut Cluster) -> Self {
        let path = cluster.dir.path().join("notify");
        let _ = std::fs::remove_file(&path);
        let socket = UnixDatagram::bind(&path).expect("a free address");
        socket.set_read_timeout(Some(SOON)).expect("an option");
        cluster.notify_socket = Some(path);
        cluster.start_node(0);
        cluster.notify_socket = None;
        let manager = Self(socket);
        assert_eq!(manager.next(), "STATUS=Loading the data");
        manager
    }

    fn next(&self) -> String {
        let mut buf = [0; 1000];
        let count = self.0.recv(&mut buf).expect("a notification");
        String::from_utf8_lossy(&buf[..count]).trim_end().to_owned()
    }

    fn wait_until_caught_up(&self) {
        while self.next() != READY {}
    }
}

#[test]
fn first_node_is_ready_before_the_bootstrap_but_not_without_a_majority() {
    let mut cluster = Cluster::new("systemd-majority", Vec::new());
    let manager = Manager::start(&mut cluster);
    assert_eq!(manager.next(), "READY=1\nSTATUS=Waiting for the other nodes to bootstrap the cluster");
    (1..3).for_each(|node| cluster.start_node(node));
    manager.wait_until_caught_up();
    // Node 1 must belong to the cluster before it is killed.
    cluster.make_leader(1);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a"), "+OK");

    (0..3).for_each(|node| cluster.kill(node));
    let manager = Manager::start(&mut cluster);
    assert!(manager.next().starts_with("STATUS=Waiting for a leader"));
    cluster.start_node(1);
    manager.wait_until_caught_up();
    assert_eq!(cluster.connect_to_leader().ask("GET lock"), "\"a\"");
}

#[test]
fn last_node_is_ready_before_an_administrator_allows_the_bootstrap() {
    let mut cluster = Cluster::new("systemd-bootstrap", ["--cluster-bootstrap", "no"].map(str::to_owned).to_vec());
    (1..3).for_each(|node| cluster.start_node(node));
    let manager = Manager::start(&mut cluster);
    assert_eq!(manager.next(), "READY=1\nSTATUS=Waiting for the other nodes to bootstrap the cluster");
}

#[test]
fn node_is_ready_only_with_the_data_of_the_leader() {
    let mut cluster = Cluster::start("systemd-data", ["--enable-debug-command", "local"].map(str::to_owned).to_vec());
    let digest = |cluster: &Cluster, node: usize| Connection::to(cluster.sentinel_ports[node]).ask("DEBUG DIGEST");
    cluster.make_leader(1);
    cluster.kill(0);
    let mut client = cluster.connect_to_leader();
    for key in 0..20 {
        assert_eq!(client.ask(&format!("SET {key} {}", "x".repeat(50_000))), "+OK");
    }
    let expected = digest(&cluster, cluster.leader());
    Manager::start(&mut cluster).wait_until_caught_up();
    assert_eq!(digest(&cluster, 0), expected);

    // A node that has lost its files is no founder, because the other nodes have a cluster.
    cluster.make_leader(1);
    cluster.destroy(0);
    let manager = Manager::start(&mut cluster);
    assert!(manager.next().starts_with("STATUS=Not a member"));
    let meet = format!("CLUSTER MEET 127.0.0.1 {} {}", cluster.ports[0].0, cluster.ports[0].1);
    let mut leader = Connection::to(cluster.sentinel_ports[cluster.leader()]);
    assert_eq!(leader.ask_within(&meet, SOON).as_deref(), Some("+OK"));
    manager.wait_until_caught_up();
    assert_eq!(digest(&cluster, 0), expected);
}

/// Without the marker, cargo-deb cannot add the commands that restart and stop the service.
#[test]
fn scripts_of_the_debian_package_have_the_marker_of_cargo_deb() {
    for script in [include_str!("../src/node/server/debian/postinst"), include_str!("../src/node/server/debian/postrm")]
    {
        assert!(script.lines().any(|line| line == "#DEBHELPER#"));
    }
}
