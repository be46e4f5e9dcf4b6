//! Settings that have an effect. Ranges, defaults and flags are those of Redis 7.0.15, except the defaults of `save`
//! (never), `appendfsync` (`always`) and `supervised` (`auto`).

use super::discovery::master_name;
use super::inert::appenddirname;
use super::settings::{ClientCerts, ClientShare, Fsync, LogLevel, Permission, SavePoint, Settings, ShutdownOptions};
use super::table::{I32, I64, Row, U32, checked, int, memory, one_of, row, text, yes_no};
use super::title;
use super::value::{Kind, Value};
use std::path::PathBuf;

pub(super) static EFFECTIVE: &[Row] = &[
    // Network
    int("port", "6379", 0, 65535).effect(|s, v| s.port = v.int() as u16),
    row("bind", "* -::*", Kind::Bind).effect(|s, v| s.bind = addresses(v)),
    int("http-port", "0", 0, 65535).effect(|s, v| s.http_port = v.int() as u16),
    row("http-bind", "127.0.0.1 -::1", Kind::Bind).effect(|s, v| s.http_bind = addresses(v)),
    text("unixsocket", "").immutable().effect(|s, v| s.unixsocket = v.path_if_any()),
    row("unixsocketperm", "0", Kind::Octal { max: 0o777 }).immutable().effect(|s, v| s.unixsocketperm = v.int() as u32),
    yes_no("protected-mode", "yes").effect(|s, v| s.protected_mode = v.bool()),
    int("tcp-backlog", "511", 0, I32).immutable().effect(|s, v| s.tcp_backlog = v.int() as i32),
    int("timeout", "0", 0, I32).replicated().effect(|s, v| s.timeout_s = v.int() as u32),
    int("tcp-keepalive", "300", 0, I32).replicated().effect(|s, v| s.tcp_keepalive_s = v.int() as u32),
    int("maxclients", "10000", 1, U32).effect(|s, v| s.maxclients = v.int() as u32),
    int("io-threads", "1", 1, 128).immutable().effect(|s, v| s.io_threads = v.int() as usize),
    memory("client-query-buffer-limit", "1073741824", 1 << 20, I64)
        .replicated()
        .effect(|s, v| s.client_query_buffer_limit_bytes = v.size()),
    row("client-output-buffer-limit", OUTPUT_LIMITS, Kind::OutputLimits).replicated().effect(set_output_limits),
    memory("proto-max-bulk-len", "536870912", 1 << 20, I64)
        .replicated()
        .effect(|s, v| s.proto_max_bulk_len_bytes = v.size()),
    // TLS
    int("tls-port", "0", 0, 65535).effect(|s, v| s.tls.port = v.int() as u16),
    text("tls-cert-file", "").names_file().effect(|s, v| s.tls.cert_file = v.path_if_any()),
    text("tls-key-file", "").names_file().effect(|s, v| s.tls.key_file = v.path_if_any()),
    text("tls-key-file-pass", "").sensitive().effect(|s, v| s.tls.key_file_pass = v.text().to_vec()),
    text("tls-ca-cert-file", "").names_file().effect(|s, v| s.tls.ca_cert_file = v.path_if_any()),
    text("tls-ca-cert-dir", "").names_file().effect(|s, v| s.tls.ca_cert_dir = v.path_if_any()),
    one_of("tls-auth-clients", "yes", &["no", "yes", "optional"]).effect(set_tls_auth_clients),
    text("tls-protocols", "").effect(|s, v| s.tls.protocols = String::from_utf8_lossy(v.text()).into_owned()),
    // Process
    yes_no("daemonize", "no").immutable().effect(|s, v| s.daemonize = v.bool()),
    one_of("supervised", "auto", &["upstart", "systemd", "auto", "no"]).immutable().effect(set_supervised),
    text("pidfile", "").immutable().effect(|s, v| s.pidfile = v.path_if_any()),
    one_of("loglevel", "notice", &["debug", "verbose", "notice", "warning"]).effect(set_loglevel),
    text("logfile", "").immutable().effect(|s, v| s.logfile = v.path_if_any()),
    row("dir", "", Kind::Dir).protected().effect(|s, v| s.dir = v.path()),
    yes_no("set-proc-title", "yes").immutable().effect(|s, v| s.set_proc_title = v.bool()),
    checked("proc-title-template", "{title} {listen-addr} {server-mode}", title::check)
        .effect(|s, v| s.proc_title_template = String::from_utf8_lossy(v.text()).into_owned()),
    int("databases", "16", 1, I32).immutable().effect(|s, v| s.databases = v.int() as usize),
    row("shutdown-on-sigint", "default", Kind::ShutdownOptions)
        .effect(|s, v| s.shutdown_on_sigint = shutdown_options(v)),
    row("shutdown-on-sigterm", "default", Kind::ShutdownOptions)
        .effect(|s, v| s.shutdown_on_sigterm = shutdown_options(v)),
    // Saving
    row("save", "", Kind::Save).effect(set_save),
    checked("dbfilename", "dump.rdb", dbfilename).protected().effect(|s, v| s.dbfilename = v.path()),
    yes_no("rdbcompression", "yes").effect(|s, v| s.rdbcompression = v.bool()),
    yes_no("rdbchecksum", "yes").immutable().effect(|s, v| s.rdbchecksum = v.bool()),
    int("rdb-key-save-delay", "0", -I32 - 1, I32).hidden().effect(|s, v| s.rdb_key_save_delay_us = v.int()),
    yes_no("stop-writes-on-bgsave-error", "yes").effect(|s, v| s.stop_writes_on_bgsave_error = v.bool()),
    // Replicas
    int("min-replicas-to-write", "0", 0, I32)
        .alias("min-slaves-to-write")
        .replicated()
        .effect(|s, v| s.min_replicas_to_write = v.int() as u32),
    int("min-replicas-max-lag", "10", 0, I32)
        .alias("min-slaves-max-lag")
        .replicated()
        .effect(|s, v| s.min_replicas_max_lag_s = v.int() as u32),
    // Access control
    text("requirepass", "").sensitive().effect(|s, v| s.requirepass = v.text().to_vec()),
    text("aclfile", "").immutable().effect(|s, v| s.aclfile = v.path_if_any()),
    int("acllog-max-len", "128", 0, i64::MAX).replicated().effect(|s, v| s.acllog_max_len = v.int() as usize),
    one_of("acl-pubsub-default", "resetchannels", &["allchannels", "resetchannels"])
        .replicated()
        .effect(|s, v| s.acl_pubsub_default_all_channels = v.choice() == "allchannels"),
    one_of("enable-debug-command", "no", PERMISSIONS).immutable().effect(|s, v| s.enable_debug_command = permission(v)),
    one_of("enable-protected-configs", "no", PERMISSIONS)
        .immutable()
        .effect(|s, v| s.enable_protected_configs = permission(v)),
    // Data
    memory("maxmemory", "0", 0, u64::MAX).replicated().effect(|s, v| s.maxmemory_bytes = v.size()),
    row("maxmemory-clients", "0", Kind::MemoryOrPercent)
        .replicated()
        .effect(|s, v| s.maxmemory_clients = client_share(v)),
    int("hash-max-listpack-entries", "512", 0, i64::MAX)
        .alias("hash-max-ziplist-entries")
        .replicated()
        .effect(|s, v| s.hash_max_listpack_entries = v.int() as u64),
    memory("hash-max-listpack-value", "64", 0, I64)
        .alias("hash-max-ziplist-value")
        .replicated()
        .effect(|s, v| s.hash_max_listpack_value = v.size()),
    int("set-max-intset-entries", "512", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.set_max_intset_entries = v.int() as u64),
    int("zset-max-listpack-entries", "128", 0, i64::MAX)
        .alias("zset-max-ziplist-entries")
        .replicated()
        .effect(|s, v| s.zset_max_listpack_entries = v.int() as u64),
    memory("zset-max-listpack-value", "64", 0, I64)
        .alias("zset-max-ziplist-value")
        .replicated()
        .effect(|s, v| s.zset_max_listpack_value = v.size()),
    int("list-max-listpack-size", "-2", i32::MIN as i64, I32)
        .alias("list-max-ziplist-size")
        .replicated()
        .effect(|s, v| s.list_max_listpack_size = v.int() as i32),
    yes_no("lazyfree-lazy-expire", "no").replicated().effect(|s, v| s.lazyfree_lazy_expire = v.bool()),
    yes_no("lazyfree-lazy-server-del", "no").replicated().effect(|s, v| s.lazyfree_lazy_server_del = v.bool()),
    yes_no("lazyfree-lazy-user-del", "no").replicated().effect(|s, v| s.lazyfree_lazy_user_del = v.bool()),
    yes_no("lazyfree-lazy-user-flush", "no").replicated().effect(|s, v| s.lazyfree_lazy_user_flush = v.bool()),
    // The log
    yes_no("appendonly", "no").effect(|s, v| s.appendonly = v.bool()),
    checked("appenddirname", "appendonlydir", appenddirname).immutable().effect(|s, v| s.appenddirname = v.path()),
    one_of("appendfsync", "always", &["everysec", "always", "no"]).effect(set_appendfsync),
    memory("auto-aof-rewrite-min-size", "67108864", 0, I64).effect(|s, v| s.auto_aof_rewrite_min_bytes = v.size()),
    int("auto-aof-rewrite-percentage", "100", 0, I32).effect(|s, v| s.auto_aof_rewrite_percentage = v.int() as u64),
    int("auto-aof-rewrite-min-interval", "10", 0, I32).effect(|s, v| s.auto_aof_rewrite_min_interval_s = v.int()),
    int("restart-lease-grace", "0", 0, U32).effect(|s, v| s.restart_lease_grace_ms = v.int()),
    // Cluster
    row("cluster-nodes", "", Kind::Nodes).immutable().effect(|s, v| s.cluster.nodes = addresses(v)),
    int("cluster-port", "0", 0, 65535).immutable().effect(|s, v| s.cluster.port = v.int() as u16),
    int("sentinel-port", "-1", -1, 65535)
        .immutable()
        .effect(|s, v| s.cluster.sentinel_port = u16::try_from(v.int()).ok()),
    // `discovery.rs` reads the values of these three.
    checked("sentinel-master-name", "mymaster", master_name).immutable().effect(|_, _| ()),
    yes_no("tls-sentinel", "no").immutable().effect(|_, _| ()),
    yes_no("cluster-always-master", "no").immutable().effect(|_, _| ()),
    text("cluster-announce-ip", "")
        .effect(|s, v| s.cluster.announce_ip = String::from_utf8_lossy(v.text()).into_owned()),
    int("cluster-announce-port", "0", 0, 65535).effect(|s, v| s.cluster.announce_port = v.int() as u16),
    int("cluster-announce-bus-port", "0", 0, 65535).effect(|s, v| s.cluster.announce_bus_port = v.int() as u16),
    text("cluster-config-file", "nodes.conf").immutable().effect(|s, v| s.cluster.config_file = v.path()),
    text("masterauth", "").sensitive().effect(|s, v| s.cluster.secret = v.text().to_vec()),
    yes_no("tls-cluster", "no").effect(|s, v| s.cluster.tls = v.bool()),
    // `transition.rs` reads the values of these three.
    text("masterauth-alternate", "").sensitive().immutable().effect(|_, _| ()),
    yes_no("tls-cluster-optional", "no").immutable().effect(|_, _| ()),
    int("cluster-feature-level-max", "-1", -1, 65535).immutable().effect(|_, _| ()),
    // Locks
    int("lock-session-timeout", "10", 1, U32).replicated().effect(|s, v| s.lock_session_timeout_ms = v.int() * 1000),
    yes_no("lock-shared-tokens", "no").replicated().needs_level(1).effect(|_, _| ()),
    // Scripts, events, tracking
    int("busy-reply-threshold", "5000", 0, i64::MAX)
        .alias("lua-time-limit")
        .replicated()
        .effect(|s, v| s.busy_reply_threshold_ms = v.int() as u64),
    memory("lua-memory-limit", "536870912", 0, I64).replicated().effect(|s, v| s.lua_memory_limit_bytes = v.size()),
    yes_no("lua-enable-deprecated-api", "no")
        .immutable()
        .hidden()
        .effect(|s, v| s.lua_enable_deprecated_api = v.bool()),
    row("notify-keyspace-events", "", Kind::Events).replicated().effect(set_events),
    int("tracking-table-max-keys", "1000000", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.tracking_table_max_keys = v.int() as usize),
    // Observation
    int("slowlog-log-slower-than", "10000", -1, i64::MAX)
        .replicated()
        .effect(|s, v| s.slowlog_log_slower_than_us = v.int()),
    int("slowlog-max-len", "128", 0, i64::MAX).replicated().effect(|s, v| s.slowlog_max_len = v.int() as usize),
    int("latency-monitor-threshold", "0", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.latency_monitor_threshold_ms = v.int() as u64),
    yes_no("latency-tracking", "yes").replicated().effect(|s, v| s.latency_tracking = v.bool()),
    row("latency-tracking-info-percentiles", "50 99 99.9", Kind::Percentiles).replicated().effect(set_percentiles),
    text("lock-names", "*lock*").replicated().effect(|s, v| s.lock_names = v.text().to_vec()),
    int("lock-log-slower-than", "10000", -1, i64::MAX)
        .replicated()
        .effect(|s, v| s.lock_log_slower_than_ms = Some(v.int()).filter(|ms| *ms >= 0)),
];

