//! The command lines of the subcommands.

use super::help;
use super::outcome::Exit;
use crate::base::limits::{LOCKS_COUNT_MAX, STATS_MINUTES_MAX};
use crate::base::number::parse_duration_ms;
use clap::{Args, Parser, ValueEnum, value_parser};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Parser)]
#[command(name = "holdfast")]
pub(super) enum Subcommand {
    /// Run a command while holding a lock, and stop the command if the lock is lost
    #[command(after_help = help::LOCK)]
    Lock(LockArguments),
    /// List locks, or show the holders, waiters and history of one lock
    #[command(after_help = help::with_exit_codes(help::LOCKS))]
    Locks(LocksArguments),
    /// Revoke a stuck lock or release it by force, after showing its holder and asking for confirmation
    #[command(after_help = help::with_exit_codes(help::UNLOCK))]
    Unlock(UnlockArguments),
    /// List, add or remove the nodes of a cluster
    #[command(after_help = help::with_exit_codes(help::MEMBERS))]
    Members(MembersArguments),
    /// Hand over the leadership to another node (a planned failover)
    #[command(after_help = help::with_exit_codes(help::FAILOVER))]
    Failover(FailoverArguments),
    /// Download a backup of all data to a file, and verify it
    #[command(after_help = help::BACKUP)]
    Backup(BackupArguments),
    /// Find unsafe locks in the traffic of a Redis, Valkey or holdfast server, without changing anything
    #[command(after_help = super::audit::HELP)]
    Audit(super::audit::AuditArguments),
    /// Move a running application from Redis to holdfast or back, with its keys, locks and connections
    #[command(after_help = super::migrate::HELP)]
    Migrate(super::migrate::MigrateArguments),
    /// Print a shell completion script
    #[command(after_help = help::COMPLETIONS)]
    Completions { shell: clap_complete::Shell },
    /// Show the health of a cluster, with the role, version and lag of each node. Works without a leader
    #[command(after_help = help::STATUS)]
    Status(StatusArguments),
    /// Run a local proxy that keeps connections open through a failover, without running any request twice
    #[command(after_help = super::agent::HELP)]
    Agent(super::agent::AgentArguments),
    /// A process that `holdfast lock` starts
    #[command(hide = true)]
    LockGuard(Job),
    /// A process that `holdfast lock` starts
    #[command(hide = true)]
    LockExec(Job),
    /// A process that `holdfast lock` starts
    #[command(hide = true)]
    LockWitness,
}

