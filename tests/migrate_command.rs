//! MIGRATE between two servers.

use crate::harness::Server;
use std::io::Write;
use std::net::TcpListener;
use std::time::{Duration, Instant};

#[test]
fn migrated_key_keeps_its_ttl() {
    let (here, there) = (Server::start(&[]), Server::start(&["--requirepass", "pw"]));
    let (mut a, mut b) = (here.connect(), there.connect());
    let port = there.port;
    assert_eq!(b.ask("AUTH pw"), "+OK");
    assert_eq!(b.ask("SELECT 3"), "+OK");
    assert_eq!(a.ask("SET lock me PX 60000"), "+OK");
    assert_eq!(a.ask("HSET hash f 1"), ":1");
    let refused = a.ask(&format!("MIGRATE 127.0.0.1 {port} lock 3 5000"));
    assert_eq!(refused, "-ERR Target instance replied with error: NOAUTH Authentication required.");
    assert_eq!(a.ask(&format!("MIGRATE 127.0.0.1 {port} \"\" 3 5000 AUTH pw KEYS lock none hash lock")), "+OK");
    assert_eq!(a.ask("EXISTS lock hash"), ":0");
    assert_eq!(b.ask("GET lock"), "\"me\"");
    assert_eq!(b.ask("HGET hash f"), "\"1\"");
    let ttl_ms: i64 = b.ask("PTTL lock")[1..].parse().expect("a number");
    assert!((1..=60_000).contains(&ttl_ms), "{ttl_ms}");
    // Without REPLACE an existing key in the target stays. With COPY the local key stays.
    assert_eq!(a.ask("SET lock other"), "+OK");
    let busy = a.ask(&format!("MIGRATE 127.0.0.1 {port} lock 3 5000 AUTH2 default pw"));
    assert_eq!(busy, "-ERR Target instance replied with error: BUSYKEY Target key name already exists.");
    assert_eq!(a.ask(&format!("MIGRATE 127.0.0.1 {port} lock 3 5000 COPY REPLACE AUTH pw")), "+OK");
    assert_eq!(a.ask("GET lock"), "\"other\"");
    assert_eq!(b.ask("GET lock"), "\"other\"");
}

#[test]
fn readers_do_not_wait_for_a_migrate_target() {
    let (server, silent) = (Server::start(&[]), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let [mut sender, mut reader, mut writer] = [(); 3].map(|()| server.connect());
    assert_eq!(reader.ask("SET k 1"), "+OK");
    sender.send(&format!("MIGRATE 127.0.0.1 {} k 0 600000", silent.local_addr().expect("an address").port()));
    let _accepted = silent.accept().expect("it connects");
    writer.send("INCR k");
    assert_eq!(reader.ask("GET k"), "\"1\"");
}

#[test]
fn writers_wait_for_a_migrate_target_that_does_not_reply() {
    const TIMEOUT: Duration = Duration::from_secs(1);
    let server = Server::start(&[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("an address").port();
    let (mut sender, mut writer) = (server.connect(), server.connect());
    assert_eq!(writer.ask("SET k 1"), "+OK");
    let start = Instant::now();
    sender.send(&format!("MIGRATE 127.0.0.1 {port} k 0 {}", TIMEOUT.as_millis()));
    let _accepted = silent.accept().expect("it connects");
    writer.send("INCR k");
    assert_eq!(sender.reply(), "-IOERR error or timeout reading to target instance");
    assert_eq!(writer.reply(), ":2");
    assert!(start.elapsed() >= TIMEOUT, "the writer did not wait");
    assert_eq!(sender.ask(&format!("MIGRATE 127.0.0.1 {} k 0 1000", crate::harness::free_port())), REFUSED);
    assert_eq!(sender.ask("EXISTS k"), ":1");
}

const REFUSED: &str = "-IOERR error or timeout writing to target instance";

#[test]
fn other_clients_write_between_pipelined_migrations() {
    let server = Server::start(&["--io-threads", "1"]);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let request = format!("MIGRATE 127.0.0.1 {} k 0 500\r\n", silent.local_addr().expect("an address").port());
    let (mut migrating, mut other) = (server.connect(), server.connect());
    assert_eq!(other.ask("SET k v"), "+OK");
    migrating.send_raw(request.repeat(200).as_bytes());
    let _first = silent.accept().expect("the server connects");
    assert_eq!(other.ask("SET lock a"), "+OK");
}

/// Otherwise each of these MIGRATEs would keep a thread and a copy of its keys.
#[test]
fn connection_to_a_target_that_replies_slowly_is_closed() {
    let server = Server::start(&[]);
    let slow = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut client = server.connect();
    assert_eq!(client.ask("SET k v"), "+OK");
    client.send(&format!("MIGRATE 127.0.0.1 {} k 0 2000", slow.local_addr().expect("an address").port()));
    let (mut target, _) = slow.accept().expect("the server connects");
    let is_closed = |_| {
        std::thread::sleep(Duration::from_millis(100));
        target.write_all(b"x").is_err()
    };
    assert!((0..300).any(is_closed));
    assert!(client.reply().starts_with("-IOERR"));
}

#[test]
fn other_clients_write_between_the_migrations_of_several_clients() {
    let server = Server::start(&["--io-threads", "1"]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let request = format!("MIGRATE 127.0.0.1 {} k 0 2000", silent.local_addr().expect("an address").port());
    let (mut migrating, mut other) = ([(); 20].map(|()| server.connect()), server.connect());
    assert_eq!(other.ask("SET k v"), "+OK");
    migrating.iter_mut().for_each(|client| client.send(&request));
    let _first = silent.accept().expect("the server connects");
    assert_eq!(other.ask_within("SET lock a", Duration::from_secs(15)).as_deref(), Some("+OK"));
}
