//! Clients of a follower: long replies while the leader changes, and session locks.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON};
use crate::harness::Connection;
use std::io::{Read, Write};
use std::time::Duration;

/// More than the buffers of all sockets on the way can hold.
const VALUE_BYTES: usize = 24 << 20;

/// Sends `request` to the Sentinel port of the leader while the reply is on its way.
fn assert_long_reply_survives(request: &str) {
    let certificates = Certificates::new();
    let options = [certificates.args(0, "no"), vec!["--tls-cluster".to_owned(), "yes".to_owned()]].concat();
    let cluster = Cluster::start(&format!("forwarding-{request}"), options);
    let leader = cluster.leader();
    let mut client = Connection::to(cluster.ports[(leader + 1) % 3].0);
    client.send(&format!("EVAL \"return string.rep(string.rep('x', 1024), {})\" 0", VALUE_BYTES / 1024));
    client.socket.set_read_timeout(Some(SOON)).expect("an option");
    client.socket.peek(&mut [0]).expect("the start of the reply");
    let mut administrator = Connection::to(cluster.sentinel_ports[leader]);
    administrator.send(request);
    // The client is slower than the change.
    std::thread::sleep(Duration::from_millis(600));
    client.send("QUIT");
    let mut reply = Vec::new();
    client.socket.read_to_end(&mut reply).expect("the connection closes");
    assert_eq!(reply.len(), format!("${VALUE_BYTES}\r\n\r\n+OK\r\n").len() + VALUE_BYTES);
}

#[test]
fn a_long_reply_survives_failover() {
    assert_long_reply_survives("FAILOVER");
}

#[test]
fn a_long_reply_survives_the_shutdown_of_the_leader() {
    assert_long_reply_survives("SHUTDOWN");
}

#[test]
fn damaged_tls_record_at_a_follower_releases_no_session_lock() {
    let certificates = Certificates::new();
    let options = ["--tls-cluster", "yes", "--lock-session-timeout", "600"].map(str::to_owned);
    let cluster = Cluster::start("forwarding-damaged", [&certificates.args(0, "no")[..], &options].concat());
    let mut holder = certificates.connect(cluster.tls_ports[(cluster.leader() + 1) % 3], None);
    assert!(holder.ask("LOCK lock a SESSION").starts_with(':'));
    holder.socket.write_all(&[&[23, 3, 3, 0, 32][..], &[0; 32]].concat()).expect("open");
    assert_eq!(cluster.connect_to_leader().ask("LOCK lock b PX 1000 BLOCK 1000"), "nil");
}

#[test]
fn client_of_a_follower_that_does_not_read_keeps_its_session_lock() {
    let cluster = Cluster::start("forwarding-timeout", ["--lock-session-timeout", "2"].map(str::to_owned).to_vec());
    let mut holder = Connection::to(cluster.ports[(cluster.leader() + 1) % 3].0);
    assert!(holder.ask("LOCK lock a SESSION").starts_with(':'));
    holder.send(&format!("EVAL \"return string.rep('x', {VALUE_BYTES})\" 0"));
    let reply = cluster.connect_to_leader().ask_within("LOCK lock b PX 1000 BLOCK 6000", SOON);
    assert_eq!(reply.as_deref(), Some("nil"));
}
