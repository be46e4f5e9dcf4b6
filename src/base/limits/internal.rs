//! What the page of limits omits: safeguards against extreme input, timeouts, tuning values, and details of Redis.
//!
//! Each comment says what is limited, what happens at the limit, and why. Some limits are smaller in unit tests, so
//! that a test reaches them with little memory.

use super::{INLINE_REQUEST_BYTES_MAX, KB, LOGIN_ARGUMENT_BYTES_MAX, MB, NAME_BYTES_MAX, STRING_BYTES_MAX};
use std::time::Duration;

// Any command

/// The copies that one short request can cause, for example by naming a large value many times. Without a limit, such a
/// request could fill the memory. Several other limits have this value.
pub(crate) const COPIED_BYTES_MAX: usize = STRING_BYTES_MAX / 2;
/// The events of each kind that one command records: lock events for `LOCKS`, messages about free locks of Spring
/// Integration, and errors for `INFO errorstats`. The rest is dropped, because a short script can cause millions.
pub(crate) const EVENTS_PER_COMMAND_MAX: usize = 1000;

// Locks

/// An owner keeps its place in the queue for this time after its last `LOCK` has ended, so that it can send the next
/// one. Later it starts at the end.
pub(crate) const LOCK_PLACE_KEPT_MS: i64 = 1000;
/// An owner that waits with `QUEUE` has this time to repeat its request when its turn comes. Then all places of its
/// channel are suspended, so that a process that hangs delays the others only once.
pub(crate) const LOCK_TURN_MS: i64 = 1000;
/// A place in the queue is written to the journal when it is this old, so that short waits cost nothing. A younger one
/// is lost in a crash.
pub(crate) const LOCK_PLACE_DURABLE_MS: i64 = 1000;
/// The search for deadlocks ignores a younger wait, so that requests pay nothing for it.
pub(crate) const DEADLOCK_WAIT_MS_MIN: i64 = 1000;
/// The keys of all long waits, plus these locks and their holders. With more, the search for deadlocks logs a warning
/// and decides nothing, because it would delay other clients.
pub(crate) const DEADLOCK_STEPS_MAX: usize = 100_000;
/// A free lock waits this long for an owner that has lost its call in a failover or a restart, or with the link of its
/// agent. Then others may take it, because that owner may be gone.
pub(crate) const LOCK_PLACE_AWAITED_MS: i64 = 2000;
/// A counter of `RFencedLock` above this does not raise the tokens of the server. Tokens pass through Lua, which is
/// exact up to 2^53.
pub(crate) const SHARED_TOKEN_MAX: u64 = 1 << 52;
/// A nested owner. The search for deadlocks treats a longer one as not nested, because it copies each enclosing owner.
pub(crate) const NESTED_OWNER_BYTES_MAX: usize = KB;
/// The enclosing owners of one wait. The search for deadlocks ignores the outer ones, for the same reason.
pub(crate) const ENCLOSING_OWNERS_MAX: usize = 16;
/// The messages that a new subscriber of one of Redisson's semaphores gets: one for each free permit, and each wakes
/// one waiter. Further waiters wake at the next release.
pub(crate) const SEMAPHORE_MESSAGES_MAX: i64 = 100;
/// The server ignores a fencing token of this size or more in a backup, because the next ones might not fit into a
/// reply.
pub(crate) const RESTORED_TOKEN_MAX: u64 = 1 << 62;

// Turns

/// The longest time for which a free lock is left to clients of Redisson. They must get a message and send an attempt,
/// which takes one round trip and no commit. So this suits three zones, with room for a short garbage collection.
pub(crate) const TURN_MS: i64 = 20;
/// The longest time for which new readers wait until the earlier ones have left a lock that a writer waits for. Longer
/// reads cannot be waited out without stalling the application.
pub(crate) const READER_DELAY_MS: i64 = 100;
/// Turns that help nobody may take one part in so many of the time of a lock. Then it gets none for a while.
pub(crate) const TURN_WASTE_RATIO: i64 = 50;
/// The same for one process, on all of its locks together. It is more generous, so that a few locks on which turns keep
/// failing do not end them on the others.
pub(crate) const PROCESS_WASTE_RATIO: i64 = 10;
/// A subscriber is passed over for at most so many turns for each subscriber of its lock. With fewer, the threads of a
/// large process would wait much longer than those of a small one.
pub(crate) const TURN_ROUNDS_MAX: u64 = 4;
/// A lock of Redisson gets turns once a caller has waited so long. Shorter waits need no order, and turns would often
/// go to a process that has just stopped waiting.
pub(crate) const HOT_WAIT_MS: i64 = 50;
/// Or once so many places were taken behind it. Otherwise a crowd that arrives at once, or one that is served quickly,
/// would be mixed up for `HOT_WAIT_MS` each time.
pub(crate) const HOT_WAIT_PLACES: u64 = 32;
/// The locks of Redisson whose waiting callers the server follows at one time. Further locks get no turns.
pub(crate) const CONTENDED_LOCKS_MAX: usize = 4096;
/// The callers of all these locks together. Each takes about 100 bytes.
pub(crate) const CONTENDERS_MAX: usize = 50_000;
/// The locks for which the server remembers that a caller may sleep. Each takes about 20 bytes. Beyond that, any new
/// subscriber of a free lock may get a message.
pub(crate) const AWAITED_LOCKS_MAX: usize = 50_000;

