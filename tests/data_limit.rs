//! A server takes no more data than its disk can compact, and renews locks at that limit.

use crate::full_disk::{
    FULL, SmallDisk, UNLOCK, grow_until_refused, renew, start_with_lock, wait_until_lock_is_granted,
};
use crate::harness::{Connection, Server};

/// Begins like a renewal, and then adds data.
const PUSH: &str = "redis.call('incr', KEYS[1]) for n = 1, 20 do redis.call('rpush', 'jobs', ('x'):rep(900)) end";

#[test]
fn writes_that_look_like_renewals_add_no_data_at_the_limit() {
    let Some(disk) = SmallDisk::new("data-limit") else { return };
    let (_server, mut client) = start_with_lock(&disk, 64);
    assert_eq!(client.ask("MSET count 0 other token third token"), "+OK");
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    assert_eq!(client.ask("HSET hash owner 2"), ":1");
    assert_eq!(client.ask("ZADD leases 1 a 1 b"), ":2");
    let token = client.ask("LOCK queued owner PX 600000");
    assert!(token.starts_with(':'), "{token}");
    assert_eq!(client.ask("COPY queued without-token"), ":1");
    grow_until_refused(&mut client, |_| format!("EVAL \"{PUSH}\" 1 count"));
    let is_complete = "EVAL \"return redis.call('llen', 'jobs') == 20 * redis.call('get', 'count')\" 0";
    assert_eq!(client.ask(is_complete), ":1");
    grow_until_refused(&mut client, |n| format!("EVAL \"{PUSH} -- {n}\" 1 count"));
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
    assert_eq!(client.ask(&format!("{acquire} c")), ":1");
    assert!(client.ask(&format!("{acquire} d")).starts_with(FULL));
    assert_eq!(client.ask(acquire), ":1");
    let set_and_expire =
        "EVAL \"redis.call('set', KEYS[1], 'token', 'xx') return redis.call('expire', KEYS[1], 600)\" 1";
    for key in ["lock", "other", "lock"] {
        assert_eq!(client.ask(&format!("{set_and_expire} {key}")), ":1");
    }
    assert!(client.ask(&format!("{set_and_expire} third")).starts_with(FULL));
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
    assert_eq!(client.ask("SET count 0"), "+OK");
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    grow_until_refused(&mut client, |_| format!("EVAL \"{PUSH}\" 1 count"));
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
