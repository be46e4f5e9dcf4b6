//! The settings that have an effect, as typed fields. The functions in `effective` set them.

use std::path::PathBuf;

use super::cluster::Cluster;
use super::error::SourceLine;
use super::eviction::EvictionPolicy;
use super::leadership::MoveLeader;
use crate::base::event::EventClasses;
use crate::base::limits::HTTP_CONNECTIONS_MAX;

/// All settings that have an effect. [`Config`](super::Config) dereferences to them. Names are those of redis.conf,
/// plus the unit.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Settings {
    /// TCP port; 0 means none.
    pub(crate) port: u16,
    /// Addresses to listen on. `*` means all IPv4 addresses and `::*` all IPv6 addresses. An address with a leading `-`
    /// may be missing on this machine. If the list is empty, the server opens no TCP port.
    pub(crate) bind: Vec<String>,
    /// Port for HTTP; 0 means none. holdfast's own.
    pub(crate) http_port: u16,
    /// Addresses to listen on for HTTP, as for `bind`. holdfast's own.
    pub(crate) http_bind: Vec<String>,
    /// Path of the unix socket.
    pub(crate) unixsocket: Option<PathBuf>,
    /// File mode of the unix socket; 0 means that the umask determines it.
    pub(crate) unixsocketperm: u32,
    /// Whether clients on other machines are refused while the default user has no password.
    pub(crate) protected_mode: bool,
    /// Length of the queue of connections not yet accepted.
    pub(crate) tcp_backlog: i32,
    /// Idle seconds after which a client is closed; 0 means never.
    pub(crate) timeout_s: u32,
    /// Seconds between TCP keep-alive probes; 0 means none.
    pub(crate) tcp_keepalive_s: u32,
    /// Greatest number of clients.
    pub(crate) maxclients: u32,
    /// Number of I/O threads.
    pub(crate) io_threads: usize,
    /// Greatest size of a client's unparsed requests.
    pub(crate) client_query_buffer_limit_bytes: u64,
    /// Limits on output not yet sent.
    pub(crate) client_output_buffer_limit: OutputLimits,
    /// Greatest size of one argument.
    pub(crate) proto_max_bulk_len_bytes: u64,
    /// The settings `tls-..`.
    pub(crate) tls: Tls,
    /// Whether to run in the background. Ignored under a service manager.
    pub(crate) daemonize: bool,
    /// Whether a service manager listens for notifications, and `supervised` allows them.
    pub(crate) is_supervised: bool,
    /// Path of the pid file. Redis writes `/var/run/redis.pid` if this is unset and `daemonize` is on.
    pub(crate) pidfile: Option<PathBuf>,
    /// Least severe message that is logged.
    pub(crate) loglevel: LogLevel,
    /// Path of the log, relative to `dir`; unset means standard output.
    pub(crate) logfile: Option<PathBuf>,
    /// Working directory, absolute. It existed when it was set.
    pub(crate) dir: PathBuf,
    /// Whether the server sets its process title at the start.
    pub(crate) set_proc_title: bool,
    /// The title, with variables in braces.
    pub(crate) proc_title_template: String,
    /// Options of the shutdown after SIGINT.
    pub(crate) shutdown_on_sigint: ShutdownOptions,
    /// Options of the shutdown after SIGTERM.
    pub(crate) shutdown_on_sigterm: ShutdownOptions,
    /// When the server saves its data by itself.
    pub(crate) save: Vec<SavePoint>,
    /// Name of the file in `dir` that the data is saved to.
    pub(crate) dbfilename: PathBuf,
    /// Whether strings are compressed in it.
    pub(crate) rdbcompression: bool,
    /// Whether that file ends with a checksum.
    pub(crate) rdbchecksum: bool,
    /// For tests: the pause after each saved key. A negative value is the number of keys between pauses of 1 us.
    pub(crate) rdb_key_save_delay_us: i64,
    /// Whether writes are refused after a failed save in the background. Applies only if `save` is not empty.
    pub(crate) stop_writes_on_bgsave_error: bool,
    /// Writes are refused with fewer replicas.
    pub(crate) min_replicas_to_write: u32,
    /// A replica that was silent for longer does not count; 0 disables `min_replicas_to_write`.
    pub(crate) min_replicas_max_lag_s: u32,
    /// Number of databases.
    pub(crate) databases: usize,
    /// Password of the default user; empty means none.
    pub(crate) requirepass: Vec<u8>,
    /// Limit on the memory of all data; 0 means none.
    pub(crate) maxmemory_bytes: u64,
    /// Limit on the memory of all connections; `Bytes(0)` means none.
    pub(crate) maxmemory_clients: ClientShare,
    /// While a script has run for longer than this, other clients get BUSY errors; 0 means never.
    pub(crate) busy_reply_threshold_ms: u64,
    /// Limit on the memory of the Lua VM; 0 means none. Does not exist in Redis.
    pub(crate) lua_memory_limit_bytes: u64,
    /// Whether scripts have `getfenv`, `setfenv` and `newproxy`.
    pub(crate) lua_enable_deprecated_api: bool,
    /// Which keyspace events are published.
    pub(crate) notify_keyspace_events: EventClasses,
    /// Greatest number of fields of a hash with the encoding listpack.
    pub(crate) hash_max_listpack_entries: u64,
    /// Greatest field or value of a hash with the encoding listpack, in bytes.
    pub(crate) hash_max_listpack_value: u64,
    /// Greatest number of members of a set with the encoding intset.
    pub(crate) set_max_intset_entries: u64,
    /// Greatest number of members of a sorted set with the encoding listpack.
    pub(crate) zset_max_listpack_entries: u64,
    /// Greatest member of a sorted set with the encoding listpack, in bytes.
    pub(crate) zset_max_listpack_value: u64,
    /// Size of a list node: entries if positive, -1 to -5 for 4 to 64 KiB.
    pub(crate) list_max_listpack_size: i32,
    /// Least duration of a command in the slow log; -1 turns it off, 0 logs all.
    pub(crate) slowlog_log_slower_than_us: i64,
    /// Greatest length of the slow log.
    pub(crate) slowlog_max_len: usize,
    /// Least latency that the latency monitor records; 0 turns it off.
    pub(crate) latency_monitor_threshold_ms: u64,
    /// Whether durations are counted per command.
    pub(crate) latency_tracking: bool,
    /// The percentiles in INFO latencystats.
    pub(crate) latency_tracking_info_percentiles: Vec<f64>,
    /// Patterns for the names of strings that are locks, with spaces between them. holdfast's own.
    pub(crate) lock_names: Vec<u8>,
    /// Least duration of a hold or a wait that is logged; `None` turns the log off. holdfast's own.
    pub(crate) lock_log_slower_than_ms: Option<i64>,
    /// Greatest number of keys tracked for client-side caching; 0 means no limit.
    pub(crate) tracking_table_max_keys: usize,
    /// Whether expired values are freed in the background.
    pub(crate) lazyfree_lazy_expire: bool,
    /// Whether overwritten values are freed in the background.
    pub(crate) lazyfree_lazy_server_del: bool,
    /// Whether DEL acts as UNLINK.
    pub(crate) lazyfree_lazy_user_del: bool,
    /// Whether FLUSHDB, FLUSHALL and SCRIPT FLUSH are asynchronous without the option SYNC or ASYNC.
    pub(crate) lazyfree_lazy_user_flush: bool,
    /// Path of the ACL file, relative to `dir`.
    pub(crate) aclfile: Option<PathBuf>,
    /// Greatest length of the ACL log.
    pub(crate) acllog_max_len: usize,
    /// Whether new ACL users may use every channel.
    pub(crate) acl_pubsub_default_all_channels: bool,
    /// Whether the server logs changes on disk.
    pub(crate) appendonly: bool,
    /// The directory of the log, relative to `dir`.
    pub(crate) appenddirname: PathBuf,
    /// When the log is synced. The default is `always`; Redis's default is `everysec`.
    pub(crate) appendfsync: Fsync,
    /// The log is not compacted while it is smaller than this.
    pub(crate) auto_aof_rewrite_min_bytes: u64,
    /// The log is compacted when it has grown by this percentage since the last compaction; 0 means never.
    pub(crate) auto_aof_rewrite_percentage: u64,
    /// Minimum time between two automatic compactions. Does not exist in Redis.
    pub(crate) auto_aof_rewrite_min_interval_s: i64,
    /// `--repair`: the server removes the damaged part of the log at the start. Otherwise it does not start.
    pub(crate) repair: bool,
    /// `--restore-users`: at the start, all nodes of the cluster get the users in the files of this one.
    pub(crate) restore_users: bool,
    /// The lease of a lock that lasts as long as a connection; the server extends it. holdfast's own.
    pub(crate) lock_session_timeout_ms: i64,
    /// The settings `cluster-..` and `masterauth`.
    pub(crate) cluster: Cluster,
    /// Who may use DEBUG.
    pub(crate) enable_debug_command: Permission,
    /// Which clients can change protected settings.
    pub(crate) enable_protected_configs: Permission,
    /// `requirepass-alternate`.
    pub(crate) alternate_password: Vec<u8>,
    /// `stream-node-max-bytes`.
    pub(crate) stream_node_max_bytes: usize,
    /// `stream-node-max-entries`.
    pub(crate) stream_node_max_entries: usize,
    /// `hll-sparse-max-bytes`.
    pub(crate) hll_sparse_max_bytes: usize,
    /// `import-skip-unsupported`.
    pub(crate) import_skip_unsupported: bool,
    /// `cluster-bootstrap`.
    pub(crate) cluster_bootstrap: bool,
    /// `cluster-rejoin`.
    pub(crate) cluster_rejoin: bool,
    /// `cluster-enabled`.
    pub(crate) cluster_enabled: bool,
    /// `sentinel-master-name`.
    pub(crate) sentinel_master_name: Vec<u8>,
    /// `sentinel-open-lookup`.
    pub(crate) sentinel_open_lookup: bool,
    /// `tls-sentinel`.
    pub(crate) tls_sentinel: bool,
    /// `cluster-always-master`.
    pub(crate) cluster_always_master: bool,
    /// `cluster-election-timeout`.
    pub(crate) election_timeout_ms: i64,
    /// `cluster-move-leader`.
    pub(crate) move_leader: MoveLeader,
    /// `replica-priority`.
    pub(crate) replica_priority: u32,
    /// `masterauth-alternate`.
    pub(crate) alternate_secret: Vec<u8>,
    /// `tls-cluster-optional`.
    pub(crate) tls_cluster_optional: bool,
    /// `cluster-feature-level-max`.
    pub(crate) feature_level_max: Option<u16>,
    /// `source-user`.
    pub(crate) source_user: Vec<u8>,
    /// `source-password`.
    pub(crate) source_password: Vec<u8>,
    /// `source-tls`.
    pub(crate) source_tls: SourceTls,
    /// `tls-replication`.
    pub(crate) tls_replication: bool,
    /// `hide-user-data-from-log`.
    pub(crate) hide_user_data_from_log: bool,
    /// `lock-queue-durable`.
    pub(crate) lock_queue_durable: bool,
    /// `lock-turns`.
    pub(crate) lock_turns: bool,
    /// `lock-end-forgotten`.
    pub(crate) lock_end_forgotten: bool,
    /// `lock-shared-tokens`.
    pub(crate) lock_shared_tokens: bool,
    /// `lock-memory-reserve`.
    pub(crate) lock_memory_reserve: bool,
    /// `maxmemory-policy`.
    pub(crate) eviction_policy: EvictionPolicy,
    /// `cache-names`.
    pub(crate) cache_names: Vec<Vec<u8>>,
    /// `lock-watchdog`.
    pub(crate) lock_watchdog: Vec<WatchdogRule>,
    /// `lock-max-hold`.
    pub(crate) lock_max_hold: Vec<WatchdogRule>,
    /// `lock-names-exclude`.
    pub(crate) lock_names_exclude: Vec<u8>,
}

