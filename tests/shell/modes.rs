//! Shared locks, semaphores, and several keys.

use super::{Running, WAITS, is_held, lock, run, wait_for_waiters};
use crate::harness::Server;

#[test]
fn readers_share_a_lock_and_a_writer_waits_for_all() {
    let server = Server::start(&[]);
    let [(first, _), (second, _)] = [(); 2].map(|()| Running::holding(server.port, "-n -s k", WAITS));
    let writer = Running::start(&mut lock(server.port, "k", "echo ran"));
    wait_for_waiters(&server, "k", 1);
    run(&mut lock(server.port, "-n -s k", "echo ran")).assert_is(75, "");
    first.finish().assert_is(0, "");
    wait_for_waiters(&server, "k", 1);
    second.finish().assert_is(0, "");
    writer.end().assert_is(0, "ran\n");
}

#[test]
fn limit_admits_so_many_commands() {
    let server = Server::start(&[]);
    let [(first, _), (second, _)] =
        ["-n --limit 2 k", "-n -s --limit 2 k"].map(|words| Running::holding(server.port, words, WAITS));
    run(&mut lock(server.port, "-n --limit 2 k", "echo ran")).assert_is(75, "");
    first.finish().assert_is(0, "");
    run(&mut lock(server.port, "-n --limit 2 --hold-at-least 600 k", "echo ran")).assert_is(0, "ran\n");
    run(&mut lock(server.port, "-n --limit 2 k", "echo ran")).assert_is(75, "");
    second.finish().assert_is(0, "");
}

#[test]
fn command_runs_with_all_keys_and_gets_the_token_of_each() {
    let server = Server::start(&[]);
    let (holder, _) = Running::holding(server.port, "b", WAITS);
    run(&mut lock(server.port, "-w 0.05 a b c", "echo ran")).assert_is(75, "");
    assert!(!is_held(&server, "a") && !is_held(&server, "c"));
    let script = "for n in '' _2 _3; do printenv HOLDFAST_KEY$n HOLDFAST_OWNER HOLDFAST_TOKEN$n; done; read line";
    let mut wrapper = Running::start(&mut lock(server.port, "c b a", script));
    wait_for_waiters(&server, "b", 1);
    holder.finish().assert_is(0, "");
    for expected in ["c", "b", "a"] {
        let [key, owner, token] = [(); 3].map(|()| wrapper.line());
        assert_eq!(key, expected);
        assert_eq!(server.connect().ask(&format!("LOCK {key} {owner} PX 30000 XX")), format!(":{token}"));
    }
    wrapper.finish().assert_is(0, "");
    assert_eq!(server.connect().ask("DBSIZE"), ":0");
}

#[test]
fn loss_of_one_key_stops_the_command_and_releases_the_others() {
    let server = Server::start(&[]);
    for mode in ["", "-s"] {
        let (wrapper, _) = Running::holding(server.port, &format!("{mode} --ttl 3 --kill-after 0.3 a b"), WAITS);
        assert_eq!(server.connect().ask("DEL b"), ":1");
        wrapper.end().assert_failure(76, "another client has released it");
        assert!(!is_held(&server, "a"));
    }
}
