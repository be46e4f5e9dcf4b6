//! The command lines of the subcommands.

use super::outcome::Exit;
use crate::limits::{LOCKS_COUNT_MAX, STATS_MINUTES_MAX};
use clap::{Args, Parser, ValueEnum, value_parser};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

const EXIT_CODES: &str = "\
A TIME is a number of seconds, or has a unit: 500ms, 30s, 5m, 2h, 1d.
COMMAND gets the variables HOLDFAST_KEY, HOLDFAST_OWNER and HOLDFAST_TOKEN (the fencing token).

Exit code: that of COMMAND, or 128 + the signal that ended it, or
  64  wrong usage               76   the lock was lost, even if COMMAND returned 0
  69  no server can serve it    77   wrong password, or no rights
  75  the lock is busy          126  COMMAND cannot start (127: it was not found)

Example:
  holdfast lock -n nightly-backup -- ./backup.sh --full";

const STATUS_CODES: &str = "\
Exit code:
  0  healthy                              64  wrong usage
  1  degraded: a node is lost, or lags    69  no server answers
  2  no leader                            77  wrong password, or no right to INFO";

const OPERATOR_CODES: &str = "\
Exit code:
  0   done                                         69  no server answers, or no node leads
  1   not done: no such lock or node, or refused   74  the backup cannot be written, or is damaged
  64  wrong usage, or URLs of two clusters         77  wrong password, or no rights";

#[derive(Debug, Parser)]
#[command(name = "holdfast")]
pub(super) enum Subcommand {
    /// Run a command while holding a lock, and stop the command if the lock is lost
    #[command(after_help = EXIT_CODES)]
    Lock(LockArguments),
    /// List the locks of a server, or show one with its holders, queue and earlier holds
    #[command(after_help = OPERATOR_CODES)]
    Locks(LocksArguments),
    /// Show the holder of a lock, ask, and revoke its hold or release it by force
    #[command(after_help = OPERATOR_CODES)]
    Unlock(UnlockArguments),
    /// List, add or remove the nodes of a cluster
    #[command(after_help = OPERATOR_CODES)]
    Members(MembersArguments),
    /// Make another node the leader
    #[command(after_help = OPERATOR_CODES)]
    Failover(FailoverArguments),
    /// Download all data into a file, and check it
    #[command(after_help = OPERATOR_CODES)]
    Backup(BackupArguments),
    /// Print the script with which a shell completes subcommands and options
    Completions { shell: clap_complete::Shell },
    /// Show each node of a cluster with its role, version and lag, also without a leader
    #[command(after_help = STATUS_CODES)]
    Status(StatusArguments),
    /// Be one Redis server for an application: it notices no crash of a node, and each request runs once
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
    /// The lock. With several keys: all of them, or none
    #[arg(value_name = "KEY", required = true)]
    pub(super) keys: Vec<OsString>,
    /// The command and its arguments. No shell reads them
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
    /// Share the lock with others who use --shared
    #[arg(short, long)]
    pub(super) shared: bool,
    /// Share the lock among at most N holders
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(super) limit: Option<u32>,
    /// Give up at once if the lock is busy
    #[arg(short, long, aliases = ["nb", "nonblocking"])]
    pub(super) nonblock: bool,
    /// Give up if the lock is still busy, or no server has started, after this time [default: no limit]
    #[arg(short, long, value_name = "TIME", value_parser = seconds)]
    pub(super) wait: Option<Duration>,
    /// The exit code after giving up
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = Exit::Busy as u8)]
    pub(super) conflict_exit_code: u8,
    /// The lease. Others wait this long if this machine fails
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "30")]
    pub(super) ttl: Duration,
    /// The time between SIGTERM and SIGKILL, at most a third of --ttl [default: 5, or that third]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub(super) kill_after: Option<Duration>,
    /// Keep the lock for this time after the start, even if COMMAND ends earlier
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub(super) hold_at_least: Option<Duration>,
    /// The start of the owner, before the process id and a random part [default: the host name]
    #[arg(long, value_name = "TEXT")]
    pub(super) owner_prefix: Option<String>,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct LocksArguments {
    /// Only this lock
    #[arg(value_name = "KEY", conflicts_with_all = ["pattern", "with_nx", "all"])]
    pub(super) lock: Option<OsString>,
    /// Only locks with a holder that matches this pattern, such as 'web-1:*'
    #[arg(long, value_name = "PATTERN")]
    pub(super) owner: Option<OsString>,
    /// Only locks of a client whose name or address matches this pattern
    #[arg(long, value_name = "PATTERN")]
    pub(super) client: Option<OsString>,
    /// List the holds that have ended, newest first
    #[arg(long, conflicts_with_all = ["with_nx", "order", "all"])]
    pub(super) history: bool,
    /// List the owners that wait for each other
    #[arg(long, conflicts_with_all = ["lock", "owner", "client", "history", "pattern", "with_nx", "order", "all"])]
    pub(super) deadlocks: bool,
    /// Show the grants, waits and holds of the last hour for each name, such as 'orders:*'
    #[arg(long, conflicts_with_all = ["lock", "owner", "client", "history", "deadlocks", "with_nx", "order", "all"])]
    pub(super) stats: bool,
    /// With --stats: only the last N minutes
    #[arg(long, value_name = "N", requires = "stats", value_parser = value_parser!(i64).range(1..=STATS_MINUTES_MAX))]
    pub(super) minutes: Option<i64>,
    /// List all locks, however many
    #[arg(long, conflicts_with = "count")]
    pub(super) all: bool,
    /// Only keys that match this pattern, such as 'orders:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pub(super) pattern: Option<OsString>,
    /// Also list each string that SET NX has taken, whatever its name
    #[arg(long)]
    pub(super) with_nx: bool,
    /// Which locks come first
    #[arg(long, alias = "by", value_enum, ignore_case = true, default_value_t = Order::Age)]
    pub(super) order: Order,
    /// List at most N rows [default: as many as one reply can have]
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
    /// The lock, in the database of the URL
    #[arg(value_name = "KEY")]
    pub(super) lock: OsString,
    /// End only the hold of this owner [default: the only holder]
    #[arg(long)]
    pub(super) owner: Option<OsString>,
    /// Tell the holder first: its renewals fail, and the next owner enters when the lease has ended
    #[arg(long)]
    pub(super) revoke: bool,
    /// Do not ask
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
    /// It adds before it removes, and waits for nodes that have not started, for DNS, and for a leader. You can
    /// interrupt it and run it again.
    Set(SetArguments),
    /// Add a node that runs with an empty directory, or replace the one at its address, and wait until it votes
    Add {
        #[arg(help = "HOST[:PORT][@CLUSTER-PORT], as in cluster-nodes. The default port is that of the leader")]
        address: String,
    },
    /// Remove a node, which then stops
    Remove {
        /// The node, as `holdfast members` shows it
        #[arg(value_name = "ADDRESS-OR-ID")]
        node: String,
    },
    /// Let nodes with `cluster-bootstrap no` form a new cluster, and wait until it has a leader
    ///
    /// If the cluster exists, nothing changes. A new cluster knows no lock of an earlier one, so stop the clients of
    /// that one first, and start them when their leases have ended.
    Bootstrap {
        /// Give up after this time, such as 90s or 5m
        #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "10m")]
        timeout: Duration,
    },
    /// Continue with the node at the URL alone, after the loss of a majority
    ///
    /// The node may lack the newest locks. Stop the clients first, and start them when their leases have ended.
    ///
    /// The node stops. Start it again, and add new nodes. Never start the lost nodes with their old files.
    Reset {
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct SetArguments {
    #[arg(
        help = "All nodes as HOST[:PORT][@CLUSTER-PORT], separated by commas. The default port is that of the leader"
    )]
    #[arg(value_name = "ADDRESS", value_delimiter = ',', required = true)]
    pub(super) addresses: Vec<String>,
    /// Give up after this time, such as 90s or 5m
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "10m")]
    pub(super) timeout: Duration,
    /// Add no node, and succeed at once if none must be removed
    #[arg(long)]
    pub(super) remove_only: bool,
}

