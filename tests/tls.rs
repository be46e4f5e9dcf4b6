//! TLS over real sockets: certificates, settings, and hostile or slow clients.

use crate::certificates::{Certificates, finish_handshake};
use crate::cluster::{Cluster, SOON, ask};
use crate::harness::{Connection, IN_MEMORY, Server, command, free_port, send_signal, suspend, wait_for_listener};
use nix::sys::signal::Signal;
use rustls::ClientConnection;
use rustls::version::{TLS12, TLS13};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Starts a server with and without TLS. Returns the TLS port.
fn start(certificates: &Certificates, auth_clients: &str, more: &[&str]) -> (Server, u16) {
    let port = free_port();
    let args = certificates.args(port, auth_clients);
    let args: Vec<&str> = args.iter().map(String::as_str).chain(more.iter().copied()).collect();
    let server = Server::start(&args);
    wait_for_listener(port);
    (server, port)
}

#[test]
fn clients_with_and_without_tls_share_keys_and_channels() {
    let certificates = Certificates::new();
    for threads in ["1", "3"] {
        let (server, port) = start(&certificates, "no", &["--io-threads", threads]);
        let mut plain = server.connect();
        let mut owner = certificates.connect(port, None);
        let mut waiting = certificates.connect(port, None);
        assert_eq!(owner.ask("SET lock token NX PX 60000"), "+OK");
        assert_eq!(plain.ask("SET lock other NX PX 60000"), "nil");
        waiting.send("SUBSCRIBE freed");
        assert!(waiting.reply().contains("subscribe"));
        assert_eq!(plain.ask("PUBLISH freed now"), ":1");
        assert!(waiting.reply().contains("\"now\""));
        assert_eq!(plain.ask("DELIFEQ lock token"), ":1");
        assert!(plain.ask("CLIENT LIST").contains(&format!("laddr=127.0.0.1:{port}")));
    }
}

#[test]
fn tls_port_can_be_the_only_port_and_can_be_closed() {
    let certificates = Certificates::new();
    let port = free_port();
    let args = certificates.args(port, "no");
    let args: Vec<&str> = ["--port", "0"].into_iter().chain(IN_MEMORY).chain(args.iter().map(String::as_str)).collect();
    let _server = Server::start_at(port, &args);
    let mut client = certificates.connect(port, None);
    assert!(client.ask("INFO server").contains(&format!("tcp_port:{port}\\r\\n")));
    let plain = free_port();
    assert_eq!(client.ask(&format!("CONFIG SET port {plain} tls-port 0")), "+OK");
    assert_eq!(client.ask("PING"), "+PONG");
    assert_eq!(Connection::to(plain).ask("PING"), "+PONG");
    assert!(TcpStream::connect(("127.0.0.1", port)).is_err());
    assert_eq!(client.ask(&format!("CONFIG SET tls-port {port} port 0")), "+OK");
    assert_eq!(certificates.connect(port, None).ask("PING"), "+PONG");
    assert!(TcpStream::connect(("127.0.0.1", plain)).is_err());
}

#[test]
fn pipeline_of_many_records_is_answered_in_order() {
    let certificates = Certificates::new();
    let (_server, port) = start(&certificates, "no", &[]);
    let mut client = certificates.connect(port, None);
    let mut pipeline = Vec::new();
    for n in 0..50_000 {
        pipeline.extend(format!("*2\r\n$4\r\nECHO\r\n$6\r\n{n:06}\r\n").into_bytes());
    }
    client.send_raw(&pipeline);
    (0..50_000).for_each(|n| assert_eq!(client.reply(), format!("\"{n:06}\"")));
    let two = &pipeline[..pipeline.len() / 25_000];
    for split in 1..two.len() {
        client.send_raw(&two[..split]);
        client.send_raw(&two[split..]);
        assert_eq!(client.reply(), "\"000000\"");
        assert_eq!(client.reply(), "\"000001\"");
    }
}

