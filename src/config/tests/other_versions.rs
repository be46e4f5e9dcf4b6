//! Settings of Redis 6.2 to 8.12 and of Valkey. `redis-tests/config` compares the lists with the real servers.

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

#[test]
fn stock_settings_of_redis_8_12_and_valkey_9_2_are_accepted() {
    let text = "backupdirname \"backupdir\"\nbackup-sealed-ttl 0\noff-cpu-tracking no\nhash-min-template-entries 0\n\
                hash-max-template-entries 0\nhash-rdb-load-min-template-entries 0\n\
                hash-rdb-load-max-template-entries 0\nhash-rdb-load-template-disassembly-threshold 0\n\
                repl-compression no\nrepl-throttling-enabled no";
    assert_eq!(from_text(text).expect("valid").ineffective().len(), 10);

    assert!(invalid_line(&["--preload-file", "rdb:/backup.rdb"]).1.contains("imports only the files in `dir`"));
    assert_eq!(invalid_line(&["--tls-alt-key-file-pass", "top", "secret"]).0, "tls-alt-key-file-pass ...");
}

#[test]
fn removed_grace_for_all_keys_stops_the_start_and_names_the_remedy() {
    assert!(invalid_line(&["--restart-lease-grace", "1"]).1.ends_with("for your string locks to lock-names"));
    assert!(from_text("restart-lease-grace 0").is_ok());
}
