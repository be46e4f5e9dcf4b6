//! Two servers cannot use one directory.

use crate::full_disk::SmallDisk;
use crate::harness::{Connection, IN_MEMORY, Scratch, Server, command, free_port, send_signal};
use nix::sys::signal::Signal;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(20);

/// Starts a server that must fail. Returns its standard error.
pub(crate) fn refusal(options: &[&str]) -> String {
    let mut command = command();
    command.args(["--port", &free_port().to_string()]).args(IN_MEMORY).args(options).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    let deadline = std::time::Instant::now() + SOON;
    while child.try_wait().expect("a child process").is_none() {
        if std::time::Instant::now() > deadline {
            child.kill().expect("a child process");
            panic!("it serves with {options:?}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let output = child.wait_with_output().expect("it has ended");
    assert_eq!(output.status.code(), Some(1), "{options:?}");
    String::from_utf8(output.stderr).expect("text")
}

#[test]
fn second_server_in_a_directory_does_not_start() {
    let dir = Scratch::new("two-servers");
    let data = dir.path().join("data");
    std::fs::create_dir(&data).expect("a directory");
    let other = dir.path().join("link");
    symlink(&data, &other).expect("a link");
    let (data, other) = (data.to_str().expect("text"), other.to_str().expect("text"));
    let mut first = Server::start(&["--dir", data, "--appendonly", "yes"]);
    assert_eq!(first.connect().ask("SET lock owner"), "+OK");
    for options in [&["--appendonly", "yes"][..], &["--appendonly", "yes", "--repair"], &["--save", "900 1"]] {
        for dir in [data, other] {
            let text = refusal(&[&["--dir", dir], options].concat());
            let expected = format!("{data} is in use by another holdfast server, pid {} on host ", first.pid());
            assert!(text.starts_with(&expected) && text.lines().count() == 1, "{options:?}: {text}");
        }
    }
    assert_eq!(first.connect().ask("GET lock"), "\"owner\"");
    send_signal(first.pid(), Signal::SIGKILL);
    assert!(first.end_within(SOON).is_some());
    let next = Server::start(&["--dir", other, "--appendonly", "yes"]);
    assert_eq!(next.connect().ask("GET lock"), "\"owner\"");
    let text = refusal(&["--dir", data, "--appendonly", "yes"]);
    assert!(text.contains(&format!("pid {} on", next.pid())), "{text}");
}

#[test]
fn second_server_does_not_start_after_the_lock_files_were_deleted() {
    let dir = Scratch::new("deleted-lock-files");
    let options = ["--dir", dir.text(), "--appendonly", "yes"];
    let first = Server::start(&options);
    for file in ["holdfast.lock", "appendonlydir/holdfast.lock"] {
        std::fs::remove_file(dir.path().join(file)).expect("a lock file");
    }
    let text = refusal(&options);
    assert!(text.contains("is in use by another holdfast server"), "{text}");
    assert_eq!(first.connect().ask("SAVE"), "+OK");
}

#[test]
fn server_does_not_write_to_the_directory_that_replaced_its_own() {
    let dir = Scratch::new("replaced-directory");
    let data = dir.path().join("data");
    let options = ["--dir", data.to_str().expect("text"), "--appendonly", "yes"];
    std::fs::create_dir(&data).expect("a directory");
    let first = Server::start(&options);
    let mut client = first.connect();
    assert_eq!(client.ask("SET lock first"), "+OK");
    send_signal(first.pid(), Signal::SIGSTOP);
    std::fs::rename(&data, dir.path().join("old")).and_then(|()| std::fs::create_dir(&data)).expect("a directory");
    let second = Server::start(&options);
    assert_eq!(second.connect().ask("SET lock second"), "+OK");
    send_signal(first.pid(), Signal::SIGCONT);
    client.ask("BGREWRITEAOF");
    let deadline = std::time::Instant::now() + SOON;
    while !client.ask("SET lock first").contains("is in use by another holdfast server") {
        assert!(std::time::Instant::now() < deadline, "the first server still accepts writes");
        std::thread::sleep(Duration::from_millis(50));
    }
    drop(second);
    // The directory is free again, but it contains acknowledged locks.
    std::thread::sleep(Duration::from_millis(1500));
    drop(first);
    assert_eq!(Server::start(&options).connect().ask("GET lock"), "\"second\"");
}

#[test]
fn directory_that_was_moved_while_the_server_ran_needs_a_repair() {
    let dir = Scratch::new("moved-directory");
    let [old, new] = ["old", "new"].map(|name| format!("{}/{name}", dir.text()));
    std::fs::create_dir(&old).expect("a directory");
    let mut server = Server::start(&["--dir", &old, "--appendonly", "yes"]);
    assert_eq!(server.connect().ask("MSET lock a redisson_lock_token:{lock} 3"), "+OK");
    std::fs::rename(&old, &new).expect("a directory");
    send_signal(server.pid(), Signal::SIGTERM);
    assert!(server.end_within(SOON).is_some());
    let options = ["--dir", &new, "--appendonly", "yes", "--repair"];
    assert!(refusal(&options[..4]).contains("moved while the server ran"));
    assert_eq!(Server::start(&options).connect().ask("GET lock"), "\"a\"");

    // The lost changes may have had larger tokens, also for a counter that is gone.
    let server = Server::start(&options[..4]);
    for lock in ["lock", "lost"] {
        let token = server.connect().ask(&format!("INCR redisson_lock_token:{{{lock}}}"));
        assert!(token[1..].parse::<u64>().is_ok_and(|token| token > 1 << 50), "{token}");
    }
}

#[test]
fn servers_cannot_share_a_log_through_links() {
    let dir = Scratch::new("shared-log");
    let [a, b, log] = ["a", "b", "log"].map(|name| {
        let path = dir.path().join(name);
        std::fs::create_dir(&path).expect("a directory");
        path
    });
    for dir in [&a, &b] {
        symlink(&log, dir.join("appendonlydir")).expect("a link");
    }
    let _first = Server::start(&["--dir", a.to_str().expect("text"), "--appendonly", "yes"]);
    let text = refusal(&["--dir", b.to_str().expect("text"), "--appendonly", "yes"]);
    assert!(text.contains("b/appendonlydir is in use by another holdfast server"), "{text}");
}

#[test]
fn server_in_the_background_locks_its_directory() {
    let dir = Scratch::new("daemon");
    let (pid_file, port) = (dir.path().join("pid"), free_port());
    let options = ["--dir", dir.text(), "--appendonly", "yes", "--daemonize", "yes"];
    let pid_option = ["--pidfile", pid_file.to_str().expect("text")];
    let started = command().args(["--port", &port.to_string()]).args(options).args(pid_option).status();
    assert!(started.expect("it runs").success());
    crate::harness::wait_for_listener(port);
    // The port is open before the pid file is written.
    assert_eq!(Connection::to(port).ask("PING"), "+PONG");
    let pid: u32 = std::fs::read_to_string(&pid_file).expect("a pid file").trim().parse().expect("a pid");
    let text = refusal(&[&options[..], &pid_option].concat());
    assert!(text.contains(&format!("pid {pid} on host ")), "{text}");
    let kept = std::fs::read_to_string(&pid_file).expect("a pid file");
    send_signal(pid, Signal::SIGKILL);
    assert_eq!(kept.trim(), pid.to_string(), "a refused server leaves the pid file alone");
}

#[test]
fn directory_changes_only_to_one_without_a_server() {
    let dir = Scratch::new("moving");
    let [a, b, c] = ["a", "b", "c"].map(|name| {
        let path = dir.path().join(name);
        std::fs::create_dir(&path).expect("a directory");
        path.to_str().expect("text").to_owned()
    });
    let _first = Server::start(&["--dir", &a, "--save", "900 1"]);
    let second = Server::start(&["--dir", &b, "--save", "900 1", "--enable-protected-configs", "yes"]);
    let mut client = second.connect();
    let reply = client.ask(&format!("CONFIG SET timeout 7 dir {a}"));
    assert!(reply.contains(&format!("argument 'dir') - {a} is in use by another holdfast server")), "{reply}");
    assert_eq!(client.ask("CONFIG GET timeout dir"), format!("[\"timeout\", \"0\", \"dir\", \"{b}\"]"));
    refusal(&["--dir", &b, "--save", "900 1"]);
    assert_eq!(client.ask(&format!("CONFIG SET dir {c}")), "+OK");
    refusal(&["--dir", &c, "--save", "900 1"]);
    let third = Server::start(&["--dir", &b, "--save", "900 1"]);
    drop(third);
    assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK");
    let reply = client.ask(&format!("CONFIG SET dir {b}"));
    assert!(reply.ends_with("the journal cannot be moved while appendonly is yes"), "{reply}");
    assert_eq!(client.ask(&format!("CONFIG SET dir {b} appendonly no")), "+OK");
}

/// All writes to this disk wait until the value is dropped.
struct FrozenDisk<'a>(&'a SmallDisk);

impl<'a> FrozenDisk<'a> {
    fn new(disk: &'a SmallDisk) -> Self {
        assert!(Command::new("fsfreeze").args(["--freeze", disk.0.text()]).status().expect("fsfreeze").success());
        Self(disk)
    }
}

impl Drop for FrozenDisk<'_> {
    fn drop(&mut self) {
        Command::new("fsfreeze").args(["--unfreeze", self.0.0.text()]).status().expect("fsfreeze");
    }
}

#[test]
fn locks_are_renewed_while_the_lock_file_waits_for_a_frozen_disk() {
    let Some(disk) = SmallDisk::in_file("mkfs.ext4 -q", 16) else { return };
    let dir = disk.0.text();
    let (on, off) = ("CONFIG SET save \"900 1\"", "CONFIG SET save \"\"");
    for (save, first_request) in [("", on), ("900 1", off), ("", "BGSAVE")] {
        let server = Server::start(&["--dir", dir, "--save", save]);
        let mut client = server.connect();
        assert_eq!(client.ask("SET lock a PX 30000"), "+OK");
        let frozen = FrozenDisk::new(&disk);
        for request in [first_request].into_iter().chain([off, on].repeat(100)) {
            assert!(client.ask(request).starts_with('+'), "{request}");
        }
        assert_eq!(client.ask("PEXPIRE lock 30000"), ":1");
        assert!(refusal(&["--dir", dir, "--save", "900 1"]).contains("is in use by another holdfast server"));
        drop(frozen);
        let names_the_owner = |_| {
            std::thread::sleep(Duration::from_millis(200));
            refusal(&["--dir", dir, "--save", "900 1"]).contains(&format!("pid {} on", server.pid()))
        };
        assert!((0..100).any(names_the_owner), "the server has a lock file again");
    }
}

#[test]
fn server_continues_in_a_directory_that_it_may_not_change() {
    // After 20 MB the next segment is prepared, and only its renaming fails.
    for (megabytes_before, megabytes_after) in [(1, 40), (20, 14)] {
        let Some(disk) = SmallDisk::in_file("mkfs.ext4 -q", 360) else { return };
        let options = ["--dir", disk.0.text(), "--appendonly", "yes"];
        let server = Server::start(&options);
        let mut client = server.connect();
        for (megabytes, attribute) in [(megabytes_before, "+i"), (megabytes_after, "-i")] {
            client.send_raw(&redis::cmd("SET").arg("large").arg(vec![b'x'; megabytes << 20]).get_packed_command());
            assert_eq!(client.reply_within(3 * SOON).as_deref(), Some("+OK"));
            assert_eq!(client.ask("PEXPIRE large 900000"), ":1");
            let changed = Command::new("chattr").arg(attribute).arg(disk.0.path().join("appendonlydir")).status();
            assert!(changed.expect("chattr").success());
        }
        drop(server);
        assert_eq!(Server::start(&options).connect().ask("STRLEN large"), format!(":{}", megabytes_after << 20));
    }
}
