//! Which keys are evicted, and when.

use crate::database::quota::Level;
use crate::testing::transcript::{Scratch, Stage, split};

const LRU: [&str; 4] = ["--maxmemory", "100kb", "--maxmemory-policy", "allkeys-lru"];

/// A key, the requests that write it, and whether it stays. `$` is a long text, and `%` are long random bytes.
const KEYS: &[(&str, &str, bool)] = &[
    ("set", "SET set a", false),
    ("setex", "SETEX setex 9000 a; PSETEX setex 9000000 b; EXPIRE setex 9000; GET setex", false),
    ("mset", "MSET mset a mset2 b", false),
    ("mixed", "SETNX mixed2 a; MSET mixed a mixed2 b", false),
    ("multi", "MULTI; SET multi a; EXEC", false),
    ("block:1", "SET block:1 a EX 9000", false),
    ("long", "SET long %", false),
    ("added", "SET added % NX", false),
    ("scripted", "EVAL \"redis.call('setex', 'scripted', 9000, ARGV[1])\" 0 $", false),
    ("grown", "SETNX grown a; SET grown $", false),
    ("mixed2", "", true),
    ("nx", "SET nx me NX EX 9000; SET nx later EX 9000", true),
    ("getset", "SETNX getset 1.5; GETSET getset 2.5; SET getset 3.5", true),
    ("taken", "SET taken free; EVAL \"redis.call('set', 'taken', 'me')\" 0; SET taken later", true),
    ("swapped", "SET swapped free; SET swapped me IFEQ free", true),
    ("watched", "WATCH watched; MULTI; SET watched me EX 9000; EXEC", true),
    ("msetnx", "MSETNX msetnx me", true),
    ("redlock:1", "SET redlock:1 me EX 9000", true),
    ("orders:1", "SET orders:1 $", true),
    ("jobs:1", "SET jobs:1 $ NX", true),
    ("fenced", "LOCK fenced me PX 9000000", true),
    ("stock", "SET stock 100", true),
    ("balance", "SET balance -100.0", true),
    ("version", "SET version 1.2.3", false),
    ("price", "SET price 1.5; INCRBYFLOAT price 1", true),
    ("log", "APPEND log $", true),
    ("appended", "SET appended $; APPEND appended a", true),
    ("ranged", "SET ranged abc; SETRANGE ranged 0 x", true),
    ("bitmap", "SETBIT bitmap 20000 1; EXPIRE bitmap 9000", true),
    ("bloom", "SET bloom % NX EX 9000; SETBIT bloom 1 1", true),
    ("visitors", "PFADD visitors a; PFDEBUG TODENSE visitors", true),
    ("queue", "RPUSH queue $", true),
    ("hash", "HSET hash field $; EXPIRE hash 9000", true),
];

fn write_keys(stage: &mut Stage) {
    let text = "<p>text</p>".repeat(120);
    let random: String = (0..1300_u32).map(|nth| format!("\\x{:02x}", nth.wrapping_mul(2_654_435_761) >> 24)).collect();
    for request in KEYS.iter().flat_map(|(_, requests, _)| requests.split("; ")).filter(|it| !it.is_empty()) {
        let reply = stage.ask(&request.replace('$', &text).replace('%', &format!("\"{random}\"")));
        assert!(!reply.starts_with('-'), "{request}: {reply}");
    }
}

fn remaining_keys(stage: &mut Stage) -> Vec<&'static str> {
    KEYS.iter().map(|(key, ..)| *key).filter(|key| stage.ask(&format!("EXISTS {key}")) == ":1").collect()
}

fn named_server(dir: &Scratch) -> Stage {
    let names = ["--lock-names", "*lock* orders:*", "--lock-names-exclude", "orders:*", "--lock-watchdog", "jobs:* 1m"];
    Stage::with_simulated_memory(&[&LRU[..], &names, &["--enable-debug-command", "yes", "--dir", dir.text()]].concat())
}

