//! The memory that only locks may use, and the reports of a shortage.

use crate::base::limits::MEMORY_LEVEL_BYTES;
use crate::testing::transcript::Stage;

const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";

/// A server above `maxmemory`, with a reserve of 64 KB.
fn full_server(options: &[&str]) -> Stage {
    let mut stage = Stage::with_simulated_memory(&[&["--maxmemory", "1mb"], options].concat());
    stage.exceed_maxmemory(1 << 20);
    stage
}

fn run_script(stage: &mut Stage, script: &str, words: &str) -> String {
    let words = words.split(' ').map(|word| word.as_bytes().to_vec());
    stage.send("A", [b"EVAL".to_vec(), script.into()].into_iter().chain(words).collect());
    stage.next_reply("A").expect("a reply")
}

/// Sends requests until one gets OOM, and returns how many have run.
fn count_admitted(stage: &mut Stage, request: &str) -> usize {
    (0..5000).take_while(|nth| !stage.ask(&request.replace('#', &nth.to_string())).starts_with("-OOM")).count()
}

#[test]
fn only_writes_in_the_shape_of_a_lock_use_the_reserve() {
    let mut stage = full_server(&["--lock-names", "*lock* orders:*"]);
    let long = "x".repeat(2000);
    for (request, is_admitted) in [
        ("SET any me NX PX 1000", true),
        ("SET any other NX PX 1000", true),
        ("SETNX second me", true),
        ("GETSET second other", true),
        ("INCR lock:count", true),
        ("HINCRBY orders:1 owner 1", true),
        ("MLOCK 2 a b me PX 1000", true),
        ("LOCK shared me PX 1000 SHARED", true),
        ("EVAL \"return redis.call('psetex', KEYS[1], 1000, 'me')\" 1 third", true),
        ("INCR visitors", false),
        ("SET orders:page cached PX 1000", false),
        (&format!("SET orders:2 {long} NX PX 1000"), false),
        (&format!("LOCK c {long} PX 1000"), false),
        ("RPUSH lock:list job", false),
        ("EVAL \"return redis.call('hset', KEYS[1], 'total', 25)\" 1 orders:3", false),
    ] {
        assert_eq!(!stage.ask(request).starts_with("-OOM"), is_admitted, "{request}");
    }
    stage.play("A: WATCH w\nA= +OK\nA: MULTI\nA= +OK\nA: SET w me PX 1000\nA= +QUEUED\nA: EXEC\nA= [+OK]");
    stage.play("A: MULTI\nA= +OK\nA: SETNX t me\nA= +QUEUED\nA: EXPIRE t 9\nA= +QUEUED\nA: EXEC\nA= [:1, :1]");
    stage.assert_replays();
}

#[test]
fn throttles_leave_half_of_the_reserve_and_releases_refill_it() {
    let mut stage = full_server(&[]);
    let throttles = count_admitted(&mut stage, "SET seen:# 1 NX PX 60000");
    let locks = count_admitted(&mut stage, "SET lock:# 1 NX PX 60000");
    assert!((50..200).contains(&throttles) && locks.abs_diff(throttles) < 5, "{throttles} and {locks}");
    assert_eq!(count_admitted(&mut stage, "LOCK other:# me PX 60000"), 0);
    assert_eq!(stage.ask("SET lock:0 other NX PX 60000"), "nil");

    (0..locks).for_each(|nth| assert_eq!(stage.ask(&format!("DELEX lock:{nth} IFEQ 1")), ":1"));
    for nth in 0..1000 {
        assert!(stage.ask(&format!("LOCK cycle:{nth} me PX 60000")).starts_with(':'));
        assert_eq!(stage.ask(&format!("UNLOCK cycle:{nth} me")), ":1");
    }
}

#[test]
fn reserve_ends_at_the_level_critical_or_with_its_option() {
    let mut far_above = full_server(&[]);
    far_above.exceed_maxmemory(MEMORY_LEVEL_BYTES + 1);
    for mut stage in [far_above, full_server(&["--lock-memory-reserve", "no"])] {
        for request in ["SET lock me NX PX 1000", "LOCK lock me PX 1000"] {
            assert!(stage.ask(request).starts_with("-OOM"), "{request}");
        }
    }
}

