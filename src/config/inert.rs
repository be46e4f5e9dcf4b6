//! Settings that have no effect. They are checked, and CONFIG GET returns them. Some allow only one value, because
//! holdfast does not have the feature. Ranges, defaults and flags are those of Redis 7.0.15.
//!
//! A setting that asks for protection must not be ignored: it gets an effect, or allows only its default. Those that
//! remain here ask for what holdfast always does, such as `sanitize-dump-payload`.

use super::effective::PERMISSIONS;
use super::table::{I32, I64, SettingSpec, U32, checked, int, memory, one_of, row, text, yes_no};
use super::value::Kind;

pub(super) static INERT: &[SettingSpec] = &[
    // Features that holdfast does not have: only one value is allowed
    row("replicaof", "", Kind::ReplicaOf).alias("slaveof").immutable().only("", NO_REPLICA),
    text("tls-ciphers", "").only("", FIXED_CIPHERS),
    text("tls-ciphersuites", "").only("", FIXED_CIPHERS),
    int("restart-lease-grace", "0", 0, U32).hidden().only("0", NO_GRACE),
    // Persistence
    yes_no("aof-disable-auto-gc", "no"),
    yes_no("aof-load-truncated", "yes"),
    yes_no("aof-rewrite-incremental-fsync", "yes"),
    yes_no("aof-timestamp-enabled", "no"),
    yes_no("aof-use-rdb-preamble", "yes"),
    text("aof_rewrite_cpulist", "").immutable(),
    checked("appendfilename", "appendonly.aof", appendfilename).immutable(),
    int("key-load-delay", "0", -I32 - 1, I32).hidden(),
    int("loading-process-events-interval-bytes", "2097152", 1024, I32).hidden(),
    yes_no("no-appendfsync-on-rewrite", "no"),
    yes_no("rdb-del-sync-files", "no"),
    yes_no("rdb-save-incremental-fsync", "yes"),
    one_of("sanitize-dump-payload", "no", &["no", "yes", "clients"]),
    // Replication
    text("masteruser", "").sensitive(),
    memory("repl-backlog-size", "1048576", 1, I64),
    int("repl-backlog-ttl", "3600", 0, i64::MAX),
    yes_no("repl-disable-tcp-nodelay", "no"),
    one_of("repl-diskless-load", "disabled", &["disabled", "on-empty-db", "swapdb"]),
    yes_no("repl-diskless-sync", "yes"),
    int("repl-diskless-sync-delay", "5", 0, I32),
    int("repl-diskless-sync-max-replicas", "0", 0, I32),
    int("repl-ping-replica-period", "10", 1, I32).alias("repl-ping-slave-period"),
    int("repl-timeout", "60", 1, I32),
    text("replica-announce-ip", "").alias("slave-announce-ip"),
    int("replica-announce-port", "0", 0, 65535).alias("slave-announce-port"),
    yes_no("replica-announced", "yes"),
    yes_no("replica-ignore-disk-write-errors", "no"),
    yes_no("replica-ignore-maxmemory", "yes").alias("slave-ignore-maxmemory"),
    yes_no("replica-lazy-flush", "no").alias("slave-lazy-flush"),
    yes_no("replica-read-only", "yes").alias("slave-read-only"),
    yes_no("replica-serve-stale-data", "yes").alias("slave-serve-stale-data"),
    // Cluster
    yes_no("cluster-allow-pubsubshard-when-down", "yes"),
    yes_no("cluster-allow-reads-when-down", "no"),
    yes_no("cluster-allow-replica-migration", "yes"),
    checked("cluster-announce-hostname", "", hostname),
    int("cluster-announce-tls-port", "0", 0, 65535),
    memory("cluster-link-sendbuf-limit", "0", 0, u64::MAX),
    int("cluster-migration-barrier", "1", 0, I32),
    int("cluster-node-timeout", "15000", 0, i64::MAX),
    one_of("cluster-preferred-endpoint-type", "ip", &["ip", "hostname", "unknown-endpoint"]),
    yes_no("cluster-replica-no-failover", "no").alias("cluster-slave-no-failover"),
    int("cluster-replica-validity-factor", "10", 0, I32).alias("cluster-slave-validity-factor"),
    yes_no("cluster-require-full-coverage", "yes"),
    // TLS
    text("tls-client-cert-file", ""),
    text("tls-client-key-file", ""),
    text("tls-client-key-file-pass", "").sensitive(),
    text("tls-dh-params-file", ""),
    yes_no("tls-prefer-server-ciphers", "no"),
    int("tls-session-cache-size", "20480", 0, I32),
    int("tls-session-cache-timeout", "300", 0, I32),
    // Memory and values
    int("active-defrag-cycle-max", "25", 1, 99),
    int("active-defrag-cycle-min", "1", 1, 99),
    memory("active-defrag-ignore-bytes", "104857600", 1, I64),
    int("active-defrag-max-scan-fields", "1000", 1, i64::MAX),
    int("active-defrag-threshold-lower", "10", 0, 1000),
    int("active-defrag-threshold-upper", "100", 0, 1000),
    int("active-expire-effort", "1", 1, 10),
    yes_no("activedefrag", "no"),
    yes_no("activerehashing", "yes"),
    yes_no("jemalloc-bg-thread", "yes"),
    yes_no("lazyfree-lazy-eviction", "no"),
    int("lfu-decay-time", "1", 0, I32),
    int("lfu-log-factor", "10", 0, I32),
    int("list-compress-depth", "0", 0, I32),
    int("maxmemory-eviction-tenacity", "10", 0, 100),
    int("maxmemory-samples", "5", 1, I32),
    // Process and system
    yes_no("always-show-logo", "no").immutable(),
    text("bgsave_cpulist", "").immutable(),
    text("bind-source-addr", ""),
    text("bio_cpulist", "").immutable(),
    yes_no("crash-log-enabled", "yes"),
    yes_no("crash-memcheck-enabled", "yes"),
    yes_no("disable-thp", "yes").immutable(),
    yes_no("dynamic-hz", "yes"),
    one_of("enable-module-command", "no", PERMISSIONS).immutable(),
    row("hz", "10", Kind::Hz),
    text("ignore-warnings", ""),
    yes_no("io-threads-do-reads", "no").immutable(),
    one_of("oom-score-adj", "no", &["no", "yes", "relative", "absolute"]),
    row("oom-score-adj-values", "0 200 800", Kind::OomScores),
    one_of("propagation-error-behavior", "ignore", &["ignore", "panic", "panic-on-replicas"]),
    text("server_cpulist", "").immutable(),
    int("shutdown-timeout", "10", 0, I32),
    int("socket-mark-id", "0", 0, U32).immutable(),
    yes_no("syslog-enabled", "no").immutable(),
    one_of(
        "syslog-facility",
        "local0",
        &["user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7"],
    )
    .immutable(),
    text("syslog-ident", "redis").immutable(),
    yes_no("use-exit-on-panic", "no").hidden(),
    int("watchdog-period", "0", 0, I32).hidden(),
    // New in Redis 7.2
    text("cluster-announce-human-nodename", ""),
    text("locale-collate", ""),
    int("set-max-listpack-entries", "128", 0, i64::MAX),
    int("set-max-listpack-value", "64", 0, i64::MAX),
];

