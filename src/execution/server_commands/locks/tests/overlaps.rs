//! Holders that return after their lease.

use super::stats::stock;
use super::{OTHER, OWNER, RELEASE, TEST_AND_SET, ask, listed, redisson_lock, send};
use crate::execution::server_commands::lock_metrics;
use crate::testing::transcript::Stage;

const LOCK: &str = "LOCK stock:7 @ PX 30000";
const SHARE: &str = "LOCK stock:7 @ PX 30000 SHARED";
const SET: &str = "SET stock:7 @ NX PX 30000";
const UNLOCK: &str = "UNLOCK stock:7 @";

/// Lets the lease of the first request expire, and sends the others. `@` stands for the owner. Returns the numbers of
/// overlaps and of outlived leases.
fn play(requests: &[(&str, &str)]) -> [i64; 2] {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK stock:0 bystander PX 90000"]);
    for (nth, (owner, request)) in requests.iter().enumerate() {
        send(&mut stage, "A", &[&request.replace('@', owner)]);
        stage.advance(if nth == 0 { 30_100 } else { 100 });
    }
    stock(&mut stage, ["overlaps", "outlived"])
}

#[test]
fn each_way_to_name_a_lost_owner_is_a_return_unless_an_attempt_came_first() {
    let (redisson, scripted) = (redisson_lock("stock:7", "@"), format!("EVAL \"{TEST_AND_SET}\" 1 stock:7 @ 30000"));
    let release = format!("EVAL \"{RELEASE}\" 1 stock:7 @");
    let fair_unlock = "EVAL \"return redis.call('exists', KEYS[1])\" 1 stock:7 0 30000 @";
    for (take, back) in [
        (LOCK, UNLOCK),
        (LOCK, "MLOCK 2 stock:7 stock:8 @ PX 30000 XX"),
        (&redisson, "HEXISTS stock:7 @"),
        (&redisson, "EVAL \"return redis.call('hexists', KEYS[1], ARGV[2])\" 1 stock:7 30000 @"),
        (&redisson, fair_unlock),
        (SET, &release),
        (SET, "DELIFEQ stock:7 @"),
        (SET, "DELEX stock:7 IFEQ @"),
        (SET, "SET stock:7 @ IFEQ @ PX 30000"),
        (&scripted, &release),
    ] {
        let (a_takes, a_returns, b_takes, b_returns) = ((OWNER, take), (OWNER, back), (OTHER, take), (OTHER, back));
        for (requests, expected) in [
            (&[a_takes, b_takes, a_returns, a_returns][..], [1, 0]),
            (&[a_takes, b_takes, (OTHER, UNLOCK), a_returns], [1, 0]),
            (&[a_takes, a_returns, b_takes, a_returns], [0, 1]),
            (&[a_takes, b_takes, b_returns, b_returns], [0, 0]),
            (&[a_takes, b_takes, a_takes, a_returns], [0, 0]),
            (&[a_takes, a_takes, a_returns, a_returns], [0, 0]),
        ] {
            assert_eq!(play(requests), expected, "{requests:?}");
        }
    }
}

#[test]
fn shared_holds_overlap_only_with_exclusive_ones() {
    for (first, second, expected) in [(SHARE, SHARE, [0, 1]), (SHARE, LOCK, [1, 0]), (LOCK, SHARE, [1, 0])] {
        assert_eq!(play(&[("a", first), ("b", second), ("a", UNLOCK)]), expected, "{first}, {second}");
    }
}

#[test]
fn a_writer_may_enter_before_the_hold_key_of_a_reader_is_removed() {
    let read = "EVAL \"redis.call('hset', KEYS[1], 'mode', 'read', '@', 1) redis.call('pexpire', KEYS[1], 30000) \
                redis.call('set', '{stock:7}:@:rwlock_timeout:1', 1, 'px', 30150)\" 1 stock:7";
    let write = &*redisson_lock("stock:7", "@:write");
    for (writer, expected) in [(OTHER, [1, 0]), (OWNER, [0, 0])] {
        assert_eq!(play(&[(OWNER, read), (writer, write), (OWNER, "HEXISTS stock:7 @")]), expected);
    }
}

