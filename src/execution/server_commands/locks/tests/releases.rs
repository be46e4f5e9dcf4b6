//! Releases by an operator: the identity of a hold, the waiters afterwards, and the reports.

use super::holds::{read, run, server};
use super::stats::{pass, stock};
use super::{OTHER, OWNER, ask, redisson_lock, send};
use crate::lock::leases::identity::{HAS_ENDED, IS_UNKNOWN, WAS_REVOKED};
use crate::testing::transcript::{BEGINNING, Stage};

pub(super) const SYMFONY: [&str; 2] =
    ["AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", "BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBB="];

/// The identity that LOCKS GET gives to the hold of `owner`.
fn identity(stage: &mut Stage, request: &str, owner: &str) -> String {
    let reply = ask(stage, "operator", request);
    let holders = reply.split_once(r#""holders""#).unwrap_or_else(|| panic!("{request}: {reply}")).1;
    let holder = holders.split_once(&format!(r#"["owner", "{owner}""#)).unwrap_or_else(|| panic!("{reply}")).1;
    holder.split_once(r#""hold", ""#).and_then(|(_, rest)| rest.split('"').next()).expect("an identity").to_owned()
}

/// A format with the commands of its library, each list separated by `;`.
struct Case {
    owner: String,
    /// Gives the lock another holder, so that its key outlasts the hold.
    share: String,
    take: String,
    renew: String,
    release: String,
}

fn cases() -> Vec<Case> {
    let case = |owner: &str, [share, take, renew, release]: [&str; 4]| {
        let fill = |commands: &str| {
            let commands = commands.replace("HOLD", "{lock:k}:ME:rwlock_timeout").replace("OTHER", OTHER);
            commands.replace("END", &(BEGINNING.0 + 9000).to_string()).replace('@', "lock:k").replace("ME", owner)
        };
        Case { owner: owner.into(), share: fill(share), take: fill(take), renew: fill(renew), release: fill(release) }
    };
    let (renew, delete) = ("PEXPIRE @ 8000", "DEL @");
    let other_reader = "HSET @ mode read OTHER 1;SET {@}:OTHER:rwlock_timeout:1 1 PX 9000;PEXPIRE @ 9000";
    let other_in_group = "HSET @ b OTHER b:OTHER:expire_time END b:OTHER:lock_count 1;PEXPIRE @ 9000";
    vec![
        case("a", ["", "LOCK @ a PX 9000", "LOCK @ a PX 9000", "UNLOCK @ a"]),
        case("a", ["LOCK @ b PX 9000 SHARED", "LOCK @ a PX 9000 SHARED", "LOCK @ a PX 8000 SHARED", "UNLOCK @ a"]),
        case("*", ["", "SET @ * NX PX 9000", "SET @ * XX PX 9000", delete]),
        case("", ["", "SETNX @ ME", renew, delete]),
        case("a", ["", "MSET @ a", renew, delete]),
        case(OWNER, ["", "HINCRBY @ ME 1;PEXPIRE @ 9000", "HINCRBY @ ME 1;PEXPIRE @ 9000", delete]),
        case(&format!("{OWNER}:write"), ["", "HSET @ mode write ME 1;PEXPIRE @ 9000", "HINCRBY @ ME 1", delete]),
        case(
            OWNER,
            [
                other_reader,
                "HINCRBY @ ME 1;SET HOLD:1 1;PEXPIRE HOLD:1 9000",
                "HINCRBY @ ME 1;SET HOLD:2 1;PEXPIRE HOLD:2 9000",
                "HDEL @ ME;DEL HOLD:1 HOLD:2",
            ],
        ),
        case(
            OWNER,
            [
                other_in_group,
                "HSET @ a ME a:ME:expire_time END a:ME:lock_count 1",
                "HINCRBY @ a:ME:lock_count 1",
                "HDEL @ a:ME:expire_time;HDEL @ a:ME:lock_count;HDEL @ a",
            ],
        ),
        case(SYMFONY[0], ["", "ZADD @ END ME END __write__;PEXPIRE @ 9000", renew, "ZREM @ ME;ZREM @ __write__"]),
        case(SYMFONY[0], [&format!("ZADD @ END {};PEXPIRE @ 9000", SYMFONY[1]), "ZADD @ END ME", renew, "ZREM @ ME"]),
        case("worker", ["", "HINCRBY @ ME 1;PEXPIRE @ 9000", "HINCRBY @ ME 1", delete]),
        case("", ["", "HSET @ xid 10.0.0.1:8091:7 branch 8", "HSET @ branch 8", delete]),
    ]
}

#[test]
fn identity_lasts_as_long_as_its_hold_in_each_format() {
    for Case { owner, share, take, renew, release } in cases() {
        let mut stage = server();
        let play = |stage: &mut Stage, commands: &str| {
            let commands: Vec<_> = commands.split(';').filter(|it| !it.is_empty()).map(String::from).collect();
            run(stage, "A", &commands);
        };
        let unlock =
            |stage: &mut Stage, id: &str| ask(stage, "operator", &format!("UNLOCK lock:k \"{owner}\" HOLD {id}"));

        play(&mut stage, &format!("{share};{take}"));
        let first = identity(&mut stage, "LOCKS GET lock:k", &owner);
        play(&mut stage, &renew);
        assert_eq!(identity(&mut stage, "LOCKS GET lock:k", &owner), first, "{renew}");

        play(&mut stage, &format!("{release};{take}"));
        assert_eq!(unlock(&mut stage, &first), format!("-{HAS_ENDED}"), "{take}");
        let second = identity(&mut stage, "LOCKS GET lock:k", &owner);
        assert_eq!(unlock(&mut stage, &first), format!("-{HAS_ENDED}"), "{take}");

        assert_eq!(unlock(&mut stage, &second), ":1", "{take}");
        assert_eq!(unlock(&mut stage, &second), format!("-{HAS_ENDED}"), "{take}");
        assert_eq!(ask(&mut stage, "A", "EXISTS lock:k") == ":1", !share.is_empty(), "{take}");
        let history = ask(&mut stage, "A", "LOCKS HISTORY COUNT 1");
        assert!(history.contains(r#""end", "forced""#), "{take}: {history}");
        stage.assert_replays();
    }
}

#[test]
fn identity_ends_with_its_hold_although_the_key_stays() {
    let (short, long) = (BEGINNING.0 + 1000, BEGINNING.0 + 9000);
    let in_group = |value, owner, end| {
        format!("HSET @ {value} {owner} {value}:{owner}:expire_time {end} {value}:{owner}:lock_count 1")
    };
    let [reader, other_reader] = SYMFONY;
    for (owner, take, goes_on, take_again) in [
        (
            OWNER,
            format!("{};{}", in_group("b", OTHER, long), in_group("a", OWNER, short)),
            in_group("b", OTHER, long + 1),
            in_group("a", OWNER, long),
        ),
        (
            reader,
            format!("ZADD @ {long} {other_reader} {short} {reader}"),
            "PEXPIRE @ 9000".into(),
            format!("ZADD @ {long} {reader}"),
        ),
        ("", "HSET @ owner a since 1".into(), "HSETNX @ owner b".into(), "HSET @ owner b since 2".into()),
        ("", "HSET @ owner a since 1".into(), "HSET @ owner a".into(), "HSET @ owner b;HSET @ owner a".into()),
        ("owner", "HSET @ owner 17".into(), "HSETNX @ owner 18".into(), "HSET @ owner 18".into()),
        ("flag", "HINCRBY @ flag 1".into(), "PEXPIRE @ 9000".into(), "HINCRBY @ flag -1;HINCRBY @ flag 1".into()),
        ("1", "SET @ 0 NX;INCR @".into(), "SET @ 1 NX".into(), "DECR @;INCR @".into()),
        (
            OWNER,
            format!("HSET @ {OWNER} 1"),
            format!("HINCRBY @ {OWNER} 1"),
            format!("HINCRBY @ {OWNER} -2;HINCRBY @ {OWNER} 1"),
        ),
    ] {
        let mut stage = server();
        let play = |stage: &mut Stage, commands: &str| {
            send(stage, "A", &commands.replace('@', "lock:k").split(';').collect::<Vec<_>>())
        };
        play(&mut stage, &format!("{take};PEXPIRE @ 9000"));
        let shown = identity(&mut stage, "LOCKS GET lock:k", owner);

        play(&mut stage, &goes_on);
        assert_eq!(identity(&mut stage, "LOCKS GET lock:k", owner), shown, "{goes_on}");

        stage.advance(2000);
        play(&mut stage, &take_again);
        let unlock = |identity: &str| format!("UNLOCK lock:k \"{owner}\" HOLD {identity}");
        assert_eq!(ask(&mut stage, "operator", &unlock(&shown)), format!("-{HAS_ENDED}"), "{take_again}");

        let next = identity(&mut stage, "LOCKS GET lock:k", owner);
        assert_eq!(ask(&mut stage, "operator", &unlock(&next)), ":1", "{take_again}");
    }
}

#[test]
fn identity_ends_with_the_lease_and_with_the_leader() {
    let mut stage = server();
    send(&mut stage, "A", &["LOCK k a PX 100"]);
    let first = identity(&mut stage, "LOCKS GET k", "a");
    stage.play(&format!(
        "advance 101\nA: LOCK k a PX 9000\nA~ :\nB: LOCKREVOKE k a HOLD {first}\nB= -{HAS_ENDED}\n\
         B: UNLOCK k a HOLD 0{first}\nB= -{IS_UNKNOWN}\nB: UNLOCK k a HOLD\nB= -ERR syntax error"
    ));

    let second = identity(&mut stage, "LOCKS GET k", "a");
    stage.play(&format!("B: UNLOCK k b HOLD {second}\nB= -{HAS_ENDED}"));
    stage.lead_cluster();
    stage.play(&format!("C: UNLOCK k a HOLD {second}\nC= -{IS_UNKNOWN}\nC: LOCKCHECK k a\nC= +OK"));
}

#[test]
fn hold_with_a_shortened_owner_can_be_released() {
    let (mut stage, shown) = (server(), "x".repeat(4096));
    send(&mut stage, "A", &[&format!("LOCK k {shown}yz PX 9000")]);
    let id = identity(&mut stage, "LOCKS GET k", &shown);
    stage.play(&format!("operator: UNLOCK k {shown} HOLD {id}\noperator= :1"));
}

#[test]
fn readers_after_the_first_page_can_be_released() {
    let mut stage = server();
    send(&mut stage, "A", &[r#"EVAL "for n = 1, 1200 do redis.call('LOCK', 'k', n, 'PX', 9000, 'SHARED') end" 0"#]);
    let [first, second] = ["LOCKS GET k", "LOCKS GET k FROM 1000"].map(|request| ask(&mut stage, "A", request));
    assert_eq!([&first, &second].map(|page| page.matches(r#""hold", ""#).count()), [1000, 200]);
    assert!(first.contains(r#""next-from", :1000"#) && !second.contains("next-from"));

    let id = identity(&mut stage, "LOCKS GET k FROM 1000", "1200");
    stage.play(&format!("operator: UNLOCK k 1200 HOLD {id}\noperator= :1\nA: HLEN k\nA= :1200"));
}

#[test]
fn empty_owner_is_valid_only_if_it_holds_the_lock() {
    server().play(
        r#"
        A: SET users~lock "" NX
        A= +OK
        A: HSET lock:row xid 7a branch 8b
        A= :2
        operator: UNLOCK lock:row ""
        operator= -ERR invalid owner
        operator: UNLOCK users~lock ""
        operator= :1
        operator: UNLOCK users~lock ""
        operator= -ERR invalid owner
        "#,
    );
}

#[test]
fn revoked_hold_has_one_row_in_the_history() {
    let mut stage = server();
    send(&mut stage, "A", &["LOCK stock:7 a PX 1000"]);
    let id = identity(&mut stage, "LOCKS GET stock:7", "a");
    stage.play(&format!("operator: LOCKREVOKE stock:7 a HOLD {id}\noperator= :1000"));
    assert!(ask(&mut stage, "A", "LOCKS GET stock:7").contains(r#""revoked", :1"#));

    pass(&mut stage, 1100);
    let history = ask(&mut stage, "A", "LOCKS HISTORY");
    assert!(history.matches(r#""end""#).count() == 1 && history.contains(r#""end", "revoked""#), "{history}");
    assert_eq!(stock(&mut stage, ["forced"]), [1]);
}

#[test]
fn locks_that_somebody_else_ends_are_counted() {
    let forced = |stage: &mut Stage| -> u64 {
        super::super::lock_totals(&mut stage.engine).iter().map(|(_, counts, ..)| counts.forced).sum()
    };
    for (take, end, count) in [
        ("LOCK k a PX 9000", "UNLOCK k a", 0),
        ("LOCK k a PX 9000", "DEL k", 1),
        ("LOCK k a PX 9000", "SET k data", 1),
        ("LOCK k a PX 9000 SHARED", "DEL k", 1),
        ("MLOCK 2 k l a PX 9000", "FLUSHALL", 2),
        (&redisson_lock("k", OWNER), "DEL k", 1),
        ("SET lock:k a NX PX 9000", "DEL lock:k", 1),
        ("SET lock:k a NX PX 9000", "PERSIST lock:k", 0),
        ("SET reset:k a NX PX 9000", "DEL reset:k", 0),
        ("SET reset:k a NX PX 9000", "FLUSHALL", 0),
        ("HSET lock:settings mode strict", "DEL lock:settings", 0),
    ] {
        let mut stage = Stage::new();
        send(&mut stage, "A", &[take, "LOCKS LIST"]);
        send(&mut stage, "B", &["CLIENT SETNAME developer", end]);
        assert_eq!(forced(&mut stage), count, "{take}, {end}");
    }
}

#[test]
fn release_of_a_reader_in_a_transaction_is_recorded() {
    let (mut stage, owner) = (server(), format!("{OWNER}:5f1c07aa"));
    read(&mut stage, "A", &owner, 1, 9000);
    stage.play(&format!("operator: UNLOCK rw {owner}\noperator= :1"));
    assert_eq!(super::holds::forced_owners(&mut stage), [owner]);
}

#[test]
fn release_signals_a_waiter_that_is_blocked_on_a_list() {
    let mut stage = server();
    stage.play(
        r#"
        A: MSETNX lock:report crashed lock:other crashed
        A= :1
        B: BLPOP lock-signal:report 0
        operator: UNLOCK lock:report crashed
        operator= :1
        B= ["lock-signal:report", "1"]
        operator: UNLOCK lock:other crashed
        operator= :1
        A: DBSIZE
        A= :0
        "#,
    );
    stage.assert_replays();
}

#[test]
fn fair_waiter_is_listed_and_woken_although_its_queue_lacks_the_prefix() {
    let (mut stage, channel) = (server(), format!("redisson_lock__channel:{{shop:k}}:{OTHER}"));
    send(&mut stage, "A", &[&redisson_lock("shop:k", OWNER), &format!("RPUSH redisson_lock_queue:{{k}} {OTHER}")]);
    send(&mut stage, "S", &[&format!("SUBSCRIBE {channel}")]);
    stage.play(&format!(
        r#"
        A: LOCKS GET shop:k
        A~ .*"waiters", :1, "waiting", [["owner", "{OTHER}",
        operator: UNLOCK shop:k {OWNER}
        operator= :1
        S= ["message", "{channel}", "0"]
        "#
    ));
}

#[test]
fn absent_waiters_do_not_keep_a_living_one_from_a_fair_lock() {
    let (dead, channel) = (OWNER.replace(":47", ":48"), format!("redisson_lock__channel:{{k}}:{OTHER}"));
    for is_held in [true, false] {
        let mut stage = server();
        let timeouts = format!("ZADD redisson_lock_timeout:{{k}} {0} {dead} {0} {OTHER}", BEGINNING.0 + 300_000);
        send(&mut stage, "A", &[&format!("RPUSH redisson_lock_queue:{{k}} {dead} {OTHER}"), &timeouts]);
        if is_held {
            send(&mut stage, "A", &[&redisson_lock("k", OWNER)]);
        }
        stage.play(&format!("S: SUBSCRIBE {channel}"));
        while stage.next_reply("S").is_some() {}

        let lock = ask(&mut stage, "A", "LOCKS GET k");
        assert!(lock.matches("absent").count() == 1 && lock.find("absent") < lock.find(OTHER), "{lock}");
        let release = if is_held { format!("UNLOCK k {OWNER}") } else { format!("UNLOCK k {dead} ABSENT") };
        stage.play(&format!(
            r#"
            operator: UNLOCK k {OTHER} ABSENT
            operator= :0
            operator: {release}
            operator= :1
            S= ["message", "{channel}", "0"]
            A: LRANGE redisson_lock_queue:{{k}} 0 -1
            A= ["{OTHER}"]
            A: ZRANGE redisson_lock_timeout:{{k}} 0 -1
            A= ["{OTHER}"]
            "#
        ));
        stage.assert_replays();
    }
}

#[test]
fn hold_that_a_colleague_has_revoked_is_not_said_to_have_ended() {
    for mode in ["", "SHARED"] {
        let mut stage = server();
        send(&mut stage, "A", &[&format!("LOCK k a PX 1000 {mode}")]);
        let id = identity(&mut stage, "LOCKS GET k", "a");
        send(&mut stage, "B", &["LOCKREVOKE k a"]);
        assert!(!ask(&mut stage, "B", "LOCKS GET k").contains(r#""token", :"#), "its owner never had that token");

        for command in ["UNLOCK", "LOCKREVOKE"] {
            assert_eq!(ask(&mut stage, "C", &format!("{command} k a HOLD {id}")), format!("-{WAS_REVOKED}"));
        }
        pass(&mut stage, 1100);
        assert_eq!(ask(&mut stage, "C", &format!("UNLOCK k a HOLD {id}")), format!("-{HAS_ENDED}"));
    }
}

#[test]
fn slow_hold_is_listed_once_and_ends_as_in_the_history() {
    for (take, end, name) in [
        ("LOCK k a PX 30000", "A: UNLOCK k a\nA= :1", "released"),
        ("LOCK k a PX 30000", "B: DEL k\nB= :1", "forced"),
        ("LOCK k a PX 30000", "B: LOCKREVOKE k a\nB~ :", "revoked"),
        ("LOCK k a PX 30000 SHARED", "B: LOCKREVOKE k a\nB~ :", "revoked"),
        ("LOCK k a PX 30000", "advance 19000", "expired"),
    ] {
        let mut stage = Stage::new();
        send(&mut stage, "A", &[take]);
        pass(&mut stage, 12_000);
        stage.play(end);

        // A placeholder lasts at the first of these times, and has expired at the second.
        for _ in 0..2 {
            pass(&mut stage, 12_000);
            for (command, field) in [("SLOW", "state"), ("HISTORY", "end")] {
                let reply = ask(&mut stage, "C", &format!("LOCKS {command}"));
                assert_eq!(reply.matches(r#""key""#).count(), 1, "{take}, {end}: {reply}");
                assert!(reply.contains(&format!(r#""{field}", "{name}""#)), "{take}, {end}: {reply}");
            }
        }
    }
}

#[test]
fn revoked_reader_hides_no_stuck_one() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK k a PX 90000 SHARED"]);
    stage.advance(100);
    send(&mut stage, "A", &["LOCK k b PX 90000 SHARED"]);
    stage.play("W: LOCK k w PX 1000 BLOCK 0");

    for (owner, is_stuck) in [("a", true), ("b", false)] {
        send(&mut stage, "B", &[&format!("LOCKREVOKE k {owner}")]);
        pass(&mut stage, 21_000);
        for request in ["LOCKS LIST", "LOCKS SLOW"] {
            assert_eq!(ask(&mut stage, "B", request).contains(r#""stuck""#), is_stuck, "{request} after {owner}");
        }
    }
}
