//! [`Error`]: why a switch is refused or cancelled, or why the proxy cannot serve. Each text is a part of a sentence
//! for the operator, with the cause and, where one exists, the remedy.

use super::direction::Direction;
use super::examples::Examples;
use super::tally::Tally;
use super::wire::shown_time;
use crate::base::secrets::hash_secrets;
use crate::tools::cli::connection::Failure;
use crate::tools::cli::entry::shown;
use std::fmt;
use std::time::Duration;

pub(super) type Result<T> = std::result::Result<T, Error>;

/// What to do if the clients of the proxy no longer use a name that it has learned.
pub(super) const FORGET_NAMES: &str = "send holdfast `DEL holdfast:migrate:names`, and restart the proxy";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    Redis,
    Holdfast,
    /// For a step that needs both.
    Either,
}

impl Server {
    fn other(self) -> Self {
        if self == Self::Redis { Self::Holdfast } else { Self::Redis }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Redis => "Redis",
            Self::Holdfast => "holdfast",
            Self::Either => "Redis or holdfast",
        })
    }
}

#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Error {
    // Connections.
    #[error("cannot connect to Redis at {address}: {}", .failure.text())]
    RedisUnreachable { address: String, failure: Failure },
    #[error("the connection to {} has failed: {}", .0, .1.text())]
    Connection(Server, Failure),
    #[error("{} has not answered within {}", .0, shown_time(*.1))]
    Timeout(Server, Duration),
    #[error("{0} is not available ({1})")]
    Unavailable(Server, String),
    #[error(
        "Redis refuses the login of the proxy with {0}. Check its URL, and --from-password-file or --to-password-file"
    )]
    RedisLogin(String),
    #[error("holdfast refuses the login of the proxy with {0}. Check --url and --password-file")]
    HoldfastLogin(String),
    #[error(
        "the proxy serves other machines only if {0} needs a password, and it needs none. Set a password, or start the \
         proxy with `--protected-mode no`"
    )]
    NoPassword(Server),
    #[error("{server} refuses {command}: {reply}")]
    Refused { server: Server, command: String, reply: String },
    #[error("the reply of {0} to {1} is invalid")]
    InvalidReply(Server, &'static str),

    // The record.
    #[error("the field `{0}` of holdfast:migrate is from another version of holdfast")]
    OtherVersion(&'static str),
    #[error("{}", other_redis(*.0, .1))]
    OtherRedis(Direction, String),
    #[error(
        "the clients of the Redis at {0} have already moved to another holdfast, or this one has lost its data. If \
         Redis has the current data, send it `DEL holdfast:migrate`"
    )]
    OtherHoldfast(String),
    #[error(
        "the clients of another holdfast have already moved to this Redis, or this holdfast has lost its data. If \
         holdfast has the current data, send Redis `DEL holdfast:migrate`"
    )]
    OtherReturn,
    #[error("another proxy has moved the clients to {0} again, so this one must not serve them any more")]
    Reversed(Server),
    #[error("the switch was interrupted, or another proxy or switch has started")]
    Interrupted,
    #[error("the operator has not confirmed the switch within {}", shown_time(*.0))]
    Unconfirmed(Duration),
    #[error("a second proxy is registered: {0}. Stop it, or remove it with `holdfast migrate forget`")]
    SecondProxy(String),

    // The servers.
    #[error("the server at --url is not holdfast")]
    NotHoldfast,
    #[error("holdfast has no journal, so a restart would lose all that has moved. Set `appendonly yes`")]
    NoJournal,
    #[error("holdfast must be empty, but it has keys ({0}). If they are left from an earlier move, send it FLUSHALL")]
    NotEmpty(String),
    #[error("{0} has no database {1}. Raise its setting `databases`")]
    NoDatabase(Server, String),
    #[error(
        "the keys need about {:.1} MB, but {target} has only {:.1} MB free. Raise its `maxmemory`, or use --skip",
        *.needed as f64 / 1e6, *.free as f64 / 1e6
    )]
    NoMemory { target: Server, needed: u64, free: u64 },
    #[error("{0} has no room for the keys: {1}. Raise its `maxmemory`, free its disk, or use --skip")]
    Full(Server, String),
    #[error("the proxy has {needed} connections, but {target} accepts only {free} more. Raise its `maxclients`")]
    NoConnections { target: Server, needed: u64, free: u64 },
    #[error("Redis is a replica. Give the proxy the address of the primary")]
    Replica,
    #[error("Redis is part of a cluster, to which the switch cannot copy. Move back to a single Redis")]
    ClusterAsTarget,
    #[error(
        "{0}, so a full Redis may delete a held lock. Set `maxmemory-policy noeviction`, or accept that with \
         --allow-eviction"
    )]
    Evicts(String),
    #[error(
        "Redis is one of {0} shards of a cluster, so it lacks the locks of the others. Move all slots to one primary \
         first"
    )]
    Shards(u32),
    #[error("Redis is part of a cluster, and may have several shards. Allow the proxy's user CLUSTER INFO")]
    UnknownShards,
    #[error(
        "the clock of {} is {} ms ahead of that of {}, so locks that compare TIME would end early. Synchronize the \
         clocks",
        .0, .1, .0.other()
    )]
    ClockAhead(Server, i64),

    // The clients.
    #[error(
        "a client has subscribed to '{channel}', but {target} would not send these events. Set its \
         `notify-keyspace-events` as on {}, with at least `{letters}`",
        .target.other()
    )]
    EventsMissing { target: Server, channel: String, letters: String },
    #[error(
        "{} needs a login, but {} does not, so anyone could use it through the proxy. Set `requirepass`",
        .0.other(), .0
    )]
    TargetIsOpen(Server),
    #[error("clients use {} without a login, but {} needs one. Give both servers the same users", .0.other(), .0)]
    ClientsLackLogin(Server),
    #[error("{target} refuses the login of clients as the user '{user}': {reply}. Create that user with ACL SETUSER")]
    ClientLogin { target: Server, user: String, reply: String },
    #[error(
        "{target} would refuse {command} of the user '{user}': {reply}. Allow it with ACL SETUSER, or restart the \
         proxy if no client sends it any more"
    )]
    RequestDenied { target: Server, user: String, command: String, reply: String },
    #[error(
        "the user '{user}' runs scripts, and has `{rule}` on {} but not on {target}. Send {target} \
         `ACL SETUSER {user} {rule}`",
        .target.other()
    )]
    FewerPermissions { target: Server, user: String, rule: String },
    #[error(
        "clients use commands that {0} lacks: {1}. Change these clients, and then restart the proxy, which remembers \
         the commands"
    )]
    MissingCommands(Server, String),
    #[error("clients call functions, but {0} refuses FUNCTION DUMP. Allow it for the proxy's user")]
    FunctionsHidden(Server),
    #[error("the server refuses {command}: {reply}")]
    StepRefused { command: &'static str, reply: String },
    #[error("the client {0} cannot move: {1}")]
    CannotMove(String, Box<Error>),

    // Clients that bypass the proxy.
    #[error(
        "{0}, so the switch cannot check that all clients use the proxy. Make sure of that yourself, and add \
         --unchecked"
    )]
    Unwatched(NoMonitor),
    #[error("MONITOR has ended: {0}")]
    MonitorEnded(Box<Error>),
    #[error("the client {client} uses {server} without the proxy ({write}). Point it at the proxy{remedy}")]
    ForeignWrite { server: Server, client: String, write: String, remedy: String },

    // The keys.
    #[error(
        "these locks are held, and would stay behind: {}. Move them with --match, and do not --skip them. If only \
         clients without the proxy use one, add --leave-lock with its name",
        .0.list().unwrap_or_default()
    )]
    LeftLocks(Examples),
    #[error(
        "these keys may be held locks, and would stay behind: {}. Move a lock with --match. Leave a cache with --skip, \
         and the locks of another application with --leave-lock",
        .0.list().unwrap_or_default()
    )]
    PossibleLocks(Examples),
    #[error(
        "scripts of the clients build such keys from a prefix, as a job queue does, but these would stay behind: {}. \
         Switch all keys, or add these with --match. To leave the queue, give it a client without the proxy, then \
         {FORGET_NAMES}",
        .0.list().unwrap_or_default()
    )]
    KeysOfScripts(Examples),
    #[error(
        "Redis has stale keys from before the move to holdfast ({}), which would count again: {}. Add --delete-stale \
         to delete them, and --skip with the name of each key that Redis must keep",
        .0, .1.list().unwrap_or_default()
    )]
    StaleKeys(usize, Examples),
    #[error(
        "these fencing counters are higher on Redis than on holdfast, so a client uses their locks there: {}. Add \
         --leave-lock with the name of each lock",
        .0.list().unwrap_or_default()
    )]
    NewerCounters(Examples),
    #[error(
        "these locks are past their lease, and only `lock-watchdog` keeps them, which Redis lacks: {}. Try again when \
         their work has ended",
        .0.list().unwrap_or_default()
    )]
    KeptByWatchdog(Examples),
    #[error(
        "these locks are held with LOCK, which Redis lacks: {}. Change their clients",
        .0.list().unwrap_or_default()
    )]
    NativeLocks(Examples),
    #[error(
        "the search among the keys of {} has not ended within {}. Add --skip for a large cache, so that its values are \
         not read, or delete some keys",
        .0, shown_time(*.1)
    )]
    SlowSearch(Server, Duration),

    // The copy and the pause.
    #[error("{target} cannot store the key '{key}': {why}. Delete it, or use --skip")]
    CannotStore { target: Server, key: String, why: String },
    #[error(
        "Redis cannot restore the keys of holdfast: {0}. It needs version 7.0, and the proxy's user needs permission for \
         RESTORE and for all keys (ACL SETUSER NAME allkeys)"
    )]
    CannotRestore(String),
    #[error("since the checks, another client has created a key on Redis that is to move. Try again")]
    KeyAppeared,
    #[error(
        "during the copy, another client has written to holdfast, or holdfast has evicted keys or changed its leader"
    )]
    TargetChanged,
    #[error("{} has too much data for a pause of {}: {}", .0, shown_time(*.1), .2.advice())]
    TooMuchData(Server, Duration, Tally),
    #[error("these keys are too large for a pause of {}: {}. Use --skip, or raise --max-pause", shown_time(*.0), .1)]
    HugeKeys(Duration, String),
    #[error(
        "the copy has not ended within {}: {}. Also check that both servers are healthy",
        shown_time(*.0), .1.advice()
    )]
    SlowCopy(Duration, Tally),
    #[error(
        "after {}, the server had not yet finished a request of the client {}. Try again, or raise --max-pause",
        shown_time(*.0), .1
    )]
    SlowRequest(Duration, String),
    #[error("after {}, the client {} had not yet moved. Try again, or raise --max-pause", shown_time(*.0), .1)]
    SlowMove(Duration, String),
    #[error("the client {0} does not read its replies. Try again when it does, or stop it")]
    SlowReader(String),
    #[error("{0} has failed over since the checks. Try again")]
    FailedOver(Server),
    #[error("holdfast has not confirmed the commit in time")]
    LateCommit,
    #[error("{}. The clients were paused for {}", .0, shown_time(*.1))]
    Cancelled(Box<Error>, Duration),
}