#[test]
fn requests_that_only_mention_the_owner_prove_nothing() {
    let redisson = &*redisson_lock("stock:7", "@");
    let batch_renewal = &*format!("EVAL \"return 1\" 2 stock:7 stock:8 30000 {OTHER} @");
    let unknown_attempt = "EVAL \"return redis.call('exists', KEYS[1])\" 1 stock:7 30000 @";
    let planned = "EVAL \"redis.call('lock', KEYS[1], '@', 'px', 9) \
                   redis.call('lock', KEYS[1], '@', 'px', 9, 'xx', 'final')\" 1 stock:7";
    let twice = "EVAL \"for _ = 1, 2 do redis.call('set', KEYS[1], '@', 'nx', 'px', 9) end\" 1 stock:lock";
    for requests in [
        &[(OWNER, redisson), (OTHER, redisson), (OWNER, batch_renewal)][..],
        &[(OWNER, redisson), (OTHER, redisson), (OWNER, unknown_attempt), (OWNER, UNLOCK)],
        &[("a", planned), ("b", LOCK), ("a", UNLOCK)],
        &[("1", SET), ("0", SET), ("1", "EVAL \"return 1\" 1 stock:7 @")],
        &[("web", twice), ("cron", "SETNX stock:lock @"), ("web", "DELIFEQ stock:lock @")],
        &[("a", LOCK), ("b", LOCK), ("", "CLIENT SETNAME holdfast-unlock"), ("a", UNLOCK)],
    ] {
        assert_eq!(play(requests), [0, 0], "{requests:?}");
    }
}

#[test]
fn the_history_adds_the_report_to_the_expired_hold() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["CLIENT SETNAME slow", "LOCK stock:7 a PX 5000"]);
    send(&mut stage, "B", &["CLIENT SETNAME next"]);
    stage.play(
        r#"
        B: LOCK stock:7 b PX 9000 BLOCK 0
        advance 5001
        B~ :
        advance 2999
        A: UNLOCK stock:7 a
        A= :0
        A: LOCKS HISTORY
        A~ [["key", "stock:7", .*"end", "expired", .*"client-name", "slow", .*"late", "overlap", "lease-ms", :5000, "took-ms", :8000, "returned-at", :1700000008000, "remedy", "Renew .* 8.0 s", "overlap-ms", :2999, "next-owner", "b", .*"next-client-name", "next"]]
        "#,
    );
    assert_eq!(ask(&mut stage, "A", "LOCKS HISTORY"), ask(&mut stage, "A", "LOCKS HISTORY OVERLAPS CLIENT slow"));
    send(&mut stage, "A", &["ACL SETUSER u on nopass ~cart:* +locks", "AUTH u x"]);
    assert!(listed(&mut stage, "LOCKS HISTORY OVERLAPS").is_empty());
}

#[test]
fn a_new_leader_reports_no_hold_whose_release_the_failover_may_have_delayed() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK before a PX 50", "LOCK during a PX 500", "LOCK after a PX 9000"]);
    stage.advance(100);
    stage.engine.view_mut().observation.restart(stage.clock.now());
    super::stats::pass(&mut stage, 9000);
    send(&mut stage, "A", &["MLOCK 3 before during after b PX 9000", "MUNLOCK 3 before during after a"]);
    assert_eq!(listed(&mut stage, "LOCKS HISTORY OVERLAPS"), ["after"]);
}

#[test]
fn hold_that_lock_max_hold_has_ended_is_blamed_on_that_rule() {
    let renew = "EVAL \"return redis.call('pexpire', KEYS[1], 30000)\" 1 stock:7";
    for watchdog in ["off", "stock:* 1s"] {
        let mut stage = Stage::with_options(&["--lock-max-hold", "stock:* 5s", "--lock-watchdog", watchdog]);
        send(&mut stage, "A", &[&redisson_lock("stock:7", OWNER)]);
        stage.advance(10_000);
        send(&mut stage, "A", &[renew]);
        super::stats::pass(&mut stage, 22_000);
        send(&mut stage, "B", &[&redisson_lock("stock:7", OTHER)]);
        send(&mut stage, "A", &[&format!("HEXISTS stock:7 {OWNER}")]);

        assert_eq!(listed(&mut stage, "LOCKS HISTORY"), ["stock:7"]);
        let report = ask(&mut stage, "A", "LOCKS HISTORY OVERLAPS");
        assert!(report.contains(r#""end", "max-hold""#) && report.contains("lock-max-hold ended this"), "{report}");
        assert!(!report.contains("watchdog") && !report.contains("No renewal"), "{report}");

        assert_eq!(stock(&mut stage, ["holds", "max-hold", "expired", "overlaps"]), [1, 1, 0, 1]);
        assert_eq!(lock_metrics(&mut stage.engine).expired, 0);
    }
}
