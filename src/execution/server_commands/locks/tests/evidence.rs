//! Which locks are certain, which may be stuck, and what the metrics learn of them.

use super::stats::pass;
use super::{OTHER, OWNER, RELEASE, ask, listed, redisson_lock, send};
use crate::execution::server_commands::lock_totals;
use crate::testing::transcript::Stage;

/// A server on which `reset:20` has been held for long, after `release` has deleted 20 other keys (`#`) of that name.
fn after_releases(release: &str, value: &str) -> Stage {
    let mut stage = Stage::new();
    for nth in 0..=20 {
        send(&mut stage, "A", &[&format!("SET reset:{nth} {value} NX EX 900")]);
        if nth < 20 {
            send(&mut stage, "A", &[&release.replace('#', &format!("reset:{nth}")).replace('@', value)]);
        }
    }
    pass(&mut stage, 11_000);
    stage
}

fn labels(stage: &mut Stage) -> Vec<String> {
    lock_totals(&mut stage.engine).into_iter().map(|(label, _)| label).collect()
}

#[test]
fn releases_that_compare_an_owner_make_a_lock_certain_but_its_key_is_shortened() {
    for release in [&format!("EVAL \"{RELEASE}\" 1 # @"), "DELIFEQ # @", "DELEX # IFEQ @"] {
        let mut stage = after_releases(release, OWNER);
        assert!(!ask(&mut stage, "A", "LOCKS LIST").contains("likely"), "{release}");
        assert_eq!(listed(&mut stage, "LOCKS LIST"), ["reset:20"]);
        assert!(ask(&mut stage, "A", "LOCKS SLOW REDACT").contains(r#""key", "reset:<sha256:"#), "{release}");
        assert_eq!(labels(&mut stage), ["reset:*", "other"]);
    }
}

#[test]
fn other_releases_make_a_likely_lock_until_lock_names_confirms_it() {
    for (release, value) in [
        ("DEL #", OWNER),
        ("DELEX # IFNE x", OWNER),
        ("EVAL \"return redis.call('del', KEYS[1])\" 1 # x", OWNER),
        // The script of a job queue, which finds the key for deduplication by itself.
        ("EVAL \"return redis.call('get', '#') == ARGV[1] and redis.call('del', '#')\" 1 queue @", OWNER),
        // A one-time code.
        (&format!("EVAL \"{RELEASE}\" 1 # @"), "493817"),
    ] {
        let mut stage = after_releases(release, value);
        for request in ["LOCKS LIST", "LOCKS GET reset:20", "LOCKS SLOW", "LOCKS STATS"] {
            assert!(ask(&mut stage, "A", request).contains(r#""likely", :1"#), "{request} after {release}");
        }
        assert_eq!(ask(&mut stage, "A", "LOCKS SLOW REDACT"), "[]");

        send(&mut stage, "B", &["SET reset:20 impatient NX EX 900"; 2]);
        pass(&mut stage, 2000);
        assert!(ask(&mut stage, "A", "LOCKS STATS").contains(r#""gave-up", :1"#));
        assert!(matches!(&lock_totals(&mut stage.engine)[..], [(_other, counts)] if counts.gave_up == 0));

        send(&mut stage, "A", &["CONFIG SET lock-names reset:*"]);
        pass(&mut stage, 1000);
        let label = format!(r#""key", "reset:{}""#, crate::base::secrets::hash_of(b"reset:20"));
        assert!(ask(&mut stage, "A", "LOCKS SLOW REDACT").contains(&label));
        assert!(!ask(&mut stage, "A", "LOCKS STATS").contains("likely"));
    }
}

#[test]
fn a_long_hold_is_stuck_only_with_waiters_or_without_a_ttl() {
    let redisson = redisson_lock("lock", OWNER);
    for (take, attempt, is_stuck) in [
        ("SET lock a NX EX 900", "PING", false),
        ("LOCK lock a PX 900000", "PING", false),
        ("LOCK lock a SESSION", "PING", false),
        ("SET lock a NX EX 900", "SET lock b NX EX 900", true),
        ("SETNX lock a", "PING", true),
        (&redisson, "PING", false),
    ] {
        let mut stage = Stage::new();
        send(&mut stage, "A", &[take]);
        for (ms, expected) in [(1000, false), (10_000, is_stuck)] {
            pass(&mut stage, ms);
            send(&mut stage, "B", &[attempt; 2]);
            for request in ["LOCKS LIST", "LOCKS SLOW REDACT"] {
                assert_eq!(ask(&mut stage, "A", request).contains(r#""stuck", :1"#), expected, "{request}: {take}");
            }
        }
    }
}

#[test]
fn a_renewed_lock_of_redisson_is_stuck_once_it_refuses_a_caller_past_its_lease() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &[&redisson_lock("job", OWNER)]);

    let attempt = redisson_lock("job", OTHER);
    for (request, is_stuck) in [(&attempt[..], false), ("PING", false), (&attempt, true), ("PING", true)] {
        send(&mut stage, "A", &["PEXPIRE job 30000"]);
        send(&mut stage, "B", &[request]);
        pass(&mut stage, 20_000);
        assert_eq!(ask(&mut stage, "A", "LOCKS SLOW").contains(r#""stuck", :1"#), is_stuck);
    }
}

#[test]
fn the_age_of_a_group_of_locks_does_not_make_it_stuck() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &[&format!("HSET g a {OWNER} a:{OWNER}:lock_count 1"), "PEXPIRE g 30000"]);
    pass(&mut stage, 11_000);
    send(&mut stage, "B", &["SUBSCRIBE redisson_lock__channel:{g}"]);

    let list = ask(&mut stage, "A", "LOCKS LIST");
    assert!(list.contains(r#""waiters", :1"#) && !list.contains("stuck"), "{list}");
}

#[test]
fn older_holds_of_its_name_do_not_hide_a_stuck_lock() {
    let mut stage = Stage::new();
    (1..300).for_each(|nth| send(&mut stage, "A", &[&format!("SET lock:{nth} a NX EX 900")]));
    pass(&mut stage, 1000);
    send(&mut stage, "A", &["SETNX lock:0 a"]);
    pass(&mut stage, 11_000);
    assert!(ask(&mut stage, "A", "LOCKS SLOW COUNT 1").contains(r#""key", "lock:0""#));
}

#[test]
fn the_overlap_of_a_leader_has_a_label_and_counts_from_its_last_renewal() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &[&format!("SET redbeat::lock {OWNER} NX PX 5000")]);
    for _ in 0..20 {
        pass(&mut stage, 3000);
        send(&mut stage, "A", &["PEXPIRE redbeat::lock 5000"]);
    }
    stage.advance(7000);
    send(&mut stage, "B", &[&format!("SET redbeat::lock {OTHER} NX PX 5000")]);
    send(&mut stage, "A", &[&format!("DELIFEQ redbeat::lock {OWNER}")]);

    let report = ask(&mut stage, "A", "LOCKS HISTORY OVERLAPS");
    assert!(report.contains("No renewal came for 7.0 s."), "{report}");
    assert_eq!(labels(&mut stage), ["redbeat::lock", "other"]);
}

#[test]
fn a_late_deletion_is_no_renewal() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["LOCK job a PX 1000", "CLIENT PAUSE 3000 WRITE"]);
    stage.advance(4000);
    send(&mut stage, "A", &["UNLOCK job a"]);
    assert!(ask(&mut stage, "A", "LOCKS HISTORY").contains("Renew the lease while the work runs"));
}
