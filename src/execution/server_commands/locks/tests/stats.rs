//! LOCKS STATS: each kind of lock, and each way in which a caller can leave.

use super::{OTHER, OWNER, RELEASE, TEST_AND_SET, ask, redisson_lock, send};
use crate::testing::transcript::{Stage, check};

const SUBSCRIBE: &str = "S: SUBSCRIBE redisson_lock__channel:{stock:7}";

/// The numbers in these fields of the name `stock:*`.
pub(super) fn stock<const N: usize>(stage: &mut Stage, fields: [&str; N]) -> [i64; N] {
    let reply = ask(stage, "Z", "LOCKS STATS MATCH stock:*");
    fields.map(|field| {
        let (_, rest) = reply.split_once(&format!("\"{field}\", :")).unwrap_or_else(|| panic!("{field} in {reply}"));
        rest.split([',', ']']).next().and_then(|number| number.parse().ok()).expect("a number")
    })
}

/// Lets time pass in steps, so that each sweep runs.
pub(super) fn pass(stage: &mut Stage, ms: i64) {
    (0..ms / 50).for_each(|_| stage.advance(50));
}

fn redisson_tries(stage: &mut Stage, owner: &str, times: usize) {
    (0..times).for_each(|_| send(stage, "B", &[&redisson_lock("stock:7", owner)]));
}

#[test]
fn holds_of_all_kinds_count_under_one_name() {
    let mut stage = Stage::with_options(&["--lock-names", "stock:*"]);
    let takes = [
        "LOCK stock:1 a PX 9000",
        "LOCK stock:1 a PX 9000",
        &redisson_lock("stock:2", OWNER),
        "SET stock:3 a NX PX 9000",
        "LOCK stock:4 a PX 9000 SHARED",
        "LOCK stock:4 b PX 9000 SHARED",
        "LOCK stock:5 crashed PX 1599",
        "SET seen:6 duplicate NX PX 100",
    ];
    send(&mut stage, "A", &takes);
    stage.advance(160);
    send(&mut stage, "A", &["UNLOCK stock:1 a", "DEL stock:2 stock:3", "UNLOCK stock:4 a", "UNLOCK stock:4 b"]);
    stage.advance(1440);
    stage.play(
        r#"
        A: LOCKS STATS
        A~ ["since", :1700000000000, "now", :1700000001600, "found", [["name", "stock:*", "waiters", :0, "granted", :6, "gave-up", :0, "refused", :0, "expired", :1, "wait-ms", :0, "holds", :6, "mean-hold-ms", :400, "longest-hold-ms", :1600, "longest-hold-key", "stock:5", "longest-hold-owner", "crashed", "busiest-key", "stock:4", "overlaps", :0, "outlived", :0, "unknown-waits", :0, "longest-hold-client-addr", "127.0.0.1:.*", "longest-hold-client-name", "", "waiting-ms", :0, "holding-ms", :0, "forced", :0, "max-hold", :0]]]
        "#,
    );
}

#[test]
fn waits_in_the_queue_count_however_they_end() {
    let mut stage = Stage::new();
    stage.play("A: LOCK stock:7 a PX 60000\nA~ :\nB: LOCK stock:7 b PX 9000 BLOCK 0\nC: LOCK stock:7 c PX 9 BLOCK 0");
    stage.play("D: LOCK stock:7 d PX 9000 BLOCK 2000");
    pass(&mut stage, 1000);
    assert_eq!(stock(&mut stage, ["waiters", "gave-up"]), [3, 0]);
    send(&mut stage, "A", &["UNLOCK stock:7 c"]);
    assert_eq!(stock(&mut stage, ["waiters", "gave-up", "wait-ms"]), [2, 1, 1000]);
    pass(&mut stage, 3000);
    send(&mut stage, "A", &["UNLOCK stock:7 a"]);
    assert_eq!(stock(&mut stage, ["granted", "gave-up", "refused", "wait-ms"]), [2, 2, 0, 1000 + 2000 + 4000]);
}

