//! The log file, and the limit on lines that unauthenticated clients cause.

use crate::certificates::Certificates;
use crate::harness::{Connection, IN_MEMORY, Scratch, Server, command, free_port, tcp_socket, wait_for_listener};
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(10);

/// Waits until the log contains `text`, and returns the log.
fn log_with(dir: &Scratch, text: &str) -> String {
    let start = Instant::now();
    loop {
        let log = std::fs::read_to_string(dir.path().join("log")).expect("a log");
        if log.contains(text) {
            return log;
        }
        assert!(start.elapsed() < SOON, "no {text:?} in {log}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn connections_are_logged_at_level_verbose() {
    let dir = Scratch::new("verbose");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log"]);
    let addr = |connection: &Connection| connection.socket.local_addr().expect("connected").to_string();
    let mut before = server.connect();
    assert_eq!(before.ask("CONFIG SET loglevel verbose"), "+OK");
    let during = addr(&server.connect());
    let log = log_with(&dir, &format!("- Closed the connection from {during}"));
    assert!(log.contains(&format!("- Accepted {during}")), "{log}");
    assert_eq!(before.ask("CONFIG SET loglevel notice"), "+OK");
    let mut after = server.connect();
    assert_eq!(after.ask("PING"), "+PONG");
    assert!(!log_with(&dir, "Accepted").contains(&addr(&after)));
}

#[test]
fn cluster_without_a_secret_logs_how_to_admit_a_node_with_a_new_address() {
    let dir = Scratch::new("unknown-address");
    let ports = [(); 3].map(|()| free_port());
    let [port, cluster_port, sentinel_port] = ports.map(|port| port.to_string());
    let nodes = format!("127.0.0.1:{port}@{cluster_port},127.0.0.1:1@2,127.0.0.1:3@4");
    let options = [
        ["--port", &port],
        ["--cluster-port", &cluster_port],
        ["--sentinel-port", &sentinel_port],
        ["--cluster-nodes", &nodes],
        ["--dir", dir.text()],
        ["--logfile", "log"],
    ];
    let _server = Server::start_at(ports[0], &options.concat());
    // The node opens this port last. A probe of the cluster port would be logged, too.
    wait_for_listener(ports[2]);
    let node = tcp_socket();
    node.bind(&SocketAddr::from(([127, 0, 0, 2], 0)).into()).expect("a local address");
    node.connect(&SocketAddr::from(([127, 0, 0, 1], ports[1])).into()).expect("it listens");
    let log = log_with(&dir, "Refused a connection from 127.0.0.2");
    assert!(log.contains("run `holdfast members add`"), "{log}");
}

#[test]
fn unauthenticated_clients_cause_few_log_lines() {
    let dir = Scratch::new("strangers");
    let certificates = Certificates::new();
    let tls_port = free_port();
    let tls = certificates.args(tls_port, "no");
    let options = ["--dir", dir.text(), "--logfile", "log", "--requirepass", "secret", "--maxclients", "5"];
    let server = Server::start(&[&options, &tls.iter().map(String::as_str).collect::<Vec<_>>()[..]].concat());
    wait_for_listener(tls_port);
    let mut client = server.connect();
    assert!(client.ask("AUTH default guess").starts_with("-WRONGPASS"));
    for _ in 0..50 {
        assert!(client.ask("AUTH \"eve\\r\\nfake line\" guess").starts_with("-WRONGPASS"));
    }
    let log = log_with(&dir, "Failed login as an unknown user");
    let addr = client.socket.local_addr().expect("connected");
    assert!(log.contains(&format!("# Failed login as \"default\" from {addr}\n")), "{log}");
    assert!(!log.contains("fake line"), "a name that is no user may be a password: {log}");
    let attacks: [(u16, &[u8], &str); 2] =
        [(server.port, b"POST / HTTP/1.1\r\n", "SECURITY ATTACK"), (tls_port, b"PING\r\n", "Error accepting")];
    for (port, bytes, text) in attacks {
        for _ in 0..50 {
            let mut other = Connection::to(port);
            other.send_raw(bytes);
            assert!(other.is_closed_within(SOON));
        }
        log_with(&dir, text);
    }
    let mut crowd: Vec<Connection> = Vec::new();
    let replaced = "which has not logged in";
    let deadline = Instant::now() + SOON;
    while std::fs::read_to_string(dir.path().join("log")).expect("a log").matches(replaced).count() < 10 {
        assert!(Instant::now() < deadline, "strangers keep all connections");
        crowd.extend((0..50).map(|_| server.connect()));
    }
    crowd.extend((0..50).map(|_| server.connect()));
    let log = log_with(&dir, replaced);
    for text in ["Failed login", "SECURITY ATTACK", "Error accepting", replaced] {
        assert_eq!(log.matches(text).count(), 10, "{text} in {log}");
    }
}

/// Starts a server with `options`, takes a lock, sends SHUTDOWN and returns the log.
fn log_of_a_lock(name: &str, options: &[&str]) -> String {
    let dir = Scratch::new(name);
    let mut server = Server::start(&[&["--dir", dir.text(), "--logfile", "log"], options].concat());
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock token PX 60000"), "+OK");
    assert_eq!(client.ask("SET counter 1"), "+OK");
    client.send("SHUTDOWN");
    assert!(server.end_within(SOON).expect("it ends").success());
    log_with(&dir, "bye bye")
}

#[test]
fn shutdown_that_discards_locks_is_logged() {
    let discarded = "# 1 lock is discarded: appendonly is no";
    let log = log_of_a_lock("discarded", &[]);
    assert!(log.contains("a restart loses its locks") && log.contains(discarded), "{log}");
    for kept in [["--appendonly", "yes"], ["--save", "900 1"]] {
        assert!(!log_of_a_lock("kept", &kept).contains(discarded));
    }
}

#[test]
fn replies_that_do_not_wait_for_the_disk_are_logged() {
    let warning = "Set `appendfsync always` to prevent that";
    let weak = ["--appendonly", "yes", "--appendfsync", "everysec"];
    assert!(log_of_a_lock("everysec", &weak).contains(warning));
    assert!(!log_of_a_lock("always", &weak[..2]).contains(warning));
    assert!(!log_of_a_lock("memory", &weak[2..]).contains(warning));
}

/// Logs more than a pipe holds, and reads `output` only afterwards.
fn log_before_reading(server: &Server, output: impl Read) {
    let mut client = server.connect();
    let script = "for n = 1, 3000 do redis.log(redis.LOG_WARNING, ('x'):rep(100)) end";
    assert_eq!(client.ask(&format!("EVAL \"{script}\" 0")), "nil");
    assert_eq!(client.ask("PING"), "+PONG");
    let mut lines = BufReader::new(output).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.ends_with(" lines are missing here")));
    // Repeated, because the server omits the line while earlier ones still wait.
    assert!((0..3000).any(|_| {
        assert_eq!(client.ask("EVAL \"redis.log(redis.LOG_WARNING, 'after')\" 0"), "nil");
        lines.next().expect("a line").ends_with("# after")
    }));
}

