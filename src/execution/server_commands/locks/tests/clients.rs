//! Which client the view names for a hold.

use super::{OWNER, listed, redisson_lock, send};
use crate::storage::journal::Memory;
use crate::testing::transcript::{Stage, config_of};

const SCRIPTED_RENEWAL: &str = "EVAL \"return redis.call('PEXPIRE', KEYS[1], 9000)\" 1 lock";

#[test]
fn renewal_names_the_client_after_a_restart_and_on_a_new_connection() {
    let redisson = redisson_lock("lock", OWNER);
    for (take, renew) in [
        ("LOCK lock a PX 9000", "LOCK lock a PX 9000 XX"),
        ("LOCK lock a PX 9000 SHARED", "LOCK lock a PX 9000 SHARED XX"),
        ("LOCK lock a SESSION", "LOCK lock a SESSION"),
        ("SET lock a NX PX 9000", "SET lock a IFEQ a PX 9000"),
        ("SET lock a NX PX 9000", SCRIPTED_RENEWAL),
        (&redisson, SCRIPTED_RENEWAL),
        ("EVAL \"redis.call('SADD', 'lock', 'a') redis.call('PEXPIRE', 'lock', 9000)\" 0", SCRIPTED_RENEWAL),
    ] {
        let mut stage = Stage::with_journal(config_of(&["--enable-debug-command", "yes"]), Box::new(Memory::keeping()));
        send(&mut stage, "A", &[take, "DEBUG LOADAOF"]);
        assert!(listed(&mut stage, "LOCKS LIST CLIENT *").is_empty(), "{take}");
        for client in ["B", "C"] {
            send(&mut stage, client, &[&format!("CLIENT SETNAME {client}"), renew]);
            assert_eq!(listed(&mut stage, &format!("LOCKS LIST CLIENT {client}")), ["lock"], "{renew}");
        }
    }
}

#[test]
fn bare_expire_names_only_an_unknown_client() {
    let mut stage = Stage::with_journal(config_of(&["--enable-debug-command", "yes"]), Box::new(Memory::keeping()));
    send(&mut stage, "A", &["SET lock a NX PX 9000", "DEBUG LOADAOF"]);
    send(&mut stage, "B", &["CLIENT SETNAME holder", "PEXPIRE lock 9000"]);
    send(&mut stage, "C", &["CLIENT SETNAME operator", "PEXPIRE lock 9000"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST CLIENT holder"), ["lock"]);
}

#[test]
fn holder_is_absent_once_its_process_has_had_no_connection_for_some_time() {
    let absence = |stage: &mut Stage| {
        let [of_list, of_get] = ["LOCKS LIST", "LOCKS GET k"].map(|request| {
            let reply = super::ask(stage, "operator", request);
            reply
                .split_once(r#""disconnected-ms", :"#)
                .and_then(|(_, rest)| rest.split(']').next()?.parse::<i64>().ok())
        });
        assert_eq!(of_list, of_get);
        of_list
    };
    let mut stage = Stage::new();
    super::send(&mut stage, "holder", &["CLIENT SETNAME pod-1", "LOCK k a PX 900000"]);
    super::send(&mut stage, "pooled", &["CLIENT SETNAME pod-1"]);
    super::send(&mut stage, "neighbour", &["CLIENT SETNAME pod-2"]);

    stage.play("holder.close\nadvance 9000");
    assert_eq!(absence(&mut stage), None, "the pool has another connection");
    stage.play("pooled.close\nadvance 4000");
    assert_eq!(absence(&mut stage), None, "it may be reconnecting");
    stage.advance(2000);
    assert_eq!(absence(&mut stage), Some(6000));

    super::send(&mut stage, "returned", &["CLIENT SETNAME pod-1"]);
    stage.advance(1000);
    assert_eq!(absence(&mut stage), None);
}

#[test]
fn force_unlock_is_forced_only_if_it_comes_from_another_process() {
    let force_unlock = "EVAL \"return redis.call('del', KEYS[1])\" 1 k";
    for (name, release, end) in
        [("pod-1", force_unlock, "released"), ("pod-2", force_unlock, "forced"), ("pod-1", "DEL k", "forced")]
    {
        let mut stage = Stage::new();
        super::send(&mut stage, "A", &["CLIENT SETNAME pod-1", &super::redisson_lock("k", super::OWNER)]);
        super::send(&mut stage, "B", &[&format!("CLIENT SETNAME {name}"), release]);
        stage.play(&format!("C: LOCKS HISTORY\nC~ [[.*\"end\", \"{end}\", .*]]"));
    }
}
