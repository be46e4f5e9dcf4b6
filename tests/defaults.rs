//! What a server does with its data if its settings say nothing, or little, about persistence.

use crate::directory::refusal;
use crate::export::export;
use crate::harness::{Scratch, Server, command, free_port, info, logged_command, send_signal};
use nix::sys::signal::Signal;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(20);

fn start(dir: &Scratch, options: &[&str]) -> Server {
    Server::with_defaults(&[&["--dir", dir.text()], options].concat())
}

fn take(server: &Server, key: &str) {
    assert!(server.connect().ask(&format!("LOCK {key} a PX 600000")).starts_with(':'));
}

fn is_held(server: &Server, key: &str) -> bool {
    server.connect().ask(&format!("LOCK {key} b PX 1")) == "nil"
}

fn end(mut server: Server, signal: Signal) {
    send_signal(server.pid(), signal);
    assert!(server.end_within(SOON).is_some());
}

/// Downloads a backup in which `key` is held.
fn back_up(key: &str, file: &Path) {
    let server = Server::start(&[]);
    take(&server, key);
    download(&server, file);
}

pub(crate) fn download(server: &Server, file: &Path) {
    let status = command().arg("backup").arg(file).args(["--url", &format!("127.0.0.1:{}", server.port)]).status();
    assert!(status.expect("it runs").success());
}

#[test]
fn server_without_options_keeps_its_locks_through_a_crash_and_a_restart() {
    let (dir, port) = (Scratch::new("defaults-crash"), free_port());
    let start = || Server::spawn(port, command().args(["--port", &port.to_string()]).current_dir(dir.path()));
    for signal in [Signal::SIGKILL, Signal::SIGTERM] {
        let server = start();
        take(&server, signal.as_str());
        end(server, signal);
        assert!(is_held(&start(), signal.as_str()));
    }
    assert!(!dir.path().join("dump.rdb").exists(), "a server with a journal has no save points");
}

#[test]
fn appendonly_no_alone_keeps_locks_through_a_restart() {
    let dir = Scratch::new("defaults-no-journal");
    let server = start(&dir, &["--appendonly", "no"]);
    take(&server, "job");
    end(server, Signal::SIGTERM);
    assert!(is_held(&start(&dir, &["--appendonly", "no"]), "job"));
    assert!(!dir.path().join("appendonlydir").exists());
}

#[test]
fn backup_is_restored_once_and_then_stops_no_start() {
    let dir = Scratch::new("defaults-restore");
    // A start without writes leaves an empty journal, which must not hide the backup.
    assert_eq!(start(&dir, &[]).connect().ask("DBSIZE"), ":0");
    let dump = dir.path().join("dump.rdb");
    back_up("restored", &dump);
    let backup = fs::read(&dump).expect("a backup");
    assert_eq!(start(&dir, &[]).connect().ask("DBSIZE"), ":1");

    // The journal has the data now, also without a write.
    assert_eq!(fs::read(&dump).expect("a backup"), backup);
    let server = start(&dir, &[]);
    assert!(is_held(&server, "restored"));
    assert_eq!(server.connect().ask("FLUSHALL"), "+OK");
    drop(server);
    assert_eq!(start(&dir, &[]).connect().ask("DBSIZE"), ":0");
}

#[test]
fn damaged_dump_stops_each_start_until_it_is_replaced() {
    let dir = Scratch::new("defaults-damaged");
    let dump = dir.path().join("dump.rdb");
    back_up("job", &dump);
    let backup = fs::read(&dump).expect("a backup");
    fs::write(&dump, &backup[..backup.len() - 12]).expect("written");
    for appendonly in ["yes", "yes", "no"] {
        let text = refusal(&["--dir", dir.text(), "--appendonly", appendonly]);
        assert!(text.contains("dump.rdb: ") && text.contains("To start without the dump, run `mv "), "{text}");
    }
    fs::write(&dump, backup).expect("written");
    assert!(is_held(&start(&dir, &[]), "job"));
}

