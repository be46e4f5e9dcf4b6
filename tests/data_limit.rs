//! A server takes no more data than its disk can compact. Each lock library renews and releases its locks at that
//! limit, on a full disk, and above `maxmemory`.

use crate::full_disk::{
    FULL, SmallDisk, UNLOCK, grow_until_refused, renew, start_with_lock, wait_until_lock_is_granted,
};
use crate::harness::{Connection, Server, info};
use std::time::Duration;

/// Begins like a renewal, and then adds data.
const PUSH: &str = "redis.call('incr', KEYS[1]) for n = 1, 20 do redis.call('rpush', 'jobs', ('x'):rep(900)) end";

/// Adds data until the journal has used up its margin for updates. Scripts are refused before that.
fn use_up_margin(client: &mut Connection) {
    let fillers: String = (0..200).map(|n| format!(" filler{n} 0")).collect();
    assert_eq!(client.ask(&format!("MSET count 0{fillers}")), "+OK");
    grow_until_refused(client, |_| format!("EVAL \"{PUSH}\" 1 count"));
    grow_until_refused(client, |n| format!("SET filler{n} {} XX", "x".repeat(20_000)));
}

#[test]
fn writes_that_look_like_renewals_add_no_data_at_the_limit() {
    let Some(disk) = SmallDisk::new("data-limit") else { return };
    let (_server, mut client) = start_with_lock(&disk, 64);
    assert_eq!(client.ask("MSET other token third token"), "+OK");
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    assert_eq!(client.ask("HSET hash owner 2"), ":1");
    assert_eq!(client.ask("ZADD leases 1 a 1 b"), ":2");
    let token = client.ask("LOCK queued owner PX 600000");
    assert!(token.starts_with(':'), "{token}");
    assert_eq!(client.ask("COPY queued without-token"), ":1");
    use_up_margin(&mut client);
    grow_until_refused(&mut client, |n| format!("EVAL \"{PUSH} -- {n}\" 1 count"));
    let is_complete = "EVAL \"return redis.call('llen', 'jobs') == 20 * redis.call('get', 'count')\" 0";
    assert_eq!(client.ask(is_complete), ":1");
    for request in ["SET lock longer-token XX", "RENAME other longer-name", "EXPIRE other 600", "GETEX other EX 600"] {
        assert_eq!(client.ask(request), FULL, "{request}");
    }
    assert_eq!(client.ask("SET lock token IFEQ token PX 600000"), "+OK");
    assert_eq!(client.ask("LOCK queued owner PX 600000"), token);
    assert_eq!(client.ask("LOCK without-token owner PX 600000"), FULL);
    assert_eq!(client.ask("EVAL \"return redis.call('zadd', KEYS[1], 2, 'a', 2, 'b')\" 1 leases"), ":0");
    for n in 0..2 {
        assert_eq!(client.ask(&format!("EVAL \"{UNLOCK}\" 2 hash redisson_unlock_latch:{n} owner")), ":1");
    }
    let acquire = "EVAL \"if not ARGV[1] then return redis.call('pexpire', 'lock', 600000) end \
                   redis.call('decr', KEYS[1]) return redis.call('zadd', 'leases', 1, ARGV[1])\" 1 count";
    let acquired = (0..1000).take_while(|n| client.ask(&format!("{acquire} owner{n}")) == ":1").count();
    assert!((1..1000).contains(&acquired), "{acquired}");
    assert_eq!(client.ask(acquire), ":1");
    let set_and_expire =
        "EVAL \"redis.call('set', KEYS[1], 'token', 'xx') return redis.call('expire', KEYS[1], 600)\" 1";
    for key in ["lock", "other", "lock", "third"] {
        assert_eq!(client.ask(&format!("{set_and_expire} {key}")), ":1");
    }
    renew(&mut client, 70);
    assert_eq!(client.ask("DEL jobs"), ":1");
    wait_until_lock_is_granted(&mut client);
    assert_eq!(client.ask(&format!("EVAL \"{PUSH}\" 1 count")), "nil");
}

#[test]
fn commands_with_short_entries_cannot_outgrow_the_disk() {
    for request in [
        "COPY set key#",
        "SETRANGE key# 1000000 x",
        "SUNIONSTORE key# set",
        "ZUNIONSTORE key# 1 set",
        "SORT set ALPHA STORE key#",
        "EVAL \"redis.call('restore', KEYS[1], 0, redis.call('dump', 'set'))\" 1 key#",
    ] {
        let Some(disk) = SmallDisk::new("short-entries") else { return };
        let (_server, mut client) = start_with_lock(&disk, 64);
        assert_eq!(client.ask("SETRANGE large 60000000 x"), FULL);
        assert_eq!(client.ask("EVAL \"return redis.call('sadd', 'set', ('x'):rep(1e6))\" 0"), ":1");
        let accepted = (0..20).filter(|n| !client.ask(&request.replace('#', &n.to_string())).starts_with(FULL)).count();
        assert!((4..=6).contains(&accepted), "{request}: {accepted}");
    }
}