impl Settings {
    /// Whether writes need replicas.
    pub(crate) fn requires_replicas(&self) -> bool {
        self.min_replicas_to_write > 0 && self.min_replicas_max_lag_s > 0
    }

    /// Files for the connections to `http-port`. Each has a socket for HTTP and two for its commands.
    pub(crate) const HTTP_FILES: usize = 3 * HTTP_CONNECTIONS_MAX;
    /// Files for the connections between the nodes of a cluster.
    pub(crate) const CLUSTER_FILES: usize = 200;

    /// How many files the server may open. With a lower limit, connections could take the files that the log needs.
    pub(crate) fn files_needed(&self) -> u64 {
        u64::from(self.maxclients) * self.files_per_client() + self.reserved_files()
    }

    /// The greatest `maxclients` that needs no more than `files`.
    pub(crate) fn clients_for(&self, files: u64) -> u32 {
        u32::try_from(files.saturating_sub(self.reserved_files()) / self.files_per_client()).unwrap_or(u32::MAX)
    }

    /// A follower in a cluster has a second connection for each client, to the leader.
    fn files_per_client(&self) -> u64 {
        if self.is_clustered() { 2 } else { 1 }
    }

    /// How many files the server may open besides those for clients. Redis reserves 32. That is too few for
    /// the log and for the connections that the server closes to accept others.
    fn reserved_files(&self) -> u64 {
        const FILES_PER_THREAD: usize = 4;
        // Two for each of four ports. The basic number includes those for two addresses.
        const FILES_PER_ADDRESS: usize = 8;
        let addresses = self.bind.len().saturating_sub(2) * FILES_PER_ADDRESS;
        let http = if self.http_port == 0 { 0 } else { Self::HTTP_FILES };
        let cluster = if self.is_clustered() { Self::CLUSTER_FILES } else { 0 };
        (64 + self.io_threads.saturating_sub(1) * FILES_PER_THREAD + addresses + http + cluster) as u64
    }

