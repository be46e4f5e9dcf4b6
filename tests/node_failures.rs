//! Session locks, leases and backups when a node of a cluster stops, fails, hangs, or has a full disk.

use crate::cluster::{Cluster, SOON};
use crate::full_disk::SmallDisk;
use crate::harness::{Connection, Server, info, process_status, send_signal, suspend, wait_for};
use nix::sys::signal::Signal;
use std::time::{Duration, Instant};

#[test]
fn session_lock_outlives_the_follower_that_forwards_its_connection() {
    let mut cluster = Cluster::start("forwarded-session", vec!["--lock-session-timeout".to_owned(), "60".to_owned()]);
    for stop in [Signal::SIGKILL, Signal::SIGTERM] {
        let follower = (cluster.leader() + 1) % 3;
        let [mut holder, mut leaving] = [(); 2].map(|()| Connection::to(cluster.ports[follower].0));
        let token = holder.ask(&format!("LOCK {stop} a SESSION"));
        assert!(token.starts_with(':') && leaving.ask("LOCK left a SESSION").starts_with(':'));
        drop(leaving);
        let mut other = cluster.connect_to_leader();
        assert!(other.ask_within("LOCK left b PX 1 BLOCK 0", SOON).is_some_and(|reply| reply.starts_with(':')));
        send_signal(cluster.pid(follower), stop);
        cluster.wait_for_exit(follower);
        assert_eq!(other.ask(&format!("LOCK {stop} b PX 1000 BLOCK 500")), "nil");
        assert_eq!(other.ask(&format!("LOCK {stop} a SESSION XX")), token);
        cluster.start_node(follower);
        while Connection::to(cluster.ports[follower].0).ask("PING") != "+PONG" {}
    }
}

#[test]
fn frozen_follower_counts_as_failed() {
    let cluster = Cluster::start("frozen-follower", vec!["--lock-session-timeout".to_owned(), "2".to_owned()]);
    let (follower, mut other) = ((cluster.leader() + 1) % 3, cluster.connect_to_leader());
    for (port, _) in &cluster.ports {
        wait_for("a leader", || Connection::to(*port).ask("PING") == "+PONG");
    }
    let [mut holder, mut waiter] = [(); 2].map(|()| Connection::to(cluster.ports[follower].0));
    assert!(holder.ask("LOCK held a SESSION").starts_with(':') && other.ask("LOCK busy c SESSION").starts_with(':'));
    waiter.send("LOCK busy b SESSION BLOCK 0");
    wait_for("the waiter", || info(&mut other, "blocked_clients") == "1");
    suspend(cluster.pid(follower));
    assert!(other.ask_within("LOCK held c PX 1000 BLOCK 0", SOON).is_some_and(|token| token.starts_with(':')));
    assert_eq!([other.ask("UNLOCK busy c"), other.ask("EXISTS busy")], [":1", ":0"]);
    send_signal(cluster.pid(follower), Signal::SIGCONT);
    assert!(holder.is_closed_within(SOON) && waiter.is_closed_within(SOON));
}

#[test]
fn leases_do_not_run_while_the_leader_hangs_and_no_other_node_can_lead() {
    let mut cluster = Cluster::start("hanging-leader", Vec::new());
    let leader = cluster.leader();
    cluster.kill((leader + 1) % 3);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 4000"), "+OK");
    send_signal(cluster.pid(leader), Signal::SIGSTOP);
    std::thread::sleep(Duration::from_millis(4500));
    send_signal(cluster.pid(leader), Signal::SIGCONT);
    assert_eq!(cluster.connect_to_leader().ask("GET lock"), "\"a\"");
}

#[test]
fn export_of_a_node_has_the_newest_lock_with_its_lease_after_an_outage() {
    let mut cluster = Cluster::start("export-node", Vec::new());
    assert_eq!(cluster.connect_to_leader().ask("SET before 1"), "+OK");
    (0..3).for_each(|node| cluster.kill(node));
    std::thread::sleep(Duration::from_secs(4));
    (0..3).for_each(|node| cluster.start_node(node));
    let leader = cluster.leader();
    let start = Instant::now();
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    (0..3).for_each(|node| cluster.kill(node));
    let node_dir = format!("{}/{leader}", cluster.dir.text());
    let (done, output) = crate::export::export(&cluster.dir, "appendonlydir", &["--allow-stale", "--dir", &node_dir]);
    assert!(done, "{output}");
    let server = Server::start(&["--appendonly", "yes", "--dir", cluster.dir.text()]);
    let ttl_ms: u128 = server.connect().ask("PTTL lock")[1..].parse().expect("a number");
    assert!((599_000 - start.elapsed().as_millis()..=600_100).contains(&ttl_ms), "{ttl_ms}");
}

