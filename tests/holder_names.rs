//! The clients that LOCKS names after the leader has changed.

use crate::cluster::{Cluster, ask};
use crate::harness::Connection;

/// A client with this name, after its request.
fn client(cluster: &Cluster, name: &str, request: &str) -> Connection {
    let mut client = cluster.connect_to_leader();
    assert_eq!(client.ask(&format!("CLIENT SETNAME {name}")), "+OK");
    assert!(client.ask(request).starts_with([':', '+']), "{request}");
    client
}

/// Whether the leader knows a lock of the client with this name.
fn is_named(cluster: &Cluster, name: &str) -> bool {
    let reply = ask(&mut cluster.connect_to_leader(), &format!("LOCKS LIST WITHNX CLIENT {name}")).expect("a reply");
    assert!(reply.starts_with('['), "{reply}");
    reply != "[]"
}

#[test]
fn planned_failovers_keep_all_clients_and_a_renewal_names_one_after_a_crash() {
    let mut cluster = Cluster::start("holders", Vec::new());
    cluster.make_leader(0);
    let holds = [
        ("dead", "LOCK a w1 PX 900000"),
        ("billing", "LOCK b w2 PX 900000"),
        ("session", "LOCK c w3 SESSION"),
        ("reader-1", "LOCK d w4 PX 900000 SHARED"),
        ("reader-2", "LOCK d w5 PX 900000 SHARED"),
        ("unlisted", "SET e w6 NX"),
    ];
    let [dead, _alive @ ..] = holds.map(|(name, request)| client(&cluster, name, request));
    drop(dead);
    for leader in [1, 2] {
        cluster.make_leader(leader);
        holds.iter().for_each(|(name, _)| assert!(is_named(&cluster, name), "{name} on node {leader}"));
    }
    cluster.kill(2);
    client(&cluster, "reconnected", "LOCK b w2 PX 900000 XX");
    assert!(is_named(&cluster, "reconnected"));
}
