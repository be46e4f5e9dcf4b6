//! Which strings count as locks.

use super::{ask, listed, send};
use crate::storage::journal::Memory;
use crate::testing::transcript::{Scratch, Stage, config_of};

/// Creates keys of each origin. Returns those that are locks.
fn create_keys(stage: &mut Stage) -> [&'static str; 8] {
    let requests = [
        "SETNX a:lock x",
        "SET b:OrderLock x NX",
        "SET c:lock x NX PX 600000",
        "SET c:lock renewed XX PX 600000",
        "SET c:lock renewed PX 600000",
        "PERSIST c:lock",
        "SETNX d:lock x",
        "PEXPIRE d:lock 600000",
        "EVAL \"redis.call('SET', 'e:lock', 'x', 'PX', 600000) redis.call('SET', 'lock:count', 2)\" 0",
        "SET jobs:1 x PX 600000",
        "SET JOBS:2 x NX",
        "SET jobs:data x",
        "SET blocklist:1 x EX 600",
        "SETEX blocklist:2 600 x",
        "SET blocklist:3 x",
        "EXPIRE blocklist:3 600",
        "SETNX blocklist:4 x",
        "SET blocklist:4 other EX 600",
        "SET seen:1 x NX EX 600",
    ];
    send(stage, "A", &requests);
    ["JOBS:2", "a:lock", "b:OrderLock", "c:lock", "d:lock", "e:lock", "jobs:1", "jobs:data"]
}

