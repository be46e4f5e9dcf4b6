//! The rules, on captures with exact times. `redis-tests/audit` has real servers and libraries.

use super::{Audit, Names, Report};
use crate::base::limits::{AUDIT_FAMILY_MEMBERS_MAX, AUDIT_KEYS_MAX};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::Value;

/// Requests are separated by `;`. Each has the milliseconds since the one before, a client and a command. The commands
/// of a script follow after `|`. `$A` is a token, and `@A` an owner of Redisson.
fn report_with(names: Names, requests: &str) -> Value {
    let mut audit = Audit::new(names);
    let mut ms = 1_700_000_000_000_i64;
    let requests = requests.replace('$', "token-12345-").replace('@', "abcdefab-e29b-41d4-a716-abcdefabcdef:1");
    for request in requests.split_terminator(';') {
        let [pause, mut client, commands] = request.trim().splitn(3, ' ').collect::<Vec<_>>()[..] else { continue };
        ms += pause.parse::<i64>().expect("a pause");
        for command in commands.split('|') {
            let words = command.trim().replace(' ', "\" \"");
            audit.read(format!("{}.{:03}000 [0 {client}] \"{words}\"\n", ms / 1000, ms % 1000).as_bytes());
            client = "lua";
        }
    }
    audit.finish();
    Report::new(&audit.reader, &audit.traffic, false, Vec::new()).to_json()
}

fn report(requests: &str) -> Value {
    report_with(Names::default(), requests)
}

/// `expected` has the ids of the findings, with `?` after a likely one. `k` has the name of a lock.
#[track_caller]
fn assert_finds(requests: &str, expected: &str) {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let report = report_with(Names::new(&["k".to_owned()], &[]), requests);
    let findings = list(&report["locks"]).into_iter().flat_map(|lock| list(&lock["findings"]));
    let mark = |finding: &Value| if finding["certainty"] == "certain" { "" } else { "?" };
    let ids: Vec<_> = findings.map(|it| format!("{}{}", it["id"].as_str().expect("an id"), mark(&it))).collect();
    assert_eq!(ids.join(" "), expected, "{requests}");
}

/// Two healthy holds, after which `k` is a lock that is known to be free.
const KNOWN: &str = "0 a:1 SET k $X NX PX 100; 1 a:1 EVALSHA free 1 k $X | GET k | DEL k;
                     1 a:1 SET k $Y NX PX 100; 1 a:1 DELIFEQ k $Y;";
const TAKE: &str = "1 a:1 SET k $A NX PX 100;";
const TAKE_LATER: &str = "150 b:1 SET k $B NX PX 100;";
const FAILED_RELEASE: &str = "10 a:1 EVALSHA free 1 k $A | GET k;";

#[test]
fn unsafe_releases_and_renewals_are_found() {
    for (rest, expected) in [
        ("1 a:1 UNLINK other k", "plain-del"),
        ("1 a:1 PEXPIRE k 0", "plain-del"),
        ("1 a:1 EVAL s 1 k | DEL k", "plain-del"),
        ("1 a:1 MULTI; 0 a:1 DEL k; 0 a:1 EXEC", "plain-del"),
        ("1 a:2 GET k; 1 a:3 DEL k", "get-then-del"),
        ("1 a:1 WATCH k; 1 a:1 GET k; 1 a:1 DEL k", "get-then-del"),
        ("1 a:1 WATCH k; 1 a:1 GET k; 1 a:1 MULTI; 0 a:1 DEL k; 0 a:1 EXEC", ""),
        ("1 unix:s WATCH k; 0 unix:s MULTI; 0 unix:s MULTI; 0 unix:s EXEC; 0 unix:s DEL k; 0 unix:s EXEC", ""),
        ("1 a:1 DELEX k IFDEQ digest", ""),
        ("1 a:1 SET k $A XX PX 100; 1 a:1 DELIFEQ k $A", "blind-renewal"),
        ("90 a:1 DELEX k IFEQ $A", "near-lease?"),
        ("50 a:1 SET k $A IFEQ $A PX 100; 90 a:1 DELEX k IFEQ $A", ""),
        ("1 a:1 SET k $B NX PX 100; 1 a:1 DEL k", "plain-del"),
        ("1 a:1 SET k $B NX PX 100; 1 a:1 DEL k; 1 a:1 DEL k", "plain-del del-after-failure?"),
    ] {
        assert_finds(&format!("{TAKE}{rest};").repeat(3), expected);
    }
}