// Observation of locks

/// A name that is only displayed: a key, owner or client in a log line or in a label of a metric, and the name of a
/// disconnected client in `LOCKS`. The rest is cut, so that logs and metrics stay small.
pub(crate) const SHOWN_NAME_BYTES_MAX: usize = 256;
/// The bytes of a key that the log shows before its hash, which must fit into [`SHOWN_NAME_BYTES_MAX`] too.
pub(crate) const LOGGED_KEY_START_BYTES_MAX: usize = 200;
/// The memory of a collection that `LOCKS` shows because of its name. A larger one counts as data.
pub(crate) const NAMED_LOCK_BYTES_MAX: usize = 8 * KB;
/// The holders of one lock, and the waiters of one fair lock, that `LOCKS` reads. It does not count the others, because
/// any client can store a million fields that look like a lock.
pub(crate) const LOCK_OWNERS_MAX: usize = 1000;
/// The owners that failed to take a lock, and the disconnected clients, that `LOCKS` remembers. It does not show
/// further waiters, and forgets the oldest clients, because they count for `maxmemory`.
pub(crate) const REMEMBERED_CLIENTS_MAX: usize = 10_000;
/// The holds whose clients a leader passes on in a planned failover, apart from session locks. Those with waiters come
/// first. The clients of the others are unknown until their next renewal. The number is limited because all requests
/// wait during the failover.
pub(crate) const HANDED_HOLDS_MAX: usize = 25_000;
/// The number of unresolved and of refused deadlocks that `LOCKS DEADLOCKS` keeps. It omits the others, so that its
/// memory is bounded.
pub(crate) const DEADLOCKS_MAX: usize = 100;
/// A hold from before a failover that expires within this time after it causes no report of an overlap, because the
/// failover may have delayed its release.
pub(crate) const FAILOVER_DELAY_MS_MAX: i64 = 5000;
/// The expired holds of locks that are remembered in case their holders return, and separately those of keys that may
/// be locks. An overlap with an older hold is not reported.
pub(crate) const LOST_HOLDS_MAX: usize = 4000;
/// The time series of `holdfast_slow_lock_seconds`. Further holds and waits are omitted, because Prometheus stores each
/// series.
pub(crate) const SLOW_LOCK_SERIES_MAX: usize = 60;
/// A name, and a key, in `LOCKS STATS`. The rest of a name becomes `*`, and a key is cut.
pub(crate) const STATS_NAME_BYTES_MAX: usize = 128;
/// The minutes that `LOCKS STATS` keeps. It forgets older ones, so that its memory is bounded.
pub(crate) const STATS_MINUTES_MAX: i64 = 60;
/// `LOCKS DEADLOCKS` lists a deadlock for this time after a request got the error. Later it is only in the log.
pub(crate) const REFUSED_DEADLOCK_KEPT_MS: i64 = 60_000;
/// An owner that polls for a lock stops counting as a waiter after this time without an attempt, because it has
/// probably given up.
pub(crate) const POLLING_WAITER_MS_MAX: i64 = 1000;
/// A name counts as `other` in the metrics until it has had this many callers, so that random keys get no label.
pub(crate) const STATS_LABEL_CALLERS_MIN: u64 = 10;
/// The owners of `REMEMBERED_CLIENTS_MAX` and their keys together. `LOCKS` does not show further waiters.
pub(crate) const REMEMBERED_OWNER_BYTES_MAX: usize = 16 * MB;
/// The keys of the holds of `HANDED_HOLDS_MAX` together.
pub(crate) const HANDED_HOLD_BYTES_MAX: usize = 2 * MB;
/// The keys among which the leader searches for these holds.
pub(crate) const HANDOVER_SEARCHED_KEYS_MAX: usize = 500_000;
/// The waits of a cycle that the error `DEADLOCK` and the log name. They only count the others, so that a line stays
/// readable.
pub(crate) const DEADLOCK_WAITS_SHOWN_MAX: usize = 16;
/// A string that `SET NX` created is listed under any name after this many failed attempts by other clients, each
/// within `POLLING_WAITER_MS_MAX` of the previous one. Fewer attempts are probably duplicates, which the key exists to
/// refuse.
pub(crate) const CONTENDED_REFUSALS_MIN: usize = 3;
/// A name counts as a lock by its use only after this many releases, because any key may be deleted once.
pub(crate) const LOCK_RELEASES_MIN: u32 = 2;
/// The names whose releases the server counts. At the limit it forgets the less used half.
pub(crate) const LEARNED_NAMES_MAX: usize = 4096;
/// The scripts that the server knows to take a lock. At the limit it forgets them, and learns them again.
pub(crate) const LEARNED_SCRIPTS_MAX: usize = 1024;
/// The keys and owners of the holds of `LOST_HOLDS_MAX` together. An overlap with an older hold is not reported.
pub(crate) const LOST_HOLD_BYTES_MAX: usize = 512 * KB;
/// The expired holds of one key, with the same effect, because each grant of that key examines them.
pub(crate) const LOST_HOLDS_PER_KEY_MAX: usize = 32;
/// The keys and owners of the holds of `HISTORY_HOLDS_MAX` together, with the same effect as that limit.
pub(crate) const HISTORY_NAME_BYTES_MAX: usize = 512 * KB;
/// A hold of this length is long for `LOCKS HISTORY`, so that shorter ones do not replace it there.
pub(crate) const LONG_HOLD_MS_MIN: i64 = 1000;