    /// Whether the server runs in the background. Never under a service manager, which would take the exit of the first
    /// process for the end of the server (Redis 7.0).
    pub(crate) fn runs_in_background(&self) -> bool {
        self.daemonize && !self.is_supervised
    }

    /// The port that INFO and the process title show: the TLS port only if there is no other.
    pub(crate) fn main_port(&self) -> u16 {
        if self.port == 0 { self.tls.port } else { self.port }
    }
}

/// The settings `tls-..`. The files may be missing or invalid.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tls {
    /// TCP port for clients with TLS; 0 means none.
    pub(crate) port: u16,
    /// The certificate of the server, and intermediate certificates.
    pub(crate) cert_file: Option<PathBuf>,
    /// The private key of the server.
    pub(crate) key_file: Option<PathBuf>,
    /// The password of the private key; empty if the key is not encrypted.
    pub(crate) key_file_pass: Vec<u8>,
    /// Root certificates for checking the certificates of clients.
    pub(crate) ca_cert_file: Option<PathBuf>,
    /// A directory with more root certificates.
    pub(crate) ca_cert_dir: Option<PathBuf>,
    /// Whether clients must send a certificate.
    pub(crate) auth_clients: ClientCerts,
    /// Versions of the protocol, as `TLSv1.2 TLSv1.3`; empty means both.
    pub(crate) protocols: String,
    /// `tls-session-caching no`.
    pub(crate) forgets_sessions: bool,
}