#[test]
fn a_single_attempt_is_no_wait() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &[&redisson_lock("stock:7", OWNER), "LOCK stock:7 once PX 1000"]);
    for round in 1..=3 {
        redisson_tries(&mut stage, OTHER, 1);
        assert_eq!(stock(&mut stage, ["waiters"]), [0]);
        pass(&mut stage, 2000);
        assert_eq!(stock(&mut stage, ["refused", "gave-up", "wait-ms"]), [1 + round, 0, 0]);
    }
}

#[test]
fn a_client_that_polls_has_waited_until_its_last_attempt() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SETNX stock:1 a", "DEL stock:1"].repeat(2));
    send(&mut stage, "A", &["SET stock:7 a NX PX 60000"]);
    for _ in 0..13 {
        send(&mut stage, "B", &["SET stock:7 b NX PX 60000"]);
        pass(&mut stage, 100);
    }
    pass(&mut stage, 2000);
    send(&mut stage, "A", &["DEL stock:7"]);

    // The first two holds have only taught the server that this name is a lock.
    assert_eq!(stock(&mut stage, ["granted", "holds", "gave-up", "wait-ms"]), [1, 1, 1, 1200]);
}

#[test]
fn a_script_that_has_taken_a_lock_is_refused_if_it_writes_nothing() {
    let take = |owner: &str| format!("EVAL \"{TEST_AND_SET}\" 1 stock:7 {owner} 60000");
    // Callers with their own values, with a constant, with the time, and with a new value for each attempt.
    for (value, expected) in [("b", [1, 400, 0]), ("a", [0, 0, 5]), ("1700000060", [0, 0, 5]), ("b#", [0, 0, 5])] {
        let mut stage = Stage::new();
        send(&mut stage, "A", &[&*take("a"), &format!("EVAL \"{RELEASE}\" 1 stock:7 a")].repeat(3)[..5]);
        for nth in 0..5 {
            send(&mut stage, "B", &[&take(&value.replace('#', &nth.to_string()))]);
            pass(&mut stage, 100);
        }
        pass(&mut stage, 2000);
        assert_eq!(stock(&mut stage, ["gave-up", "wait-ms", "unknown-waits"]), expected, "{value}");
    }
}

#[test]
fn running_waits_put_a_stuck_lock_first() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK stock:7 a PX 60000", "LOCK cart:1 a PX 500"]);
    stage.play("B: LOCK stock:7 b PX 9 BLOCK 0\nC: LOCK stock:7 c PX 9 BLOCK 0\nD: LOCK cart:1 d PX 9 BLOCK 0");
    pass(&mut stage, 1600);
    assert_eq!(stock(&mut stage, ["wait-ms", "waiting-ms", "holding-ms"]), [0, 3200, 1600]);
    assert!(ask(&mut stage, "A", "LOCKS STATS COUNT 1").contains("stock:*"));
}

#[test]
fn a_revoked_lock_keeps_its_client_and_its_age() {
    for take in ["LOCK stock:7 a PX 9000", "LOCK stock:7 a PX 9000 SHARED"] {
        let mut stage = Stage::new();
        send(&mut stage, "A", &["CLIENT SETNAME holder", take]);
        stage.advance(1600);
        send(&mut stage, "B", &["LOCKREVOKE stock:7 a"]);
        stage.play("B: LOCKS LIST\nB~ .*\"held-ms\", :1600, .*\"client-name\", \"holder\"");
        pass(&mut stage, 8000);
        assert_eq!(stock(&mut stage, ["granted", "holds"]), [1, 1], "{take}");
    }
}

