//! LOCK over real sockets: clients that end in different ways, and a server that restarts.

use crate::harness::{Connection, Scratch, Server, info, send_signal, suspend, wait_for};
use nix::sys::signal::Signal;
use std::net::Shutdown;
use std::time::Duration;

/// Less than any lease in these tests.
const SOON: Duration = Duration::from_secs(20);

fn token(reply: &str) -> u64 {
    reply.strip_prefix(':').and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{reply} is no token"))
}

/// Closes a connection as the kernel does for a process that was killed with unread input.
fn reset(client: Connection) {
    socket2::SockRef::from(&client.socket).set_linger(Some(Duration::ZERO)).expect("an option");
}

#[test]
fn a_waiting_client_gets_the_lock_when_the_session_of_the_holder_ends() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    let ends: [fn(&mut Connection, Connection); 3] = [
        |_, holder| drop(holder),
        |_, holder| reset(holder),
        |admin, mut holder| {
            let id = holder.ask("CLIENT ID");
            assert_eq!(admin.ask(&format!("CLIENT KILL ID {}", &id[1..])), ":1");
            assert!(holder.is_closed_within(SOON));
        },
    ];
    for end in ends {
        let (mut holder, mut waiter) = (server.connect(), server.connect());
        let first = token(&holder.ask("LOCK orders:42 a SESSION"));
        assert_eq!(waiter.ask_within("LOCK orders:42 b PX 60000 BLOCK 0", Duration::from_millis(100)), None);
        end(&mut admin, holder);
        assert!(token(&waiter.reply_within(SOON).expect("the lock")) > first);
        assert_eq!(admin.ask("UNLOCK orders:42 b"), ":1");
    }
}