/// A snapshot contains the name of a lock twice, and the log only once.
#[test]
fn locks_with_long_names_cannot_outgrow_the_disk() {
    let Some(disk) = SmallDisk::new("long-names") else { return };
    let (_server, mut client) = start_with_lock(&disk, 64);
    let take = "EVAL \"for n = 1, 4000 do redis.call('set', ('k'):rep(1000) .. n, 1, 'px', 600000) end\" 0";
    client.send_raw(format!("{take}\r\nSET new token NX\r\n").as_bytes());
    assert!(client.reply().starts_with(FULL));
    assert_eq!(client.reply(), FULL);
}

#[test]
fn long_keys_and_compressed_libraries_cannot_outgrow_the_disk() {
    let Some(disk) = SmallDisk::new("long-keys") else { return };
    let (_server, mut client) = start_with_lock(&disk, 64);
    assert_eq!(client.ask("SADD set member"), ":1");
    let key = "k".repeat(5_000_000);
    let source = Server::start(&[]);
    let mut other = redis::Client::open(("127.0.0.1", source.port)).and_then(|it| it.get_connection()).expect("a port");
    let code = format!("#!lua name=large\nredis.register_function('f', function() end) --{}", "x".repeat(8_000_000));
    redis::cmd("FUNCTION").arg("LOAD").arg(code).exec(&mut other).expect("a library");
    let payload: Vec<u8> = redis::cmd("FUNCTION").arg("DUMP").query(&mut other).expect("a payload");
    let rename = "for n = 1, 5000 do redis.call('set', n, 1) end \
                  for n = 1, 5000 do redis.call('rename', n, ('k'):rep(1000) .. n) end";
    for request in [
        redis::cmd("SET").arg(&[&key, "token", "EX", "600"]),
        redis::cmd("RENAME").arg(&["set", &key]),
        redis::cmd("SMOVE").arg(&["set", &key, "member"]),
        redis::cmd("FUNCTION").arg("RESTORE").arg(payload),
        redis::cmd("EVAL").arg(rename).arg(0),
    ] {
        client.send_raw(&request.get_packed_command());
        assert!(client.reply().starts_with(FULL), "{}", request.get_packed_command()[..20].escape_ascii());
    }
}

#[test]
fn blocked_clients_cannot_outgrow_the_disk() {
    let Some(disk) = SmallDisk::new("blocked-moves") else { return };
    let (server, mut client) = start_with_lock(&disk, 64);
    let mut waiters: Vec<_> = (0..20).map(|_| server.connect()).collect();
    for (n, waiter) in waiters.iter_mut().enumerate() {
        waiter.send_raw(&redis::cmd("BRPOPLPUSH").arg("list").arg("k".repeat(900_000 + n)).arg(0).get_packed_command());
    }
    assert!((0..100_000).any(|_| client.ask("INFO clients").contains("blocked_clients:20")));
    assert_eq!(client.ask(&format!("RPUSH list {}", "job ".repeat(20))), ":20");
    let refused = waiters.iter_mut().map(Connection::reply).filter(|reply| reply == FULL).count();
    assert!((12..20).contains(&refused), "{refused}");
    assert_eq!(client.ask("LLEN list"), format!(":{refused}"));
}

#[test]
fn limit_for_data_applies_as_soon_as_the_log_is_turned_on() {
    let Some(disk) = SmallDisk::new("turned-on") else { return };
    let server = Server::start(&["--dir", disk.0.text()]);
    let mut client = server.connect();
    assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK");
    assert_eq!(client.ask("SETRANGE large 60000000 x"), FULL);
}

