//! Settings that Redis 7.0 lacks, and that Redis 6.2 to 8.12 or Valkey up to 9.2 have.
//!
//! Files and the command line may contain them. CONFIG GET and CONFIG SET know only those that are another name of a
//! setting, and CONFIG REWRITE keeps the lines of the others as they are.

use super::value::Reason;

/// Valkey's names for settings that have an effect, each with the name in Redis.
pub(super) const RENAMED: &[(&str, &str)] = &[
    ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
    ("commandlog-slow-execution-max-len", "slowlog-max-len"),
    ("lua-enable-insecure-api", "lua-enable-deprecated-api"),
    ("primaryauth", "masterauth"),
    ("primaryuser", "masteruser"),
];

/// Settings that decide who can connect, as which user, or which data the server has, so they must not be ignored. Each
/// has its only allowed value, and the error for all others.
pub(super) const ONLY_OFF: &[(&str, &str, &str)] = &[
    ("gopher-enabled", "no", "the Gopher protocol is not supported"),
    ("preload-file", "", "holdfast imports only the files in `dir`. Copy the data into an empty `dir`"),
    ("rdma-port", "0", "RDMA is not supported"),
    (
        "tls-auth-clients-user",
        "off",
        "a certificate cannot select a user, so each client would be the user `default`. Let clients log in with AUTH",
    ),
    ("tls-expected-peer-name", "", "the nodes do not check each other's names. Give the cluster a CA of its own"),
    ("tls-groups", "", "the groups for the key exchange are fixed"),
    (
        "unixsocketgroup",
        "",
        "holdfast cannot change the group of the socket. Run holdfast in that group, or restrict its directory",
    ),
];

/// Settings without effect. Their values are not checked, because the versions allow different ones.
pub(super) const IGNORED: &[&str] = &[
    // Redis 7.0 ignores these, too.
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
    "lua-replicate-commands",
    // Later versions of both servers
    "aof-rewrite-cpulist",
    "bgsave-cpulist",
    "bio-cpulist",
    "cluster-ping-interval",
    "cluster-slot-stats-enabled",
    "max-new-connections-per-cycle",
    "max-new-tls-connections-per-cycle",
    "prefetch-batch-max-size",
    "repl-compression",
    "server-cpulist",
    // Redis 8
    "aof-load-corrupt-tail-max-size",
    "array-slice-size",
    "array-sparse-kmax",
    "array-sparse-kmin",
    "backup-sealed-ttl",
    "backupdirname",
    "bitmap-default-roaring",
    "cluster-bus-port-protected-mode",
    "cluster-compatibility-sample-ratio",
    "cluster-slot-migration-handoff-max-lag-bytes",
    "cluster-slot-migration-max-archived-tasks",
    "cluster-slot-migration-sync-buffer-drain-timeout",
    "cluster-slot-migration-write-pause-timeout",
    "config-rewrite-source-aware",
    "hash-max-template-entries",
    "hash-min-template-entries",
    "hash-rdb-load-max-template-entries",
    "hash-rdb-load-min-template-entries",
    "hash-rdb-load-template-disassembly-threshold",
    "io-threads-client-types",
    "key-memory-histograms",
    "lazyexpire-nested-arbitrary-keys",
    "lookahead",
    "off-cpu-tracking",
    "repl-compression-max-latency",
    "repl-rdb-channel",
    "replica-full-sync-buffer-limit",
    "slowlog-entry-max-argc",
    "slowlog-entry-max-string-len",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
    "stream-stats",
    "vset-force-single-threaded-execution",
    // Valkey
    "active-defrag-cycle-us",
    "availability-zone",
    "cluster-announce-client-ipv4",
    "cluster-announce-client-ipv6",
    "cluster-announce-client-port",
    "cluster-announce-client-tls-port",
    "cluster-blacklist-ttl",
    "cluster-config-save-behavior",
    "cluster-databases",
    "cluster-manual-failover-timeout",
    "cluster-message-gossip-perc",
    "cluster-replica-priority",
    "cluster-slot-migration-log-max-len",
    "commandlog-large-reply-max-len",
    "commandlog-large-request-max-len",
    "commandlog-reply-larger-than",
    "commandlog-request-larger-than",
    "debug-context",
    "dual-channel-replication-enabled",
    "enable-debug-assert",
    "events-per-io-thread",
    "extended-redis-compatibility",
    "forkless-infrastructure-enabled",
    "forkless-policy",
    "hash-seed",
    "hotkeys-sampling-percentage",
    "hotkeys-top-k",
    "hotkeys-window-seconds",
    "import-mode",
    "io-threads-always-active",
    "log-format",
    "log-timestamp-format",
    "maxclients-reserved",
    "maxmemory-scripts",
    "min-io-threads-avoid-copy-reply",
    "min-string-size-avoid-copy-reply",
    "min-string-size-avoid-copy-reply-threaded",
    "mptcp",
    "priority-preemptive-poll-interval-us",
    "priority-subnets",
    "rdb-version-check",
    "rdma-bind",
    "rdma-completion-vector",
    "rdma-rx-size",
    "repl-mptcp",
    "repl-throttling-enabled",
    "slot-migration-max-failover-repl-bytes",
    "tls-alt-cert-file",
    "tls-alt-key-file",
    "tls-alt-key-file-pass",
    "tls-auto-reload-interval",
];

/// Checks a line with a name in lower case. `None` if it is no setting of [`IGNORED`] or [`ONLY_OFF`]. Otherwise
/// returns the name if the log must say that the setting has no effect.
pub(super) fn check(name: &[u8], values: &[Vec<u8>]) -> Option<Result<Option<&'static str>, Reason>> {
    let ignored = IGNORED.iter().copied().find(|known| known.as_bytes() == name);
    let only_off = ONLY_OFF.iter().find(|(known, ..)| known.as_bytes() == name);
    Some(match (only_off, values) {
        (None, _) if ignored.is_none() => return None,
        (None, [_]) => Ok(ignored),
        (None, [_, ..]) if matches!(name, b"rdma-bind" | b"io-threads-client-types") => Ok(ignored),
        (Some((_, off, _)), [value]) if value.eq_ignore_ascii_case(off.as_bytes()) => Ok(None),
        (Some((.., why)), [_]) => Err((*why).into()),
        _ => Err("wrong number of arguments".into()),
    })
}
