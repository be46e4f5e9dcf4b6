//! Nodes join and leave a cluster while clients use it.

use crate::cluster::{Cluster, SOON, ask};
use crate::directory::refusal;
use crate::full_disk::SmallDisk;
use crate::harness::{Connection, Scratch, Server, free_port, send_signal, wait_for_listener};
use nix::sys::signal::Signal;
use std::net::TcpStream;
use std::time::{Duration, Instant};

impl Cluster {
    /// Sends a request to the Sentinel port of a node.
    fn administer(&self, node: usize, request: &str) -> String {
        wait_for_listener(self.sentinel_ports[node]);
        Connection::to(self.sentinel_ports[node]).ask_within(request, SOON).expect("a reply in time")
    }

    /// The command that makes a node a member.
    fn meet(&self, node: usize) -> String {
        let (port, cluster_port) = self.ports[node];
        format!("CLUSTER MEET 127.0.0.1 {port} {cluster_port}")
    }

    /// The lines of CLUSTER NODES.
    fn members(&self, asked: usize) -> Vec<String> {
        let text = self.administer(asked, "CLUSTER NODES");
        text.trim_matches('"').split_terminator("\\n").map(str::to_owned).collect()
    }

    fn id(&self, node: usize) -> String {
        let members = self.members(node);
        let own = members.iter().find(|line| line.contains("myself")).expect("it is a member");
        own.split(' ').next().expect("the id").to_owned()
    }

    /// Waits until a node knows that the cluster has so many members, and that all vote.
    fn wait_for_voters(&self, asked: usize, count: usize) {
        self.wait_for_members(asked, count, "learner");
    }

    /// Waits until all nodes know these addresses, and no others.
    fn wait_for_addresses(&self) {
        let deadline = Instant::now() + SOON;
        let mut expected: Vec<_> = self.ports.iter().map(|(port, other)| format!("127.0.0.1:{port}@{other}")).collect();
        expected.sort();
        for asked in 0..self.ports.len() {
            loop {
                let members = self.members(asked);
                let addresses = members.iter().filter_map(|line| line.split(' ').nth(1));
                let mut addresses: Vec<_> = addresses.map(str::to_owned).collect();
                addresses.sort();
                if addresses == expected && !members.iter().any(|line| line.contains("disconnected")) {
                    break;
                }
                assert!(Instant::now() < deadline, "node {asked} knows {members:#?}, not {expected:#?}");
                std::thread::sleep(std::time::Duration::from_millis(20));
            }
        }
    }

    /// Gives other ports to a node that does not run.
    fn move_node(&mut self, node: usize) {
        self.ports[node] = (free_port(), free_port());
        self.sentinel_ports[node] = free_port();
    }

