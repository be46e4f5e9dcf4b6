//! What clients see while the leader changes as planned, and while their node stops.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON, ask};
use crate::harness::{Connection, free_port, info, send_signal, wait_for};
use crate::http::request;
use nix::sys::signal::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

fn start(name: &str, options: Vec<String>) -> Cluster {
    let cluster = Cluster::start(name, options);
    for (port, _) in &cluster.ports {
        wait_for("a leader", || ask(&mut Connection::to(*port), "PING").as_deref() == Some("+PONG"));
    }
    cluster
}

fn fail_over(cluster: &Cluster) {
    cluster.make_leader((cluster.leader() + 1) % 3);
}

/// Runs `work` for each client, again and again, during so many changes.
fn during_failovers<C: Send>(cluster: &Cluster, changes: usize, clients: Vec<C>, work: impl Fn(&mut C) + Sync) {
    let (ends, work) = (&AtomicBool::new(false), &work);
    std::thread::scope(|scope| {
        for mut client in clients {
            scope.spawn(move || {
                while !ends.load(Ordering::Relaxed) {
                    work(&mut client);
                }
                work(&mut client);
            });
        }
        let changed = scope.spawn(|| (0..changes).for_each(|_| fail_over(cluster))).join();
        ends.store(true, Ordering::Relaxed);
        changed.expect("other nodes lead");
    });
}

fn assert_exact_counts(cluster: &Cluster, connect: impl Fn(usize) -> Connection) {
    during_failovers(cluster, 20, (0..6).map(|n| (n, connect(n % 3), 0)).collect(), |(n, client, count)| {
        *count += 1;
        assert_eq!(ask(client, &format!("INCR count{n}")), Some(format!(":{count}")));
    });
}

#[test]
fn plain_sockets_count_through_twenty_failovers() {
    let cluster = start("planned-plain", vec!["--io-threads".to_owned(), "2".to_owned()]);
    assert_exact_counts(&cluster, |node| Connection::to(cluster.ports[node].0));
}

#[test]
fn connections_and_offset_continue_after_a_node_has_lost_writes() {
    let mut cluster = start("planned-past", Vec::new());
    let old = cluster.leader();
    let (followers, mut writer) = ([(old + 1) % 3, (old + 2) % 3], Connection::to(cluster.ports[old].0));
    followers.into_iter().for_each(|node| cluster.kill(node));
    writer.send_raw(&b"INCR lost\r\n".repeat(500));
    assert!(writer.is_closed_within(SOON));
    cluster.kill(old);
    followers.into_iter().for_each(|node| cluster.start_node(node));
    let (mut client, mut offset) = (cluster.connect_to_leader(), 0);
    cluster.start_node(old);
    for node in [old, followers[0], old, followers[1]] {
        cluster.make_leader(node);
        let before = std::mem::replace(&mut offset, info(&mut client, "master_repl_offset").parse().expect("a number"));
        assert!(before < offset, "the offset falls from {before} to {offset}");
    }
    assert_eq!(client.ask("EXISTS lost"), ":0");
}

#[test]
fn tls_sockets_count_through_twenty_failovers() {
    let certificates = Certificates::new();
    let options = [certificates.args(0, "no"), vec!["--tls-cluster".to_owned(), "yes".to_owned()]].concat();
    let cluster = start("planned-tls", options);
    assert_exact_counts(&cluster, |node| certificates.connect(cluster.tls_ports[node], None));
}

#[test]
fn pipelines_lose_no_byte() {
    let cluster = start("planned-pipelines", Vec::new());
    let connect = |node: usize| BufReader::new(TcpStream::connect(("127.0.0.1", cluster.ports[node].0)).expect("open"));
    let text = "x".repeat(50_001);
    during_failovers(&cluster, 9, (0..3).map(|node| (node, connect(node), 0)).collect(), |(node, client, count)| {
        let requests = format!("INCR count{node}\r\n*2\r\n$4\r\nECHO\r\n${}\r\n{text}\r\n", text.len());
        client.get_mut().set_read_timeout(Some(SOON)).expect("an option");
        client.get_mut().write_all(requests.repeat(200).as_bytes()).expect("open");
        for _ in 0..200 {
            *count += 1;
            let lines: Vec<_> = client.lines().take(3).map(|line| line.expect("open")).collect();
            assert!(lines == [&*format!(":{count}"), "$50001", &text], "request {count}: {:?}", lines.first());
        }
    });
}

