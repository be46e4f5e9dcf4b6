//! The protocol over real sockets: pipelines, splits, limits, Unix sockets, hostile bytes.

use crate::harness::{Connection, IN_MEMORY, Server, command, free_port, info, wait_for};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

#[test]
fn request_split_at_any_byte_gets_one_reply() {
    let server = Server::start(&[]);
    let mut connection = server.connect();
    let request = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\na\r\nb\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
    for split in 1..request.len() {
        connection.send_raw(&request[..split]);
        std::thread::sleep(Duration::from_millis(1));
        connection.send_raw(&request[split..]);
        assert_eq!(connection.reply(), "+OK");
        assert_eq!(connection.reply(), r#""a\r\nb""#);
    }
}

#[test]
fn redis_crate_takes_and_releases_a_lock() {
    let server = Server::start(&[]);
    let (mut owner, mut other) = (server.client(), server.client());
    let mut set_nx = redis::cmd("SET");
    let set_nx = set_nx.arg("lock").arg("owner").arg("NX").arg("PX").arg(60_000);
    assert_eq!(set_nx.query::<Option<String>>(&mut owner), Ok(Some("OK".to_owned())));
    assert_eq!(set_nx.query::<Option<String>>(&mut other), Ok(None));
    let release = redis::Script::new(
        "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0",
    );
    assert_eq!(release.key("lock").arg("owner").invoke::<i64>(&mut owner), Ok(1));
    assert_eq!(set_nx.query::<Option<String>>(&mut other), Ok(Some("OK".to_owned())));
}

/// Sends a long pipeline. The thread checks the order of the replies.
fn start_long_pipeline(server: &Server) -> std::thread::JoinHandle<()> {
    let mut pipeline = Vec::new();
    for n in 0..100_000 {
        pipeline.extend(format!("*2\r\n$4\r\nECHO\r\n$6\r\n{n:06}\r\n").into_bytes());
    }
    let mut busy = server.connect();
    std::thread::spawn(move || {
        busy.send_raw(&pipeline);
        (0..100_000).for_each(|n| assert_eq!(busy.reply(), format!("\"{n:06}\"")));
    })
}

#[test]
fn long_pipeline_gets_its_replies_in_order() {
    let server = Server::start(&[]);
    start_long_pipeline(&server).join().expect("replies in order");
}

#[test]
fn measured_long_pipeline_does_not_block_other_clients() {
    let server = Server::start(&[]);
    let writer = start_long_pipeline(&server);
    let mut other = server.connect();
    for _ in 0..20 {
        let start = Instant::now();
        assert_eq!(other.ask("PING"), "+PONG");
        assert!(start.elapsed() < Duration::from_millis(500), "kept waiting by a pipeline");
    }
    writer.join().expect("replies in order");
}

#[test]
fn measured_earlier_request_on_another_connection_runs_first() {
    let server = Server::start(&[]);
    let (mut one, mut other) = (server.connect(), server.connect());
    let mut late = 0;
    for round in 0..1000 {
        one.send_raw(format!("SET k {round}\r\n").as_bytes());
        other.send_raw(b"GET k\r\n");
        assert_eq!(one.reply(), "+OK");
        late += u32::from(other.reply() != format!("\"{round}\""));
        std::mem::swap(&mut one, &mut other);
    }
    // The order is not guaranteed: the server may poll the sockets between the two requests. In Redis that happens to
    // one in twelve.
    assert!(late < 200, "{late} of 1000 requests ran too late");
}

#[test]
fn unauthenticated_client_cannot_fill_memory_with_replies() {
    let server = Server::start(&["--requirepass", "secret"]);
    for batch_len in [1, 10_000] {
        let mut client = Connection::with_small_buffer(server.port);
        assert_eq!(client.ask("PING"), "-NOAUTH Authentication required.");
        // The buffers of the kernel take a part of the replies and of the requests.
        let batch = b"*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$1\r\n5\r\n".repeat(batch_len);
        assert!((0..1_000_000 / batch_len).any(|_| !client.try_send_raw(&batch)));
    }
    assert_eq!(server.connect().ask("AUTH secret"), "+OK");
}

#[test]
fn protocol_error_closes_the_connection_after_its_reply() {
    let server = Server::start(&[]);
    let cases: [(&[u8], &str); 5] = [
        (b"*1048577000000\r\n", "-ERR Protocol error: invalid multibulk length"),
        (b"*x\r\n", "-ERR Protocol error: invalid multibulk length"),
        (b"*1\r\n$-1\r\n", "-ERR Protocol error: invalid bulk length"),
        (b"*1\r\nX4\r\nPING\r\n", "-ERR Protocol error: expected '$', got 'X'"),
        (b"SET \"k\r\n", "-ERR Protocol error: unbalanced quotes in request"),
    ];
    for (bytes, error) in cases {
        let mut connection = server.connect();
        connection.send_raw(bytes);
        assert_eq!(connection.reply(), error);
        assert!(connection.is_closed_within(Duration::from_secs(10)), "{error}");
    }
}

/// During a slow script the busy handler runs `SCRIPT KILL` and `SHUTDOWN NOSAVE`. It must detect HTTP requests too.
#[test]
fn a_web_page_cannot_run_commands_during_a_slow_script() {
    let server = Server::start(&["--busy-reply-threshold", "1"]);
    let [mut runner, mut operator] = [(); 2].map(|()| server.connect());
    runner.send("EVAL \"while true do end\" 0");
    while !operator.ask("GET k").starts_with("-BUSY") {}
    let mut browser = server.connect();
    browser.send_raw(b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 13\r\n\r\nSCRIPT KILL\r\n");
    assert_eq!(browser.reply_within(Duration::from_secs(5)), None);
    assert!(browser.is_closed_within(Duration::from_secs(5)));
    assert_eq!(operator.ask("SCRIPT KILL"), "+OK");
}

#[test]
fn server_works_after_random_bytes() {
    let server = Server::start(&[]);
    let mut seed = 0x9e37_79b9_7f4a_7c15_u64;
    for _ in 0..200 {
        let mut bytes = Vec::new();
        for _ in 0..512 {
            seed ^= seed << 13;
            seed ^= seed >> 7;
            seed ^= seed << 17;
            // Mostly bytes that have a meaning in the protocol.
            let byte = b"*$\r\n0123456789-+PINGSETkv\"' \\x"[(seed % 30) as usize];
            bytes.push(if seed >> 60 == 0 { (seed >> 32) as u8 } else { byte });
        }
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", server.port)).expect("still accepting");
        // Fails if the server closes the connection before.
        let _ = stream.write_all(&bytes);
    }
    assert_eq!(server.connect().ask("PING"), "+PONG");
}

#[test]
fn unix_socket_works_and_is_removed_at_the_end() {
    let path = std::env::temp_dir().join(format!("holdfast-{}.sock", free_port()));
    let path_text = path.to_str().expect("a plain path").to_owned();
    let server = Server::start(&["--unixsocket", &path_text, "--unixsocketperm", "700"]);
    let deadline = Instant::now() + Duration::from_secs(5);
    // The harness waits only for the TCP port, which the server opens first.
    let mut stream = loop {
        match UnixStream::connect(&path) {
            Ok(stream) => break stream,
            Err(error) => assert!(Instant::now() < deadline, "no Unix socket: {error}"),
        }
    };
    stream.write_all(b"PING\r\n").expect("written");
    let mut reply = [0; 7];
    stream.read_exact(&mut reply).expect("answered");
    assert_eq!(&reply, b"+PONG\r\n");
    let pid = nix::unistd::Pid::from_raw(server.pid() as i32);
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).expect("signalled");
    let deadline = Instant::now() + Duration::from_secs(5);
    while path.exists() {
        assert!(Instant::now() < deadline, "the socket file stays");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn maxclients_and_requirepass_refuse_clients() {
    let server = Server::start(&["--maxclients", "2", "--requirepass", "secret"]);
    let mut first = server.connect();
    assert_eq!(first.ask("GET k"), "-NOAUTH Authentication required.");
    assert_eq!(first.ask("AUTH wrong"), "-WRONGPASS invalid username-password pair or user is disabled.");
    assert_eq!(
        first.ask("HELLO 3"),
        concat!(
            "-NOAUTH HELLO must be called with the client already authenticated, ",
            "otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select \
             the ",
            "RESP protocol version at the same time"
        )
    );
    assert_eq!(first.ask("AUTH secret"), "+OK");
    assert_eq!(first.ask("GET k"), "nil");
    // The connection with which the harness waited for the server must be closed, because it counts too.
    wait_for("a closed connection counts", || info(&mut first, "connected_clients") == "1");
    let mut second = server.connect();
    assert!(second.ask("HELLO 3 AUTH default secret SETNAME me").contains(r#""proto": :3"#));
    let mut third = server.connect();
    assert_eq!(third.reply(), "-ERR max number of clients reached");
}

#[test]
fn port_in_use_gives_one_line_and_exit_status_1() {
    let server = Server::start(&[]);
    let output = command()
        .args(["--port", &server.port.to_string(), "--bind", "127.0.0.1"])
        .args(IN_MEMORY)
        .stderr(std::process::Stdio::piped())
        .output()
        .expect("it ends");
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains(&format!("127.0.0.1:{}: bind: Address already in use", server.port)), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
}

#[test]
fn slow_subscriber_is_closed_and_the_publisher_continues() {
    let server = Server::start(&["--client-output-buffer-limit", "pubsub", "1mb", "0", "0"]);
    let mut slow = server.connect();
    assert_eq!(slow.ask("SUBSCRIBE c"), r#"["subscribe", "c", :1]"#);
    let mut publisher = server.connect();
    let message = "x".repeat(100_000);
    let cut = (0..1_000).any(|_| publisher.ask(&format!("PUBLISH c {message}")) == ":0");
    assert!(cut, "the slow subscriber still counts after 100 MB");
    assert_eq!(publisher.ask("PING"), "+PONG");
}

#[test]
fn subscriber_that_stays_above_the_soft_limit_is_closed_and_counted_once() {
    let server = Server::start(&["--client-output-buffer-limit", "pubsub", "0", "1mb", "2"]);
    let (mut slow, mut publisher) = (server.connect(), server.connect());
    assert_eq!(slow.ask("SUBSCRIBE c"), r#"["subscribe", "c", :1]"#);

    // No further message follows, so only the periodic check can notice that the time has passed.
    assert_eq!(publisher.ask(&format!("PUBLISH c {}", "x".repeat(20 << 20))), ":1");
    wait_for("the subscriber is closed", || info(&mut publisher, "connected_clients") == "1");
    assert_eq!(info(&mut publisher, "client_output_buffer_limit_disconnections"), "1");
}

#[test]
fn endless_reply_closes_the_connection() {
    let server = Server::start(&[]);
    let mut other = server.connect();
    let long = "x".repeat(1 << 20);
    for (add, draw) in [
        (format!("SADD set {long}"), "SRANDMEMBER set -1000000"),
        (format!("HSET hash {long} 1"), "HRANDFIELD hash -1000000 WITHVALUES"),
        (format!("ZADD sorted 1 {long}"), "ZRANDMEMBER sorted -1000000"),
        (format!("SETNX string {long}"), &format!("MGET{}", " string".repeat(5000))),
        (format!("HSET values f {long}"), &format!("HMGET values{}", " f".repeat(5000))),
        (format!("RPUSH list {long}"), &format!("SORT list BY nosort{}", " GET #".repeat(5000))),
        (
            "SADD small a".to_owned(),
            "EVAL \"local t = {('x'):rep(2^20)}; for i = 1, 100 do t = {t, t} end; return t\" 0",
        ),
    ] {
        assert_eq!(other.ask(&add), ":1");
        // The next request of the pipeline must not run.
        let mut greedy = server.connect();
        greedy.send_raw(format!("{draw}\r\nSET after 1\r\n").as_bytes());
        assert!(greedy.is_closed_within(Duration::from_secs(60)), "{draw:.50}");
        assert_eq!(other.ask("EXISTS after"), ":0", "{draw:.50}");
    }
}

#[test]
fn first_request_can_change_the_port() {
    // The request may arrive before the server has finished its start. That differs from run to run.
    for _ in 0..30 {
        let server = Server::start(&[]);
        assert_eq!(server.connect().ask(&format!("CONFIG SET port {}", free_port())), "+OK");
    }
}

#[test]
fn config_set_changes_the_port_or_keeps_the_old_one() {
    let server = Server::start(&[]);
    let mut connection = server.connect();
    let port = free_port();
    assert_eq!(connection.ask(&format!("CONFIG SET port {port}")), "+OK");
    let mut moved = Connection::to(port);
    assert_eq!(moved.ask("PING"), "+PONG");
    assert_eq!(connection.ask("PING"), "+PONG");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken_port = taken.local_addr().expect("an address").port();
    assert_eq!(
        moved.ask(&format!("CONFIG SET port {taken_port}")),
        "-ERR CONFIG SET failed (possibly related to argument 'port') - Unable to listen on this port. Check server logs."
    );
    assert_eq!(
        moved.ask("CONFIG SET bind 999.999.999.999"),
        "-ERR CONFIG SET failed (possibly related to argument 'bind') - Failed to bind to specified addresses."
    );
    assert_eq!(Connection::to(port).ask("PING"), "+PONG");
    assert_eq!(moved.ask("CONFIG SET bind 127.0.0.1"), "+OK");
    assert_eq!(Connection::to(port).ask("CONFIG GET port"), format!("[\"port\", \"{port}\"]"));
}

#[test]
fn requests_of_several_connections_run_in_order_of_arrival() {
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let mut sleeper = server.connect();
    let mut askers: Vec<_> = (0..5).map(|_| server.connect()).collect();
    askers.iter_mut().for_each(|asker| assert_eq!(asker.ask("PING"), "+PONG"));
    for _ in 0..20 {
        // The requests arrive while DEBUG SLEEP blocks the server.
        sleeper.send("DEBUG SLEEP 0.02");
        std::thread::sleep(Duration::from_millis(5));
        for (number, asker) in askers.iter_mut().enumerate() {
            asker.send(&format!("RPUSH order {number}"));
        }
        assert_eq!(sleeper.reply(), "+OK");
        askers.iter_mut().for_each(|asker| drop(asker.reply()));
        assert_eq!(sleeper.ask("LPOP order 9"), r#"["0", "1", "2", "3", "4"]"#);
    }
}

#[test]
fn info_counts_network_bytes() {
    let server = Server::start(&[]);
    let mut connection = server.connect();
    connection.ask("CONFIG RESETSTAT");
    let value = "v".repeat(1000);
    assert_eq!(connection.ask(&format!("SET k {value}")), "+OK");
    assert_eq!(connection.ask("GET k").len(), 1002);
    let info = connection.ask("INFO stats");
    let field = |name: &str| -> u64 {
        let (_, rest) = info.split_once(&format!("{name}:")).expect(name);
        rest.chars().take_while(char::is_ascii_digit).collect::<String>().parse().expect(name)
    };
    assert!((1000..1200).contains(&field("total_net_input_bytes")), "{info}");
    assert!((1000..1200).contains(&field("total_net_output_bytes")), "{info}");
    assert_eq!(field("total_reads_processed"), 3, "{info}");
    // Includes the reply of CONFIG RESETSTAT, which was sent after the reset.
    assert_eq!(field("total_writes_processed"), 3, "{info}");
}

#[test]
fn long_pipeline_that_is_sent_before_any_reply_is_read_gets_all_replies() {
    let server = Server::start(&[]);
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", server.port)).expect("the server accepts");
    stream.set_write_timeout(Some(Duration::from_secs(30))).expect("a socket");
    let request = redis::cmd("ECHO").arg("x".repeat(100_000)).get_packed_command();
    (0..1200).for_each(|_| stream.write_all(&request).expect("the server reads"));
    stream.shutdown(std::net::Shutdown::Write).expect("a socket");
    assert_eq!(std::io::copy(&mut stream, &mut std::io::sink()).expect("the replies"), 1200 * 100_011);
}
