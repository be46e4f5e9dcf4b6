//! `holdfast unlock`.

use super::{Running, WAITS, client, is_held, run};
use crate::harness::Server;

#[test]
fn release_needs_a_confirmation_and_counts_as_forced() {
    let server = Server::start(&[]);
    let holdfast = |words: &str| run(&mut client(server.port, words));
    let (job, _) = Running::holding(server.port, "--ttl 600 k", WAITS);
    holdfast("unlock k").assert_failure(64, "--yes");
    holdfast("unlock k --yes --owner other").assert_failure(1, "other is not among the holders");
    assert!(is_held(&server, "k"));
    let released = holdfast("unlock k --now --yes --json").json();
    let hold = &holdfast("locks --history --json").json()[0];
    assert!(hold["end"] == "forced" && hold["owner"] == released["owner"], "{hold}");
    job.finish().assert_failure(76, "another client has released it");
    holdfast("unlock k --yes").assert_failure(1, "k is not held in database 0");
}

#[test]
fn only_one_holder_is_released_and_data_stay() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    for request in [
        "ACL SETUSER oncall on nopass ~* +locks +unlock",
        "LOCK report a PX 600000 SHARED",
        "LOCK report b PX 600000 SHARED",
        "SETNX stuck:lock a",
        "SET data a",
    ] {
        assert!(!admin.ask(request).starts_with('-'));
    }
    let url = format!("oncall:@127.0.0.1:{}", server.port);
    let unlock = |words: &str| run(&mut client(server.port, &format!("unlock --url {url} --now -y {words}")));
    unlock("report").assert_failure(64, "2 holders: choose one with --owner");
    unlock("report --owner b").assert_is(0, "Released the hold of b on report.\n");
    unlock("report").assert_is(0, "Released the hold of a on report.\n");
    unlock("stuck:lock").assert_is(0, "Released the hold of a on stuck:lock.\n");
    unlock("data --owner a").assert_failure(1, "data is missing in database 0, or does not count as a lock");
    assert_eq!(admin.ask("KEYS *"), "[\"data\"]");
}

#[test]
fn string_that_may_be_data_is_labelled_and_needs_more_than_yes() {
    const RECORD: &str = "SET idempotency:8841 paid NX PX 600000";
    let server = Server::start(&[]);
    let (holdfast, mut admin) = (|words: &str| run(&mut client(server.port, words)), server.connect());

    for confirmation in ["--owner paid", "--delete"] {
        assert_eq!(admin.ask(RECORD), "+OK");
        for words in ["locks --with-nx", "locks idempotency:8841"] {
            assert!(holdfast(words).errors.contains("not known to be locks, and may be data: idempotency:8841"));
        }
        holdfast("unlock idempotency:8841 --yes").assert_failure(64, "add --owner VALUE or --delete");
        holdfast("unlock idempotency:8841 --yes --now").assert_failure(64, "Its value will be deleted");
        holdfast("unlock idempotency:8841 --delete").assert_failure(64, "confirm with --yes");
        assert_eq!(admin.ask("DBSIZE"), ":1");

        let done = holdfast(&format!("unlock idempotency:8841 --yes {confirmation}"));
        assert!(done.output == "Deleted idempotency:8841.\n" && done.errors.contains("will be deleted"), "{done:?}");
        assert_eq!(admin.ask("DBSIZE"), ":0");
    }
}

#[test]
fn empty_table_says_what_it_cannot_see() {
    let server = Server::start(&[]);
    for (words, message) in [
        ("locks", "--with-nx lists all of them"),
        ("locks --with-nx", "strings that you may not read"),
        ("locks --history", "did not know to be locks"),
        ("locks --overlaps", "did not know to be locks"),
        ("locks settle:1", "did not know to be locks"),
    ] {
        let done = run(&mut client(server.port, words));
        assert!(done.errors.contains(message), "{done:?}");
    }
}