// Spare connections

/// The connections beyond `maxclients` for `holdfast status`, `locks`, `unlock` and `failover`.
pub(crate) const SPARE_CONNECTIONS_MAX: usize = 8;
/// The time in which such a connection must send its first request. Any other gets the error of `maxclients`.
pub(crate) const SPARE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);

// Before the login

/// The log lines of each kind in a minute that anyone on the network can cause. The rest is omitted, so that they
/// cannot fill the disk.
pub(crate) const LOG_LINES_PER_MINUTE_MAX: u32 = 10;
/// The requests of one client that have not run yet, for example during `CLIENT PAUSE`. The client is disconnected. The
/// longest valid request fits.
pub(crate) const LOGIN_INPUT_BYTES_MAX: usize = 16 * LOGIN_ARGUMENT_BYTES_MAX;
/// The pending requests of all clients that have not logged in, which could otherwise take more than a gigabyte. Above
/// it, `LOGIN_REDUCED_INPUT_BYTES_MAX` applies to each of them.
pub(crate) const LOGIN_TOTAL_INPUT_BYTES_MAX: usize = 64 * LOGIN_INPUT_BYTES_MAX;
/// The requests of one client while that total is exceeded. The client is disconnected. A usual login fits.
pub(crate) const LOGIN_REDUCED_INPUT_BYTES_MAX: usize = LOGIN_ARGUMENT_BYTES_MAX / 2;
/// The unread replies of one client. It is disconnected, because a login needs only short replies.
pub(crate) const LOGIN_OUTPUT_BYTES_MAX: usize = LOGIN_ARGUMENT_BYTES_MAX;
/// Each such client counts this much more for `maxmemory-clients`, for the buffers that its connection may keep. Above
/// that setting, the server closes the oldest of these clients first.
pub(crate) const LOGIN_COUNTED_BYTES: usize = 32 * KB;
/// The arguments of such a client in a line of `MONITOR`. The rest is cut, because quoting is slow.
pub(crate) const LOGIN_MONITOR_BYTES_MAX: usize = KB;
/// The refused requests during one slow script that `ACL LOG` gets afterwards. It omits the others, so that they cannot
/// fill the memory.
pub(crate) const DEFERRED_DENIALS_MAX: usize = 1000;

// TLS

/// The handshake of a client. A slower client is disconnected, because it counts for `maxclients`.
pub(crate) const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The intermediate certificates of a peer. The server ignores further ones, and uses only the first for each subject,
/// because it checks signatures on all paths through them while other clients wait.
pub(crate) const TLS_INTERMEDIATES_MAX: usize = 4;
/// The remaining validity of the server's certificate, in days. With less, the log, the dashboard and `holdfast status`
/// warn, so that there is time to replace it.
pub(crate) const TLS_VALID_DAYS_MIN: i64 = 14;
/// What a client sends for its handshake. It is disconnected, because the server keeps up to three times as much.
pub(crate) const TLS_HANDSHAKE_BYTES_MAX: usize = 32 * KB;
/// A file with certificates or a key. The server refuses a larger one, because all clients wait while it reads.
pub(crate) const TLS_FILE_BYTES_MAX: u64 = 16 * MB as u64;

// Requests and replies

