//! Settings that Redis 7.0 lacks, and that Redis 6.2 to 8.8 or Valkey up to 9.1 have.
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

/// Settings that decide who can connect, or as which user, so they must not be ignored. Each has its only allowed
/// value, and the error for all others.
pub(super) const ONLY_OFF: &[(&str, &str, &str)] = &[
    ("gopher-enabled", "no", "the Gopher protocol is not supported"),
    ("rdma-port", "0", "RDMA is not supported"),
    (
        "tls-auth-clients-user",
        "off",
        "a certificate cannot select a user, so each client would be the user `default`. Let clients log in with AUTH",
    ),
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
    "server-cpulist",
    // Redis 8
    "aof-load-corrupt-tail-max-size",
    "array-slice-size",
    "array-sparse-kmax",
    "array-sparse-kmin",
    "cluster-compatibility-sample-ratio",
    "cluster-slot-migration-handoff-max-lag-bytes",
    "cluster-slot-migration-max-archived-tasks",
    "cluster-slot-migration-sync-buffer-drain-timeout",
    "cluster-slot-migration-write-pause-timeout",
    "key-memory-histograms",
    "lazyexpire-nested-arbitrary-keys",
    "lookahead",
    "repl-rdb-channel",
    "replica-full-sync-buffer-limit",
    "slowlog-entry-max-argc",
    "slowlog-entry-max-string-len",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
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
    "hash-seed",
    "import-mode",
    "io-threads-always-active",
    "log-format",
    "log-timestamp-format",
    "min-io-threads-avoid-copy-reply",
    "min-string-size-avoid-copy-reply",
    "min-string-size-avoid-copy-reply-threaded",
    "mptcp",
    "rdb-version-check",
    "rdma-bind",
    "rdma-completion-vector",
    "rdma-rx-size",
    "repl-mptcp",
    "slot-migration-max-failover-repl-bytes",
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
        (None, [_, ..]) if name == b"rdma-bind" => Ok(ignored),
        (Some((_, off, _)), [value]) if value.eq_ignore_ascii_case(off.as_bytes()) => Ok(None),
        (Some((.., why)), [_]) => Err((*why).into()),
        _ => Err("wrong number of arguments".into()),
    })
}
