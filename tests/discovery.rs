//! What the nodes of a cluster tell clients about each other, and that a member never serves alone.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, Server, command, free_port, send_signal, wait_for};
use nix::sys::signal::Signal;
use std::process::Stdio;

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

/// The output of a server that must refuse to start.
fn refusal(args: &[&str]) -> String {
    let mut command = command();
    command.args(["--port", &free_port().to_string()]).args(args).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut server = command.spawn().expect("a process");
    let deadline = std::time::Instant::now() + SOON;
    while server.try_wait().expect("a status").is_none() && std::time::Instant::now() < deadline {
        std::thread::sleep(SOON / 2000);
    }
    let _ = server.kill();
    let output = server.wait_with_output().expect("its output");
    assert_eq!(output.status.code(), Some(1), "{args:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn the_directory_of_a_member_starts_no_single_server() {
    let mut cluster = Cluster::start("discovery-directory", Vec::new());
    let node = cluster.leader();
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX"), "+OK");
    cluster.kill(node);
    let dir = cluster.dir.path().join(node.to_string());
    for options in [
        &[][..],
        &["--cluster-nodes", ""],
        &["--appendonly", "yes"],
        // Each of the two files is enough.
        &["--appenddirname", "other"],
    ] {
        let text = refusal(&[&["--dir", dir.to_str().expect("a plain name")], options].concat());
        assert!(text.contains("belongs to a node of a cluster, but `cluster-nodes` is empty"), "{text}");
    }
    std::fs::rename(dir.join("nodes.conf"), dir.join("other.conf")).expect("renamed");
    let text = refusal(&["--dir", dir.to_str().expect("a plain name")]);
    assert!(text.contains("belongs to a node of a cluster, but `cluster-nodes` is empty"), "{text}");
    std::fs::rename(dir.join("other.conf"), dir.join("nodes.conf")).expect("renamed");
    cluster.start_node(node);
    cluster.make_leader(node);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
}

#[test]
fn a_node_that_has_never_joined_can_become_a_single_server() {
    let mut cluster = Cluster::new("discovery-unbootstrapped", Vec::new());
    cluster.start_node(0);
    let dir = cluster.dir.path().join("0");
    wait_for("the node has no id", || dir.join("nodes.conf").exists());
    cluster.kill(0);
    assert_eq!(Server::start(&["--dir", dir.to_str().expect("a plain name")]).connect().ask("SET a 1"), "+OK");
}

#[test]
fn invalid_sentinel_settings_are_refused() {
    assert!(refusal(&["--sentinel-master-name", "a,b"]).contains("must be one word"));
    let options = ["--tls-sentinel", "yes", "--cluster-nodes", "127.0.0.1", "--cluster-port", "1"];
    assert!(refusal(&options).contains("needs `tls-port`"));
}

#[test]
fn the_master_has_the_configured_name() {
    let cluster = Cluster::start("discovery-name", words("--sentinel-master-name locks"));
    let [mut sentinel, mut events] = [(); 2].map(|()| Connection::to(cluster.sentinel_ports[0]));
    wait_for("no leader is named", || {
        let address = format!("[\"127.0.0.1\", \"{}\"]", cluster.ports[cluster.leader()].0);
        sentinel.ask("SENTINEL GET-MASTER-ADDR-BY-NAME locks") == address
    });
    assert_eq!(sentinel.ask("ROLE"), "[\"sentinel\", [\"locks\"]]");
    for request in ["SENTINEL MASTER mymaster", "SENTINEL FAILOVER mymaster"] {
        assert_eq!(sentinel.ask(request), "-ERR No such master with that name");
    }
    events.ask("SUBSCRIBE +switch-master");
    wait_for("no failover", || sentinel.ask_within("SENTINEL FAILOVER locks", SOON).as_deref() == Some("+OK"));
    assert!(events.reply().contains("\"locks 127.0.0.1 "));
}

#[test]
fn a_frozen_or_dead_follower_is_down_and_does_not_count_for_wait() {
    let mut cluster = Cluster::start("discovery-down", Vec::new());
    let leader = cluster.leader();
    let (observer, failing) = ((leader + 1) % 3, (leader + 2) % 3);
    let ports = [cluster.sentinel_ports[leader], cluster.sentinel_ports[observer]];
    let expect_down = |count| {
        for (port, list) in ports.into_iter().flat_map(|port| [(port, "REPLICAS"), (port, "SENTINELS")]) {
            let mut sentinel = Connection::to(port);
            wait_for(list, || sentinel.ask(&format!("SENTINEL {list} mymaster")).matches("s_down").count() == count);
        }
    };
    let write_and_ask = |cluster: &Cluster, request| {
        let mut client = cluster.connect_to_leader();
        assert_eq!(client.ask("SET lock a"), "+OK");
        client.ask_within(request, SOON).expect("a reply")
    };
    expect_down(0);
    assert_eq!(write_and_ask(&cluster, "WAIT 2 0"), ":2");
    let mut events = Connection::to(ports[1]);
    events.ask("PSUBSCRIBE ?sdown");
    for (signal, channel, count) in [(Signal::SIGSTOP, "+sdown", 1), (Signal::SIGCONT, "-sdown", 0)] {
        send_signal(cluster.pid(failing), signal);
        let expected = format!("\"{channel}\", \"slave 127.0.0.1:{} ", cluster.ports[failing].0);
        wait_for(channel, || events.reply_within(SOON).is_some_and(|message| message.contains(&expected)));
        expect_down(count);
    }
    cluster.kill(failing);
    expect_down(1);
    assert_eq!(write_and_ask(&cluster, "WAIT 2 100"), ":1");
    // Otherwise Redisson would wait for the dead node after each lock.
    assert!(write_and_ask(&cluster, "INFO replication").contains("connected_slaves:0"));
    cluster.start_node(failing);
    assert_eq!(write_and_ask(&cluster, "WAITAOF 1 2 0"), "[:1, :2]");
    expect_down(0);
}

#[test]
fn each_node_can_say_master() {
    let cluster = Cluster::start("discovery-master", words("--cluster-always-master yes"));
    for (port, _) in &cluster.ports {
        wait_for("no leader", || Connection::to(*port).ask_within("PING", SOON).as_deref() == Some("+PONG"));
        let mut client = Connection::to(*port);
        assert!(client.ask("ROLE").starts_with("[\"master\""));
        assert!(client.ask("INFO replication").contains("role:master"));
        assert!(client.ask("HELLO 2").contains("\"role\", \"master\""));
    }
    for port in &cluster.sentinel_ports {
        assert_eq!(Connection::to(*port).ask("SENTINEL REPLICAS mymaster"), "[]", "clients would check their role");
    }
}

#[test]
fn a_sentinel_port_with_tls_names_the_tls_port() {
    let certificates = Certificates::new();
    let cluster = Cluster::start("discovery-tls", [certificates.args(0, "no"), words("--tls-sentinel yes")].concat());
    let leader = cluster.leader();
    let (mut sentinel, port) = (certificates.connect(cluster.sentinel_ports[leader], None), cluster.tls_ports[leader]);
    assert_eq!(sentinel.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"), format!("[\"127.0.0.1\", \"{port}\"]"));
    assert_eq!(sentinel.ask("SENTINEL REPLICAS mymaster"), "[]", "followers refuse TLS clients without tls-cluster");
    assert_eq!(certificates.connect(port, None).ask("SET lock a NX"), "+OK");
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
}

#[test]
fn open_lookup_needs_no_login_and_allows_nothing_else() {
    const QUESTION: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    let mut cluster = Cluster::new("discovery-open", words("--requirepass pw --sentinel-open-lookup yes"));
    cluster.start_node(0);
    let [mut client, mut events, mut administrator] = [(); 3].map(|()| Connection::to(cluster.sentinel_ports[0]));
    assert!(client.ask(QUESTION).starts_with("-IDONTKNOW "));
    (1..3).for_each(|node| cluster.start_node(node));
    wait_for("no leader is named", || client.ask(QUESTION).starts_with("[\"127.0.0.1\""));
    assert!(client.ask("HELLO 3 SETNAME app").contains("\"sentinel\""));
    assert_eq!([client.ask("CLIENT SETINFO lib-name test"), client.ask("PING")], ["+OK", "+PONG"]);
    assert_eq!(client.ask("ROLE"), "[\"sentinel\", [\"mymaster\"]]");
    // Together, these replies are longer than all that a client gets without this option and without a login.
    (0..100).for_each(|_| assert_eq!(client.ask("SENTINEL REPLICAS mymaster").matches("master-host").count(), 2));
    let management = "FAILOVER,SENTINEL FAILOVER mymaster,SENTINEL CKQUORUM mymaster,SENTINEL MYID,CLUSTER INFO,\
                      CLUSTER NODES,CLUSTER MEET 127.0.0.1 1,MEET 127.0.0.1 1,CLUSTER FORGET 1,CLUSTER RESET,INFO,\
                      INFO nodes,DEBUG DIGEST,SHUTDOWN,CLUSTER BOOTSTRAP,GET k";
    for request in management.split(',') {
        assert_eq!(client.ask(request), "-NOAUTH Authentication required.", "{request}");
    }
    for request in ["CLIENT MAINT_NOTIFICATIONS ON", "CLIENT KILL ID 1"] {
        assert!(client.ask(request).starts_with("-ERR unknown subcommand"), "{request}");
    }
    assert!(client.ask("HELLO 2 AUTH default wrong").starts_with("-WRONGPASS"));
    assert!(client.ask(&format!("SUBSCRIBE{}", " a".repeat(10))).starts_with("-ERR Protocol error"));

    events.ask("SUBSCRIBE +switch-master");
    assert_eq!(administrator.ask("AUTH pw"), "+OK");
    wait_for("no failover", || administrator.ask_within("FAILOVER", SOON).as_deref() == Some("+OK"));
    assert!(events.reply().contains("\"mymaster 127.0.0.1 "));
    assert!(Connection::to(cluster.ports[0].0).ask("GET k").starts_with("-NOAUTH"));
}

#[test]
fn probes_for_a_cluster_get_the_error_of_redis() {
    const DISABLED: &str = "-ERR This instance has cluster support disabled";
    let cluster = Cluster::start("discovery-probes", Vec::new());
    let mut client = cluster.connect_to_leader();
    for request in ["READONLY", "READWRITE", "ASKING", "CLUSTER INFO", "CLUSTER SLOTS", "CLUSTER NODES"] {
        assert_eq!(client.ask(request), DISABLED, "{request}");
    }
    assert!(client.ask("CLUSTER FORGET 1").starts_with(&format!("{DISABLED}. Administrators send CLUSTER to")));
}
