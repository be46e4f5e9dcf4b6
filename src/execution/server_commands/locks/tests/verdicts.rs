//! What the list, the reserve and eviction say about each key of the corpus, and about the keys at their borders.

use super::corpus::patterns;
use super::holds::run;
use super::releases::SYMFONY;
use super::{OWNER, send};
use crate::testing::transcript::{BEGINNING, Stage};

/// Each row has the answers for a key, and for a pattern of the corpus also those after three earlier holds.
const ANSWERS: &str = include_str!("verdicts.txt");

/// How LOCKS LIST shows the key that `store` leaves, as what a refused write to it counts, and whether it is kept
/// although the operator has declared all keys a cache.
fn answers(key: &str, settings: &[&str], store: impl Fn(&mut Stage)) -> String {
    let options = ["--maxmemory", "100kb", "--maxmemory-policy", "allkeys-lru", "--cache-names", "*"];
    let mut stage = Stage::with_simulated_memory(&[&options[..], settings].concat());
    store(&mut stage);

    let list = match stage.ask("LOCKS LIST") {
        reply if reply == "[]" => "-",
        reply if reply.contains("likely") => "likely",
        reply if reply.contains("unconfirmed") => "awaited",
        _ => "certain",
    };

    stage.turn_cache_over();
    let eviction = if stage.ask(&format!("EXISTS {key}")) == ":1" { "kept" } else { "-" };

    let mut stage = Stage::with_simulated_memory(&[&["--maxmemory", "1mb"], settings].concat());
    store(&mut stage);
    stage.exceed_maxmemory(500_000);
    assert!(stage.ask(&format!("SETRANGE {key} 100000 x")).starts_with("-OOM"), "{key}");
    let (_, kind, _) = stage.engine.refused_writes().series().find(|(.., count)| *count > 0).expect("a refused write");

    format!("{list:8} {:9} {eviction:5}", kind.replace("data", "-").replace("_lock", ""))
}

/// The name of each case, its key, and the commands that store it. Those after `!` run in a script.
const BORDERS: &[(&str, &str, &str)] = &[
    ("plain, word", "a:lock", "SET @ a PX 900000"),
    ("plain, compound", "redlock:1", "SET @ a PX 900000"),
    ("plain, no TTL", "a:lock", "SET @ a"),
    ("plain, own pattern", "jobs:1", "SET @ a"),
    ("plain, watchdog", "watched:1", "SET @ a PX 900000"),
    ("plain, watchdog, no TTL", "watched:1", "SET @ a"),
    ("NX, other word", "clock:1", "SET @ a NX PX 900000"),
    ("NX, word in an id", "reset:x7Lock9qTz", "SET @ a NX PX 900000"),
    ("NX, watchdog", "watched:1", "SET @ a NX PX 900000"),
    ("NX, excluded", "quiet:lock", "SET @ a NX PX 900000"),
    ("NX, 300 bytes", "a:lock", "SET @ LONG NX PX 900000"),
    ("NX, 3000 bytes", "a:lock", "SET @ HUGE NX PX 900000"),
    ("script", "job:1", "!SET @ a PX 900000"),
    ("script, no TTL", "job:1", "!SET @ a"),
    ("semaphore", "lock:permits", "!SET @ 5 PX 900000"),
    ("permits", "{lock:a}:timeout", "ZADD @ 1 a;PEXPIRE @ 900000"),
    ("small set, word", "a:lock", "SADD @ a;PEXPIRE @ 900000"),
    ("small set, compound", "redlock:1", "SADD @ a;PEXPIRE @ 900000"),
    ("small set, no TTL", "a:lock", "SADD @ a"),
    ("wide hash", "a:lock", "HSET @ a HUGE b HUGE c HUGE;PEXPIRE @ 900000"),
    ("long list", "a:lock", "RPUSH @ MANY;PEXPIRE @ 900000"),
    ("LOCK", "job", "LOCK @ a PX 900000"),
    ("LOCK SHARED", "job", "LOCK @ a PX 900000 SHARED"),
    ("like LOCK, no TTL", "job", "HSET @ a 1 mode lock"),
    ("like LOCK SHARED", "job", "HSET @ mode read page 1;PEXPIRE @ 900000"),
    ("Redisson", "job", "!HINCRBY @ OWNER 1;PEXPIRE @ 900000"),
    ("Redisson, no TTL", "job", "HSET @ OWNER 1"),
    ("Redisson, fair queue", "redisson_lock_queue:{job}", "RPUSH @ OWNER"),
    ("Redisson, token", "redisson_lock_token:{job}", "!INCR @"),
    ("node-redisson, digit", "job", "!HINCRBY @ UUID:1UUID 1;PEXPIRE @ 900000"),
    ("node-redisson, letter", "job", "!HINCRBY @ UUID:aUUID 1;PEXPIRE @ 900000"),
    ("Symfony", "job", "ZADD @ END SYMFONY END __write__;PEXPIRE @ 900000"),
    ("Symfony, readers", "job", "ZADD @ END SYMFONY;PEXPIRE @ 900000"),
    ("walrus", "lock:job", "!SET @ UUID PX 900000"),
    ("walrus, events", "lock.event:job", "!LPUSH @ 1"),
];

fn store_border(stage: &mut Stage, key: &str, commands: &str) {
    let (uuid, end) = (&OWNER[..36], (BEGINNING.0 + 900_000).to_string());
    let words = [
        ("@", key),
        ("LONG", &"x".repeat(300)),
        ("HUGE", &"x".repeat(3000)),
        ("MANY", &["a"; 40].join(" ")),
        ("OWNER", OWNER),
        ("1UUID", &format!("1{}", &uuid[1..])),
        ("aUUID", &format!("a{}", &uuid[1..])),
        ("UUID", uuid),
        ("END", &end),
        ("SYMFONY", SYMFONY[0]),
    ];
    let commands = words.iter().fold(commands.to_owned(), |text, (word, value)| text.replace(word, value));

    match commands.strip_prefix('!') {
        Some(script) => run(stage, "A", &script.split(';').map(String::from).collect::<Vec<_>>()),
        None => send(stage, "A", &commands.split(';').collect::<Vec<_>>()),
    }
}

#[test]
fn list_reserve_and_eviction_give_the_recorded_answers() {
    let corpus = patterns(true).into_iter().chain(patterns(false)).map(|pattern| {
        let after = |uses| answers(&pattern.key(uses), &[], |stage| pattern.hold_after(stage, uses));
        format!("{:24} {} | {}", pattern.id, after(0), after(3))
    });

    let settings =
        ["--lock-names", "*lock* jobs:*", "--lock-names-exclude", "quiet:*", "--lock-watchdog", "watched:* 1h"];
    let borders = BORDERS.iter().map(|(name, key, commands)| {
        format!("{name:24} {}", answers(key, &settings, |stage| store_border(stage, key, commands)))
    });

    let rows: Vec<_> = corpus.chain(borders).map(|row| row.trim_end().to_owned()).collect();
    let recorded: Vec<_> = ANSWERS.lines().filter(|line| !line.starts_with('#')).collect();
    let changed: Vec<_> = rows.iter().filter(|row| !recorded.contains(&row.as_str())).map(String::as_str).collect();
    assert!(changed.is_empty() && rows.len() == recorded.len(), "these rows have changed:\n{}", changed.join("\n"));
}
