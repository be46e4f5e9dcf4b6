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
    let released = holdfast("unlock k --yes --json").json();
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
    let url = format!("oncall@127.0.0.1:{}", server.port);
    let unlock = |words: &str| run(&mut client(server.port, &format!("unlock --url {url} -y {words}")));
    unlock("report").assert_failure(64, "2 holders: choose one with --owner");
    unlock("report --owner b").assert_is(0, "Released the hold of b on report.\n");
    unlock("report").assert_is(0, "Released the hold of a on report.\n");
    unlock("stuck:lock").assert_is(0, "Released the hold of a on stuck:lock.\n");
    unlock("data --owner a").assert_failure(1, "data is missing in database 0, or does not count as a lock");
    assert_eq!(admin.ask("KEYS *"), "[\"data\"]");
}

#[test]
fn a_hold_that_cannot_be_released_is_not_called_ended() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    for request in ["HSET lock worker 1", "HEXPIRE lock 600 FIELDS 1 worker", "EXPIRE lock 600"] {
        assert!(!admin.ask(request).starts_with('-'));
    }
    run(&mut client(server.port, "unlock lock --yes")).assert_failure(1, "is still listed, but the server cannot");
    assert_eq!(admin.ask("EXISTS lock"), ":1");
}

#[test]
fn a_revoked_job_ends_and_its_lock_stays_for_the_rest_of_the_lease() {
    let server = Server::start(&[]);
    let holdfast = |words: &str| run(&mut client(server.port, words));
    let (job, _) = Running::holding(server.port, "--ttl 600 k", WAITS);
    let revoked = holdfast("unlock k --revoke --yes --json").json();
    assert!(revoked["left-ms"].as_i64() > Some(300_000), "{revoked}");
    job.finish().assert_failure(76, "the lock was lost");
    let owner = format!("{} (revoked)", revoked["owner"].as_str().expect("an owner"));
    assert_eq!(holdfast("locks k --json").json()["lock"]["owner"], owner);
    assert!(holdfast("unlock k --revoke --yes").output.starts_with("Revoked the hold of"));
    holdfast("unlock k --yes").assert_is(0, &format!("Released the hold of {owner} on k.\n"));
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
    revoke(&format!("lease --url oncall@127.0.0.1:{}", server.port)).assert_failure(77, "lockrevoke");
    for key in ["lease", "session", "nx"] {
        assert_eq!(holder.ask(&format!("LOCKCHECK {key} a")), "+OK");
    }
}

#[test]
fn a_key_that_exists_is_never_reported_as_not_held() {
    let server = Server::start(&[]);
    let holdfast = |words: &str| run(&mut client(server.port, words));
    let mut admin = server.connect();
    for request in ["SET orders:42 a PX 600000", "HSET uniquejobs:5e:LOCKED a 1.5"] {
        assert!(!admin.ask(request).starts_with('-'));
    }
    for command in ["locks", "unlock --yes"] {
        holdfast(&format!("{command} orders:42"))
            .assert_failure(1, "exists in database 0, as a string that expires in");
        holdfast(&format!("{command} uniquejobs:5e:LOCKED")).assert_failure(1, "as a hash without a TTL");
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
    assert!(holder.ask("LOCK k worker-a PX 600000").starts_with(':'));
    for (takes_again, answer, result) in
        [(false, "\n", "nothing was changed"), (true, "y\n", "has ended meanwhile"), (false, "y\n", "Released")]
    {
        shell.press("$H unlock k\n");
        assert!(shell.expect("[y/N]").contains("worker-a"));
        if takes_again {
            assert!(holder.ask("UNLOCK k worker-a") == ":1" && holder.ask("LOCK k worker-a PX 600000") != "nil");
        }
        shell.press(answer);
        shell.expect(result);
        assert_eq!(is_held(&server, "k"), result != "Released");
    }
}