#[derive(Debug, Args)]
pub(super) struct LockArguments {
    /// The lock to acquire. Several keys are acquired atomically: all or none
    #[arg(value_name = "KEY", required = true)]
    pub(super) keys: Vec<OsString>,
    /// The command to run and its arguments. They are not interpreted by a shell
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
    /// Acquire a shared (read) lock, which others who use --shared can hold at the same time
    #[arg(short, long)]
    pub(super) shared: bool,
    /// Allow up to N holders at the same time, like a semaphore
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(super) limit: Option<u32>,
    /// Fail immediately instead of waiting if the lock is busy
    #[arg(short, long, aliases = ["nb", "nonblocking"])]
    pub(super) nonblock: bool,
    /// Fail after this timeout if the lock is still busy or no server has started [default: wait forever]
    #[arg(short, long, value_name = "TIME", value_parser = seconds)]
    pub(super) wait: Option<Duration>,
    /// The exit code to use when --nonblock or --wait gives up on a busy lock
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = Exit::Busy as u8)]
    pub(super) conflict_exit_code: u8,
    /// The length of the lease, which is renewed automatically. If this machine fails, others wait up to this long
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "30")]
    pub(super) ttl: Duration,
    /// How long COMMAND has between SIGTERM and SIGKILL, at most a third of --ttl [default: 5, or a third of --ttl if
    /// that is less]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub(super) kill_after: Option<Duration>,
    /// Hold the lock for at least this long, even if COMMAND finishes earlier
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub(super) hold_at_least: Option<Duration>,
    /// The prefix of the owner name, which is followed by the process ID and a random part [default: the host name]
    #[arg(long, value_name = "TEXT")]
    pub(super) owner_prefix: Option<String>,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct LocksArguments {
    /// Show the holders, the queue and the last ten holds of this lock. The URL selects the database
    #[arg(value_name = "KEY", conflicts_with_all = ["pattern", "with_nx", "all"])]
    pub(super) lock: Option<OsString>,
    /// Show only locks whose owner matches this pattern, such as 'web-1:*'
    #[arg(long, value_name = "PATTERN")]
    pub(super) owner: Option<OsString>,
    /// Show only locks of a client whose name or address matches this pattern
    #[arg(long, value_name = "PATTERN")]
    pub(super) client: Option<OsString>,
    /// List past holds, newest first
    #[arg(long, conflicts_with_all = ["with_nx", "order", "all"])]
    pub(super) history: bool,
    /// List overlaps: holders that had not released a lock when the next one acquired it
    #[arg(long, conflicts_with_all = ["history", "deadlocks", "stats", "with_nx", "order", "all"])]
    pub(super) overlaps: bool,
    /// List deadlocks: owners that are waiting for each other
    #[arg(long, conflicts_with_all = ["lock", "owner", "client", "history", "pattern", "with_nx", "order", "all"])]
    pub(super) deadlocks: bool,
    /// Show statistics for the last hour, grouped by lock name, such as 'orders:*'
    #[arg(long, conflicts_with_all = ["lock", "owner", "client", "history", "deadlocks", "with_nx", "order", "all"])]
    pub(super) stats: bool,
    /// With --stats, include only the last N minutes
    #[arg(long, value_name = "N", requires = "stats", value_parser = value_parser!(i64).range(1..=STATS_MINUTES_MAX))]
    pub(super) minutes: Option<i64>,
    /// List all locks, without a limit on the number of rows
    #[arg(long, conflicts_with = "count")]
    pub(super) all: bool,
    /// Show only keys that match this pattern, such as 'orders:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pub(super) pattern: Option<OsString>,
    /// Also list every string key that was set with SET NX, whatever its name
    #[arg(long)]
    pub(super) with_nx: bool,
    /// The sort order
    #[arg(long, value_enum, ignore_case = true, default_value_t = Order::Age)]
    pub(super) order: Order,
    /// List at most N rows [default: as many as fit in one reply]
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..=LOCKS_COUNT_MAX))]
    pub(super) count: Option<i64>,
    /// Print all fields as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct UnlockArguments {
    /// The key of the lock, also as an alert or the log shows it. The URL selects the database
    #[arg(value_name = "KEY")]
    pub(super) lock: OsString,
    /// The owner that loses the lock [default: the only holder]
    #[arg(long)]
    pub(super) owner: Option<OsString>,
    /// Free the lock at once, even if its holder could be told first. Stop the holder before you use this
    #[arg(long, conflicts_with = "revoke")]
    pub(super) now: bool,
    /// Fail unless the hold can be revoked, which is the default for a lease of LOCK: the holder's renewals fail, and
    /// the next owner gets the lock when the lease ends
    #[arg(long)]
    pub(super) revoke: bool,
    /// With --yes, also delete a string that is not known to be a lock, whatever its value. It may be data
    #[arg(long, conflicts_with = "revoke")]
    pub(super) delete: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct MembersArguments {
    #[command(subcommand)]
    pub(super) action: Option<MemberAction>,
    /// Print the result as JSON
    #[arg(long, global = true)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, clap::Subcommand)]
pub(super) enum MemberAction {
    /// Add and remove nodes, one at a time, until exactly the listed ones are members
    ///
    /// New nodes are added before old ones are removed. The command waits for nodes to start, for DNS and for a leader.
    /// It is safe to interrupt it and run it again.
    Set(SetArguments),
    /// Add a running node with an empty data directory, or replace the member at its address, and wait until it votes
    Add {
        #[arg(help = "HOST[:PORT][@CLUSTER-PORT], as in cluster-nodes. The port defaults to the leader's")]
        address: String,
    },
    /// Remove a node from the cluster. The node then shuts down
    Remove {
        /// The address or ID of the node, as shown by `holdfast members`
        #[arg(value_name = "ADDRESS-OR-ID")]
        node: String,
    },
    /// Bootstrap a new cluster from nodes that have `cluster-bootstrap no`, and wait until it has a leader
    ///
    /// If the cluster already exists, nothing changes. A new cluster does not know the locks of an earlier one, so stop
    /// all clients of the earlier cluster first, and restart them only after their leases have expired.
    Bootstrap {
        /// Fail after this timeout, such as 90s or 5m
        #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "30s")]
        timeout: Duration,
    },
    /// Recover from a permanent loss of quorum: continue with only the node at --url
    ///
    /// This node may be missing the newest locks, so stop all clients first, and restart them only after their leases
    /// have expired.
    ///
    /// The node shuts down. Start it again, then add new nodes. Never start the lost nodes with their old data.
    Reset {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct SetArguments {
    #[arg(help = "All nodes as HOST[:PORT][@CLUSTER-PORT], separated by commas. The port defaults to the leader's")]
    #[arg(value_name = "ADDRESS", value_delimiter = ',', required = true)]
    pub(super) addresses: Vec<String>,
    /// Fail after this timeout, such as 90s or 5m
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "10m")]
    pub(super) timeout: Duration,
    /// Only remove nodes, and succeed immediately if there are none to remove
    #[arg(long)]
    pub(super) remove_only: bool,
}

#[derive(Debug, Args)]
pub(super) struct FailoverArguments {
    /// The new leader [default: any other node that is up to date]
    #[arg(value_name = "ADDRESS-OR-ID")]
    pub(super) node: Option<String>,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct BackupArguments {
    /// The file to write, in the format of dump.rdb, or - for standard output. An existing file is replaced only when
    /// the backup is complete
    pub(super) file: PathBuf,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct StatusArguments {
    /// Print a JSON object instead of the table
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Order {
    Age,
    Waiters,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct Servers {
    #[arg(help = "The server: redis://[USER@]HOST[:PORT][/DB], rediss://... for TLS, or unix://PATH. For a cluster, \
        list the nodes with commas, as in redis://a,b,c. A database other than 0 needs the permission +select. \
        If no password is given, the word before @ is the password, so write USER:@ for a user without one")]
    #[arg(long = "url", value_name = "URL", env = "HOLDFAST_URL", hide_env_values = true, value_delimiter = ',')]
    #[arg(default_value = "redis://127.0.0.1:6379", global = true)]
    pub(super) urls: Vec<String>,
    /// Read the password from this file, unless the URL has one [default: the value of REDISCLI_AUTH, or else the file
    /// that HOLDFAST_REQUIREPASS_FILE names]
    #[arg(long, value_name = "FILE", global = true)]
    pub(super) password_file: Option<PathBuf>,
    /// The certificate authority (CA) file for verifying the server [default: SSL_CERT_FILE, or the system's CAs]
    #[arg(long, value_name = "FILE", global = true)]
    pub(super) cacert: Option<PathBuf>,
    /// The client certificate, for mutual TLS
    #[arg(long, value_name = "FILE", requires = "key", global = true)]
    pub(super) cert: Option<PathBuf>,
    /// The private key of the client certificate
    #[arg(long, value_name = "FILE", requires = "cert", global = true)]
    pub(super) key: Option<PathBuf>,
}

/// The command that runs under the lock.
#[derive(Debug, Args)]
pub(super) struct Job {
    /// The command gets the terminal from its start.
    #[arg(long)]
    pub(super) foreground: bool,
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
}

impl Job {
    /// This program with the hidden `subcommand`, for this job.
    pub(super) fn process(&self, subcommand: &str) -> std::process::Command {
        let mut process = super::system::this_program();
        process.arg(subcommand).args(self.foreground.then_some("--foreground")).arg("--").args(&self.command);
        process
    }
}

pub(super) fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().or_else(|| Some(parse_duration_ms(text)? / 1000.0));
    // The bound, 31 years, keeps all sums of times from overflowing.
    seconds
        .filter(|seconds| (0.0..=1e9).contains(seconds))
        .map(Duration::from_secs_f64)
        .ok_or("expected a number of seconds, or a time such as 500ms, 30s, 5m, 2h or 1d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_can_have_a_unit() {
        for (text, ms) in [("0.5", 500), ("100ms", 100), ("30s", 30_000), ("1.5m", 90_000), ("2h", 7_200_000)] {
            assert_eq!(seconds(text), Ok(Duration::from_millis(ms)));
        }
        assert!(["", "s", "-1s", "1w", "1 s", "infs", "99999d"].iter().all(|text| seconds(text).is_err()));
    }
}