/// A terminal or a container runtime can stop reading.
#[test]
fn clients_do_not_wait_for_a_reader_of_the_log() {
    let port = free_port();
    let mut server =
        Server::spawn(port, command().args(["--port", &port.to_string()]).args(IN_MEMORY).stdout(Stdio::piped()));
    let output = server.take_output();
    log_before_reading(&server, output);
}

/// Writes to a full named pipe hang like those to a broken disk.
#[test]
fn clients_do_not_wait_for_the_disk_of_the_log_file() {
    let dir = Scratch::new("hanging-log");
    let file = dir.path().join("log");
    mkfifo(&file, Mode::S_IRWXU).expect("a named pipe");
    // With a writer of its own, the pipe opens at once and never ends.
    let output = File::options().read(true).write(true).open(file).expect("it exists");
    log_before_reading(&Server::start(&["--dir", dir.text(), "--logfile", "log"]), output);
}

#[test]
fn long_message_of_a_script_is_shortened() {
    let dir = Scratch::new("long-message");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log"]);
    server.connect().ask("EVAL \"redis.log(3, ('x'):rep(1e5)) redis.log(3, 'last message')\" 0");
    assert!((16_000..20_000).contains(&log_with(&dir, "last message").len()));
}

#[test]
fn file_that_is_not_loaded_is_logged() {
    let dir = Scratch::new("not-loaded");
    let options = ["--dir", dir.text(), "--logfile", "log", "--appendonly", "yes"];
    std::fs::write(dir.path().join("appendonly.aof"), "").expect("a file");
    let server = Server::start(&options);
    assert_eq!([server.connect().ask("SAVE"), server.connect().ask("SET key value")], ["+OK", "+OK"]);
    drop(server);

    assert_eq!(Server::start(&options).connect().ask("GET key"), "\"value\"");
    for name in ["dump.rdb", "appendonly.aof"] {
        log_with(&dir, &format!("{name} is not loaded, because the server has a journal. To start from that file"));
    }
}
