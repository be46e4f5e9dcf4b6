//! The list, LOCKCHECK, UNLOCK and the reports agree on what a key is.

use super::holds::{read, run, server};
use super::releases::SYMFONY;
use super::stats::{pass, stock};
use super::{OTHER, OWNER, ask, listed, redisson_lock, send};
use crate::testing::transcript::{BEGINNING, Stage};

#[test]
fn data_that_resemble_a_lock_are_left_alone() {
    for (fields, field) in
        [("mode lock battery 80", "battery"), ("mode lock open 1 battery 80", "open"), ("mode read page 1", "page")]
    {
        let mut stage = server();
        send(&mut stage, "A", &[&format!("HSET door {fields}"), "EXPIRE door 60"]);
        stage.play(&format!(
            "A: LOCKS LIST\nA= []\nA: LOCKCHECK door {field}\nA~ -NOTHELD\nA: UNLOCK door {field}\nA= :0\n\
             A: LOCK door {field} PX 1000\nA= nil\nA: TTL door\nA= :60"
        ));
    }
}

#[test]
fn reader_holds_the_lock_as_long_as_any_of_its_leases() {
    let mut stage = server();
    read(&mut stage, "A", OWNER, 1, 1000);
    read(&mut stage, "A", OWNER, 2, 60_000);
    pass(&mut stage, 2000);
    stage.play(&format!("A: LOCKS GET rw\nA~ .*\"owner\", \"{OWNER}\"\nA: LOCKCHECK rw {OWNER}\nA= +OK"));
    stage.play("A: LOCKS HISTORY\nA= []");
    assert_eq!(super::super::lock_metrics(&mut stage.engine).expired, 0);

    stage.play(&format!("operator: UNLOCK rw {OWNER}\noperator= :1"));
    assert_eq!(super::holds::forced_owners(&mut stage), [OWNER]);
}

#[test]
fn reader_of_symfony_ends_with_its_own_lease() {
    let (mut stage, [short, long]) = (server(), SYMFONY);
    let readers = format!("ZADD lock:k {} {short} {} {long}", BEGINNING.0 + 1000, BEGINNING.0 + 9000);
    send(&mut stage, "A", &[&readers, "PEXPIRE lock:k 9000"]);
    stage.play(&format!(
        r#"
        A: LOCKCHECK lock:k {short}
        A= +OK
        advance 1001
        A: LOCKS GET lock:k
        A~ .*"owner", "{long}", "owners", :1,
        A: LOCKCHECK lock:k {short}
        A~ -NOTHELD
        A: UNLOCK lock:k {short}
        A= :0
        "#
    ));
}

#[test]
fn key_with_the_name_of_a_lock_is_listed_whatever_its_ttl_and_origin() {
    let mut stage = Stage::with_options(&["--lock-names", "*lock* row:*"]);
    let imports = ["MSET lock:plain a", "SET source 1", "COPY source lock:one", "HSET row:7 xid 7a branch 8b"];
    send(&mut stage, "A", &imports);
    send(
        &mut stage,
        "A",
        &["RPUSH lock-signal:a 1", "RPUSH redisson_lock_queue:{a} b", "INCR redisson_lock_token:{a}"],
    );
    run(&mut stage, "A", &["SET lock:semaphore 1".into()]);
    (0..200).for_each(|nth| send(&mut stage, "B", &[&format!("SET data:{nth} a")]));
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["lock:one", "lock:plain", "row:7"]);

    // The word `lock` alone raises no alert, because settings and other data have it too.
    pass(&mut stage, 11_000);
    let is_stuck = |stage: &mut Stage, key: &str| ask(stage, "A", &format!("LOCKS GET {key}")).contains("stuck");
    assert_eq!(["row:7", "lock:plain"].map(|key| is_stuck(&mut stage, key)), [true, false]);
    send(&mut stage, "B", &["SET lock:plain b NX"]);
    assert!(is_stuck(&mut stage, "lock:plain"));

    stage.play("A: LOCKS GET row:7\nA~ .*\"held-ms\", :110.*\"client-id\", :1,");
    stage.play("A: UNLOCK lock:one 1\nA= :1\nA: CONFIG SET lock-names data:7\nA= +OK");
    assert_eq!(listed(&mut stage, "LOCKS LIST"), ["data:7"]);
}

