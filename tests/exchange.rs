//! Loads the append-only directory of a redis-server, exports it, and starts another redis-server with the export. Both
//! must have the same DEBUG DIGEST.

use crate::harness::{Connection, Scratch, free_port, process_status};
use holdfast::exchange::{export_aof, load_aof, load_rdb};
use holdfast::keyspace::State;
use holdfast::time::{ClockAnchor, Millis};
use holdfast::value::EncodingLimits;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const DATABASES: usize = 16;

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

fn load(dir: &Path) -> State {
    let mut state = State::new(DATABASES, now());
    let limits = EncodingLimits::default();
    let loaded =
        load_aof(&mut state, dir, "appendonly.aof", true, now(), &limits).expect("a directory of redis-server");
    assert!(loaded.is_some(), "there is a manifest");
    state
}

fn now() -> Millis {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    Millis(i64::try_from(since.as_millis()).expect("before the year 292278994"))
}

#[test]
fn data_survives_the_way_from_redis_server_and_back() {
    let (from, to) = (Scratch::new("from"), Scratch::new("to"));
    let aof = |dir: &Scratch| dir.path().join("appendonlydir");
    let Some(redis) = Redis::start(from.path(), &["--appendonly", "yes"]) else {
        // Not with a macro, because the test harness shows its output only if the test fails.
        let _ = writeln!(std::io::stderr(), "1 test could not run: redis-server is not installed");
        return;
    };
    fill(&redis);
    let digest = redis.ask("DEBUG DIGEST");
    let increments = load(&aof(&from));
    assert_eq!(redis.ask("BGREWRITEAOF"), "+Background append only file rewriting started");
    let deadline = Instant::now() + Duration::from_secs(20);
    while !redis.ask("INFO persistence").contains("aof_rewrites:1") || load(&aof(&from)) != increments {
        assert!(Instant::now() < deadline, "a base of redis-server holds other data than its increments");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(redis.ask("SAVE"), "+OK");
    let mut image = State::new(DATABASES, now());
    let clock = ClockAnchor { boot: None, ahead_us: 0 };
    load_rdb(&mut image, &from.path().join("dump.rdb"), false, now(), clock, &EncodingLimits::default())
        .expect("an image");
    assert_eq!(image, increments);
    drop(redis);

    export_aof(&increments, &aof(&to), "appendonly.aof").expect("written");
    let redis = Redis::start(to.path(), &["--appendonly", "yes"]).expect("it started before");
    assert_eq!(redis.ask("DEBUG DIGEST"), digest);
}

/// Damages `bytes` in a random way, as a disk or an attacker could.
fn damage(bytes: &mut Vec<u8>, random: &mut SmallRng) {
    let at = random.random_range(0..=bytes.len());
    match random.random_range(0..6) {
        0 => bytes.truncate(at),
        // The greatest lengths of listpacks and of commands.
        1 => drop(bytes.splice(at..at, [0x81, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff])),
        2 => drop(bytes.splice(at..at, *b"*9223372036854775807\r\n$9223372036854775807\r\n")),
        3 => {
            let end = random.random_range(at..=bytes.len());
            bytes[at..end].fill(0xff);
        }
        4 => {
            let end = random.random_range(at..=bytes.len());
            let part = bytes[at..end].to_vec();
            let to = random.random_range(0..=bytes.len());
            bytes.splice(to..to, part);
        }
        _ => {
            for _ in 0..random.random_range(1..4) {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << random.random_range(0..8);
                }
            }
        }
    }
}

/// The greatest amount of virtual memory that this process has had.
fn peak_bytes() -> usize {
    process_status(std::process::id(), "VmPeak") as usize * 1024
}

#[test]
fn damaged_files_cause_no_panic() {
    assert_damaged_files_are_refused(&Scratch::new("spoiled"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_damaged_files_take_little_memory() {
    /// Far more than files of a few kilobytes need. Allocating one of the invalid lengths would exceed it.
    const MOST: usize = 1 << 30;
    let before = peak_bytes();
    assert_damaged_files_are_refused(&Scratch::new("spoiled-memory"));
    let claimed = peak_bytes() - before;
    assert!(claimed < MOST, "{claimed} bytes were allocated");
}

fn assert_damaged_files_are_refused(dir: &Scratch) {
    let aof = dir.path();
    let mut state = State::new(DATABASES, now());
    let limits = EncodingLimits::default();
    let commands = |words: &[&str]| {
        let bulks = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect::<String>();
        format!("*{}\r\n{bulks}", words.len())
    };
    let long = "long".repeat(200);
    let base = [
        commands(&["SELECT", "2"]),
        commands(&["SET", "s", &long, "PXAT", "99999999999999"]),
        commands(&["RPUSH", "l", "1", "two", &long, "-70000"]),
        commands(&["HSET", "h", "f", "v", "g", &long]),
        commands(&["HSET", "small", "f", "1"]),
        commands(&["SADD", "ints", "1", "2", "70000"]),
        commands(&["SADD", "set", "a", "b"]),
        commands(&["ZADD", "z", "1.5", "a", "-inf", "b"]),
    ]
    .concat();
    std::fs::write(aof.join("appendonly.aof.manifest"), "file one seq 1 type i\n").expect("written");
    std::fs::write(aof.join("one"), &base).expect("written");
    load_aof(&mut state, aof, "appendonly.aof", false, now(), &limits).expect("sound");
    std::fs::remove_file(aof.join("appendonly.aof.manifest")).expect("it is there");
    export_aof(&state, aof, "appendonly.aof").expect("written");
    let more = [commands(&["MULTI"]), commands(&["DEL", "s", "l"]), commands(&["INCR", "n"]), commands(&["EXEC"])];
    let manifest = "file \"appendonly.aof.1.base.rdb\" seq 1 type b\nfile one seq 1 type i\n";
    std::fs::write(aof.join("one"), more.concat()).expect("written");
    std::fs::write(aof.join("appendonly.aof.manifest"), manifest).expect("written");
    let files = ["appendonly.aof.manifest", "appendonly.aof.1.base.rdb", "one"].map(|name| aof.join(name));
    let sound = files.each_ref().map(|file| std::fs::read(file).expect("written"));

    let mut random = SmallRng::seed_from_u64(7);
    let mut refused = 0;
    for _ in 0..4000 {
        let chosen = random.random_range(0..files.len());
        let mut bytes = sound[chosen].clone();
        for _ in 0..random.random_range(1..4) {
            damage(&mut bytes, &mut random);
        }
        std::fs::write(&files[chosen], bytes).expect("written");
        let mut state = State::new(DATABASES, now());
        let loaded = load_aof(&mut state, aof, "appendonly.aof", random.random(), now(), &limits);
        refused += usize::from(loaded.is_err());
        std::fs::write(&files[chosen], &sound[chosen]).expect("written");
    }
    assert!(refused > 2000, "only {refused} of 4000 were found to be bad");
}
