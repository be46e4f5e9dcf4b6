//! Three servers that form a cluster.

use crate::adversary::wait_until_busy;
use crate::certificates::Certificates;
use crate::full_disk::SmallDisk;
use crate::harness::{Connection, Scratch, Server, command, free_port, send_signal, wait_for_listener};
use crate::http::request;
use nix::sys::signal::Signal;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub(crate) const SOON: Duration = Duration::from_secs(20);

pub(crate) struct Cluster {
    /// Dropped before `dir`, so that no node runs without its files.
    nodes: Vec<Option<Server>>,
    pub(crate) dir: Scratch,
    /// Port and cluster port of each node.
    pub(crate) ports: Vec<(u16, u16)>,
    /// For clients with TLS, if `options` contain certificates.
    pub(crate) tls_ports: Vec<u16>,
    pub(crate) sentinel_ports: Vec<u16>,
    /// Further arguments.
    pub(crate) options: Vec<String>,
    /// The service manager of the nodes that start from now on.
    pub(crate) notify_socket: Option<PathBuf>,
}

impl Cluster {
    pub(crate) fn start(name: &str, options: Vec<String>) -> Self {
        let mut cluster = Self::new(name, options);
        (0..3).for_each(|node| cluster.start_node(node));
        cluster
    }

    /// No node runs yet.
    pub(crate) fn new(name: &str, options: Vec<String>) -> Self {
        let ports = (0..3).map(|_| (free_port(), free_port())).collect();
        let [tls_ports, sentinel_ports] = [(); 2].map(|()| (0..3).map(|_| free_port()).collect());
        let (dir, nodes) = (Scratch::new(name), vec![None, None, None]);
        Self { dir, ports, tls_ports, sentinel_ports, nodes, options, notify_socket: None }
    }

    /// Prepares another node. Only nodes that start later have its address.
    pub(crate) fn add_node(&mut self) -> usize {
        self.ports.push((free_port(), free_port()));
        self.tls_ports.push(free_port());
        self.sentinel_ports.push(free_port());
        self.nodes.push(None);
        self.nodes.len() - 1
    }

    /// Kills a node, and deletes its files.
    pub(crate) fn destroy(&mut self, node: usize) {
        self.kill(node);
        std::fs::remove_dir_all(self.dir.path().join(node.to_string())).expect("its directory");
    }

    /// Starts a node that does not run.
    pub(crate) fn start_node(&mut self, node: usize) {
        let dir = self.dir.path().join(node.to_string());
        std::fs::create_dir_all(&dir).expect("a directory");
        self.nodes[node] = Some(self.spawn(node, dir.to_str().expect("a plain name"), "secret"));
        // The node opens this port last. A node that was removed may end before that.
        let deadline = Instant::now() + SOON;
        while TcpStream::connect(("127.0.0.1", self.sentinel_ports[node])).is_err()
            && self.nodes[node].as_mut().is_some_and(|server| server.end_within(Duration::from_millis(10)).is_none())
        {
            assert!(Instant::now() < deadline, "the node does not listen");
        }
    }

    fn spawn(&self, node: usize, dir: &str, secret: &str) -> Server {
        let addresses = self.ports.iter().map(|(port, cluster_port)| format!("127.0.0.1:{port}@{cluster_port}"));
        let addresses = addresses.collect::<Vec<_>>().join(",");
        let (port, cluster_port) = self.ports[node];
        let ports = [port, cluster_port, self.sentinel_ports[node]].map(|port| port.to_string());
        let names = [
            "--port",
            &ports[0],
            "--cluster-port",
            &ports[1],
            "--sentinel-port",
            &ports[2],
            "--cluster-nodes",
            &addresses,
        ];
        let mut options: Vec<&str> = self.options.iter().map(String::as_str).collect();
        let tls_port = self.tls_ports[node].to_string();
        if let Some(name) = options.iter().position(|option| *option == "--tls-port") {
            options[name + 1] = &tls_port;
        }
        let mut command = command();
        command.envs(self.notify_socket.iter().map(|path| ("NOTIFY_SOCKET", path)));
        Server::launch(port, command.args(names).args(["--dir", dir, "--masterauth", secret]).args(options))
    }

