//! [`Error`]: why a switch is refused or cancelled, or why the proxy cannot serve. Each text is a part of a sentence
//! for the operator, with the cause and, where one exists, the remedy.

use super::tally::Tally;
use super::wire::shown_time;
use crate::base::secrets::hash_secrets;
use crate::lock::recognition::naming::{name_of, shorten_key};
use crate::tools::cli::connection::Failure;
use crate::tools::cli::entry::shown;
use std::fmt;
use std::time::Duration;

pub(super) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    Redis,
    Holdfast,
    /// For a step that needs both.
    Either,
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
    #[error("Redis refuses the login of the proxy with {0}. Check --from and --from-password-file")]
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
    #[error("the reply of Redis to {0} is invalid")]
    InvalidReply(&'static str),

    // The record.
    #[error("the field `{0}` of holdfast:migrate is from another version of holdfast")]
    OtherVersion(&'static str),
    #[error(
        "holdfast has already taken over from the Redis at {0}. To continue that migration, give --from the same \
         address. Another Redis needs an empty holdfast"
    )]
    OtherSource(String),
    #[error(
        "the clients of the Redis at {0} have already moved to another holdfast, or this one has lost its data. If \
         Redis has the current data, send it `DEL holdfast:migrate`"
    )]
    OtherTarget(String),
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
    #[error("holdfast must be empty, but it has keys ({0})")]
    NotEmpty(String),
    #[error("holdfast has no database {0}. Raise its setting `databases`")]
    NoDatabase(String),
    #[error(
        "the keys need about {:.1} MB, but holdfast has only {:.1} MB free. Raise its `maxmemory`, or use --skip",
        *.needed as f64 / 1e6, *.free as f64 / 1e6
    )]
    NoMemory { needed: u64, free: u64 },
    #[error("holdfast has no room for the keys: {0}. Raise its `maxmemory`, free its disk, or use --skip")]
    Full(String),
    #[error("the proxy has {needed} connections, but holdfast accepts only {free} more. Raise its `maxclients`")]
    NoConnections { needed: u64, free: u64 },
    #[error("the Redis at --from is a replica. Give the proxy the address of the primary")]
    Replica,
    #[error(
        "Redis is one of {0} shards of a cluster, so it lacks the locks of the others. Move all slots to one primary \
         first"
    )]
    Shards(u32),
    #[error("Redis is part of a cluster, and may have several shards. Allow the proxy's user CLUSTER INFO")]
    UnknownShards,
    #[error(
        "the clock of holdfast is {0} ms ahead of that of Redis, so locks that compare TIME would end early. \
         Synchronize the clocks"
    )]
    ClockAhead(i64),
    #[error("Redis sends keyspace events that holdfast does not. Set `notify-keyspace-events {0}`")]
    EventsDiffer(String),

    // The clients.
    #[error(
        "a client has subscribed to '{channel}', but holdfast would not send these events. Set its \
         `notify-keyspace-events` as on Redis, with at least `{letters}`"
    )]
    EventsMissing { channel: String, letters: String },
    #[error("Redis needs a login, but holdfast does not, so anyone could use it through the proxy. Set `requirepass`")]
    HoldfastIsOpen,
    #[error("clients use Redis without a login, but holdfast needs one. Give both servers the same users")]
    ClientsLackLogin,
    #[error("holdfast refuses the login of clients as the user '{user}': {reply}. Create that user with ACL SETUSER")]
    ClientLogin { user: String, reply: String },
    #[error(
        "holdfast would refuse {command} of the user '{user}': {reply}. Allow it with ACL SETUSER, or restart the \
         proxy if no client sends it any more"
    )]
    RequestDenied { user: String, command: String, reply: String },
    #[error(
        "the user '{user}' runs scripts, and has `{rule}` on Redis but not on holdfast. Send holdfast \
         `ACL SETUSER {user} {rule}`"
    )]
    FewerPermissions { user: String, rule: String },
    #[error(
        "clients use commands that holdfast lacks: {0}. Change these clients, and then restart the proxy, which \
         remembers the commands"
    )]
    MissingCommands(String),
    #[error("clients call functions, but Redis refuses FUNCTION DUMP. Allow it for the proxy's user")]
    FunctionsHidden,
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
    #[error("the client {client} uses Redis without the proxy ({write}). Point it at the proxy{}", .write.remedy())]
    ForeignWrite { client: String, write: Write },

    // The copy and the pause.
    #[error("holdfast cannot store the key '{key}': {why}. Delete it, or use --skip")]
    CannotStore { key: String, why: String },
    #[error(
        "during the copy, another client has written to holdfast, or holdfast has evicted keys or changed its leader"
    )]
    TargetChanged,
    #[error("Redis has too much data for a pause of {}: {}", shown_time(*.0), .1.advice())]
    TooMuchData(Duration, Tally),
    #[error("these keys are too large for a pause of {}: {}. Use --skip, or raise --max-pause", shown_time(*.0), .1)]
    HugeKeys(Duration, String),
    #[error(
        "the copy has not ended within {}: {}. Also check that both servers are healthy",
        shown_time(*.0), .1.advice()
    )]
    SlowCopy(Duration, Tally),
    #[error(
        "after {}, Redis had not yet finished a request of the client {}. Try again, or raise --max-pause",
        shown_time(*.0), .1
    )]
    SlowRequest(Duration, String),
    #[error("after {}, the client {} was not yet on holdfast. Try again, or raise --max-pause", shown_time(*.0), .1)]
    SlowMove(Duration, String),
    #[error("the client {0} does not read its replies. Try again when it does, or stop it")]
    SlowReader(String),
    #[error("Redis has failed over since the checks. Try again")]
    FailedOver,
    #[error("holdfast has not confirmed the commit in time")]
    LateCommit,
    #[error("{}. The clients were paused for {}", .0, shown_time(*.1))]
    Cancelled(Box<Error>, Duration),
}