#[test]
fn waiter_gets_a_lock_from_the_reserve() {
    full_server(&[]).play("A: LOCK k a PX 1000\nA~ :\nB: LOCK k b PX 1000 BLOCK 0\nA: UNLOCK k a\nA= :1\nB~ :");
}

#[test]
fn redisson_takes_and_releases_locks_while_throttles_fill_their_half() {
    let mut stage = full_server(&[]);
    count_admitted(&mut stage, "SET seen:# 1 NX PX 60000");
    let (acquire, release) =
        (include_str!("../../../../../benches/acquire.lua"), include_str!("../../../../../benches/release.lua"));
    for nth in 0..500 {
        let latch = format!("redisson_unlock_latch:{{{nth}}}:1");
        assert_eq!(run_script(&mut stage, acquire, &format!("1 orders:{nth} 30000 {OWNER}")), "nil");
        let words = format!("3 orders:{nth} channel {latch} 0 30000 {OWNER} PUBLISH 16000");
        assert_eq!(run_script(&mut stage, release, &words), ":1");
        assert_eq!(stage.ask(&format!("DEL {latch}")), ":1");
    }
}

#[test]
fn recipes_take_and_await_locks_under_any_name() {
    macro_rules! recipe {
        ($name:literal) => {
            include_str!(concat!("../../../../../lua/", $name, ".lua"))
        };
    }
    let mut stage = full_server(&[]);
    for (script, words, reply) in [
        (recipe!("reentrant_acquire"), "1 a me 1000", "[:1, :1]"),
        (recipe!("read_acquire"), "1 b me 1000", "[:1, :1]"),
        (recipe!("read_acquire"), "1 b other 1000", "[:1, :1]"),
        (recipe!("write_acquire"), "1 c me 1000", "[:1, :1]"),
        (recipe!("fenced_acquire"), "2 d d:fence me 1000", "[:1, :1]"),
        (recipe!("fair_acquire"), "3 e e:queue e:times me 1000 5000", "[:1, :1000]"),
        (recipe!("fair_acquire"), "3 e e:queue e:times second 1000 5000", "[:0, :1000]"),
        (recipe!("fair_release"), "3 e e:queue e:times me channel", ":1"),
        (recipe!("fair_acquire"), "3 e e:queue e:times third 1000 5000", "[:0, :2500]"),
        (recipe!("fair_acquire"), "3 e e:queue e:times second 1000 5000", "[:1, :1000]"),
    ] {
        assert_eq!(run_script(&mut stage, script, words), reply, "{words}");
    }
}

#[test]
fn server_is_healthy_for_as_long_as_the_reserve_takes_new_locks() {
    let mut stage = full_server(&[]);
    stage.play("A: INFO nodes\nA~ .*nodes_state:healthy.*new locks use their reserve");
    assert!(count_admitted(&mut stage, "LOCK orders:# me PX 60000") > 0);
    stage.play("A: INFO nodes\nA~ .*nodes_state:refusing-locks.*New locks are refused");

    stage.engine.simulate_memory(0);
    stage.play("A: INFO nodes\nA~ .*nodes_state:healthy");
}

#[test]
fn refused_writes_are_counted_and_refused_locks_raise_a_warning() {
    let mut stage = full_server(&["--lock-memory-reserve", "no"]);
    let script = "EVAL \"return redis.call('set', KEYS[1], 'me', 'px', 1000)\" 1 lock:2";
    for request in ["SET page html", "SET seen 1 NX", "SET lock:1 me NX", "LOCK any me PX 1000", script] {
        assert!(stage.ask(request).starts_with("-OOM"), "{request}");
    }
    let counts: Vec<_> = stage.engine.refused_writes().series().filter(|(.., count)| *count > 0).collect();
    assert_eq!(counts, [("memory", "data", 1), ("memory", "possible_lock", 1), ("memory", "lock", 3)]);
    stage.play(
        "A: INFO nodes\nA~ .*nodes_state:refusing-locks.*Locks were refused.*The memory is full. New locks are refused",
    );

    stage.engine.simulate_memory(0);
    assert_eq!(stage.engine.quota_warnings().len(), 1);
    stage.advance(60_000);
    assert_eq!(stage.engine.quota_warnings(), [""; 0]);
}
