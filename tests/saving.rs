//! Saving `dump.rdb` by SHUTDOWN, signals and BGSAVE.

use crate::harness::{Connection, Scratch, Server, command, free_port, info, send_signal, wait_for};
use nix::sys::signal::Signal;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(20);

fn signal(server: &Server, signal: Signal) {
    send_signal(server.pid(), signal);
}

/// Files of the directory but for its lock, sorted.
fn files(dir: &Scratch) -> Vec<String> {
    let entries = std::fs::read_dir(dir.path()).expect("there");
    let mut names: Vec<_> =
        entries.map(|entry| entry.expect("named").file_name().into_string().expect("plain")).collect();
    names.retain(|name| name != "holdfast.lock");
    names.sort();
    names
}

#[test]
fn shutdown_and_sigterm_save_the_data() {
    let dir = Scratch::new("shutdown");
    let start = |options: &[&str]| Server::start(&[&["--dir", dir.text()], options].concat());
    let mut server = start(&[]);
    assert_eq!(server.connect().ask("SET lock owner PX 600000"), "+OK");
    server.connect().send("SHUTDOWN SAVE");
    assert!(server.end_within(SOON).expect("it ends").success());

    let mut server = start(&["--save", "900 1"]);
    assert_eq!(server.connect().ask("GET lock"), "\"owner\"");
    assert_eq!(server.connect().ask("SET other 1"), "+OK");
    signal(&server, Signal::SIGTERM);
    assert!(server.end_within(SOON).expect("it ends").success());

    let mut server = start(&["--save", ""]);
    assert_eq!(server.connect().ask("MGET lock other"), "[\"owner\", \"1\"]");
    assert_eq!(server.connect().ask("SET other 2"), "+OK");
    signal(&server, Signal::SIGTERM);
    assert!(server.end_within(SOON).expect("it ends").success(), "without a save point nothing is saved");
    let server = start(&[]);
    assert_eq!(server.connect().ask("GET other"), "\"1\"");
    assert_eq!(files(&dir), ["dump.rdb"]);
}

#[test]
fn held_locks_keep_their_tokens_only_through_a_clean_restart() {
    let dir = Scratch::new("kept-tokens");
    let start = || Server::start(&["--dir", dir.text(), "--save", "900 1"]);
    let tokens = |server: &Server| {
        let requests = ["LOCK lease a PX 600000", "LOCK session a SESSION", "LOCK shared a PX 600000 SHARED"];
        let mut client = server.connect();
        (requests.map(|request| client.ask(request)[1..].parse::<u64>().expect("a token")), client)
    };

    let mut server = start();
    let (first, mut _holder) = tokens(&server);
    for _ in 0..2 {
        signal(&server, Signal::SIGTERM);
        assert!(server.end_within(SOON).expect("it ends").success());
        server = start();
        let again;
        (again, _holder) = tokens(&server);
        assert_eq!(again, first);
    }

    // The dump is still that of the clean stop, but other owners may have had the locks since.
    signal(&server, Signal::SIGKILL);
    assert!(server.end_within(SOON).is_some());
    let (after_crash, _holder) = tokens(&start());
    assert!(after_crash.iter().all(|token| *token > first[2]), "{first:?} {after_crash:?}");
    assert_eq!(files(&dir), ["dump.rdb"]);
}

#[test]
fn server_killed_while_saving_keeps_the_previous_file() {
    let dir = Scratch::new("killed");
    let start = || Server::start(&["--dir", dir.text(), "--rdb-key-save-delay", "20000"]);
    let mut server = start();
    assert_eq!(server.connect().ask("SET before 1"), "+OK");
    assert_eq!(server.connect().ask("SAVE"), "+OK");
    let mut client = server.connect();
    for n in 0..100 {
        assert_eq!(client.ask(&format!("SET key{n} 1")), "+OK");
    }
    assert_eq!(client.ask("BGSAVE"), "+Background saving started");
    wait_for("nothing is written", || files(&dir).len() == 2);
    assert_eq!(client.ask("SET after 1"), "+OK");
    signal(&server, Signal::SIGKILL);
    assert!(!server.end_within(SOON).expect("it was killed").success());
    let server = start();
    assert_eq!(server.connect().ask("KEYS *"), "[\"before\"]");
}

#[test]
fn second_sigint_exits_without_saving() {
    let dir = Scratch::new("insisting");
    let mut server = Server::start(&["--dir", dir.text(), "--save", "900 1", "--rdb-key-save-delay", "1000000"]);
    let mut client: Connection = server.connect();
    for n in 0..60 {
        assert_eq!(client.ask(&format!("SET key{n} 1")), "+OK");
    }
    signal(&server, Signal::SIGINT);
    wait_for("nothing is written", || !files(&dir).is_empty());
    signal(&server, Signal::SIGINT);
    assert_eq!(server.end_within(SOON).expect("it ends").code(), Some(1));
    assert_eq!(files(&dir), [""; 0]);
}