    /// Kills a node.
    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node] = None;
    }

    pub(crate) fn pid(&self, node: usize) -> u32 {
        self.nodes[node].as_ref().expect("it runs").pid()
    }

    /// Waits until the process of a node has ended by itself.
    pub(crate) fn wait_for_exit(&mut self, node: usize) {
        let status = self.nodes[node].take().expect("it runs").end_within(SOON);
        assert!(status.is_some(), "node {node} continues to run");
    }

    /// Waits until a node leads.
    pub(crate) fn leader(&self) -> usize {
        let deadline = Instant::now() + SOON;
        while Instant::now() < deadline {
            for (at, node) in self.nodes.iter().enumerate() {
                let role = node.as_ref().and_then(|node| node.connect().ask_within("ROLE", Duration::from_secs(2)));
                if role.is_some_and(|role| role.starts_with("[\"master\"")) {
                    return at;
                }
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("no node leads");
    }

    pub(crate) fn make_leader(&self, node: usize) {
        let (failover, deadline) = (format!("FAILOVER TO 127.0.0.1 {}", self.ports[node].0), Instant::now() + SOON);
        while self.leader() != node {
            // On a busy machine the node may not take over in time.
            let reply = Connection::to(self.sentinel_ports[node]).ask_within(&failover, SOON);
            assert!(Instant::now() < deadline, "{reply:?}");
        }
    }

    pub(crate) fn connect_to_leader(&self) -> Connection {
        Connection::to(self.ports[self.leader()].0)
    }
}

#[test]
fn a_lock_survives_its_leader_and_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start("cluster", Vec::new());
    let first = cluster.leader();
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    cluster.kill(first);
    let second = cluster.leader();
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX PX 600000"), "nil");
    // The first one must have caught up before it can be a part of the majority.
    cluster.start_node(first);
    assert_eq!(cluster.connect_to_leader().ask("SET other a NX PX 600000"), "+OK");
    cluster.kill(second);
    assert_eq!(cluster.connect_to_leader().ask("GET lock"), "\"a\"");
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    let mut client = cluster.connect_to_leader();
    assert_eq!((client.ask("GET lock"), client.ask("GET other")), ("\"a\"".to_owned(), "\"a\"".to_owned()));
    assert_eq!(client.ask("CONFIG GET appendonly"), "[\"appendonly\", \"yes\"]");
    assert!(client.ask("CONFIG SET appendonly no").contains("a node of a cluster needs the value 'yes'"));
}

#[test]
fn a_node_without_a_leader_returns_its_metrics() {
    let port = free_port();
    let options = ["--requirepass", "secret", "--http-port", &port.to_string()].map(str::to_owned);
    let mut cluster = Cluster::new("cluster-metrics", options.to_vec());
    cluster.start_node(0);
    wait_for_listener(port);
    // Base64 of default:secret and default:wrong.
    for (login, expected) in [("ZGVmYXVsdDpzZWNyZXQ=", "\nholdfast_leader 0\n"), ("ZGVmYXVsdDp3cm9uZw==", "WRONGPASS")]
    {
        let headers = format!("Host: localhost\r\nAuthorization: Basic {login}\r\n");
        let response = request(port, "GET /metrics", &headers);
        assert!(response.contains(expected), "{response}");
    }
    assert!(request(port, "GET /metrics", "Host: localhost\r\n").starts_with("HTTP/1.1 401"));
}

