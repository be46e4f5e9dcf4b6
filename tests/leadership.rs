//! When a cluster replaces its leader, and which node it prefers.

use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, info, send_signal, suspend, wait_for};
use nix::sys::signal::Signal;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Longer than a better node must wait.
const LASTING: Duration = Duration::from_secs(12);

/// Three nodes that all know each other's times.
fn start(name: &str, options: [&str; 3]) -> Cluster {
    let mut cluster = Cluster::new(name, Vec::new());
    for (node, options) in options.iter().enumerate() {
        cluster.options = options.split_whitespace().map(str::to_owned).collect();
        cluster.start_node(node);
    }
    wait_for_reports(&cluster);
    cluster
}

fn wait_for_reports(cluster: &Cluster) {
    for port in &cluster.sentinel_ports {
        wait_for("the reports", || {
            let nodes = Connection::to(*port).ask("INFO nodes");
            ["healthy", "round_trip_us=", "sync_us=", "lag="].map(|word| nodes.matches(word).count()) == [1, 2, 3, 3]
        });
    }
}

#[test]
fn stall_of_the_leader_closes_nothing_but_the_end_of_its_process_counts_at_once() {
    let mut cluster = start("leadership-stall", [""; 3]);
    // By a rolling restart, because the first election could wait for the timeout.
    cluster.options = vec!["--cluster-election-timeout".to_owned(), "5000".to_owned()];
    for node in 0..3 {
        cluster.make_leader((node + 2) % 3);
        cluster.kill(node);
        cluster.start_node(node);
    }
    wait_for_reports(&cluster);
    let leader = cluster.leader();
    let mut clients: Vec<_> = cluster.ports.iter().map(|(port, _)| Connection::to(*port)).collect();
    let terms: Vec<_> = clients.iter_mut().map(|client| info(client, "cluster_term")).collect();
    suspend(cluster.pid(leader));
    let mut new_client = Connection::to(cluster.ports[(leader + 1) % 3].0);
    new_client.send("PING");
    // Longer than each limit of the default timeout.
    sleep(Duration::from_millis(3200));
    send_signal(cluster.pid(leader), Signal::SIGCONT);
    assert_eq!(new_client.reply(), "+PONG");
    assert_eq!(clients.iter_mut().map(|client| info(client, "cluster_term")).collect::<Vec<_>>(), terms);

    let killed = Instant::now();
    cluster.kill(leader);
    cluster.leader();
    assert!(killed.elapsed() < Duration::from_millis(4500), "the election has waited for its timeout");
}

#[test]
fn leader_with_a_worse_priority_hands_over_unless_that_is_turned_off() {
    let [moving, staying] = ["yes", "no"].map(|moves| {
        let cluster = start(&format!("leadership-{moves}"), [&format!("--cluster-move-leader {moves}"); 3]);
        let (leader, mut client) = (cluster.leader(), cluster.connect_to_leader());
        assert_eq!(client.ask("CONFIG SET replica-priority 0"), "+OK");
        (cluster, leader, client)
    });
    sleep(LASTING);
    let (cluster, leader, mut client) = moving;
    wait_for("another leader", || cluster.leader() != leader);
    assert_eq!(client.ask("CONFIG GET replica-priority"), "[\"replica-priority\", \"100\"]");
    assert_eq!(staying.0.leader(), staying.1);
}

#[test]
fn choice_of_the_operator_stays_and_a_successor_is_chosen_by_priority() {
    let cluster = start("leadership-operator", ["--replica-priority 0", "", "--replica-priority 5"]);
    if cluster.leader() == 0 {
        cluster.make_leader(1);
    }
    cluster.make_leader(0);
    sleep(LASTING);
    assert_eq!(cluster.leader(), 0);
    for next in [2, 1, 2] {
        // A new leader chooses only among the nodes that have already answered it.
        wait_for_reports(&cluster);
        assert_eq!(Connection::to(cluster.sentinel_ports[0]).ask_within("FAILOVER", SOON).as_deref(), Some("+OK"));
        assert_eq!(cluster.leader(), next);
    }
}