/// Replaces State by what a compaction and a restart make of it.
fn compact(stage: &mut Stage, is_packed: bool) {
    let dataset = &stage.engine.dataset;
    let copy = if is_packed { dataset.copy_state().expect("valid entries") } else { stage.copy_of_state() };
    stage.engine.dataset.state = copy;
    stage.engine.dataset.update_watchdog();
}

#[test]
fn only_cache_entries_are_evicted_also_after_each_kind_of_restart() {
    let restarts: [fn(&mut Stage); 5] = [
        |_| (),
        |stage| assert_eq!(stage.ask("DEBUG LOADAOF"), "+OK"),
        |stage| assert_eq!(stage.ask("DEBUG RELOAD"), "+OK"),
        |stage| compact(stage, true),
        |stage| compact(stage, false),
    ];
    let staying: Vec<_> = KEYS.iter().filter(|(.., stays)| *stays).map(|(key, ..)| *key).collect();
    for (nth, restart) in restarts.into_iter().enumerate() {
        let dir = Scratch::new();
        let mut stage = named_server(&dir);
        write_keys(&mut stage);
        restart(&mut stage);
        stage.turn_cache_over();
        assert_eq!(remaining_keys(&mut stage), staying, "restart {nth}");
    }
}

/// DUMP has only the bytes of a value, like the files and the replication stream of Redis.
#[test]
fn in_doubt_a_migrated_string_stays() {
    let dir = Scratch::new();
    let (mut source, mut stage) = (named_server(&dir), named_server(&dir));
    write_keys(&mut source);
    for (key, ..) in KEYS {
        let ttl_ms = if source.ask(&format!("TTL {key}")) == ":-1" { 0 } else { 9_000_000 };
        let payload = source.ask(&format!("DUMP {key}"));
        assert_eq!(stage.ask(&format!("RESTORE {key} {ttl_ms} {payload}")), "+OK", "{key}");
    }
    stage.turn_cache_over();

    // Long texts look like cache entries, and so do random bytes with a TTL.
    let remaining = remaining_keys(&mut stage);
    let evicted: Vec<_> = KEYS.iter().map(|(key, ..)| *key).filter(|key| !remaining.contains(key)).collect();
    assert_eq!(evicted, ["scripted", "grown", "log", "appended", "bloom"]);
}

#[test]
fn large_cache_entry_is_evicted_after_a_compaction_but_no_large_bitmap() {
    let mut stage = Stage::with_simulated_memory(&[]);
    for request in ["SET set VALUE", "SET added VALUE NX", "SETBIT bitmap 9000000 1"] {
        stage.ask(&request.replace("VALUE", &"x".repeat(1 << 20)));
    }
    (0..2).for_each(|_| compact(&mut stage, true));
    stage.play("A: CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru\nA= +OK\nA: KEYS *\nA= [\"bitmap\"]");
}

#[test]
fn volatile_policy_takes_only_keys_with_a_ttl() {
    let mut stage = Stage::with_simulated_memory(&["--maxmemory", "100kb", "--maxmemory-policy", "volatile-ttl"]);
    stage.play("A: SET kept a\nA= +OK\nA: SET evicted a EX 9000\nA= +OK");
    stage.turn_cache_over();
    stage.play("A: MGET kept evicted\nA= [\"a\", nil]");
}

#[test]
fn keys_in_use_outlast_idle_ones_in_all_databases() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    stage.play("A: SET hot a\nA= +OK\nB: SELECT 5\nB= +OK\nB: SET idle a\nB= +OK");
    for nth in 0..200 {
        stage.advance(100);
        stage.play(&format!("A: GET hot\nA= \"a\"\nA: SET page:{nth} {}\nA= +OK", "x".repeat(2000)));
        assert!(stage.engine.used_memory() < 106 << 10);
    }
    stage.play("B: DBSIZE\nB= :0");
    stage.assert_replays();
}

