//! `holdfast status`, `/nodes` and the metrics of a cluster that loses nodes, follows a Redis or has certificates.

use crate::certificates::Certificates;
use crate::cluster::Cluster;
use crate::harness::{Connection, Scratch, Server, command, free_port, send_signal, suspend, wait_for};
use crate::http::request;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::process::Stdio;

/// The exit code of `holdfast status WORDS`, and all that it has printed.
fn status(words: &str) -> (i32, String) {
    let mut status = command();
    status.arg("status").args(words.split(' ')).env_remove("HOLDFAST_URL").env_remove("REDISCLI_AUTH");
    let ended = status.stdout(Stdio::piped()).stderr(Stdio::piped()).output().expect("it starts");
    (ended.status.code().expect("no signal"), String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into())
}

/// Repeats `holdfast status --json WORDS` until it has this summary. Returns its output.
fn wait_for_status(words: &str, code: i32, summary: &str) -> Value {
    let mut found = Value::Null;
    wait_for(summary, || {
        let (ended, output) = status(&format!("--json {words}"));
        found = serde_json::from_str(&output).unwrap_or_default();
        ended == code && found["summary"] == summary
    });
    found
}

/// The entry of the node that has this port for clients.
fn entry(status: &Value, port: u16) -> &Value {
    let nodes = status["nodes"].as_array().expect("nodes");
    nodes.iter().find(|node| node["address"] == format!("127.0.0.1:{port}")).expect("a member")
}

/// Three nodes with these options, and their HTTP ports.
fn start(name: &str, options: &[String]) -> (Cluster, [u16; 3]) {
    let (mut cluster, ports) = (Cluster::new(name, Vec::new()), [(); 3].map(|()| free_port()));
    for node in [2, 1, 0] {
        cluster.options = [options, &["--http-port".to_owned(), ports[node].to_string()]].concat();
        cluster.start_node(node);
    }
    (cluster, ports)
}

#[test]
fn single_server_is_healthy_and_a_closed_port_is_not() {
    let server = Server::start(&[]);
    let (code, table) = status(&format!("--url 127.0.0.1:{}", server.port));
    let row = format!("127.0.0.1:{} - leader online {} - 0", server.port, env!("CARGO_PKG_VERSION"));
    let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(
        (code, words),
        (0, format!("healthy: 1 of 1 node reachable ADDRESS ID ROLE STATE VERSION LEVEL LAG {row}"))
    );
    let (code, error) = status(&format!("--url 127.0.0.1:{}", free_port()));
    assert!(code == 69 && error.contains("no server"), "{error}");
}

#[test]
fn each_node_shows_a_hung_node_a_new_leader_and_a_lost_majority() {
    let (mut cluster, http) = start("status", &[]);
    let ports: Vec<u16> = cluster.ports.iter().map(|(port, _)| *port).collect();
    let url = |port: u16| format!("--url 127.0.0.1:{port}");
    let metrics = |node: usize| request(http[node], "GET /metrics", "Host: localhost\r\n");
    for port in ports.iter().chain(&cluster.sentinel_ports) {
        let status = wait_for_status(&url(*port), 0, "healthy: 3 of 3 nodes reachable");
        assert!(ports.iter().all(|port| entry(&status, *port)["version"] == env!("CARGO_PKG_VERSION")), "{status}");
    }
    cluster.make_leader(2);
    suspend(cluster.pid(1));
    wait_for("a follower that knows the lag of the other one", || {
        Connection::to(ports[0]).ask_within("SET a b", crate::cluster::SOON);
        let status = wait_for_status(&url(cluster.sentinel_ports[0]), 1, "degraded: 2 of 3 nodes reachable");
        let hung = entry(&status, ports[1]);
        hung["state"] == "unreachable" && hung["lag"].as_u64() > Some(0)
    });
    send_signal(cluster.pid(1), Signal::SIGCONT);
    wait_for_status(&url(ports[0]), 0, "healthy: 3 of 3 nodes reachable");

    cluster.make_leader(2);
    cluster.kill(2);
    let status = wait_for_status(&url(cluster.sentinel_ports[0]), 1, "degraded: 2 of 3 nodes reachable");
    let term = status["term"].as_u64().expect("a term");
    assert!(term > 1 && !metrics(0).contains("\nholdfast_leader_changes_total 0\n"));
    wait_for("the term of INFO", || {
        let term = crate::harness::info(&mut cluster.connect_to_leader(), "cluster_term");
        metrics(0).contains(&format!("\nholdfast_term {term}\n"))
    });

    cluster.kill(1);
    let all = format!("{} {} {}", url(ports[2]), url(ports[1]), url(ports[0]));
    let status = wait_for_status(&all, 2, "no leader: 1 of 3 nodes reachable");
    assert_eq!([0, 1, 2].map(|node| &entry(&status, ports[node])["state"]), ["online", "unreachable", "unreachable"]);
    let error = "READONLY You can't write against a read only replica. (no leader: 1 of 3 nodes reachable)";
    assert_eq!(Connection::to(ports[0]).ask("PING"), format!("-{error}"));
    assert!(request(http[0], "GET /readyz", "Host: localhost\r\n").contains(error));
    let (metrics, lost) = (metrics(0), entry(&status, ports[1]));
    let peer = format!("peer_reachable{{peer={},id={}}} 0", lost["address"], lost["id"]);
    for line in ["has_leader 0", "voters 3", "voters_reachable 1", &peer] {
        assert!(metrics.contains(&format!("\nholdfast_{line}\n")), "{line} in {metrics}");
    }
}

