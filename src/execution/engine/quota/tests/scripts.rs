//! Scripts and transactions run whole or not at all, and repeated ones cannot fill the memory or the disk.

use crate::base::limits::{MEMORY_LEVEL_BYTES, SCRIPT_GROWTH_BYTES};
use crate::config::Config;
use crate::storage::journal::{Flaky, WriteClass};
use crate::testing::transcript::{Stage, split};
use proptest::prelude::*;

/// The order of the commands with which BullMQ adds a job, takes it and finishes it.
const ADD_JOB: &str = "local id = redis.call('incr', KEYS[1]) redis.call('hset', 'job:' .. id, 'data', ARGV[1]) \
                       return redis.call('lpush', KEYS[2], id)";
const TAKE_JOB: &str = "local id = redis.call('rpoplpush', KEYS[1], KEYS[2]) if not id then return 0 end \
                        redis.call('set', 'job:' .. id .. ':lock', 'token', 'px', 30000) \
                        redis.call('hset', 'job:' .. id, 'processedOn', 1) return tonumber(id)";
const FINISH_JOB: &str = "redis.call('del', KEYS[1] .. ':lock') redis.call('lrem', KEYS[2], -1, ARGV[1]) \
                          redis.call('zadd', 'completed', 1, ARGV[1]) \
                          return redis.call('hset', KEYS[1], 'result', ARGV[2])";
const BUY: &str = "redis.call('decr', KEYS[1]) redis.call('sadd', KEYS[2], ARGV[1]) \
                   redis.call('xadd', KEYS[3], '*', 'buyer', ARGV[1]) return 1";

/// An excess at each level of memory above `normal`.
const EXCESS_BYTES: [u64; 3] = [1 << 20, MEMORY_LEVEL_BYTES + (1 << 20), 3 * MEMORY_LEVEL_BYTES];

/// A server that is short of memory or of disk space.
struct FullServer {
    stage: Stage,
    journal: Flaky,
}

#[derive(Debug, Clone, Copy)]
enum Shortage {
    Memory(u64),
    /// The disk refuses so many classes of writes.
    Disk(usize),
}

const SHORTAGES: [Shortage; 5] = [
    Shortage::Memory(EXCESS_BYTES[0]),
    Shortage::Memory(EXCESS_BYTES[1]),
    Shortage::Memory(EXCESS_BYTES[2]),
    Shortage::Disk(1),
    Shortage::Disk(3),
];

impl FullServer {
    fn new(requests: &[&str], shortage: Shortage) -> Self {
        let (mut stage, journal) = Stage::with_flaky_journal(Config::default());
        stage.engine.simulate_memory(0);
        let mut server = Self { stage, journal };
        for request in ["CONFIG SET maxmemory 64mb"].iter().chain(requests) {
            assert!(!server.ask(request).starts_with('-'), "{request}");
        }
        match shortage {
            Shortage::Memory(excess_bytes) => server.stage.exceed_maxmemory(excess_bytes),
            Shortage::Disk(classes) => server.journal.refuse(&WriteClass::ALL[..classes]),
        }
        server
    }

    fn ask(&mut self, request: &str) -> String {
        self.stage.send("A", split(request));
        self.journal.commit_all();
        self.stage.next_reply("A").expect("a reply")
    }

    /// Sends requests until one is refused, and returns how many have run.
    fn count_admitted(&mut self, request: impl Fn(usize) -> String) -> usize {
        (0..2000).take_while(|nth| !is_refusal(&self.ask(&request(*nth)))).count()
    }

    fn changes(&self) -> u64 {
        self.stage.engine.dataset.recorder.dirty
    }
}

fn is_refusal(reply: &str) -> bool {
    reply.contains("OOM ") || reply.contains("MISCONF ")
}

#[test]
fn script_that_keeps_adding_data_is_refused_before_its_first_change() {
    let data = "x".repeat(3000);
    for shortage in SHORTAGES {
        let mut server = FullServer::new(&["MSET id 0 stock 10000"], shortage);
        let jobs = server.count_admitted(|_| format!("EVAL \"{ADD_JOB}\" 2 id waiting {data}"));
        assert!((1..SCRIPT_GROWTH_BYTES / data.len()).contains(&jobs), "{jobs} at {shortage:?}");
        assert_eq!([server.ask("GET id"), server.ask("LLEN waiting")], [format!("\"{jobs}\""), format!(":{jobs}")]);

        let orders = server.count_admitted(|nth| format!("EVAL \"{BUY}\" 3 stock buyers orders buyer-{nth:0200}"));
        assert!(orders < 2000, "{shortage:?}");
        assert_eq!(server.ask("GET stock"), format!("\"{}\"", 10000 - orders));
        assert_eq!([server.ask("SCARD buyers"), server.ask("XLEN orders")], [(); 2].map(|()| format!(":{orders}")));
    }
}

