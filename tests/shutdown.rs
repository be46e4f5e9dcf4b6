//! A single server drains its connections before it ends.

use crate::harness::{Connection, Scratch, Server, info, send_signal, wait_for};
use nix::sys::signal::Signal;
use std::sync::Barrier;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(20);
const CLIENTS: usize = 4;

/// Increments `key` until the server stops. Returns the last result.
fn count(mut client: Connection, key: usize, started: &Barrier) -> String {
    let request = format!("INCR {key}");
    let mut last = client.ask(&request);
    started.wait();
    while let Some(reply) = client.ask_within(&request, SOON).filter(|reply| !reply.starts_with("-LOADING")) {
        last = reply;
    }
    last
}

#[test]
fn each_stored_write_has_its_reply() {
    let stops: [fn(&Server); 2] =
        [|server| send_signal(server.pid(), Signal::SIGTERM), |server| server.connect().send("SHUTDOWN")];
    for (stop, storage) in
        stops.into_iter().flat_map(|stop| [(stop, ["--appendonly", "yes"]), (stop, ["--save", "900 1"])])
    {
        let dir = Scratch::new("drain");
        let start = || Server::start(&[&["--dir", dir.text()][..], &storage].concat());
        let (mut server, started) = (start(), &Barrier::new(CLIENTS + 1));

        let results: Vec<_> = std::thread::scope(|scope| {
            let spawn = |key| {
                // The drain refuses the requests of a client without a name, and runs those of the others.
                let mut client = server.connect();
                assert!(key % 2 == 0 || client.ask("CLIENT SETINFO lib-name named") == "+OK");
                scope.spawn(move || count(client, key, started))
            };
            let threads: Vec<_> = (0..CLIENTS).map(spawn).collect();
            started.wait();
            stop(&server);
            threads.into_iter().map(|thread| thread.join().expect("it has counted")).collect()
        });
        assert!(server.end_within(SOON).expect("it ends").success());

        let server = start();
        let stored: Vec<_> = (0..CLIENTS).map(|key| server.connect().ask(&format!("INCRBY {key} 0"))).collect();
        assert_eq!(stored, results, "with {storage:?}");
    }
}

#[test]
fn client_that_does_not_read_does_not_prolong_a_stop() {
    let mut server = Server::start(&[]);
    let (mut stalled, mut other) = (server.connect(), server.connect());
    assert_eq!(stalled.ask("SETRANGE long 30000000 x"), ":30000001");
    stalled.send("GET long");
    wait_for("the reply is not pending", || info(&mut other, "keyspace_hits") == "1");

    send_signal(server.pid(), Signal::SIGTERM);
    // The time limit of the whole drain is longer.
    assert!(server.end_within(Duration::from_secs(4)).expect("it ends").success());
}

/// Returns the holder of a lock, and a client that waits for it.
fn holder_and_waiter(server: &Server) -> [Connection; 2] {
    let [mut holder, mut waiter] = [server.connect(), server.connect()];
    assert!(holder.ask("LOCK job a PX 600000").starts_with(':'));
    waiter.send("LOCK job b PX 1000 BLOCK 0");
    wait_for("the client does not wait", || info(&mut holder, "blocked_clients") == "1");
    [holder, waiter]
}

#[test]
fn only_nosave_and_now_omit_the_drain() {
    for (request, drains) in [("SHUTDOWN", true), ("SHUTDOWN NOSAVE", false), ("SHUTDOWN NOW", false)] {
        let mut server = Server::start(&[]);
        let [mut holder, mut waiter] = holder_and_waiter(&server);
        holder.send(request);
        assert_eq!(waiter.reply_within(SOON).is_some_and(|reply| reply.starts_with("-LOADING")), drains, "{request}");
        assert_eq!(holder.reply_within(SOON), None);
        assert!(server.end_within(SOON).expect("it ends").success());
    }
}

#[test]
fn failed_save_closes_no_connection() {
    let dir = Scratch::new("failed-save");
    let server = Server::start(&["--dir", dir.text(), "--save", "900 1"]);
    let [mut holder, mut waiter] = holder_and_waiter(&server);
    std::fs::create_dir(dir.path().join("dump.rdb")).expect("no file can replace it");

    assert!(holder.ask("SHUTDOWN").starts_with("-ERR Errors trying to SHUTDOWN"));
    assert_eq!(holder.ask("UNLOCK job a"), ":1");
    assert!(waiter.reply().starts_with(':'));
}
