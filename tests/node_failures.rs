//! Session locks, leases and backups when a node of a cluster stops, fails or hangs.

use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, Server};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::time::Duration;

fn signal(cluster: &Cluster, node: usize, signal: Signal) {
    kill(Pid::from_raw(cluster.pid(node).cast_signed()), signal).expect("it runs");
}

#[test]
fn session_lock_outlives_the_follower_that_forwards_its_connection() {
    let mut cluster = Cluster::start("forwarded-session", vec!["--lock-session-timeout".to_owned(), "60".to_owned()]);
    for stop in [Signal::SIGKILL, Signal::SIGTERM] {
        let follower = (cluster.leader() + 1) % 3;
        let [mut holder, mut leaving] = [(); 2].map(|()| Connection::to(cluster.ports[follower].0));
        let token = holder.ask(&format!("LOCK {stop} a SESSION"));
        assert!(token.starts_with(':') && leaving.ask("LOCK left a SESSION").starts_with(':'));
        drop(leaving);
        let mut other = cluster.connect_to_leader();
        assert!(other.ask_within("LOCK left b PX 1 BLOCK 0", SOON).is_some_and(|reply| reply.starts_with(':')));
        signal(&cluster, follower, stop);
        cluster.wait_for_exit(follower);
        assert_eq!(other.ask(&format!("LOCK {stop} b PX 1000 BLOCK 500")), "nil");
        assert_eq!(other.ask(&format!("LOCK {stop} a SESSION XX")), token);
        cluster.start_node(follower);
        while Connection::to(cluster.ports[follower].0).ask("PING") != "+PONG" {}
    }
}

#[test]
fn leases_do_not_run_while_the_leader_hangs_and_no_other_node_can_lead() {
    let mut cluster = Cluster::start("hanging-leader", Vec::new());
    let leader = cluster.leader();
    cluster.kill((leader + 1) % 3);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 4000"), "+OK");
    signal(&cluster, leader, Signal::SIGSTOP);
    std::thread::sleep(Duration::from_millis(4500));
    signal(&cluster, leader, Signal::SIGCONT);
    assert_eq!(cluster.connect_to_leader().ask("GET lock"), "\"a\"");
}

#[test]
fn export_of_a_node_has_the_newest_lock_with_its_lease_after_an_outage() {
    let mut cluster = Cluster::start("export-node", Vec::new());
    assert_eq!(cluster.connect_to_leader().ask("SET before 1"), "+OK");
    (0..3).for_each(|node| cluster.kill(node));
    std::thread::sleep(Duration::from_secs(4));
    (0..3).for_each(|node| cluster.start_node(node));
    let leader = cluster.leader();
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    (0..3).for_each(|node| cluster.kill(node));
    let node_dir = format!("{}/{leader}", cluster.dir.text());
    let (done, output) =
        crate::export::export(&cluster.dir, "appendonlydir", &["--appendonly", "yes", "--dir", &node_dir]);
    assert!(done, "{output}");
    let server = Server::start(&["--appendonly", "yes", "--dir", cluster.dir.text()]);
    let ttl_ms: i64 = server.connect().ask("PTTL lock")[1..].parse().expect("a number");
    assert!((596_000..=600_100).contains(&ttl_ms), "{ttl_ms}");
}