#[test]
fn new_text_or_transaction_does_not_hide_a_script_that_adds_data() {
    let data = "x".repeat(5000);
    let mut server = FullServer::new(&["MSET a 0 b 0", "SET lock me PX 60000"], SHORTAGES[0]);
    assert!(server.count_admitted(|nth| format!("EVAL \"{ADD_JOB} -- {nth}\" 2 a waiting {data}")) < 300);

    let add = format!("EVAL \"{ADD_JOB}\" 2 b other {data}");
    let mut exec = |requests: &[&str]| {
        for request in ["MULTI"].iter().chain(requests) {
            server.ask(request);
        }
        server.ask("EXEC")
    };
    let admitted = (0..2000).take_while(|_| !is_refusal(&exec(&["PEXPIRE lock 60000", &add]))).count();
    assert!(admitted < 300, "{admitted}");
    assert_eq!(exec(&["PEXPIRE lock 60000"]), "[:1]");
}

#[test]
fn script_is_admitted_again_when_its_data_are_gone() {
    let add = format!("EVAL \"{ADD_JOB}\" 2 id waiting {}", "x".repeat(50_000));
    let mut server = FullServer::new(&["SET id 0"], SHORTAGES[0]);
    let jobs = server.count_admitted(|_| add.clone());
    (1..=jobs).for_each(|id| assert_eq!(server.ask(&format!("DEL job:{id}")), ":1"));
    assert_eq!(server.ask(&add), format!(":{}", jobs + 1));
}

#[test]
fn workers_drain_a_queue_although_they_add_data() {
    let add = format!("EVAL \"for _ = 1, 200 do (function() {ADD_JOB} end)() end\" 2 id waiting data");
    let result = "x".repeat(10_000);
    for shortage in [SHORTAGES[0], SHORTAGES[1]] {
        let mut server = FullServer::new(&[&add, "RPUSH plain a b c"], shortage);
        for id in 1..=200 {
            assert_eq!(server.ask(&format!("EVAL \"{TAKE_JOB}\" 2 waiting active")), format!(":{id}"));
            assert_eq!(server.ask(&format!("EVAL \"{FINISH_JOB}\" 2 job:{id} active {id} {result}")), ":1");
        }
        let moves = ["RPOPLPUSH plain busy", "BRPOPLPUSH plain busy 1", "BLMOVE plain busy LEFT LEFT 1"];
        assert_eq!(moves.map(|request| server.ask(request)), ["\"c\"", "\"b\"", "\"a\""]);
    }
}

#[test]
fn releases_that_notify_their_waiters_run_beside_a_refused_script() {
    // python-redis-lock, and a semaphore whose waiters pop the notification.
    let unlock = "redis.call('del', KEYS[2]) redis.call('lpush', KEYS[2], 1) redis.call('pexpire', KEYS[2], 1000) \
                  return redis.call('del', KEYS[1])";
    let give_back = "redis.call('incr', KEYS[1]) return redis.call('rpush', KEYS[2], 1)";
    let take = "EVAL \"for n = 0, 299 do redis.call('set', 'lock:' .. n, 'me', 'nx', 'px', 600000) end\" 0";
    // A disk at the level `critical` takes no first write that adds data.
    for shortage in SHORTAGES.into_iter().take(4) {
        let mut server = FullServer::new(&["MSET id 0 permits 0", take], shortage);
        server.count_admitted(|_| format!("EVAL \"{ADD_JOB}\" 2 id waiting {}", "x".repeat(50_000)));
        for nth in 0..300 {
            assert_eq!(server.ask(&format!("EVAL \"{unlock}\" 2 lock:{nth} signal:{nth}")), ":1", "{shortage:?}");
            assert_eq!(server.ask(&format!("EVAL \"{give_back}\" 2 permits wake:{nth}")), ":1", "{shortage:?}");
            server.ask(&format!("DEL signal:{nth} wake:{nth}"));
        }
    }
}

#[test]
fn script_that_replaces_small_elements_with_large_ones_is_refused() {
    let rotate = "redis.call('lpop', KEYS[1]) return redis.call('rpush', KEYS[1], ARGV[1])";
    let mut server = FullServer::new(&[&format!("RPUSH log{}", " small".repeat(2000))], SHORTAGES[0]);
    assert_eq!(server.count_admitted(|_| format!("EVAL \"{rotate}\" 1 log other")), 2000);
    assert_eq!(server.count_admitted(|_| format!("EVAL \"{rotate}\" 1 log {}", "x".repeat(100_000))), 11);
}

#[test]
fn script_that_gives_keys_their_first_deadline_runs_above_maxmemory() {
    let long = "k".repeat(1000);
    let keys = format!("EVAL \"for n = 0, 1999 do redis.call('set', '{long}' .. n, 1) end\" 0");
    let mut server = FullServer::new(&[&keys], SHORTAGES[0]);
    let expire = "for n = ARGV[1] * 100, ARGV[1] * 100 + 99 do redis.call('expire', ARGV[2] .. n, 600) end return 1";
    (0..20).for_each(|nth| assert_eq!(server.ask(&format!("EVAL \"{expire}\" 0 {nth} {long}")), ":1"));
}

