//! What the clients of a node see while it loads its data, and until it has caught up.

use crate::cluster::{Cluster, SOON, ask};
use crate::harness::{Connection, free_port, send_signal, suspend, wait_for};
use crate::http::request;
use nix::sys::signal::Signal;
use std::time::{Duration, Instant};

/// A cluster whose nodes need seconds to load, on a machine of any speed: the log has as many slow writes as the leader
/// has run in that time. Its stored password is `new`, and that of its files is `old`.
fn with_slow_log(name: &str) -> (Cluster, usize) {
    let cluster = Cluster::start(name, vec!["--requirepass".to_owned(), "old".to_owned()]);
    wait_for("the password is removed", || {
        let mut client = Connection::to(cluster.ports[0].0);
        ask(&mut client, "AUTH old");
        ask(&mut client, "CONFIG SET requirepass \"\"").as_deref() == Some("+OK")
    });
    let leader = cluster.leader();
    let (mut client, mut busy) = (Connection::to(cluster.ports[leader].0), Duration::ZERO);
    let fill = "EVAL \"for n = 1, 20000 do redis.call('sadd', 'set', 'm' .. n) end\" 0";
    assert_eq!(client.ask_within(fill, SOON).as_deref(), Some("nil"));
    while busy < Duration::from_secs(3) {
        let start = Instant::now();
        assert_eq!(client.ask_within("SUNIONSTORE copy set set", SOON).as_deref(), Some(":20000"));
        busy += start.elapsed();
    }
    assert_eq!(client.ask("CONFIG SET requirepass new"), "+OK");
    for port in &cluster.sentinel_ports {
        wait_for("the node has applied all entries", || Connection::to(*port).ask("AUTH new") == "+OK");
    }
    // Each node stores with this entry that the one before is committed.
    assert_eq!([client.ask("SET key value"), client.ask("WAIT 2 0")], ["+OK", ":2"]);
    (cluster, leader)
}

fn wait_for_login(port: u16) {
    wait_for("a leader serves the port", || ask(&mut Connection::to(port), "AUTH new").as_deref() == Some("+OK"));
}

#[test]
fn node_that_starts_forwards_clients_and_checks_no_login_with_its_files() {
    let (mut cluster, leader) = with_slow_log("loading-start");
    let (node, http) = ((leader + 1) % 3, free_port());
    cluster.kill(node);
    cluster.options.extend(["--http-port".to_owned(), http.to_string()]);
    cluster.start_node(node);
    let mut administrator = Connection::to(cluster.sentinel_ports[node]);
    administrator.send("AUTH old");
    wait_for_login(cluster.ports[node].0);
    assert_eq!(administrator.reply_within(Duration::from_millis(1)), None, "the node still loads");
    assert!(administrator.reply_within(SOON).is_some_and(|reply| reply.starts_with("-WRONGPASS")));
    wait_for("the node is ready", || request(http, "GET /readyz", "Host: localhost\r\n").starts_with("HTTP/1.1 200"));
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start_node(node);
    let mut client = Connection::to(cluster.ports[node].0);
    client.send_raw(b"AUTH old\r\nINFO nodes\r\n");
    let reply = client.reply_within(SOON).expect("a reply");
    assert!(reply.starts_with("-READONLY") || reply.starts_with("-WRONGPASS"), "{reply}");
}

#[test]
fn deposed_leader_closes_its_connections_before_it_has_loaded() {
    let (cluster, leader) = with_slow_log("loading-deposed");
    let mut client = Connection::to(cluster.ports[leader].0);
    assert_eq!(client.ask("AUTH new"), "+OK");
    suspend(cluster.pid(leader));
    wait_for_login(cluster.ports[(leader + 1) % 3].0);
    send_signal(cluster.pid(leader), Signal::SIGCONT);
    assert!(client.is_closed_within(SOON));
    wait_for_login(cluster.ports[leader].0);
    let mut administrator = Connection::to(cluster.sentinel_ports[leader]);
    assert_eq!(administrator.ask("AUTH new"), "+OK");
    assert!(administrator.ask("INFO nodes").contains("loading"));
}

#[test]
fn node_is_ready_when_it_has_what_was_written_in_its_absence() {
    let (mut cluster, http) = (Cluster::start("loading-ready", Vec::new()), free_port());
    let (node, mut client) = ((cluster.leader() + 1) % 3, cluster.connect_to_leader());
    assert_eq!([client.ask("SET key value"), client.ask("WAIT 2 0")], ["+OK", ":2"]);
    cluster.kill(node);
    for _ in 0..200 {
        assert_eq!(client.ask("EVAL \"return redis.call('set', 'key', string.rep('x', 100000))\" 0"), "+OK");
    }
    cluster.options = vec!["--http-port".to_owned(), http.to_string()];
    cluster.start_node(node);
    wait_for("the node is ready", || request(http, "GET /readyz", "Host: localhost\r\n").starts_with("HTTP/1.1 200"));
    // It can confirm nothing more from now on.
    suspend(cluster.pid(node));
    assert_eq!(client.ask("WAIT 2 500"), ":2");
}
