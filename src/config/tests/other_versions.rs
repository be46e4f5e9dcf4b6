//! Settings of Redis 6.2 to 8.8 and of Valkey. `redis-tests/config` compares the lists with the real servers.

use super::*;
use crate::config::other_versions::{IGNORED, ONLY_OFF, RENAMED};

#[test]
fn no_name_hides_a_setting() {
    let names = IGNORED.iter().chain(ONLY_OFF.iter().map(|(name, ..)| name)).chain(RENAMED.iter().map(|(new, _)| new));
    for name in names {
        assert!(table::rows().all(|(_, row)| row.names().all(|known| known != *name)), "{name}");
    }
    assert!(RENAMED.iter().all(|(new, _)| table::find(new.as_bytes()).is_some()));
}

#[test]
fn settings_without_effect_are_named_once_and_survive_a_rewrite() {
    let text = "array-slice-size 4096\nLog-Format json\narray-slice-size 8\nhz 5\nrdma-bind a b\n";
    let config = from_text(text).expect("valid");
    assert_eq!(config.ineffective(), ["hz", "array-slice-size", "log-format", "rdma-bind"]);
    assert!(config.rewritten(text.as_bytes(), false, &[]).starts_with(text.as_bytes()));
    assert!(config.query(&[b"array-*", b"array-slice-size"]).is_empty());
}

#[test]
fn names_of_valkey_have_the_effect_of_their_settings() {
    let config = from_text("primaryauth s\ncommandlog-execution-slower-than 7").expect("valid");
    assert_eq!((&config.cluster.secret[..], config.slowlog_log_slower_than_us), (&b"s"[..], 7));
    assert!(Config::is_sensitive(b"PRIMARYAUTH") && config.ineffective().is_empty());
}

#[test]
fn restrictions_of_access_are_never_ignored() {
    assert!(invalid_line(&["--tls-auth-clients-user", "CN"]).1.starts_with("a certificate cannot select a user"));
    assert!(invalid_line(&["--unixsocketgroup", "app"]).1.starts_with("holdfast cannot change the group"));
    assert_eq!(serve(&["--tls-auth-clients-user", "OFF", "--unixsocketgroup", ""]).ineffective(), [""; 0]);
}
