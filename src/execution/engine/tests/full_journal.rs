//! Checks which commands run when the disk is almost full, and which run when it is completely full.

use crate::config::Config;
use crate::storage::journal::{Flaky, WriteClass};
use crate::testing::transcript::{Stage, split};

const FULL: &str = "-MISCONF Errors writing to the AOF file: No space left on device";

/// Similar to Redisson's unlock script: the key `KEYS[3]` stores the reply for a repeated request.
const UNLOCK: &str = r#"
    local before = redis.call('get', KEYS[3])
    if before ~= false then return tonumber(before) end
    if redis.call('hexists', KEYS[1], ARGV[3]) == 0 then return nil end
    local released = 1
    if redis.call('hincrby', KEYS[1], ARGV[3], -1) > 0 then
        redis.call('pexpire', KEYS[1], ARGV[2])
        released = 0
    else
        redis.call('del', KEYS[1])
        redis.call(ARGV[4], KEYS[2], ARGV[1])
    end
    redis.call('set', KEYS[3], released, 'px', ARGV[5])
    return released
"#;

struct Fixture {
    journal: Flaky,
    stage: Stage,
}

impl Fixture {
    fn assert_stall_logs_nothing(&mut self) {
        let entries = self.journal.len();
        self.stage.engine.watch_for_stalls();
        self.stage.clock.advance_us(60_000_000);
        self.stage.run_due_timers();
        assert_eq!(self.journal.len(), entries);
    }

    fn new() -> Self {
        let (stage, journal) = Stage::with_flaky_journal(Config::default());
        Self { journal, stage }
    }

    /// Sends requests, and compares each reply after a commit. `*` at the end of an expected reply matches any text.
    fn play(&mut self, requests: &[(&str, &str)]) {
        for (request, expected) in requests {
            self.run(split(request), expected);
        }
    }

    fn run(&mut self, argv: Vec<Vec<u8>>, expected: &str) {
        let shown = String::from_utf8_lossy(&argv.join(&b' ')).into_owned();
        self.stage.send("A", argv);
        self.journal.commit_all();
        let reply = self.stage.next_reply("A").expect("a reply");
        let fits = expected.strip_suffix('*').map_or(reply == expected, |start| reply.starts_with(start));
        assert!(fits, "{shown}\n  expected {expected}\n  got      {reply}");
    }

    fn script(&mut self, source: &str, keys: &[&str], args: &[&str], expected: &str) {
        let count = keys.len().to_string();
        let words = [&["EVAL", source, &count], keys, args].concat();
        self.run(words.iter().map(|word| word.as_bytes().to_vec()).collect(), expected);
    }
}

#[test]
fn full_disk_refuses_new_locks_but_allows_releases_and_renewals() {
    let mut fixture = Fixture::new();
    for key in ["a", "b", "c", "d", "e", "f", "g"] {
        fixture.play(&[(&format!("SET {key} token PX 1000"), "+OK")]);
    }
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.play(&[
        ("SET new token NX PX 1000", FULL),
        ("SET a other", FULL),
        ("INCR n", FULL),
        ("PING", "+PONG"),
        ("GET a", "\"token\""),
        ("DEL a", ":1"),
        ("UNLINK b", ":1"),
        ("DELIFEQ c token", ":1"),
        ("DELEX d IFEQ token", ":1"),
        ("PEXPIRE e 5000", ":1"),
        ("SET e token IFEQ token PX 7000", "+OK"),
        ("PTTL e", ":7000"),
        ("SET e token XX PX 8000", "+OK"),
        ("MULTI", "+OK"),
        ("GET f", "+QUEUED"),
        ("PEXPIRE e 9000", "+QUEUED"),
        ("DEL f", "+QUEUED"),
        ("EXEC", "[\"token\", :1, :1]"),
        ("MULTI", "+OK"),
        ("DEL g", "+QUEUED"),
        ("SET new token", FULL),
        ("EXEC", "-EXECABORT *"),
        ("EXISTS a b c d e f g new", ":2"),
    ]);
}