/// A client with more unread replies must read some before its next request runs, so that a pipeline cannot fill the
/// memory. Meanwhile it can send up to half of `client-query-buffer-limit`.
pub(crate) const UNREAD_REPLY_BYTES_MAX: usize = 64 * MB;
/// The result of `SORT .. STORE`. A larger one gets an error, because `GET` can copy a large value once for each
/// element.
pub(crate) const SORT_STORE_BYTES_MAX: usize = if cfg!(test) { MB } else { 2 * STRING_BYTES_MAX };
/// `MIGRATE` ends with an error after this time, even if its timeout is longer, because clients cannot renew their
/// locks meanwhile.
pub(crate) const MIGRATE_MS_MAX: u64 = 2000;
/// The arguments of one request, as in Redis. The client gets a protocol error and is disconnected.
pub(crate) const ARGUMENTS_MAX: usize = i32::MAX as usize;
/// The fields and values of one entry of a stream. A larger one gets an error, as in Redis, because `dump.rdb` could
/// not store it.
pub(crate) const STREAM_ENTRY_BYTES_MAX: usize = 1024 * MB;
/// A block of a stream with several entries, whatever `stream-node-max-bytes` says. The next entry begins a new block,
/// because `XDEL` moves the rest of its block, and a snapshot cannot split a block.
pub(crate) const STREAM_BLOCK_BYTES_MAX: usize = MB;
/// The entries that a blocked `XREAD` or `XREADGROUP` without `COUNT` gets, as in Redis. The next call returns the
/// others.
pub(crate) const STREAM_BLOCKED_COUNT_DEFAULT: usize = 1000;
/// A HyperLogLog in the sparse encoding, even if `hll-sparse-max-bytes` is higher. A longer one gets the dense encoding
/// of 12 KB. The limit is fixed, so that a restart and all nodes build the same string.
pub(crate) const SPARSE_HYPERLOGLOG_BYTES_MAX: usize = 3000;
/// The stars of a glob pattern (as in Redis), the bytes of one of its classes, and the quantifiers of a Lua pattern.
/// With more, a glob pattern does not match and a Lua function fails, because matching would take too much time or
/// stack.
pub(crate) const PATTERN_PARTS_MAX: usize = 1000;
/// The requests of `WATCH` and of transactions that all clients together send during one slow script. Further ones get
/// `BUSY`, because `maxmemory` cannot be checked meanwhile.
pub(crate) const BUSY_REQUEST_BYTES_MAX: usize = 512 * KB;

// Messages and client-side caching

/// The unread output of a client that gets a message, unless `client-output-buffer-limit` sets a hard limit. The client
/// is disconnected, because messages arrive whether or not it reads.
pub(crate) const UNREAD_MESSAGE_BYTES_MAX: u64 = STRING_BYTES_MAX as u64;
/// The names of tracked keys, unless `tracking-table-max-keys` is 0: above it, the server invalidates keys. Also the
/// keys that one script, transaction or pipeline changes under the prefixes of `BCAST` (about two million): above it,
/// all clients in this mode get the message that all keys are invalid.
pub(crate) const TRACKING_BYTES_MAX: usize = if cfg!(test) { MB } else { COPIED_BYTES_MAX };
/// The unread output of all clients of `SYNC` together, without images in files. Above it, new ones and those that lag
/// are disconnected.
pub(crate) const SYNC_UNREAD_BYTES_MAX: usize = if cfg!(test) { MB } else { STRING_BYTES_MAX };
/// The messages of one command, script or transaction for all receivers together, because each receiver gets a copy.
/// Above it, `EXCESS_MESSAGE_BYTES_MAX` applies.
pub(crate) const COMMAND_MESSAGE_BYTES_MAX: usize = STRING_BYTES_MAX;
/// What each receiver may still get after that, so that the messages of others do not cost it its connection. A client
/// that would get more is disconnected.
pub(crate) const EXCESS_MESSAGE_BYTES_MAX: usize = 16 * KB;
/// The `keymiss` events of one command, and the arguments in one line of `MONITOR`. The rest is omitted: a short `SORT`
/// can look up millions of keys, and a quoted byte can take four.
pub(crate) const REPORTED_BYTES_MAX: usize = if cfg!(test) { MB } else { COPIED_BYTES_MAX / 4 };
/// The writes and messages of one script or transaction. With more, all clients of `SYNC` are disconnected, because
/// each would get a copy.
pub(crate) const SYNC_COMMAND_BYTES_MAX: usize = if cfg!(test) { MB } else { COPIED_BYTES_MAX };

// Scripts