#[test]
fn write_without_effect_does_not_prevent_other_renewals_at_the_limit() {
    let Some(disk) = SmallDisk::new("no-effect") else { return };
    let (_server, mut client) = start_with_lock(&disk, 64);
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    use_up_margin(&mut client);
    let script = "EVAL \"redis.call('pexpire', KEYS[1], 600000) redis.call(unpack(ARGV)) return 1\" 1 lock";
    for write in [
        "LOCK missing owner PX 1000 XX",
        "LOCK lock owner PX 1000",
        "SET lock longer-token IFEQ longer-token PX 1000",
        "SET lock longer-token NX PX 1000",
        "SET count x IFEQ x PX 1000",
        "ZADD missing CH XX 1 owner",
        "EXPIRE count 10 XX",
        "EXPIRE count 10 GT",
        "RPOPLPUSH missing list",
    ] {
        for _ in 0..2 {
            assert_eq!(client.ask(&format!("{script} {write}")), ":1", "{write}");
        }
    }
    let renew_all = "EVAL \"redis.call('zadd', KEYS[1], 'xx', 1, 'owner') return redis.call('expire', KEYS[2], 600)\"";
    for maxmemory in [1, 0] {
        assert_eq!(client.ask(&format!("CONFIG SET maxmemory {maxmemory}")), "+OK");
        assert_eq!(client.ask(&format!("{renew_all} 2 missing lock")), ":1");
    }
    let transaction = ["MULTI", "SET lock longer-token IFEQ longer-token", "PEXPIRE lock 600000", "EXEC"];
    assert_eq!(transaction.map(|request| client.ask(request))[3], "[nil, :1]");
    assert_eq!(client.ask("SET lock longer-token IFEQ token"), FULL);
    assert_eq!(client.ask("EXPIRE count 10 LT"), FULL);
    assert_eq!(client.ask("EXPIRE count 0"), ":1");
}

/// How a library uses a lock. Each request is followed by the beginning of its reply. A name of [`SCRIPTS`] stands for
/// EVAL and that script.
struct Library {
    name: &'static str,
    takes: &'static [(&'static str, &'static str)],
    renews_and_releases: &'static [(&'static str, &'static str)],
}

/// Each script calls the same commands in the same order as that of its library.
const SCRIPTS: &[(&str, &str)] = &[
    ("redisson-acquire", include_str!("../benches/acquire.lua")),
    ("redisson-renew-all", include_str!("../benches/renew.lua")),
    ("redisson-release", include_str!("../benches/release.lua")),
    (
        "redisson-renew-one",
        "if redis.call('hexists', KEYS[1], ARGV[2]) == 0 then return 0 end \
         redis.call('pexpire', KEYS[1], ARGV[1]) return 1",
    ),
    (
        "redisson-release-without-latch",
        "if redis.call('hexists', KEYS[1], ARGV[3]) == 0 then return nil end \
         if redis.call('hincrby', KEYS[1], ARGV[3], -1) > 0 then redis.call('pexpire', KEYS[1], ARGV[2]) return 0 end \
         redis.call('del', KEYS[1]) redis.call('publish', KEYS[2], ARGV[1]) return 1",
    ),
    (
        "redis-py-extend",
        "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end local left = redis.call('pttl', KEYS[1]) \
         redis.call('pexpire', KEYS[1], ARGV[3] == '0' and ARGV[2] + left or ARGV[2]) return 1",
    ),
    ("compare-and-extend", include_str!("../lua/compare_and_extend.lua")),
    ("compare-and-delete", include_str!("../lua/compare_and_delete.lua")),
];

const LIBRARIES: &[Library] = &[
    Library {
        name: "Redisson before 3.24",
        takes: &[("redisson-acquire 1 r3 600000 me", "nil"), ("redisson-acquire 1 r3 600000 me", "nil")],
        renews_and_releases: &[
            ("redisson-renew-one 1 r3 600000 me", ":1"),
            ("redisson-release-without-latch 2 r3 redisson_lock__channel:{r3} 0 600000 me", ":0"),
            ("redisson-release-without-latch 2 r3 redisson_lock__channel:{r3} 0 600000 me", ":1"),
        ],
    },
    Library {
        name: "Redisson 3.44 to 4",
        takes: &[("redisson-acquire 1 r4 600000 me", "nil"), ("redisson-acquire 1 r4 600000 me", "nil")],
        renews_and_releases: &[
            ("redisson-renew-all 2 lost r4 600000 me me", "[:0, :1]"),
            ("redisson-release 3 r4 channel redisson_unlock_latch:{r4}:a 0 600000 me PUBLISH 16000", ":0"),
            ("DEL redisson_unlock_latch:{r4}:a", ":1"),
            ("redisson-release 3 r4 channel redisson_unlock_latch:{r4}:b 0 600000 me PUBLISH 16000", ":1"),
            ("DEL redisson_unlock_latch:{r4}:b", ":1"),
        ],
    },
    Library {
        name: "redis-py",
        takes: &[("SET py token NX PX 600000", "+OK")],
        renews_and_releases: &[
            ("redis-py-extend 1 py token 1000 0", ":1"),
            ("redis-py-extend 1 py token 600000 1", ":1"),
            // The commands of `reacquire` and `release`.
            ("compare-and-extend 1 py token 600000", ":1"),
            ("compare-and-delete 1 py token", ":1"),
        ],
    },
    Library {
        name: "SET NX",
        takes: &[("SET a token NX PX 600000", "+OK"), ("SET b token NX PX 600000", "+OK")],
        renews_and_releases: &[
            ("PEXPIRE a 600000", ":1"),
            ("SET a token XX PX 600000", "+OK"),
            ("SET b token IFEQ token PX 600000", "+OK"),
            ("compare-and-delete 1 a token", ":1"),
            ("DELEX b IFEQ token", ":1"),
        ],
    },
    Library {
        name: "LOCK",
        takes: &[("LOCK lease me PX 600000", ":"), ("LOCK session me SESSION", ":")],
        renews_and_releases: &[
            ("LOCK lease me PX 600000", ":"),
            ("LOCK lease me PX 600000 XX", ":"),
            ("LOCK lost me PX 600000 XX", "nil"),
            ("LOCK session me SESSION", ":"),
            ("LOCK session me SESSION XX", ":"),
            ("UNLOCK lease me", ":1"),
            ("UNLOCK session me", ":1"),
        ],
    },
];