/// As Laravel makes its delayed jobs ready.
#[test]
fn script_that_moves_many_jobs_on_a_full_disk_moves_all_or_none() {
    let fill = "EVAL \"for n = 1, ARGV[1] do redis.call('zadd', 'delayed', n, n .. ('x'):rep(1000)) end\" 0";
    let all_at_once = "local due = redis.call('zrange', KEYS[1], 0, -1) redis.call('del', KEYS[1]) \
                       for _, job in ipairs(due) do redis.call('rpush', KEYS[2], job) end";
    let one_by_one = "for _ = 1, 400 do redis.call('rpush', KEYS[2], redis.call('zpopmin', KEYS[1])[1]) end";
    for (script, jobs, moved) in [(all_at_once, 400, 400), (all_at_once, 3000, 0), (one_by_one, 400, 400)] {
        let mut server = FullServer::new(&[&format!("{fill} {jobs}")], Shortage::Disk(1));
        server.journal.limit_growth(0);
        let reply = server.ask(&format!("EVAL \"{script}\" 2 delayed ready"));
        let counts = [server.ask("LLEN ready"), server.ask("ZCARD delayed")];
        assert_eq!(counts, [format!(":{moved}"), format!(":{}", jobs - moved)], "{reply}");
    }
}

#[test]
fn script_whose_value_exceeds_the_headroom_of_the_disk_changes_nothing() {
    let mut server = FullServer::new(&["SET id 0"], Shortage::Disk(1));
    assert!(is_refusal(&server.ask(&format!("EVAL \"{ADD_JOB}\" 2 id waiting {}", "x".repeat(500_000)))));
    assert_eq!(server.ask("GET id"), "\"0\"");

    // The server cannot foresee this value, but it lets the script fail only once.
    server.journal.refuse(&WriteClass::ALL[..3]);
    let generate = "EVAL \"redis.call('incr', KEYS[1]) redis.call('set', 'value', ('x'):rep(500000))\" 1 id";
    assert!((0..3).all(|_| is_refusal(&server.ask(generate))));
    assert_eq!(server.ask("GET id"), "\"1\"");
}

/// Writes of all costs. `#` is a small number, and `$` a value.
const WRITES: &[&str] = &[
    "INCR counter#",
    "DECRBY counter# 2",
    "SET lock# $ NX PX 60000",
    "SET string# $",
    "SET string# $ XX",
    "APPEND string# $",
    "COPY string# copy#",
    "SETRANGE string# 20000 x",
    "HINCRBY hash# owner 1",
    "HSET hash# field# $",
    "PEXPIRE hash# 60000",
    "RPUSH list# $",
    "LPOP list#",
    "RPOPLPUSH list# active#",
    "SADD set# $",
    "ZADD sorted# 1 $",
    "XADD stream# * field $",
    "DEL string# hash# lock#",
    "LOCK held# me PX 60000",
    "UNLOCK held# me",
];

fn write() -> impl Strategy<Value = String> {
    let value = prop_oneof![Just(1), Just(40), Just(900), Just(6000)].prop_map(|len| "v".repeat(len));
    (prop::sample::select(WRITES), 0..3_u8, value)
        .prop_map(|(write, number, value)| write.replace('#', &number.to_string()).replace('$', &value))
}

/// The requests for these writes: as one script, or as a transaction in which some writes are scripts.
fn requests_of(writes: &[(String, bool)], is_script: bool) -> Vec<String> {
    let call = |write: &str| format!("redis.call('{}') ", write.replace(' ', "', '"));
    let eval = |calls: String| format!("EVAL \"{calls}\" 1 counter0");
    if is_script {
        return vec![eval(writes.iter().map(|(write, _)| call(write)).collect())];
    }
    let queued = writes.iter().map(|(write, is_script)| if *is_script { eval(call(write)) } else { write.clone() });
    ["MULTI".to_owned()].into_iter().chain(queued).chain(["EXEC".to_owned()]).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn quota_stops_no_small_script_or_transaction_after_a_change(
        // The first shortage lets the writes cross `maxmemory`.
        shortage in prop::sample::select([&[Shortage::Memory(0)][..], &SHORTAGES].concat()),
        programs in prop::collection::vec((prop::collection::vec((write(), any::<bool>()), 1..6), any::<bool>()), 1..8),
    ) {
        let keys = ["MSET counter0 0 counter1 0 string0 a", "HSET hash0 owner 1", "RPUSH list0 a b c d e f"];
        let mut server = FullServer::new(&keys, shortage);
        for (writes, is_script) in programs.iter().cycle().take(80) {
            let changes = server.changes();
            let replies: Vec<_> = requests_of(writes, *is_script).iter().map(|request| server.ask(request)).collect();
            let is_refused = replies.iter().any(|reply| is_refusal(reply));
            prop_assert!(!is_refused || server.changes() == changes, "{replies:?}");
        }
    }
}