/// The scripts of `SCRIPT LOAD` that a new leader knows. Older ones give `NOSCRIPT` there.
pub(crate) const LOADED_SCRIPTS_MAX: usize = 10_000;
/// The texts of each of these two kinds in a cluster, or a sixteenth of `maxmemory` if that is less. A new leader does
/// not know older scripts. They must leave most memory to the keys, because a restart keeps them.
pub(crate) const STORED_SCRIPT_BYTES_MAX: usize = 64 * MB;
/// The compilation of a script of 16 KB or more. It fails after this time, because all clients wait.
pub(crate) const COMPILE_TIMEOUT_US: i64 = 1_000_000;
/// A message of `redis.log`. The rest is cut, so that one call cannot flood the log.
pub(crate) const SCRIPT_LOG_BYTES_MAX: usize = 16 * KB;
/// A small `maxmemory` does not lower `STORED_SCRIPT_BYTES_MAX` below this, so that the scripts of locks fit.
pub(crate) const STORED_SCRIPT_BYTES_MIN: usize = MB;
/// The text of a script. A longer one gets an error, because Lua counts lines and the `=` of a long bracket in 31 bits,
/// and can crash when such a count overflows.
pub(crate) const SCRIPT_BYTES_MAX: usize = 2 * STRING_BYTES_MAX;
/// The line `#!lua` of a script. A longer one gets an error, because its words take many times their length.
pub(crate) const SHEBANG_BYTES_MAX: usize = INLINE_REQUEST_BYTES_MAX;
/// By how much the arguments or the reply of a call in a script, also of a Lua function such as `math.max`, may exceed
/// the memory of Lua. The call fails. Lua stores equal strings once, so `lua-memory-limit` does not count repetitions.
pub(crate) const SCRIPT_REPEATED_BYTES_MAX: usize = if cfg!(test) { 32 * MB } else { COPIED_BYTES_MAX };
/// The nesting in `cjson`, whatever its settings allow. The call fails, because the implementation recurses.
pub(crate) const JSON_DEPTH_MAX: i32 = 2000;
/// The nesting in `cmsgpack.pack`, as in Redis. Deeper tables become nil.
pub(crate) const MSGPACK_DEPTH_MAX: usize = 16;
/// The captures of a Lua pattern, as in Lua 5.1. The call fails.
pub(crate) const LUA_CAPTURES_MAX: usize = 32;
/// `collectgarbage('setpause')` sets at least this, because Lua would otherwise collect all the time.
pub(crate) const LUA_PAUSE_PERCENT_MIN: i32 = 120;

// Above maxmemory and on a full disk

/// The step between the levels of memory pressure: `tight` begins at `maxmemory`, and `critical` and `exhausted` each
/// this much higher. A script that has begun to write may exceed `maxmemory`, but a loop must not fill the memory of
/// the machine. In a container, the step is at most a third of the room between `maxmemory` and the memory limit.
pub(crate) const MEMORY_LEVEL_BYTES: u64 = 512 << 20;
/// The headroom of one script or transaction in memory: what it may take from the level `critical` on, also for its
/// journal entry and its messages. Its further writes get `OOM`. In a container, it is an eighth of the step between
/// the levels.
pub(crate) const SCRIPT_MEMORY_BYTES_MAX: u64 = MEMORY_LEVEL_BYTES / 8;
/// By how much scripts and transactions may grow the data above `maxmemory`. All that do so share it equally. One that
/// has used its share is refused before its first change.
pub(crate) const SCRIPT_GROWTH_BYTES: usize = MB;
/// The usual renewal or release, also as a transaction. A longer request cannot use the last part of the disk reserve.
pub(crate) const SMALL_WRITE_BYTES: usize = 4 * KB;
/// By how much one script or transaction may grow the data on a full disk. Beyond that, it may still renew and release
/// with this many bytes of requests. It is also the amount of data that all scripts may add on a full disk. The journal
/// keeps a margin of twice this size.
pub(crate) const ALLOWANCE_BYTES: usize = 256 * KB;
/// `maxmemory` should be this much below three quarters of the memory limit of a container or service. If it reaches
/// the limit, the server uses that value instead, but at least a quarter of the limit.
pub(crate) const MEMORY_LIMIT_RESERVE_BYTES: u64 = 32 << 20;
/// The memory above `maxmemory` that only new locks may use is `maxmemory` divided by this, but at most half the step
/// between the levels. Keys that are only possibly locks may use half of it.
pub(crate) const LOCK_RESERVE_DIVISOR: u64 = 16;
/// `maxmemory` divided by this is more than buffers usually change the used memory. Eviction may fall behind by so
/// much. A replacement runs twice as far above the limit, and a transaction up to `SCRIPT_GROWTH_BYTES` further.
pub(crate) const MARGIN_DIVISOR: u64 = 32;
/// The value that a renewal with `HSET` writes: a number of holds, or the end of a lease. A longer one counts as new
/// data.
pub(crate) const NUMBER_BYTES_MAX: usize = 32;
/// The owner that gets a lock after a wait, from the memory level `critical` on. A longer one gets `OOM`. The owners of
/// usual lock libraries are shorter.
pub(crate) const SHORT_TOKEN_BYTES: usize = 128;
/// The connections that hold one session lock, from the memory level `critical` on. A further one gets `OOM`. An owner
/// may need several, because an interrupted connection counts until its timeout.
pub(crate) const SESSIONS_PER_LOCK_MAX: usize = 8;
/// The memory for a transaction, a blocked request or the first `WATCH` of a client, from the memory level `critical`
/// on. A larger request gets `OOM`.
pub(crate) const KEPT_BYTES_MAX: usize = 16 * KB;