#[test]
fn binary_names_that_look_alike_have_labels_of_their_own() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &[r#"LOCK "k\xc2\x80:1" a PX 9"#, r#"LOCK "k\xc2\x81:1" a PX 9"#]);
    for key in [b"k\xc2\x80:1", b"k\xc2\x81:1"].repeat(9) {
        stage.engine.keys(0).report(|events| events.joined(key));
    }
    let observation = stage.engine.view_mut().observation;
    let labels: Vec<_> =
        observation.stats.totals(stage.clock.now()).into_iter().map(|(it, n)| (it, n.granted)).collect();
    assert_eq!(
        labels,
        [("k<sha256:55970d7f>", 10), ("k<sha256:dfbecb4f>", 10), ("other", 0)].map(|(it, n)| (it.to_owned(), n))
    );
}

#[test]
fn a_thread_of_redisson_has_given_up_when_it_calls_again_or_unsubscribes() {
    let mut stage = Stage::new();
    redisson_tries(&mut stage, OWNER, 1);
    stage.play(SUBSCRIBE);
    for calls in 0..3 {
        redisson_tries(&mut stage, OTHER, 2);
        assert_eq!(stock(&mut stage, ["waiters", "gave-up", "wait-ms"]), [1, calls, calls * 2000]);
        pass(&mut stage, 2000);
    }
    stage.play("S.close");
    pass(&mut stage, 500);
    assert_eq!(stock(&mut stage, ["waiters", "gave-up", "refused", "wait-ms"]), [0, 3, 0, 6000]);
}

#[test]
fn attempts_after_a_release_or_a_lease_belong_to_one_wait() {
    let mut stage = Stage::new();
    redisson_tries(&mut stage, OWNER, 1);
    stage.play(SUBSCRIBE);
    redisson_tries(&mut stage, OTHER, 2);
    for _ in 0..3 {
        pass(&mut stage, 500);
        send(&mut stage, "A", &["DEL stock:7"]);
        redisson_tries(&mut stage, OWNER, 1);
        redisson_tries(&mut stage, OTHER, 1);
    }
    send(&mut stage, "A", &["PEXPIRE stock:7 90000"]);
    pass(&mut stage, 30_000);
    redisson_tries(&mut stage, OTHER, 1);
    send(&mut stage, "A", &["DEL stock:7"]);
    redisson_tries(&mut stage, OTHER, 1);
    assert_eq!(stock(&mut stage, ["granted", "gave-up", "refused", "wait-ms"]), [5, 0, 0, 31_500]);
}

#[test]
fn a_waiter_of_a_fair_lock_waits_while_it_listens() {
    let mut stage = Stage::new();
    redisson_tries(&mut stage, OWNER, 1);
    stage.play(&format!("{SUBSCRIBE}:{OTHER}"));
    redisson_tries(&mut stage, OTHER, 1);
    pass(&mut stage, 5000);
    assert_eq!(stock(&mut stage, ["gave-up", "refused"]), [0, 0]);
    stage.play("S.close");
    pass(&mut stage, 500);
    assert_eq!(stock(&mut stage, ["gave-up", "wait-ms"]), [1, 5000]);
}

#[test]
fn options_select_names_and_minutes() {
    check(
        r#"
        A: LOCK orders:1 a PX 600000
        A~ :
        advance 120000
        A: MLOCK 3 orders:2 stock:1 stock:2 a PX 600000
        A~ [
        A: LOCKS STATS MATCH ord* WITHMINUTES
        A~ .*"name", "orders:*", "waiters", :0, "granted", :2, .*"minutes", [["at", :1699999980000, "granted", :1, .*], ["at", :1700000100000, "granted", :1, .*"orders:2", .*]], "overlaps", .*]]]
        A: LOCKS STATS MINUTES 2 COUNT 1
        A~ ["since", :1700000040000, "now", :1700000120000, "found", [["name", "stock:*", .*"busiest-key", "stock:1", .*]]]
        A: LOCKS STATS MINUTES 61
        A= -ERR MINUTES must be between 1 and 60
        A: LOCKS STATS OWNER a
        A= -ERR syntax error
        "#,
    );
}