#[derive(Debug, Args)]
pub(super) struct FailoverArguments {
    /// The new leader [default: any other node that has all data]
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
    /// The backup, in the format of dump.rdb. It replaces a file of this name once it is complete. With -, it goes to
    /// standard output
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
    #[arg(
        help = "redis://[USER@]HOST[:PORT][/DB], rediss://.. for TLS, or unix://PATH. Repeat it for each node of a \
                  cluster"
    )]
    #[arg(long = "url", value_name = "URL", env = "HOLDFAST_URL", hide_env_values = true, value_delimiter = ',')]
    #[arg(default_value = "redis://127.0.0.1:6379", global = true)]
    pub(super) urls: Vec<String>,
    /// Read the password from this file [default: the environment variable REDISCLI_AUTH]
    #[arg(long, value_name = "FILE", global = true)]
    pub(super) password_file: Option<PathBuf>,
    /// The authorities that sign the server's certificate [default: those of the system]
    #[arg(long, value_name = "FILE", global = true)]
    pub(super) cacert: Option<PathBuf>,
    /// The certificate of this client
    #[arg(long, value_name = "FILE", requires = "key", global = true)]
    pub(super) cert: Option<PathBuf>,
    /// The private key of this client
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
    const UNITS: [(&str, f64); 5] = [("ms", 0.001), ("s", 1.0), ("m", 60.0), ("h", 3600.0), ("d", 86400.0)];
    let with_unit = UNITS.iter().find_map(|(name, unit)| Some((text.strip_suffix(name)?, *unit)));
    let (number, unit) = with_unit.unwrap_or((text, 1.0));
    // The bound, 31 years, keeps all sums of times from overflowing.
    let seconds = number.parse().ok().map(|number: f64| number * unit).filter(|seconds| (0.0..=1e9).contains(seconds));
    seconds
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
