//! A password that changes in the settings of a cluster's nodes, beside the users that the cluster stores.

use crate::cluster::Cluster;
use crate::harness::{Connection, wait_for};
use std::time::Duration;

fn ask(client: &mut Connection, request: &str) -> String {
    client.ask_within(request, Duration::from_secs(2)).unwrap_or_default()
}

/// Sends the request after a login with `password`, until it succeeds.
fn administer(cluster: &Cluster, password: &str, request: &str) {
    wait_for(request, || {
        let mut client = Connection::to(cluster.ports[0].0);
        ask(&mut client, &format!("AUTH {password}"));
        ask(&mut client, request).starts_with(['+', ':'])
    });
}

/// Waits until each node has applied the entry with which this login is valid.
fn wait_for_login(cluster: &Cluster, login: &str) {
    for port in &cluster.sentinel_ports {
        wait_for(login, || ask(&mut Connection::to(*port), &format!("AUTH {login}")) == "+OK");
    }
}

fn is_refused(cluster: &Cluster, login: &str) -> bool {
    ask(&mut Connection::to(cluster.ports[0].0), &format!("AUTH {login}")).starts_with("-WRONGPASS")
}

/// Starts all nodes with these options, and waits for their leader.
fn start(name: &str, options: &str) -> Cluster {
    let mut cluster = Cluster::new(name, Vec::new());
    restart(&mut cluster, options);
    wait_for("the cluster has a leader", || {
        let mut client = Connection::to(cluster.ports[0].0);
        ask(&mut client, "AUTH old");
        ask(&mut client, "INFO").contains("cluster_feature_level:")
    });
    cluster
}

fn restart(cluster: &mut Cluster, options: &str) {
    (0..3).for_each(|node| cluster.kill(node));
    cluster.options = options.split(' ').chain(["--logfile", "log"]).map(str::to_owned).collect();
    (0..3).for_each(|node| cluster.start_node(node));
}

fn assert_refuses_to_start(cluster: &mut Cluster, options: &str) {
    restart(cluster, options);
    for node in 0..3 {
        cluster.wait_for_exit(node);
        let log = std::fs::read_to_string(cluster.dir.path().join(format!("{node}/log"))).expect("a log");
        assert!(log.contains("`ACL SETUSER default`") && log.contains("--restore-users"), "{log}");
    }
}

#[test]
fn new_password_applies_beside_the_users_that_acl_has_changed() {
    let mut cluster = start("passwords-beside", "--requirepass old --user gone on >pw");
    administer(&cluster, "old", "ACL SETUSER orders on >pw +ping");
    administer(&cluster, "old", "ACL DELUSER gone");

    restart(&mut cluster, "--requirepass new --user gone on >pw");
    administer(&cluster, "new", "SET key value");
    wait_for_login(&cluster, "orders pw");
    assert!(is_refused(&cluster, "old") && is_refused(&cluster, "gone pw"));
}

#[test]
fn node_refuses_a_new_password_that_a_stored_user_would_undo() {
    let mut cluster = start("passwords-undone", "--requirepass old");
    administer(&cluster, "old", "ACL SETUSER default >extra");
    wait_for_login(&cluster, "extra");
    // Each node stores with this entry that the one before is committed.
    administer(&cluster, "old", "SET key value");
    administer(&cluster, "old", "WAIT 2 0");
    assert_refuses_to_start(&mut cluster, "--requirepass new");

    // The difference that ACL has made stops no node, and neither does a change that it has made first.
    restart(&mut cluster, "--requirepass old");
    administer(&cluster, "old", "ACL SETUSER default <old >new");
    wait_for_login(&cluster, "new");
    administer(&cluster, "new", "SET key value");
    administer(&cluster, "new", "WAIT 2 0");
    restart(&mut cluster, "--requirepass new");
    administer(&cluster, "new", "SET key value");
    assert!(is_refused(&cluster, "old"));
}

#[test]
fn complete_set_can_be_changed_and_stays_until_the_users_are_restored_again() {
    let mut cluster = start("passwords-complete", "--requirepass old");
    restart(&mut cluster, "--requirepass old --user orders on >pw +ping --restore-users");
    wait_for_login(&cluster, "orders pw");
    administer(&cluster, "old", "SET key value");
    administer(&cluster, "old", "WAIT 2 0");
    restart(&mut cluster, "--requirepass old --user orders on >pw +ping");
    administer(&cluster, "old", "ACL SETUSER later on >pw +ping");
    wait_for_login(&cluster, "later pw");
    wait_for_login(&cluster, "orders pw");
    assert_refuses_to_start(&mut cluster, "--requirepass new --user orders on >pw +ping");

    restart(&mut cluster, "--requirepass new --restore-users");
    wait_for_login(&cluster, "new");
    administer(&cluster, "new", "SET key value");
    administer(&cluster, "new", "WAIT 2 0");
    restart(&mut cluster, "--requirepass new");
    administer(&cluster, "new", "SET key value");
    assert!(is_refused(&cluster, "old") && is_refused(&cluster, "orders pw"));
}

#[test]
fn file_that_acl_save_has_written_stops_no_node() {
    let mut cluster = Cluster::new("passwords-saved", Vec::new());
    let file = |cluster: &Cluster, node: usize| format!("{}/users-{node}.acl", cluster.dir.text());
    let start_node = |cluster: &mut Cluster, node| {
        cluster.options = vec!["--aclfile".to_owned(), file(cluster, node)];
        cluster.start_node(node);
    };
    for node in 0..3 {
        std::fs::write(file(&cluster, node), "user default on nopass ~* &* +@all\n").expect("a file");
        start_node(&mut cluster, node);
    }

    let mut client = cluster.connect_to_leader();
    for request in ["ACL SETUSER orders on >first +ping", "ACL SAVE", "ACL SETUSER orders <first >second", "SET a b"] {
        assert_eq!(client.ask(request), "+OK");
    }
    let leader = cluster.leader();
    cluster.kill(leader);
    start_node(&mut cluster, leader);
    wait_for_login(&cluster, "orders second");
    cluster.make_leader(leader);
}