#[test]
fn a_user_sees_a_name_only_if_it_may_read_all_of_its_keys() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK orders:1 a PX 9000", "LOCK stock:1 a PX 9000", "LOCK cart:1 a PX 9000"]);
    send(&mut stage, "A", &["ACL SETUSER u on nopass ~orders:* ~stock:1* ~stock:? %W~cart:* +locks", "AUTH u x"]);
    let reply = ask(&mut stage, "A", "LOCKS STATS");
    assert!(reply.contains("orders:1") && !reply.contains("stock") && !reply.contains("cart"), "{reply}");
}

#[test]
fn many_healthy_long_holds_and_waits_hide_no_stuck_lock() {
    let mut stage = Stage::new();
    for key in (0..200).map(|nth| format!("partition:{nth}")).chain(["orders:42".to_owned()]) {
        send(&mut stage, "A", &[&format!("LOCK {key} a PX 900000"), &format!("LOCK idle:{key} a PX 900000")]);
        stage.play(&format!("B{}: LOCK {key} b PX 900000 BLOCK 0\nadvance 50", key.replace(':', "")));
    }
    pass(&mut stage, 12_000);
    let reply = ask(&mut stage, "A", "LOCKS SLOW COUNT 500");
    for (what, key) in [("wait", "orders:42"), ("hold", "orders:42"), ("hold", "idle:orders:42")] {
        assert!(reply.contains(&format!(r#""{what}", "key", "{key}""#)), "{what} of {key}");
    }
}

#[test]
fn running_hold_is_named_also_after_its_callers_have_given_up() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["CLIENT SETNAME billing", "SELECT 2", "LOCK stock:7 a PX 60000"]);
    stage.play("B: SELECT 2\nB= +OK\nB: LOCK stock:7 b PX 9 BLOCK 500");
    for (ms, expected) in [(400, [1, 400]), (2800, [0, 3200])] {
        pass(&mut stage, ms);
        assert_eq!(stock(&mut stage, ["waiters", "holding-ms"]), expected);
        stage.play(
            r#"
            Z: LOCKS STATS
            Z~ .*"holding-key", "stock:7", "holding-owner", "a", "holding-client-addr", "127.*", "holding-client-name", "billing", "blocker", ["key", "stock:7", "db", :2, .*"owner", "a", .*"billing", .*]]]]
            "#,
        );
    }
}

#[test]
fn request_for_several_locks_is_one_waiter() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["MLOCK 3 stock:1 stock:2 cart:1 a PX 60000"]);
    stage.play("B: MLOCK 3 stock:1 stock:2 cart:1 b PX 9 BLOCK 0\nC: LOCK stock:1 c PX 9 BLOCK 0");
    assert_eq!(stock(&mut stage, ["waiters"]), [2]);
    for command in ["LIST", "SLOW"] {
        stage.play(&format!("A: LOCKS {command} WITHTOTALS\nA~ [\"locks\", :3, \"waiters\", :2, .*"));
    }
}

#[test]
fn lease_that_its_holder_has_shortened_did_not_expire() {
    let script = "EVAL \"return redis.call('pexpire', KEYS[1], 500)\" 1 stock:7 a";
    for (requests, expired) in [
        (&["SET stock:7 a XX PX 500"][..], 0),
        (&[script], 0),
        (&["PEXPIRE stock:7 500"], 1),
        (&["SET stock:7 a XX PX 500", "SET stock:7 a XX PX 900"], 1),
    ] {
        let mut stage = Stage::with_options(&["--lock-names", "stock:*"]);
        send(&mut stage, "A", &["SET stock:7 a NX PX 60000"]);
        send(&mut stage, "B", requests);
        pass(&mut stage, 1000);
        assert_eq!(stock(&mut stage, ["holds", "expired", "forced"]), [1, expired, 0], "{requests:?}");

        // If it was still working, that is reported all the same.
        send(&mut stage, "C", &["SET stock:7 c NX PX 60000"]);
        pass(&mut stage, 1000);
        send(&mut stage, "A", &["DELIFEQ stock:7 a"]);
        assert_eq!(stock(&mut stage, ["overlaps"]), [1], "{requests:?}");
    }
}