#[test]
fn subscribers_get_each_message_once() {
    let cluster = start("planned-messages", Vec::new());
    let mut subscribers = [0, 1, 2].map(|node| Connection::to(cluster.ports[node].0));
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.ask("SUBSCRIBE news")));
    let mut count = 0;
    during_failovers(&cluster, 9, vec![(cluster.connect_to_leader(), &mut count)], |(publisher, count)| {
        assert_eq!(ask(publisher, &format!("PUBLISH news {count}")).as_deref(), Some(":3"));
        **count += 1;
    });
    for subscriber in &mut subscribers {
        (0..count).for_each(|n| assert_eq!(subscriber.reply(), format!("[\"message\", \"news\", \"{n}\"]")));
    }
}

#[test]
fn state_of_a_connection_carries_over() {
    let cluster = start("planned-state", vec!["--lock-session-timeout".to_owned(), "600".to_owned()]);
    let mut other = cluster.connect_to_leader();
    other.ask("ACL SETUSER app on >secret ~app:* &* +@all");
    // The node leads before the change, after it, or not at all.
    let port = cluster.ports[0].0;
    for round in 1..=3 {
        let [mut user, mut watcher, mut cache, mut holder, mut waiter, mut monitor] = [port; 6].map(Connection::to);
        user.ask("HELLO 3 AUTH app secret SETNAME worker");
        let [id, ..] = ["CLIENT ID", "SELECT 3", "MULTI", "INCR app:count"].map(|request| user.ask(request));
        user.send_raw(b"*1\r\n$4\r\nEX");
        let mut outdated = Connection::to(port);
        drop([watcher.ask("WATCH key"), outdated.ask("WATCH key")]);
        drop(["HELLO 3", "CLIENT TRACKING ON", "GET key"].map(|request| cache.ask(request)));
        assert!(holder.ask(&format!("LOCK job{round} a SESSION")).starts_with(':'));
        waiter.send(&format!("LOCK job{round} b PX 1000 BLOCK 0"));
        wait_for("the waiter", || info(&mut other, "blocked_clients") == "1");
        monitor.ask("MONITOR");

        fail_over(&cluster);

        user.send_raw(b"EC\r\n");
        assert_eq!((user.reply(), user.ask("CLIENT ID")), (format!("[:{round}]"), id));
        let shown = user.ask("CLIENT INFO");
        assert!(["name=worker", "db=3", "user=app", "resp=3"].iter().all(|field| shown.contains(field)), "{shown}");
        assert!(user.ask("GET key").starts_with("-NOPERM"));
        assert_eq!([watcher.ask("MULTI"), watcher.ask("EXEC")], ["+OK", "[]"]);
        assert_eq!(cache.reply(), ">[\"invalidate\", nil]");
        cache.ask("GET key");
        other.ask("SET key value");
        assert_eq!([outdated.ask("MULTI"), outdated.ask("EXEC")], ["+OK", "*nil"]);
        assert_eq!(cache.reply(), ">[\"invalidate\", [\"key\"]]");
        while !monitor.reply().ends_with("\"SET\" \"key\" \"value\"") {}
        assert_eq!(info(&mut other, "blocked_clients"), "1");
        drop(holder);
        assert!(waiter.reply().starts_with(':'));
    }
}

