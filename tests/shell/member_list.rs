//! `holdfast members set` and `bootstrap`, and nodes that return by themselves with `cluster-rejoin yes`.

use super::cluster::{address, on, start};
use super::{Running, client};
use crate::cluster::Cluster;
use crate::harness::wait_for;
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

fn options(words: &str) -> Vec<String> {
    format!("--logfile server.log {words}").split_whitespace().map(str::to_owned).collect()
}

fn log(cluster: &Cluster, node: usize) -> String {
    fs::read_to_string(cluster.dir.path().join(format!("{node}/server.log"))).unwrap_or_default()
}

fn wait_for_log(cluster: &Cluster, node: usize, text: &str) {
    wait_for(text, || log(cluster, node).contains(text));
}

/// The command that makes these nodes the members.
fn set(cluster: &Cluster, nodes: impl IntoIterator<Item = usize>) -> String {
    let entry = |node| format!("{}@{}", address(cluster, node), cluster.ports[node].1);
    format!("members set {} --json", nodes.into_iter().map(entry).collect::<Vec<_>>().join(","))
}

/// The ids of the nodes that vote and answer.
fn voters(members: &serde_json::Value) -> BTreeSet<String> {
    let members = members.as_array().expect("an array").iter();
    let voters = members.filter(|node| node["role"] != "learner" && node["state"] != "unreachable");
    voters.map(|node| node["id"].to_string()).collect()
}

/// Waits until three nodes vote and answer, of which exactly one is not among those `before`.
fn wait_for_replacement(cluster: &Cluster, asked: usize, before: &BTreeSet<String>) {
    wait_for("the member is not replaced", || {
        let now = voters(&on(cluster, asked, "members --json").json());
        now.len() == 3 && now.difference(before).count() == 1
    });
}

#[test]
fn members_follow_a_list_and_removed_nodes_return_with_their_directories() {
    let mut cluster = start("list-scale", options("--cluster-rejoin yes"));
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    let new = [cluster.add_node(), cluster.add_node()];
    assert_eq!(voters(&on(&cluster, 0, &format!("{} --remove-only", set(&cluster, 0..5))).json()).len(), 3);
    on(&cluster, 0, &format!("{} --remove-only", set(&cluster, 1..4))).assert_failure(64, "must be added before");
    on(&cluster, 0, &format!("{} --timeout 0", set(&cluster, 1..4))).assert_failure(1, "cannot be reached");
    let growing = Running::start(&mut client(cluster.ports[0].0, &set(&cluster, 0..5)));
    new.into_iter().for_each(|node| cluster.start_node(node));
    assert_eq!(growing.end().code, 0);
    let five = voters(&on(&cluster, 0, &set(&cluster, 0..5)).json());

    // One of the nodes that leave is down. The other one leads, and is the only one that the command knows.
    cluster.make_leader(3);
    cluster.kill(4);
    assert_eq!(on(&cluster, 3, &set(&cluster, 0..3)).json().as_array().map(Vec::len), Some(3));
    cluster.wait_for_exit(3);
    cluster.start_node(4);
    cluster.wait_for_exit(4);
    // The backup from which a cluster has started stays in the directory.
    fs::write(cluster.dir.path().join("3/dump.rdb"), "backup").expect("a file");
    for node in new {
        cluster.start_node(node);
        wait_for_log(&cluster, node, "this node is no member yet");
    }
    let set_aside = fs::read_dir(cluster.dir.path().join("3/set-aside")).expect("a directory").flatten().next();
    assert!(set_aside.expect("the earlier files").path().join("dump.rdb").exists());
    assert_eq!(voters(&on(&cluster, 0, "members --json").json()).len(), 3);

    let again = voters(&on(&cluster, 0, &set(&cluster, 0..5)).json());
    assert_eq!((again.len(), again.intersection(&five).count()), (5, 3));
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
}

#[test]
fn a_node_that_answers_stays_while_a_listed_one_is_down() {
    let mut cluster = start("list-down", options(""));
    on(&cluster, 0, &set(&cluster, [0, 1, 0])).assert_failure(64, "twice");
    on(&cluster, 0, "members set a,,b").assert_failure(64, "is no node");
    let leader = cluster.leader();
    let down = (leader + 1) % 3;
    let before = voters(&on(&cluster, leader, "members --json").json());
    cluster.destroy(down);
    wait_for("it still answers", || on(&cluster, leader, "status").code == 1);
    on(&cluster, leader, &format!("{} --timeout 0", set(&cluster, 0..3))).assert_failure(1, "cannot be reached");
    assert_eq!(on(&cluster, leader, &format!("{} --remove-only", set(&cluster, 0..3))).code, 0);
    on(&cluster, leader, &format!("{} --timeout 0", set(&cluster, [leader, down]))).assert_failure(1, "stays until");
    // Without `cluster-rejoin`, the command replaces it.
    cluster.start_node(down);
    wait_for_log(&cluster, down, "this node is no member yet");
    assert_eq!(voters(&on(&cluster, leader, &set(&cluster, 0..3)).json()).difference(&before).count(), 1);
}

