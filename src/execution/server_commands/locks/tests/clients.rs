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
