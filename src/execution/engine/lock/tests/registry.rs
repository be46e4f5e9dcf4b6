//! The messages for clients of Spring Integration's `RedisLockRegistry`.

use crate::storage::journal::Memory;
use crate::testing::transcript::{Scratch, Stage, config_of};

const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a";

/// Takes these locks for a second, in a script as the registry does.
fn take(stage: &mut Stage, keys: &str) {
    let script = format!("for _, key in ipairs(ARGV) do redis.call('SET', key, '{OWNER}', 'PX', 1000) end");
    stage.play(&format!("A: EVAL \"{script}\" 0 {keys}\nA= nil"));
}

/// The keys in the messages that a new subscriber of the registry `orders` gets.
fn replayed(stage: &mut Stage, client: &str) -> Vec<String> {
    stage.play(&format!("{client}: SUBSCRIBE orders-channel\n{client}~ [\"subscribe\""));
    let messages = std::iter::from_fn(|| stage.next_reply(client));
    messages.map(|message| message.rsplit('"').nth(1).expect("a key").to_owned()).collect()
}

#[test]
fn subscribers_get_one_message_for_each_freed_lock() {
    let mut stage = Stage::new();
    take(&mut stage, "a:b:released a:b:deleted a:b:expires:1 other:1");
    stage.play(
        r#"
        OLD: SUBSCRIBE a:b-channel
        OLD~ [
        A: EVAL "redis.call('UNLINK', KEYS[1]) redis.call('PUBLISH', 'a:b-channel', KEYS[1])" 1 a:b:released
        A= nil
        OLD= ["message", "a:b-channel", "a:b:released"]
        OLD! nothing
        A: DEL a:b:deleted
        A= :1
        OLD= ["message", "a:b-channel", "a:b:deleted"]
        NEW: PSUBSCRIBE a:b-channel:*
        NEW= ["psubscribe", "a:b-channel:*", :1]
        NEW= ["pmessage", "a:b-channel:*", "a:b-channel:a:b:released", "a:b:released"]
        NEW= ["pmessage", "a:b-channel:*", "a:b-channel:a:b:deleted", "a:b:deleted"]
        advance 1001
        OLD= ["message", "a:b-channel", "a:b:expires:1"]
        NEW= ["pmessage", "a:b-channel:*", "a:b-channel:a:b:expires:1", "a:b:expires:1"]
        OLD! nothing
        NEW! nothing
        "#,
    );
}

#[test]
fn only_recent_locks_of_the_registry_that_are_still_free_are_replayed() {
    let mut stage = Stage::new();
    take(&mut stage, "orders:old");
    stage.advance(1001);
    stage.advance(600_000);
    take(&mut stage, "orders:free orders:again orders2:free");
    stage.advance(1001);
    take(&mut stage, "orders:again");
    assert_eq!(replayed(&mut stage, "S"), ["orders:free"]);
}

#[test]
fn the_list_is_bounded_and_a_busy_lock_takes_one_place() {
    let mut stage = Stage::new();
    for key in ["'orders:' .. n", "'orders:busy'"] {
        let cycle = format!("redis.call('SET', {key}, '{OWNER}', 'PX', 9) redis.call('DEL', {key})");
        stage.play(&format!("A: EVAL \"for n = 1, 3000 do {cycle} end\" 0\nA= nil"));
    }
    let keys = replayed(&mut stage, "S");
    assert_eq!((keys.len(), &*keys[0], &*keys[1000]), (1001, "orders:2001", "orders:busy"));
}

#[test]
fn a_user_learns_only_keys_that_it_may_read() {
    let mut stage = Stage::new();
    stage.play("A: ACL SETUSER u on nopass +@all &* ~orders:own:* %W~*\nA= +OK\nS: AUTH u x\nS= +OK");
    take(&mut stage, "orders:own:1 orders:secret:1");
    stage.advance(1001);
    assert_eq!(replayed(&mut stage, "S"), ["orders:own:1"]);
    take(&mut stage, "orders:own:2 orders:secret:2");
    stage.play("advance 1001\nS= [\"message\", \"orders-channel\", \"orders:own:2\"]\nS! nothing");
}

#[test]
fn other_programs_with_such_a_channel_get_no_messages() {
    let mut stage = Stage::new();
    stage.play(&format!(
        r#"
        S: SUBSCRIBE orders-channel
        S~ [
        A: EVAL "redis.call('SET', 'orders:1', 'paid', 'PX', 10) redis.call('SET', 'orders:2', '{OWNER}')" 0
        A= nil
        A: SET orders:3 {OWNER} NX PX 10
        A= +OK
        A: DEL orders:2
        A= :1
        advance 11
        S! nothing
        "#
    ));
    assert!(replayed(&mut stage, "T").is_empty());
}

#[test]
fn entries_make_the_list_after_a_restart_and_on_a_follower() {
    let mut stage = Stage::with_journal(config_of(&[]), Box::new(Memory::keeping()));
    take(&mut stage, "orders:before orders:after");
    stage.play("A: DEL orders:before\nA= :1");
    stage.engine.rebuild().expect("valid entries");
    stage.advance(1001);
    assert_eq!(replayed(&mut stage, "S"), ["orders:before", "orders:after"]);
}

#[test]
fn a_lock_that_has_expired_in_a_dump_is_replayed() {
    let dir = Scratch::new();
    let [mut before, mut after] = [(); 2].map(|()| Stage::with_options(&["--dir", dir.text()]));
    take(&mut before, "orders:1");
    before.play("A: SAVE\nA= +OK");
    after.advance(2000);
    after.engine.load_image().expect("what was saved");
    assert_eq!(replayed(&mut after, "S"), ["orders:1"]);
}
