//! `holdfast members` and `holdfast failover`. The Sentinel ports of these clusters have random numbers.

use super::{Ended, Running, client, run, url};
use crate::certificates::Certificates;
use crate::cluster::Cluster;
use crate::harness::{Server, wait_for};

pub(super) fn on(cluster: &Cluster, node: usize, words: &str) -> Ended {
    run(&mut client(cluster.ports[node].0, words))
}

pub(super) fn address(cluster: &Cluster, node: usize) -> String {
    format!("127.0.0.1:{}", cluster.ports[node].0)
}

fn add(cluster: &Cluster, node: usize) -> String {
    format!("members add {}@{} --json", address(cluster, node), cluster.ports[node].1)
}

pub(super) fn start(name: &str, options: Vec<String>) -> Cluster {
    let cluster = Cluster::start(name, options);
    wait_for("the cluster is not healthy", || on(&cluster, 0, "status").code == 0);
    cluster
}

#[test]
fn nodes_are_replaced_promoted_and_removed_through_a_port_for_clients() {
    let mut cluster = start("shell-members", Vec::new());
    cluster.destroy(2);
    cluster.start_node(2);
    let added = on(&cluster, 0, &add(&cluster, 2)).json();
    let members = on(&cluster, 1, "members --json").json();
    let members = members.as_array().expect("an array");
    assert!(members.len() == 3 && members.iter().any(|node| node["id"] == added["id"] && node["role"] != "learner"));

    let (new, id) = (address(&cluster, 2), added["id"].as_str().expect("an id"));
    // On a busy machine the node may not take over in time.
    wait_for("it does not lead", || on(&cluster, 0, &format!("failover {new}")).output == format!("{new} leads.\n"));
    assert_eq!(on(&cluster, 0, &format!("failover {id} --json")).json()["leader"], *new);

    on(&cluster, 0, "members remove 127.0.0.1").assert_failure(64, "give a port or an id");
    on(&cluster, 0, "members remove 127.0.0.1:1").assert_failure(1, "is no member");
    on(&cluster, 0, "members reset --yes").assert_failure(1, "has a leader");
    let remove = format!("members remove localhost:{}", cluster.ports[2].0);
    wait_for("it stays", || on(&cluster, 2, &remove).code == 0);
    cluster.wait_for_exit(2);
    assert!(!on(&cluster, 0, "members").output.contains(id));
}

#[test]
fn errors_after_the_loss_of_a_majority_lead_to_the_reset() {
    let mut cluster = start("shell-reset", Vec::new());
    [1, 2].into_iter().for_each(|node| cluster.destroy(node));
    [1, 2].into_iter().for_each(|node| cluster.start_node(node));
    wait_for("a node still leads", || on(&cluster, 0, "status").code == 2);
    for running in [&*add(&cluster, 1), "lock k -- true"].map(|it| Running::start(&mut client(cluster.ports[0].0, it)))
    {
        running.end().assert_failure(69, "members reset");
    }
    on(&cluster, 0, "members reset").assert_failure(64, "--yes");
    assert_eq!(on(&cluster, 0, "members reset --yes --json").json()["address"], address(&cluster, 0));
    cluster.wait_for_exit(0);
    cluster.start_node(0);
    assert_eq!(on(&cluster, 0, &add(&cluster, 1)).json()["address"], address(&cluster, 1));
}

#[test]
fn password_of_a_tls_connection_is_not_sent_to_a_plain_port() {
    let certificates = Certificates::new();
    let cluster = start("shell-plain-sentinel", certificates.args(1, "no"));
    let (port, ca) = (cluster.tls_ports[cluster.leader()], certificates.path("ca.crt"));
    let words = format!("failover --url rediss://:secret@localhost:{port} --cacert {ca}");
    on(&cluster, 0, &words).assert_failure(64, "tls-sentinel");
}

#[test]
fn addresses_of_two_clusters_are_refused() {
    let (cluster, one, other) = (start("shell-two", Vec::new()), Server::start(&[]), Server::start(&[]));
    let with =
        |ports: [u16; 2], words: &str| run(client(one.port, words).env("HOLDFAST_URL", ports.map(url).join(",")));
    for words in ["status", "locks", "unlock k", "failover"] {
        with([cluster.ports[0].0, one.port], words).assert_failure(64, "not nodes of the same cluster");
    }
    with([one.port, other.port], "status").assert_failure(64, "not nodes of the same cluster");
    with([cluster.ports[0].0, cluster.ports[1].0], "locks --json").assert_is(0, "[]\n");
    with([one.port, one.port], "members").assert_failure(1, "is a single server");
}