#[test]
fn large_replies_to_a_slow_reader_do_not_delay_others() {
    const BYTES: usize = 8 << 20;
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &[]);
    // Made before the handshake, which has a time limit.
    let value: String = (0..BYTES).map(|at| char::from(b'a' + (at / 1000 % 26) as u8)).collect();
    let mut slow = certificates.connect(port, None);
    assert_eq!(slow.ask("PING"), "+PONG");
    assert_eq!(slow.ask(&format!("SET big {value}")), "+OK");
    slow.send("GET big");
    slow.send("GET big");
    slow.send("QUIT");
    slow.socket.peek(&mut [0]).expect("the start of the reply");
    for mut other in [server.connect(), certificates.connect(port, None)] {
        assert_eq!(other.ask("PING"), "+PONG", "the slow client has read nothing yet");
    }
    // The server closes the connection after the replies. It encrypts the last one while the socket is still full.
    let expected = format!("\"{value}\"");
    assert!(slow.reply() == expected && slow.reply() == expected);
    assert_eq!(slow.reply(), "+OK");
    assert!(slow.is_closed_within(Duration::from_secs(5)), "closed with close_notify");
}

#[test]
fn half_closed_client_gets_pending_replies() {
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &[]);
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    let mut session = certificates.session(None, rustls::ALL_VERSIONS);
    finish_handshake(&mut session, &mut socket);
    session.writer().write_all(b"SET said before\r\nPING\r\n").expect("memory");
    session.send_close_notify();
    while session.wants_write() {
        session.write_tls(&mut socket).expect("the server reads");
    }
    socket.shutdown(Shutdown::Write).expect("a half-closed connection");
    let mut received = Vec::new();
    // Fails if the server closes without `close_notify`.
    rustls::Stream::new(&mut session, &mut socket).read_to_end(&mut received).expect("an orderly end");
    assert_eq!(received, b"+OK\r\n+PONG\r\n");
    assert_eq!(server.connect().ask("GET said"), "\"before\"");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn key_updates_of_a_stranger_do_not_delay_a_login() {
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &["--requirepass", "secret"]);
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    socket.set_nodelay(true).expect("a TCP socket");
    let mut session = certificates.session(None, &[&TLS13]);
    let mut stranger = rustls::Stream::new(&mut session, &mut socket);
    stranger.write_all(b"PING\r\n").expect("the server reads");
    assert!(stranger.read(&mut [0; 100]).expect("the reply NOAUTH") > 0);
    let mut client = server.connect();
    assert!(client.ask("PING").starts_with("-NOAUTH"));
    suspend(server.pid());
    for _ in 0..4 {
        (0..30).for_each(|_| stranger.conn.refresh_traffic_keys().expect("TLS 1.3"));
        stranger.write_all(b"\r\n").expect("the socket has space");
    }
    // The lock shows whose requests run first.
    stranger.write_all(b"AUTH secret\r\nSET lock stranger NX\r\n").expect("the socket has space");
    client.send_raw(b"AUTH secret\r\nSET lock client NX\r\n");
    send_signal(server.pid(), Signal::SIGCONT);
    assert_eq!([client.reply(), client.reply()], ["+OK", "+OK"]);
    let mut replies = [0; 10];
    stranger.read_exact(&mut replies).expect("the connection stays open");
    assert_eq!(&replies, b"+OK\r\n$-1\r\n");
}

#[test]
fn damaged_record_closes_the_connection() {
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &["--lock-session-timeout", "600"]);
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
    socket.set_nodelay(true).expect("an option");
    let mut session = certificates.session(None, rustls::ALL_VERSIONS);
    finish_handshake(&mut session, &mut socket);
    let sealed = |session: &mut ClientConnection, request: &[u8]| {
        session.writer().write_all(request).expect("memory");
        let mut record = Vec::new();
        session.write_tls(&mut record).expect("memory");
        record
    };
    for byte in sealed(&mut session, b"INCR n\r\nINCR n\r\n") {
        socket.write_all(&[byte]).expect("the server reads");
        std::thread::sleep(Duration::from_millis(1));
    }
    let mut received = [0; 8];
    rustls::Stream::new(&mut session, &mut socket).read_exact(&mut received).expect("replies");
    assert_eq!(&received, b":1\r\n:2\r\n");
    socket.write_all(&sealed(&mut session, b"LOCK lock a SESSION\r\n")).expect("the server reads");
    assert!(rustls::Stream::new(&mut session, &mut socket).read(&mut [0; 100]).expect("a token") > 0);
    let mut damaged = sealed(&mut session, b"INCR n\r\n");
    damaged[10] ^= 1;
    socket.write_all(&damaged).expect("the server reads");
    let end = rustls::Stream::new(&mut session, &mut socket).read(&mut received);
    assert!(matches!(end, Err(ref alert) if alert.kind() == std::io::ErrorKind::InvalidData), "{end:?}");
    assert_eq!(server.connect().ask("GET n"), "\"2\"");
    assert_eq!(server.connect().ask("LOCK lock b PX 1000 BLOCK 200"), "nil", "its owner can connect again");
}