fn other_redis(direction: Direction, address: &str) -> String {
    match direction {
        Direction::ToHoldfast => format!(
            "holdfast has already taken over from the Redis at {address}. To continue that migration, give --from the \
             same address. Another Redis needs an empty holdfast"
        ),
        Direction::ToRedis => {
            format!("the clients of holdfast have already moved to the Redis at {address}. Give --to the same address")
        }
    }
}

impl Error {
    /// Whether further checks would fail for the same reason.
    pub(super) fn ends_checks(&self) -> bool {
        matches!(
            self,
            Self::RedisUnreachable { .. }
                | Self::Connection(..)
                | Self::Timeout(..)
                | Self::Unavailable(..)
                | Self::InvalidReply(..)
                | Self::Interrupted
                | Self::NotHoldfast
                | Self::MonitorEnded(_)
                | Self::SlowSearch(..)
        )
    }

    /// The text without the parts of keys that may be secrets.
    pub(super) fn for_log(&self) -> String {
        let hide = |text: &String| shown(&hash_secrets(text.as_bytes()));
        match self {
            Self::ForeignWrite { server, client, write, .. } => {
                format!("the client {client} uses {server} without the proxy ({write})")
            }
            Self::Cancelled(cause, pause) => format!("{} (after a pause of {})", cause.for_log(), shown_time(*pause)),
            Self::CannotStore { target, key, why } => {
                Self::CannotStore { target: *target, key: hide(key), why: why.clone() }.to_string()
            }
            Self::EventsMissing { target, channel, letters } => {
                Self::EventsMissing { target: *target, channel: hide(channel), letters: letters.clone() }.to_string()
            }
            // The reply names the key or channel.
            Self::RequestDenied { target, user, command, .. } => {
                format!("{target} would refuse {command} of the user '{user}'")
            }
            Self::LeftLocks(_) => "a held lock would stay behind".to_owned(),
            Self::PossibleLocks(_) => "a key that may be a held lock would stay behind".to_owned(),
            Self::KeysOfScripts(_) => "a key that a script needs would stay behind".to_owned(),
            Self::StaleKeys(count, _) => format!("Redis has {count} stale keys"),
            Self::NewerCounters(_) => "a fencing counter is higher on Redis".to_owned(),
            Self::KeptByWatchdog(_) => "only lock-watchdog keeps a lock".to_owned(),
            Self::NativeLocks(_) => "a lock is held with LOCK".to_owned(),
            _ => self.to_string(),
        }
    }
}

#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum NoMonitor {
    #[error("{0} refuses MONITOR")]
    Refused(Server),
    #[error("{0} accepts MONITOR, but shows no requests")]
    Silent(Server),
}