#[test]
fn nodes_have_the_same_digest() {
    let options = ["--enable-debug-command", "local"].map(str::to_owned).to_vec();
    let cluster = Cluster::start("cluster-digest", options);
    let mut nodes: Vec<_> = cluster.sentinel_ports.iter().map(|port| Connection::to(*port)).collect();
    let mut before = String::new();
    for ttl_ms in [600_000, 700_000] {
        assert_eq!(cluster.connect_to_leader().ask(&format!("SET lock a PX {ttl_ms}")), "+OK");
        let deadline = Instant::now() + SOON;
        loop {
            let digests: Vec<_> = nodes.iter_mut().map(|node| node.ask("DEBUG DIGEST")).collect();
            if digests.iter().all(|digest| *digest == digests[0] && *digest != before) {
                assert_eq!(digests[0].len(), "+".len() + 40, "{}", digests[0]);
                before.clone_from(&digests[0]);
                break;
            }
            assert!(Instant::now() < deadline, "{digests:?}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

#[test]
fn a_web_page_cannot_send_commands_to_the_sentinel_port() {
    let mut cluster = Cluster::new("cluster-http", Vec::new());
    cluster.start_node(0);
    let mut page = Connection::to(cluster.sentinel_ports[0]);
    page.send_raw(b"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nSHUTDOWN\r\n");
    assert!(page.is_closed_within(SOON));
    assert_eq!(Connection::to(cluster.sentinel_ports[0]).ask("PING"), "+PONG");
}

/// So go-redis, which stays connected to the node that replies first, can find the next leader.
#[test]
fn the_leader_names_itself_later_than_the_others_do() {
    const QUESTION: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    let cluster = Cluster::start("cluster-named-leader", Vec::new());
    let mut leader = Connection::to(cluster.sentinel_ports[cluster.leader()]);
    let mut fastest = Duration::MAX;
    for _ in 0..10 {
        let start = Instant::now();
        leader.ask(QUESTION);
        fastest = fastest.min(start.elapsed());
    }
    assert!(fastest >= Duration::from_millis(20), "{fastest:?}");
}

#[test]
fn failover_on_any_node_has_another_one_lead() {
    let cluster = Cluster::start("cluster-failover", Vec::new());
    let mut administrator = Connection::to(cluster.sentinel_ports[0]);
    assert!(administrator.ask("DEBUG DIGEST").starts_with("-ERR DEBUG command not allowed."));
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    for node in 0..3 {
        let leader = cluster.leader();
        let mut administrator = Connection::to(cluster.sentinel_ports[node]);
        let request = if node == 0 { "SENTINEL FAILOVER mymaster" } else { "FAILOVER" };
        assert_eq!(administrator.ask_within(request, SOON).as_deref(), Some("+OK"));
        assert_ne!(cluster.leader(), leader);
        assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
    }
}

/// A client that counts. After each closed connection it finds out whether its last request was executed.
struct Counter {
    ports: Vec<u16>,
    key: String,
    count: u64,
    /// Requests that were executed without a reply.
    unknown: u64,
}

impl Counter {
    fn run(mut self, ends: &AtomicBool) -> Self {
        for port in self.ports.clone().into_iter().cycle() {
            let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) else {
                std::thread::sleep(Duration::from_millis(10));
                continue;
            };
            let socket = stream.try_clone().expect("a descriptor");
            let mut client = Connection::through(Box::new(stream), socket);
            let Some(found) = ask(&mut client, &format!("GET {}", self.key)).and_then(|text| count(&text)) else {
                continue;
            };
            self.unknown += found - self.count;
            self.count = found;
            while let Some(reply) = ask(&mut client, &format!("INCR {}", self.key)).and_then(|text| count(&text)) {
                assert_eq!(reply, self.count + 1);
                self.count = reply;
                if ends.load(Ordering::Relaxed) {
                    return self;
                }
            }
        }
        unreachable!("the ports repeat")
    }
}

/// The reply; `None` if the connection has closed.
pub(crate) fn ask(client: &mut Connection, request: &str) -> Option<String> {
    let request = format!("{request}\r\n");
    if client.try_send_raw(request.as_bytes()) { client.reply_within(SOON) } else { None }
}

/// The number in a reply. `None` for an error, which means that the request was not executed.
fn count(reply: &str) -> Option<u64> {
    if reply == "nil" { Some(0) } else { reply.trim_matches([':', '"']).parse().ok() }
}

#[test]
fn planned_failovers_leave_no_outcome_unknown() {
    let mut cluster = Cluster::start("cluster-planned", Vec::new());
    cluster.leader();
    let ends = Arc::new(AtomicBool::new(false));
    let start = |n| {
        let ports = cluster.ports.iter().map(|(port, _)| *port).collect();
        let counter = Counter { ports, key: format!("count{n}"), count: 0, unknown: 0 };
        let ends = Arc::clone(&ends);
        std::thread::spawn(move || counter.run(&ends))
    };
    let clients: Vec<_> = (0..6).map(start).collect();
    for round in 0..6 {
        let leader = cluster.leader();
        if round % 3 == 0 {
            let reply = Connection::to(cluster.sentinel_ports[round % 2]).ask_within("FAILOVER", SOON);
            assert_eq!(reply.as_deref(), Some("+OK"));
            continue;
        }
        let node = if round % 3 == 1 { leader } else { (leader + 1) % 3 };
        let mut server = cluster.nodes[node].take().expect("it runs");
        let pid = server.pid();
        send_signal(pid, Signal::SIGTERM);
        assert!(server.end_within(SOON).expect("it ends").success());
        cluster.start_node(node);
        // From then on it receives signals.
        assert_eq!(Connection::to(cluster.ports[node].0).ask_within("PING", SOON).as_deref(), Some("+PONG"));
    }
    ends.store(true, Ordering::Relaxed);
    for client in clients {
        let client = client.join().expect("no reply was wrong");
        assert_eq!(client.unknown, 0, "{} requests were executed", client.count);
    }
}

#[test]
fn a_planned_failover_waits_for_a_script_and_keeps_all_clients() {
    let cluster = Cluster::start("cluster-waits", vec!["--busy-reply-threshold".to_owned(), "50".to_owned()]);
    let [mut lists, mut locks, mut news, mut other] = [(); 4].map(|()| cluster.connect_to_leader());
    lists.send("BLPOP list 0");
    assert!(other.ask("LOCK job one PX 600000").starts_with(':'));
    locks.send("LOCK job two PX 600000 BLOCK 600000");
    assert_eq!(news.ask("SUBSCRIBE news"), "[\"subscribe\", \"news\", :1]");
    assert_eq!((other.ask("MULTI"), other.ask("SET queued 1")), ("+OK".to_owned(), "+QUEUED".to_owned()));
    // A slow script delays the change.
    let leader = cluster.ports[cluster.leader()].0;
    let mut script = Connection::to(leader);
    script.send("EVAL 'while true do end' 0");
    let [mut first, mut second] = [0, 1].map(|node| Connection::to(cluster.sentinel_ports[node]));
    let deadline = Instant::now() + SOON;
    while !Connection::to(leader).ask("PING").contains("BUSY") {
        assert!(Instant::now() < deadline, "the script is slow");
    }
    // Before that, it may find no node that has all entries.
    while !first.ask_within("FAILOVER TIMEOUT 1", SOON).expect("a reply").contains("A slow script runs") {
        assert!(Instant::now() < deadline, "the script does not delay the change");
    }
    // Only one of them continues.
    first.send("FAILOVER TIMEOUT 60000");
    second.send("FAILOVER TIMEOUT 60000");
    let moment = Duration::from_millis(50);
    let refused = loop {
        if let Some(reply) = first.reply_within(moment) {
            std::mem::swap(&mut first, &mut second);
            break reply;
        }
        if let Some(reply) = second.reply_within(moment) {
            break reply;
        }
        assert!(Instant::now() < deadline, "one of them is refused");
    };
    assert_eq!(refused, "-ERR FAILOVER already in progress.");
    assert_eq!(Connection::to(leader).ask("SCRIPT KILL"), "+OK");
    assert_eq!(first.reply_within(SOON).as_deref(), Some("+OK"));
    assert_eq!(other.ask("EXEC"), "[+OK]");
    assert_eq!(["RPUSH list a", "UNLOCK job one", "PUBLISH news b"].map(|request| other.ask(request)), [":1"; 3]);
    assert_eq!([lists.reply(), news.reply()], ["[\"list\", \"a\"]", "[\"message\", \"news\", \"b\"]"]);
    assert!(locks.reply().starts_with(':'));
}

#[test]
fn a_follower_passes_failover_on_to_a_busy_leader() {
    let cluster = Cluster::start("cluster-busy", ["--busy-reply-threshold", "10"].map(str::to_owned).to_vec());
    let leader = cluster.leader();
    let [mut script, mut other] = [(); 2].map(|()| cluster.connect_to_leader());
    script.send("EVAL 'while true do end' 0");
    wait_until_busy(&mut other);

    // The follower waits for longer than it does for a leader that has failed.
    let mut administrator = Connection::to(cluster.sentinel_ports[(leader + 1) % 3]);
    assert_eq!(administrator.ask_within("FAILOVER TIMEOUT 20000", Duration::from_secs(2)), None);
    assert_eq!(other.ask("SCRIPT KILL"), "+OK", "the script has run all that time");

    assert_eq!(administrator.reply_within(SOON).as_deref(), Some("+OK"));
    assert_ne!(cluster.leader(), leader);
    assert!(script.reply().contains("Script killed"));
}

#[test]
fn a_time_limit_for_failover_includes_commands_that_block_the_server() {
    let cluster = Cluster::start("cluster-blocked", vec!["--enable-debug-command".to_owned(), "yes".to_owned()]);
    let leader = cluster.leader();
    let mut sleeper = cluster.connect_to_leader();
    sleeper.send("DEBUG SLEEP 60");
    let moment = Duration::from_millis(300);
    while Connection::to(cluster.ports[leader].0).ask_within("PING", moment).is_some() {}
    for node in 0..2 {
        let mut administrator = Connection::to(cluster.sentinel_ports[(leader + node) % 3]);
        let reply = administrator.ask_within("FAILOVER TIMEOUT 1", SOON).expect("a reply");
        assert!(reply.contains("This node continues to lead"), "{reply}");
    }
}

#[test]
fn a_leader_that_must_stop_now_does_not_wait_for_a_script() {
    let options = ["--busy-reply-threshold", "50", "--shutdown-on-sigterm", "now"].map(str::to_owned);
    let mut cluster = Cluster::start("cluster-now", options.to_vec());
    let leader = cluster.leader();
    let mut script = cluster.connect_to_leader();
    script.send("EVAL 'while true do end' 0");
    while !Connection::to(cluster.ports[leader].0).ask("PING").contains("BUSY") {}
    let mut server = cluster.nodes[leader].take().expect("it runs");
    send_signal(server.pid(), Signal::SIGTERM);
    // A transfer of the leadership would wait for ten seconds.
    assert!(server.end_within(Duration::from_secs(9)).is_some());
}

#[test]
fn the_leader_continues_without_a_successor() {
    let mut cluster = Cluster::start("cluster-alone", Vec::new());
    let leader = cluster.leader();
    cluster.kill((leader + 1) % 3);
    let mut administrator = Connection::to(cluster.sentinel_ports[leader]);
    let port = cluster.ports[(leader + 1) % 3].0;
    let reply = administrator.ask_within(&format!("FAILOVER TO 127.0.0.1 {port} TIMEOUT 2000"), SOON);
    assert!(reply.as_deref().is_some_and(|reply| reply.ends_with("This node continues to lead")), "{reply:?}");
    assert_eq!(cluster.connect_to_leader().ask("SET lock a"), "+OK");
    let reply = administrator.ask("FAILOVER TO 127.0.0.1 1");
    assert!(reply.starts_with("-ERR FAILOVER target HOST and PORT is not a replica."), "{reply}");
    // Two nodes are enough for a change. The host may have another name.
    let failover = format!("FAILOVER TO localhost {}", cluster.ports[(leader + 2) % 3].0);
    assert_eq!(administrator.ask_within(&failover, SOON).as_deref(), Some("+OK"));
    assert_eq!(cluster.leader(), (leader + 2) % 3);
}

#[test]
fn a_leader_with_a_full_disk_is_replaced() {
    let Some(disk) = SmallDisk::new("cluster-full") else { return };
    let mut cluster = Cluster::new("cluster-disk", Vec::new());
    std::os::unix::fs::symlink(disk.0.path(), cluster.dir.path().join("0")).expect("a link");
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.make_leader(0);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX"), "+OK");
    disk.fill();
    let (value, deadline) = ("x".repeat(60_000), Instant::now() + 3 * SOON);
    while cluster.leader() == 0 {
        assert!(Instant::now() < deadline, "the node with the full disk still leads");
        // Refused once the disk is full, or the connection closes.
        let _ = ask(&mut Connection::to(cluster.ports[0].0), &format!("SET filler {value}"));
    }
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
    assert_eq!(cluster.connect_to_leader().ask("SET new b NX"), "+OK");
}

#[test]
fn cluster_begins_with_the_data_of_a_single_server() {
    let mut cluster = Cluster::new("cluster-data", Vec::new());
    let (dir, port) = (cluster.dir.path().join("1"), cluster.ports[1].0);
    std::fs::create_dir_all(&dir).expect("a directory");
    let dir = dir.to_str().expect("a plain name");
    let single = Server::start_at(port, &["--port", &port.to_string(), "--appendonly", "yes", "--dir", dir]);
    assert_eq!(Connection::to(port).ask("SET lock a NX PX 600000"), "+OK");
    drop(single);
    (0..3).for_each(|node| cluster.start_node(node));
    assert_eq!(cluster.leader(), 1);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
    // Once this is committed, another node has all data.
    assert_eq!(cluster.connect_to_leader().ask("SET other b"), "+OK");
    cluster.kill(1);
    assert_eq!(cluster.connect_to_leader().ask("GET lock"), "\"a\"");
}

/// Opens many connections to the cluster port of the leader, which must still serve clients.
fn connect_strangers(cluster: &Cluster, leader: usize) -> Vec<TcpStream> {
    let greeting = [&[66, 0][..], b"holdfast", &[1, 0], &[7; 56]].concat();
    let attempts: [&[u8]; 5] = [b"", b"GET / HTTP/1.1\r\n\r\n", &[0xff; 4000], &greeting[..40], &greeting];
    let mut strangers = Vec::new();
    for at in 0..1000 {
        let mut stranger = TcpStream::connect(("127.0.0.1", cluster.ports[leader].1)).expect("it accepts");
        // Fails if the node has closed the connection.
        let _ = stranger.write_all(attempts[at % attempts.len()]);
        strangers.push(stranger);
    }
    assert_eq!(cluster.connect_to_leader().ask("GET lock"), "nil");
    strangers
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_strangers_take_little_memory() {
    let cluster = Cluster::start("cluster-stranger-memory", Vec::new());
    let leader = cluster.leader();
    let before = cluster.nodes[leader].as_ref().expect("it runs").resident_bytes();
    let _strangers = connect_strangers(&cluster, leader);
    let used = cluster.nodes[leader].as_ref().expect("it runs").resident_bytes().saturating_sub(before);
    assert!(used < 10 << 20, "strangers took {used} bytes");
}

#[test]
fn strangers_neither_join_nor_keep_nodes_out() {
    let mut cluster = Cluster::start("cluster-strangers", Vec::new());
    let leader = cluster.leader();
    let _strangers = connect_strangers(&cluster, leader);
    let follower = (leader + 1) % 3;
    cluster.kill(follower);
    let other = Scratch::new("cluster-secret");
    let impostor = cluster.spawn(follower, other.text(), "Secret");
    wait_for_listener(impostor.port);
    cluster.kill((leader + 2) % 3);
    // Neither strangers nor a node with another secret are a majority together with the leader.
    let mut client = Connection::to(cluster.ports[leader].0);
    assert_eq!(client.ask_within("SET lock a", Duration::from_secs(1)), None);
    drop(impostor);
    cluster.start_node(follower);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a"), "+OK");
}

#[test]
fn a_new_leader_knows_the_scripts_settings_and_users_of_the_cluster() {
    let mut cluster = Cluster::start("cluster-shared", Vec::new());
    let first = cluster.leader();
    // Clients can change them through any node.
    let mut client = Connection::to(cluster.ports[(first + 1) % 3].0);
    let sha = client.ask("SCRIPT LOAD 'return 7'").trim_matches('"').to_owned();
    assert_eq!(client.ask("EVAL 'return 8' 0"), ":8");
    assert_eq!(client.ask("CONFIG SET notify-keyspace-events Ex"), "+OK");
    assert_eq!(client.ask("ACL SETUSER bob on >secret +ping"), "+OK");
    cluster.kill(first);
    let mut client = cluster.connect_to_leader();
    assert_eq!(client.ask(&format!("EVALSHA {sha} 0")), ":7");
    assert_eq!(client.ask(&format!("EVALSHA {} 0", sha1_smol::Sha1::from("return 8").digest())), ":8");
    assert_eq!(client.ask("CONFIG GET notify-keyspace-events"), "[\"notify-keyspace-events\", \"xE\"]");
    assert_eq!(client.ask("AUTH bob secret"), "+OK");
}

#[test]
fn locked_out_administrator_restores_the_users_in_the_files() {
    let mut cluster = Cluster::start("cluster-lockout", Vec::new());
    assert_eq!(cluster.connect_to_leader().ask("ACL SETUSER bob on nopass +ping"), "+OK");
    assert_eq!(cluster.connect_to_leader().ask("ACL SETUSER default off"), "+OK");
    let port = cluster.ports[0].0;
    let ask = |request: &str| Connection::to(port).ask_within(request, Duration::from_secs(2)).unwrap_or_default();
    let wait_for = |request: &str, reply: &str| {
        let deadline = Instant::now() + SOON;
        while !ask(request).contains(reply) {
            assert!(Instant::now() < deadline, "{request}: {}", ask(request));
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    wait_for("ACL LIST", "NOAUTH");
    cluster.kill(2);
    cluster.options.push("--restore-users".to_owned());
    cluster.start_node(2);
    wait_for("ACL USERS", "[\"default\"]");
}

#[test]
fn a_client_of_redisson_that_subscribes_at_a_new_leader_tries_again() {
    let mut cluster = Cluster::start("cluster-wake", Vec::new());
    let first = cluster.leader();
    cluster.kill(first);
    cluster.leader();
    for port in cluster.ports.iter().enumerate().filter(|(node, _)| *node != first).map(|(_, (port, _))| *port) {
        let mut client = Connection::to(port);
        assert_eq!(
            client.ask("SUBSCRIBE redisson_lock__channel:{l}"),
            "[\"subscribe\", \"redisson_lock__channel:{l}\", :1]"
        );
        assert_eq!(client.reply(), "[\"message\", \"redisson_lock__channel:{l}\", \"0\"]");
    }
}

#[test]
fn nodes_encrypt_their_connections() {
    let certificates = Certificates::new();
    let options = [certificates.args(0, "no"), vec!["--tls-cluster".to_owned(), "yes".to_owned()]].concat();
    let cluster = Cluster::start("cluster-tls", options);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a"), "+OK");
    let long = "x".repeat(300_000);
    for port in &cluster.tls_ports {
        let mut client = certificates.connect(*port, None);
        assert_eq!(client.ask("GET lock"), "\"a\"");
        assert_eq!(client.ask(&format!("ECHO {long}")), format!("\"{long}\""));
    }
    let mut plain = TcpStream::connect(("127.0.0.1", cluster.ports[0].1)).expect("it accepts");
    plain.write_all(&[&[66, 0][..], b"holdfast", &[1, 0], &[7; 56]].concat()).expect("open");
    let mut answer = Vec::new();
    // An error if the node closes the connection before it has read everything.
    let _ = plain.read_to_end(&mut answer);
    assert!(!answer.windows(8).any(|bytes| bytes == b"holdfast"));
}

#[test]
fn a_client_with_tls_is_not_forwarded_without_tls() {
    let certificates = Certificates::new();
    let cluster = Cluster::start("cluster-clients-tls", certificates.args(0, "no"));
    let leader = cluster.leader();
    for (node, port) in cluster.tls_ports.iter().enumerate() {
        let reply = certificates.connect(*port, None).ask("PING");
        assert_eq!((node == leader, reply.contains("`tls-cluster`")), (reply == "+PONG", node != leader), "{reply}");
    }
}