#[test]
fn each_listed_lock_is_released_by_the_name_that_is_shown() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    for (request, name) in [
        (r#"SET users~lock "" NX"#, "users~lock"),
        (r#"SET "\xac\xed\x00\x05t\x00\x06lock:7" a NX"#, "lock:7 (Java-serialized)"),
        (r#"SET "lock:\n\xff" a NX"#, r"lock:\n\xff"),
        ("HSET lock:row xid 7a branch 8b", "lock:row"),
    ] {
        assert!(!admin.ask(request).starts_with('-'));
        assert!(run(&mut client(server.port, "locks")).output.contains(name), "{name}");
        for command in ["locks", "unlock --yes"] {
            let done = run(client(server.port, command).arg(name));
            assert!(done.output.contains(name), "{command} {name}: {}", done.errors);
        }
        assert_eq!(admin.ask("DBSIZE"), ":0");
    }
}

#[test]
fn key_with_a_hash_leads_to_its_lock_and_then_to_its_history() {
    const KEY: &str = "order:0b6c4f0e-8d0a-4a57-9c39-3f1f6f0f4a11";
    const HASHED: &str = "order:<sha256:b3134c1c>";
    let server = Server::start(&[]);
    let mut admin = server.connect();
    let holdfast = |words: &str| run(&mut client(server.port, words));
    for key in [KEY, "order:123456789"] {
        assert!(admin.ask(&format!("LOCK {key} a SESSION")).starts_with(':'));
    }

    let shown = holdfast(&format!("locks {HASHED}")).output;
    assert!(shown.contains(KEY) && shown.contains("session") && !shown.contains("ago"), "{shown}");
    holdfast(&format!("unlock {HASHED}")).assert_failure(64, &format!("stands for {KEY} in database 0"));
    holdfast("unlock order:<sha256:00000000> --yes").assert_failure(1, "is not held");
    assert!(holdfast(&format!("unlock {HASHED} --yes")).output.contains(KEY));
    assert_eq!(admin.ask("KEYS *"), "[\"order:123456789\"]");

    holdfast(&format!("unlock {HASHED} --yes")).assert_failure(1, &format!("{KEY} is not held"));
    assert_eq!(holdfast(&format!("locks {HASHED} --history --json")).json()[0]["key"], KEY);
}

#[test]
fn revocation_of_a_reader_says_nothing_of_the_next_owner() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    for owner in ["a", "b"] {
        assert!(admin.ask(&format!("LOCK k {owner} PX 600000 SHARED")).starts_with(':'));
    }
    let output = run(&mut client(server.port, "unlock k --owner a --yes")).output;
    assert!(output.ends_with("and another owner still holds the lock.\n"), "{output}");
}

#[test]
fn absent_waiters_are_removed_from_a_free_fair_lock() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    assert_eq!(admin.ask("RPUSH redisson_lock_queue:{k} 5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47"), ":1");
    assert!(run(&mut client(server.port, "locks k")).output.contains("nobody listens"));
    run(&mut client(server.port, "unlock k")).assert_failure(64, "--yes");
    run(&mut client(server.port, "unlock k --yes")).assert_is(0, "Removed 1 waiter from the queue of k.\n");
    assert_eq!(admin.ask("DBSIZE"), ":0");
}

#[test]
fn json_cannot_control_the_terminal() {
    let server = Server::start(&[]);
    assert!(server.connect().ask("LOCK k a\u{9b}\u{202e} PX 600000").starts_with(':'));
    for words in ["locks", "locks k", "unlock k --yes", "locks --history"] {
        let output = run(&mut client(server.port, &format!("{words} --json"))).output;
        assert!(output.contains(r"a\u009b\u202e") && output.is_ascii(), "{output}");
    }
}