/// A script may use the space for releases, because it could release a lock.
const WRITE_MEGABYTE: &str = "EVAL \"return redis.call('set', 'filler', string.rep('x', 1000000))\" 0";

/// A cluster with a lock, in which node 2 leads and another program has just filled the disks of the others.
fn with_full_followers(name: &str) -> Option<(Cluster, [SmallDisk; 2])> {
    let disks = [SmallDisk::new(&format!("{name}-0"))?, SmallDisk::new(&format!("{name}-1"))?];
    let mut cluster = Cluster::new(name, Vec::new());
    for (node, disk) in disks.iter().enumerate() {
        std::os::unix::fs::symlink(disk.0.path(), cluster.dir.path().join(node.to_string())).expect("a link");
    }
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.make_leader(2);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a"), "+OK");
    disks.iter().for_each(|disk| drop(disk.fill()));
    Some((cluster, disks))
}

#[test]
fn full_disks_of_both_followers_prevent_only_new_data() {
    let Some((cluster, _disks)) = with_full_followers("full-followers") else { return };
    let mut client = cluster.connect_to_leader();
    let refused = (0..40).find_map(|_| {
        assert_eq!(client.ask(WRITE_MEGABYTE), "+OK");
        Some(client.ask("SET new b")).filter(|reply| reply != "+OK")
    });
    assert!(refused.as_ref().is_some_and(|reply| reply.starts_with("-MISCONF")), "{refused:?}");
    assert_eq!(client.ask("GET lock"), "\"a\"");
    assert_eq!(client.ask("DEL lock"), ":1");
    assert_eq!(cluster.leader(), 2);
}

/// Otherwise leases would run while no client can renew one.
#[test]
fn leader_steps_down_when_the_followers_have_no_space_for_renewals() {
    let Some((cluster, _disks)) = with_full_followers("exhausted-followers") else { return };
    let (mut client, token) = (cluster.connect_to_leader(), "x".repeat(1000));
    assert_eq!(client.ask(&format!("SET lock {token}")), "+OK");
    // Large values fill most of the space faster.
    assert!((0..40).any(|_| client.ask(WRITE_MEGABYTE).starts_with("-MISCONF")));
    let renewals = format!("SET lock {token} IFEQ {token} PX 600000\r\n").repeat(100);

    // A refusal is not final while the leader also counts the writes in flight, so the client keeps renewing.
    let (mut refused_batches, deadline) = (0, Instant::now() + 3 * SOON);
    while client.try_send_raw(renewals.as_bytes()) {
        let replies = (0..100).map_while(|_| client.reply_within(SOON));
        let refused = replies.filter(|reply| reply.contains("No space left on the disks of other nodes")).count();
        refused_batches += usize::from(refused == 100);
        assert!(Instant::now() < deadline, "the leader has refused {refused_batches} batches, and still leads");
    }
    assert!(refused_batches > 0, "the leader has stepped down while it still took renewals");
}

#[test]
fn writes_in_flight_leave_the_reserve_of_the_followers() {
    let Some((cluster, _disks)) = with_full_followers("flooded-followers") else { return };
    let mut client = cluster.connect_to_leader();
    // The followers report their space with each answer to a heartbeat.
    std::thread::sleep(Duration::from_secs(1));
    let write = |bytes| redis::cmd("SET").arg("filler").arg("x".repeat(bytes)).get_packed_command();
    client.send_raw(&write(40_000_000));
    assert!(client.reply_within(SOON).is_some_and(|reply| reply.starts_with("-MISCONF")));
    client.send_raw(&write(100_000).repeat(400));
    let refused = (0..400).filter(|_| client.reply_within(SOON).expect("a reply") != "+OK").count();
    assert!(refused > 0);
    assert_eq!(client.ask("SET lock a IFEQ a PX 60000"), "+OK");
}

