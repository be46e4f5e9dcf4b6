//! A new cluster starts from the backup of another one.

use crate::cluster::{Cluster, SOON};
use crate::export::export;
use crate::harness::{Connection, Scratch, Server, info, process_status, wait_for};
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::Stdio;

fn node_dir(cluster: &Cluster, node: usize) -> PathBuf {
    let dir = cluster.dir.path().join(node.to_string());
    fs::create_dir_all(&dir).expect("a directory");
    dir
}

/// A cluster with a lock, users and settings, and the token of the lock.
fn original(name: &str) -> (Cluster, String) {
    let cluster = Cluster::start(name, Vec::new());
    let mut client = cluster.connect_to_leader();
    assert_eq!(client.ask("ACL SETUSER app on >secret ~orders:* +exists +sync"), "+OK");
    assert_eq!(client.ask("CONFIG SET maxmemory 200mb lock-names \"orders:* jobs:*\""), "+OK");
    let token = client.ask("LOCK orders:1 a PX 600000");
    (cluster, token)
}

/// Starts the nodes, of which the first has a backup of [`original`], and asks another one.
fn assert_restores(mut cluster: Cluster, token: &str) {
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.make_leader(1);
    let mut client = cluster.connect_to_leader();
    let number = |reply: &str| reply[1..].parse::<i64>().expect("a number");
    assert_eq!(client.ask("LOCK orders:1 b PX 1000"), "nil");
    assert!((300_000..=601_000).contains(&number(&client.ask("PTTL orders:1"))));
    assert!(number(&client.ask("LOCK orders:2 b PX 1000")) > number(token));
    assert_eq!(client.ask("CONFIG GET maxmemory"), "[\"maxmemory\", \"209715200\"]");
    assert_eq!(client.ask("CONFIG GET lock-names"), "[\"lock-names\", \"orders:* jobs:*\"]");
    assert_eq!(client.ask("AUTH app secret"), "+OK");
    assert_eq!(client.ask("EXISTS orders:1"), ":1");
    assert!(client.ask("EXISTS other").starts_with("-NOPERM"));
}

/// What `redis-cli --rdb` gets.
fn download(mut client: Connection) -> Vec<u8> {
    client.send("SYNC");
    client.socket.set_read_timeout(Some(SOON)).expect("an option");
    let (mut reader, mut head) = (BufReader::new(&client.socket), String::new());
    while head.trim().is_empty() {
        assert!(reader.read_line(&mut head).expect("a reply") > 0);
    }
    let mut image = vec![0; head.trim()[1..].parse().expect("a length")];
    reader.read_exact(&mut image).expect("an image");
    image
}

fn has_users(image: &[u8]) -> bool {
    contains(image, b"holdfast-user")
}

fn contains(image: &[u8], part: &[u8]) -> bool {
    image.windows(part.len()).any(|bytes| bytes == part)
}

#[test]
fn backup_says_when_it_lacks_the_users() {
    let cluster = Cluster::start("backup-warning", Vec::new());
    for (rules, lacks_users) in [("on >secret +replconf +sync", true), ("+acl|list +config|get", false)] {
        assert_eq!(cluster.connect_to_leader().ask(&format!("ACL SETUSER backup {rules}")), "+OK");
        let url = format!("backup:secret@127.0.0.1:{}", cluster.ports[cluster.leader()].0);
        for target in [cluster.dir.path().join("backup.rdb"), "-".into()] {
            let mut backup = crate::harness::command();
            backup.arg("backup").arg(target).args(["--url", &url]).stdout(Stdio::null()).stderr(Stdio::piped());
            let output = backup.output().expect("it runs");
            assert!(output.status.success());
            assert_eq!(contains(&output.stderr, b"lacks the users"), lacks_users);
        }
    }
}

#[test]
fn a_cluster_starts_from_an_export() {
    let ((old, token), new) = (original("backup-export"), Cluster::new("backup-export-new", Vec::new()));
    let leader = node_dir(&old, old.leader());
    let options = ["--appendonly", "yes", "--dir", leader.to_str().expect("a plain name")];
    let (done, output) = export(&new.dir, "0/appendonlydir", &options);
    assert!(!done && output.contains("may lack the newest locks") && output.contains("`--allow-stale`"), "{output}");
    let (done, output) = export(&new.dir, "0/appendonlydir", &[&options[..], &["--allow-stale"]].concat());
    assert!(done, "{output}");
    assert_restores(new, &token);
}