#[test]
fn slow_locks_can_be_searched() {
    let mut stage = server();
    send(&mut stage, "A", &["LOCK a:1 x PX 60000", "LOCK b:1 y PX 60000"]);
    pass(&mut stage, 11_000);
    for (search, count) in [("", 2), ("MATCH a:*", 1), ("OWNER y", 1), ("MATCH a:* OWNER y", 0), ("CLIENT 127.*", 2)] {
        assert_eq!(ask(&mut stage, "A", &format!("LOCKS SLOW {search}")).matches("what").count(), count, "{search}");
    }
}

#[test]
fn details_list_only_the_first_waiters() {
    let mut stage = server();
    send(&mut stage, "S", &["SUBSCRIBE holdfast_queue:a"]);
    send(&mut stage, "A", &["LOCK k a PX 9000"]);
    (0..1200).for_each(|nth| send(&mut stage, "B", &[&format!("LOCK k w{nth} PX 1000 QUEUE 9000 holdfast_queue:a")]));
    let lock = ask(&mut stage, "A", "LOCKS GET k");
    assert!(lock.contains(r#""waiters", :1200"#) && lock.matches("waited-ms").count() == 1000);
}

#[test]
fn caller_that_tries_several_times_for_one_message_has_not_given_up() {
    let (mut stage, attempt) = (server(), redisson_lock("stock:7", OTHER));
    send(&mut stage, "A", &[&redisson_lock("stock:7", OWNER)]);
    send(&mut stage, "S", &["SUBSCRIBE redisson_lock__channel:{stock:7}"]);
    for _ in 0..3 {
        send(&mut stage, "B", &[attempt.as_str(); 4]);
        pass(&mut stage, 500);
        send(&mut stage, "A", &["DEL stock:7", &redisson_lock("stock:7", OWNER)]);
    }
    send(&mut stage, "A", &["DEL stock:7"]);
    send(&mut stage, "B", &[&attempt]);
    pass(&mut stage, 2000);
    assert_eq!(stock(&mut stage, ["gave-up", "wait-ms"]), [0, 1500]);
}

#[test]
fn callers_of_a_group_count_like_those_of_a_lock() {
    const TAKE: &str = "local value, me = ARGV[4], ARGV[3] if redis.call('HEXISTS', KEYS[1], value) == 1 then return 9 \
                        end redis.call('HSET', KEYS[1], value, me, value..':'..me..':expire_time', ARGV[1] + ARGV[2], \
                        value..':'..me..':lock_count', 1) redis.call('PEXPIRE', KEYS[1], ARGV[1])";
    let take = |owner: &str, value: &str| format!("EVAL \"{TAKE}\" 1 stock:7 30000 {} {owner} {value}", BEGINNING.0);
    let (mut stage, impatient) = (server(), OTHER.replace(":12", ":13"));
    send(&mut stage, "A", &[&take(OWNER, "a"), &take(OWNER, "b")]);
    send(&mut stage, "S", &["SUBSCRIBE redisson_lock__channel:{stock:7}"]);
    send(&mut stage, "B", &[&take(OTHER, "a"), &take(OTHER, "a"), &take(&impatient, "b"), &take(&impatient, "b")]);
    pass(&mut stage, 2000);
    assert_eq!(stock(&mut stage, ["waiters"]), [2]);

    send(&mut stage, "A", &[&format!("HDEL stock:7 a a:{OWNER}:expire_time a:{OWNER}:lock_count")]);
    send(&mut stage, "B", &[&take(OTHER, "a")]);
    stage.close("S");
    pass(&mut stage, 2000);
    assert_eq!(stock(&mut stage, ["granted", "gave-up", "waiters"]), [3, 1, 0]);
}
