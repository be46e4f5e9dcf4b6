//! Acknowledged writes survive a shutdown and SIGKILL.

use crate::harness::{Connection, Scratch, Server, info, send_signal};
use nix::sys::signal::Signal;
use std::process::Stdio;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(20);

/// Starts a server that keeps its log in `dir`.
fn start(dir: &Scratch, options: &[&str]) -> Server {
    Server::start(&[&["--dir", dir.text(), "--appendonly", "yes"], options].concat())
}

fn crash(mut server: Server) {
    send_signal(server.pid(), Signal::SIGKILL);
    assert!(server.end_within(SOON).is_some());
}

fn number(connection: &mut Connection, request: &str) -> i64 {
    let reply = connection.ask(request);
    reply.trim_start_matches(':').parse().unwrap_or_else(|_| panic!("{request}: {reply}"))
}

#[test]
fn lock_keeps_its_remaining_lease_after_a_crash() {
    let dir = Scratch::new("crash");
    let server = start(&dir, &[]);
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock owner NX PX 600000"), "+OK");
    assert_eq!(client.ask("HINCRBY order owner 2"), ":2");
    assert_eq!(client.ask("MULTI"), "+OK");
    assert_eq!(client.ask("SET a 1"), "+QUEUED");
    assert_eq!(client.ask("SELECT 3"), "+QUEUED");
    assert_eq!(client.ask("SET b 1"), "+QUEUED");
    assert_eq!(client.ask("EXEC"), "[+OK, +OK, +OK]");
    let script = client.ask("SCRIPT LOAD 'return 7'");
    assert_eq!(
        client.ask("FUNCTION LOAD \"#!lua name=lib\\nredis.register_function('f', function() return 7 end)\""),
        "\"lib\""
    );
    assert_eq!(client.ask("SET short 1 PX 300"), "+OK");
    crash(server);
    std::thread::sleep(Duration::from_millis(350));

    let server = start(&dir, &[]);
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock other NX PX 600000"), "nil");
    let rest = number(&mut client, "PTTL lock");
    assert!((500_000..=600_000).contains(&rest), "{rest}");
    assert_eq!(client.ask("HGET order owner"), "\"2\"");
    assert_eq!(client.ask("GET short"), "nil");
    assert!(info(&mut client, "expired_keys").parse::<u64>().expect("a number") >= 1);
    assert_eq!(client.ask("GET a"), "\"1\"");
    assert_eq!(client.ask("FCALL f 0"), ":7");
    assert_eq!(
        client.ask(&format!("EVALSHA {} 0", script.trim_matches('"'))),
        "-NOSCRIPT No matching script. Please use EVAL."
    );
    assert_eq!(client.ask("SELECT 3"), "+OK");
    assert_eq!(client.ask("GET b"), "\"1\"");
}