#[test]
fn messages_of_other_threads_keep_their_order_among_replies() {
    const MESSAGES: usize = 2000;
    let certificates = Certificates::new();
    let (_server, port) = start(&certificates, "no", &["--io-threads", "3"]);
    let mut listeners: Vec<Connection> = (0..12).map(|_| certificates.connect(port, None)).collect();
    for listener in &mut listeners {
        listener.send_raw(b"HELLO 3\r\nSUBSCRIBE news\r\n");
        while !listener.reply().contains("subscribe") {}
    }
    let mut publisher = certificates.connect(port, None);
    let publishing = std::thread::spawn(move || {
        for n in 0..MESSAGES {
            publisher.send(&format!("PUBLISH news {n}:{}", "x".repeat(n % 700)));
        }
        (0..MESSAGES).for_each(|_| assert_eq!(publisher.reply(), ":12"));
    });
    let listening: Vec<_> = listeners
        .into_iter()
        .map(|mut listener| {
            std::thread::spawn(move || {
                (0..MESSAGES).for_each(|n| listener.send(&format!("ECHO own:{n}")));
                let (mut messages, mut replies) = (0, 0);
                while messages + replies < 2 * MESSAGES {
                    let received = listener.reply();
                    if received == format!("\"own:{replies}\"") {
                        replies += 1;
                    } else {
                        assert!(received.contains(&format!("\"{messages}:")), "{received} for message {messages}");
                        messages += 1;
                    }
                }
            })
        })
        .collect();
    publishing.join().expect("all are published");
    listening.into_iter().for_each(|listener| listener.join().expect("all in order"));
}

#[test]
fn tls_auth_clients_determines_which_clients_need_a_certificate() {
    let (certificates, other_certificates) = (Certificates::new(), Certificates::new());
    let (client_identity, other) = (certificates.issue("client"), other_certificates.issue("client"));
    for versions in [[&TLS12], [&TLS13]] {
        for (auth_clients, bare, foreign) in [("yes", false, false), ("optional", true, false), ("no", true, true)] {
            let (_server, port) = start(&certificates, auth_clients, &[]);
            for (identity, accepted) in [(None, bare), (Some(&other), foreign), (Some(&client_identity), true)] {
                let mut client = certificates.connect_with(port, identity, &versions);
                let received = client.try_send_raw(b"PING\r\n")
                    && client.reply_within(Duration::from_secs(if accepted { 20 } else { 1 })).is_some();
                assert_eq!(received, accepted, "tls-auth-clients {auth_clients}");
            }
        }
    }
}

#[test]
fn root_certificates_can_come_from_a_directory() {
    let certificates = Certificates::new();
    let client_identity = certificates.issue("client");
    let (server, port) = start(&certificates, "yes", &[]);
    let mut control = server.connect();
    // The directory also contains keys, which the server must skip.
    let directory = certificates.path("");
    assert_eq!(control.ask(&format!("CONFIG SET tls-ca-cert-file '' tls-ca-cert-dir {directory}")), "+OK");
    assert_eq!(certificates.connect(port, Some(&client_identity)).ask("PING"), "+PONG");
    let mut bare = certificates.connect(port, None);
    assert!(!bare.try_send_raw(b"PING\r\n") || bare.reply_within(Duration::from_secs(1)).is_none());
}

