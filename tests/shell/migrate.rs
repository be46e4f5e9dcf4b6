//! `holdfast migrate`, with a second holdfast in the place of Redis. `redis-tests/migrate` has the other cases.

use super::{client, run, url};
use crate::harness::{Scratch, Server, command, free_port, info, wait_for};

#[test]
fn switch_moves_locks_waiters_and_subscribers() {
    let directory = Scratch::new("migrate");
    let source = Server::start(&[]);
    let target = Server::start(&["--appendonly", "yes", "--dir", directory.text()]);
    let port = free_port();
    let addresses = ["--listen", &format!("127.0.0.1:{port}"), "--from", &url(source.port), "--url", &url(target.port)];
    let proxy = Server::spawn(port, command().args(["migrate", "proxy"]).args(addresses));

    let [mut holder, mut worker, mut subscriber] = [(); 3].map(|()| proxy.connect());
    assert_eq!(holder.ask("SET lock:order a NX PX 600000"), "+OK");
    subscriber.ask("SUBSCRIBE news");
    worker.send("BRPOP jobs 0");
    wait_for("the worker waits", || info(&mut source.connect(), "blocked_clients") == "1");

    let switch = |option| run(&mut client(target.port, &format!("migrate switch --watch 0 --max-pause 60 {option}")));
    let dry_run = switch("--dry-run");
    assert!(dry_run.code == 0 && dry_run.output.contains("keys to move: 1 "), "{dry_run:?}");
    assert_eq!(target.connect().ask("EXISTS lock:order"), ":0");
    let switched = switch("--yes");
    assert!(switched.code == 0 && switched.output.contains("Switched 1 keys and 3 connections"), "{switched:?}");

    let mut direct = target.connect();
    let ttl_ms: i64 = direct.ask("PTTL lock:order")[1..].parse().expect("a number");
    assert!((600_000..=661_000).contains(&ttl_ms), "the copy adds the pause once: {ttl_ms}");
    assert_eq!(holder.ask("DEL lock:order"), ":1");
    assert_eq!(
        (direct.ask("EXISTS lock:order"), source.connect().ask("EXISTS lock:order")),
        (":0".into(), ":1".into())
    );
    assert_eq!((direct.ask("LPUSH jobs report"), direct.ask("PUBLISH news hello")), (":1".into(), ":1".into()));
    assert!(worker.reply().contains("report") && subscriber.reply().contains("hello"));
}
