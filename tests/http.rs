//! The HTTP port over real sockets: health checks, metrics, the data of the page, passwords, TLS and hostile clients.

use crate::certificates::{Certificates, finish_handshake};
use crate::harness::{Connection, Server, free_port, info, send_signal, wait_for_listener};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const JSON: &str = "Content-Type: application/json\r\n";

/// A server with an HTTP port.
fn start(more: &[&str]) -> (Server, u16) {
    let port = free_port();
    let server = Server::start(&[&["--http-port", &port.to_string()], more].concat());
    wait_for_listener(port);
    (server, port)
}

/// The whole response to a request with these header lines. The server closes the connection after it.
pub(crate) fn request(port: u16, line: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    write!(stream, "{line} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n").expect("the server reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

/// The response to a POST with these header lines, whose body is JSON.
fn post(port: u16, path: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    let head = format!("Host: localhost\r\nConnection: close\r\nContent-Length: {}\r\n{headers}", body.len());
    write!(stream, "POST {path} HTTP/1.1\r\n{head}\r\n{body}").expect("the server reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

fn body(response: &str) -> Value {
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a head").1).expect(response)
}

fn get(port: u16, path: &str) -> String {
    request(port, &format!("GET {path}"), "Host: localhost\r\n")
}

#[test]
fn the_page_and_the_metrics_name_the_holder_of_a_slow_lock() {
    let (server, port) = start(&["--lock-log-slower-than", "100"]);
    let mut holder = server.connect();
    assert_eq!(holder.ask("CLIENT SETNAME billing"), "+OK");
    assert_eq!(holder.ask("SET 'lock:<b>\"1' token-a NX PX 60000"), "+OK");
    for _ in 0..2 {
        assert_eq!(server.connect().ask("SET 'lock:<b>\"1' token-b NX PX 60000"), "nil");
    }
    assert!(get(port, "/").contains("<title>Locks"));
    let list = get(port, "/locks?by=waiters&match=lock:*");
    for part in [r#""key":"lock:<b>\"1""#, r#""owner":"token-a""#, r#""client-name":"billing""#, r#""waiters":1"#] {
        assert!(list.contains(part), "{part} in {list}");
    }
    assert!(get(port, "/lock?key=lock:%3cb%3e%221").contains(r#""waiting":[{"owner":"token-b""#));
    let slow = r#"holdfast_slow_lock_seconds{what="hold",key="lock:<sha256:529fc66b>",db="0",owner="digest:"#;
    for patience in (0..100).rev() {
        let metrics = get(port, "/metrics");
        assert!(metrics.contains("\nholdfast_locks 1\n"), "{metrics}");
        assert!(!metrics.contains("token-"), "{metrics}");
        if metrics.contains(slow) {
            break;
        }
        assert!(patience > 0, "{metrics}");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert!(get(port, "/slow").contains(r#""state":"lasts""#));
    let stats = get(port, "/stats?match=lock:*&minutes=5");
    assert!(stats.contains(r#""found":[{"name":"lock:*","#) && stats.contains(r#""minutes":[{"at":"#), "{stats}");
    assert!(get(port, "/nosuch").starts_with("HTTP/1.1 404"));
    // Some health checks send HEAD.
    assert!(request(port, "HEAD /healthz", "Host: localhost\r\n").starts_with("HTTP/1.1 200"));
}

#[test]
fn metrics_and_info_show_the_levels_of_the_quota() {
    let (server, port) = start(&[]);
    let mut client = server.connect();
    for (maxmemory, number, name) in [(1, 1, "tight"), (0, 0, "normal")] {
        assert_eq!(client.ask(&format!("CONFIG SET maxmemory {maxmemory}")), "+OK");
        let metrics = get(port, "/metrics");
        for (resource, number) in [("memory", number), ("disk", 0)] {
            let line = format!("\nholdfast_quota_level{{resource=\"{resource}\"}} {number}\n");
            assert!(metrics.contains(&line), "{metrics}");
        }
        let levels = ["quota_level", "quota_memory_level", "quota_disk_level"].map(|field| info(&mut client, field));
        assert_eq!(levels, [name, name, "normal"]);
    }
}

#[test]
fn metrics_have_the_format_that_the_client_accepts() {
    let (server, port) = start(&["--maxclients", "50"]);
    let mut client = server.connect();
    assert_eq!(client.ask("CONFIG SET maxmemory 100mb"), "+OK");
    let (open, older) =
        (get(port, "/metrics"), request(port, "GET /metrics", "Host: localhost\r\nAccept: text/plain\r\n"));
    assert!(open.contains("application/openmetrics-text") && open.ends_with("# EOF\n"), "{open}");
    assert!(
        older.contains("text/plain; version=0.0.4") && older.contains("# TYPE holdfast_journal_syncs_total counter")
    );
    for line in ["has_leader 1", "voters_reachable 1", "clients_max 50", "memory_max_bytes 104857600"] {
        assert!(older.contains(&format!("\nholdfast_{line}\n")), "{line} in {older}");
    }
    crate::harness::wait_for("one client", || get(port, "/metrics").contains("\nholdfast_clients 1\n"));
}

#[test]
fn the_users_of_the_server_apply() {
    let (server, port) = start(&["--requirepass", "secret"]);
    let mut control = server.connect();
    assert_eq!(control.ask("AUTH secret"), "+OK");
    assert_eq!(control.ask("ACL SETUSER prometheus on >pw +locks|slow"), "+OK");
    assert!(get(port, "/healthz").starts_with("HTTP/1.1 200"));
    assert!(get(port, "/readyz").starts_with("HTTP/1.1 200"));
    // Base64 of default:secret, prometheus:pw and default:wrong.
    let (admin, prometheus, wrong) = ("ZGVmYXVsdDpzZWNyZXQ=", "cHJvbWV0aGV1czpwdw==", "ZGVmYXVsdDp3cm9uZw==");
    for (path, login, status) in [
        ("/", "", 401),
        ("/metrics", "", 401),
        ("/metrics", wrong, 401),
        ("/metrics", prometheus, 200),
        ("/locks", prometheus, 403),
        ("/locks", admin, 200),
    ] {
        let login = if login.is_empty() { String::new() } else { format!("Authorization: Basic {login}\r\n") };
        let response = request(port, &format!("GET {path}"), &format!("Host: locks.example\r\n{login}"));
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path} {login}: {response}");
        assert_eq!(response.contains("www-authenticate: Basic"), status == 401);
        assert!(!response.contains("HELLO"), "{response}");
    }
}

#[test]
fn without_a_password_a_foreign_host_name_is_refused() {
    let (_server, port) = start(&[]);
    for path in ["/", "/locks", "/metrics", "/nodes"] {
        // A user without a password accepts any password.
        for login in ["", "Authorization: Basic Ong=\r\n"] {
            let response = request(port, &format!("GET {path}"), &format!("Host: evil.example\r\n{login}"));
            assert!(response.starts_with("HTTP/1.1 403"), "{path} {login}");
        }
    }
}

#[test]
fn the_page_uses_tls_if_the_server_does() {
    let certificates = Certificates::new();
    let port = free_port();
    let args = certificates.args(port, "no");
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let (_server, port) = start(&args);
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    let mut session = certificates.session(None, rustls::ALL_VERSIONS);
    finish_handshake(&mut session, &mut socket);
    let mut stream = rustls::Stream::new(&mut session, &mut socket);
    stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("the server reads");
    let mut start = [0; 12];
    stream.read_exact(&mut start).expect("a response");
    assert_eq!(&start, b"HTTP/1.1 200");
    let mut plain = Connection::to(port);
    plain.try_send_raw(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert!(plain.is_closed_within(Duration::from_secs(5)));
}

#[test]
fn only_health_checks_work_without_a_client_certificate() {
    let (certificates, tls_port) = (Certificates::new(), free_port());
    let args = certificates.args(tls_port, "yes");
    let (server, port) = start(&args.iter().map(String::as_str).collect::<Vec<_>>());
    let status = |version, identity, line: &str| {
        let socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
        let mut stream = rustls::StreamOwned::new(certificates.session(identity, &[version]), socket);
        write!(stream, "{line} HTTP/1.1\r\nHost: localhost\r\n\r\n").ok()?;
        let mut start = [0; 12];
        stream.read_exact(&mut start).ok()?;
        String::from_utf8_lossy(&start[9..]).parse::<u16>().ok()
    };
    let (valid, foreign) = (certificates.issue("client"), Certificates::new().issue("client"));
    for &version in rustls::ALL_VERSIONS {
        for line in ["GET /healthz", "HEAD /healthz", "GET /readyz?a"] {
            assert_eq!(status(version, None, line), Some(200), "{line}");
        }
        for line in ["GET /", "GET /metrics", "GET /locks", "POST /release", "POST /healthz", "GET /healthz/../locks"] {
            assert_eq!(status(version, None, line), Some(403), "{line}");
        }
        assert_eq!(status(version, Some(&valid), "GET /locks"), Some(200));
        assert_eq!(status(version, Some(&foreign), "GET /locks"), None);
    }
    let socket = TcpStream::connect(("127.0.0.1", tls_port)).expect("the server accepts");
    let mut stream = rustls::StreamOwned::new(certificates.session(None, rustls::ALL_VERSIONS), socket);
    assert!(stream.write_all(b"PING\r\n").and_then(|()| stream.read_exact(&mut [0])).is_err());
    assert_eq!(server.connect().ask("CONFIG SET tls-auth-clients optional"), "+OK");
    assert_eq!(status(rustls::ALL_VERSIONS[0], None, "GET /locks"), Some(200));
}

#[test]
fn idle_connections_and_long_requests_keep_no_client_out() {
    let (server, port) = start(&["--maxclients", "20"]);
    let idle: Vec<TcpStream> =
        (0..200).map(|_| TcpStream::connect(("127.0.0.1", port)).expect("the server accepts")).collect();
    for mut stream in &idle {
        // The server may have closed it already.
        let _ = stream.write_all(b"GET / HTTP/1.1\r\nHo");
    }
    assert!(get(port, "/healthz").starts_with("HTTP/1.1 200"));
    let mut long = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    let sent = long.write_all(&[b"GET / HTTP/1.1\r\nx: ", &[b'x'; 10 << 20][..]].concat());
    let mut response = Vec::new();
    match long.read_to_end(&mut response) {
        Ok(_) => assert!(response.is_empty() || response.starts_with(b"HTTP/1.1 431"), "{response:?}"),
        Err(error) => assert!(sent.is_err() && error.kind() == ErrorKind::ConnectionReset, "{error}"),
    }
    assert!(get(port, "/metrics").starts_with("HTTP/1.1 200"));
    assert_eq!(server.connect().ask("PING"), "+PONG");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn flood_of_connections_takes_few_file_descriptors() {
    let (server, port) = start(&[]);
    let open_files = || std::fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("it runs").count();
    let signal = |signal| send_signal(server.pid(), signal);
    assert!(get(port, "/healthz").starts_with("HTTP/1.1 200"));
    let (before, mut most) = (open_files(), 0);
    for _ in 0..5 {
        // So the server finds all of them at once.
        signal(Signal::SIGSTOP);
        let _flood: Vec<_> = (0..120).map(|_| TcpStream::connect(("127.0.0.1", port)).expect("a backlog")).collect();
        signal(Signal::SIGCONT);
        most = (0..300).map(|_| open_files()).fold(most, usize::max);
    }
    assert!(most <= before + 40, "{before} files before, {most} during the flood");
}

#[test]
fn the_port_can_be_opened_and_closed_later() {
    let server = Server::start(&[]);
    let port = free_port();
    let mut control = server.connect();
    assert_eq!(control.ask(&format!("CONFIG SET http-port {port}")), "+OK");
    assert!(get(port, "/healthz").starts_with("HTTP/1.1 200"));
    let taken = format!("CONFIG SET http-port {}", server.port);
    assert!(control.ask(&taken).contains("Unable to listen on this port"));
    assert!(get(port, "/readyz").starts_with("HTTP/1.1 200"));
    assert_eq!(control.ask("CONFIG SET http-port 0"), "+OK");
    assert!(TcpStream::connect(("127.0.0.1", port)).is_err());
}

#[test]
fn a_lock_is_released_only_if_the_owner_shown_still_holds_it() {
    let (server, port) = start(&[]);
    let mut holder = server.connect();
    assert_eq!(holder.ask("SET lock token-b NX PX 60000"), "+OK");
    let release = |owner: &str, headers: &str| {
        post(port, "/release", headers, &json!({"db": 0, "key": "lock", "owner": owner}).to_string())
    };
    let own = "Content-Type: application/json\r\nSec-Fetch-Site: same-origin\r\n";
    let foreign = "Content-Type: application/json\r\nSec-Fetch-Site: cross-site\r\n";
    assert!(release("token-b", "Content-Type: text/plain\r\n").starts_with("HTTP/1.1 403"));
    assert!(release("token-b", foreign).starts_with("HTTP/1.1 403"));
    assert!(release("token-a", own).ends_with("\r\n\r\n0"));
    assert_eq!(holder.ask("GET lock"), "\"token-b\"");
    assert!(release("token-b", own).ends_with("\r\n\r\n1"));
    assert_eq!(holder.ask("GET lock"), "nil");
}

#[test]
fn a_release_with_an_identity_ends_no_later_hold() {
    let (server, port) = start(&[]);
    let mut holder = server.connect();
    let look = || body(&get(port, "/lock?key=job"))["holders"][0]["hold"].clone();
    let end = |path, hold: &Value| {
        post(port, path, JSON, &json!({"db": 0, "key": "job", "owner": "a", "hold": hold}).to_string())
    };
    holder.ask("LOCK job a PX 60000");
    let earlier = look();
    holder.ask("UNLOCK job a");
    holder.ask("LOCK job a PX 60000");

    for path in ["/release", "/revoke"] {
        assert!(end(path, &earlier).starts_with("HTTP/1.1 409"), "{path}");
        assert!(end(path, &Value::Null).starts_with("HTTP/1.1 400"), "{path}");
    }
    assert_eq!(body(&end("/release", &look())), 1);
    assert_eq!(body(&get(port, "/lock?key=job")), Value::Null);
}

#[test]
fn a_lock_is_listed_and_released_under_its_true_name() {
    let (server, port) = start(&[]);
    let mut holder = server.connect();
    for (typed, name) in [
        (r#""caf\xc3\xa9:7""#, json!("café:7")),
        (r#""\xe8\xae\xa2\xe5\x8d\x95""#, json!("订单")),
        (r#""caf\xe9""#, json!({"base64": "Y2Fm6Q=="})),
    ] {
        holder.ask(&format!("LOCK {typed} {typed} PX 60000"));
        let listed = &body(&get(port, "/locks"))["found"][0];
        assert_eq!((&listed["key"], &listed["owner"]), (&name, &name));
        assert_eq!(body(&post(port, "/release", JSON, &json!({"db": 0, "key": name, "owner": name}).to_string())), 1);
    }
}

#[test]
fn head_above_the_limit_is_refused() {
    let (_server, port) = start(&[]);
    for (padding, status) in [(60 << 10, b"HTTP/1.1 200"), (64 << 10, b"HTTP/1.1 431"), (96 << 10, b"HTTP/1.1 431")] {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
        // The server may respond and close before it has all of the head.
        let _ = stream.write_all(format!("GET /healthz HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(padding)).as_bytes());
        let mut start = [0; 12];
        stream.read_exact(&mut start).expect("a response");
        assert_eq!(&start, status, "{padding}");
    }
}

#[test]
fn http_requests_keep_no_client_out() {
    let (server, port) = start(&["--maxclients", "3"]);
    let mut admin = server.connect();
    assert_eq!(admin.ask("CLIENT PAUSE 60000 WRITE"), "+OK");
    let body = r#"{"db":0,"key":"lock","owner":"a"}"#;
    let head = format!(
        "POST /release HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    let mut paused = [(); 3].map(|()| Connection::to(port));
    paused.iter_mut().for_each(|http| http.send_raw(format!("{head}\r\n\r\n{body}").as_bytes()));
    let are_connected = |_| {
        std::thread::sleep(Duration::from_millis(20));
        admin.ask("CLIENT LIST").matches("name=http").count() == 3
    };
    assert!((0..500).any(are_connected));
    assert_eq!(server.connect().ask("ECHO a"), "\"a\"");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn requests_that_time_out_leave_few_file_descriptors() {
    let (server, port) = start(&["--enable-debug-command", "yes"]);
    let descriptors = || std::fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("it runs").count();
    let mut admin = server.connect();
    assert_eq!(admin.ask("PING"), "+PONG");
    let before = descriptors();
    let mut streams: Vec<_> = (0..30).map(|_| TcpStream::connect(("127.0.0.1", port)).expect("it accepts")).collect();
    // The server accepts in order, so it has accepted all of them now.
    assert!(get(port, "/healthz").starts_with("HTTP/1.1 200"));
    // The first request of each connection times out after ten seconds, and the second one begins.
    admin.send("DEBUG SLEEP 15");
    std::thread::sleep(Duration::from_millis(200));
    let requests = "GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(2);
    streams.iter_mut().for_each(|stream| stream.write_all(requests.as_bytes()).expect("the server reads"));
    streams.iter_mut().for_each(|stream| stream.read_exact(&mut [0]).expect("a response"));
    std::thread::sleep(Duration::from_millis(500));
    // The server keeps 96 descriptors free for the HTTP port.
    assert!(descriptors() <= before + 96, "{} more descriptors", descriptors() - before);
}
