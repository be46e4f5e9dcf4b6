//! Locks with several holds, and counters that have none. `redis-tests/redisson` has the same cases with the library.

use super::stats::pass;
use super::{OTHER, OWNER, ask, listed, send};
use crate::storage::journal::Memory;
use crate::testing::transcript::{BEGINNING, Stage, config_of};

const WAITER: &str = "S: SUBSCRIBE redisson_rwlock:{rw} redisson_lock__channel:{group}\nS~ [\"sub";

pub(super) fn server() -> Stage {
    let mut stage = Stage::with_journal(config_of(&[]), Box::new(Memory::keeping()));
    send(&mut stage, "operator", &["CLIENT SETNAME holdfast-unlock"]);
    stage
}

/// Runs the commands in one script, as a library does.
pub(super) fn run(stage: &mut Stage, client: &str, commands: &[String]) {
    let calls = commands.iter().map(|command| format!("redis.call('{}') ", command.replace(' ', "', '")));
    send(stage, client, &[&format!("EVAL \"{}\" 0", calls.collect::<String>())]);
}

/// `owner` takes the read lock `rw` for the `nth` time.
pub(super) fn read(stage: &mut Stage, client: &str, owner: &str, nth: u32, lease_ms: u32) {
    let hold_key = format!("{{rw}}:{owner}:rwlock_timeout:{nth}");
    run(
        stage,
        client,
        &[
            "HSETNX rw mode read".into(),
            format!("HINCRBY rw {owner} 1"),
            format!("SET {hold_key} 1"),
            format!("PEXPIRE {hold_key} {lease_ms}"),
            format!("PEXPIRE rw {lease_ms} NX"),
            format!("PEXPIRE rw {lease_ms} GT"),
        ],
    );
}

pub(super) fn take_in_group(stage: &mut Stage, value: &str, owner: &str, lease_ms: i64) {
    let fields = format!("{value} {owner} {value}:{owner}:expire_time {}", BEGINNING.0 + lease_ms);
    run(stage, "A", &[format!("HSET group {fields} {value}:{owner}:lock_count 1"), "PEXPIRE group 90000".into()]);
}

/// Subscribes, and skips the messages with which the server greets a waiter.
fn wait(stage: &mut Stage) {
    stage.play(WAITER);
    while stage.next_reply("S").is_some() {}
}

pub(super) fn forced_owners(stage: &mut Stage) -> Vec<String> {
    let history = ask(stage, "A", "LOCKS HISTORY");
    let forced = history.split(r#""owner", ""#).filter(|entry| entry.contains(r#""end", "forced""#));
    forced.map(|entry| entry.split('"').next().expect("an owner").to_owned()).collect()
}

#[test]
fn each_reader_has_its_own_age_and_client_and_ends_with_its_lease() {
    let mut stage = server();
    read(&mut stage, "A", OWNER, 1, 3000);
    stage.advance(1600);
    send(&mut stage, "B", &["CLIENT SETNAME slow"]);
    read(&mut stage, "B", OTHER, 1, 60_000);
    stage.play(&format!(
        r#"A: LOCKS GET rw
        A~ .*"owner", "{OWNER}", "owners", :2, .*"held-ms", :1600,"#
    ));

    wait(&mut stage);
    pass(&mut stage, 9600);
    stage.play(&format!(
        r#"A: LOCKS GET rw
        A~ .*"owner", "{OTHER}", "owners", :1, .*"held-ms", :9600, .*"client-name", "slow", .*"revocable", :0, "held-ms", :9600, "hold", .*]], "outage", "extended"]"#
    ));
    assert_eq!(ask(&mut stage, "A", "LOCKS SLOW"), "[]");

    pass(&mut stage, 1000);
    stage.play(&format!(
        r#"A: LOCKS SLOW
        A~ [["what", "hold", "key", "rw", "db", :0, "owner", "{OTHER}", "ms", :106.*"slow", "stuck", :1, "left-ms", :.*, "waiters", :1]]"#
    ));

    // The last reader deletes the hash, although that still names the first one.
    run(&mut stage, "B", &[format!("HDEL rw {OTHER}"), format!("DEL {{rw}}:{OTHER}:rwlock_timeout:1")]);
    send(&mut stage, "C", &["DEL rw"]);
    assert_eq!(forced_owners(&mut stage), [""; 0]);
}

#[test]
fn deleting_a_read_lock_forces_the_release_of_its_living_reader() {
    let mut stage = server();
    read(&mut stage, "A", OWNER, 1, 100);
    read(&mut stage, "A", OTHER, 1, 9000);
    stage.advance(200);
    send(&mut stage, "B", &["DEL rw"]);
    assert_eq!(forced_owners(&mut stage), [OTHER]);
}

