//! The messages that a new subscriber may have missed.

use super::turns::owner;
use crate::base::limits::AWAITED_LOCKS_MAX;
use crate::storage::journal::{Flaky, Journal};
use crate::testing::transcript::{Scratch, Stage, config_of};

const CHANNEL: &str = "redisson_lock__channel:{l}";

/// Takes the lock `key` for a minute, refuses it to another thread, and releases it without a subscriber.
fn refuse_and_release(stage: &mut Stage, key: &str) {
    stage.play(&format!("A: HSET {key} {} 1\nA= :1\nA: PEXPIRE {key} 60000\nA= :1", owner("a1")));
    stage.play(&format!("B: EVAL \"return redis.call('pttl', KEYS[1])\" 1 {key} 60000 {}\nB= :60000", owner("b1")));
    stage.play(&format!("A: DEL {key}\nA= :1"));
}

/// Whether a new subscriber gets a message. `library` is the name that it gives, if any.
fn is_woken(stage: &mut Stage, library: &str, channel: &str) -> bool {
    stage.play(&format!("N: CLIENT SETINFO LIB-NAME \"{library}\"\nN= +OK\nN: SUBSCRIBE {channel}\nN~ [\"subscribe"));
    let message = stage.next_reply("N");
    stage.close("N");
    message.is_some()
}

/// Starts a server on the data that the last one has left in this journal.
pub(super) fn start(journal: &Flaky, dir: &Scratch) -> Stage {
    let journal: Box<dyn Journal> = Box::new(journal.clone());
    let mut stage = Stage::with_journal(config_of(&["--appendonly", "yes", "--dir", dir.text()]), journal);
    stage.engine.finish_startup(0).expect("a sound journal");
    stage
}

#[test]
fn subscribers_of_a_lock_that_was_refused_and_is_free_try_again() {
    let mut stage = Stage::new();
    refuse_and_release(&mut stage, "l");
    stage.play(
        r#"
        R: SUBSCRIBE redisson_lock__channel:{l} redisson_lock__channel:{l}:uuid:1 redisson_rwlock:{l} other
        R= ["subscribe", "redisson_lock__channel:{l}", :1]
        R= ["subscribe", "redisson_lock__channel:{l}:uuid:1", :2]
        R= ["subscribe", "redisson_rwlock:{l}", :3]
        R= ["subscribe", "other", :4]
        R= ["message", "redisson_lock__channel:{l}", "0"]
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
    assert!(is_woken(&mut stage, "ioredis", CHANNEL));

    // The caller has tried again by itself.
    stage.advance(1);
    assert!(!is_woken(&mut stage, "", CHANNEL));
}

#[test]
fn subscriber_that_cannot_have_missed_a_release_gets_nothing() {
    let mut stage = Stage::new();
    refuse_and_release(&mut stage, "l");
    stage.play(&format!("A: HSET uncontended {} 1\nA= :1\nA: DEL uncontended\nA= :1", owner("a1")));
    for name in ["{all_releases}", "{uncontended}", "l", &format!("l:{}", owner("b1"))] {
        for prefix in ["redisson_lock__channel", "redisson_rwlock"] {
            assert!(!is_woken(&mut stage, "", &format!("{prefix}:{name}")), "{prefix}:{name}");
        }
    }
}

#[test]
fn subscriber_that_has_found_its_lock_held_learns_of_a_release_during_its_absence() {
    let mut stage = Stage::new();
    stage.play(&format!("A: HSET l {} 1\nA= :1", owner("a1")));
    assert!(!is_woken(&mut stage, "", CHANNEL));
    stage.advance(3_600_000);
    stage.engine.tick();
    stage.play("A: DEL l\nA= :1");
    assert!(is_woken(&mut stage, "", CHANNEL));
}

#[test]
fn waiter_of_a_free_fair_lock_always_tries_again() {
    let mut stage = Stage::new();
    stage.play(&format!("A: ZADD redisson_lock_timeout:{{l}} 9e15 {}\nA= :1", owner("b1")));
    assert!(is_woken(&mut stage, "ioredis", &format!("{CHANNEL}:{}", owner("b1"))));
}

#[test]
fn waiters_of_an_earlier_server_try_again() {
    let (journal, dir) = (Flaky::new(), Scratch::new());
    let mut stage = start(&journal, &dir);
    stage.play(&format!("N: SUBSCRIBE {CHANNEL}\nA: SET data 1"));
    journal.commit_all();
    stage.play("N~ [\"subscribe\nN! nothing");
    drop(stage);

    let mut stage = start(&journal, &dir);
    for (passed_ms, library, expected) in
        [(0, "", true), (0, "go-redis", false), (61_000, "", true), (600_000, "", false)]
    {
        stage.advance(passed_ms);
        stage.play(&format!("N: CLIENT SETINFO LIB-NAME \"{library}\"\nN: SUBSCRIBE {CHANNEL}"));
        journal.commit_all();
        stage.play("N= +OK\nN~ [\"subscribe");
        assert_eq!(stage.next_reply("N").is_some(), expected, "{library} after {passed_ms} ms");
        stage.close("N");
    }
}

#[test]
fn no_waiter_is_forgotten_if_too_many_locks_are_refused() {
    let mut stage = Stage::new();
    let owner = owner("a1");
    stage.play(&format!(
        "A: EVAL \"for n = 1, {AWAITED_LOCKS_MAX} do redis.call('hset', n, '{owner}', 1) end\" 0\nA= nil"
    ));
    let (dataset, sleepers) = (&stage.engine.dataset, &mut stage.engine.local.sleepers);
    for nth in 1..=AWAITED_LOCKS_MAX {
        sleepers.script_changed_nothing(&dataset.state, 0, nth.to_string().as_bytes(), dataset.now);
    }
    assert!(!is_woken(&mut stage, "", CHANNEL));

    refuse_and_release(&mut stage, "l");
    assert!(is_woken(&mut stage, "", CHANNEL));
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
        ("HSET a OWNER 1\nA= :1\nA: HSET {a}:b:c mode read OWNER 1", "redisson_rwlock:{a}:b:c", Some(1)),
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