const NO_GRACE: &str = "this option was removed, because it also revived one-time codes. Locks get time to renew after \
                        a restart without it. Remove it, and add a pattern for your string locks to lock-names";
const NO_REPLICA: &str = "instead of a master and its replicas, run three servers with the same `cluster-nodes`. To \
                          follow Redis during a move, send the command REPLICAOF, which no restart repeats";
const FIXED_CIPHERS: &str = "holdfast cannot restrict its ciphers, which are AES-GCM and ChaCha20-Poly1305 with \
                             forward secrecy. Remove this option";

fn appendfilename(name: &[u8]) -> Result<(), &'static str> {
    if name.is_empty() {
        Err("appendfilename can't be empty")
    } else if name.contains(&b'/') {
        Err("appendfilename can't be a path, just a filename")
    } else if name == b"holdfast" {
        Err("appendfilename can't be holdfast, because the journal has files with this name")
    } else {
        Ok(())
    }
}

pub(super) fn appenddirname(name: &[u8]) -> Result<(), &'static str> {
    if name.is_empty() {
        Err("appenddirname can't be empty")
    } else if name.contains(&b'/') {
        Err("appenddirname can't be a path, just a dirname")
    } else {
        Ok(())
    }
}

fn hostname(name: &[u8]) -> Result<(), &'static str> {
    if name.len() >= 256 {
        Err("Hostnames must be less than 256 characters")
    } else if !name.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.')) {
        Err("Hostnames may only contain alphanumeric characters, hyphens or dots")
    } else {
        Ok(())
    }
}