#[test]
fn ttl_must_come_with_the_grant() {
    for (take, expected) in [
        ("1 a:1 SETNX k $A", "no-ttl"),
        ("1 a:1 SETNX k $A; 1 a:1 EXPIRE k 9", "two-step"),
        ("1 a:1 MULTI; 0 a:1 SETNX k $A; 0 a:1 EXPIRE k 9; 0 a:1 EXEC", ""),
        ("1 a:1 EVAL s 1 k $A | SETNX k $A | EXPIRE k 9", ""),
        ("1 a:1 MSETNX k $A", "no-ttl"),
        ("1 a:1 EVAL s 1 k $A | MSETNX k $A | PEXPIRE k 9000", ""),
        ("1 a:1 EVAL s 2 j k $A | MSETNX j $A k $A | PEXPIRE k 9000", ""),
        ("1 a:1 SET k $A NX EXAT 1700000009", ""),
    ] {
        assert_finds(&format!("{take}; 1 a:1 DELIFEQ k $A;").repeat(3), expected);
    }
    assert_finds("0 a:1 SETNX lock $A; 5000 a:1 PING", "no-ttl?");
}

#[test]
fn overlap_is_certain_only_with_a_proof() {
    for (requests, expected) in [
        (&[KNOWN, TAKE, TAKE_LATER, FAILED_RELEASE][..], "overlap"),
        (&[KNOWN, TAKE, TAKE_LATER, "10 a:2 DELEX k IFEQ $A"], "overlap"),
        (&[KNOWN, TAKE, "150 a:1 PING;", FAILED_RELEASE], "outlived-lease"),
        (&[KNOWN, TAKE, "101 b:1 SET k $B NX PX 100; 1 b:1 EVAL s 1 k $B | GET k | DEL k;", FAILED_RELEASE], "overlap"),
        // A crash, a new attempt, a flush, and a release that shows that the model was wrong.
        (&[KNOWN, TAKE, TAKE_LATER], ""),
        (&[KNOWN, TAKE, TAKE_LATER, TAKE, FAILED_RELEASE], ""),
        (&[KNOWN, TAKE, "1 c:1 FLUSHALL;", TAKE_LATER, FAILED_RELEASE], ""),
        (&[KNOWN, TAKE, TAKE_LATER, "1 a:1 EVALSHA free 1 k $A | GET k | DEL k;", FAILED_RELEASE], ""),
        // An attempt at the start of the audit, one at the deadline, a reused value, and a release without an owner.
        (&[TAKE, TAKE_LATER, FAILED_RELEASE, "1 b:1 DELIFEQ k $B"], "overlap?"),
        (&[KNOWN, TAKE, "101 b:1 SET k $B NX PX 100;", FAILED_RELEASE], "overlap?"),
        (&[KNOWN, TAKE, "1 a:1 DELIFEQ k $A;", TAKE, TAKE_LATER, FAILED_RELEASE], "overlap?"),
        (&[KNOWN, TAKE, TAKE_LATER, "10 a:2 DEL k"], "overlap? plain-del?"),
    ] {
        assert_finds(&requests.concat(), expected);
    }
}

#[test]
fn refused_script_of_redisson_is_no_return() {
    let refusal = "1 a:1 EVALSHA take 1 k 100 @A | exists k | hexists k @A | pttl k;";
    assert_finds(&[&take_hash("@A"), &take_hash("@B"), "1 a:1 HEXISTS k @A"].concat(), "overlap");
    assert_finds(&[&take_hash("@A"), &take_hash("@B"), refusal, "1 a:1 HEXISTS k @A"].concat(), "");
}

fn take_hash(owner: &str) -> String {
    format!("150 a:1 EVALSHA take 1 k 100 {owner} | exists k | hincrby k {owner} 1 | pexpire k 100;")
}

#[test]
fn script_that_has_never_succeeded_is_a_return_unless_it_may_be_an_attempt() {
    for (arguments, expected) in [("0 100 @A", "overlap"), ("100 @A", ""), ("0 100 @C", "")] {
        let script = format!("1 a:1 EVALSHA new 1 k {arguments} | exists k;");
        assert_finds(&[take_hash("@A"), take_hash("@B"), script].concat(), expected);
    }
}

#[test]
fn script_that_enters_at_the_deadline_proves_the_expiry() {
    for (pause, expected) in [("100", "overlap"), ("50", "overlap?")] {
        let next = take_hash("@B").replacen("150", pause, 1);
        assert_finds(&[&take_hash("@A"), &next, "10 a:1 HEXISTS k @A"].concat(), expected);
    }
}

