//! Plays the commands of public locks, and of other uses of `SET NX`, with the default options.

use super::stats::pass;
use super::{OWNER, RELEASE, TEST_AND_SET, ask, listed, redisson_lock, send};
use crate::execution::server_commands::lock_totals;
use crate::testing::transcript::{Scratch, Stage};
use xxhash_rust::xxh3::xxh3_128;

const CORPUS: &str = include_str!("../../../../../redis-tests/lib/lock_corpus.tsv");

pub(super) struct Pattern {
    pub(super) id: &'static str,
    key: &'static str,
    value: &'static str,
    acquire: &'static str,
    release: &'static str,
}

pub(super) fn patterns(are_locks: bool) -> Vec<Pattern> {
    let rows = CORPUS.lines().filter(|line| !line.starts_with('#')).skip(1);
    let rows =
        rows.map(|line| line.split('\t').collect::<Vec<_>>()).filter(|row| (row[1] != "not a lock") == are_locks);
    rows.map(|row| Pattern { id: row[0], key: row[3], value: row[4], acquire: row[6], release: row[9] }).collect()
}

impl Pattern {
    pub(super) fn key(&self, nth: u8) -> String {
        let (hex, word) = (format!("{:032x}", xxh3_128(&[nth])), char::from(b'g' + nth).to_string().repeat(5));
        let key = self.key.replace("<n>", &(7 * u32::from(nth)).to_string()).replace("<word>", &word);
        let key = key.replace("<hex>", &hex).replace("<uuid_>", &format!("{}_{}", &hex[..8], &hex[8..]));
        format!("\"{}\"", key.replace("<jdk>", r"\xac\xed\x00\x05t\x00\x09"))
    }

    fn value(&self, caller: u8) -> String {
        match self.value.split(' ').next() {
            Some("constant") => "1".to_owned(),
            Some("empty") => "\"\"".to_owned(),
            Some("time") => format!("17000000{caller:02}"),
            Some("thread") => format!("{OWNER}{caller}"),
            _ => format!("5b7c0c4e-9c5a-4f6e-8a3d-{caller:012}"),
        }
    }

    fn take(&self, stage: &mut Stage, client: &str, nth: u8, caller: u8) {
        let (key, value) = (self.key(nth), self.value(caller));
        let script = |text: &str| format!("EVAL \"{text}\" 1 {key} {value} 60000");
        for step in self.acquire.replace("GET, SETEX", "test and set").split(", ") {
            let request = match step {
                "SET NX PX" => format!("SET {key} {value} NX PX 60000"),
                "SET 0 NX PX" => format!("SET {key} 0 NX PX 60000"),
                "SET 0 NX" => format!("SET {key} 0 NX"),
                "SETNX" => format!("SETNX {key} {value}"),
                "GET" | "INCR" => format!("{step} {key}"),
                "EXPIRE" => format!("EXPIRE {key} 60"),
                "HINCRBY lock" => format!("HINCRBY {key} lock 1"),
                "Redisson" => redisson_lock(&key, &value),
                "release" => script(RELEASE),
                "script: test and set" => script(TEST_AND_SET),
                "script: SET NX PX" => script("return redis.call('set', KEYS[1], ARGV[1], 'nx', 'px', ARGV[2])"),
                "script: swap" => script("return redis.call('get', KEYS[1]) == '0' and redis.call('set', KEYS[1], 1)"),
                // Only for a lock whose time has passed.
                "GETSET" => continue,
                _ => panic!("{} has the unknown step {step}", self.id),
            };
            send(stage, client, &[&request]);
        }
    }

    fn finish(&self, stage: &mut Stage, nth: u8) {
        let key = self.key(nth);
        let request = match self.release {
            "-" => return,
            "sometimes DEL" if !nth.is_multiple_of(4) => return,
            "script" => format!("EVAL \"{RELEASE}\" 1 {key} {}", self.value(nth)),
            "GETDEL" => format!("GETDEL {key}"),
            "HSET lock 0" => format!("HSET {key} lock 0"),
            _ => format!("DEL {key}"),
        };
        send(stage, "A", &[&request]);
    }

    /// A server on which the key with the number `uses` is held, after that many others.
    fn after(&self, uses: u8) -> Stage {
        let mut stage = Stage::new();
        self.hold_after(&mut stage, uses);
        stage
    }

    pub(super) fn hold_after(&self, stage: &mut Stage, uses: u8) {
        for nth in 0..uses {
            self.take(stage, "A", nth, nth);
            self.finish(stage, nth);
        }
        self.take(stage, "A", uses, uses);
    }
}

#[test]
fn after_a_few_holds_each_lock_is_listed_except_the_counters() {
    let unlisted = patterns(true).into_iter().filter(|lock| listed(&mut lock.after(3), "LOCKS LIST").len() != 1);
    assert_eq!(unlisted.map(|lock| lock.id).collect::<Vec<_>>(), ["magento"]);
}

#[test]
fn other_keys_raise_no_alert_however_often_they_refuse() {
    assert_eq!(patterns(false).len(), 8);
    for pattern in patterns(false) {
        let mut stage = pattern.after(12);
        // Bursts of duplicates for longer than the TTL.
        for step in 0..250 {
            pattern.take(&mut stage, "B", 12, 20 + step / 5);
            pass(&mut stage, if step % 50 == 49 { 2000 } else { 300 });
            assert_eq!(ask(&mut stage, "A", "LOCKS SLOW"), "[]", "{}", pattern.id);
        }
        let alarming = lock_totals(&mut stage.engine).into_iter().map(|(_, it)| it.gave_up + it.overlaps + it.refused);
        assert_eq!(alarming.sum::<u64>() + stage.engine.view().observation.totals.expired, 0, "{}", pattern.id);
    }
}