    /// Waits until a node knows so many members, and none with this word.
    fn wait_for_members(&self, asked: usize, count: usize, word: &str) {
        let deadline = Instant::now() + SOON;
        loop {
            let members = self.members(asked);
            if members.len() == count && !members.iter().any(|line| line.contains(word)) {
                return;
            }
            assert!(Instant::now() < deadline, "{members:#?}");
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }
}

#[test]
fn a_node_that_has_lost_its_files_returns_as_a_new_one() {
    let mut cluster = Cluster::start("members-lost", Vec::new());
    let leader = cluster.leader();
    let (lost, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = cluster.connect_to_leader();
    for n in 0..100 {
        assert_eq!(client.ask(&format!("SET lock{n} a NX PX 600000")), "+OK");
    }
    let old = cluster.id(lost);
    cluster.destroy(lost);
    cluster.start_node(lost);
    assert_eq!(cluster.administer(other, &cluster.meet(lost)), "+OK");
    cluster.wait_for_members(other, 3, &old);
    cluster.wait_for_voters(other, 3);
    assert_eq!(client.ask("SET lock a"), "+OK");
    // The new node is needed for a majority now.
    cluster.kill(leader);
    let mut client = cluster.connect_to_leader();
    for n in 0..100 {
        assert_eq!(client.ask(&format!("SET lock{n} b NX")), "nil");
    }
    // It knows the lost node, and learns that this one was replaced.
    cluster.start_node(leader);
    cluster.wait_for_members(leader, 3, &old);
}

#[test]
fn one_node_continues_after_the_others_are_lost_for_good() {
    let mut cluster = Cluster::start("members-reset", Vec::new());
    let survivor = cluster.leader();
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    let next_token = |cluster: &Cluster| -> u64 {
        cluster.connect_to_leader().ask("INCR redisson_lock_token:{lock}")[1..].parse().expect("a token")
    };
    assert_eq!(next_token(&cluster), 1);
    assert!(cluster.administer(survivor, "CLUSTER RESET").starts_with("-ERR 3 of 3 nodes answer"));
    let lost = [(survivor + 1) % 3, (survivor + 2) % 3];
    lost.iter().for_each(|node| cluster.destroy(*node));
    let deadline = Instant::now() + SOON;
    while !cluster.administer(survivor, "CLUSTER RESET").starts_with("\"This node stops now") {
        // It continues to lead until it has noticed the loss.
        assert!(Instant::now() < deadline);
    }
    cluster.wait_for_exit(survivor);
    cluster.start_node(survivor);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");

    // The lost nodes may have counted further. A later restart loses nothing.
    let token = next_token(&cluster);
    cluster.kill(survivor);
    cluster.start_node(survivor);
    assert_eq!((token > 1 << 50, next_token(&cluster)), (true, token + 1));

    for (node, count) in lost.into_iter().zip([2, 3]) {
        cluster.start_node(node);
        assert_eq!(cluster.administer(survivor, &cluster.meet(node)), "+OK");
        cluster.wait_for_voters(survivor, count);
    }
    // Only then they count without the old leader.
    lost.into_iter().for_each(|node| cluster.wait_for_voters(node, 3));
    cluster.kill(survivor);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
}

#[test]
fn a_leader_that_lists_only_itself_adds_no_node() {
    let mut cluster = Cluster::new("members-alone", Vec::new());
    let others = cluster.ports.split_off(1);
    cluster.start_node(0);
    cluster.leader();
    cluster.ports.extend(others);
    cluster.start_node(1);
    assert!(cluster.administer(0, &cluster.meet(1)).starts_with("-ERR `cluster-nodes` of the leader has only one"));
    cluster.kill(0);
    cluster.start_node(0);
    cluster.leader();
    assert_eq!(cluster.administer(0, &cluster.meet(1)), "+OK");
}

/// When it continues, it believes for a moment that it leads, and that the new leader is no member.
#[test]
fn a_leader_that_was_stopped_follows_a_member_that_it_does_not_know() {
    let mut cluster = Cluster::start("members-stopped", Vec::new());
    let old = cluster.leader();
    let pid = cluster.pid(old);
    send_signal(pid, Signal::SIGSTOP);
    cluster.leader();
    let asked = (old + 1) % 3;
    let new = cluster.add_node();
    cluster.start_node(new);
    assert_eq!(cluster.administer(asked, &cluster.meet(new)), "+OK");
    cluster.wait_for_voters(asked, 4);
    let failover = format!("FAILOVER TO 127.0.0.1 {}", cluster.ports[new].0);
    assert_eq!(cluster.administer(asked, &failover), "+OK");
    send_signal(pid, Signal::SIGCONT);
    cluster.wait_for_members(old, 4, "learner");
    let mut client = Connection::to(cluster.ports[new].0);
    assert_eq!(client.ask_within("SET lock a", SOON).as_deref(), Some("+OK"));
}

#[test]
fn a_new_node_states_its_own_address() {
    let mut cluster = Cluster::start("members-address", Vec::new());
    cluster.leader();
    let new = cluster.add_node();
    cluster.start_node(new);
    // The administrator's name for the host is useless on other machines, and the port for clients is wrong.
    let meet = format!("CLUSTER MEET localhost 1 {}", cluster.ports[new].1);
    assert_eq!(cluster.administer(0, &meet), "+OK");
    cluster.wait_for_addresses();
}

#[test]
fn nodes_find_each_other_after_they_have_moved() {
    let mut cluster = Cluster::start("members-move", Vec::new());
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    let moved = cluster.leader();
    cluster.kill(moved);
    cluster.move_node(moved);
    cluster.leader();
    cluster.start_node(moved);
    cluster.wait_for_addresses();
    // Clients that ask any node for the leader get the new address.
    let port = cluster.ports[moved].0;
    let failover = format!("FAILOVER TO 127.0.0.1 {port}");
    let deadline = Instant::now() + SOON;
    while cluster.leader() != moved {
        assert!(Instant::now() < deadline);
        cluster.administer((moved + 1) % 3, &failover);
    }
    for asked in 0..3 {
        let leader = cluster.administer(asked, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
        assert_eq!(leader, format!("[\"127.0.0.1\", \"{port}\"]"));
    }
    // No node is left where the others know it, but `cluster-nodes` has all new addresses.
    for node in 0..3 {
        cluster.kill(node);
        cluster.move_node(node);
    }
    (0..3).for_each(|node| cluster.start_node(node));
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
    cluster.wait_for_addresses();
}

#[test]
fn a_removed_node_stops_although_other_old_members_are_gone() {
    let mut cluster = Cluster::start("members-removed", Vec::new());
    cluster.leader();
    let ids: Vec<_> = (0..3).map(|node| cluster.id(node)).collect();
    cluster.kill(0);
    let new = cluster.add_node();
    cluster.start_node(new);
    assert_eq!(cluster.administer(2, &cluster.meet(new)), "+OK");
    cluster.wait_for_voters(2, 4);
    for removed in [0, 1] {
        assert_eq!(cluster.administer(2, &format!("CLUSTER FORGET {}", ids[removed])), "+OK");
    }
    cluster.wait_for_exit(1);
    // Of the members that it knows, only one is left.
    cluster.start_node(0);
    cluster.wait_for_exit(0);
}

#[test]
fn nodes_forget_a_removed_node_that_has_connected_while_none_led() {
    let mut cluster = Cluster::start("members-forgotten", Vec::new());
    cluster.leader();
    let removed = cluster.id(0);
    cluster.kill(0);
    assert_eq!(cluster.administer(1, &format!("CLUSTER FORGET {removed}")), "+OK");
    [1, 2].into_iter().for_each(|node| cluster.wait_for_voters(node, 2));
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    [1, 0].into_iter().for_each(|node| cluster.start_node(node));
    // Node 1 cannot know whether it has missed the entry that adds node 0.
    cluster.wait_for_members(1, 3, "master");
    cluster.start_node(2);
    [1, 2].into_iter().for_each(|node| cluster.wait_for_voters(node, 2));
    cluster.wait_for_exit(0);
}

/// A cluster, and its new node, which stays a learner because `disk` is full.
fn start_with_learner(name: &str, disk: &SmallDisk) -> (Cluster, usize) {
    let mut cluster = Cluster::start(name, Vec::new());
    // The new node has no space for this entry, so it stays a learner.
    assert_eq!(cluster.connect_to_leader().ask("EVAL \"redis.call('set', 'k', string.rep('x', 2^21))\" 0"), "nil");
    // A learner becomes a voter if it has all entries that are older than a second.
    std::thread::sleep(Duration::from_millis(1500));
    let space = disk.0.path().join("space");
    std::fs::write(&space, vec![1; 3 << 19]).expect("a file");
    disk.fill();
    std::fs::remove_file(space).expect("a file");
    let new = cluster.add_node();
    std::os::unix::fs::symlink(disk.0.path(), cluster.dir.path().join(new.to_string())).expect("a link");
    cluster.start_node(new);
    assert_eq!(cluster.administer(0, &cluster.meet(new)), "+OK");
    cluster.wait_for_addresses();
    // Waits until the new node knows the leader.
    cluster.wait_for_members(new, 4, "slave -");
    (cluster, new)
}

#[test]
fn a_learner_that_started_on_a_full_disk_votes_when_it_has_space() {
    let Some(disk) = SmallDisk::new("members-space-disk") else { return };
    let (cluster, new) = start_with_learner("members-space", &disk);
    std::fs::remove_file(disk.0.path().join("filler")).expect("a file");
    cluster.wait_for_voters(new, 4);
}

#[test]
fn a_removed_learner_stops() {
    let Some(disk) = SmallDisk::new("members-learner-disk") else { return };
    let (mut cluster, new) = start_with_learner("members-learner", &disk);
    assert_eq!(cluster.administer(0, &format!("CLUSTER FORGET {}", cluster.id(new))), "+OK");
    cluster.wait_for_exit(new);
}

#[test]
fn a_cluster_grows_and_shrinks() {
    let mut cluster = Cluster::start("members-grow", Vec::new());
    let leader = cluster.leader();
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    for count in [4, 5] {
        let node = cluster.add_node();
        cluster.start_node(node);
        assert_eq!(cluster.administer(0, &cluster.meet(node)), "+OK");
        cluster.wait_for_voters(0, count);
    }
    // The leader first has another node lead.
    let removed = cluster.id(leader);
    let asked = (leader + 1) % 3;
    assert_eq!(cluster.administer(asked, &format!("CLUSTER FORGET {removed}")), "+OK");
    cluster.wait_for_voters(asked, 4);
    cluster.wait_for_exit(leader);
    let info = cluster.administer(asked, "CLUSTER INFO");
    assert!(info.contains(r"cluster_state:ok\r\ncluster_known_nodes:4\r\ncluster_size:4"), "{info}");
    assert_eq!(
        cluster.administer(asked, &format!("CLUSTER FORGET {removed}")),
        format!("-ERR Unknown node {removed}. CLUSTER NODES lists the ids")
    );
    // A node that does not run learns at its next start that it was removed.
    let absent = if cluster.leader() == 4 { 3 } else { 4 };
    let removed = cluster.id(absent);
    cluster.kill(absent);
    assert_eq!(cluster.administer(asked, &format!("CLUSTER FORGET {removed}")), "+OK");
    cluster.start_node(absent);
    cluster.wait_for_exit(absent);
    cluster.wait_for_voters(asked, 3);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
    // One of two nodes would be no majority.
    let present: Vec<_> = (0..5).filter(|node| *node != leader && *node != absent).collect();
    let leader = cluster.leader();
    let [failed, needed] = present.into_iter().filter(|node| *node != leader).collect::<Vec<_>>()[..] else { panic!() };
    let needed = cluster.id(needed);
    cluster.kill(failed);
    let deadline = Instant::now() + SOON;
    while !cluster.members(leader).iter().any(|line| line.contains("disconnected")) {
        assert!(Instant::now() < deadline);
    }
    let refusal = cluster.administer(leader, &format!("CLUSTER FORGET {needed}"));
    assert!(refusal.starts_with("-NOQUORUM Only 1 of the 2 nodes"), "{refusal}");
}

#[test]
fn a_node_stops_when_its_files_are_deleted() {
    let mut cluster = Cluster::start("cluster-deleted", ["--logfile", "server.log"].map(str::to_owned).to_vec());
    assert_eq!(cluster.connect_to_leader().ask("SET lock a"), "+OK");
    let dir = cluster.dir.path().to_owned();
    let delete_log = |node: usize| std::fs::remove_dir_all(dir.join(format!("{node}/appendonlydir"))).expect("a log");
    let first = cluster.leader();
    delete_log(first);
    cluster.wait_for_exit(first);
    let text = std::fs::read_to_string(dir.join(format!("{first}/server.log"))).expect("a log");
    assert!(text.contains("was deleted or replaced"), "{text}");
    let second = cluster.leader();
    let mut client = Connection::to(cluster.ports[second].0);
    assert_eq!(client.ask("GET lock"), "\"a\"");
    // The leader needs this follower for a majority.
    delete_log(3 - first - second);
    assert_eq!(ask(&mut client, "SET other a"), None);
}

#[test]
fn a_node_that_starts_without_its_newest_snapshot_continues() {
    let mut cluster = Cluster::start("members-snapshot", Vec::new());
    let node = cluster.leader();
    let mut client = Connection::to(cluster.ports[node].0);
    assert_eq!(client.ask("SET lock a"), "+OK");
    client.ask("BGREWRITEAOF");
    let (dir, deadline) = (cluster.dir.path().join(format!("{node}/appendonlydir")), Instant::now() + SOON);
    let snapshot = loop {
        let mut files = std::fs::read_dir(&dir).expect("a log").map(|file| file.expect("a file").path());
        if let Some(snapshot) = files.find(|file| file.extension().is_some_and(|name| name == "snapshot")) {
            break snapshot;
        }
        assert!(Instant::now() < deadline, "the node writes no snapshot");
        std::thread::sleep(Duration::from_millis(10));
    };
    // After this reply the manifest names the snapshot.
    assert_eq!(client.ask("SET other a"), "+OK");
    cluster.kill(node);
    cluster.kill((node + 1) % 3);
    std::fs::remove_file(snapshot).expect("a file");
    cluster.start_node(node);
    // The node looks for its files once a second.
    std::thread::sleep(Duration::from_millis(1500));
    assert_eq!(cluster.connect_to_leader().ask("SET lock b GET"), "\"a\"");
}

#[test]
fn silent_connections_keep_no_client_out() {
    let cluster = Cluster::start("cluster-silent", ["--maxclients", "20"].map(str::to_owned).to_vec());
    let leader = cluster.leader();
    let follower = cluster.ports[(leader + 1) % 3].0;
    let connect = |port| TcpStream::connect(("127.0.0.1", port)).expect("it accepts");
    let _strangers: Vec<_> = (0..40).flat_map(|_| [cluster.sentinel_ports[leader], follower].map(connect)).collect();
    for port in [cluster.ports[leader].0, follower] {
        let deadline = Instant::now() + SOON;
        // The server may be busy with the strangers.
        while ask(&mut Connection::to(port), "PING").as_deref() != Some("+PONG") {
            assert!(Instant::now() < deadline, "strangers keep clients out");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

#[test]
fn no_cluster_is_bootstrapped_with_a_log_that_cannot_be_loaded() {
    let dir = Scratch::new("bootstrap-error");
    let single = ["--dir", dir.text(), "--appendonly", "yes", "--databases", "32"];
    let server = Server::start(&single);
    let mut client = server.connect();
    assert_eq!([client.ask("SELECT 20"), client.ask("SET lock a")], ["+OK", "+OK"]);
    drop(server);
    let error = refusal_of_single_node(dir.text());
    assert!(error.contains("`databases` must be at least 21"), "{error}");
    assert!(Server::start(&single).connect().ask("INFO keyspace").contains("db20:keys=1"));
}

#[test]
fn a_node_does_not_start_with_its_log_but_without_its_id() {
    let mut cluster = Cluster::start("members-no-id", Vec::new());
    let node = cluster.leader();
    cluster.kill(node);
    let dir = cluster.dir.path().join(node.to_string());
    std::fs::rename(dir.join("nodes.conf"), dir.join("moved")).expect("a file");
    let error = refusal_of_single_node(dir.to_str().expect("a plain name"));
    assert!(error.contains("nodes.conf is not the file of that node"), "{error}");
    std::fs::rename(dir.join("moved"), dir.join("nodes.conf")).expect("a file");
    cluster.start_node(node);
    cluster.wait_for_members(node, 3, "disconnected");
}

/// Why the only node of a new cluster does not start in `dir`.
fn refusal_of_single_node(dir: &str) -> String {
    let [port, cluster_port, sentinel_port] = [(); 3].map(|()| free_port().to_string());
    let nodes = format!("127.0.0.1:{port}@{cluster_port}");
    let ports = ["--port", &port, "--cluster-port", &cluster_port, "--sentinel-port", &sentinel_port];
    refusal(&[&["--dir", dir, "--cluster-nodes", &nodes][..], &ports].concat())
}
