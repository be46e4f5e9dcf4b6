//! `holdfast lock` inside the command of another one.

use super::{Running, WAITS, client, lock, run, wait_for_waiters};
use crate::harness::{Server, wait_for};

const PROGRAM: &str = env!("CARGO_BIN_EXE_holdfast");

#[test]
fn wait_for_the_key_of_an_enclosing_wrapper_is_announced() {
    let server = Server::start(&[]);
    let announces = |script: &str| {
        let mut job = Running::start(&mut lock(server.port, "a", script));
        assert!(job.line().contains("waiting for a, which an enclosing `holdfast lock` holds"));
        wait_for_waiters(&server, "a", 1);
        job.signal(nix::sys::signal::Signal::SIGTERM);
        assert_eq!(job.end().code, 143);
    };
    announces(&format!("exec {PROGRAM} lock b -- {PROGRAM} lock a -- true 2>&1"));
    assert_eq!(server.connect().ask("ACL SETUSER job on nopass ~* +lock +unlock"), "+OK");
    announces(&format!("exec {PROGRAM} lock --url job@127.0.0.1:{} a -- true 2>&1", server.port));
}

#[test]
fn default_owner_begins_with_the_enclosing_one() {
    let server = Server::start(&[]);
    let owner = |words: &str, enclosing: &str| {
        run(lock(server.port, words, "echo $HOLDFAST_OWNER").env("HOLDFAST_OWNER", enclosing)).output
    };
    assert!(owner("k", "outer").starts_with("outer~~"));
    assert!(owner("--owner-prefix cron k", "outer").starts_with("cron:"));
    assert!([String::new(), "x".repeat(1020)].iter().all(|enclosing| !owner("k", enclosing).contains('~')));
}

#[test]
fn keys_in_opposite_order_are_reported_as_a_deadlock() {
    let server = Server::start(&[]);
    let mut jobs = [("db", "files"), ("files", "db")].map(|(outer, inner)| {
        Running::holding(server.port, outer, &format!("{WAITS}; exec {PROGRAM} lock {inner} -- true")).0
    });
    jobs.iter_mut().for_each(|job| job.write("\n"));
    wait_for("no deadlock is found", || server.connect().ask("LOCKS DEADLOCKS") != "[]");
    let report = run(&mut client(server.port, "locks --deadlocks")).output;
    assert!(["Deadlock found", " db ", " files "].iter().all(|part| report.contains(part)), "{report}");
}