#[test]
fn a_cluster_starts_from_a_downloaded_image_but_not_from_half_of_it() {
    let ((old, token), mut new) = (original("backup-image"), Cluster::new("backup-image-new", Vec::new()));
    let (image, file) = (download(old.connect_to_leader()), node_dir(&new, 0).join("dump.rdb"));
    fs::write(&file, &image[..image.len() / 2]).expect("written");
    // The empty log of the first attempt must not hide the image.
    for _ in 0..2 {
        let (port, cluster_port) = new.ports[0];
        let options =
            format!("--port {port} --cluster-port {cluster_port} --sentinel-port 0 --cluster-nodes 127.0.0.1");
        let mut start = crate::harness::command();
        let status = start.args(options.split(' ')).arg("--dir").arg(node_dir(&new, 0)).status();
        assert_eq!(status.expect("it runs").code(), Some(1));
    }
    fs::write(&file, image).expect("written");
    // A restart before the cluster is bootstrapped keeps the data.
    new.start_node(0);
    assert_eq!(Connection::to(new.sentinel_ports[0]).ask("PING"), "+PONG");
    new.kill(0);
    assert_restores(new, &token);
}

#[test]
fn a_backup_with_changed_users_needs_only_the_minimum_level() {
    let old = Cluster::start("backup-level", Vec::new());
    let mut client = old.connect_to_leader();
    wait_for("the level has risen", || info(&mut client, "cluster_feature_level") == "13");
    assert_eq!(client.ask("ACL SETUSER app on >secret +ping"), "+OK");

    let mut new = Cluster::new("backup-level-new", ["--cluster-feature-level-max", "12"].map(str::to_owned).to_vec());
    fs::write(node_dir(&new, 0).join("dump.rdb"), download(client)).expect("written");
    (0..3).for_each(|node| new.start_node(node));
    assert_eq!(new.connect_to_leader().ask("AUTH app secret"), "+OK");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_restore_stays_within_the_rule_for_memory() {
    const MAXMEMORY_MB: u64 = 128;
    let mut cluster = Cluster::new("backup-memory", vec!["--maxmemory".to_owned(), format!("{MAXMEMORY_MB}mb")]);
    let dir = node_dir(&cluster, 0);
    let source = Server::start(&["--dir", dir.to_str().expect("a plain name"), "--rdbcompression", "no"]);
    let mut client = source.connect();
    let fill = "EVAL \"local value = ('x'):rep(4000) for n = 1, 25600 do redis.call('set', n, value) end\" 0";
    assert_eq!(client.ask_within(fill, SOON).as_deref(), Some("nil"));
    assert_eq!(client.ask_within("SAVE", SOON).as_deref(), Some("+OK"));
    drop(source);

    (0..3).for_each(|node| cluster.start_node(node));
    for node in [1, 2] {
        cluster.make_leader(node);
        assert_eq!(cluster.connect_to_leader().ask("DBSIZE"), ":25600");
    }
    let peaks_mb = [0, 1, 2].map(|node| process_status(cluster.pid(node), "VmHWM") / 1024);
    assert!(peaks_mb.iter().all(|peak_mb| *peak_mb <= (MAXMEMORY_MB + 32) * 4 / 3), "{peaks_mb:?} MB");
}

#[test]
fn users_reach_neither_a_client_without_permissions_nor_a_single_server() {
    let (cluster, _) = original("backup-permissions");
    let mut client = cluster.connect_to_leader();
    let saved = node_dir(&cluster, cluster.leader()).join("dump.rdb");
    assert_eq!(client.ask("SAVE"), "+OK");
    assert!(has_users(&fs::read(&saved).expect("an image")));
    assert_eq!(client.ask("AUTH app secret"), "+OK");
    let image = download(client);
    assert!(!has_users(&image) && contains(&image, b"maxmemory 209715200"));
    let dir = Scratch::new("backup-single");
    fs::copy(saved, dir.path().join("dump.rdb")).expect("copied");
    let single = Server::start(&["--dir", dir.text()]);
    assert_eq!(single.connect().ask("EXISTS orders:1"), ":1");
    assert!(single.connect().ask("AUTH app secret").starts_with("-WRONGPASS"));
    assert_eq!(single.connect().ask("SAVE"), "+OK");
    assert!(!has_users(&fs::read(dir.path().join("dump.rdb")).expect("an image")));
}