#[test]
fn long_script_is_not_sent_to_full_followers() {
    let Some((cluster, _disks)) = with_full_followers("script-followers") else { return };
    let mut client = cluster.connect_to_leader();
    std::thread::sleep(Duration::from_secs(1));
    let script = format!("return 1 --{}", "x".repeat(36_000_000));
    client.send_raw(&redis::cmd("EVAL_RO").arg(script).arg(0).get_packed_command());
    assert_eq!(client.reply_within(SOON).as_deref(), Some(":1"));
    assert_eq!(client.ask("SET lock a IFEQ a PX 60000"), "+OK");
}

#[test]
fn long_setting_is_not_sent_to_full_followers() {
    let Some((cluster, _disks)) = with_full_followers("setting-followers") else { return };
    let (mut client, pattern) = (cluster.connect_to_leader(), "x".repeat(36_000_000));
    std::thread::sleep(Duration::from_secs(1));
    for request in [["CONFIG", "SET", "lock-names", &pattern], ["ACL", "SETUSER", "user", &format!("~{pattern}")]] {
        client.send_raw(&redis::Cmd::new().arg(&request).get_packed_command());
        assert!(client.reply_within(SOON).is_some_and(|reply| reply.starts_with("-MISCONF")));
    }
    assert_eq!(client.ask("SET lock a IFEQ a PX 60000"), "+OK");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_full_follower_does_not_keep_new_entries_in_memory() {
    let Some((cluster, [full, other])) = with_full_followers("full-follower") else { return };
    other.remount("size=2g").expect("more space");
    let mut client = cluster.connect_to_leader();
    let (mut written_mb, start) = (0, Instant::now());
    while written_mb < 240 {
        // The other program also takes the space that a compaction frees.
        full.fill();
        match client.ask_within(WRITE_MEGABYTE, SOON) {
            Some(reply) => written_mb += u32::from(reply == "+OK"),
            None => client = cluster.connect_to_leader(),
        }
        assert!(start.elapsed() < 6 * SOON, "only {written_mb} MB are written");
    }
    let resident_mb = process_status(cluster.pid(0), "VmRSS") / 1024;
    assert!(resident_mb < 200, "{resident_mb} MB");
}

/// Config files from Redis Sentinel often have this option.
#[test]
fn min_replicas_to_write_counts_the_nodes_that_answer() {
    let mut cluster = Cluster::start("min-replicas", vec!["--min-replicas-to-write".to_owned(), "2".to_owned()]);
    let wait_for_reply = |cluster: &Cluster, reply: &str| {
        let deadline = Instant::now() + SOON;
        while !cluster.connect_to_leader().ask_within("SET lock a", SOON).is_some_and(|got| got.starts_with(reply)) {
            assert!(Instant::now() < deadline, "no {reply}");
        }
    };
    wait_for_reply(&cluster, "+OK");
    cluster.kill((cluster.leader() + 1) % 3);
    wait_for_reply(&cluster, "-NOREPLICAS");
}

#[test]
fn failover_continues_when_maxclients_closes_its_connection() {
    let options = ["--enable-debug-command", "yes", "--maxclients", "10"].map(str::to_owned);
    let cluster = Cluster::start("failover-closed", options.to_vec());
    let (leader, moment) = (cluster.leader(), Duration::from_millis(300));
    let mut sleeper = cluster.connect_to_leader();
    sleeper.send("DEBUG SLEEP 4");
    let deadline = Instant::now() + SOON;
    while Connection::to(cluster.ports[leader].0).ask_within("PING", moment).is_some() {
        assert!(Instant::now() < deadline, "the leader does not sleep");
    }
    let connect = || Connection::to(cluster.sentinel_ports[leader]);
    let mut administrators = [connect(), connect()];
    administrators.iter_mut().for_each(|administrator| administrator.send("FAILOVER"));
    // One of them is refused, because the transfer of the other has begun.
    while administrators.iter_mut().all(|administrator| administrator.reply_within(moment).is_none()) {
        assert!(Instant::now() < deadline, "no transfer has begun");
    }
    let others: Vec<_> = (0..12).map(|_| connect()).collect();
    assert!(administrators.iter_mut().all(|administrator| administrator.is_closed_within(SOON)));
    drop(others);
    let deadline = Instant::now() + SOON;
    while cluster.leader() == leader {
        assert!(Instant::now() < deadline, "the leader has not changed");
    }
}

#[test]
fn leader_that_loses_its_majority_during_debug_loadaof_steps_down() {
    let mut cluster = Cluster::start("loadaof", vec!["--enable-debug-command".to_owned(), "yes".to_owned()]);
    let leader = cluster.leader();
    let mut client = cluster.connect_to_leader();
    (1..3).for_each(|other| cluster.kill((leader + other) % 3));
    client.send_raw(b"SET lock a\r\nDEBUG LOADAOF\r\n");
    assert!(client.is_closed_within(SOON));
}

#[test]
fn log_in_memory_does_not_count_for_maxmemory() {
    let mut cluster = Cluster::start("log-memory", vec!["--maxmemory".to_owned(), "20mb".to_owned()]);
    let (mut client, value) = (cluster.connect_to_leader(), "x".repeat(50_000));
    (0..600).for_each(|_| assert_eq!(client.ask(&format!("SET key {value}")), "+OK"));
    cluster.kill(cluster.leader());
    let mut client = cluster.connect_to_leader();
    let accepted = (0..600).take_while(|nth| client.ask(&format!("SET {nth} {value}")) == "+OK").count();
    assert!((200..420).contains(&accepted), "{accepted} values fit into 20 MB");
}

#[test]
fn sentinel_port_closes_a_stranger_after_many_requests() {
    let mut cluster = Cluster::new("sentinel-flood", vec!["--requirepass".to_owned(), "secret".to_owned()]);
    cluster.start_node(0);
    let mut stranger = Connection::to(cluster.sentinel_ports[0]);
    assert!(stranger.ask("PING").starts_with("-NOAUTH"));
    stranger.try_send_raw(&b"a\n".repeat(10_000));
    let replies = (0..10_000).map_while(|_| stranger.reply_within(SOON)).count();
    assert!(replies < 2000, "{replies} replies");
}

#[test]
fn sentinel_port_takes_no_long_inline_request() {
    let mut cluster = Cluster::new("sentinel-words", vec![]);
    cluster.start_node(0);
    let mut client = Connection::to(cluster.sentinel_ports[0]);
    client.send_raw(&[b'a'; 4097]);
    assert_eq!(client.reply(), "-ERR Protocol error: too big inline request");
}

#[test]
fn silent_sentinel_connections_close_no_login_that_has_just_begun() {
    let cluster = Cluster::start("sentinel-silent", ["--maxclients", "20"].map(str::to_owned).to_vec());
    let leader = cluster.leader();
    assert_eq!(Connection::to(cluster.ports[leader].0).ask("CONFIG SET requirepass secret"), "+OK");
    let connect = |port| {
        let mut connection = Connection::to(port);
        assert!(connection.ask("PING").starts_with("-NOAUTH"));
        connection
    };
    let _strangers = [cluster.sentinel_ports[leader]; 30].map(connect);
    let mut client = connect(cluster.ports[leader].0);
    let _next_strangers = [cluster.sentinel_ports[leader]; 3].map(connect);
    assert_eq!(client.ask("AUTH secret"), "+OK");
}

#[test]
fn follower_gets_the_entries_that_the_leader_has_only_on_its_disk() {
    const VALUES: usize = 300;
    let mut cluster = Cluster::start("catch-up", Vec::new());
    let (away, value) = ((cluster.leader() + 1) % 3, "x".repeat(100_000));
    cluster.kill(away);
    let mut client = cluster.connect_to_leader();
    (0..VALUES).for_each(|nth| assert_eq!(client.ask(&format!("SET {nth} {value}")), "+OK"));
    let kept_bytes = |client: &mut Connection| info(client, "mem_not_counted_for_evict").parse().unwrap_or(usize::MAX);
    wait_for("the leader frees old entries", || kept_bytes(&mut client) < VALUES * value.len() / 2);
    // The next leader finds the entries in its files.
    let others = [(away + 1) % 3, (away + 2) % 3];
    others.into_iter().for_each(|node| cluster.kill(node));
    [away, others[0]].into_iter().for_each(|node| cluster.start_node(node));
    cluster.make_leader(away);
    assert_eq!(cluster.connect_to_leader().ask("DBSIZE"), format!(":{VALUES}"));
    assert_eq!(info(&mut cluster.connect_to_leader(), "aof_base_size"), "0", "it has received no snapshot");
}