#[test]
fn a_revoked_job_ends_and_its_lock_stays_for_the_rest_of_the_lease() {
    let server = Server::start(&[]);
    let holdfast = |words: &str| run(&mut client(server.port, words));
    let (job, _) = Running::holding(server.port, "--ttl 600 k", WAITS);
    let revoked = holdfast("unlock k --yes --json").json();
    assert!(revoked["left-ms"].as_i64() > Some(300_000), "{revoked}");
    job.finish().assert_failure(76, "the lock was lost");
    let owner = format!("{} (revoked)", revoked["owner"].as_str().expect("an owner"));
    assert_eq!(holdfast("locks k --json").json()["lock"]["owner"], owner);
    assert!(holdfast("unlock k --revoke --yes").output.starts_with("Revoked the hold of"));
    let again = holdfast("unlock k").output;
    assert!(again.contains("The next owner can get the lock in 9m") && again.contains("add --now"), "{again}");
    holdfast("unlock k --now --yes").assert_is(0, &format!("Released the hold of {owner} on k.\n"));
}

#[test]
fn only_a_lease_can_be_revoked_and_only_with_the_permission() {
    let server = Server::start(&[]);
    let mut holder = server.connect();
    for request in [
        "ACL SETUSER oncall on nopass ~* +locks +unlock",
        "LOCK lease a PX 600000",
        "LOCK session a SESSION",
        "SETNX nx a",
    ] {
        assert!(!holder.ask(request).starts_with('-'));
    }
    let revoke = |words: &str| run(&mut client(server.port, &format!("unlock --revoke -y {words}")));
    revoke("session").assert_failure(1, "would not be told. Stop it");
    revoke("nx").assert_failure(1, "would not be told. Stop it");
    revoke(&format!("lease --url oncall:@127.0.0.1:{}", server.port)).assert_failure(77, "lockrevoke");
    for key in ["lease", "session", "nx"] {
        assert_eq!(holder.ask(&format!("LOCKCHECK {key} a")), "+OK");
    }
}

#[test]
fn a_key_that_exists_is_never_reported_as_not_held() {
    let server = Server::start(&[]);
    let holdfast = |words: &str| run(&mut client(server.port, words));
    let mut admin = server.connect();
    for request in ["SET orders:42 a PX 600000", "HSET uniquejobs:5e:QUEUED a 1.5"] {
        assert!(!admin.ask(request).starts_with('-'));
    }
    for command in ["locks", "unlock --yes"] {
        holdfast(&format!("{command} orders:42"))
            .assert_failure(1, "exists in database 0, as a string that expires in");
        holdfast(&format!("{command} uniquejobs:5e:QUEUED")).assert_failure(1, "as a hash without a TTL");
    }
    assert!(holdfast("locks orders:42 --json").output.contains(r#""type": "string""#));
    assert_eq!(admin.ask("CONFIG SET lock-names orders:*"), "+OK");
    holdfast("unlock --yes orders:42").assert_is(0, "Released the hold of a on orders:42.\n");
}

#[test]
#[cfg(target_os = "linux")]
fn answer_applies_only_to_the_hold_that_was_shown() {
    let server = Server::start(&[]);
    let (mut shell, mut holder) = (super::terminal::Shell::start(&server), server.connect());
    assert_eq!(holder.ask("SET k worker-a NX PX 600000"), "+OK");
    for (takes_again, answer, result) in
        [(false, "\n", "nothing was changed"), (true, "y\n", "has ended meanwhile"), (false, "y\n", "Deleted")]
    {
        shell.press("$H unlock k\n");
        let question = shell.expect("[y/N]");
        assert!(question.contains("worker-a") && question.contains("Its value will be deleted"), "{question}");
        if takes_again {
            assert!(holder.ask("UNLOCK k worker-a") == ":1" && holder.ask("SET k worker-a NX PX 600000") == "+OK");
        }
        shell.press(answer);
        shell.expect(result);
        assert_eq!(holder.ask("EXISTS k") == ":1", result != "Deleted");
    }
}