#[test]
fn server_does_not_start_with_a_damaged_file() {
    let dir = Scratch::new("refused");
    std::fs::write(dir.path().join("dump.rdb"), b"REDIS0010\x00\x03key\xff").expect("written");
    let port = free_port().to_string();
    let output = command()
        .args(["--port", &port, "--dir", dir.text(), "--appendonly", "no"])
        .stderr(std::process::Stdio::piped())
        .output();
    let output = output.expect("the binary starts");
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("dump.rdb: unknown string encoding (near byte 15)"), "{text}");
    assert_eq!(files(&dir), ["dump.rdb"]);
}

#[test]
fn server_starts_with_the_users_that_config_rewrite_has_saved() {
    let dir = Scratch::new("saved-users");
    let file = dir.path().join("holdfast.conf");
    std::fs::write(&file, "save ''").expect("a directory");
    let start = || {
        let port = crate::harness::free_port();
        Server::start_at(port, &[file.to_str().expect("text"), "--port", &port.to_string()])
    };
    let first = start();
    let mut client = first.connect();
    assert_eq!(client.ask(r#"ACL SETUSER "o'neil" >secret '~a"b' "&it's" (+get)"#), "+OK");
    for rule in ["+select|a b", "+select|a\\nb", "(+select|a) +get)", r#"('~a\"b')"#] {
        assert!(client.ask(&format!("ACL SETUSER other \"{rule}\"")).starts_with("-ERR"), "{rule}");
    }
    assert_eq!(client.ask("CONFIG REWRITE"), "+OK");
    let show = r#"ACL GETUSER "o'neil""#;
    assert_eq!(start().connect().ask(show), client.ask(show));
}

/// An image as Redis writes it, without notes and without a checksum. The key `fence` has the value 100.
const DUMP_OF_REDIS: &[u8] = b"REDIS0010\xfa\x09redis-ver\x067.0.15\xfe\0\0\x05fence\xc0\x64\xff\0\0\0\0\0\0\0\0";

fn with_dump_of_redis(name: &str) -> Scratch {
    let dir = Scratch::new(name);
    std::fs::write(dir.path().join("dump.rdb"), DUMP_OF_REDIS).expect("written");
    dir
}

fn terminate(mut server: Server) {
    signal(&server, Signal::SIGTERM);
    assert!(server.end_within(SOON).expect("it ends").success());
}

#[test]
fn a_loaded_dump_is_saved_again_and_that_of_redis_is_kept() {
    for request in ["PING", "BGSAVE"] {
        let dir = with_dump_of_redis(&format!("implicit-{request}"));
        for sum in [":150", ":200", ":250"] {
            let server = Server::with_defaults(&["--dir", dir.text(), "--logfile", "log", "--appendonly", "no"]);
            let mut client = server.connect();
            assert_eq!(client.ask("CONFIG GET save"), r#"["save", "3600 1 300 100 60 10000"]"#);
            assert_eq!(client.ask("INCRBY fence 50"), sum);
            assert!(client.ask(request).starts_with('+'));
            wait_for("it still saves", || info(&mut client, "rdb_bgsave_in_progress") == "0");
            terminate(server);
        }
        let [_, copy, log] = &files(&dir)[..] else { panic!("{:?}", files(&dir)) };
        assert_eq!(std::fs::read(dir.path().join(copy)).expect("a copy"), DUMP_OF_REDIS);
        let log = std::fs::read_to_string(dir.path().join(log)).expect("a log");
        assert!(log.contains(copy), "{log}");
    }
}

#[test]
fn a_dump_of_redis_that_was_imported_into_a_journal_is_kept() {
    let dir = with_dump_of_redis("imported-dump");
    let server = Server::start(&["--dir", dir.text(), "--appendonly", "yes", "--save", "3600 1"]);
    assert_eq!(server.connect().ask("DBSIZE"), ":1");
    terminate(server);
    let copy = files(&dir).into_iter().find(|name| name.starts_with("dump.rdb.redis-")).expect("a copy");
    assert_eq!(std::fs::read(dir.path().join(copy)).expect("readable"), DUMP_OF_REDIS);
}

#[test]
fn default_save_points_of_redis_refuse_to_lose_data_silently() {
    let dir = with_dump_of_redis("default-points-failure");
    let server = Server::with_defaults(&["--dir", dir.text(), "--appendonly", "no"]);
    let mut client = server.connect();
    assert_eq!(client.ask("GET fence"), "\"100\"");

    std::fs::remove_file(dir.path().join("dump.rdb")).expect("removed");
    std::fs::create_dir(dir.path().join("dump.rdb")).expect("no file can replace it");
    assert_eq!(client.ask("BGSAVE"), "+Background saving started");
    wait_for("the save does not fail", || info(&mut client, "rdb_last_bgsave_status") == "err");
    assert!(client.ask("SET new 1").starts_with("-MISCONF"));
    assert!(client.ask("SHUTDOWN").starts_with("-ERR"));
}