#[test]
fn tokens_of_redisson_grow_after_a_restore_but_not_after_a_restart() {
    let draw = |server: &Server, lock: &str| {
        server.connect().ask(&format!("INCR redisson_lock_token:{{{lock}}}"))[1..].parse::<u64>().expect("a token")
    };
    for (name, options) in [("journal", &["--appendonly", "yes", "--save", "9 1"][..]), ("dump", &["--save", "9 1"])] {
        let [old, new] = ["old", "new"].map(|age| Scratch::new(&format!("defaults-tokens-{name}-{age}")));
        end(start(&old, options), Signal::SIGTERM);
        let server = start(&old, options);
        assert_eq!(draw(&server, "saved"), 1);
        end(server, Signal::SIGTERM);

        let server = start(&old, options);
        download(&server, &new.path().join("dump.rdb"));
        assert_eq!([draw(&server, "saved"), draw(&server, "later")], [2, 1]);

        // The second start has only what the first one has stored.
        let restored = start(&new, options);
        assert_eq!(restored.connect().ask("PING"), "+PONG");
        end(restored, Signal::SIGTERM);
        let restored = start(&new, options);
        assert!(draw(&restored, "saved") > 1 << 50 && draw(&restored, "later") > 1 << 50, "{name}");
    }
}

#[test]
fn append_only_file_with_another_name_stops_the_start() {
    let dir = Scratch::new("defaults-other-name");
    back_up("job", &dir.path().join("dump.rdb"));
    let (done, output) = export(&dir, "appendonlydir", &["--appendfilename", "shop.aof"]);
    assert!(done, "{output}");
    fs::remove_file(dir.path().join("dump.rdb")).expect("it is there");
    let text = refusal(&["--dir", dir.text(), "--appendonly", "yes"]);
    assert!(text.contains("shop.aof.1.base.rdb") && text.contains("`appendfilename`"), "{text}");
    assert!(is_held(&start(&dir, &["--appendfilename", "shop.aof"]), "job"));
}

#[test]
fn server_does_not_start_beside_a_journal_that_it_would_ignore() {
    let dir = Scratch::new("defaults-ignored");
    let server = start(&dir, &[]);
    assert_eq!(server.connect().ask("SAVE"), "+OK");
    take(&server, "job");
    drop(server);
    for options in [&[][..], &["--save", "9 1"], &["--appendonly", "no"], &["--daemonize", "yes"]] {
        let text = refusal(&[&["--dir", dir.text()], options].concat());
        assert!(text.contains("appendonlydir holds a journal") && text.contains("`--appendonly yes`"), "{text}");
    }
    assert!(is_held(&start(&dir, &["--save", "9 1", "--appendonly", "yes"]), "job"));
}