#[test]
fn server_does_not_start_with_invalid_tls_settings() {
    let certificates = Certificates::new();
    certificates.issue("other");
    certificates.encrypt("server.key", "sealed.key", "secret");
    certificates.write("empty", "");
    let (sealed, other, empty) =
        (certificates.path("sealed.key"), certificates.path("other.key"), certificates.path("empty"));
    for (name, value, why) in [
        ("--tls-cert-file", "", "No tls-cert-file configured!"),
        ("--tls-key-file", "", "No tls-key-file configured!"),
        ("--tls-cert-file", "/nowhere", "Failed to load certificate: /nowhere: No such file or directory"),
        ("--tls-cert-file", &empty, "the file contains no certificate"),
        ("--tls-key-file", "/nowhere", "Failed to load private key: /nowhere: No such file or directory"),
        ("--tls-key-file", &other, "key values mismatch"),
        ("--tls-key-file", &sealed, "tls-key-file-pass is not set"),
        ("--tls-ca-cert-file", "", "Either tls-ca-cert-file or tls-ca-cert-dir must be specified"),
        ("--tls-ca-cert-file", "/nowhere", "Failed to configure CA certificate(s) file/directory: /nowhere"),
        ("--tls-ca-cert-dir", "/nowhere", "Failed to configure CA certificate(s) file/directory: /nowhere"),
        ("--tls-protocols", "TLSv1.1", "Invalid tls-protocols specified."),
    ] {
        let port = free_port();
        let mut refused = command();
        refused.args(["--port", "0"]).args(IN_MEMORY).args(certificates.args(port, "yes")).args([name, value]);
        let output = refused.stderr(Stdio::piped()).output().expect("the binary starts");
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{name} {value}");
        assert!(text.contains("Failed to configure TLS: ") && text.contains(why), "{name} {value}: {text}");
    }
}

#[test]
fn config_set_changes_all_tls_settings_or_none() {
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &[]);
    let mut control = server.connect();
    let mut old = certificates.connect(port, None);
    assert_eq!(old.ask("PING"), "+PONG");
    let taken = server.port.to_string();
    for (pairs, blamed, why) in [
        ("timeout 7 tls-cert-file /nowhere", "tls-cert-file", "Unable to update TLS configuration. Check server logs."),
        ("tls-key-file /nowhere timeout 7", "tls-key-file", "Unable to update TLS configuration. Check server logs."),
        ("tls-protocols SSLv3 timeout 7", "tls-protocols", "Unable to update TLS configuration. Check server logs."),
        (&format!("timeout 7 tls-port {taken}"), "tls-port", "Unable to listen on this port. Check server logs."),
    ] {
        let expected = format!("-ERR CONFIG SET failed (possibly related to argument '{blamed}') - {why}");
        assert_eq!(control.ask(&format!("CONFIG SET {pairs}")), expected);
        assert_eq!(control.ask("CONFIG GET timeout"), "[\"timeout\", \"0\"]");
        assert_eq!(certificates.connect(port, None).ask("PING"), "+PONG");
    }
    let (moved, was) = (free_port(), port);
    assert_eq!(control.ask(&format!("CONFIG SET tls-port {moved} tls-protocols TLSv1.3")), "+OK");
    assert!(TcpStream::connect(("127.0.0.1", was)).is_err());
    assert_eq!(certificates.connect_with(moved, None, &[&TLS13]).ask("PING"), "+PONG");
    assert!(!certificates.connect_with(moved, None, &[&TLS12]).try_send_raw(b"PING\r\n"));
    assert_eq!(control.ask("CONFIG SET tls-auth-clients yes"), "+OK");
    let mut bare = certificates.connect(moved, None);
    assert!(!bare.try_send_raw(b"PING\r\n") || bare.reply_within(Duration::from_secs(1)).is_none());
    assert_eq!(old.ask("PING"), "+PONG");
}

