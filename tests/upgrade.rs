//! The files of earlier releases, and clusters whose nodes differ for some time. `redis-tests/cluster` does
//! this under load, and with the binary of the previous release.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, Scratch, Server, info, wait_for};
use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn restart(cluster: &mut Cluster, node: usize, options: &str) {
    cluster.kill(node);
    cluster.options = options.split_whitespace().map(str::to_owned).collect();
    cluster.start_node(node);
}

fn wait_for_reply(port: u16, request: &str, part: &str) {
    wait_for(part, || Connection::to(port).ask_within(request, SOON).is_some_and(|reply| reply.contains(part)));
}

/// Copies the recorded journal of a server, and restores the zeros at the end of its segments.
fn copy_journal(from: &Path, to: &Path) {
    fs::create_dir_all(to.join("appendonlydir")).expect("a directory");
    for file in fs::read_dir(from.join("appendonlydir")).expect("a directory").flatten() {
        let copy = to.join("appendonlydir").join(file.file_name());
        fs::copy(file.path(), &copy).expect("copied");
        if copy.extension().is_some_and(|extension| extension == "log") {
            fs::File::options().write(true).open(copy).and_then(|log| log.set_len(32 << 20)).expect("its zeros");
        }
    }
}

fn recorded(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Three nodes with recorded files. Node 0 has a snapshot, and the others have only their log.
fn old_cluster(name: &str, files: &Path) -> Cluster {
    let cluster = Cluster::new(name, Vec::new());
    for node in ["0", "1", "2"] {
        let (from, to) = (files.join(node), cluster.dir.path().join(node));
        copy_journal(&from, &to);
        let mut text = fs::read_to_string(from.join("nodes.conf")).expect("a file");
        for (nth, (port, cluster_port)) in cluster.ports.iter().enumerate() {
            text = text.replace(&format!(":1620{nth}@1621{nth}"), &format!(":{port}@{cluster_port}"));
        }
        fs::write(to.join("nodes.conf"), text).expect("written");
    }
    cluster
}

/// Compares the replies with those of the release that wrote the files: see `redis-tests/slow-rust/record_files.py`.
fn assert_recorded_replies(client: &mut Connection, files: &Path) {
    for line in fs::read_to_string(files.join("replies.txt")).expect("a file").lines() {
        let (request, reply) = line.split_once(" => ").expect("a request and its reply");
        assert_eq!(client.ask(request), reply, "{request}");
    }
}

/// The owner `first` has a place in the recorded files. So it gets each lock, although another owner asks before it.
fn assert_recorded_places(port: u16) {
    let (mut holder, mut waiters) = (Connection::to(port), Vec::new());
    for owner in ["second", "first"] {
        for key in ["early:lock", "late:lock"] {
            let mut waiter = Connection::to(port);
            waiter.send(&format!("LOCK {key} {owner} PX 600000 BLOCK 0"));
            waiters.push((key, waiter));
            wait_for("the owner waits", || info(&mut holder, "blocked_clients") == waiters.len().to_string());
        }
    }
    for (key, first) in &mut waiters[2..] {
        assert_eq!(holder.ask(&format!("UNLOCK {key} a")), ":1");
        assert!(first.reply().starts_with(':'), "{key}");
    }
}

/// An agent gets the replies that it has missed. Each file ends with the fields of its request, in a bulk string.
fn assert_recorded_receipts(port: u16, files: &Path) {
    const REPLY: &[u8] = b"$19\r\nonly-in-the-receipt\r\n";
    for name in ["early.attach", "late.attach"] {
        let (mut link, mut answer) = (TcpStream::connect(("127.0.0.1", port)).expect("a server"), Vec::new());
        link.set_read_timeout(Some(Duration::from_secs(30))).expect("a socket");
        let recorded = fs::read(files.join(name)).expect("a file");
        let fields = recorded.last_chunk::<{ "$48\r\n".len() + 48 + 2 }>().expect("a request");
        let request = [&b"*4\r\n$5\r\nAGENT\r\n$4\r\nLINK\r\n"[..], fields, b"$2\r\n\0\0\r\n"].concat();
        link.write_all(&request).expect("sent");
        let has_reply = BufReader::new(link).bytes().map_while(Result::ok).any(|byte| {
            answer.push(byte);
            answer.ends_with(REPLY)
        });
        assert!(has_reply, "{name}: {}", answer.escape_ascii());
    }
}

#[test]
fn files_of_a_single_server_open_completely() {
    let recordings = [
        "tests/old-data/0.1.2/single",
        "tests/old-data/0.2.0/single",
        "tests/old-data/0.3.0/single",
        "tests/old-data/0.4.0/single",
        "tests/old-data/0.5.0/single",
        "tests/old-data/0.6.0/single",
        "tests/old-data/0.7.0/single",
        "tests/old-data/0.8.0/single",
        "tests/old-data/0.9.0/single",
        "tests/old-data/0.10.0/single",
        "tests/old-data/0.11.0/single",
        "tests/old-data/0.12.0/single",
    ];
    for (level, files) in (2..).zip(recordings) {
        let (files, dir) = (recorded(files), Scratch::new("upgrade-single"));
        copy_journal(&files.join("0"), dir.path());
        let start = || Server::start(&["--dir", dir.text(), "--appendonly", "yes", "--lock-session-timeout", "600"]);
        assert_recorded_replies(&mut start().connect(), &files);
        // Now the log also has entries of this version.
        let server = start();
        assert_recorded_replies(&mut server.connect(), &files);
        assert_recorded_places(server.port);
        if level >= 3 {
            assert_recorded_receipts(server.port, &files);
        }
        if level >= 8 {
            let mut client = server.connect();
            assert_eq!(client.ask("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru"), "+OK");
            wait_for_reply(server.port, "EXISTS early:page late:page early:menu late:footer", ":0");
            assert_eq!(client.ask("EXISTS early:string late:string early:scripted late:edited early:edited"), ":5");
        } else {
            // These releases marked no string as a cache entry, so each may be a lock.
            let mut client = server.connect();
            assert_eq!(client.ask("SET page a"), "+OK");
            assert_eq!(client.ask("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru"), "+OK");
            wait_for_reply(server.port, "EXISTS page", ":0");
            assert_eq!(client.ask("EXISTS early:string late:string early:blocklist late:blocklist"), ":4");
        }
    }
}

#[test]
fn files_of_a_cluster_open_completely_before_and_after_the_level_rises() {
    let recordings = [
        "tests/old-data/0.1.2/level-1",
        "tests/old-data/0.1.2/level-2",
        "tests/old-data/0.2.0/level-3",
        "tests/old-data/0.3.0/level-4",
        "tests/old-data/0.4.0/level-5",
        "tests/old-data/0.5.0/level-6",
        "tests/old-data/0.6.0/level-7",
        "tests/old-data/0.7.0/level-8",
        "tests/old-data/0.8.0/level-9",
        "tests/old-data/0.9.0/level-9",
        "tests/old-data/0.10.0/level-10",
        "tests/old-data/0.11.0/level-11",
        "tests/old-data/0.12.0/level-12",
    ];
    for files in recordings {
        let recorded_level: u16 = files.rsplit('-').next().and_then(|level| level.parse().ok()).expect("a level");
        let files = recorded(files);
        let mut cluster = old_cluster("upgrade-levels", &files);
        for level in [12, 13] {
            let options = format!("--cluster-feature-level-max {level} --lock-session-timeout 600");
            (0..3).for_each(|node| restart(&mut cluster, node, &options));
            wait_for_reply(cluster.sentinel_ports[0], "CLUSTER INFO", &format!("cluster_feature_level:{level}"));
            for node in [1, 0] {
                cluster.make_leader(node);
                assert_recorded_replies(&mut cluster.connect_to_leader(), &files);
                if recorded_level >= 3 {
                    assert_recorded_receipts(cluster.ports[node].0, &files);
                }
            }
        }
        if recorded_level >= 2 {
            assert_recorded_places(cluster.ports[cluster.leader()].0);
        }
    }
}

#[test]
fn complete_set_of_users_opens_with_its_later_changes() {
    for files in ["tests/old-data/0.11.0/restored-users", "tests/old-data/0.12.0/restored-users"].map(recorded) {
        let mut cluster = old_cluster("upgrade-users", &files);
        (0..3).for_each(|node| restart(&mut cluster, node, ""));
        for node in [1, 0] {
            cluster.make_leader(node);
            assert_recorded_replies(&mut cluster.connect_to_leader(), &files);
        }
    }
}

/// Whether the bytes of a file have an effect of this form, in which `_` stands for any word. The journal stores the
/// number of words, and then each word after its length.
fn has_effect(file: &[u8], form: &str) -> bool {
    let words: Vec<_> = form.split(' ').collect();
    let skip_word = |rest: &[u8], expected: &str| -> Option<usize> {
        let (length, rest) = rest.split_first_chunk()?;
        let word = rest.get(..u32::from_le_bytes(*length) as usize)?;
        (expected == "_" || word == expected.as_bytes()).then_some(length.len() + word.len())
    };

    let count = u32::try_from(words.len()).expect("a short form").to_le_bytes();
    let starts = file.windows(count.len()).enumerate().filter(|(_, bytes)| *bytes == count);
    starts
        .map(|(at, _)| at + count.len())
        .any(|start| words.iter().try_fold(start, |at, word| Some(at + skip_word(&file[at..], word)?)).is_some())
}

/// Otherwise the tests above would not notice if this version could no longer read one of these forms.
#[test]
fn files_of_the_last_release_have_each_effect_that_is_no_command_of_redis() {
    // A start applies only the entries after the newest snapshot. Node 1 has none, and the single server has written
    // the effects of its list afterwards.
    const IN_CLUSTER: &str = "CLOCK _, TOKEN _, TOKEN _ _, TOKEN _ _ SESSION, REQUIRE-FEATURE-LEVEL _, CONFIG SET _ _, \
        OVERRIDE-USER _, OVERRIDE-USER _ _, LIBRARY LOAD _ _, LIBRARY DELETE _, LIBRARY FLUSH, SCRIPT LOAD _ _, \
        SCRIPT EVAL _ _, SCRIPT REMOVE _, SCRIPT FLUSH, PLACE _, PLACE _ _ EXCLUSIVE _ _, PLACE _ _ SHARED _ _, \
        SOURCE, SOURCE _ _ LOADING, SOURCE _ _ OUTDATED, SOURCE _ _ AT _ _, SOURCE _ _ AT _ _ _, \
        SOURCE _ _ STOPPED _, RECEIPT _ _, FORGET-RECEIPTS _, SCRIPTED _, EXISTS BREAK, EXISTS REFUSED _, \
        PEXPIREAT _ _ WALL, HPEXPIREAT _ _ WALL FIELDS _ _, RESTORE _ _ _ ABSTTL WALL, PUT _ _, PUT _ _ KEEPTTL, \
        PUT _ _ PXAT _ WALL, MPUT _ _ _ _, SET _ _ PLAIN, SET _ _ PLAIN KEEPTTL, SET _ _ PLAIN PXAT _ WALL, \
        FLUSHSLOT _ SYNC, XDELEX _ DELREF IDS _ _, XACKDEL _ _ KEEPREF IDS _ _, XNACK _ _ FAIL IDS _ _";
    const WITH_RESTORED_USERS: &str = "ACL SETUSER _ _, ACL DELUSER _";
    const IN_SINGLE_SERVER: &str = "EXISTS BREAK _, EXISTS STOP, PEXPIREAT _ _ GT, EXISTS NAME _ RENEWED";
    const IN_SNAPSHOT: &str = "CLOCK _, TOKEN _, RESERVE-KEYS _, PACKED-KEYS _, CACHED _, SCRIPTED _, PUT _ _, \
        FIELD-DEADLINES _ _ _, XLOAD _ _ _ _, XLOADNODES _ _ _, XLOADGROUPS _ _ _ _, XLOADCONSUMERS _ _ _ _, \
        XLOADPENDING _ _ _ _ _ _, PLACE _ _ EXCLUSIVE _ _, RECEIPT _ _, FORGET-RECEIPTS _";
    const IN_SNAPSHOT_OF_NODE: &str = "REQUIRE-FEATURE-LEVEL _, CONFIG SET _ _, OVERRIDE-USER _, OVERRIDE-USER _ _";

    for (server, extension, forms) in [
        ("0.11.0/level-11/1", "log", "PEXPIREAT _ _ LT"),
        ("0.12.0/level-12/1", "log", IN_CLUSTER),
        ("0.12.0/restored-users/1", "log", WITH_RESTORED_USERS),
        ("0.12.0/single/0", "log", IN_SINGLE_SERVER),
        ("0.12.0/single/0", "snapshot", IN_SNAPSHOT),
        ("0.12.0/level-12/0", "snapshot", IN_SNAPSHOT_OF_NODE),
    ] {
        let files = fs::read_dir(recorded("tests/old-data").join(server).join("appendonlydir"));
        let files = files.expect("a directory").flatten().map(|file| file.path());
        let files = files.filter(|file| file.extension().is_some_and(|it| it == extension));
        let bytes: Vec<u8> = files.flat_map(|file| fs::read(file).expect("a file")).collect();

        let missing: Vec<_> = forms.split(", ").filter(|form| !has_effect(&bytes, form)).collect();
        assert!(missing.is_empty(), "no {extension} of {server} has {missing:?}");
        assert!(!has_effect(&bytes, "EXISTS BREAK _ _"), "the search finds a form that no release writes");
    }
}

/// Three nodes of 0.1.1 wrote these files and were killed.
#[test]
fn files_of_level_0_open_completely_and_the_level_rises_when_no_node_holds_it() {
    const HOLD_BACK: &str = "--cluster-feature-level-max 12";
    let mut cluster = old_cluster("upgrade-files", &recorded("tests/old-cluster/level-0"));
    // This level does not say that `lock` was taken with NX, so it has expired since, as on Redis.
    let copy = Scratch::new("upgrade-files-exported");
    let exported = crate::export::start_exported(&format!("{}/1", cluster.dir.text()), &copy);
    assert_eq!(exported.connect().ask("GET lock"), "\"a\"");

    (0..3).for_each(|node| restart(&mut cluster, node, if node == 2 { HOLD_BACK } else { "" }));
    for node in [1, 0] {
        cluster.make_leader(node);
        let mut client = cluster.connect_to_leader();
        assert_eq!(client.ask("LOCK fenced a PX 600000"), ":1798655534184000");
        assert_eq!(client.ask("LRANGE late 0 -1"), "[\"x\", \"y\"]");
        assert_eq!(client.ask("EVALSHA bc70ae583496ef68242126e5f723b4224435af02 0"), ":7");
        assert_eq!(client.ask("CONFIG GET maxmemory"), "[\"maxmemory\", \"209715200\"]");
        assert_eq!(client.ask("AUTH app pw"), "+OK");
        assert_eq!(client.ask("GET lock"), "nil");
    }
    let (port, why) = (cluster.ports[0].0, format!("@{} has the option cluster-feature-level-max", cluster.ports[2].1));
    wait_for_reply(port, "INFO replication", &why);
    wait_for_reply(port, "INFO replication", "cluster_feature_level:12");
    for options in ["", HOLD_BACK] {
        restart(&mut cluster, 2, options);
        wait_for_reply(cluster.sentinel_ports[2], "CLUSTER INFO", "cluster_feature_level:13");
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

#[test]
fn old_cluster_has_all_features_of_the_minimum_level_although_a_member_is_missing() {
    let mut cluster = old_cluster("upgrade-minimum", &recorded("tests/old-cluster/level-0"));
    (0..2).for_each(|node| restart(&mut cluster, node, ""));
    let mut client = cluster.connect_to_leader();
    assert_eq!(info(&mut client, "cluster_feature_level"), "12");
    assert!(client.ask("LOCK shared a PX 600000 SHARED").starts_with(':'));
    assert_eq!(client.ask("CONFIG SET lock-turns no"), "+OK");
    assert_eq!(client.ask("LRANGE late 0 -1"), "[\"x\", \"y\"]");
}