#[test]
fn advice_for_a_directory_in_use_works() {
    let dir = Scratch::new("defaults-in-use");
    let first = start(&dir, &[]);
    take(&first, "job");
    let text = refusal(&["--dir", dir.text(), "--appendonly", "yes"]);
    assert!(text.contains("`--dir`") && text.contains(r#"`--save "" --appendonly no`"#), "{text}");
    assert_eq!(start(&dir, &["--save", ""]).connect().ask("PING"), "+PONG");
}

/// A server in a mount namespace of its own, in which `mount` has run; `None` if this user may not make one.
fn after_mount(mount: &str, dir: &Scratch, port: u16) -> Option<std::process::Command> {
    let may_mount = logged_command("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success());
    if !may_mount {
        // Not with a macro, because the test harness shows its output only if the test fails.
        let _ = std::io::Write::write_all(&mut std::io::stderr(), b"SKIPPED: `unshare -rm` does not work here\n");
        return None;
    }
    let mut server = logged_command("unshare");
    server.args(["-rm", "sh", "-c", &format!("{mount} && exec \"$@\""), dir.text(), env!("CARGO_BIN_EXE_holdfast")]);
    server.args(["--port", &port.to_string(), "--dir", dir.text()]);
    Some(server)
}

#[test]
fn advice_for_a_read_only_directory_works() {
    let (dir, port) = (Scratch::new("defaults-read-only"), free_port());
    let server = || after_mount(r#"mount -t tmpfs -o ro tmpfs "$0""#, &dir, port);
    for options in [&[][..], &["--appendonly", "no"], &["--check-config"]] {
        let Some(mut refused) = server() else { return };
        let output = refused.args(options).stderr(Stdio::piped()).output().expect("it ends");
        assert_eq!(output.status.code(), Some(1));
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("Read-only") && text.contains("`--dir`") && text.contains(r#"--save """#), "{text}");
    }
    let in_memory = Server::spawn(port, server().expect("it worked before").args(["--save", ""]));
    take(&in_memory, "job");
}

#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn server_in_a_container_refuses_data_before_the_kernel_kills_it() {
    let (dir, port) = (Scratch::new("defaults-container"), free_port());
    fs::create_dir_all(dir.path().join("groups/memory")).expect("a directory");
    fs::write(dir.path().join("groups/memory/memory.stat"), format!("hierarchical_memory_limit {}\n", 64 << 20))
        .and_then(|()| fs::write(dir.path().join("membership"), "4:memory:/task/container\n"))
        .expect("written");
    let mount = r#"mount --bind "$0/groups" /sys/fs/cgroup && mount --bind "$0/membership" /proc/$$/cgroup"#;
    let Some(mut start) = after_mount(mount, &dir, port) else { return };
    let server = Server::spawn(port, start.args(["--save", "", "--logfile", "log"]));
    let mut client = server.connect();
    assert_eq!(info(&mut client, "maxmemory"), (16 << 20).to_string());

    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru"), "+OK");
    let value = "x".repeat(100_000);
    let refused = (0..300).find(|key| client.ask(&format!("SET page:{key} {value}")).starts_with("-OOM"));
    assert_eq!(client.ask("DBSIZE"), format!(":{}", refused.expect("the server is full")), "nothing is evicted");
    take(&server, "job");
    let log = fs::read_to_string(dir.path().join("log")).expect("a log");
    assert!(log.contains("uses 16mb") && log.contains("64mb"), "{log}");

    assert_eq!([client.ask("CONFIG SET maxmemory 0"), client.ask(&format!("SET more {value}"))], ["+OK", "+OK"]);
}

#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn small_volume_in_memory_is_named_and_counts_against_the_limit() {
    let (dir, port) = (Scratch::new("defaults-tmpfs"), free_port());
    fs::create_dir_all(dir.path().join("groups/memory")).expect("a directory");
    fs::write(dir.path().join("groups/memory/memory.stat"), format!("hierarchical_memory_limit {}\n", 256 << 20))
        .and_then(|()| fs::write(dir.path().join("membership"), "4:memory:/task/container\n"))
        .expect("written");
    let mount = r#"mount --bind "$0/groups" /sys/fs/cgroup && mount --bind "$0/membership" /proc/$$/cgroup &&
        mount -t tmpfs -o size=48m tmpfs "$0""#;
    let Some(mut check) = after_mount(mount, &dir, port) else { return };
    let output = check.arg("--check-config").stdout(Stdio::piped()).output().expect("it ends");
    let report = String::from_utf8_lossy(&output.stdout);
    for part in ["has only 48 MB", "(tmpfs)", "at most 124mb", r#"--save """#] {
        assert!(report.contains(part), "{report}");
    }

    let server = Server::spawn(port, &mut after_mount(mount, &dir, port).expect("it worked before"));
    assert_eq!(info(&mut server.connect(), "maxmemory"), (124 << 20).to_string());
}

#[test]
fn only_their_owner_can_read_the_files_with_data() {
    let (dir, port) = (Scratch::new("defaults-modes"), free_port());
    let (journal, config) = (dir.path().join("appendonlydir"), dir.path().join("holdfast.conf"));
    fs::create_dir(&journal).and_then(|()| fs::set_permissions(&journal, Permissions::from_mode(0o755))).expect("made");
    fs::write(&config, "").expect("written");
    let mut start = logged_command("sh");
    start.args(["-c", r#"umask 0 && exec "$@""#, "sh", env!("CARGO_BIN_EXE_holdfast")]).arg(&config);
    let server = Server::spawn(port, start.args(["--port", &port.to_string(), "--dir", dir.text()]));
    let mut client = server.connect();
    assert_eq!(client.ask("PING"), "+PONG");

    fs::remove_file(&config).expect("it is there");
    for request in ["SET key confidential", "SAVE", "ACL SETUSER confidential on >secret", "CONFIG REWRITE"] {
        assert_eq!(client.ask(request), "+OK");
    }
    assert!(export(&dir, "export", &[]).0);

    let mode = |path: &Path| path.metadata().expect("it exists").mode() & 0o777;
    for file in
        ["holdfast.conf", "dump.rdb", "appendonlydir/holdfast.0000000000000001.log", "export/appendonly.aof.1.base.rdb"]
    {
        assert_eq!(mode(&dir.path().join(file)), 0o600, "{file}");
    }
    assert_eq!(mode(&journal), 0o750);
}

#[test]
fn sigterm_while_the_server_loads_leaves_its_dump_alone() {
    let dir = Scratch::new("defaults-loading");
    let dump = dir.path().join("dump.rdb");
    nix::unistd::mkfifo(&dump, nix::sys::stat::Mode::S_IRWXU).expect("a named pipe");
    let mut server = start(&dir, &["--appendonly", "no"]);
    // This returns when the server has opened the file, which never ends.
    let _writer = fs::File::options().write(true).open(&dump).expect("it exists");

    send_signal(server.pid(), Signal::SIGTERM);
    assert!(server.end_within(SOON).expect("it ends").success());
    assert!(!dump.is_file());
}