#[test]
fn many_small_keys_in_use_outlast_a_few_large_idle_ones() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    let pairs: String = (0..300).map(|nth| format!(" session:{nth} user")).collect();
    let sessions: String = (0..300).map(|nth| format!(" session:{nth}")).collect();
    stage.play(&format!("B: SELECT 1\nB= +OK\nB: MSET{pairs}\nB= +OK"));
    for nth in 0..40 {
        stage.advance(100);
        stage.play(&format!("B: TOUCH{sessions}\nB= :300\nA: SET page:{nth} {}\nA= +OK", "x".repeat(10_000)));
    }
    assert_eq!(stage.ask("EXISTS page:0"), ":0");
}

#[test]
fn declared_cache_is_evicted_whatever_its_type_but_its_locks_stay() {
    const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
    let mut stage = Stage::with_simulated_memory(&[&LRU[..], &["--cache-names", "wp:* redisson* {wp:*"]].concat());
    let keys = [
        ("SET wp:added a NX", false),
        ("INCR wp:count", false),
        ("HSET wp:hash data a", false),
        ("SADD wp:tag a b", false),
        ("XADD wp:stream * data a", false),
        ("SET WP:upper a NX", true),
        ("RPUSH queue job", true),
        ("SET wp:cron:lock me NX", true),
        ("LOCK wp:ours me PX 9000000", true),
        ("LOCK wp:shared me PX 9000000 SHARED", true),
        (&format!("HINCRBY wp:redisson {OWNER} 1"), true),
        (&format!("RPUSH redisson_lock_queue:{{wp:fair}} {OWNER}"), true),
        ("INCR redisson_lock_token:{wp:fenced}", true),
        (&format!("SET {{wp:rw}}:{OWNER}:rwlock_timeout:1 1"), true),
    ];
    keys.iter().for_each(|(request, _)| assert!(!stage.ask(request).starts_with('-'), "{request}"));
    stage.turn_cache_over();

    for (request, stays) in keys {
        assert_eq!(stage.ask(&format!("EXISTS {}", request.split(' ').nth(1).unwrap())) == ":1", stays, "{request}");
    }
    assert_eq!(stage.ask("UNLOCK wp:shared me"), ":1");
    stage.assert_replays();
}