#[test]
fn unlock_releases_one_reader_with_all_its_hold_keys() {
    let mut stage = server();
    read(&mut stage, "A", OWNER, 1, 9000);
    read(&mut stage, "A", OWNER, 2, 9000);
    read(&mut stage, "B", OTHER, 1, 5000);
    wait(&mut stage);
    stage.play(&format!(
        r#"
        operator: UNLOCK rw {OWNER}
        operator= :1
        operator: UNLOCK rw {OWNER}
        operator= :0
        A: HKEYS rw
        A= ["mode", "{OTHER}"]
        A: PTTL rw
        A= :5000
        A: DBSIZE
        A= :2
        S! nothing
        operator: UNLOCK rw {OTHER}
        operator= :1
        S= ["message", "redisson_rwlock:{{rw}}", "1"]
        A: DBSIZE
        A= :0
        "#
    ));
    assert_eq!(forced_owners(&mut stage), [OTHER, OWNER]);
    stage.assert_replays();
}

#[test]
fn unlock_of_a_reader_keeps_the_hold_of_lock_beside_it() {
    let mut stage = server();
    send(&mut stage, "B", &["LOCK rw ours SESSION SHARED"]);
    read(&mut stage, "A", OWNER, 1, 9000);
    stage.play(&format!("operator: UNLOCK rw {OWNER}\noperator= :1\nadvance 60000\nA: LOCKCHECK rw ours\nA= +OK"));
    stage.play("B.close\nA: DBSIZE\nA= :0");
    stage.assert_replays();
}

#[test]
fn writer_that_also_reads_has_two_holds() {
    let writer = format!("{OWNER}:write");
    for (first, second, mode) in [(&writer[..], OWNER, "read"), (OWNER, &writer[..], "write")] {
        let mut stage = server();
        run(&mut stage, "A", &[format!("HSET rw mode write {writer} 2"), "PEXPIRE rw 9000".into()]);
        read(&mut stage, "A", OWNER, 1, 9000);
        wait(&mut stage);

        stage.play(&format!("operator: UNLOCK rw {first}\noperator= :1\nA: HGET rw mode\nA= \"{mode}\""));
        assert_eq!(stage.next_reply("S").is_some(), mode == "read", "other readers can join");
        stage.play(&format!("operator: UNLOCK rw {second}\noperator= :1\nA: DBSIZE\nA= :0\nS~ [\"message"));
        assert_eq!(forced_owners(&mut stage), [second, first]);
        stage.assert_replays();
    }
}

#[test]
fn unlock_releases_the_locks_of_one_owner_in_a_group() {
    let mut stage = server();
    for (value, owner) in [("a", OWNER), ("b", OTHER), ("c", OWNER)] {
        take_in_group(&mut stage, value, owner, 60_000);
    }
    wait(&mut stage);
    stage.play(&format!(
        r#"
        operator: UNLOCK group {OWNER}
        operator= :1
        S= ["message", "redisson_lock__channel:{{group}}", "0"]
        A: HLEN group
        A= :3
        "#
    ));

    // The key is older than the remaining hold may be.
    pass(&mut stage, 11_000);
    assert!(!ask(&mut stage, "A", "LOCKS GET group").contains("stuck"));
    stage.play(&format!("operator: UNLOCK group {OTHER}\noperator= :1\nA: DBSIZE\nA= :0"));
    assert_eq!(forced_owners(&mut stage), [OTHER, OWNER]);
    stage.assert_replays();
}