const OUTPUT_LIMITS: &str = "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60";
pub(super) const PERMISSIONS: &[&str] = &["no", "yes", "local"];

/// Upstart, which is no longer maintained, is never notified.
fn set_supervised(settings: &mut Settings, value: &Value) {
    let wanted = matches!(value.choice(), "systemd" | "auto");
    settings.notify_socket = std::env::var_os("NOTIFY_SOCKET").filter(|_| wanted).map(PathBuf::from);
}

fn addresses(value: &Value) -> Vec<String> {
    match value {
        Value::Words(words) => words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect(),
        _ => Vec::new(),
    }
}

fn set_save(settings: &mut Settings, value: &Value) {
    if let Value::Ints(numbers) = value {
        let points = numbers.chunks_exact(2);
        settings.save = points.map(|point| SavePoint { seconds: point[0], changes: point[1].max(0) as u64 }).collect();
    }
}

fn shutdown_options(value: &Value) -> ShutdownOptions {
    match value {
        Value::Choices(words) => words.iter().filter_map(|word| ShutdownOptions::from_word(word)).collect(),
        _ => ShutdownOptions::empty(),
    }
}

fn dbfilename(name: &[u8]) -> Result<(), &'static str> {
    if name.contains(&b'/') { Err("dbfilename can't be a path, just a filename") } else { Ok(()) }
}