/// The setting `source-tls`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SourceTls {
    #[default]
    No,
    Yes,
    AnyName,
}

/// A rule of `lock-watchdog`: a pattern, its time in milliseconds, and whether the rule follows the connection.
pub(crate) type WatchdogRule = (Vec<u8>, i64, bool);

/// Whether clients must send a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum ClientCerts {
    /// The server requests no certificate.
    NotRequested,
    /// A client without a certificate is accepted. One with an invalid certificate is refused.
    Optional,
    /// A client without a valid certificate is refused.
    #[default]
    Required,
}

/// Severity of a log message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[allow(missing_docs, reason = "the variants are the words of redis.conf")]
pub(crate) enum LogLevel {
    Debug,
    Verbose,
    #[default]
    Notice,
    Warning,
    Nothing,
}

/// The server saves its data when both conditions are met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SavePoint {
    /// Minimum number of seconds since the last save.
    pub(crate) seconds: i64,
    /// Minimum number of changes since the last save.
    pub(crate) changes: u64,
}

bitflags::bitflags! {
    /// The options of SHUTDOWN and of `shutdown-on-sigterm`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub(crate) struct ShutdownOptions: u8 {
        /// Do not save, even if there are save points.
        const NOSAVE = 1;
        /// Save, even if there are no save points.
        const SAVE = 1 << 1;
        /// Do not wait for replicas.
        const NOW = 1 << 2;
        /// Exit even if saving fails.
        const FORCE = 1 << 3;
        /// Cancel a shutdown.
        const ABORT = 1 << 4;
    }
}

