//! Loads the append-only directory of a redis-server, exports it, and starts another redis-server with the export. Both
//! must have the same DEBUG DIGEST.

use crate::export::export;
use crate::harness::{Connection, Scratch, free_port, wait_for};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A redis-server. Dropping it kills the process.
pub(crate) struct Redis {
    child: Child,
    pub(crate) port: u16,
}

impl Redis {
    /// `None` if no redis-server is installed.
    pub(crate) fn start(dir: &Path, args: &[&str]) -> Option<Self> {
        let port = free_port();
        let mut command = Command::new("redis-server");
        command.args(["--port", &port.to_string(), "--enable-debug-command", "yes", "--save", ""]);
        command.arg("--dir").arg(dir).args(args).stdin(Stdio::null()).stdout(Stdio::null());
        let child = match command.spawn() {
            Ok(child) => child,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
            Err(error) => panic!("redis-server: {error}"),
        };
        let redis = Self { child, port };
        let deadline = Instant::now() + Duration::from_secs(20);
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() || redis.ask("PING") != "+PONG" {
            assert!(Instant::now() < deadline, "redis-server does not listen");
            std::thread::sleep(Duration::from_millis(10));
        }
        Some(redis)
    }

    pub(crate) fn ask(&self, request: &str) -> String {
        Connection::to(self.port).ask(request)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // Fails if the process has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Creates values of all types and encodings with commands that redis-server logs in different ways.
pub(crate) fn fill(redis: &Redis) {
    let mut client = Connection::to(redis.port);
    let mut run = |request: &str| {
        let answer = client.ask(request);
        assert!(!answer.starts_with('-'), "{request}: {answer}");
    };
    let many = |word: &str, count: usize| (0..count).map(|at| format!(" {word}{at}")).collect::<String>();
    run("SET s value EX 10000");
    run("SET int 12345");
    run("INCRBYFLOAT float 0.1");
    run(&format!("SET long {}", "ab".repeat(5000)));
    run(&format!("RPUSH list{}", many("element", 3000)));
    run(&format!("SADD ints{}", many("", 20)));
    run(&format!("SADD set{}", many("member", 1000)));
    run("SPOP set 500");
    run(&format!("HSET hash{}", many("field", 400)));
    run("HSET lock owner:1 1");
    run("PEXPIRE lock 5000000");
    run("ZADD scores 1.5 a -inf b 3 c");
    run(&format!("ZADD ranked{}", (0..500).map(|at| format!(" {}.25 m{at}", at * 7 % 100)).collect::<String>()));
    run("MULTI");
    run("SELECT 9");
    run("LPUSH queue 1 two 3");
    run("RENAME queue jobs");
    run("EXEC");
    run("EVAL \"redis.call('set', KEYS[1], ARGV[1]) redis.call('pexpire', KEYS[1], 900000)\" 1 scripted x");
}

/// The digest of a redis-server that has loaded holdfast's export of the files in `dir`.
fn digest_after_export(dir: &Scratch, name: &str, appendonly: &str) -> String {
    let (is_exported, output) = export(dir, &format!("{name}/appendonlydir"), &["--appendonly", appendonly]);
    assert!(is_exported, "{output}");
    Redis::start(&dir.path().join(name), &["--appendonly", "yes"]).expect("it started before").ask("DEBUG DIGEST")
}

#[test]
fn data_survives_the_way_from_redis_server_and_back() {
    let dir = Scratch::new("exchange");
    let Some(redis) = Redis::start(dir.path(), &["--appendonly", "yes", "--appendfsync", "always"]) else {
        // Not with a macro, because the test harness shows its output only if the test fails.
        let _ = writeln!(std::io::stderr(), "1 test could not run: redis-server is not installed");
        return;
    };
    fill(&redis);
    let digest = redis.ask("DEBUG DIGEST");
    assert_eq!(digest_after_export(&dir, "of-increments", "yes"), digest);

    assert_eq!(redis.ask("BGREWRITEAOF"), "+Background append only file rewriting started");
    wait_for("the rewrite", || redis.ask("INFO persistence").contains("aof_rewrite_in_progress:0"));
    assert_eq!(digest_after_export(&dir, "of-base", "yes"), digest);

    assert_eq!(redis.ask("SAVE"), "+OK");
    drop(redis);
    std::fs::remove_dir_all(dir.path().join("appendonlydir")).expect("it is there");
    assert_eq!(digest_after_export(&dir, "of-image", "no"), digest);
}