#[test]
fn final_lease_of_a_grant_is_no_renewal() {
    let take = &take_hash("@A")[..];
    let expire = "40 a:2 EVALSHA expire 1 k 900 | pexpire k 900;";
    let release = "1 a:1 EVALSHA free 1 k 0 100 @A | hexists k @A | del k;";
    for (requests, expected) in [
        (&[take, expire, release][..], ""),
        (&[take, expire, take, expire, release], ""),
        (&[take, expire, expire, release], "blind-renewal"),
        (&[take, "1 a:1 PEXPIRE k 900;", release], "blind-renewal"),
        (&[take, expire, "900 a:1 PING;", &take_hash("@B"), "1 a:1 HEXISTS k @A"], "overlap"),
    ] {
        assert_finds(&requests.concat(), expected);
        let report = report(&requests.concat()).to_string();
        assert!(!report.contains("'GET'") && !report.contains("last renewal"), "{report}");
    }
}

#[test]
fn watchdog_is_blamed_only_for_a_lock_that_it_renews() {
    let refusal = "1000 b:1 EVALSHA take 1 k 3000 @B | exists k | hexists k @B | pttl k;";
    for renewal in ["", "0 a:1 EVALSHA renew 1 k 3000 @A | hexists k @A | pexpire k 3000;"] {
        let finding = &report(&[refusal, renewal].concat().repeat(60))["locks"][0]["findings"][0];
        assert_eq!(finding["id"], "never-released");
        assert_eq!(finding.to_string().contains("watchdog"), !renewal.is_empty());
    }
}

#[test]
fn model_recovers_from_a_hold_that_began_before_the_audit() {
    for release in ["1 c:1 DELIFEQ k $C;", "1 c:1 EVAL s 1 k $C | GET k | DEL k;"] {
        assert_finds(&[TAKE, release, KNOWN, TAKE, TAKE_LATER, FAILED_RELEASE].concat(), "overlap");
    }
}

#[test]
fn data_is_not_listed() {
    for requests in [
        "1 a:1 SET k $A NX PX 100; 1 a:1 SET k result; 1 a:1 DEL k;",
        "1 a:1 SET k 0 NX PX 100; 1 a:1 INCR k; 1 a:1 DEL k;",
        "1 a:1 EVAL s 1 k $A | GET k | SETEX k 9 $A; 1 a:1 DEL k;",
        "1 a:1 SET lock:note text; 1 a:1 DEL lock:note;",
    ] {
        assert_eq!(report(&requests.repeat(5))["locks"], Value::Array(Vec::new()), "{requests}");
    }
}

#[test]
fn wait_of_lock_is_no_part_of_its_hold() {
    let requests = "0 a:1 LOCK k a PX 900; 0 b:1 LOCK k b PX 900 BLOCK 0; 50 a:1 UNLOCK k a; 70 b:1 MUNLOCK 1 k b";
    let lock = &report(requests)["locks"][0];
    assert_eq!([&lock["holds"], &lock["lease-ms"], &lock["longest-hold-ms"]], [2, 900, 70]);
}

#[test]
fn flood_of_nonces_does_not_push_out_a_hold() {
    let flood: String = (0..3 * AUDIT_KEYS_MAX).map(|n| format!("0 c:1 SET nonce:{n} 1 NX EX 60;")).collect();
    assert_finds(&[KNOWN, TAKE, &flood, TAKE_LATER, FAILED_RELEASE].concat(), "overlap");
}

#[test]
fn keys_with_random_words_share_a_name() {
    let word = |n: usize| n.to_string().bytes().map(|digit| char::from(digit - b'0' + b'k')).collect::<String>();
    let keys = (0..2 * AUDIT_FAMILY_MEMBERS_MAX).map(|n| format!("user:{}", word(n))).chain(["jobs:1".to_owned()]);
    let requests: String = keys.map(|key| format!("1 a:1 SET {key} $A NX EX 9; 1 a:1 DEL {key};")).collect();
    let locks = &report(&requests)["locks"];
    assert_eq!([&locks[0]["name"], &locks[1]["name"]], ["user:*", "jobs:*"]);
    assert_eq!(locks[0]["holds"], 2 * AUDIT_FAMILY_MEMBERS_MAX);
}