#[test]
fn node_without_a_majority_shows_nothing_to_a_client_without_permissions() {
    let (mut cluster, http) = start("status-permissions", &[]);
    let mut admin = cluster.connect_to_leader();
    for user in ["watcher on >pw +info +locks|slow", "guest on >pw +ping", "default >secret"] {
        assert_eq!(admin.ask(&format!("ACL SETUSER {user}")), "+OK");
    }
    let ports = [cluster.ports[0].0, cluster.sentinel_ports[0]];
    let check = |code: i32, summary: &str| {
        for port in ports {
            wait_for_status(&format!("--url watcher:pw@127.0.0.1:{port}"), code, summary);
            for (login, error) in [("", "needs a password"), ("watcher:x@", "WRONGPASS"), ("guest:pw@", "NOPERM")] {
                let url = format!("--url {login}127.0.0.1:{port}");
                wait_for(error, || matches!(status(&url), (77, text) if text.contains(error)));
            }
        }
        // Base64 of watcher:pw, guest:pw and watcher:x.
        let (watcher, guest, wrong) = ("d2F0Y2hlcjpwdw==", "Z3Vlc3Q6cHc=", "d2F0Y2hlcjp4");
        let cases = [("/nodes", watcher, 200), ("/nodes", guest, 403), ("/nodes", wrong, 401), ("/nodes", "", 401)];
        for (path, login, code) in cases.into_iter().chain([("/", watcher, 200), ("/", wrong, 401)]) {
            let login = if login.is_empty() { String::new() } else { format!("Authorization: Basic {login}\r\n") };
            let response = request(http[0], &format!("GET {path}"), &format!("Host: localhost\r\n{login}"));
            assert!(response.starts_with(&format!("HTTP/1.1 {code}")), "{path} {login}: {response}");
            assert_eq!(response.contains(summary), (path, code) == ("/nodes", 200), "{response}");
        }
    };
    check(0, "healthy: 3 of 3 nodes reachable");
    // So the log of the node says that the users are committed.
    assert_eq!(admin.ask("SET a b"), "+OK");
    wait_for("the entry on the node", || {
        let status =
            wait_for_status(&format!("--url watcher:pw@127.0.0.1:{}", ports[0]), 0, "healthy: 3 of 3 nodes reachable");
        entry(&status, ports[0])["lag"] == 0
    });
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start_node(0);
    check(2, "no leader: 1 of 3 nodes reachable");
    assert_eq!(Connection::to(ports[0]).ask("INFO nodes"), "-NOAUTH Authentication required.");
    assert!(Connection::to(ports[0]).ask("AUTH secret").starts_with("-READONLY"));
}

#[test]
fn node_without_a_cluster_answers_over_tls() {
    let certificates = Certificates::new();
    let options = certificates.args(0, "no");
    let authority = options[options.iter().position(|name| name == "--tls-ca-cert-file").expect("set") + 1].clone();
    let mut cluster = Cluster::new("status-tls", options);
    cluster.start_node(0);
    let words = format!("--cacert {authority} --url rediss://localhost:{}", cluster.tls_ports[0]);
    wait_for_status(&words, 2, "no leader: this node belongs to no cluster yet");
    (1..3).for_each(|node| cluster.start_node(node));
    cluster.make_leader(1);
    // Without `tls-cluster`, a follower forwards no client that uses TLS.
    wait_for_status(&words, 0, "healthy: 3 of 3 nodes reachable");
}