#[test]
fn compacted_log_is_replayed_after_its_snapshot() {
    let dir = Scratch::new("compaction");
    let server = start(&dir, &[]);
    let mut client = server.connect();
    for n in 0..200 {
        assert_eq!(client.ask(&format!("SET key{} {n}", n % 50)), "+OK");
    }
    assert_eq!(client.ask("BGREWRITEAOF"), "+Background append only file rewriting started");
    for n in 200..300 {
        assert_eq!(client.ask(&format!("SET key{} {n}", n % 50)), "+OK");
    }
    while info(&mut client, "aof_rewrite_in_progress") == "1" {
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(info(&mut client, "aof_last_bgrewrite_status"), "ok");
    assert_ne!(info(&mut client, "aof_base_size"), "0");
    let snapshots = std::fs::read_dir(dir.path().join("appendonlydir")).expect("a directory").filter(|entry| {
        entry.as_ref().is_ok_and(|entry| entry.path().extension().is_some_and(|end| end == "snapshot"))
    });
    assert_eq!(snapshots.count(), 1);
    crash(server);
    let server = start(&dir, &[]);
    let mut client = server.connect();
    for n in 250..300 {
        assert_eq!(client.ask(&format!("GET key{}", n % 50)), format!("\"{n}\""));
    }
    assert_eq!(client.ask("DBSIZE"), ":50");
}

/// Someone, or a program that cleans up old files, deletes them while the server runs.
#[test]
fn deleted_log_is_replaced_before_the_next_restart() {
    let dir = Scratch::new("deleted");
    let log = dir.path().join("appendonlydir");
    let segment = log.join("holdfast.0000000000000001.log");
    for deleted in [segment.as_path(), &log, dir.path()] {
        let server = start(&dir, &[]);
        let mut client = server.connect();
        assert_eq!(client.ask("SET lock owner PX 600000"), "+OK");
        if deleted.is_dir() {
            // The server may add a file meanwhile.
            crate::harness::wait_for("the directory is deleted", || std::fs::remove_dir_all(deleted).is_ok());
        } else {
            std::fs::remove_file(deleted).expect("it is there");
        }
        if deleted == log {
            // This needs a new segment, for which there is no directory.
            const BYTES: usize = 40_000_000;
            client.send_raw(format!("*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n${BYTES}\r\n").as_bytes());
            client.send_raw(&vec![b'x'; BYTES]);
            client.send_raw(b"\r\n");
            assert_eq!(client.reply_within(SOON).as_deref(), Some("+OK"));
        }
        let deadline = Instant::now() + SOON;
        let has_snapshot = |info: &str| info.contains("aof_base_size:") && !info.contains("aof_base_size:0\\r");
        while !has_snapshot(&client.ask("INFO persistence")) {
            assert!(Instant::now() < deadline, "there is no new log");
            std::thread::sleep(Duration::from_millis(10));
        }
        crash(server);
        let server = start(&dir, &[]);
        assert_eq!(server.connect().ask("GET lock"), "\"owner\"", "after deleting {}", deleted.display());
        drop(server);
        std::fs::remove_dir_all(dir.path()).and_then(|()| std::fs::create_dir(dir.path())).expect("an empty directory");
    }
}

#[test]
fn log_that_is_deleted_during_a_slow_script_is_replaced_before_a_shutdown() {
    let dir = Scratch::new("deleted-busy");
    let mut server = start(&dir, &["--busy-reply-threshold", "10"]);
    let [mut client, mut other] = [(); 2].map(|()| server.connect());
    assert_eq!(client.ask("SET lock owner PX 600000"), "+OK");
    client.send("EVAL 'while true do end' 0");
    crate::adversary::wait_until_busy(&mut other);
    std::fs::remove_dir_all(dir.path().join("appendonlydir")).expect("it is there");
    send_signal(server.pid(), Signal::SIGTERM);
    assert!(server.end_within(SOON).is_some());
    assert_eq!(start(&dir, &[]).connect().ask("GET lock"), "\"owner\"");
}

#[test]
fn shutdown_commits_no_part_of_a_transaction_with_a_slow_script() {
    let dir = Scratch::new("busy-transaction");
    let mut server = start(&dir, &["--busy-reply-threshold", "10"]);
    let mut client = server.connect();
    client.send_raw(b"MULTI\r\nSET a 1\r\nEVAL 'while true do end' 0\r\nEXEC\r\n");
    crate::adversary::wait_until_busy(&mut server.connect());
    send_signal(server.pid(), Signal::SIGTERM);
    assert!(server.end_within(SOON).is_some());
    assert_eq!(start(&dir, &[]).connect().ask("GET a"), "nil");
}

#[test]
fn shutdown_that_must_save_waits_for_a_slow_script() {
    let dir = Scratch::new("busy-save");
    let options = ["--dir", dir.text(), "--busy-reply-threshold", "10", "--shutdown-on-sigterm", "save"];
    let mut server = Server::start(&options);
    let mut client = server.connect();
    client.send(
        "EVAL \"redis.call('SET', 'lock', 'a') local at = redis.call('TIME')[1] + 6 \
                 while at > 0 + redis.call('TIME')[1] do end\" 0",
    );
    crate::adversary::wait_until_busy(&mut server.connect());
    send_signal(server.pid(), Signal::SIGTERM);
    assert!(server.end_within(SOON).is_some());
    assert_eq!(Server::start(&options).connect().ask("GET lock"), "\"a\"");
}

#[test]
fn log_can_be_enabled_and_disabled_while_the_server_runs() {
    let dir = Scratch::new("switch");
    let server = Server::start(&["--dir", dir.text()]);
    let mut client = server.connect();
    assert_eq!(client.ask("SET before 1"), "+OK");
    assert_eq!(
        client.ask("WAITAOF 1 0 0"),
        "-ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."
    );
    assert_eq!(client.ask("BGREWRITEAOF"), "+Background append only file rewriting started");
    assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK");
    assert_eq!(client.ask("SET after 1"), "+OK");
    assert_eq!(info(&mut client, "aof_enabled"), "1");
    assert_eq!(client.ask("CONFIG SET appendonly no"), "+OK");
    assert_eq!(client.ask("SET unlogged 1"), "+OK");
    assert_eq!(client.ask("CONFIG SET appendonly yes appendfsync everysec"), "+OK");
    assert_eq!(client.ask("SET again 1"), "+OK");
    assert_eq!(client.ask("WAITAOF 1 0 5000"), "[:1, :0]");
    assert_eq!(client.ask("WAITAOF 0 0 0"), "[:1, :0]");
    crash(server);
    let server = start(&dir, &[]);
    assert_eq!(server.connect().ask("MGET before after unlogged again"), "[\"1\", \"1\", \"1\", \"1\"]");
}

/// Clients write all the time. The server is killed soon after CONFIG SET appendonly yes has replied.
#[test]
fn crash_loses_no_acknowledged_write_after_the_log_was_enabled() {
    for round in 0..3 {
        let dir = Scratch::new(&format!("switched-on-{round}"));
        let server = Server::start(&["--dir", dir.text(), "--enable-debug-command", "yes"]);
        let mut client = server.connect();
        assert_eq!(client.ask("DEBUG POPULATE 20000"), "+OK");
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let mut connection = server.connect();
                std::thread::spawn(move || {
                    let request = format!("INCR writer{writer}");
                    let mut acknowledged = 0;
                    while connection.try_send_raw(format!("{request}\r\n").as_bytes())
                        && connection.reply_within(SOON).is_some()
                    {
                        acknowledged += 1;
                    }
                    acknowledged
                })
            })
            .collect();
        assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK");
        for n in 1..=round * 50 {
            assert_eq!(client.ask("INCR own"), format!(":{n}"));
        }
        crash(server);
        let server = start(&dir, &[]);
        let mut client = server.connect();
        for (writer, thread) in writers.into_iter().enumerate() {
            let acknowledged = thread.join().expect("no panic");
            assert!(number(&mut client, &format!("INCR writer{writer}")) > acknowledged, "writer {writer}");
        }
        assert_eq!(number(&mut client, "INCR own"), i64::from(round * 50) + 1);
        assert!(number(&mut client, "DBSIZE") >= 20_005);
    }
}

