//! `holdfast backup`.

use super::{Running, client, run};
use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, Scratch, Server, free_port, wait_for};
use nix::sys::signal::Signal;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::fs::File;
use std::io::Read;
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

#[test]
fn backup_through_a_follower_can_be_restored() {
    let (cluster, dir) = (Cluster::start("shell-backup-nodes", Vec::new()), Scratch::new("shell-backup"));
    let port = cluster.ports[(cluster.leader() + 1) % 3].0;
    run(&mut client(port, "lock -w 30 --hold-at-least 10m k -- true")).assert_is(0, "");
    let file = dir.path().join("dump.rdb");
    std::fs::write(&file, "older").expect("a file");
    assert_eq!(run(client(port, "backup --json").arg(&file)).json()["keys"], 1);
    let restored = Server::start(&["--dir", dir.text(), "--save", "3600 1"]);
    run(&mut client(restored.port, "lock -n k -- true")).assert_is(75, "");
}

#[test]
fn backup_on_standard_output_can_be_restored_and_a_failed_write_is_reported() {
    let (server, dir) = (Server::start(&[]), Scratch::new("shell-backup-output"));
    // More than a pipe holds.
    let fill = "EVAL \"for n = 1, 20000 do redis.call('set', n, redis.sha1hex(n)) end\" 0";
    assert_eq!(server.connect().ask(fill), "nil");
    let back_up_to = |path: &Path| {
        let output = client(server.port, "backup -").stdout(File::create(path).expect("a file")).output();
        let output = output.expect("the binary runs");
        (output.status.code(), String::from_utf8(output.stderr).expect("text"))
    };
    assert_eq!(
        back_up_to(&dir.path().join("dump.rdb")),
        (Some(0), "holdfast: the backup has 20000 keys.\n".to_owned())
    );
    let restored = Server::start(&["--dir", dir.text(), "--save", "3600 1"]);
    assert_eq!(restored.connect().ask("DBSIZE"), ":20000");
    if cfg!(target_os = "linux") {
        assert_eq!(back_up_to(Path::new("/dev/full")).0, Some(74));
    }
    run(&mut client(server.port, "backup --json -")).assert_failure(64, "without --json");
}

#[test]
fn backup_may_exceed_the_output_limit_for_replicas() {
    let server = Server::start(&["--client-output-buffer-limit", "replica 1mb 0 0"]);
    let fill = "EVAL \"for n = 1, 400000 do redis.call('set', n, redis.sha1hex(n)) end\" 0";
    assert_eq!(server.connect().ask_within(fill, Duration::from_secs(120)).as_deref(), Some("nil"));

    let mut command = client(server.port, "backup -");
    let mut backup = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs");
    backup.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("the download begins");
    // The full pipe delays the download until the server has checked its limits.
    std::thread::sleep(Duration::from_secs(2));

    let output = backup.wait_with_output().expect("it ends");
    // On a busy machine, lines about the progress come first.
    let messages = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && messages.ends_with("holdfast: the backup has 400000 keys.\n"), "{messages}");
}

/// Stores `megabytes` that cannot be compressed, in keys of 64 KB.
fn store_noise(client: &mut Connection, megabytes: usize) {
    let mut value = vec![0; 1 << 16];
    SmallRng::seed_from_u64(1).fill_bytes(&mut value);
    for key in 0..megabytes * 16 {
        let head = format!("*3\r\n$3\r\nSET\r\n$4\r\n{key:04}\r\n${}\r\n", value.len());
        client.send_raw(&[head.as_bytes(), &value, b"\r\n"].concat());
        assert_eq!(client.reply(), "+OK");
    }
}

#[test]
fn stalled_backup_stops_no_lock_and_no_other_backup() {
    let (dir, target) = (Scratch::new("shell-backup-stalled"), Scratch::new("shell-backup-stalled-target"));
    // Space for the data, but not for a copy.
    let server = Server::start(&["--dir", dir.text(), "--maxmemory", "22mb"]);
    let mut locker = server.connect();
    store_noise(&mut locker, 16);

    let mut stalled = Connection::with_small_buffer(server.port);
    stalled.send("SYNC");
    let mut byte = [0];
    while byte != *b"$" {
        stalled.socket.read_exact(&mut byte).expect("the download begins");
    }
    assert!(locker.ask("LOCK job a PX 1000").starts_with(':'));
    assert_eq!(locker.ask("UNLOCK job a"), ":1");
    assert_eq!(locker.ask("SET other data"), "+OK");

    assert_eq!(run(client(server.port, "backup --json").arg(target.path().join("dump.rdb"))).json()["keys"], 257);
    assert_eq!(dir.path().read_dir().expect("a directory").count(), 0);
}

#[test]
fn backup_uses_memory_if_the_server_cannot_create_a_file() {
    let (dir, target) = (Scratch::new("shell-backup-gone"), Scratch::new("shell-backup-gone-target"));
    let log = target.path().join("log");
    let server = Server::start(&["--dir", dir.text(), "--logfile", log.to_str().expect("a plain name")]);
    store_noise(&mut server.connect(), 2);
    std::fs::remove_dir(dir.path()).expect("it is empty");

    assert_eq!(run(client(server.port, "backup --json").arg(target.path().join("dump.rdb"))).json()["keys"], 32);
    let warning = format!("is kept in memory instead of in {}: No such file", dir.text());
    wait_for("the log has no warning", || std::fs::read_to_string(&log).expect("a log").contains(&warning));
}

#[test]
fn failure_keeps_the_earlier_file_and_leaves_no_other() {
    let dir = Scratch::new("shell-backup-failure");
    let file = dir.path().join("dump.rdb");
    std::fs::write(&file, "older").expect("a file");
    for (reply, code, message) in [
        (&b"\n\n$99\r\nREDIS0010"[..], 69, "the download has failed"),
        (b"$18\r\nREDIS0010\xffchecksum", 74, "damaged"),
        (b"-NOPERM no right\r\n", 77, "NOPERM"),
        (b"$99\r\n", 143, ""),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let backup = Running::start(client(listener.local_addr().expect("an address").port(), "backup").arg(&file));
        let mut server = accept(&listener);
        while !server.reply_within(SOON).expect("a request").contains("SYNC") {
            server.send_raw(b"+OK\r\n");
        }
        server.send_raw(reply);
        if code == 143 {
            backup.signal(Signal::SIGTERM)
        } else {
            drop(server)
        }
        backup.end().assert_failure(code, message);
        assert_eq!(std::fs::read_to_string(&file).expect("it stays"), "older");
        assert_eq!(dir.path().read_dir().expect("a directory").count(), 1);
    }
    for target in [dir.path().to_owned(), dir.path().join("missing/file")] {
        run(client(free_port(), "backup").arg(target)).assert_failure(74, "cannot write");
    }
}

fn accept(listener: &TcpListener) -> Connection {
    listener.set_nonblocking(true).expect("an option");
    let mut accepted = None;
    wait_for("no client connects", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    let (socket, _) = accepted.expect("a client");
    socket.set_nonblocking(false).expect("an option");
    Connection::through(Box::new(socket.try_clone().expect("a descriptor")), socket)
}