#[test]
fn each_node_says_that_new_locks_are_refused_and_stays_ready_for_renewals() {
    let (cluster, http) = start("status-full", &[]);
    let mut admin = cluster.connect_to_leader();
    let get = |port: u16, path: &str| request(port, &format!("GET {path}"), "Host: localhost\r\n");
    assert!(admin.ask("LOCK held a PX 600000").starts_with(':'));

    for (maxmemory, code, state) in [(1, 3, "refusing locks"), (0, 0, "healthy")] {
        wait_for("the feature level", || admin.ask(&format!("CONFIG SET maxmemory {maxmemory}")) == "+OK");
        let summary = format!("{state}: 3 of 3 nodes reachable");
        for (node, port) in http.into_iter().enumerate() {
            wait_for_status(&format!("--url 127.0.0.1:{}", cluster.ports[node].0), code, &summary);
            wait_for("the same on the dashboard", || get(port, "/nodes").contains(&summary));
            wait_for("a check that keeps holders connected", || get(port, "/writablez").starts_with("HTTP/1.1 200"));
        }
        assert_eq!(admin.ask("LOCK new a PX 600000").starts_with("-OOM"), code == 3);
        assert!(admin.ask("LOCK held a PX 600000").starts_with(':'));
    }

    let metrics = get(http[0], "/metrics");
    let bytes = |name: &str| -> Option<u64> { metrics.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()) };
    let (free, size) = (bytes("holdfast_disk_free_bytes "), bytes("holdfast_disk_size_bytes "));
    assert!(Some(0) < free && free < size, "{free:?} of {size:?}");
}

#[test]
fn each_node_says_that_it_follows_a_redis_and_fails_only_the_check_for_writes() {
    let (cluster, http) = start("status-source", &[]);
    let (mut admin, source) = (cluster.connect_to_leader(), free_port());
    let get = |port: u16, path: &str| request(port, &format!("GET {path}"), "Host: localhost\r\n");
    wait_for("the feature level", || admin.ask(&format!("REPLICAOF 127.0.0.1 {source}")) == "+OK");
    let summary = format!(
        "refusing locks: 3 of 3 nodes reachable; refuses all locks as a replica of 127.0.0.1:{source} (interrupted, \
         lag unknown)"
    );
    for (node, port) in http.into_iter().enumerate() {
        wait_for_status(&format!("--url 127.0.0.1:{}", cluster.ports[node].0), 3, &summary);
        wait_for("the source on the page", || get(port, "/nodes").contains(&summary));
        wait_for("a refusal", || get(port, "/writablez").contains("follows a Redis"));
        assert!(get(port, "/writablez").starts_with("HTTP/1.1 503"));
        wait_for("readiness", || get(port, "/readyz").starts_with("HTTP/1.1 200"));
        assert!(get(port, "/metrics").contains("\nholdfast_following 1\n"));
    }
    assert_eq!(admin.ask("REPLICAOF NO ONE FORCE"), "+OK");
    wait_for("writable nodes", || http.iter().all(|port| get(*port, "/writablez").starts_with("HTTP/1.1 200")));
}

#[test]
fn log_and_status_have_the_expiry_of_the_certificate_in_use() {
    let (certificates, dir) = (Certificates::new(), Scratch::new("status-expiry"));
    let tls = certificates.args(free_port(), "no");
    let options: Vec<_> = tls.iter().map(String::as_str).chain(["--dir", dir.text(), "--logfile", "log"]).collect();
    let server = Server::start(&options);
    let url = format!("--url 127.0.0.1:{}", server.port);
    let log = || std::fs::read_to_string(dir.path().join("log")).unwrap_or_default();
    wait_for("the date of the authority", || log().contains("It is valid until 4096-01-01 00:00 UTC"));
    certificates.issue_until("server", 2020);
    let (_, table) = status(&url);
    assert!(table.ends_with("4096-01-01 00:00 UTC\n") && !table.contains("The certificate"), "{table}");
    assert_eq!(server.connect().ask(&format!("CONFIG SET tls-cert-file {}", certificates.path("server.crt"))), "+OK");
    wait_for("a warning", || log().contains("expired on 2020-01-01 00:00 UTC"));
    let (code, table) = status(&url);
    assert!(code == 0 && table.contains(&format!("127.0.0.1:{} expired on 2020-01-01", server.port)), "{table}");
}

#[test]
fn status_and_metrics_have_the_renewed_certificate_of_each_node() {
    const START_OF_2100_S: i64 = 4_102_444_800;
    let certificates = Certificates::new();
    let files = certificates.args(0, "no").split_off(2);
    let (cluster, http) =
        start("status-renewal", &[files, vec!["--tls-cluster".to_owned(), "yes".to_owned()]].concat());
    cluster.leader();
    certificates.issue_until("server", 2100);
    wait_for("the new dates", || {
        let url = format!("--url 127.0.0.1:{}", cluster.ports[0].0);
        let status = wait_for_status(&url, 0, "healthy: 3 of 3 nodes reachable");
        cluster.ports.iter().all(|(port, _)| entry(&status, *port)["certificate-expires-at"] == START_OF_2100_S)
    });
    let metrics = request(http[1], "GET /metrics", "Host: localhost\r\n");
    assert!(metrics.contains(&format!("_certificate_expiry_timestamp_seconds {START_OF_2100_S}\n")), "{metrics}");
}