// Journal

/// The changes of one command, script or transaction. Further writes get an error, because the journal stores lengths
/// in 32 bits.
pub(crate) const ENTRY_BYTES_MAX: usize = 2048 * MB;
/// The changes that wait for the disk. Above it, writes that add data are refused, so that a slow disk cannot fill the
/// memory.
pub(crate) const JOURNAL_QUEUE_BYTES_MAX: usize = if cfg!(test) { 8 * MB } else { 256 * MB };
/// The size of a cluster node's journal, unless its snapshot is larger. Above it, the node compacts the journal
/// regardless of its options, because it rereads the journal whenever it loses the leadership.
pub(crate) const CLUSTER_LOG_BYTES_MAX: u64 = 256 * MB as u64;
/// The changes that a follower has received but not applied, or 1/32 of `maxmemory` if that is less. Above it, the
/// follower takes no more, because it can be slower than its leader for any length of time.
pub(crate) const UNAPPLIED_BYTES_MAX: usize = 256 * MB;
/// A small `maxmemory` does not lower that limit below this, so that a follower which loads its data can still confirm
/// renewals.
pub(crate) const UNAPPLIED_BYTES_MIN: usize = 8 * MB;

// Cluster

/// `FAILOVER` without `TIMEOUT` waits this long for a slow script, or for a node that has all entries. Then it fails,
/// and the old leader continues.
pub(crate) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The option `TIMEOUT` of `FAILOVER`. A greater one gets an error, because the node that has passed the command to the
/// leader waits for a limited time.
pub(crate) const FAILOVER_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// Adding or removing a member (`holdfast members`, which sends `CLUSTER MEET` and `CLUSTER FORGET`) fails if a quorum
/// has not stored the change within this time.
pub(crate) const MEMBER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The lowest `cluster-election-timeout`. With less, a busy machine would cause elections.
pub(crate) const ELECTION_TIMEOUT_MS_MIN: i64 = 200;
/// The highest `cluster-election-timeout`. With more, a planned failover that fails would delay requests for too long.
pub(crate) const ELECTION_TIMEOUT_MS_MAX: i64 = 5000;
/// A node that lacks more entries is `lagging`, and its cluster is `degraded`. The leader does not hand over to such a
/// node.
pub(crate) const NODE_LAG_ENTRIES_MAX: u64 = 1000;
/// A node counts as unreachable, and a disk as hung, if it has not answered for this time, or for twice
/// `cluster-election-timeout` if that is longer. A second later the connections to a silent machine close.
pub(crate) const PEER_SILENCE_MAX: Duration = Duration::from_secs(2);
/// A node waits this long for the leader's reply to `FAILOVER` or a change of members. Then it replies with an error.
pub(crate) const CLUSTER_OPERATION_TIMEOUT: Duration = FAILOVER_TIMEOUT_MAX.saturating_mul(2);
/// How long `CLUSTER BOOTSTRAP` allows a new cluster. `holdfast members bootstrap` repeats it while it waits.
pub(crate) const BOOTSTRAP_PERMISSION_TIME: Duration = Duration::from_secs(20);
/// How long `holdfast status` warns of a process that was refused as a copy of a member.
pub(crate) const COPY_WARNING_TIME: Duration = Duration::from_secs(3600);
/// A connection between nodes closes if its handshake takes longer, so that strangers cannot keep it open.
pub(crate) const PEER_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The handshakes on the cluster port at the same time, for known addresses and again for others. One more ends a
/// random one, so that strangers cannot keep a node out.
pub(crate) const PEER_HANDSHAKES_MAX: usize = 64;
/// The arguments of a request on the Sentinel port. The client gets a protocol error and is disconnected. No command of
/// this port needs more.
pub(crate) const SENTINEL_ARGUMENTS_MAX: usize = 100;
/// One argument, and one inline request, on the Sentinel port, with the same result.
pub(crate) const SENTINEL_ARGUMENT_BYTES_MAX: usize = 4 * KB;
/// The channels and patterns of one client of the Sentinel port. More get an error; the port has few channels.
pub(crate) const SENTINEL_SUBSCRIPTIONS_MAX: usize = 100;

// holdfast agent