#[test]
fn name_and_origin_decide_also_after_each_kind_of_restart() {
    let dir = Scratch::new();
    let options = ["--lock-names", "*lock* jobs:*", "--enable-debug-command", "yes", "--dir", dir.text()];
    let mut stage = Stage::with_journal(config_of(&options), Box::new(Memory::keeping()));
    let locks = create_keys(&mut stage);
    for restart in ["PING", "DEBUG LOADAOF", "DEBUG RELOAD"] {
        send(&mut stage, "A", &[restart]);
        stage.advance(10);
        stage.assert_replays();
        stage.assert_reloads();
        assert_eq!(listed(&mut stage, "LOCKS LIST"), locks, "after {restart}");
        assert!(ask(&mut stage, "A", "LOCKS GET seen:1").contains(r#""owner", "x""#), "after {restart}");
    }
    assert_eq!(stage.engine.state().lock_count(), locks.len());
    stage.play("A: LOCKS GET blocklist:1\nA= nil\nA: SET blocklist:1 x PLAIN\nA= -ERR syntax error");
}

#[test]
fn a_lock_without_a_ttl_never_expires() {
    let mut stage = Stage::new();
    stage.play(
        r#"
        A: SETNX lock:job a
        A= :1
        advance 16000
        B: SETNX lock:job b
        B= :0
        B: SETNX lock:job b
        B= :0
        C: LOCKS GET lock:job
        C~ .*"held-ms", :16000, "renewed-ms", :16000, "left-ms", :-1, "client-id", :1, .*"waiters", :1, .*"holders", [["owner", "a", "token", nil, "left-ms", :-1, "client-id", :1,
        C: LOCKS SLOW
        C~ [["what", "hold", "key", "lock:job", .*
        A: PEXPIRE lock:job 5000
        A= :1
        C: LOCKS GET lock:job
        C~ .*"held-ms", :16000, "renewed-ms", :.*, "left-ms", :5000,
        A: PERSIST lock:job
        A= :1
        C: UNLOCK lock:job b
        C= :0
        C: UNLOCK lock:job a
        C= :1
        "#,
    );
}

#[test]
fn a_key_is_a_lock_while_others_keep_being_refused() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SET orders:42 a NX PX 60000", "SET seen:1 1 NX EX 600", "SET data 1"]);
    for _ in 0..5 {
        send(&mut stage, "A", &["SET seen:1 1 NX EX 600"]);
        send(&mut stage, "B", &["SET orders:42 b NX PX 60000", "SETNX data 2"]);
        send(&mut stage, "C", &["SET orders:42 c NX PX 60000"]);
        stage.advance(100);
    }
    send(&mut stage, "B", &["SET seen:1 1 NX EX 600"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["orders:42"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST WITHNX"), ["orders:42", "seen:1"]);
    stage.play(
        r#"
        A: DEL orders:42
        A= :1
        B: SET orders:42 b NX PX 60000
        B= +OK
        D: LOCKS LIST WITHTOTALS
        D~ ["locks", :1, "waiters", :1, "slow-ms", :10000, "found", [["key", "orders:42", .*"owner", "b", .*
        advance 1500
        D: LOCKS LIST WITHTOTALS
        D= ["locks", :0, "waiters", :0, "slow-ms", :10000, "found", []]
        D: LOCKS GET orders:42
        D~ .*"owner", "b", .*"held-ms", :15.*"waiters", :0
        advance 60000
        D: LOCKS HISTORY
        D~ [["key", "orders:42", "db", :0, "owner", "b", .*"waited-ms", :400, "end", "expired", .*], [.*"owner", "a", .*"released", .*]]
        "#,
    );
}

#[test]
fn an_awaited_string_is_ranked_by_its_age_and_is_on_one_page() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SET orders:42 a NX PX 60000"]);
    stage.advance(1600);
    send(&mut stage, "A", &["LOCK younger a PX 60000"]);
    stage.advance(160);
    send(&mut stage, "B", &["SET orders:42 b NX PX 60000"; 5]);

    assert_eq!(listed(&mut stage, "LOCKS LIST COUNT 1"), ["orders:42"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST CURSOR 0 WITHNX"), ["orders:42", "younger"]);
}

#[test]
fn existing_keys_follow_the_verdict_on_their_name() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SETNX job:1 stuck", "SETNX logins:1 0"]);
    send(
        &mut stage,
        "A",
        &["SETNX job:2 a", "DEL job:2", "SETNX logins:2 0", "INCR logins:2", "DEL logins:2"].repeat(2),
    );
    super::stats::pass(&mut stage, 11_000);
    assert_eq!([listed(&mut stage, "LOCKS LIST"), ask_slow(&mut stage)], [["job:1"]; 2]);
    send(&mut stage, "A", &["SETNX job:3 a", "SETNX job:4 a"]);
    super::stats::pass(&mut stage, 11_000);
    assert!(listed(&mut stage, "LOCKS LIST").is_empty() && ask_slow(&mut stage).is_empty());
}

fn ask_slow(stage: &mut Stage) -> Vec<String> {
    let reply = ask(stage, "A", "LOCKS SLOW");
    reply.split(r#""key", ""#).skip(1).filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())).collect()
}

#[test]
fn excluded_names_leave_the_view() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SETNX lock:old a", "CONFIG SET lock-names-exclude \"LOCK:* quiet:*\""]);
    send(&mut stage, "A", &["SET quiet:1 a NX PX 50", "LOCK quiet:2 a PX 50", "LOCK quiet:3 a PX 50 SHARED"]);
    stage.advance(100);
    for key in ["quiet:1", "quiet:2", "quiet:3"] {
        send(&mut stage, "B", &[&format!("LOCK {key} b PX 9000"), &format!("UNLOCK {key} a"), "SETNX lock:old b"]);
    }
    assert!(listed(&mut stage, "LOCKS LIST").is_empty() && listed(&mut stage, "LOCKS HISTORY").is_empty());
    assert!(
        !ask(&mut stage, "A", "LOCKS STATS").contains("quiet") && stage.engine.view().observation.totals.expired == 0
    );
}

#[test]
fn only_readable_keys_are_added_to_the_list() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SETNX mine 1", "SETNX secret 2", "ACL SETUSER u on nopass %R~mine +locks", "AUTH u x"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST WITHNX"), ["mine"]);
}

#[test]
fn value_of_an_awaited_string_needs_the_right_to_read_it() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SETNX cache:0 x", "DEL cache:0"].repeat(2));
    send(&mut stage, "A", &["SET session:1 secret1 NX", "SET cache:1 secret2 NX", "SET my:lock holder NX"]);
    stage.play("S: SUBSCRIBE redisson_lock__channel:{session:1}");
    for _ in 0..30 {
        send(&mut stage, "B", &["SET cache:1 secret3 NX"]);
        stage.advance(500);
    }
    send(&mut stage, "U", &["ACL SETUSER u on nopass +locks", "AUTH u x"]);
    for request in ["LOCKS LIST", "LOCKS LIST WITHNX", "LOCKS SLOW"] {
        let reply = ask(&mut stage, "U", request);
        assert!(!reply.contains("secret") && reply.contains("digest:") && !reply.contains("holder"), "{reply}");
        assert!(ask(&mut stage, "A", request).contains("secret2"), "{request}");
    }
}

#[test]
fn deleted_data_reach_neither_the_history_nor_the_statistics() {
    for (client, name, deletion) in
        [("A", "shop", "DEL paid:1"), ("B", "shop", "DEL paid:1"), ("B", "holdfast-unlock", "UNLOCK paid:1 record")]
    {
        let mut stage = Stage::new();
        send(&mut stage, "A", &["SET paid:1 record NX EX 900"]);
        send(&mut stage, client, &[&format!("CLIENT SETNAME {name}"), deletion]);
        stage.play("A: EXISTS paid:1\nA= :0\nA: LOCKS HISTORY\nA= []\nA: LOCKS STATS\nA~ .*\"found\", []]");
    }
}

#[test]
fn data_with_duplicates_are_marked_in_the_history_and_have_no_name() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["SET paid:1 record NX EX 900"]);
    send(&mut stage, "B", &["SET paid:1 duplicate NX EX 900"; 5]);
    super::stats::pass(&mut stage, 11_000);
    send(&mut stage, "B", &["SET paid:1 duplicate NX EX 900"; 5]);
    send(&mut stage, "A", &["DEL paid:1"]);
    super::stats::pass(&mut stage, 2000);

    stage.play("A: LOCKS HISTORY\nA~ [[\"key\", \"paid:1\", .*\"unconfirmed\", :1]]");
    stage.play("A: LOCKS STATS\nA~ .*\"found\", []]\nA: LOCKS SLOW\nA= []");
}