/// Another client locks the engine most of the time. The reply must leave when its own entry is on disk.
#[test]
fn reply_does_not_wait_for_the_next_entry() {
    for write in ["", "redis.call('incr', 'other'); "] {
        let dir = Scratch::new("last-entry");
        let server = start(&dir, &["--io-threads", "2"]);
        // With two I/O threads the scripts run on another thread than the task that follows the journal.
        let (mut runner, mut waiter) = (server.connect(), server.connect());
        let socket = runner.socket.try_clone().expect("a descriptor");
        let script = format!(
            "{write}local function now() return tonumber(redis.call('time')[2]) end; \
             local start = now(); while (now() - start) % 1000000 < 4000 do end"
        );
        // Scripts run until the test has all replies.
        let scripts = format!("EVAL \"{script}\" 0\r\n").repeat(100);
        let thread = std::thread::spawn(move || while runner.try_send_raw(scripts.as_bytes()) {});
        for _ in 0..10 {
            waiter.send_raw(b"SET k v\r\nWAITAOF 1 0 0\r\n");
            assert_eq!(waiter.reply_within(SOON * 3).as_deref(), Some("+OK"));
            assert_eq!(waiter.reply_within(SOON * 3).as_deref(), Some("[:1, :0]"));
        }
        socket.shutdown(std::net::Shutdown::Both).expect("it is open");
        thread.join().expect("no panic");
    }
}

#[test]
fn transaction_can_enable_and_compact_the_log() {
    let dir = Scratch::new("transaction");
    let server = Server::start(&["--dir", dir.text()]);
    let mut client = server.connect();
    let transaction = |client: &mut Connection, requests: &[&str]| {
        assert_eq!(client.ask("MULTI"), "+OK");
        requests.iter().for_each(|request| assert_eq!(client.ask(request), "+QUEUED"));
        client.ask("EXEC")
    };
    let switched = transaction(&mut client, &["RPUSH l a", "CONFIG SET appendonly yes", "RPUSH l b"]);
    assert_eq!(switched, "[:1, +OK, :2]");
    assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK", "outside of a transaction it waits");
    let scheduled = "[:3, +Background append only file rewriting scheduled, :4]";
    assert_eq!(transaction(&mut client, &["RPUSH l c", "BGREWRITEAOF", "RPUSH l d"]), scheduled);
    let started = std::time::Instant::now();
    while info(&mut client, "aof_rewrite_scheduled") == "1" || info(&mut client, "aof_rewrite_in_progress") == "1" {
        assert!(started.elapsed() < SOON, "it is never compacted");
        std::thread::sleep(Duration::from_millis(10));
    }
    crash(server);
    let server = start(&dir, &[]);
    assert_eq!(server.connect().ask("LRANGE l 0 -1"), "[\"a\", \"b\", \"c\", \"d\"]");
}