/// The key and the owner of the blocker of `stock:*`.
fn blocker(stage: &mut Stage) -> Option<String> {
    let reply = ask(stage, "Z", "LOCKS STATS MATCH stock:*");
    let (_, lock) = reply.split_once(r#""blocker", "#)?;
    let field = |name: &str| lock.split(&format!("\"{name}\", \"")).nth(1)?.split('"').next();
    Some(format!("{} by {}", field("key")?, field("owner")?))
}

#[test]
fn blocker_is_the_present_holder_of_the_key_at_which_callers_wait() {
    for mode in ["", "SHARED"] {
        let mut stage = Stage::new();
        send(&mut stage, "A", &["LOCK stock:1 healthy PX 900000"]);
        pass(&mut stage, 20_000);
        send(&mut stage, "A", &[&format!("LOCK stock:7 slow PX 900000 {mode}")]);
        assert_eq!(blocker(&mut stage), None, "a long hold alone blocks nobody");

        stage.play("B: LOCK stock:7 b PX 9 BLOCK 500");
        for waiters in [1, 0] {
            assert_eq!(stock(&mut stage, ["waiters"]), [waiters]);
            assert_eq!(blocker(&mut stage).as_deref(), Some("stock:7 by slow"));
            pass(&mut stage, 3000);
        }

        for request in ["UNLOCK stock:7 slow", "LOCK stock:7 next PX 900000"] {
            send(&mut stage, "A", &[request]);
            assert_eq!(blocker(&mut stage), None, "after {request}");
        }
    }
}

#[test]
fn key_with_the_most_waiters_has_the_blocker() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK stock:1 leader PX 900000"]);
    stage.play("B: LOCK stock:1 standby PX 9 BLOCK 0\nadvance 20000");
    send(&mut stage, "A", &["LOCK stock:7 slow PX 900000"]);
    stage.play("C: LOCK stock:7 c PX 9 BLOCK 0\nD: LOCK stock:7 d PX 9 BLOCK 0");
    assert_eq!(blocker(&mut stage).as_deref(), Some("stock:7 by slow"));
}

#[test]
fn caller_that_queues_under_new_owners_is_one_waiter() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK stock:7 a PX 900000"]);
    for call in 0..5 {
        (0..6).for_each(|caller| stage.play(&format!("B{caller}: LOCK stock:7 {caller}-{call} PX 9 BLOCK 300")));
        assert_eq!(stock(&mut stage, ["waiters"]), [6]);
        assert_eq!(ask(&mut stage, "A", "LOCKS GET stock:7").matches("waited-ms").count(), 6);

        pass(&mut stage, 350);
        (0..6).for_each(|caller| stage.play(&format!("B{caller}= nil")));
        assert_eq!(stock(&mut stage, ["waiters"]), [6], "the next call may have the same owner");
    }
}

#[test]
fn caller_that_polls_under_new_owners_is_one_waiter() {
    let mut stage = Stage::with_options(&["--lock-names", "stock:*"]);
    send(&mut stage, "A", &["SET stock:7 a NX PX 900000"]);
    for tick in 0..30 {
        // Each call makes five attempts. The patient caller keeps its owner.
        (0..6).for_each(|caller| send(&mut stage, "B", &[&format!("SET stock:7 {caller}-{} NX", tick / 5)]));
        send(&mut stage, "B", &["SET stock:7 patient NX"]);
        stage.advance(50);
        assert_eq!(stock(&mut stage, ["waiters"]), [if tick == 0 { 0 } else { 7 }], "at tick {tick}");
        stage.advance(50);
    }
}