/// A worker that takes one member after the other must not pay for the whole set each time.
#[test]
fn spop_of_few_members_does_not_measure_the_set() {
    let mut fixture = Fixture::new();
    fixture.script("for n = 1, 3000 do redis.call('sadd', 'set', ('x'):rep(1000) .. n) end", &[], &[], "nil");
    fixture.journal.limit_size(2 << 20);
    fixture.play(&[("SPOP set", "\"x*"), ("SPOP set 2", "[*"), ("SPOP set 2900", FULL)]);
}

#[test]
fn spop_leaves_space_for_releases() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SADD set a b c", ":3")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.script("return redis.call('spop', KEYS[1], 2)", &["set"], &[], "-MISCONF *");
    fixture.play(&[("SPOP set 2", FULL), ("SREM set a", ":1")]);
}

#[test]
fn full_disk_allows_transactions_that_only_release() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SET a 1", "+OK"), ("MULTI", "+OK"), ("DEL a", "+QUEUED"), ("SET b 1", "+QUEUED")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.play(&[("EXEC", "-EXECABORT Transaction discarded because of: MISCONF *"), ("EXISTS a", ":1")]);
}

#[test]
fn transaction_renews_a_lock_in_the_database_that_it_selects() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SELECT 1", "+OK"), ("LOCK a me PX 1000", ":*"), ("SET b me PX 1000", "+OK"), ("SELECT 0", "+OK")]);
    let renew = |fixture: &mut Fixture, request| {
        fixture.play(&[("MULTI", "+OK")]);
        for queued in ["SELECT 1", request, "SELECT 99", "PEXPIRE missing 1", "SELECT 0"] {
            fixture.play(&[(queued, "+QUEUED")]);
        }
        fixture.play(&[("EXEC", "[+OK, *")]);
    };
    fixture.journal.refuse(&[WriteClass::Growth]);
    renew(&mut fixture, "LOCK a me PX 5000");
    fixture.journal.refuse(&[]);
    fixture.play(&[("CONFIG SET maxmemory 1", "+OK")]);
    renew(&mut fixture, "PSETEX b 5000 me");
    fixture.play(&[("SELECT 1", "+OK"), ("PTTL a", ":5000"), ("PTTL b", ":5000")]);
}

