//! The command must end before another owner can get the lock, whatever happens to the server or the wrapper.

use super::{Running, WAITS, is_held, state};
use crate::harness::{Server, process_status, send_signal, suspend, wait_for};
use nix::sys::signal::Signal;

/// Prints the id of a child that ignores SIGTERM. Reports SIGTERM itself, and continues.
const STUBBORN: &str = "trap '' TERM; sleep 60 & trap 'echo TERM' TERM; echo $!; while :; do wait; done";
const SHORT_LEASE: &str = "--ttl 3 --kill-after 0.7 k";

fn parent(pid: u32) -> u32 {
    process_status(pid, "PPid") as u32
}

#[test]
fn command_is_stopped_when_a_renewal_finds_the_lock_gone() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let script = "trap 'echo TERM; exit 0' TERM; echo $$; echo $HOLDFAST_OWNER; read line";
    let wrappers = ["deleted", "replaced", "retaken"].map(|key| {
        let (mut wrapper, _) = Running::holding(server.port, &format!("--ttl 4 --kill-after 1 {key}"), script);
        let owner = wrapper.line();
        let change = match key {
            "deleted" => "PING".to_owned(),
            "replaced" => format!("RPUSH {key} data"),
            _ => format!("LOCK {key} {owner} PX 60000"),
        };
        for request in ["MULTI", &format!("DEL {key}"), &change, "EXEC"] {
            assert!(!client.ask(request).starts_with('-'));
        }
        wrapper
    });
    for mut wrapper in wrappers {
        assert_eq!(wrapper.line(), "TERM");
        wrapper.end().assert_failure(76, "another client has released it");
    }
    assert!(!is_held(&server, "deleted"));
}

#[test]
fn loss_after_the_last_renewal_is_reported_too() {
    let server = Server::start(&[]);
    for words in ["--ttl 600 k", "--ttl 600 --hold-at-least 600 k"] {
        let (wrapper, _) = Running::holding(server.port, words, WAITS);
        assert_eq!(server.connect().ask("DEL k"), ":1");
        wrapper.finish().assert_failure(76, "the lock was lost");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn command_is_terminated_and_then_killed_if_the_server_hangs() {
    let server = Server::start(&[]);
    let (mut wrapper, child) = Running::holding(server.port, SHORT_LEASE, STUBBORN);
    suspend(server.pid());
    assert_eq!(wrapper.line(), "TERM");
    wrapper.end().assert_failure(76, &format!("not renewed in time: 127.0.0.1:{}: no reply", server.port));
    assert_eq!(state(child), None);
}

#[test]
#[cfg_attr(any(not(target_os = "linux"), feature = "portable"), ignore = "needs the code for Linux")]
fn command_of_a_stopped_wrapper_ends_before_the_next_owner_gets_the_lock() {
    let server = Server::start(&[]);
    let (mut wrapper, child) = Running::holding(server.port, SHORT_LEASE, STUBBORN);
    suspend(wrapper.child.id());
    assert!(server.connect().ask("LOCK k next PX 60000 BLOCK 9000").starts_with(':'));
    assert_eq!(state(child), None);
    assert_eq!(wrapper.line(), "TERM");
    wrapper.signal(Signal::SIGCONT);
    wrapper.end().assert_failure(76, "not renewed in time: this process was suspended");
    assert_eq!(server.connect().ask("UNLOCK k next"), ":1");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn command_of_a_killed_wrapper_is_killed_and_the_lease_stays() {
    let server = Server::start(&[]);
    let (wrapper, child) = Running::holding(server.port, "--ttl 600 k", STUBBORN);
    wrapper.signal(Signal::SIGKILL);
    wait_for("the command continues", || state(child).is_none());
    assert!(is_held(&server, "k"));
}

#[test]
#[cfg_attr(any(not(target_os = "linux"), feature = "portable"), ignore = "needs the code for Linux")]
fn command_does_not_outlive_its_guard() {
    let server = Server::start(&[]);
    let (wrapper, child) = Running::holding(server.port, "--ttl 600 a", STUBBORN);
    let guard = parent(parent(child));
    assert_eq!(parent(guard), wrapper.child.id());
    send_signal(guard, Signal::SIGKILL);
    wrapper.end().assert_failure(76, "the guard process has ended");
    wait_for("the command continues", || state(child).is_none());

    let (wrapper, command) = Running::holding(server.port, "--ttl 600 b", WAITS);
    suspend(wrapper.child.id());
    send_signal(parent(command), Signal::SIGKILL);
    wait_for("the command continues", || state(command).is_none());
}

#[test]
fn failed_release_is_only_a_warning() {
    let server = Server::start(&[]);
    let (wrapper, _) = Running::holding(server.port, "k", WAITS);
    assert_eq!(server.connect().ask("ACL SETUSER default -unlock"), "+OK");
    wrapper.finish().assert_failure(0, "warning: the lock stays until its lease ends: NOPERM");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn pattern_for_the_wrapper_does_not_match_the_guard() {
    let server = Server::start(&[]);
    let (_wrapper, command) = Running::holding(server.port, "k", WAITS);
    let words = std::fs::read_to_string(format!("/proc/{}/cmdline", parent(command))).expect("the guard runs");
    let line = words.replace('\0', " ");
    assert!(line.contains("lock-guard") && !line.contains("holdfast lock"), "{line}");
}

#[test]
fn release_by_an_operator_is_forced() {
    let server = Server::start(&[]);
    let (mut wrapper, _) = Running::holding(server.port, "k", "echo $$; echo $HOLDFAST_OWNER; read line");
    let mut operator = server.connect();
    assert_eq!(operator.ask(&format!("UNLOCK k {}", wrapper.line())), ":1");
    let history = operator.ask("LOCKS HISTORY");
    assert!(history.contains("forced"), "{history}");
}