/// The receipts (replies that the agent has not confirmed yet) that the servers keep for one connection. If a failure
/// loses more, and one of these requests or a later one has written, the agent closes the connection.
pub(crate) const RECEIPT_BYTES_MAX: usize = 64 * KB;
/// Replaces `RECEIPT_BYTES_MAX` before a client has logged in, and while the disk is too full for new data, so that
/// releases still fit.
pub(crate) const RECEIPT_REDUCED_BYTES_MAX: usize = 256;
/// The servers keep the receipts of a connection for at least this time after its last write.
pub(crate) const RECEIPT_KEPT_MS: i64 = 60_000;
/// The receipts of all connections. Above this, the leader forgets the older half early.
pub(crate) const RECEIPTS_BYTES_MAX: usize = 32 * MB;
/// The receipts of all connections also take at most `maxmemory` divided by this.
pub(crate) const RECEIPTS_MAXMEMORY_DIVISOR: usize = 16;
/// The requests that restore a connection: about 50 bytes and the name for each channel and session lock. With more,
/// the connection closes after a failure.
pub(crate) const AGENT_STATE_BYTES_MAX: usize = RECEIPT_BYTES_MAX / 2;
/// The agent passes a longer reply on in parts. A failure before the last part closes the connection.
pub(crate) const AGENT_WHOLE_REPLY_BYTES_MAX: usize = MB;
/// The agent switches to another node if its current node has not responded for this long and the other one responds.
pub(crate) const AGENT_SILENCE_MS: i64 = 300;
/// The leader remembers up to this many connections that it has closed on purpose, so that no agent continues them.
pub(crate) const DISMISSED_LINKS_MAX: usize = 1 << 16;
/// The number of requests per connection that can be in flight. Further ones wait.
pub(crate) const AGENT_OPEN_REQUESTS_MAX: usize = 1024;
/// Further requests also wait once those without a reply have this size.
pub(crate) const AGENT_OPEN_REQUEST_BYTES_MAX: usize = MB;
/// The input of a connection that waits in the agent. A longer request closes the connection.
pub(crate) const AGENT_INPUT_BYTES_MAX: usize = 1024 * MB;
/// The requests of a new client that has closed its sending side wait only this long for a leader, because the client
/// may have given up on them.
pub(crate) const AGENT_HALF_CLOSED_MS: i64 = 500;
/// The output that each end queues for the shared connection of an agent. Above it, clients alternate, the server
/// reads nothing from that agent, and replies count toward the output buffer limits of their clients.
pub(crate) const AGENT_QUEUED_BYTES_MAX: usize = 128 * KB;
/// A server closes a shared connection that has had no channel for this long, because it needs no login.
pub(crate) const AGENT_UNUSED_MS_MAX: i64 = 10_000;

// Following a Redis server

/// The time to connect to the source of `REPLICAOF`, and for each step of the TLS handshake.
pub(crate) const SOURCE_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The server reconnects if the source sends nothing for this long. Redis sends `PING` every 10 seconds.
pub(crate) const SOURCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after a connection to the source has failed.
pub(crate) const SOURCE_RETRY: Duration = Duration::from_secs(1);

// HTTP

/// The connections to `http-port`. One more closes the oldest, so that idle ones cannot keep a health check out.
pub(crate) const HTTP_CONNECTIONS_MAX: usize = 32;
/// The replies of the commands for one request. With more, the request fails, because as JSON they can take six times
/// as much.
pub(crate) const HTTP_REPLY_BYTES_MAX: u64 = 8 * MB as u64;
/// The commands for one request. The request fails after this time, for example during `CLIENT PAUSE`.
pub(crate) const HTTP_COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// The head of a request, and its body. A longer one is refused. Both have room for the name of a lock.
pub(crate) const HTTP_REQUEST_BYTES_MAX: usize = 16 * NAME_BYTES_MAX;
/// A client must send the head of a request, and read a response, within this time. Otherwise its connection closes,
/// because there are only a few.
pub(crate) const HTTP_CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time, a connection closes as soon as it has no request under way.
pub(crate) const HTTP_CONNECTION_AGE_MAX: Duration = Duration::from_secs(600);

// Subcommands