#[test]
fn full_disk_allows_scripts_that_release_or_renew() {
    let mut fixture = Fixture::new();
    let acquire = include_str!("../../../../lua/reentrant_acquire.lua");
    let extend = include_str!("../../../../lua/reentrant_extend.lua");
    let release = include_str!("../../../../lua/reentrant_release.lua");
    fixture.script(acquire, &["own"], &["me", "1000"], "[:1, :1]");
    for _ in 0..2 {
        fixture.play(&[("HINCRBY redisson me 1", ":*")]);
    }
    fixture.play(&[("SET plain token", "+OK")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.script(acquire, &["new"], &["me", "1000"], "-MISCONF *");
    fixture.script(extend, &["own"], &["me", "5000"], ":1");
    fixture.script(release, &["own"], &["me", "channel"], ":0");
    fixture.script(include_str!("../../../../lua/compare_and_extend.lua"), &["plain"], &["token", "5000"], ":1");
    fixture.script(include_str!("../../../../lua/compare_and_delete.lua"), &["plain"], &["token"], ":1");
    for (latch, released) in [("latch1", ":0"), ("latch1", ":0"), ("latch2", ":1"), ("latch2", ":1"), ("latch3", "nil")]
    {
        fixture.script(UNLOCK, &["redisson", "channel", latch], &["0", "30000", "me", "publish", "16000"], released);
    }
    fixture.play(&[("DEL latch1", ":1"), ("EXISTS own plain redisson new", ":0")]);
}

/// A command that changes nothing does not count as a release: otherwise a script could delete a missing key first and
/// then acquire a lock.
#[test]
fn full_disk_refuses_scripts_that_acquire_a_lock_after_a_release() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SET old 1 PX 10", "+OK")]);
    fixture.stage.advance(9);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.stage.clock.advance_us(5000);
    for first in ["del', 'missing'", "pexpire', 'missing', 5", "del', 'old'"] {
        let source = format!("redis.call('{first}) return redis.call('set', KEYS[1], 1, 'nx')");
        fixture.script(&source, &["lock"], &[], "-MISCONF *");
    }
    fixture.play(&[("EXISTS lock", ":0")]);
}

#[test]
fn scripts_that_add_to_existing_keys_leave_space_for_releases() {
    let mut fixture = Fixture::new();
    let push = "return redis.call('rpush', KEYS[1], 'job')";
    fixture.play(&[("RPUSH jobs job", ":1"), ("HSET lock me 1", ":1"), ("ZADD scores 1 me", ":1")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.script(push, &["jobs"], &[], ":2");
    fixture.journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    fixture.script(push, &["jobs"], &[], "-MISCONF *");
    fixture.script("return redis.call('zincrby', KEYS[1], 1, 'me')", &["scores"], &[], "-MISCONF *");
    fixture.script("return redis.call('hset', KEYS[1], 'me', 1)", &["lock"], &[], "-MISCONF *");
    fixture.script(UNLOCK, &["lock", "channel", "latch"], &["0", "30000", "me", "publish", "16000"], ":1");
}

#[test]
fn long_requests_leave_space_for_releases() {
    let (mut fixture, long) = (Fixture::new(), "x".repeat(5000));
    fixture.play(&[("MSET a 1 lock 1", "+OK")]);
    fixture.journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    fixture.play(&[(&format!("DEL lock {long}"), FULL)]);
    fixture.script("redis.call('del', 'a') redis.call('set', 'a', ARGV[1])", &[], &[&long], "-MISCONF *");
    fixture.play(&[("DEL lock", ":1")]);
}

#[test]
fn full_disk_treats_functions_like_scripts() {
    let mut fixture = Fixture::new();
    let library = "#!lua name=locks\\nredis.register_function('release', function(keys) \
                   return redis.call('hincrby', keys[1], 'me', -1) end)";
    fixture.play(&[(&format!("FUNCTION LOAD \"{library}\""), "\"locks\""), ("HSET lock me 2", ":1")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.play(&[("FCALL release 1 lock", ":1"), ("FCALL release 1 new", "-MISCONF *")]);
}

/// Readers must not wait for a deletion that cannot be logged, and no other client may acquire the lock meanwhile.
#[test]
fn expired_key_is_missing_while_its_deletion_cannot_be_logged() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SET lock first PX 100", "+OK"), ("SET live 1", "+OK")]);
    let entries = fixture.journal.len();
    fixture.journal.refuse(WriteClass::ALL);
    fixture.stage.advance(200);
    fixture.stage.engine.tick();
    for (request, reply) in [
        ("GET lock", "nil"),
        ("EXISTS lock", ":0"),
        ("RANDOMKEY", "\"live\""),
        ("KEYS *", "[\"live\"]"),
        ("SET lock second NX", FULL),
        ("DEL live", FULL),
        ("WATCH lock", "+OK"),
        ("MULTI", "+OK"),
        ("GET lock", "+QUEUED"),
        ("EXEC", "[nil]"),
    ] {
        // The reply arrives without a commit.
        fixture.stage.play(&format!("B: {request}\nB= {reply}"));
    }
    assert_eq!(fixture.journal.len(), entries, "nothing was logged");
    fixture.stage.engine.take_next_wakeup();
    fixture.journal.refuse(&[]);
    fixture.stage.engine.tick();
    assert_eq!(fixture.stage.engine.take_next_wakeup(), Some(fixture.stage.clock.now()), "the timer runs at once");
    fixture.stage.advance(0);
    assert_eq!(fixture.journal.len(), entries + 1, "the deletion is logged");
    fixture.play(&[("SET lock second NX", "+OK")]);
    fixture.stage.assert_replays();
}

#[test]
fn blocked_client_is_served_after_the_disk_has_space_again() {
    let mut fixture = Fixture::new();
    fixture.stage.play("W: BLPOP list 0");
    fixture.journal.fill_after(1);
    fixture.play(&[("RPUSH list x", ":1")]);
    fixture.stage.play("W! nothing");
    fixture.journal.refuse(&[]);
    fixture.stage.engine.tick();
    fixture.journal.commit_all();
    fixture.stage.play("W= [\"list\", \"x\"]");
}

#[test]
fn extension_of_a_lease_is_not_logged_if_its_key_is_too_long_for_the_disk() {
    let mut fixture = Fixture::new();
    fixture.script("redis.call('set', 'lock:' .. ('k'):rep(3e6), 1, 'nx', 'px', 5000)", &[], &[], "nil");
    fixture.journal.limit_size(2 << 20);
    fixture.assert_stall_logs_nothing();
    fixture.play(&[("DBSIZE", ":1")]);
}

#[test]
fn extensions_leave_space_for_releases() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SET lock owner NX PX 5000", "+OK")]);
    fixture.journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    fixture.assert_stall_logs_nothing();
    fixture.play(&[("PTTL lock", ":4000")]);
}

#[test]
fn script_that_writes_without_end_fails_but_can_set_the_deadline_of_its_lock() {
    let mut fixture = Fixture::new();
    fixture.play(&[("CONFIG SET client-query-buffer-limit 1mb", "+OK"), ("SET old a PX 1000", "+OK")]);
    let source = "redis.call('set', 'new', 'a') \
        local ok, error = pcall(function() for i = 1, 50000 do redis.call('pexpire', 'old', 1000) end end) \
        redis.call('pexpire', 'new', 5000) return error";
    fixture.script(source, &[], &[], "\"ERR The changes of this script exceed client-query-buffer-limit*");
    fixture.play(&[("PTTL new", ":5000")]);
}

#[test]
fn script_that_may_add_no_more_data_can_release_a_lock() {
    let mut fixture = Fixture::new();
    fixture.play(&[("CONFIG SET client-query-buffer-limit 1mb", "+OK"), ("SET lock a", "+OK")]);
    let source = "while pcall(redis.call, 'set', 'k', 1) do end return redis.call('del', 'lock')";
    fixture.script(source, &[], &[], ":1");
}

#[test]
fn full_disk_allows_a_release_that_first_notifies_waiters() {
    let mut fixture = Fixture::new();
    let release = "redis.call('lpush', KEYS[2], 1) return redis.call('del', KEYS[1])";
    fixture.play(&[("SET lock:job me PX 1000", "+OK"), ("SET data 1", "+OK")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.script(release, &["data", "signal"], &[], "-MISCONF *");
    fixture.script(release, &["lock:job", "signal"], &[], ":1");
}

/// Such an entry would wait for space, and all renewals would wait for it.
#[test]
fn short_request_or_expiry_causes_no_entry_that_is_too_large_for_the_disk() {
    let mut fixture = Fixture::new();
    let fill = "for n = 1, 2000 do redis.call('sadd', 'large', 'm' .. n) end \
        redis.call('sadd', 'large', ('x'):rep(3e6)) redis.call('set', ('k'):rep(5e6), 1, 'px', 100)";
    fixture.script(fill, &[], &[], "nil");
    fixture.play(&[("SADD small x", ":1")]);
    fixture.journal.limit_size(2 << 20);
    fixture.play(&[("SPOP large 2000", FULL), ("SPOP small", "\"x\"")]);
    let entries = fixture.journal.len();
    fixture.stage.advance(200);
    fixture.run(vec![b"WATCH".to_vec(), vec![b'k'; 5_000_000]], "+OK");
    assert_eq!(fixture.journal.len(), entries, "the long key is not deleted yet");
    fixture.journal.limit_size(usize::MAX);
    fixture.stage.engine.tick();
    fixture.stage.advance(0);
    assert_eq!(fixture.journal.len(), entries + 1);
    assert_eq!(fixture.stage.engine.dataset.state.long_expiring_key_bytes(), 0);
}

#[test]
fn transaction_stops_writing_when_its_effects_are_too_large_for_the_disk() {
    let mut fixture = Fixture::new();
    fixture.journal.limit_size(2 << 20);
    fixture.play(&[("MULTI", "+OK")]);
    (0..3).for_each(|nth| fixture.play(&[(&format!("LOCK {nth}{} a PX 1000", "k".repeat(600_000)), "+QUEUED")]));
    fixture.play(&[("EXEC", "[:1700000000000000, -MISCONF *"), ("DBSIZE", ":1")]);
}

#[test]
fn swapdb_does_not_use_the_space_for_releases() {
    let mut fixture = Fixture::new();
    (0..600).for_each(|nth| fixture.play(&[(&format!("LOCK {nth}{} a SESSION", "k".repeat(4000)), ":*")]));
    fixture.journal.limit_size(2 << 20);
    fixture.play(&[("SWAPDB 0 1", FULL)]);
    fixture.journal.limit_size(usize::MAX);
    fixture.journal.refuse(&[WriteClass::Growth]);
    fixture.play(&[("SWAPDB 0 1", FULL), ("DBSIZE", ":600")]);
}

#[test]
fn read_deletes_only_so_many_expired_keys_that_its_entry_is_small() {
    let mut fixture = Fixture::new();
    let fill = "for n = 1, 1000 do redis.call('set', ('k'):rep(2000) .. n, 1, 'px', 1) end";
    fixture.stage.engine.local.debug.active_expire = false;
    for (read, reply) in [("SCAN 0 COUNT 10000", "[\"0\", []]"), ("RANDOMKEY", "\"kkk*")] {
        fixture.script(fill, &[], &[], "nil");
        fixture.stage.advance(2);
        fixture.play(&[(read, reply)]);
        assert!((700..800).contains(&fixture.stage.engine.dataset.state.key_count()), "{read}");
    }
}

#[test]
fn script_that_gives_all_keys_a_deadline_ends_at_the_size_limit() {
    let mut fixture = Fixture::new();
    let each = |command| format!("for n = 1, 3000 do redis.call('{command}', ('k'):rep(1000) .. n, 100) end");
    fixture.script(&each("set"), &[], &[], "nil");
    fixture.journal.limit_size(2 << 20);
    fixture.script(&each("expire"), &[], &[], "-MISCONF *");
}

#[test]
fn value_that_looks_like_an_option_makes_no_request_a_renewal() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SET held ifne", "+OK")]);
    fixture.journal.refuse(&[WriteClass::Growth]);
    let requests = ["SET new 1 IFNE xx", "SET new 1 EX ifeq EX 9", "LOCK xx a PX 1000", "LOCK new xx PX 1000"];
    fixture.play(&requests.map(|request| (request, FULL)));
    fixture.play(&[("SET held ifne IFEQ ifne PX 1000", "+OK")]);
}

#[test]
fn empty_arguments_count_for_the_size_of_an_entry() {
    let mut fixture = Fixture::new();
    fixture.journal.limit_size(2 << 20);
    let mut argv = vec![Vec::new(); 600_000];
    argv[0] = b"RPUSH".to_vec();
    fixture.run(argv, FULL);
}

#[test]
fn only_the_counter_of_a_semaphore_uses_the_space_for_releases() {
    let mut fixture = Fixture::new();
    fixture.play(&[("SET counter 1", "+OK")]);
    fixture.journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    fixture.script("return redis.call('incr', KEYS[2])", &["lock", "counter"], &[], "-MISCONF *");
    fixture.script("return redis.call('incr', KEYS[1])", &["counter"], &[], ":2");
}

#[test]
fn restored_libraries_count_with_their_uncompressed_size() {
    let mut fixture = Fixture::new();
    let comments: String = (0..100_000).map(|nth| format!("\n-- this is line number {nth}")).collect();
    let code = format!("#!lua name=l\nredis.register_function('f', function() end){comments}");
    let mut payload = vec![crate::data_types::rdb::FUNCTION];
    crate::data_types::rdb::push_string(&mut payload, code.as_bytes(), crate::data_types::rdb::Strings::Compressed);
    fixture.journal.limit_size(2 << 20);
    fixture.run(vec![b"FUNCTION".to_vec(), b"RESTORE".to_vec(), crate::data_types::rdb::seal(payload)], FULL);
}

#[test]
fn blocked_request_that_is_too_large_for_the_disk_fails() {
    let mut fixture = Fixture::new();
    fixture.stage.play(&format!("W: BLMOVE list {} LEFT LEFT 0", "k".repeat(3 << 20)));
    fixture.journal.limit_size(2 << 20);
    fixture.play(&[("RPUSH list x", ":1"), ("LLEN list", ":1")]);
    fixture.stage.play("W~ -MISCONF .*");
}