#[test]
fn group_shows_only_living_owners_and_is_stuck_only_with_its_first() {
    for (has_earlier_owner, is_stuck) in [(false, true), (true, false)] {
        let mut stage = server();
        if has_earlier_owner {
            take_in_group(&mut stage, "a", OTHER, 100);
        }
        take_in_group(&mut stage, "b", OWNER, 60_000);
        wait(&mut stage);
        pass(&mut stage, 11_000);

        let lock = ask(&mut stage, "A", "LOCKS GET group");
        assert!(lock.contains(r#""owners", :1"#) && lock.contains(r#""left-ms", :49000"#), "{lock}");
        assert_eq!((lock.contains(OTHER), lock.contains("stuck")), (false, is_stuck), "{lock}");
    }
}

#[test]
fn lock_of_redisson_without_a_ttl_can_be_released_but_no_data() {
    let mut stage = server();
    send(&mut stage, "A", &[&format!("HSET endless {OWNER} 1"), "HSET settings mode read visits 1"]);
    stage.play(&format!(
        "operator: UNLOCK endless {OTHER}\noperator= :0\noperator: UNLOCK endless {OWNER}\noperator= :1"
    ));
    stage.play("operator: UNLOCK settings visits\noperator~ -WRONGTYPE\nA: KEYS *\nA= [\"settings\"]");
    assert_eq!(forced_owners(&mut stage), [OWNER]);
}

#[test]
fn release_of_a_fair_lock_reaches_the_first_waiter_that_still_has_its_place() {
    let mut stage = server();
    let timeouts = format!("ZADD redisson_lock_timeout:{{fair}} 1 dead {0} next {0} last", BEGINNING.0 + 9000);
    send(&mut stage, "A", &["LOCK fair a PX 9000", "RPUSH redisson_lock_queue:{fair} dead next last", &timeouts]);
    stage.play("S: SUBSCRIBE redisson_lock__channel:{fair}:next redisson_lock__channel:{fair}:last");
    while stage.next_reply("S").is_some() {}
    stage.play("A: UNLOCK fair a\nA= :1\nS= [\"message\", \"redisson_lock__channel:{fair}:next\", \"0\"]\nS! nothing");
}

#[test]
fn counter_has_no_owner_and_is_never_stuck() {
    let mut stage = server();
    let permits =
        ["SET lock:permits 1 PX 90000", "ZADD {lock:permits}:timeout 9 a", "PEXPIRE {lock:permits}:timeout 90000"];
    run(&mut stage, "A", &permits.map(String::from));
    send(&mut stage, "A", &["SET lock:constant 1 NX PX 90000"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["lock:constant"]);
    stage.play("B: LOCKS GET lock:permits\nB= nil");
    stage.play("B: LOCKS GET lock:constant\nB~ .*\"owner\", \"1\",");

    stage.play("S: SUBSCRIBE redisson_sc:{lock:permits}");
    pass(&mut stage, 11_000);
    let lock = ask(&mut stage, "B", "LOCKS GET lock:permits");
    assert!(lock.contains("redisson-semaphore") && !lock.contains("stuck"), "{lock}");
    assert!(!ask(&mut stage, "B", "LOCKS SLOW").contains("permits"));
}

#[test]
fn writes_of_several_keys_with_nx_take_locks() {
    for (take, refused) in [
        ("MSETNX job:1 a job:2 b job:2 a", "MSETNX job:3 b job:2 b"),
        ("MSETEX 2 job:1 a job:2 a NX PX 9000", "MSETEX 2 job:3 b job:2 b NX"),
    ] {
        let mut stage = server();
        send(&mut stage, "A", &[take]);
        assert_eq!(listed(&mut stage, "LOCKS LIST WITHNX"), ["job:1", "job:2"]);
        send(&mut stage, "B", &[refused; 5]);
        assert_eq!(listed(&mut stage, "LOCKS LIST"), ["job:2"]);
        stage.assert_replays();
        stage.play("B: UNLOCK job:2 a\nB= :1");
    }
}

#[test]
fn renewal_that_reads_the_lease_is_no_refusal() {
    let mut stage = server();
    read(&mut stage, "A", OWNER, 1, 9000);
    let renew = "if redis.call('pttl', KEYS[1]) < 9000 then redis.call('pexpire', KEYS[1], ARGV[1]) end \
                 redis.call('pexpire', KEYS[2] .. ':' .. ARGV[3] .. ':rwlock_timeout:1', ARGV[1])";
    for _ in 0..4 {
        pass(&mut stage, 3000);
        send(&mut stage, "A", &[&format!("EVAL \"{renew}\" 2 rw {{rw}} 9000 1 {OWNER}")]);
    }
    let lock = ask(&mut stage, "B", "LOCKS GET rw");
    assert!(lock.contains("redisson-read") && !lock.contains("stuck"), "{lock}");

    send(&mut stage, "B", &[&format!("EVAL \"return redis.call('pttl', KEYS[1])\" 1 rw 9000 {OTHER}:write")]);
    assert!(ask(&mut stage, "B", "LOCKS GET rw").contains("stuck"));
}

#[test]
fn keys_beside_a_fair_lock_are_no_locks() {
    let mut stage = server();
    let sets = ["timeout", "alive"].map(|set| format!("ZADD redisson_lock_{set}:{{lock:1}} 9e15 {OWNER}"));
    run(&mut stage, "A", &sets);
    run(&mut stage, "A", &[format!("RPUSH redisson_lock_queue:{{lock:1}} {OWNER}")]);
    assert!(listed(&mut stage, "LOCKS LIST").is_empty());
}
