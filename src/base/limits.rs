//! The fixed limits that an ordinary user can meet. Each comment says what is limited, what happens at the limit, and
//! why.
//!
//! `make reference` copies the comments to `docs/reference/limits.md`, so write them for users. All other limits are in
//! `internal`, and sizes of buffers stay beside their code. Limits that a setting changes are declared in `config`, and
//! those of a planned failover in its timeline. This module imports nothing from the crate.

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
        pub(crate) const TOPICS: &[(&str, &[Limit])] = &[$(($topic, &[$(
            Limit {
                name: stringify!($name),
                value: &std::convert::identity::<$type>($value),
                doc: concat!($($doc),+),
            },
        )+]),)+];
    };
}

/// The declaration of a limit. The name contains the unit, unless the value is a count or a [`Duration`].
#[cfg(test)]
pub(crate) struct Limit {
    pub(crate) name: &'static str,
    /// The value outside of unit tests.
    pub(crate) value: &'static dyn std::fmt::Debug,
    pub(crate) doc: &'static str,
}

limits! {
    "Locks" {
        /// The key, and the owner, of `LOCK`. A longer one gets an error, because the journal entry of a grant must fit
        /// into the reserve of a full disk.
        const LOCK_ARGUMENT_BYTES_MAX: usize = MB;
        /// A name of which the server keeps many copies. A longer name of a client, a longer key of a session lock, and
        /// a longer key or owner of `SHARED` or `MLOCK`, get an error. `LOCKS LIST` omits longer keys and cuts longer
        /// owners. The server may send no release message for such a lock, and `lock-watchdog` may not extend it.
        const NAME_BYTES_MAX: usize = 4 * KB;
        /// The keys of one `MLOCK` or `MUNLOCK`. More get an error, because all are in one journal entry.
        const MLOCK_KEYS_MAX: usize = 128;
        /// The channel of `QUEUE`. A longer one gets an error, because each place stores it.
        const QUEUE_CHANNEL_BYTES_MAX: usize = 256;
        /// The places in all queues together. `QUEUE` gets an error for a further one, because a single connection can
        /// ask for any number, and each takes about 900 bytes. Places that exist stay, also after a failover.
        const QUEUE_PLACES_MAX: usize = 250_000;
        /// The value of a lock that is a string. A longer value counts as new data, and can be evicted.
        const TOKEN_BYTES_MAX: usize = SMALL_WRITE_BYTES / 4;
    }

    "Observation of locks" {
        /// The value of a string that `LOCKS` shows as a lock. A longer one counts as data, even if its key has the
        /// name of a lock.
        const STRING_LOCK_OWNER_BYTES_MAX: usize = 256;
        /// The elements of a collection that `LOCKS` shows because of its name. A larger one counts as data.
        const NAMED_LOCK_ELEMENTS_MAX: usize = 32;
        /// The option `COUNT` of `LOCKS`. A greater one gets an error, because other clients wait for the reply.
        const LOCKS_COUNT_MAX: i64 = 500;
        /// The number of current holds, current waits and finished entries that `LOCKS SLOW` keeps. It omits the
        /// others, so that its memory is bounded.
        const SLOW_LOCKS_MAX: usize = 128;
        /// The holds of each class of `LOCKS HISTORY`. At the limit it forgets the older half of that class, because
        /// they count for `maxmemory`.
        const HISTORY_HOLDS_MAX: usize = 4096;
        /// The names of `LOCKS STATS`. At the limit, rarely used names of one form merge, such as `user:alice` and
        /// `user:bob` into `user:*`, so that the statistics need less than 5 MB.
        const STATS_NAMES_MAX: usize = 100;
        /// The values of the label `name` in the metrics. Further names count as `other`, because Prometheus stores
        /// each series. A value is dropped after an hour without use.
        const STATS_LABELS_MAX: usize = 50;
    }

    "Requests and replies" {
        /// A string that a command creates, as in Redis. A command that would exceed it fails. It is also the default
        /// of `proto-max-bulk-len`.
        const STRING_BYTES_MAX: usize = 512 * MB;
        /// An inline request, as in Redis. The client gets a protocol error and is disconnected.
        const INLINE_REQUEST_BYTES_MAX: usize = 64 * KB;
        /// One reply before its last string, unless `client-output-buffer-limit normal` sets a limit. The client is
        /// disconnected.
        const REPLY_BYTES_MAX: usize = COPIED_BYTES_MAX;
        /// The count of `SRANDMEMBER`, `HRANDFIELD` and `ZRANDMEMBER`. A lower one gets an error, because other clients
        /// wait for tens of milliseconds while a million members are drawn.
        const RANDOM_COUNT_MIN: i64 = -1_000_000;
        /// The memory of a value from `RESTORE`, plus 16 times the length of its payload. A larger value gets an error,
        /// because a short compressed payload could fill the memory.
        #[in_unit_tests(MB as u64)]
        const RESTORE_BYTES_MAX: u64 = STRING_BYTES_MAX as u64;
        /// A prefix of `CLIENT TRACKING`. A longer one gets an error, because each write searches the prefixes in a
        /// time that is quadratic in their length.
        const TRACKING_PREFIX_BYTES_MAX: usize = KB;
        /// The setting `databases`. A server does not start with a greater number, because each database takes memory
        /// and slows down key expiry, unless its stored data or its cluster need more databases.
        const DATABASES_MAX: usize = 10_000;
    }

    "Before the login" {
        /// One argument, and one inline request, of a client that must still log in, as in Redis. The client gets a
        /// protocol error and is disconnected. Clients without a password must not take much memory or time.
        const LOGIN_ARGUMENT_BYTES_MAX: usize = 16 * KB;
        /// The arguments of one request, as in Redis. The client gets a protocol error and is disconnected.
        const LOGIN_ARGUMENTS_MAX: usize = 10;
    }

    "Scripts" {
        /// The scripts of `EVAL` that the server, and a new leader, know by their digest. Older ones give `NOSCRIPT`,
        /// so that generated scripts cannot fill the memory.
        const EVAL_SCRIPTS_MAX: usize = 500;
        /// The top level of a library in `FUNCTION LOAD` or `FUNCTION RESTORE`. It fails after this time, as in Redis.
        const FUNCTION_LOAD_TIMEOUT_US: i64 = 500_000;
    }

    "Cluster" {
        /// A request waits at least this long for a leader. Then it gets `READONLY`, and the connection closes. If the
        /// leader has just failed, the request waits for the election: 1.5 times `cluster-election-timeout` and 300 ms.
        const LEADER_TIMEOUT: Duration = Duration::from_millis(800);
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