#[test]
fn only_unnamed_locks_whose_releases_compare_no_owner_are_likely() {
    let likely =
        patterns(true).into_iter().filter(|lock| ask(&mut lock.after(3), "A", "LOCKS LIST").contains("likely"));
    assert_eq!(
        likely.map(|lock| lock.id).collect::<Vec<_>>(),
        ["n8n", "nextcloud", "directus", "util-5", "stock-demo"]
    );
}

/// The work takes five leases, and another client keeps trying.
#[test]
fn watchdog_gives_no_covered_lock_a_second_holder() {
    let is_lost = |lock: &Pattern, rules: &str| {
        let mut stage = Stage::with_options(&["--lock-watchdog", rules]);
        send(&mut stage, "B", &["CLIENT SETNAME waiter"]);
        lock.take(&mut stage, "A", 1, 1);
        (0..4).any(|_| {
            stage.advance(75_000);
            let is_free = ask(&mut stage, "B", &format!("EXISTS {}", lock.key(1))) == ":0";
            lock.take(&mut stage, "B", 1, 2);
            is_free
        })
    };
    for lock in patterns(true) {
        let has_ttl = ["PX", "EX", "Redisson"].iter().any(|word| lock.acquire.contains(word));
        assert_eq!((is_lost(&lock, ""), is_lost(&lock, "* 5m")), (has_ttl, false), "{}", lock.id);
    }
}

#[test]
fn full_server_grants_each_lock_except_a_counter_without_the_name_of_one() {
    for lock in patterns(true) {
        let mut stage = Stage::with_simulated_memory(&["--maxmemory", "1mb"]);
        stage.exceed_maxmemory(1000);
        if lock.id == "magento" {
            assert!(stage.ask(&format!("HINCRBY {} lock 1", lock.key(1))).starts_with("-OOM"));
            continue;
        }
        let exists = format!("EXISTS {}", lock.key(1));
        lock.take(&mut stage, "A", 1, 1);
        lock.take(&mut stage, "B", 1, 2);
        assert_eq!(stage.ask(&exists), ":1", "{}", lock.id);
        lock.finish(&mut stage, 1);
        assert_eq!(stage.ask(&exists), ":0", "{}", lock.id);
    }
}

#[test]
fn no_pattern_is_evicted_also_after_a_restart_or_a_migration() {
    let all: Vec<_> = patterns(true).into_iter().chain(patterns(false)).collect();
    let keys: Vec<_> = all.iter().zip(0..).map(|(pattern, nth)| pattern.key(nth % 19)).collect();
    let dir = Scratch::new();
    let options = ["--maxmemory", "100kb", "--maxmemory-policy", "allkeys-lru", "--enable-debug-command", "yes"];
    let start = || Stage::with_simulated_memory(&[&options[..], &["--dir", dir.text()]].concat());

    for restart in ["PING", "DEBUG LOADAOF", "DEBUG RELOAD", "migration"] {
        let mut stage = start();
        all.iter().zip(0..).for_each(|(pattern, nth)| pattern.take(&mut stage, "A", nth % 19, 1));
        if restart == "migration" {
            let mut source = std::mem::replace(&mut stage, start());
            for key in &keys {
                let payload = source.ask(&format!("DUMP {key}"));
                send(&mut stage, "A", &[&format!("RESTORE {key} 60000 {payload} REPLACE")]);
            }
        } else {
            send(&mut stage, "A", &[restart]);
        }

        stage.turn_cache_over();
        assert_eq!(stage.ask("EXISTS turnover:0"), ":0");
        assert_eq!(stage.ask(&format!("EXISTS {}", keys.join(" "))), format!(":{}", keys.len()), "after {restart}");
    }
}

/// The guide on a shared server names the kinds of locks that then need `lock-names`.
#[test]
fn with_all_keys_declared_a_cache_only_locks_without_a_known_format_or_name_are_evicted() {
    let is_evicted = |lock: &Pattern, lock_names: &str| {
        let options = ["--maxmemory", "100kb", "--maxmemory-policy", "allkeys-lru", "--cache-names", "*"];
        let mut stage = Stage::with_simulated_memory(&[&options[..], &["--lock-names", lock_names]].concat());
        lock.take(&mut stage, "A", 1, 1);
        stage.turn_cache_over();
        stage.ask(&format!("EXISTS {}", lock.key(1))) == ":0"
    };
    let evicted: Vec<_> = patterns(true).into_iter().filter(|lock| is_evicted(lock, "*lock*")).collect();
    assert_eq!(
        evicted.iter().map(|lock| lock.id).collect::<Vec<_>>(),
        ["gitlab", "discourse", "sentry", "n8n", "ragflow", "magento", "overleaf", "yii2", "util-5", "stock-demo"]
    );
    // No key of the cache begins with another letter than `t`.
    evicted.iter().for_each(|lock| assert!(!is_evicted(lock, "[^t]*"), "{}", lock.id));
}