#[test]
fn failover_gives_no_permissions() {
    let mut cluster = Cluster::new("planned-permissions", Vec::new());
    (1..3).for_each(|node| cluster.start_node(node));
    cluster.options = ["--user", "local", "on", ">secret", "~*", "+@all"].map(str::to_owned).to_vec();
    cluster.start_node(0);
    cluster.make_leader(0);
    let mut local = cluster.connect_to_leader();
    assert_eq!(local.ask("AUTH local secret"), "+OK");
    cluster.make_leader(1);
    assert_eq!(ask(&mut local, "PING"), None, "the files of the new leader lack this user");

    let mut administrator = Connection::to(cluster.sentinel_ports[1]);
    administrator.ask("PING");
    assert_eq!(cluster.connect_to_leader().ask("CONFIG SET requirepass secret"), "+OK");
    let mut strangers = [0, 1, 2].map(|node| Connection::to(cluster.ports[node].0));
    assert!(strangers.iter_mut().all(|stranger| stranger.ask("GET key").starts_with("-NOAUTH")));
    wait_for("another leader", || ask(&mut administrator, "FAILOVER").as_deref() == Some("+OK"));
    assert!(strangers.iter_mut().all(|stranger| stranger.ask("GET key").starts_with("-NOAUTH")));
}

#[test]
fn request_of_a_client_that_switches_is_not_executed() {
    let options = ["--lock-session-timeout", "600", "--sentinel-open-lookup", "yes"];
    let cluster = start("planned-switch", options.map(String::from).into());
    let port = cluster.sentinel_ports[(cluster.leader() + 1) % 3];
    let mut administrator = Connection::to(port);
    let [mut switches, mut stays] = [(); 2].map(|()| cluster.connect_to_leader());
    assert_eq!([administrator.ask("PING"), stays.ask("CONFIG SET requirepass pw")], ["+PONG", "+OK"]);
    assert_eq!([switches.ask("AUTH pw"), stays.ask("AUTH pw")], ["+OK", "+OK"]);
    // The client counts although it has not logged in on the Sentinel port.
    wait_for("the password", || Connection::to(port).ask("SENTINEL MYID").starts_with("-NOAUTH"));
    let mut sentinel = Connection::to(port);
    assert!(switches.ask("LOCK job a SESSION").starts_with(':'));
    sentinel.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    wait_for("another leader", || ask(&mut administrator, "FAILOVER").as_deref() == Some("+OK"));
    switches.send("INCR count");
    drop(switches);
    assert_eq!(ask(&mut stays, "INCR count").as_deref(), Some(":1"));
    assert_eq!([stays.ask("GET count"), stays.ask("LOCK job b PX 1000")], ["\"1\"", "nil"]);
}

#[test]
fn node_that_stops_answers_each_request() {
    let (mut cluster, http_port) = (Cluster::new("planned-stop", Vec::new()), free_port());
    (1..3).for_each(|node| cluster.start_node(node));
    cluster.options = vec!["--http-port".to_owned(), http_port.to_string()];
    let ready = || request(http_port, "GET /readyz", "Host: localhost\r\n");
    for leader in [0, 1] {
        cluster.start_node(0);
        cluster.make_leader(leader);
        wait_for("the node", || ready().starts_with("HTTP/1.1 200"));
        let [mut counter, mut waiter, mut other] = [0, 0, 2].map(|node| Connection::to(cluster.ports[node].0));
        let mut batch = Connection::to(cluster.ports[0].0);
        batch.ask("MSET count 0 batches 0");
        counter.ask("PING");
        waiter.send("BLPOP list 0");
        wait_for("the waiter", || info(&mut other, "blocked_clients") == "1");
        send_signal(cluster.pid(0), Signal::SIGTERM);
        let script = "EVAL \"return redis.call('INCR', 'batches')\" 0";
        let batches = std::thread::spawn(move || std::iter::from_fn(|| ask(&mut batch, script)).count());
        let replies = std::iter::repeat_with(|| ask(&mut counter, "INCR count").expect("a reply"));
        let count = replies.take_while(|reply| !reply.starts_with("-LOADING")).count();
        assert!(ready().starts_with("HTTP/1.1 503"));
        assert!(TcpStream::connect(("127.0.0.1", cluster.ports[0].0)).is_err());
        assert!(waiter.reply().starts_with("-LOADING"));
        cluster.wait_for_exit(0);
        assert_eq!(other.ask("GET batches"), format!("\"{}\"", batches.join().expect("replies")), "none is refused");
        assert_eq!(other.ask("GET count"), format!("\"{count}\""));
    }
}