impl ShutdownOptions {
    /// The flag with this name, in any case.
    pub(crate) fn from_word(word: &str) -> Option<Self> {
        Self::from_name(&word.to_ascii_uppercase())
    }

    /// Parses the arguments of SHUTDOWN; `None` if an option is unknown, or two options exclude each other.
    pub(crate) fn from_words(words: &[&[u8]]) -> Option<Self> {
        let named = |word: &&[u8]| Self::from_word(&String::from_utf8_lossy(word));
        let all = words.iter().map(named).try_fold(Self::empty(), |all, one| Some(all | one?))?;
        let alone = !all.contains(Self::ABORT) || all == Self::ABORT;
        (alone && !all.contains(Self::SAVE | Self::NOSAVE)).then_some(all)
    }
}

/// When the log is synced to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Fsync {
    /// Before the replies are sent.
    #[default]
    Always,
    /// Once a second. Replies do not wait for it.
    EverySecond,
    /// The operating system decides.
    Never,
}

/// Which clients can use a protected command or setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Permission {
    /// No client.
    #[default]
    No,
    /// All clients.
    Yes,
    /// Clients on the Unix socket or a loopback address.
    Local,
}

impl Permission {
    /// Whether a client has the permission.
    pub(crate) fn allows(self, client_is_local: bool) -> bool {
        self == Self::Yes || (self == Self::Local && client_is_local)
    }
}

/// Limits on output not yet sent, per class of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct OutputLimits {
    /// All other clients.
    pub(crate) normal: OutputLimit,
    /// Replicas.
    pub(crate) replica: OutputLimit,
    /// Clients with a subscription.
    pub(crate) pubsub: OutputLimit,
}

/// When the server closes a client with too much unsent output. Zero means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct OutputLimit {
    /// With this much output the client is closed at once.
    pub(crate) hard_bytes: u64,
    /// With this much output for more than `soft_s` seconds the client is closed.
    pub(crate) soft_bytes: u64,
    /// See `soft_bytes`.
    pub(crate) soft_s: u64,
}

/// A line `rename-command`. The engine applies these lines in order and reports an invalid one with
/// [`SourceLine::refused`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rename {
    /// The current name of the command.
    pub(crate) from: Vec<u8>,
    /// The new name; empty removes the command.
    pub(crate) to: Vec<u8>,
    /// The line, for errors.
    pub(crate) line: SourceLine,
}

/// A line `user`. The engine applies these lines in order and reports an invalid one with [`SourceLine::refused`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UserLine {
    /// The user's name.
    pub(crate) name: Vec<u8>,
    /// The words after the name.
    pub(crate) rules: Vec<Vec<u8>>,
    /// The line, for errors.
    pub(crate) line: SourceLine,
}

impl Rename {
    /// Redis's error for an unknown command.
    pub(crate) const NO_SUCH_COMMAND: &'static str = "No such command in rename-command";
    /// Redis's error for a new name that exists already.
    pub(crate) const NAME_TAKEN: &'static str = "Target command name already exists";
}

/// The value of `maxmemory-clients`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientShare {
    /// A number of bytes.
    Bytes(u64),
    /// A percentage of `maxmemory`.
    Percent(u64),
}

impl Default for ClientShare {
    fn default() -> Self {
        Self::Bytes(0)
    }
}