#[test]
fn sigterm_under_load_loses_no_acknowledged_write() {
    for options in [["--appendonly", "yes"], ["--save", "900 1"]] {
        let dir = Scratch::new(&format!("sigterm-{}", &options[0][2..]));
        let options = [&["--dir", dir.text()][..], &options].concat();
        for _ in 0..5 {
            let mut server = Server::start(&options);
            let mut before = server.connect();
            let writers: Vec<_> = (0..4)
                .map(|writer| {
                    let mut connection = server.connect();
                    let mut acknowledged = number(&mut before, &format!("INCR writer{writer}"));
                    std::thread::spawn(move || {
                        while connection.try_send_raw(format!("INCR writer{writer}\r\n").as_bytes())
                            && connection.reply_within(SOON).is_some_and(|reply| reply.starts_with(':'))
                        {
                            acknowledged += 1;
                        }
                        acknowledged
                    })
                })
                .collect();
            number(&mut before, "INCR own");
            send_signal(server.pid(), Signal::SIGTERM);
            assert!(server.end_within(SOON).expect("it ends").success());
            let server = Server::start(&options);
            for (writer, thread) in writers.into_iter().enumerate() {
                let acknowledged = thread.join().expect("no panic");
                let kept = number(&mut server.connect(), &format!("INCR writer{writer}")) - 1;
                assert!(kept >= acknowledged, "writer {writer}: {kept} of {acknowledged}");
            }
            // SIGKILL at the end of the round keeps the log, and the saved file as it was.
        }
    }
}

#[test]
fn crash_directly_after_a_reply_loses_nothing_with_any_appendfsync() {
    let dir = Scratch::new("crash-after-reply");
    for (count, policy) in (1..=30).zip(["everysec", "no", "always"].iter().cycle()) {
        let server = start(&dir, &["--appendfsync", policy]);
        let mut client = server.connect();
        let reply = client.ask("INCR count");
        crash(server);
        assert_eq!(reply, format!(":{count}"));
    }
}

#[test]
fn shutdown_loses_nothing_with_any_appendfsync() {
    for policy in ["always", "everysec", "no"] {
        let dir = Scratch::new(&format!("end-{policy}"));
        let mut server = start(&dir, &["--appendfsync", policy]);
        let mut client = server.connect();
        for n in 1..=100 {
            assert_eq!(client.ask("INCR count"), format!(":{n}"));
        }
        client.send("SHUTDOWN");
        assert!(server.end_within(SOON).expect("it ends").success());
        let server = start(&dir, &[]);
        let mut client = server.connect();
        assert_eq!(client.ask("GET count"), "\"100\"");
        assert_eq!(client.ask("INCR count"), ":101");
    }
}

#[test]
fn server_starts_with_a_damaged_log_only_with_repair() {
    let dir = Scratch::new("damage");
    let server = start(&dir, &[]);
    let mut client = server.connect();
    for n in 0..20 {
        assert_eq!(client.ask(&format!("SET key{n} {n}")), "+OK");
    }
    crash(server);
    let log = dir.path().join("appendonlydir").join("holdfast.0000000000000001.log");
    let mut bytes = std::fs::read(&log).expect("the log");
    bytes[300] ^= 4;
    std::fs::write(&log, bytes).expect("it can be written");
    let run = crate::harness::command()
        .args(["--port", &crate::harness::free_port().to_string(), "--dir", dir.text(), "--appendonly", "yes"])
        .stderr(Stdio::piped())
        .output()
        .expect("it runs");
    let text = String::from_utf8_lossy(&run.stderr);
    assert!(!run.status.success() && text.contains("0000000000000001.log is damaged at byte "), "{text}");
    let server = start(&dir, &["--repair"]);
    let left = number(&mut server.connect(), "DBSIZE");
    assert!((1..20).contains(&left), "{left}");
}

/// Older versions wrote the files in `old-journal` and were killed: `format-1` has no manifest, `format-2` is older
/// than clusters. Only zeros at the end of the newest segment were removed. These formats do not say that a
/// string was taken with NX, and the hash has no owner of Redisson, so the keys with a TTL have expired since.
#[test]
fn logs_of_older_versions_open_completely() {
    open_old_log("tests/old-journal/format-1");
    open_old_log("tests/old-journal/format-2");
}