#[test]
fn a_session_lock_outlives_a_connection_that_sent_an_invalid_request() {
    let server = Server::start(&["--proto-max-bulk-len", "1mb", "--lock-session-timeout", "600"]);
    for (owner, request) in ["*1\r\n$2000000\r\n", "POST / HTTP/1.1\r\n"].iter().enumerate() {
        let mut holder = server.connect();
        let lock = format!("LOCK lock{owner} {owner} SESSION");
        let held = holder.ask(&lock);
        holder.send_raw(request.as_bytes());
        assert!(holder.is_closed_within(SOON));
        assert_eq!(server.connect().ask(&format!("{lock} XX")), held);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_session_lock_outlives_a_connection_that_gave_up_its_renewal() {
    for is_paused in [false, true] {
        let server = Server::start(&["--lock-session-timeout", "600"]);
        let mut holder = server.connect();
        let held = holder.ask("LOCK lock a SESSION");
        if is_paused {
            assert_eq!(holder.ask("CLIENT PAUSE 500 WRITE"), "+OK");
        }
        suspend(server.pid());
        holder.send("LOCK lock a SESSION XX");
        drop(holder);
        send_signal(server.pid(), Signal::SIGCONT);
        assert_eq!(server.connect().ask("LOCK lock b PX 1000 BLOCK 500"), "nil");
        assert_eq!(server.connect().ask("LOCK lock a SESSION XX"), held);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_client_that_ends_while_it_waits_for_a_turn_takes_no_lock_and_keeps_none() {
    const CHANNEL: &str = "redisson_lock__channel:{hot}";
    const TAKE: &str = "return(redis.call('exists',KEYS[1])==1)or(redis.call('hset',KEYS[1],ARGV[2],1))";
    let attempt = |thread: u32| format!("EVAL {TAKE} 1 hot 30000 5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{thread}");
    let server = Server::start(&["--lock-session-timeout", "600"]);
    let (mut subscriber, mut crowd, mut ending) = (server.connect(), server.connect(), server.connect());
    token(&ending.ask("LOCK other a SESSION"));
    subscriber.ask(&format!("SUBSCRIBE {CHANNEL}"));

    // Each thread is refused three times, so the lock becomes hot.
    (0..120).for_each(|nth| drop(crowd.ask(&attempt(nth % 40))));

    // The server reads the release, the attempt and the end of the connection at once.
    suspend(server.pid());
    ending.send(&format!("EVAL redis.call('del','hot')redis.call('publish','{CHANNEL}',0) 0"));
    ending.send(&attempt(99));
    ending.socket.shutdown(Shutdown::Write).expect("an open connection");
    send_signal(server.pid(), Signal::SIGCONT);

    wait_for("the turn is over", || info(&mut crowd, "lock_turns_missed") == "1");
    token(&crowd.ask("LOCK other b PX 1000 BLOCK 10000"));
    assert_eq!(crowd.ask("EXISTS hot"), ":0");
}

#[test]
fn a_waiting_client_that_ends_gets_no_lock() {
    let server = Server::start(&[]);
    let (mut holder, mut second, mut third) = (server.connect(), server.connect(), server.connect());
    token(&holder.ask("LOCK lock a PX 60000"));

    second.send("LOCK lock b PX 60000 BLOCK 0");
    wait_for("the client that ends is first in the queue", || info(&mut holder, "blocked_clients") == "1");
    third.send("LOCK lock c PX 60000 BLOCK 0");
    wait_for("the other client waits behind it", || info(&mut holder, "blocked_clients") == "2");

    reset(second);
    wait_for("the server notices the reset", || info(&mut holder, "blocked_clients") == "1");
    assert_eq!(holder.ask("UNLOCK lock a"), ":1");
    token(&third.reply_within(SOON).expect("the lock"));
}

#[test]
fn locks_and_tokens_survive_a_killed_server() {
    let dir = Scratch::new("locks");
    let options = ["--appendonly", "yes", "--dir", dir.text()];
    let server = Server::start(&options);
    let mut a = server.connect();
    let (leased, session) = (token(&a.ask("LOCK leased a PX 60000")), token(&a.ask("LOCK session a SESSION")));
    token(&a.ask("LOCK free a PX 60000"));
    assert_eq!(a.ask("UNLOCK free a"), ":1");
    drop(server);

    let server = Server::start(&options);
    let (mut a, mut b) = (server.connect(), server.connect());
    for lock in ["leased", "session"] {
        assert_eq!(b.ask(&format!("LOCK {lock} b PX 60000")), "nil");
    }
    assert_eq!(token(&a.ask("LOCK leased a PX 60000 XX")), leased);
    assert_eq!(token(&a.ask("LOCK session a SESSION")), session);
    assert!(token(&b.ask("LOCK free b PX 60000")) > session);
    // The owner may have given up this connection, and still has time for another one.
    drop(a);
    assert_eq!(b.ask_within("LOCK session b PX 60000 BLOCK 0", Duration::from_millis(100)), None);
    assert_eq!(server.connect().ask("UNLOCK session a"), ":1");
    token(&b.reply_within(SOON).expect("the lock"));
}

#[test]
fn a_restored_backup_repeats_no_token() {
    let (dir, backup) = (Scratch::new("locks-now"), Scratch::new("locks-backup"));
    let start = |dir: &Scratch| Server::start(&["--appendonly", "yes", "--dir", dir.text()]);
    let server = start(&dir);
    token(&server.connect().ask("LOCK lock a PX 60000"));
    copy(dir.path(), backup.path());
    let mut client = server.connect();
    let newest = (0..100).map(|n| token(&client.ask(&format!("LOCK lock-{n} a PX 60000")))).max().expect("a token");
    drop(server);
    assert!(token(&start(&backup).connect().ask("LOCK other a PX 60000")) > newest);
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            std::fs::create_dir_all(&to).expect("a directory");
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).expect("a copy");
        }
    }
}

/// The seconds until the kernel next checks whether the client of `connection` still exists.
fn seconds_to_probe(server: &Server, connection: &Connection) -> Option<u64> {
    let client = connection.socket.local_addr().expect("an address").port();
    let ends = [format!(":{:04X}", server.port), format!(":{client:04X}")];
    let sockets = std::fs::read_to_string("/proc/net/tcp").expect("Linux");
    let fields = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let fields = fields.into_iter().find(|fields| fields[1].ends_with(&ends[0]) && fields[2].ends_with(&ends[1]))?;
    // 02: a keepalive timer, in hundredths of a second.
    u64::from_str_radix(fields[5].strip_prefix("02:")?, 16).ok().map(|ticks| ticks / 100)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_server_soon_notices_that_the_machine_of_a_session_is_gone() {
    let server = Server::start(&["--lock-session-timeout", "6"]);
    let (mut session, mut other) = (server.connect(), server.connect());
    token(&session.ask("LOCK session a SESSION"));
    token(&other.ask("LOCK leased a PX 60000"));
    let probe = seconds_to_probe(&server, &session).expect("a probe");
    assert!(probe <= 2, "{probe} seconds");
    let probe = seconds_to_probe(&server, &other).expect("a probe");
    assert!(probe > 60, "{probe} seconds");
}