/// The view takes all three names for locks, but only one of them has releases that compare an owner.
#[test]
fn only_a_compared_release_protects_a_declared_name() {
    let mut stage = Stage::with_simulated_memory(&[&LRU[..], &["--cache-names", "wp:*"]].concat());
    for release in ["DEL wp:deleted:@", "DELIFEQ wp:compared:@ owner"] {
        let key = release.split(' ').nth(1).unwrap();
        for nth in ["1", "2", "3"] {
            stage.ask(&format!("SET {key} owner NX").replace('@', nth));
            assert_eq!(stage.ask(&release.replace('@', nth)), ":1");
        }
    }
    for key in ["wp:deleted:4", "wp:compared:4", "wp:awaited"] {
        assert_eq!(stage.ask(&format!("SET {key} owner NX")), "+OK");
    }
    (0..5).for_each(|_| assert_eq!(stage.ask("SET wp:awaited other NX"), "nil"));
    assert_eq!(stage.engine.view().lock_count(), 3);

    stage.turn_cache_over();
    assert_eq!(stage.ask("KEYS wp:*"), r#"["wp:compared:4"]"#);
}

#[test]
fn evictions_do_not_turn_a_cache_into_locks() {
    let mut stage = Stage::with_simulated_memory(&[&LRU[..], &["--cache-names", ":1:*"]].concat());
    for nth in 0..3000 {
        assert_eq!(stage.ask(&format!("SET :1:price:{nth} {} NX EX 9000", "v".repeat(200))), "+OK");
    }
    assert_eq!((stage.engine.dataset.state.lock_count(), stage.ask("LOCKS HISTORY")), (0, "[]".to_owned()));
}

#[test]
fn collection_that_is_only_written_is_in_use() {
    let mut stage = Stage::with_simulated_memory(&[&LRU[..], &["--cache-names", "*"]].concat());
    for nth in 1..100 {
        stage.advance(100);
        assert_eq!(stage.ask("HINCRBY visits home 1"), format!(":{nth}"));
        assert_eq!(stage.ask(&format!("HSET page:{nth} data {}", "x".repeat(5000))), ":1");
    }
}

/// The search has sampled the entries, and stands before them, when locks take their cells.
#[test]
fn lock_in_the_cell_of_a_sampled_cache_entry_stays() {
    let mut stage = Stage::with_simulated_memory(&[&LRU[..], &["--cache-names", "*"]].concat());
    let page = "x".repeat(5000);
    for nth in 0..22 {
        assert_eq!(stage.ask(&format!("SET page:{nth} {page}")), "+OK");
    }
    assert!(stage.engine.local.quota.eviction.evicted_keys > 0);
    for nth in 0..22 {
        stage.ask(&format!("DEL page:{nth}"));
        assert!(stage.ask(&format!("LOCK job:{nth} me PX 9000000")).starts_with(':'));
    }
    stage.turn_cache_over();
    (0..22).for_each(|nth| assert_eq!(stage.ask(&format!("UNLOCK job:{nth} me")), ":1"));
}

#[test]
fn eviction_that_falls_behind_is_a_shortage() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    stage.turn_cache_over();
    stage.ask(&format!("RPUSH queue {}", "x".repeat(150_000)));
    // The search finds a key each time, but that frees too little.
    for nth in 0..5 {
        stage.ask(&format!(
            "EVAL \"redis.call('del', 'none') redis.call('set', KEYS[1], ('x'):rep(2000))\" 1 page:{nth}"
        ));
        stage.engine.tick();
        stage.advance(1);
        assert_eq!(stage.engine.quota_levels().memory, Level::Tight);
    }
    stage.play("A: RPUSH queue job\nA~ -OOM .*cache-names\nA: SET lock me NX PX 1000\nA= +OK");
}

#[test]
fn eviction_notifies_as_a_deletion_does() {
    let mut stage = Stage::with_simulated_memory(&["--notify-keyspace-events", "Ee"]);
    stage.play(
        r#"
        A: SET page html
        A= +OK
        S: SUBSCRIBE __keyevent@0__:evicted
        S~ ["subscribe"
        T: HELLO 3
        T~ {
        T: CLIENT TRACKING ON
        T= +OK
        T: GET page
        T= "html"
        W: WATCH page
        W= +OK
        A: CONFIG SET maxmemory 10 maxmemory-policy allkeys-random
        A= +OK
        advance 1
        S= ["message", "__keyevent@0__:evicted", "page"]
        T= >["invalidate", ["page"]]
        W: MULTI
        W= +OK
        W: EXEC
        W= *nil
        A: INFO
        A~ .*maxmemory_policy:allkeys-random\r.*evicted_keys:1\r
        "#,
    );
}

#[test]
fn without_a_key_to_evict_writes_get_the_reason_and_locks_their_reserve() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    let job = "x".repeat(5000);
    let refusal = (0..30).map(|_| stage.ask(&format!("RPUSH queue {job}"))).find(|reply| reply.starts_with('-'));
    assert!(
        refusal.is_some_and(|it| it.starts_with("-OOM command not allowed") && it.contains("No key can be evicted"))
    );
    stage.play("A: SET lock me NX PX 1000\nA= +OK\nA: DEL queue\nA= :1");
    stage.turn_cache_over();
    assert_eq!(stage.engine.quota_levels().memory, Level::Normal);
}

#[test]
fn lower_limit_is_reached_in_slices_while_writes_continue() {
    let mut stage = Stage::with_simulated_memory(&["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"]);
    let pairs: String = (0..1000).map(|nth| format!(" page:{nth} html")).collect();
    stage.send("A", split(&format!("MSET{pairs}")));
    stage.play("A= +OK\nA: CONFIG SET maxmemory 10kb\nA= +OK\nA: SET page:new html\nA= +OK");
    assert!(stage.engine.dataset.state.key_count() > 900);
    stage.advance(1);
    assert!((9 << 10..=10 << 10).contains(&stage.engine.used_memory()));
}

#[test]
fn write_that_crosses_the_limit_evicts_before_the_next_request() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    stage.play("A: SET page html\nA= +OK\nA: SETBIT bitmap 1600000 1\nA= :0\nA: EXISTS page\nA= :0");
}

