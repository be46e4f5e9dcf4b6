//! The messages that a new subscriber may have missed.

use crate::testing::transcript::Stage;

const SUBSCRIBE: &str = r#"
    R: SUBSCRIBE redisson_lock__channel:{l} redisson_lock__channel:{l}:uuid:1 redisson_rwlock:{l} other
    R= ["subscribe", "redisson_lock__channel:{l}", :1]
    R= ["subscribe", "redisson_lock__channel:{l}:uuid:1", :2]
    R= ["subscribe", "redisson_rwlock:{l}", :3]
    R= ["subscribe", "other", :4]
"#;

#[test]
fn subscribers_of_a_free_lock_try_again() {
    let mut stage = Stage::new();
    stage.play(SUBSCRIBE);
    stage.play(
        r#"
        R= ["message", "redisson_lock__channel:{l}", "0"]
        R= ["message", "redisson_lock__channel:{l}:uuid:1", "0"]
        R= ["message", "redisson_rwlock:{l}", "1"]
        R: SUBSCRIBE redisson_lock__channel:{l}
        R= ["subscribe", "redisson_lock__channel:{l}", :4]
        R! nothing
        P: PSUBSCRIBE redisson_lock__channel:*
        P~ [
        P! nothing
        S: HELLO 3
        S~ {
        S: SSUBSCRIBE redisson_lock__channel:{l}
        S= >["ssubscribe", "redisson_lock__channel:{l}", :1]
        S= >["smessage", "redisson_lock__channel:{l}", "0"]
        advance 60000
        T: SUBSCRIBE redisson_lock__channel:{l}
        T~ [
        T= ["message", "redisson_lock__channel:{l}", "0"]
        R! nothing
        "#,
    );
}

#[test]
fn a_leader_still_sends_the_message_long_after_its_election() {
    let mut stage = Stage::new();
    stage.lead_cluster();
    stage.play("advance 61000\nR: SUBSCRIBE redisson_lock__channel:{l}\nR~ [\nR~ [\"message");
}

#[test]
fn subscribers_of_a_held_lock_try_again_only_if_they_can_share_it() {
    const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
    for (take, channel, message) in [
        ("HSET l OWNER 1", "redisson_lock__channel:{l}", None),
        ("HSET {l} OWNER 1", "redisson_lock__channel:{l}", None),
        ("ZADD redisson_lock_timeout:{l} 1 OWNER\nA= :1\nA: HSET l OWNER 1", "redisson_lock__channel:{l}:OWNER", None),
        (
            "ZADD redisson_lock_timeout:{a}:b 1 OWNER\nA= :1\nA: HSET {a}:b OWNER 1",
            "redisson_lock__channel:{a}:b:OWNER",
            None,
        ),
        ("HSET a OWNER 1", "redisson_lock__channel:{a}:b:c", Some(0)),
        ("LOCK l a PX 100", "redisson_lock__channel:{l}", None),
        ("LOCK l a PX 100", "redisson_rwlock:{l}", None),
        ("HSET l mode write OWNER:write 1", "redisson_rwlock:{l}", None),
        ("HSET l mode read OWNER 1", "redisson_rwlock:{l}", Some(1)),
        ("HSET l mode read OWNER 1", "redisson_lock__channel:{l}", None),
        ("HSET l v OWNER v:OWNER:expire_time 1 v:OWNER:lock_count 1", "redisson_lock__channel:{l}", Some(0)),
        ("ZADD {s}:timeout 1 expired 922337203685477 held", "redisson_sc:{s}", Some(1)),
    ] {
        let message = message.map_or(String::new(), |text| format!(r#"R= ["message", "{channel}", "{text}"]"#));
        let transcript = format!("A: {take}\nA~ :\nR: SUBSCRIBE {channel}\nR~ [\n{message}\nR! nothing");
        Stage::new().play(&transcript.replace("OWNER", OWNER));
    }
}

#[test]
fn messages_about_a_semaphore_share_their_text() {
    let (mut stage, name) = (Stage::new(), "s".repeat(10_000));
    stage.play(&format!("A: SET {name} 100\nA= +OK"));
    let (session, channel) = (stage.engine.open_sessions().remove(0), format!("redisson_sc:{{{name}}}"));
    let keys = stage.engine.dataset.db_handle(0);
    stage.engine.local.send_missed_messages(
        &keys,
        crate::execution::pubsub::Kind::Channel,
        channel.as_bytes(),
        &session,
    );
    let (receivers, bytes) = stage.engine.local.clients.messages_mut().size();
    assert!(receivers == 100 && bytes < 2 * name.len());
}

#[test]
fn clients_of_a_semaphore_get_a_message_for_each_free_permit() {
    Stage::new().play(
        r#"
        A: MSET s 2 a{b} 1 none 0 many 1000000 {x} 1
        A= +OK
        A: RPUSH list 1 2
        A= :2
        R: SUBSCRIBE redisson_sc:{s}
        R~ [
        R= ["message", "redisson_sc:{s}", "1"]
        R= ["message", "redisson_sc:{s}", "1"]
        R! nothing
        R: SUBSCRIBE redisson_sc:a{b}
        R~ [
        R= ["message", "redisson_sc:a{b}", "1"]
        R: SUBSCRIBE redisson_sc:{x}
        R~ [
        R= ["message", "redisson_sc:{x}", "1"]
        R! nothing
        R: SUBSCRIBE redisson_sc:{none} redisson_sc:{missing} redisson_sc:{list} redisson_sc:
        R~ [
        R~ [
        R~ [
        R~ [
        R! nothing
        "#,
    );
    let mut stage = Stage::new();
    stage.play("A: SET many 1000000\nA= +OK\nR: SUBSCRIBE redisson_sc:{many}\nR~ [");
    assert_eq!(std::iter::from_fn(|| stage.next_reply("R")).count(), 100);
}

#[test]
fn clients_of_a_latch_learn_whether_it_is_open() {
    Stage::new().play(
        r#"
        A: SET closed 2
        A= +OK
        R: SUBSCRIBE redisson_countdownlatch__channel__{closed} redisson_countdownlatch__channel__{open}
        R~ [
        R~ [
        R= ["message", "redisson_countdownlatch__channel__{closed}", "1"]
        R= ["message", "redisson_countdownlatch__channel__{open}", "0"]
        # Redisson selects its database on these connections, too.
        S: SELECT 3
        S= +OK
        S: SUBSCRIBE redisson_countdownlatch__channel__{closed}
        S~ [
        S= ["message", "redisson_countdownlatch__channel__{closed}", "0"]
        "#,
    );
}
