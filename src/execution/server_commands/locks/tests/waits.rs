//! What the clients of Redisson and Spring Integration wait for.

use super::{OTHER, OWNER, ask, listed};
use crate::testing::transcript::{Stage, check};

#[test]
fn keys_without_a_holder_are_shown_while_clients_wait() {
    let mut stage = Stage::new();
    stage.play(&format!(
        r#"
        A: MSET permits 0 latch 3 secret value
        A= +OK
        A: RPUSH redisson_lock_queue:{{fair}} {OWNER} {OTHER}
        A= :2
        B: CLIENT SETNAME billing
        B= +OK
        B: SUBSCRIBE redisson_sc:{{permits}} redisson_countdownlatch__channel__{{latch}} redisson_rwlock:{{secret}}
        C: SUBSCRIBE redisson_lock__channel:{{fair}}:{OTHER} news
        A: LOCKS LIST BY WAITERS COUNT 1
        A= [["key", "fair", "db", :0, "kind", "redisson", "owner", "", "owners", :0, "holds", :0, "token", nil, "held-ms", :0, "renewed-ms", :0, "left-ms", :0, "client-id", :0, "client-addr", "", "client-name", "", "waiters", :2]]
        A: LOCKS GET permits
        A~ .*"kind", "redisson-semaphore", "owner", "", "owners", :0, .*"waiting", [["owner", "", "waited-ms", nil, .*"billing"]], "holders", []]
        A: LOCKS GET latch
        A~ .*"kind", "redisson-latch", .*"waiters", :1
        A: LOCKS GET secret
        A~ .*"owner", "", "owners", :0
        A: LOCKS SLOW WITHTOTALS
        A~ ["locks", :0, "waiters", :5,
        "#
    ));
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["fair", "latch", "permits", "secret"]);
    stage.play("B.close\nC.close\nA: LOCKS LIST\nA= []\nA: LOCKS GET permits\nA= nil");
}

#[test]
fn a_lock_of_redisson_without_a_ttl_is_shown() {
    check(&format!(
        r#"
        A: HSET orders {OWNER} 1
        A= :1
        A: LOCKS GET orders
        A~ .*"kind", "redisson", .*"waiters", :0,
        B: SUBSCRIBE redisson_lock__channel:{{orders}}
        A: LOCKS LIST
        A~ [["key", "orders", "db", :0, "kind", "redisson", "owner", "{OWNER}", .*"left-ms", :-1, .*"waiters", :1]]
        "#
    ));
}

#[test]
fn a_free_key_is_shown_while_mlock_waits_for_it() {
    check(
        r#"
        A: LOCK held a PX 9000
        A~ :
        B: MLOCK 2 free held b PX 9000 BLOCK 0
        A: LOCKS LIST MATCH free
        A~ [["key", "free", "db", :0, "kind", "lock", "owner", "", "owners", :0, .*"waiters", :1]]
        "#,
    );
}

#[test]
fn a_group_of_locks_shows_each_owner() {
    let lock = |value: &str, owner: &str| {
        format!("{value} {owner} {value}:{owner}:expire_time 1700000009000 {value}:{owner}:lock_count 1")
    };
    let locks = [lock("a", OWNER), lock("b", OWNER), lock("c", OTHER)].join(" ");
    check(&format!(
        r#"
        A: EVAL "redis.call('HSET', 'g', unpack(ARGV)) redis.call('PEXPIRE', 'g', 500) redis.call('PTTL', 'g')" 0 {locks}
        A= nil
        A: LOCKS GET g
        A~ .*"kind", "redisson-multi", "owner", "{OWNER}", "owners", :2, "holds", :3, .*"waiters", :0, .*["owner", "{OTHER}", "token", nil, "left-ms", :500, "client-id", :0,
        "#
    ));
}

#[test]
fn a_lock_of_a_registry_is_shown_while_a_client_waits() {
    let script =
        "if not redis.call('GET', KEYS[1]) then redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]) return 1 end";
    let [first, second] = [OWNER, OTHER].map(|owner| format!("EVAL \"{script}\" 1 orders:42 {} 60000", &owner[..36]));
    let mut stage = Stage::new();
    assert_eq!(ask(&mut stage, "A", &first), ":1");
    assert!(listed(&mut stage, "LOCKS LIST").is_empty());
    stage.play(&format!(
        r#"
        B: {second}
        B= nil
        S: SUBSCRIBE orders-channel
        B: {second}
        B= nil
        advance 20000
        A: LOCKS GET orders:42
        A~ .*"kind", "string", "owner", "5b7c0c4e.*"waiting", [["owner", "9d1f2a3b.*", "waited-ms", :20000, "client-id", :2,
        A: DEL orders:42
        A= :1
        B: {second}
        B= :1
        B: DEL orders:42
        B= :1
        A: LOCKS HISTORY COUNT 1
        A~ [["key", "orders:42", "db", :0, "owner", "9d1f2a3b.*"waited-ms", :20000, "end", "released",
        "#
    ));
}

#[test]
fn polling_owners_keep_their_order_after_a_grant() {
    let mut stage = Stage::new();
    stage.play("H: SET lock h NX\nH= +OK");
    for owner in ["a", "b", "c", "d"] {
        (0..2).for_each(|_| assert_eq!(ask(&mut stage, "B", &format!("SET lock {owner} NX")), "nil"));
        stage.advance(10);
    }
    stage.play(
        r#"
        H: DEL lock
        H= :1
        B: SET lock a NX
        B= +OK
        A: LOCKS GET lock
        A~ .*"waiting", [["owner", "b", .*["owner", "c", .*["owner", "d", .*
        "#,
    );
}

#[test]
fn a_channel_counts_until_its_last_subscriber_of_either_kind_leaves() {
    let mut stage = Stage::new();
    stage.play("B: SUBSCRIBE redisson_sc:{permits} news\nC: SSUBSCRIBE redisson_sc:{permits}\nB.close");
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["permits"]);
    assert_eq!(stage.engine.clients().pubsub().awaited().iter().count(), 1);
    stage.play("C.close");
    assert_eq!(stage.engine.clients().pubsub().awaited().iter().count(), 0);
}