#[test]
fn small_requests_run_while_a_large_write_evicts_tiny_keys_and_the_next_large_one_waits() {
    let mut stage = Stage::with_simulated_memory(&["--maxmemory", "512kb", "--maxmemory-policy", "allkeys-lru"]);
    let pairs: String = (0..8000).map(|nth| format!(" {nth} ok")).collect();
    stage.ask(&format!("MSET{pairs}"));
    stage.advance(100);
    assert_eq!(stage.ask(&format!("SET large {}", "x".repeat(300_000))), "+OK");
    for _ in 0..3 {
        assert_eq!(stage.ask("SET lock me PX 1000"), "+OK");
    }
    assert!(stage.engine.local.quota.eviction.evicted_keys < 500);

    // No time passes here, so only a negative budget ends the batch.
    assert!(!stage.engine.evict_before_large_request(-1));
    assert!(stage.engine.evict_before_large_request(0));
    assert!(stage.engine.used_memory() <= 512 << 10);
}

#[test]
fn nothing_is_evicted_for_other_memory_until_it_has_stayed() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    (0..9).for_each(|nth| assert_eq!(stage.ask(&format!("SET page:{nth} {}", "x".repeat(10_000))), "+OK"));
    stage.engine.simulate_memory(50 << 10);
    let mut keys_after = |ticks| {
        for _ in 0..ticks {
            assert_eq!(stage.ask("SET lock me"), "+OK");
            stage.engine.tick();
            stage.advance(100);
        }
        stage.engine.dataset.state.key_count()
    };
    assert_eq!([keys_after(2), keys_after(30)], [10, 6]);
}

#[test]
fn buffers_that_go_and_return_refuse_no_write() {
    for pages in [9, 20] {
        let mut stage = Stage::with_simulated_memory(&[]);
        stage.engine.simulate_memory(50 << 10);
        assert_eq!(stage.ask("CONFIG SET maxmemory 100kb maxmemory-policy allkeys-lru"), "+OK");
        stage.engine.simulate_memory(0);
        for nth in 0..pages + 3 {
            if nth == pages {
                stage.engine.simulate_memory(50 << 10);
            }
            assert_eq!(stage.ask(&format!("SET page:{nth} {}", "x".repeat(10_000))), "+OK");
        }
    }
}

#[test]
fn burst_of_other_memory_does_not_empty_the_cache() {
    let mut stage = Stage::with_simulated_memory(&LRU);
    stage.turn_cache_over();
    stage.advance(1);
    let keys = stage.engine.dataset.state.key_count();
    stage.engine.simulate_memory(50 << 20);
    stage.play("A: SET page html\nA= +OK");
    stage.engine.tick();
    stage.advance(500);
    assert!(stage.engine.dataset.state.key_count() >= keys - 3);
}

#[test]
fn nothing_is_evicted_during_a_pause() {
    let mut paused = Stage::with_simulated_memory(&LRU);
    paused.ask(&format!("SET page {}", "x".repeat(5000)));
    paused.ask("CLIENT PAUSE 1000 WRITE");
    paused.play("A: CONFIG SET maxmemory 10\nA= +OK\nadvance 500\nA: DBSIZE\nA= :1");
    paused.play("advance 600\nA: DBSIZE\nA= :0");
}
