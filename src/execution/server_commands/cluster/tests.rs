//! CLUSTER on a single server, and with the members of a cluster. `tests/cluster_mode.rs` has real nodes.

use super::{Shard, ShardNode, describe_shard_with};
use crate::config::NodeAddress;
use crate::testing::transcript::{Stage, check, check_with, split};

const ENABLED: &[&str] = &["--cluster-enabled", "yes"];

/// Plays `text`, in which `#1` stands for the id 1 with 40 digits.
fn play(stage: &mut Stage, text: &str) {
    stage.play(&text.replace('#', &"0".repeat(39)));
}

fn ask(stage: &mut Stage, request: &str) -> String {
    stage.send("A", split(request));
    stage.next_reply("A").expect("a reply")
}

#[test]
fn cluster_is_off() {
    check(
        r#"
        A: CLUSTER INFO
        A= -ERR This instance has cluster support disabled
        A: CLUSTER HELP
        A= -ERR This instance has cluster support disabled
        A: CLUSTER FOO
        A= -ERR unknown subcommand 'FOO'. Try CLUSTER HELP.
        A: CLUSTER
        A= -ERR wrong number of arguments for 'cluster' command
        A: CLUSTER KEYSLOT
        A= -ERR wrong number of arguments for 'cluster|keyslot' command
        A: CLUSTER KEYSLOT a
        A= -ERR This instance has cluster support disabled
        A: READONLY
        A= -ERR This instance has cluster support disabled
        A: ASKING
        A= -ERR This instance has cluster support disabled
        "#,
    );
    assert_eq!(ask(&mut Stage::new(), "INFO cluster"), r##""# Cluster\r\ncluster_enabled:0\r\n""##);
}

#[test]
fn single_server_has_all_slots() {
    let mut stage = Stage::with_options(&[ENABLED, &["--cluster-announce-ip", "locks.example"]].concat());
    play(
        &mut stage,
        r##"
        A: CLUSTER SLOTS
        A= [[:0, :16383, ["locks.example", :6379, "#1", []]]]
        A: CLUSTER NODES
        A= "#1 locks.example:6379@0 myself,master - 0 0 0 connected 0-16383\n"
        A: CLUSTER MYID
        A= "#1"
        A: CLUSTER MYSHARDID
        A= "#1"
        A: CLUSTER INFO
        A~ "cluster_state:ok.*cluster_slots_ok:16384.*cluster_known_nodes:1.*
        A: READONLY
        A= +OK
        A: READWRITE
        A= +OK
        A: ASKING
        A= +OK
        A: CLUSTER SETSLOT 1 STABLE
        A~ -ERR holdfast has one shard with all slots, and does not support this command. Servers .* `cluster-nodes`
        A: INFO server
        A~ .*redis_mode:cluster.*
        A: HELLO 2
        A~ .*"mode", "cluster".*
        A: CLUSTER HELP
        A~ .*CLUSTER <subcommand>.*
        "##,
    );
}

#[test]
fn followers_are_replicas() {
    let node = |id: u64, is_online| {
        let address = NodeAddress::parse(&format!("10.0.0.{id}"), 6379, None).expect("an address");
        ShardNode { id, address, is_online, lag: 0 }
    };
    let shard = Shard { id: 7, leader: node(2, true), followers: vec![node(1, true), node(3, false)] };
    let mut stage = Stage::with_options(ENABLED);
    describe_shard_with(&mut stage.engine, move || Some(shard.clone()));
    let replicas = "\"#1 10.0.0.1:6379@16379 slave #2 0 0 0 connected\", \
                    \"#3 10.0.0.3:6379@16379 slave,fail #2 0 0 0 disconnected\"";
    let text = format!(
        r##"
        A: CLUSTER SLOTS
        A= [[:0, :16383, ["10.0.0.2", :6379, "#2", []], ["10.0.0.1", :6379, "#1", []]]]
        A: CLUSTER REPLICAS #2
        A= [{replicas}]
        A: CLUSTER SLAVES #1
        A= -ERR The specified node is not a master
        A: CLUSTER REPLICAS #4
        A= -ERR Unknown node #4
        A: CLUSTER MYSHARDID
        A= "#7"
        A: CLUSTER SHARDS
        A~ [["slots", [:0, :16383], "nodes", [["id", "#2", "port", :6379, "ip", "10.0.0.2", "endpoint", "10.0.0.2", .*
        A: CLUSTER SHARDS
        A~ .*"master".*"online".*"replica".*"online".*"role", "replica", "replication-offset", :0, "health", "fail"]]]]
        "##
    );
    play(&mut stage, &text);
}

/// The slots are those that redis-server 7.0.15 returns.
#[test]
fn keys_have_the_slots_of_redis() {
    check_with(
        ENABLED,
        r#"
        A: CLUSTER KEYSLOT 123456789
        A= :12739
        A: CLUSTER KEYSLOT ""
        A= :0
        A: CLUSTER KEYSLOT a{foo}{bar}
        A= :12182
        A: CLUSTER KEYSLOT a{}{foo}
        A= :700
        A: CLUSTER KEYSLOT }{{foo}}
        A= :13308
        A: CLUSTER KEYSLOT {foo
        A= :13308
        A: MSET foo 1 {foo}a 2 bar 3
        A= +OK
        A: SET {foo}b 4 PX 10
        A= +OK
        A: CLUSTER COUNTKEYSINSLOT 12182
        A= :3
        advance 11
        A: EVAL "return redis.call('cluster', 'countkeysinslot', 12182)" 0
        A= :2
        A: CLUSTER GETKEYSINSLOT 5061 10
        A= ["bar"]
        A: CLUSTER GETKEYSINSLOT 5061 0
        A= []
        A: CLUSTER COUNTKEYSINSLOT 16384
        A= -ERR Invalid slot
        A: CLUSTER GETKEYSINSLOT 1 -1
        A= -ERR Invalid slot or number of keys
        "#,
    );
}

#[test]
fn requests_across_slots_run_and_are_counted() {
    check_with(
        ENABLED,
        r#"
        A: MSET {a}1 1 {a}2 2
        A= +OK
        A: MGET {a}1 b
        A= ["1", nil]
        A: MULTI
        A= +OK
        A: GET a
        A= +QUEUED
        A: GET b
        A= +QUEUED
        A: EXEC
        A= [nil, nil]
        A: SELECT 1
        A= +OK
        A: GET a
        A= nil
        A: INFO cluster
        A~ .*cluster_enabled:1.*cluster_cross_slot_requests:3.*
        "#,
    );
}