/// The time in which a server must answer `holdfast lock` or `holdfast status`, which otherwise exits with 69. It is
/// longer than an election. An owner that is already in the queue waits longer by `--ttl`.
pub(crate) const CLI_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for `holdfast locks`, whose request makes the server read all keys, and for `unlock` and `backup`.
pub(crate) const CLI_LIST_TIMEOUT: Duration = Duration::from_secs(15);
/// `holdfast backup` fails if the server is silent for this time, and `members add` if the new node is.
pub(crate) const CLI_STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// `holdfast members add` tries to reach the new node for this time, which outlasts the usual DNS caches.
pub(crate) const CLI_NEW_NODE_TIMEOUT: Duration = Duration::from_secs(60);
/// A shorter `--ttl` gets an error, because the lease could end before the command has started.
pub(crate) const CLI_TTL_MIN: Duration = Duration::from_millis(100);
/// If a process of the command still runs this long after SIGKILL, the lock is not released.
pub(crate) const CLI_KILL_TIMEOUT: Duration = Duration::from_secs(3);
/// After the command has ended by itself, its other processes have this time to finish. Then they get SIGTERM.
pub(crate) const CLI_HELPER_TIME: Duration = Duration::from_secs(2);
/// How long a subcommand waits for its other URLs, to check that all belong to one cluster.
pub(crate) const CLI_SURVEY_TIME: Duration = Duration::from_secs(2);

// holdfast audit

/// One line of `MONITOR`. A longer line is skipped and counted, so that a large value takes no memory.
pub(crate) const AUDIT_LINE_BYTES_MAX: usize = MB;
/// A line is late if it takes this much longer to arrive than the fastest one.
pub(crate) const AUDIT_LAG_MAX: Duration = Duration::from_secs(2);
/// The late lines in a row. The audit then disconnects and reports, because Redis buffers without limit.
pub(crate) const AUDIT_LATE_BYTES_MAX: usize = MB;
/// The keys that the audit follows. At the limit it forgets half of them, and held locks last.
pub(crate) const AUDIT_KEYS_MAX: usize = if cfg!(test) { 500 } else { 50_000 };
/// The lock names. Further keys are counted under a wider name, and the report has a warning.
pub(crate) const AUDIT_NAMES_MAX: usize = 5000;
/// The names that differ only in a word, such as `user:alice`. Further ones are counted as `user:*`.
pub(crate) const AUDIT_FAMILY_MEMBERS_MAX: usize = 100;
/// The keys that the audit follows in one run of a script. It ignores the others.
pub(crate) const AUDIT_SCRIPT_KEYS_MAX: usize = 1000;
/// The commands that the report lists as missing in holdfast. It omits the others.
pub(crate) const AUDIT_MISSING_COMMANDS_MAX: usize = 200;

// Settings, statistics and log

/// The addresses in `bind`, as in Redis. More get an error.
pub(crate) const BIND_ADDRESSES_MAX: usize = 16;
/// The log lines that wait for a slow disk or reader. Further lines are omitted, so that clients do not wait. The log
/// says later how many are missing.
pub(crate) const LOG_QUEUE_BYTES_MAX: usize = 64 * KB;
/// The nesting of `include` in config files. With more, the server does not start: a file may include itself.
pub(crate) const INCLUDE_DEPTH_MAX: usize = 16;
/// The invalid lines of config files that holdfast lists. A file with more is probably no config file.
pub(crate) const CONFIG_ERRORS_MAX: usize = 100;
/// A file with a secret, such as `requirepass-file`. With a larger one, the server does not start: it is probably
/// another file.
pub(crate) const SECRET_FILE_BYTES_MAX: usize = 16 * KB;
/// A lower `maxmemory-clients` counts as this, as in Redis, because no client could change it again.
pub(crate) const MAXMEMORY_CLIENTS_BYTES_MIN: u64 = 128 * KB as u64;
/// The arguments of an entry of `SLOWLOG`, as in Redis. The entry says how many it omits.
pub(crate) const SLOWLOG_ARGUMENTS_MAX: usize = 32;
/// A word of a request that is quoted in `SLOWLOG` or in an error, as in Redis. The rest is cut.
pub(crate) const QUOTED_WORD_BYTES_MAX: usize = 128;
/// The samples of one event in `LATENCY HISTORY`, as in Redis. The oldest is dropped.
pub(crate) const LATENCY_SAMPLES_MAX: usize = 160;
/// The error codes in `INFO errorstats`. Further ones are not listed, because scripts can return any code.
pub(crate) const ERROR_CODES_MAX: usize = 128;
/// Replaces `LOG_QUEUE_BYTES_MAX` for error messages. It is larger because they may explain a crash.
pub(crate) const LOG_ERROR_QUEUE_BYTES_MAX: usize = 16 * LOG_QUEUE_BYTES_MAX;

/// The journal of an empty server allocates 86 MB, and needs a little more to compact itself.
pub(crate) const JOURNAL_VOLUME_BYTES_MIN: u64 = 90 << 20;
/// With its reserve, a journal on a large volume takes this much, and [`JOURNAL_BYTES_PER_DATA_BYTE`] times its data.
pub(crate) const JOURNAL_FIXED_BYTES: u64 = 250 << 20;
/// See [`JOURNAL_FIXED_BYTES`].
pub(crate) const JOURNAL_BYTES_PER_DATA_BYTE: u64 = 6;