#[test]
fn one_mistake_is_one_finding_whatever_the_words_in_its_keys() {
    let words = ["red", "green", "blue", "pink", "grey", "white", "brown", "10", "订单", "库存"];
    let slugs = words.iter().flat_map(|first| words[..8].iter().map(move |second| format!("{first}-{second}")));
    for ids in [Vec::from_iter(slugs), words.repeat(5).into_iter().map(str::to_owned).collect()] {
        let hold = |id| format!("1 a:1 SET lock:post:{id} ${id} NX EX 9; 1 a:1 DEL lock:post:{id};");
        let requests: String = ids.iter().map(hold).collect();
        assert_finds(&requests, "plain-del");

        let lock = &report(&requests)["locks"][0];
        assert_eq!(lock["name"], "lock:post:*");
        assert_eq!(lock["holds"], ids.len());
    }

    let cache = words.map(|word| format!("1 a:1 SET app:{word} {word} NX EX 9; 1 a:1 DEL app:{word};")).concat();
    let locks = "1 a:1 SET app:cron $A NX EX 9; 1 a:1 DELIFEQ app:cron $A; 1 a:1 SET app:lock $A NX EX 9;".repeat(20);
    assert_finds(&(cache + &locks), "plain-del?");
}

#[test]
fn unnamed_lock_is_certain_only_if_its_releases_compare_an_owner() {
    for (value, release, expected) in [
        ("$A", "DEL job", "likely"),
        ("$A", "DELIFEQ job $A", "certain"),
        ("$A", "EVAL s 1 job $A | GET job | DEL job", "certain"),
        ("$A", "EVAL s 1 job | GET job | DEL job", "likely"),
        ("$A", "EVAL s 1 queue $A | GET job | DEL job", "likely"),
        ("481516", "EVAL s 1 job 481516 | GET job | DEL job", "likely"),
    ] {
        let report = report(&format!("1 a:1 SETNX job {value}; 1 a:1 {release};").repeat(3));
        assert_eq!(report["locks"][0]["certainty"], expected, "{release}");
        assert_eq!(report["certain"], u8::from(expected == "certain"), "{release}");
    }
}

#[test]
fn key_that_may_be_a_secret_is_whole_only_in_a_proved_overlap() {
    let report_of = |requests: &str| report(&requests.replace(" k", " reset:secret"));
    for requests in ["1 a:1 SETNX k 1; 1 a:1 DEL k;", "1 a:1 SETNX k $A; 1 a:1 DELIFEQ k $A;", "5000 a:1 SETNX k 1;"] {
        let report = report_of(&requests.repeat(3));
        assert_eq!(report["locks"][0]["findings"][0]["example"]["key"], "reset:*");
        assert!(!report["locks"].to_string().contains("secret"), "{report}");
    }

    let report = report_of(&[KNOWN, TAKE, TAKE_LATER, FAILED_RELEASE].concat());
    assert_eq!(report["locks"][0]["findings"][0]["example"]["key"], "reset:secret");
}

#[test]
fn exclusion_matches_keys_and_names() {
    let java_key = r"\xac\xed\x00\x05t\x00\x06lock:7";
    let hold = |key| format!("1 a:1 SETNX {key} 1; 1 a:1 DEL {key};");
    for (key, pattern, listed) in [
        (":1:unread:77", ":1:unread:*", 0),
        (":1:unread:77", r":\*:unread:\*", 0),
        (":1:unread:77", ":2:unread:*", 1),
        (java_key, "lock:*", 0),
    ] {
        let report = report_with(Names::new(&[], &[pattern.to_owned()]), &hold(key));
        assert_eq!(report["locks"].as_array().map(Vec::len), Some(listed), "{pattern}");
    }
    assert_eq!(report(&hold(java_key))["locks"][0]["findings"][0]["example"]["key"], "lock:7 (Java-serialized)");
}

#[test]
fn key_that_is_wanted_and_never_released_is_found_without_invented_holds() {
    let redisson = "1000 b:1 EVALSHA take 1 job 3000 @B | exists job | hexists job @B | pttl job;";
    let watchdog = "0 a:1 EVALSHA renew 1 job 3000 @A | hexists job @A | pexpire job 3000;";
    for (step, holds, refusals) in [
        ("1000 b:1 SET lock $B NX PX 4500;", 0, 48),
        ("1000 b:1 SET lock $B NX PX 500;", 0, 0),
        ("1000 b:1 SETNX job $B;", 0, 59),
        ("1000 b:1 SET lock '$B' NX PX 4500; 1 b:1 EVALSHA free 1 lock $B | GET lock;", 0, 48),
        ("1000 b:1 SET job $B NX EX 9; 1 b:1 DELIFEQ job $C;", 0, 60),
        (redisson, 0, 60),
        (&[redisson, watchdog].concat(), 1, 60),
    ] {
        assert_finds(&step.repeat(60), "never-released?");
        let lock = &report(&step.repeat(60))["locks"][0];
        assert_eq!([&lock["holds"], &lock["releases"], &lock["refusals"]], [holds, 0, refusals], "{step}");
    }
}

