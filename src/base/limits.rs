//! The fixed limits that a user can meet. Each comment says what is limited, what happens at the limit, and why.
//!
//! `make reference` copies the comments to `docs/reference/limits.md`, so write them for users. Safeguards and tuning
//! values that this page omits are in `internal`, and sizes of buffers stay beside their code. Limits that a
//! setting changes are declared in `config`, and those of a planned failover in its timeline. This module imports
//! nothing from the crate.

mod internal;

pub(crate) use internal::*;
use std::time::Duration;

const KB: usize = 1 << 10;
const MB: usize = 1 << 20;

/// Defines the constants, and for tests also `TOPICS`. `#[in_unit_tests(..)]` gives a limit a smaller value, so that a
/// test reaches it with little memory. Derive no other limit from such a one.
macro_rules! limits {
    ($($topic:literal {$(
        $(#[doc = $doc:literal])+
        $(#[in_unit_tests($small:expr)])?
        const $name:ident: $type:ty = $value:expr;
    )+})+) => {
        $($(
            $(#[doc = $doc])+
            pub(crate) const $name: $type = $(if cfg!(test) { $small } else)? { $value };
        )+)+

        /// All limits, by topic.
        #[cfg(test)]
        pub(crate) const TOPICS: &[(&str, &[$crate::base::limits::Limit])] = &[$(($topic, &[$(
            $crate::base::limits::Limit {
                name: stringify!($name),
                value: &std::convert::identity::<$type>($value),
                doc: concat!($($doc),+),
            },
        )+]),)+];
    };
}

pub(crate) use limits;

/// The declaration of a limit. The name contains the unit, unless the value is a count or a [`Duration`].
#[cfg(test)]
pub(crate) struct Limit {
    pub(crate) name: &'static str,
    /// The value outside of unit tests.
    pub(crate) value: &'static dyn std::fmt::Debug,
    pub(crate) doc: &'static str,
}

limits! {
    "Strings and names" {
        /// A string that a command creates, as in Redis. A command that would exceed it fails. It is also the default
        /// of `proto-max-bulk-len`.
        const STRING_BYTES_MAX: usize = 512 * MB;
        /// A name of which the server keeps many copies. A longer name of a client or its library, a longer key of a
        /// session lock, and a longer key or owner of `SHARED` or `MLOCK`, get an error.
        /// `LOCKS LIST` omits longer keys, `LOCKS` cuts longer owners, and waiters of
        /// Redisson and Spring Integration may get no message from the server when such a lock becomes free.
        /// `lock-watchdog` does not extend a longer key that a script has created without `NX`.
        const NAME_BYTES_MAX: usize = 4 * KB;
        /// A name that is only displayed: a key, owner or client in a log line or in a label of a metric, and the name
        /// of a disconnected client in `LOCKS`. The rest is cut, so that logs and metrics stay small.
        const SHOWN_NAME_BYTES_MAX: usize = 256;
    }

    "Locks" {
        /// The key, and the owner, of `LOCK`. A longer one gets an error, because the journal entry of a grant must fit
        /// into the reserve of a full disk.
        const LOCK_ARGUMENT_BYTES_MAX: usize = MB;
        /// An owner keeps its place in the queue for this time after its last `LOCK` has ended, so that it can send the
        /// next one. Later it starts at the end.
        const LOCK_PLACE_KEPT_MS: i64 = 1000;
        /// An owner that waits with `QUEUE` has this time to repeat its request when its turn comes. Then all places of
        /// its channel are suspended, so that a process that hangs delays the others only once.
        const LOCK_TURN_MS: i64 = 1000;
        /// The channel of `QUEUE`. A longer one gets an error, because each place stores it.
        const QUEUE_CHANNEL_BYTES_MAX: usize = 256;
        /// The places in all queues together. `QUEUE` gets an error for a further one, because a single connection can
        /// ask for any number, and each takes about 500 bytes. Places that exist stay, also after a failover.
        const QUEUE_PLACES_MAX: usize = 250_000;
        /// The keys of one `MLOCK` or `MUNLOCK`. More get an error, because all are in one journal entry.
        const MLOCK_KEYS_MAX: usize = 128;
        /// A place in the queue is written to the journal when it is this old, so that short waits cost nothing. A
        /// younger one is lost in a crash.
        const LOCK_PLACE_DURABLE_MS: i64 = 1000;
        /// The search for deadlocks ignores a younger wait, so that requests pay nothing for it.
        const DEADLOCK_WAIT_MS_MIN: i64 = 1000;
        /// The keys of all long waits, plus these locks and their holders. With more, the search for deadlocks logs a
        /// warning and decides nothing, because it would delay other clients.
        const DEADLOCK_STEPS_MAX: usize = 100_000;
    }

    "Observation of locks" {
        /// The value of a string that `LOCKS` shows as a lock. A longer one counts as data, even if its key has the
        /// name of a lock.
        const STRING_LOCK_OWNER_BYTES_MAX: usize = 256;
        /// The elements of a collection that `LOCKS` shows because of its name. A larger one counts as data.
        const NAMED_LOCK_ELEMENTS_MAX: usize = 32;
        /// The memory of such a collection, for the same reason.
        const NAMED_LOCK_BYTES_MAX: usize = 8 * KB;
        /// The holders of one lock, and the waiters of one fair lock, that `LOCKS` reads. It does not count the others,
        /// because any client can store a million fields that look like a lock.
        const LOCK_OWNERS_MAX: usize = 1000;
        /// The option `COUNT` of `LOCKS`. A greater one gets an error, because other clients wait for the reply.
        const LOCKS_COUNT_MAX: i64 = 500;
        /// The number of current holds, current waits and finished entries that `LOCKS SLOW` keeps. It omits the
        /// others, so that its memory is bounded.
        const SLOW_LOCKS_MAX: usize = 128;
        /// The owners that failed to take a lock, and the disconnected clients, that `LOCKS` remembers. It does not
        /// show further waiters, and forgets the oldest clients, because they count for `maxmemory`.
        const REMEMBERED_CLIENTS_MAX: usize = 10_000;
        /// The holds whose clients a leader passes on in a planned failover, apart from session locks. Those with
        /// waiters come first. The clients of the others are unknown until their next renewal. The number is limited
        /// because all requests wait during the failover.
        const HANDED_HOLDS_MAX: usize = 25_000;
        /// The number of unresolved and of refused deadlocks that `LOCKS DEADLOCKS` keeps. It omits the others, so that
        /// its memory is bounded.
        const DEADLOCKS_MAX: usize = 100;
        /// A hold from before a failover that expires within this time after it causes no report of an overlap,
        /// because the failover may have delayed its release.
        const FAILOVER_DELAY_MS_MAX: i64 = 5000;
        /// The expired holds of locks that are remembered in case their holders return, and separately those of keys
        /// that may be locks. An overlap with an older hold is not reported.
        const LOST_HOLDS_MAX: usize = 4000;
        /// The holds of each class of `LOCKS HISTORY`. At the limit it forgets the older half of that
        /// class, because they count for `maxmemory`.
        const HISTORY_HOLDS_MAX: usize = 4096;
        /// The time series of `holdfast_slow_lock_seconds`. Further holds and waits are omitted, because Prometheus
        /// stores each series.
        const SLOW_LOCK_SERIES_MAX: usize = 60;
        /// The names of `LOCKS STATS`. At the limit, rarely used names of one form merge, such as `user:alice` and
        /// `user:bob` into `user:*`, so that the statistics need less than 5 MB.
        const STATS_NAMES_MAX: usize = 100;
        /// Such a name, and a key in `LOCKS STATS`. The rest of a name becomes `*`, and a key is cut.
        const STATS_NAME_BYTES_MAX: usize = 128;
        /// The minutes that `LOCKS STATS` keeps. It forgets older ones, for the same reason.
        const STATS_MINUTES_MAX: i64 = 60;
        /// The values of the label `name` in the metrics. Further names count as `other`, because Prometheus stores
        /// each series. A value is dropped after an hour without use.
        const STATS_LABELS_MAX: usize = 50;
    }

    "Before the login" {
        /// One argument, and one inline request, of a client that must still log in, as in Redis. The client gets a
        /// protocol error and is disconnected. Clients without a password must not take much memory or time.
        const LOGIN_ARGUMENT_BYTES_MAX: usize = 16 * KB;
        /// The arguments of one request, as in Redis. The client gets a protocol error and is disconnected.
        const LOGIN_ARGUMENTS_MAX: usize = 10;
    }

    "Spare connections" {
        /// The connections beyond `maxclients` for `holdfast status`, `locks`, `unlock` and `failover`.
        const SPARE_CONNECTIONS_MAX: usize = 8;
        /// The time in which such a connection must send its first request. Any other gets the error of `maxclients`.
        const SPARE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);
    }

    "TLS" {
        /// The handshake of a client. A slower client is disconnected, because it counts for `maxclients`.
        const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
        /// The intermediate certificates of a peer. The server ignores further ones, and uses only the first for each
        /// subject, because it checks signatures on all paths through them while other clients wait.
        const TLS_INTERMEDIATES_MAX: usize = 4;
    }

    "Requests and replies" {
        /// An inline request, as in Redis. The client gets a protocol error and is disconnected.
        const INLINE_REQUEST_BYTES_MAX: usize = 64 * KB;
        /// A client with more unread replies must read some before its next request runs, so that a pipeline cannot
        /// fill the memory. Meanwhile it can send up to half of `client-query-buffer-limit`.
        const UNREAD_REPLY_BYTES_MAX: usize = 64 * MB;
        /// One reply before its last string, unless `client-output-buffer-limit normal` sets a limit. The client is
        /// disconnected.
        const REPLY_BYTES_MAX: usize = COPIED_BYTES_MAX;
        /// The count of `SRANDMEMBER`, `HRANDFIELD` and `ZRANDMEMBER`. A lower one gets an error, because other clients
        /// wait for tens of milliseconds while a million members are drawn.
        const RANDOM_COUNT_MIN: i64 = -1_000_000;
        /// The result of `SORT .. STORE`. A larger one gets an error, because `GET` can copy a large value once for
        /// each element.
        #[in_unit_tests(MB)]
        const SORT_STORE_BYTES_MAX: usize = 2 * STRING_BYTES_MAX;
        /// The memory of a value from `RESTORE`, plus 16 times the length of its payload. A larger value gets an error,
        /// because a short compressed payload could fill the memory.
        #[in_unit_tests(MB as u64)]
        const RESTORE_BYTES_MAX: u64 = STRING_BYTES_MAX as u64;
        /// `MIGRATE` ends with an error after this time, even if its timeout is longer, because clients cannot renew
        /// their locks meanwhile.
        const MIGRATE_MS_MAX: u64 = 2000;
    }

    "Messages and client-side caching" {
        /// The unread output of a client that gets a message, unless `client-output-buffer-limit` sets a hard limit.
        /// The client is disconnected, because messages arrive whether or not it reads.
        const UNREAD_MESSAGE_BYTES_MAX: u64 = STRING_BYTES_MAX as u64;
        /// The names of tracked keys, unless `tracking-table-max-keys` is 0: above it, the server invalidates keys.
        /// Also the keys that one script, transaction or pipeline changes under the prefixes of `BCAST` (about two
        /// million): above it, all clients in this mode get the message that all keys are invalid.
        #[in_unit_tests(MB)]
        const TRACKING_BYTES_MAX: usize = COPIED_BYTES_MAX;
        /// A prefix of `CLIENT TRACKING`. A longer one gets an error, because each write searches the prefixes in a
        /// time that is quadratic in their length.
        const TRACKING_PREFIX_BYTES_MAX: usize = KB;
        /// The unread output of all clients of `SYNC` together, without images in files. Above it, new ones and those
        /// that lag are disconnected.
        #[in_unit_tests(MB)]
        const SYNC_UNREAD_BYTES_MAX: usize = STRING_BYTES_MAX;
    }

    "Scripts" {
        /// The scripts of `EVAL` that the server, and a new leader, know by their digest. Older ones give `NOSCRIPT`,
        /// so that generated scripts cannot fill the memory.
        const EVAL_SCRIPTS_MAX: usize = 500;
        /// The scripts of `SCRIPT LOAD` that a new leader knows. Older ones give `NOSCRIPT` there.
        const LOADED_SCRIPTS_MAX: usize = 10_000;
        /// The texts of each of these two kinds in a cluster, or a sixteenth of `maxmemory` if that is less. A new
        /// leader does not know older scripts. They must leave most memory to the keys, because a restart keeps them.
        const STORED_SCRIPT_BYTES_MAX: usize = 64 * MB;
        /// The compilation of a script of 16 KB or more. It fails after this time, because all clients wait.
        const COMPILE_TIMEOUT_US: i64 = 1_000_000;
        /// The top level of a library in `FUNCTION LOAD` or `FUNCTION RESTORE`. It fails after this time, as in Redis.
        const FUNCTION_LOAD_TIMEOUT_US: i64 = 500_000;
        /// A message of `redis.log`. The rest is cut, so that one call cannot flood the log.
        const SCRIPT_LOG_BYTES_MAX: usize = 16 * KB;
    }

    "Above maxmemory and on a full disk" {
        /// The step between the levels of memory pressure: `tight` begins at `maxmemory`, and `critical` and
        /// `exhausted` each this much higher. A script that has begun to write may exceed `maxmemory`, but a loop must
        /// not fill the memory of the machine. In a container, the step is at most a third of the room between
        /// `maxmemory` and the memory limit.
        const MEMORY_LEVEL_BYTES: u64 = 512 << 20;
        /// The headroom of one script or transaction in memory: what it may take from the level `critical` on, also for
        /// its journal entry and its messages. Its further writes get `OOM`. In a container, it is an eighth of the
        /// step between the levels.
        const SCRIPT_MEMORY_BYTES_MAX: u64 = MEMORY_LEVEL_BYTES / 8;
        /// By how much scripts and transactions may grow the data above `maxmemory`. All that do so share it equally.
        /// One that has used its share is refused before its first change.
        const SCRIPT_GROWTH_BYTES: usize = MB;
        /// The usual renewal or release, also as a transaction. A longer request cannot use the last part of the disk
        /// reserve.
        const SMALL_WRITE_BYTES: usize = 4 * KB;
        /// By how much one script or transaction may grow the data on a full disk. Beyond that, it may still renew and
        /// release with this many bytes of requests. It is also the amount of data that all scripts may add on a full
        /// disk. The journal keeps a margin of twice this size.
        const ALLOWANCE_BYTES: usize = 256 * KB;
        /// The value of a lock that is a string. A longer value counts as new data, and can be evicted.
        const TOKEN_BYTES_MAX: usize = SMALL_WRITE_BYTES / 4;
    }

    "Journal" {
        /// The changes of one command, script or transaction. Further writes get an error, because the journal stores
        /// lengths in 32 bits.
        const ENTRY_BYTES_MAX: usize = 2048 * MB;
        /// The changes that wait for the disk. Above it, writes that add data are refused, so that a slow disk cannot
        /// fill the memory.
        #[in_unit_tests(8 * MB)]
        const JOURNAL_QUEUE_BYTES_MAX: usize = 256 * MB;
        /// The size of a cluster node's journal, unless its snapshot is larger. Above it, the node compacts the journal
        /// regardless of its options, because it rereads the journal whenever it loses the leadership.
        const CLUSTER_LOG_BYTES_MAX: u64 = 256 * MB as u64;
    }

    "Cluster" {
        /// A request waits at least this long for a leader. Then it gets `READONLY`, and the connection closes. If the
        /// leader has just failed, the request waits for the election: 1.5 times `cluster-election-timeout` and 300 ms.
        const LEADER_TIMEOUT: Duration = Duration::from_millis(800);
        /// `FAILOVER` without `TIMEOUT` waits this long for a slow script, or for a node that has all entries. Then it
        /// fails, and the old leader continues.
        const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
        /// The option `TIMEOUT` of `FAILOVER`. A greater one gets an error, because the node that has passed the
        /// command to the leader waits for a limited time.
        const FAILOVER_TIMEOUT_MAX: Duration = Duration::from_secs(60);
        /// Adding or removing a member (`holdfast members`, which sends `CLUSTER MEET` and `CLUSTER FORGET`) fails if a
        /// quorum has not stored the change within this time.
        const MEMBER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
    }

    "holdfast agent" {
        /// The receipts (replies that the agent has not confirmed yet) that the servers keep for one connection. If a
        /// failure loses more, and one of these requests or a later one has written, the agent closes the connection.
        const RECEIPT_BYTES_MAX: usize = 64 * KB;
        /// Replaces `RECEIPT_BYTES_MAX` before a client has logged in, and while the disk is too full for new data, so
        /// that releases still fit.
        const RECEIPT_REDUCED_BYTES_MAX: usize = 256;
        /// The servers keep the receipts of a connection for at least this time after its last write.
        const RECEIPT_KEPT_MS: i64 = 60_000;
        /// The receipts of all connections. Above this, the leader forgets the older half early.
        const RECEIPTS_BYTES_MAX: usize = 32 * MB;
        /// The receipts of all connections also take at most `maxmemory` divided by this.
        const RECEIPTS_MAXMEMORY_DIVISOR: usize = 16;
        /// The requests that restore a connection: about 50 bytes and the name for each channel and session lock. With
        /// more, the connection closes after a failure.
        const AGENT_STATE_BYTES_MAX: usize = RECEIPT_BYTES_MAX / 2;
        /// The agent passes a longer reply on in parts. A failure before the last part closes the connection.
        const AGENT_WHOLE_REPLY_BYTES_MAX: usize = MB;
    }

    "Following a Redis server" {
        /// The time to connect to the source of `REPLICAOF`, and for each step of the TLS handshake.
        const SOURCE_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
        /// The server reconnects if the source sends nothing for this long. Redis sends `PING` every 10 seconds.
        const SOURCE_TIMEOUT: Duration = Duration::from_secs(60);
    }

    "HTTP" {
        /// The connections to `http-port`. One more closes the oldest, so that idle ones cannot keep a health check
        /// out.
        const HTTP_CONNECTIONS_MAX: usize = 32;
        /// The replies of the commands for one request. With more, the request fails, because as JSON they can take six
        /// times as much.
        const HTTP_REPLY_BYTES_MAX: u64 = 8 * MB as u64;
        /// The commands for one request. The request fails after this time, for example during `CLIENT PAUSE`.
        const HTTP_COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
    }

    "Subcommands" {
        /// The time in which a server must answer `holdfast lock` or `holdfast status`, which otherwise exits with 69.
        /// It is longer than an election. An owner that is already in the queue waits longer by `--ttl`.
        const CLI_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
        /// The timeout for `holdfast locks`, whose request makes the server read all keys, and for `unlock` and
        /// `backup`.
        const CLI_LIST_TIMEOUT: Duration = Duration::from_secs(15);
        /// `holdfast backup` fails if the server is silent for this time, and `members add` if the new node is.
        const CLI_STALL_TIMEOUT: Duration = Duration::from_secs(300);
        /// `holdfast members add` tries to reach the new node for this time, which outlasts the usual DNS caches.
        const CLI_NEW_NODE_TIMEOUT: Duration = Duration::from_secs(60);
        /// A shorter `--ttl` gets an error, because the lease could end before the command has started.
        const CLI_TTL_MIN: Duration = Duration::from_millis(100);
        /// If a process of the command still runs this long after SIGKILL, the lock is not released.
        const CLI_KILL_TIMEOUT: Duration = Duration::from_secs(3);
    }

    "holdfast audit" {
        /// One line of `MONITOR`. A longer line is skipped and counted, so that a large value takes no memory.
        const AUDIT_LINE_BYTES_MAX: usize = MB;
        /// A line is late if it takes this much longer to arrive than the fastest one.
        const AUDIT_LAG_MAX: Duration = Duration::from_secs(2);
        /// The late lines in a row. The audit then disconnects and reports, because Redis buffers without limit.
        const AUDIT_LATE_BYTES_MAX: usize = MB;
        /// The keys that the audit follows. At the limit it forgets half of them, and held locks last.
        #[in_unit_tests(500)]
        const AUDIT_KEYS_MAX: usize = 50_000;
        /// The lock names. Further keys are counted under a wider name, and the report has a warning.
        const AUDIT_NAMES_MAX: usize = 5000;
    }

    "Settings, statistics and log" {
        /// The setting `databases` of a server that starts without data. It refuses a greater number, because each
        /// database takes memory and slows down key expiry. Existing data keep their number, and so does a node that
        /// joins a cluster with `cluster-bootstrap no`.
        const DATABASES_MAX: usize = 10_000;
        /// The addresses in `bind`, as in Redis. More get an error.
        const BIND_ADDRESSES_MAX: usize = 16;
        /// The log lines that wait for a slow disk or reader. Further lines are omitted, so that clients do not wait.
        /// The log says later how many are missing.
        const LOG_QUEUE_BYTES_MAX: usize = 64 * KB;
    }
}

// Names: what is displayed is a part of what is kept, which is a part of what LOCK accepts.
const _: () = assert!(SHOWN_NAME_BYTES_MAX <= NAME_BYTES_MAX && NAME_BYTES_MAX <= LOCK_ARGUMENT_BYTES_MAX);
const _: () = assert!(STRING_LOCK_OWNER_BYTES_MAX <= NAME_BYTES_MAX, "LOCKS shows the whole owner of a string");
const _: () = assert!(2 * 6 * NAME_BYTES_MAX < HTTP_REQUEST_BYTES_MAX, "a key and an owner fit, escaped for JSON");
const _: () = assert!(SLOW_LOCK_SERIES_MAX <= SLOW_LOCKS_MAX, "the metric is a part of LOCKS SLOW");
const _: () = assert!(SHARED_TOKEN_MAX < 1 << f64::MANTISSA_DIGITS, "Lua can count on from a shared token");
const _: () = assert!(SHARED_TOKEN_MAX < RESTORED_TOKEN_MAX, "a backup keeps a shared token");

const _: () = assert!(SHORT_TOKEN_BYTES <= TOKEN_BYTES_MAX && SMALL_WRITE_BYTES < ALLOWANCE_BYTES);
const _: () = assert!(ENTRY_BYTES_MAX < u32::MAX as usize, "the journal can store the length of an entry");

const _: () = assert!(LOGIN_ARGUMENTS_MAX * LOGIN_ARGUMENT_BYTES_MAX < LOGIN_INPUT_BYTES_MAX, "a valid request fits");
const _: () = assert!(LOGIN_ARGUMENT_BYTES_MAX <= INLINE_REQUEST_BYTES_MAX, "a login lowers no limit");
const _: () = assert!(SENTINEL_ARGUMENT_BYTES_MAX <= LOGIN_ARGUMENT_BYTES_MAX, "it also applies before the login");
const _: () = assert!((LOGIN_COUNTED_BYTES as u64) < MAXMEMORY_CLIENTS_BYTES_MIN, "a client can always log in");

// A message does not disconnect a client only because it has not read the replies that it may request.
const _: () = assert!(((UNREAD_REPLY_BYTES_MAX + REPLY_BYTES_MAX) as u64) < UNREAD_MESSAGE_BYTES_MAX);
const _: () =
    assert!(SYNC_COMMAND_BYTES_MAX <= SYNC_UNREAD_BYTES_MAX, "one client of SYNC can get the largest command");
const _: () = assert!(SCRIPT_BYTES_MAX < i32::MAX as usize, "Lua can count the lines");
const _: () = assert!(STORED_SCRIPT_BYTES_MIN <= STORED_SCRIPT_BYTES_MAX);

// The leader replies before the node that has passed the command on gives up. CLUSTER FORGET may begin with a transfer.
const _: () = assert!(FAILOVER_TIMEOUT.as_millis() <= FAILOVER_TIMEOUT_MAX.as_millis());
const _: () = assert!(2 * MEMBER_CHANGE_TIMEOUT.as_millis() < CLUSTER_OPERATION_TIMEOUT.as_millis());