fn open_old_log(files: &str) {
    let dir = Scratch::new("old-journal");
    let log = dir.path().join("appendonlydir");
    std::fs::create_dir(&log).expect("a new directory");
    let old = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(files);
    for file in std::fs::read_dir(old).expect("a directory").map(|file| file.expect("a file")) {
        std::fs::copy(file.path(), log.join(file.file_name())).expect("copied");
    }

    let copy = Scratch::new("old-journal-exported");
    let exported = crate::export::start_exported(dir.text(), &copy);
    for (key, ttl_ms) in [
        ("late", 1..=30_000),
        ("lock", 500_000..=600_000),
        ("redisson", 500_000..=600_000),
        ("renewed", 800_000..=900_000),
    ] {
        assert!(ttl_ms.contains(&number(&mut exported.connect(), &format!("PTTL {key}"))), "{key}");
    }

    for _ in 0..2 {
        let server = start(&dir, &[]);
        let mut client = server.connect();
        assert_eq!(client.ask("MGET first until count"), "[nil, \"1\", \"2\"]");
        assert_eq!(client.ask("EXISTS late lock redisson renewed"), ":0");
        let unix_ms = number(&mut client, "PEXPIRETIME until") - number(&mut client, "PTTL until");
        let now = client.ask("TIME");
        let now_s: i64 = now
            .trim_matches(['[', ']'])
            .split(", ")
            .next()
            .expect("seconds")
            .trim_matches('"')
            .parse()
            .expect("a number");
        assert!((unix_ms / 1000 - now_s).abs() <= 1, "{unix_ms} {now}");
        assert_eq!(client.ask("EXPIRETIME until"), ":4102444800");
        assert_eq!(client.ask("LRANGE list 0 -1"), "[\"a\", \"b\", \"c\"]");
        assert_eq!(client.ask("ZRANGE scores 0 -1 WITHSCORES"), "[\"one\", \"1.5\", \"two\", \"2\"]");
        assert_eq!(client.ask("SCARD set"), ":2");
        assert_eq!(client.ask("FCALL seven 0"), ":7");
        assert_eq!(client.ask("SELECT 3"), "+OK");
        assert_eq!(client.ask("GET other"), "\"database\"");
        crash(server);
    }
}

#[test]
fn server_starts_with_a_missing_segment_only_with_repair() {
    let dir = Scratch::new("missing");
    let server = start(&dir, &[]);
    assert_eq!(server.connect().ask("SET lock owner"), "+OK");
    crash(server);
    let segment = "holdfast.0000000000000001.log";
    std::fs::remove_file(dir.path().join("appendonlydir").join(segment)).expect("the only segment");
    let run = crate::harness::command()
        .args(["--port", &crate::harness::free_port().to_string(), "--dir", dir.text(), "--appendonly", "yes"])
        .stderr(Stdio::piped())
        .output()
        .expect("it runs");
    let text = String::from_utf8_lossy(&run.stderr);
    assert!(!run.status.success() && text.contains(&format!("{segment} is missing")), "{text}");
    let server = start(&dir, &["--repair"]);
    assert_eq!(server.connect().ask("SET lock other NX"), "+OK");
    crash(server);
    let server = start(&dir, &[]);
    assert_eq!(server.connect().ask("GET lock"), "\"other\"");
}

#[test]
fn single_append_only_file_of_redis_6_is_imported() {
    let dir = Scratch::new("single-aof");
    let commands = redis::pipe().cmd("SCRIPT").arg("FLUSH").set("lock", "A").get_packed_pipeline();
    std::fs::write(dir.path().join("appendonly.aof"), commands).expect("a file");
    for deleted in [":1", ":0"] {
        let server = start(&dir, &[]);
        assert_eq!(server.connect().ask("DEL lock"), deleted);
    }
}

#[test]
fn append_only_file_without_keys_is_imported_only_once() {
    let dir = Scratch::new("only-functions");
    let code = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    let commands = redis::pipe().cmd("FUNCTION").arg("LOAD").arg(code).get_packed_pipeline();
    std::fs::write(dir.path().join("appendonly.aof"), commands).expect("a file");
    for _ in 0..2 {
        let server = start(&dir, &["--logfile", dir.path().join("log").to_str().expect("UTF-8")]);
        assert_eq!(server.connect().ask("FCALL f 0"), ":7");
    }
    let log = std::fs::read_to_string(dir.path().join("log")).expect("a log file");
    assert_eq!(log.matches("Imported").count(), 1, "{log}");
}