#[test]
fn config_set_reads_a_certificate_with_the_same_name_again() {
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &[]);
    let mut control = server.connect();
    let mut old = certificates.connect(port, None);
    assert_eq!(old.ask("PING"), "+PONG");
    let shown = || {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
        let mut session = certificates.session(None, rustls::ALL_VERSIONS);
        finish_handshake(&mut session, &mut socket);
        session.peer_certificates().expect("a certificate")[0].to_vec()
    };
    let before = shown();
    certificates.issue("server");
    assert_eq!(shown(), before, "the server reads certificates only after CONFIG SET");
    let (cert, key) = (certificates.path("server.crt"), certificates.path("server.key"));
    assert_eq!(control.ask(&format!("CONFIG SET tls-cert-file {cert} tls-key-file {key}")), "+OK");
    assert_ne!(shown(), before);
    certificates.encrypt("server.key", "sealed.key", "secret");
    let sealed = certificates.path("sealed.key");
    assert!(control.ask(&format!("CONFIG SET tls-key-file {sealed} tls-key-file-pass wrong")).starts_with("-ERR"));
    assert_eq!(control.ask(&format!("CONFIG SET tls-key-file {sealed} tls-key-file-pass secret")), "+OK");
    assert_ne!(shown(), before);
    assert_eq!(old.ask("PING"), "+PONG");
}

/// Reading a pipe waits for a writer, and the engine is locked meanwhile.
#[test]
fn only_regular_files_are_read_while_clients_wait() {
    let certificates = Certificates::new();
    let (server, _) = start(&certificates, "no", &[]);
    let pipe = certificates.path("pipe");
    nix::unistd::mkfifo(pipe.as_str(), nix::sys::stat::Mode::S_IRUSR).expect("a pipe");
    let mut control = server.connect();
    for (name, file) in [("tls-cert-file", pipe.as_str()), ("tls-key-file", &pipe), ("tls-cert-file", "/dev/zero")] {
        let refusal = control.ask(&format!("CONFIG SET {name} {file}"));
        assert!(refusal.starts_with("-ERR CONFIG SET failed"), "{name} {file}: {refusal}");
    }
}