#[test]
fn key_is_not_stuck_if_it_is_released_unwanted_or_data() {
    let poll = "1000 b:1 SET k $B NX EX 600;";
    for (step, end) in [
        (poll, "1 a:1 EVAL s 1 k $A | GET k | DEL k"),
        (poll, "200000 a:1 PING"),
        ("10 b:1 SET k $B NX EX 600;", ""),
        ("1000 a:1 EVAL s 1 k $A | GET k | EXPIRE k 9;", ""),
        ("1000 a:1 EVAL s 1 queue $A | EXISTS k;", ""),
        ("1000 a:1 GET page; 0 a:1 SET page text NX PX 900;", ""),
        ("1000 a:1 SET rate 0 NX EX 600; 0 a:1 INCR rate;", ""),
    ] {
        assert_finds(&(step.repeat(60) + end), "");
    }
}

#[test]
fn leader_from_before_the_audit_is_known_by_its_renewals() {
    let renewals = "50 a:1 EVALSHA renew 1 lock $A 100 | GET lock | PEXPIRE lock 100;".repeat(20);
    let standby = "150 b:1 SET lock $B NX PX 100;";
    for start in ["", standby] {
        let requests = [start, &renewals, standby, "10 a:1 EVALSHA renew 1 lock $A 100 | GET lock"].concat();
        assert_finds(&requests, "overlap");
        assert_finds(&[start, &renewals, standby, "10 c:1 EVALSHA renew 1 lock $C 100 | GET lock"].concat(), "");

        let finding = report(&requests)["locks"][0]["findings"][0].to_string();
        assert!(finding.contains("160ms after its last renewal") && finding.contains("renewals paused"), "{finding}");
    }
}

#[test]
fn corrected_command_keeps_the_lease_and_the_way_of_waiting() {
    let redisson = "EVAL take 1 lock @A | exists lock | hincrby lock @A 1 | pexpire lock 50000";
    for (requests, expected) in [
        ("SETNX lock $A; 0 a:1 EXPIRE lock 600", "NX PX 600000"),
        ("SETNX lock $A", "NX PX <lease-ms>"),
        ("SET lock $A NX EX 60; 9 a:1 EXPIRE lock 300", "KEYS[1], 300000)"),
        (redisson, "tryLock(wait, lease, unit) -> tryLock(wait, unit)"),
        (redisson, "setLockWatchdogTimeout(50000)"),
    ] {
        let report = report(&format!("0 a:1 {requests}; 45000 a:1 EVAL free 1 lock $A @A | GET lock | DEL lock"));
        let command = report["locks"][0]["findings"][0]["command"].to_string();
        assert!(command.contains(expected), "{command}");
    }
}

fn any_request() -> impl Strategy<Value = String> {
    let one_of = |list: &'static str| select(list.split(',').collect::<Vec<_>>());
    let starts = "SET lock $A,SET lock $B NX,SETNX lock,GET lock,DEL,DELEX lock,PEXPIRE lock,EXPIREAT lock,INCR lock,\
        GETSET lock,EVAL s 1 lock,EVAL,HEXISTS lock,HSET lock $A,LOCK lock $A,UNLOCK lock,MLOCK,MULTI,EXEC,WATCH";
    let ends = ",,lock,$A,1,-1,PX 50,XX KEEPTTL,IFEQ $A,EX 9223372036854775807,-9223372036854775808";
    (-20..60, one_of("a:1,a:2,b:1,lua,lua"), one_of(starts), one_of(ends))
        .prop_map(|(pause, client, start, end)| format!("{pause} {client} {start} {end};"))
}

proptest! {
    #[test]
    fn no_traffic_reveals_a_value(requests in proptest::collection::vec(any_request(), 0..60)) {
        let report = report(&requests.concat());
        prop_assert_eq!(&report["commands"], requests.len());
        prop_assert!(!report.to_string().contains("12345"));
    }
}