impl Error {
    /// The text without the parts of keys that may be secrets.
    pub(super) fn for_log(&self) -> String {
        match self {
            Self::ForeignWrite { client, write } => {
                format!("the client {client} uses Redis without the proxy ({write})")
            }
            Self::Cancelled(cause, pause) => format!("{} (after a pause of {})", cause.for_log(), shown_time(*pause)),
            Self::CannotStore { key, why } => {
                Self::CannotStore { key: shown(&hash_secrets(key.as_bytes())), why: why.clone() }.to_string()
            }
            Self::EventsMissing { channel, letters } => {
                let channel = shown(&hash_secrets(channel.as_bytes()));
                Self::EventsMissing { channel, letters: letters.clone() }.to_string()
            }
            // The reply names the key or channel.
            Self::RequestDenied { user, command, .. } => {
                format!("holdfast would refuse {command} of the user '{user}'")
            }
            _ => self.to_string(),
        }
    }
}

#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum NoMonitor {
    #[error("Redis refuses MONITOR")]
    Refused,
    #[error("Redis accepts MONITOR, but shows no requests")]
    Silent,
}

/// A request that may change a key that moves. As text, it shortens the key, which may contain a secret.
#[derive(Debug, Clone)]
pub(super) struct Write {
    pub(super) command: &'static str,
    /// Those that move. Empty for a command such as FLUSHALL.
    pub(super) keys: Vec<Vec<u8>>,
}

impl Write {
    fn remedy(&self) -> String {
        let Some(key) = self.keys.first() else { return String::new() };
        format!(", or use --skip '{}' if the application does not need this key", shown(&name_of(key)))
    }
}

impl fmt::Display for Write {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.command.to_uppercase().replace('|', " "))?;
        self.keys.first().map_or(Ok(()), |key| write!(out, " {}", shown(&shorten_key(key))))
    }
}