#[test]
fn client_without_tls_is_closed_and_logged() {
    let certificates = Certificates::new();
    let log = certificates.path("log");
    let (server, port) = start(&certificates, "no", &["--logfile", &log]);
    for hostile in [&b"PING\r\n"[..], b"*1\r\n$4\r\nPING\r\n", &[0x16; 4096], b"\x16\x03\x01\x40\x00", &[0; 70_000]] {
        let mut other = Connection::to(port);
        // Fails if the server closes the connection before.
        other.try_send_raw(hostile);
        if hostile.len() != 5 {
            assert_eq!(other.reply_within(Duration::from_secs(1)), None);
            assert!(other.is_closed_within(Duration::from_secs(5)), "{:?}", &hostile[..5]);
        }
        assert_eq!(server.connect().ask("PING"), "+PONG");
    }
    let log = std::fs::read_to_string(log).expect("a log");
    assert!(log.matches("Error accepting a client connection: ").count() >= 4, "{log}");
    let mut control = server.connect();
    // CLIENT LIST may show the last connection a little longer.
    for patience in (0..100).rev() {
        let left = control.ask("CLIENT LIST");
        if left.matches(" addr=").count() == 1 {
            break;
        }
        assert!(patience > 0, "{left}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn unfinished_handshake_is_closed_after_ten_seconds() {
    let certificates = Certificates::new();
    let (server, port) = start(&certificates, "no", &["--maxclients", "3"]);
    let mut control = server.connect();
    let mut wait_for = |clients: &str| {
        let deadline = Instant::now() + Duration::from_secs(5);
        while !control.ask("INFO clients").contains(clients) {
            std::thread::sleep(Duration::from_millis(10));
            assert!(Instant::now() < deadline, "{clients}");
        }
    };
    // The connections with which the harness waited for the server must be closed, because they count too.
    wait_for("connected_clients:1");
    let started = Instant::now();
    let mut silent = Connection::to(port);
    wait_for("connected_clients:2");
    let mut halting = Connection::to(port);
    halting.send_raw(b"\x16\x03\x01\x02\x00\x01");
    wait_for("connected_clients:3");
    // The oldest of them makes room for a new client.
    assert_eq!(certificates.connect(port, None).ask("PING"), "+PONG");
    assert!(silent.is_closed_within(Duration::from_secs(5)));
    assert!(halting.is_closed_within(Duration::from_secs(15)));
    assert!(started.elapsed() > Duration::from_secs(9));
    assert_eq!(control.ask("PING"), "+PONG");
}

#[test]
fn closed_connections_without_a_handshake_leave_while_another_client_is_busy() {
    let (server, port) = start(&Certificates::new(), "no", &["--enable-debug-command", "yes"]);
    let strangers: Vec<_> = (0..300).map(|_| TcpStream::connect(("127.0.0.1", port)).expect("it listens")).collect();
    let (mut busy, deadline) = (server.connect(), Instant::now() + SOON);
    while !busy.ask("INFO clients").contains("connected_clients:301") {
        assert!(Instant::now() < deadline, "the server does not accept all connections");
    }
    // Each of these requests takes a round of the event loop.
    busy.send_raw(format!("{}INFO clients\r\n", "DEBUG SLEEP 0.01\r\n".repeat(250)).as_bytes());
    drop(strangers);
    (0..250).for_each(|_| assert_eq!(busy.reply(), "+OK"));
    assert!(busy.reply().contains("connected_clients:1\\r"));
}

#[test]
fn nodes_use_renewed_certificates() {
    let (old, new) = (Certificates::new(), Certificates::new());
    let options = [old.args(0, "no"), vec!["--tls-cluster".to_owned(), "yes".to_owned()]].concat();
    let mut cluster = Cluster::start("cluster-renewal", options);
    let leader = cluster.leader();
    for name in ["ca.crt", "server.crt", "server.key"] {
        old.write(name, &std::fs::read_to_string(new.path(name)).expect("a file"));
    }
    let deadline = Instant::now() + SOON;
    while !cluster.tls_ports.iter().all(|port| new.accept_server(*port)) {
        assert!(Instant::now() < deadline, "a node uses the old certificate");
        std::thread::sleep(Duration::from_millis(50));
    }
    // A node that starts again trusts only the new authority.
    let follower = (leader + 1) % 3;
    cluster.kill(follower);
    cluster.kill((leader + 2) % 3);
    cluster.start_node(follower);
    let deadline = Instant::now() + SOON;
    while ask(&mut cluster.connect_to_leader(), "SET lock a").as_deref() != Some("+OK") {
        assert!(Instant::now() < deadline, "there is no majority");
    }
}

#[test]
fn unfinished_handshakes_count_for_maxmemory_clients() {
    let (server, port) = start(&Certificates::new(), "yes", &["--maxmemory-clients", "1mb"]);
    let record = |start: &[u8]| [&[22, 3, 1, 0x30, 0], start, &vec![0; 0x3000 - start.len()]].concat();
    let start_of_hello = [record(&[1, 0, 0xff, 0xf0]), record(&[])].concat();
    let mut strangers = [(); 60].map(|()| Connection::to(port));
    let mut long = Connection::to(port);
    long.send_raw(&[start_of_hello.clone(), record(&[])].concat());
    assert!(long.is_closed_within(Duration::from_secs(5)), "a longer handshake is refused");
    strangers.iter_mut().for_each(|stranger| stranger.send_raw(&start_of_hello));
    let mut client = server.connect();
    let has_evicted = |_| {
        std::thread::sleep(Duration::from_millis(50));
        !client.ask("INFO stats").contains("evicted_clients:0")
    };
    assert!((0..100).any(has_evicted));
}

/// With 50 forged ones, a single handshake would stop the server for minutes.
#[test]
fn server_uses_only_the_first_intermediate_certificates() {
    let certificates = Certificates::new();
    let (_server, port) = start(&certificates, "yes", &[]);
    assert_eq!(certificates.connect(port, Some(&certificates.issue_with_intermediate(3))).ask("PING"), "+PONG");
    let mut refused = certificates.connect(port, Some(&certificates.issue_with_intermediate(4)));
    assert!(!refused.try_send_raw(b"PING\r\n") || refused.reply_within(SOON).is_none());
}
