//! `cluster-enabled yes`: what clients of Redis Cluster learn from real servers.

use crate::certificates::Certificates;
use crate::cluster::Cluster;
use crate::directory::refusal;
use crate::harness::{Connection, Scratch, Server, wait_for};

const ENABLED: [&str; 2] = ["--cluster-enabled", "yes"];

/// The fields of the line in CLUSTER NODES for the node with this port.
fn node_fields(client: &mut Connection, port: u16) -> Vec<String> {
    let nodes = client.ask("CLUSTER NODES");
    let line = nodes.trim_matches('"').split("\\n").find(|line| line.contains(&format!(" 127.0.0.1:{port}@")));
    line.unwrap_or_else(|| panic!("{port} in {nodes}")).split(' ').map(str::to_owned).collect()
}

#[test]
fn each_node_describes_one_shard_and_follows_its_leader() {
    let mut cluster = Cluster::start("cluster-mode", ENABLED.map(str::to_owned).to_vec());
    let old = cluster.leader();
    let [port, other] = [old, (old + 1) % 3].map(|node| cluster.ports[node].0);
    wait_for("the follower forwards", || Connection::to(other).ask("PING") == "+PONG");
    let mut client = Connection::to(other);
    let (master, replica) = (node_fields(&mut client, port), node_fields(&mut client, other));
    assert_eq!([&master[2], &master[8], &replica[2], &replica[3]], ["master", "0-16383", "myself,slave", &master[0]]);
    assert_eq!((client.ask("CLUSTER MYID"), replica[0].len()), (format!("\"{}\"", replica[0]), 40));
    let managed = Connection::to(cluster.sentinel_ports[old]).ask("CLUSTER NODES");
    assert!(managed.contains(&master[0][24..]) && !managed.contains(&master[0]), "{managed}");

    cluster.kill(old);
    let new = cluster.leader();
    let mut client = cluster.connect_to_leader();
    let (failed, next) = (node_fields(&mut client, port), node_fields(&mut client, cluster.ports[new].0));
    assert_eq!([&failed[2], &failed[7], &next[2]], ["slave,fail", "disconnected", "myself,master"]);
    assert!(next[6].parse::<u64>().expect("an epoch") > master[6].parse().expect("an epoch"));
    assert!(!client.ask("CLUSTER SLOTS").contains(&master[0]));

    cluster.kill(new);
    let last = cluster.ports[3 - old - new].0;
    let error = Connection::to(last).ask("CLUSTER SLOTS");
    assert_eq!(error, "-CLUSTERDOWN The cluster is down (no leader: 1 of 3 nodes reachable)");
}

#[test]
fn clients_with_tls_get_the_port_for_tls() {
    let certificates = Certificates::new();
    let options = [certificates.args(0, "no"), ["--tls-cluster", "yes", ENABLED[0], ENABLED[1]].map(Into::into).into()];
    let cluster = Cluster::start("cluster-mode-tls", options.concat());
    let leader = cluster.leader();
    let master = |port| format!("[[:0, :16383, [\"127.0.0.1\", :{port}, ");
    for node in 0..3 {
        let (port, tls_port) = (cluster.ports[node].0, cluster.tls_ports[node]);
        wait_for("the node serves", || Connection::to(port).ask("PING") == "+PONG");
        assert!(Connection::to(port).ask("CLUSTER SLOTS").starts_with(&master(cluster.ports[leader].0)));
        let slots = certificates.connect(tls_port, None).ask("CLUSTER SLOTS");
        assert!(slots.starts_with(&master(cluster.tls_ports[leader])), "{slots}");
    }
}

#[test]
fn scan_of_a_slot_finds_each_key_once() {
    let server = Server::start(&ENABLED);
    let mut client = server.connect();
    let fill = "for i = 1, 10000 do redis.call('mset', '{foo}' .. i, 1, '{bar}' .. i, 1) end";
    assert_eq!(client.ask(&format!("EVAL \"{fill}\" 0")), "nil");
    assert_eq!(client.ask("CLUSTER COUNTKEYSINSLOT 12182"), ":10000");
    assert_eq!(client.ask("CLUSTER GETKEYSINSLOT 12182 9000").matches("{foo}").count(), 9000);
}

#[test]
fn node_of_a_redis_cluster_does_not_become_a_single_server() {
    let dir = Scratch::new("redis-cluster-node");
    let line = |id: &str, flags| format!("{} 127.0.0.1:700{id}@1700{id} {flags} - 0 0 1 connected\n", id.repeat(40));
    let nodes = line("1", "myself,master") + &line("2", "master") + "vars currentEpoch 2 lastVoteEpoch 0\n";
    std::fs::write(dir.path().join("nodes.conf"), nodes).expect("a file");
    let error = refusal(&[&ENABLED[..], &["--dir", dir.text()]].concat());
    assert!(error.contains("belongs to a Redis Cluster of 2 nodes"), "{error}");
}