#[test]
fn an_empty_node_replaces_its_member_only_while_the_others_have_a_leader() {
    let mut cluster = start("list-rejoin", options("--cluster-rejoin yes"));
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    let before = voters(&on(&cluster, 0, "members --json").json());
    cluster.kill(1);
    cluster.destroy(2);
    cluster.start_node(2);
    wait_for_log(&cluster, 2, "waits until the leader replaces the member");
    wait_for_log(&cluster, 0, "no leader: 1 of 3 nodes reachable");
    cluster.start_node(1);
    cluster.leader();
    wait_for_replacement(&cluster, 0, &before);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
}

#[test]
fn a_node_never_starts_again_with_files_that_lack_confirmed_entries() {
    let mut cluster = start("list-older-copy", options("--cluster-election-timeout 5000 --cluster-move-leader no"));
    let leader = cluster.leader();
    let (node, before) = ((leader + 1) % 3, voters(&on(&cluster, leader, "members --json").json()));
    let (dir, copy) = (cluster.dir.path().join(node.to_string()), cluster.dir.path().join("copy"));
    cluster.kill(node);
    assert!(Command::new("cp").arg("-a").args([&dir, &copy]).status().expect("cp").success());
    cluster.start_node(node);
    // The reply needs the confirmation of this node.
    cluster.kill((leader + 2) % 3);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX PX 600000"), "+OK");
    cluster.start_node((leader + 2) % 3);
    // Otherwise two nodes without the lock could elect one of them, which knows of no confirmation.
    let mut client = cluster.connect_to_leader();
    assert_eq!([client.ask("SET other a"), client.ask("WAIT 2 0")], ["+OK", ":2"]);
    cluster.destroy(node);
    fs::rename(copy, dir).expect("a directory");
    cluster.start_node(node);
    cluster.wait_for_exit(node);

    // A new leader would not notice it.
    cluster.kill(leader);
    cluster.start_node(leader);
    cluster.start_node(node);
    cluster.wait_for_exit(node);
    assert_eq!(log(&cluster, node).matches("Entries are missing that this node had stored").count(), 2);
    cluster.options.extend(["--cluster-rejoin", "yes"].map(str::to_owned));
    cluster.start_node(node);
    cluster.leader();
    wait_for_replacement(&cluster, leader, &before);
    assert_eq!(cluster.connect_to_leader().ask("SET lock b NX"), "nil");
}

#[test]
fn nodes_bootstrap_only_when_an_administrator_allows_it() {
    let mut cluster = Cluster::new("list-bootstrap", options("--cluster-bootstrap no"));
    for _ in 0..2 {
        (0..2).for_each(|node| cluster.start_node(node));
        // One node that may not bootstrap is enough to prevent it.
        cluster.options = options("");
        cluster.start_node(2);
        cluster.options = options("--cluster-bootstrap no");
        wait_for_log(&cluster, 0, "run `holdfast members bootstrap`");
        wait_for_log(&cluster, 2, "may not bootstrap");
        assert_eq!(on(&cluster, 0, "status").code, 2);
        assert_eq!(on(&cluster, 0, "members bootstrap --json").json()["bootstrapped"], true);
        assert_eq!(cluster.connect_to_leader().ask("SET lock a NX"), "+OK");
        on(&cluster, 0, "members bootstrap").assert_is(0, "The cluster exists already.\n");
        (0..3).for_each(|node| cluster.destroy(node));
    }
}

#[test]
fn bootstrap_gives_up_soon_and_names_the_node_that_has_not_started() {
    let mut cluster = Cluster::new("list-bootstrap-missing", options("--cluster-bootstrap no"));
    (0..2).for_each(|node| cluster.start_node(node));
    wait_for_log(&cluster, 0, "run `holdfast members bootstrap`");
    assert!(on(&cluster, 0, "members bootstrap --help").output.contains("[default: 30s]"));

    let failed = on(&cluster, 0, "members bootstrap --timeout 2s");
    failed.assert_failure(1, &format!("@{}: ", cluster.ports[2].1));
    failed.assert_failure(1, "If one has not started, its log says why");
}

#[test]
fn a_node_that_has_set_its_files_aside_does_not_bootstrap() {
    let mut cluster = start("list-no-bootstrap", options("--cluster-rejoin yes"));
    assert_eq!(on(&cluster, 1, &set(&cluster, 1..3)).code, 0);
    cluster.wait_for_exit(0);
    (1..3).for_each(|node| cluster.destroy(node));
    // The second start finds no trace of the cluster but the note in `nodes.conf`.
    cluster.start_node(0);
    cluster.kill(0);
    (0..3).for_each(|node| cluster.start_node(node));
    wait_for_log(&cluster, 0, "does not bootstrap");
    wait_for_log(&cluster, 1, "may not bootstrap");
    assert_eq!(on(&cluster, 1, "status").code, 2);
}