#[derive(Debug, Clone, Copy)]
enum Limit {
    Maxmemory,
    FarAboveMaxmemory,
    /// Another program has filled the disk.
    FullExt4,
    /// The margin for updates is used up.
    DataLimitOfExt4,
}

impl Limit {
    /// Makes the server refuse new locks, and returns the beginning of the error.
    fn reach(self, client: &mut Connection, disk: Option<&SmallDisk>) -> &'static str {
        match self {
            Self::Maxmemory => {
                assert_eq!(client.ask("CONFIG SET maxmemory 1"), "+OK");
                return "-OOM";
            }
            Self::FarAboveMaxmemory => {
                for key in ["large1", "large2"] {
                    let reply = client.ask_within(&format!("SETRANGE {key} 300000000 x"), Duration::from_secs(120));
                    assert_eq!(reply.as_deref(), Some(":300000001"));
                }
                return Self::Maxmemory.reach(client, disk);
            }
            Self::FullExt4 => {
                disk.expect("a disk").fill();
                grow_until_refused(client, |n| format!("SET filler{} {}", n % 10, "x".repeat(100_000)));
            }
            Self::DataLimitOfExt4 => use_up_margin(client),
        }
        FULL
    }
}

fn play(client: &mut Connection, requests: &[(&str, &str)], what: &str) {
    for (request, expected) in requests {
        let mut words: Vec<&str> = request.split(' ').collect();
        if let Some((_, script)) = SCRIPTS.iter().find(|(name, _)| *name == words[0]) {
            words.splice(..1, ["EVAL", script]);
        }
        client.send_raw(&redis::cmd(words[0]).arg(&words[1..]).get_packed_command());
        let reply = client.reply();
        assert!(reply.starts_with(expected), "{what}: {request}: {reply}");
    }
}

#[test]
fn each_library_renews_and_releases_its_locks_at_each_limit() {
    // The code for macOS does not count the blocks that ext4 reserves for root as free space.
    let mkfs = if cfg!(feature = "portable") { "mkfs.ext4 -q -m 0" } else { "mkfs.ext4 -q" };
    for limit in [Limit::Maxmemory, Limit::FarAboveMaxmemory, Limit::FullExt4, Limit::DataLimitOfExt4] {
        let megabytes = match limit {
            Limit::Maxmemory | Limit::FarAboveMaxmemory => None,
            Limit::FullExt4 => Some(96),
            Limit::DataLimitOfExt4 => Some(80),
        };
        let disk = match megabytes.map(|megabytes| SmallDisk::in_file(mkfs, megabytes)) {
            Some(None) => continue,
            disk => disk.flatten(),
        };
        let options = disk.as_ref().map_or(Vec::new(), |disk| vec!["--dir", disk.0.text(), "--appendonly", "yes"]);
        let server = Server::start(&options);
        let mut client = server.connect();
        LIBRARIES.iter().for_each(|library| play(&mut client, library.takes, library.name));
        let refusal = limit.reach(&mut client, disk.as_ref());
        let is_critical = matches!(limit, Limit::FarAboveMaxmemory | Limit::DataLimitOfExt4);
        assert_eq!(info(&mut client, "quota_level"), if is_critical { "critical" } else { "tight" }, "{limit:?}");
        let new_locks = ["SET new token NX PX 1000", "LOCK new me PX 1000", "redisson-acquire 1 new 1000 me"];
        for library in LIBRARIES {
            let what = format!("{} at {limit:?}", library.name);
            play(&mut client, &new_locks.map(|request| (request, refusal)), &what);
            play(&mut client, library.renews_and_releases, &what);
        }
        assert_eq!(client.ask("EXISTS r3 r4 py a b lease session"), ":0");
    }
}
