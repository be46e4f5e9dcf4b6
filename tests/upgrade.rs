//! Clusters whose nodes differ for some time. `redis-tests/cluster/rolling.py` does this under load, and with the
//! program of the last release.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, wait_for};
use std::fs;
use std::path::Path;

fn restart(cluster: &mut Cluster, node: usize, options: &str) {
    cluster.kill(node);
    cluster.options = options.split_whitespace().map(str::to_owned).collect();
    cluster.start_node(node);
}

fn wait_for_reply(port: u16, request: &str, part: &str) {
    wait_for(part, || Connection::to(port).ask_within(request, SOON).is_some_and(|reply| reply.contains(part)));
}

/// Three nodes of 3058a88 wrote the files in `old-cluster/level-0` and were killed. Only the reserves and zeros at the
/// end of the segments were removed.
fn old_cluster() -> Cluster {
    let cluster = Cluster::new("upgrade-files", Vec::new());
    for node in ["0", "1", "2"] {
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/old-cluster/level-0").join(node);
        let to = cluster.dir.path().join(node);
        fs::create_dir_all(to.join("appendonlydir")).expect("a directory");
        for file in fs::read_dir(from.join("appendonlydir")).expect("a directory").flatten() {
            let copy = to.join("appendonlydir").join(file.file_name());
            fs::copy(file.path(), &copy).expect("copied");
            if copy.extension().is_some_and(|extension| extension == "log") {
                fs::File::options().write(true).open(copy).and_then(|log| log.set_len(32 << 20)).expect("its zeros");
            }
        }
        let mut text = fs::read_to_string(from.join("nodes.conf")).expect("a file");
        for (nth, (port, cluster_port)) in cluster.ports.iter().enumerate() {
            text = text.replace(&format!(":1620{nth}@1621{nth}"), &format!(":{port}@{cluster_port}"));
        }
        fs::write(to.join("nodes.conf"), text).expect("written");
    }
    assert!(cluster.dir.path().join("0/appendonlydir/holdfast.0000000000000005.snapshot").exists());
    cluster
}

#[test]
fn files_of_level_0_open_completely_and_the_level_rises_when_no_node_holds_it() {
    const HOLD_BACK: &str = "--cluster-feature-level-max 0";
    const NEW_SETTING: &str = "CONFIG SET lock-shared-tokens yes";
    let mut cluster = old_cluster();
    (0..3).for_each(|node| restart(&mut cluster, node, if node == 2 { HOLD_BACK } else { "" }));
    for node in [1, 0] {
        cluster.make_leader(node);
        let mut client = cluster.connect_to_leader();
        assert_eq!(client.ask("LOCK fenced a PX 600000"), ":1798655534184000");
        assert_eq!(client.ask("LRANGE late 0 -1"), "[\"x\", \"y\"]");
        assert_eq!(client.ask("EVALSHA bc70ae583496ef68242126e5f723b4224435af02 0"), ":7");
        assert_eq!(client.ask("CONFIG GET maxmemory"), "[\"maxmemory\", \"209715200\"]");
        assert_eq!(client.ask("AUTH app pw"), "+OK");
        assert_eq!(client.ask("GET lock"), "\"a\"");
    }
    let (port, why) = (cluster.ports[0].0, format!("@{} has the option cluster-feature-level-max", cluster.ports[2].1));
    wait_for_reply(port, NEW_SETTING, &why);
    wait_for_reply(port, "INFO replication", &why);
    for options in ["", HOLD_BACK] {
        restart(&mut cluster, 2, options);
        wait_for_reply(cluster.sentinel_ports[2], "CLUSTER INFO", "cluster_feature_level:3");
        wait_for_reply(port, NEW_SETTING, "+OK");
    }
}

#[test]
fn nodes_accept_two_secrets_and_both_transports_only_if_their_options_say_so() {
    let certificates = Certificates::new();
    let files = certificates.args(0, "no").join(" ");
    let before = format!("{files} --masterauth-alternate new --tls-cluster-optional yes");
    let after = format!("{files} --masterauth new --tls-cluster yes");
    let between = format!("{after} --masterauth-alternate secret --tls-cluster-optional yes");
    let mut cluster = Cluster::new("upgrade-secret", Vec::new());
    for round in [[&before, &before, &between], [&after, &after, &between]] {
        (0..3).for_each(|node| restart(&mut cluster, node, round[node]));
        cluster.ports.iter().for_each(|(port, _)| wait_for_reply(*port, "SET lock a", "+OK"));
    }
    for outdated in ["--masterauth secret --masterauth-alternate new", "--tls-cluster no"] {
        restart(&mut cluster, 2, &format!("{between} {outdated}"));
        wait_for_reply(cluster.ports[0].0, "SET lock a", "+OK");
        assert!(Connection::to(cluster.ports[2].0).ask("GET lock").starts_with("-READONLY"), "{outdated}");
    }
}
