//! Transactions and replacements just above `maxmemory`, where producers stop and workers continue.

use crate::base::limits::SCRIPT_GROWTH_BYTES;
use crate::testing::transcript::Stage;

const MAXMEMORY: u64 = 16 << 20;
/// What replacements may add.
const MARGIN_BYTES: u64 = MAXMEMORY / 16;

/// A server that has run these requests, and is full.
fn full_server(requests: &[String]) -> Stage {
    let mut stage = Stage::with_simulated_memory(&["--maxmemory", "16mb"]);
    requests.iter().for_each(|request| assert!(!stage.ask(request).starts_with('-'), "{request}"));
    stage.exceed_maxmemory(1);
    stage
}

/// Whether the transaction has run. It must run whole, or fail as a whole.
fn exec(stage: &mut Stage, requests: &[&str]) -> bool {
    let changes = stage.engine.dataset.recorder.dirty;
    for request in ["MULTI"].iter().chain(requests) {
        stage.ask(request);
    }
    let reply = stage.ask("EXEC");
    let is_aborted = reply.starts_with("-EXECABORT") && stage.engine.dataset.recorder.dirty == changes;
    assert!(is_aborted || reply.starts_with('[') && !reply.contains("OOM"), "{reply}");
    !is_aborted
}

fn job() -> String {
    "x".repeat(10_000)
}

#[test]
fn repeated_transaction_is_aborted_and_leaves_a_worker_its_margin() {
    let push = format!("LPUSH queue {}", job());
    let script = "EVAL \"return redis.call('rpush', 'log', 1)\" 0";
    for producer in [&[&*push][..], &["INCR sent", &push], &[script, &push], &["LOCK lock me PX 60000", &push]] {
        let mut stage = full_server(&["SET sent 0".to_owned()]);
        let count = (0..1000).take_while(|_| exec(&mut stage, producer)).count();
        assert!((1..=SCRIPT_GROWTH_BYTES / job().len() + 5).contains(&count), "{count}");
        assert!(exec(&mut stage, &["ZADD unacked_index 1 tag", &format!("HSET unacked tag {}", job())]));
    }
}

#[test]
fn each_job_that_is_popped_frees_room_although_transactions_have_pushed_the_last_ones() {
    let push = format!("LPUSH queue {}", job());
    let mut stage = full_server(&vec![push.clone(); 200]);
    while exec(&mut stage, &[&push]) {}

    let is_accepted = |_| {
        stage.ask("RPOP queue");
        stage.ask("SET result done") == "+OK"
    };
    assert!((1..=3).any(is_accepted));
}

#[test]
fn lock_that_the_reserve_cannot_take_aborts_its_transaction() {
    let mut stage = full_server(&["CONFIG SET lock-memory-reserve no".to_owned(), "SET held me PX 60000".to_owned()]);
    stage.exceed_maxmemory(4 * MARGIN_BYTES);
    assert!(!exec(&mut stage, &["LOCK new me PX 60000", "PEXPIRE held 60000"]));
    assert!(exec(&mut stage, &["PEXPIRE held 60000"]));
}

#[test]
fn replacement_counts_by_what_it_adds_until_the_margin_is_used_up() {
    let (old, new) = ("x".repeat(50_000), "y".repeat(60_000));
    for (create, replace) in [
        ("SET job:# $", "SET job:# $"),
        ("SET job:# $", "SETEX job:# 600 $"),
        ("SET job:# $", "GETSET job:# $"),
        ("HSET jobs # $", "HSET jobs # $"),
        ("SET job:# $", "EVAL \"return redis.call('set', KEYS[1], ARGV[1])\" 1 job:# $"),
    ] {
        let request = |text: &str, nth: usize, value: &str| text.replace('#', &nth.to_string()).replace('$', value);
        let mut stage = full_server(&(0..250).map(|nth| request(create, nth, &old)).collect::<Vec<_>>());
        let count = (0..250).take_while(|nth| !stage.ask(&request(replace, *nth, &new)).starts_with("-OOM")).count();
        assert!((100..120).contains(&count), "{count} of {replace}");
        assert!(stage.ask(&request(create, 250, "new")).starts_with("-OOM"), "{create}");
    }
}

/// As RQ does.
#[test]
fn worker_that_can_register_a_job_in_a_transaction_can_also_start_it() {
    let mut stage = full_server(&["HSET job status queued started none".to_owned()]);
    stage.exceed_maxmemory(MARGIN_BYTES + 50_000);
    assert!(exec(&mut stage, &["ZADD running 1 job"]));
    assert!(exec(&mut stage, &["HSET job status started started now"]));
}

#[test]
fn worker_that_cannot_start_a_job_cannot_file_it_as_failed() {
    let mut stage = full_server(&[format!("SET job {}", job()), "RPUSH active job".to_owned()]);
    let [start, fail] = ["active", "failed"].map(|state| format!("SET job {state}{}", job()));
    stage.exceed_maxmemory(MARGIN_BYTES + 50_000);
    assert!(stage.ask(&start).starts_with("-OOM"));
    assert!(!exec(&mut stage, &["LREM active 1 job", &fail]));
    assert!(exec(&mut stage, &[&format!("HSET unacked tag {}", job())]), "replacements leave this margin");

    stage.exceed_maxmemory(MARGIN_BYTES / 2);
    assert_eq!(stage.ask(&start), "+OK");
    assert!(exec(&mut stage, &["LREM active 1 job", &fail]));
}