fn set_output_limits(settings: &mut Settings, value: &Value) {
    if let Value::Limits(limits) = value {
        settings.client_output_buffer_limit = *limits;
    }
}

fn set_events(settings: &mut Settings, value: &Value) {
    if let Value::Events(classes) = value {
        settings.notify_keyspace_events = *classes;
    }
}

fn set_percentiles(settings: &mut Settings, value: &Value) {
    if let Value::Percentiles(list) = value {
        settings.latency_tracking_info_percentiles = list.clone();
    }
}

fn set_loglevel(settings: &mut Settings, value: &Value) {
    settings.loglevel = match value.choice() {
        "debug" => LogLevel::Debug,
        "verbose" => LogLevel::Verbose,
        "warning" => LogLevel::Warning,
        _ => LogLevel::Notice,
    };
}

fn set_tls_auth_clients(settings: &mut Settings, value: &Value) {
    settings.tls.auth_clients = match value.choice() {
        "no" => ClientCerts::NotRequested,
        "optional" => ClientCerts::Optional,
        _ => ClientCerts::Required,
    };
}

fn set_appendfsync(settings: &mut Settings, value: &Value) {
    settings.appendfsync = match value.choice() {
        "everysec" => Fsync::EverySecond,
        "no" => Fsync::Never,
        _ => Fsync::Always,
    };
}

fn client_share(value: &Value) -> ClientShare {
    match value {
        Value::Percent(percent) => ClientShare::Percent(*percent),
        other => ClientShare::Bytes(other.size()),
    }
}

fn permission(value: &Value) -> Permission {
    match value.choice() {
        "yes" => Permission::Yes,
        "local" => Permission::Local,
        _ => Permission::No,
    }
}
