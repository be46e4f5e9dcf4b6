//! The command lines of the subcommands, and the rule that tells them from those of the server.

use super::outcome::{Exit, Outcome};
use crate::limits::LOCKS_COUNT_MAX;
use clap::{ArgAction, Args, CommandFactory, Parser, ValueEnum, value_parser};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The start of the flags of `holdfast agent` that are also settings of the server.
const SHARED_FLAGS: &str = "http-";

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

#[derive(Debug, Parser)]
#[command(name = "holdfast", disable_help_subcommand = true)]
pub(super) enum Subcommand {
    /// Run a command while holding a lock, and stop the command if the lock is lost
    #[command(after_help = EXIT_CODES, disable_help_flag = true)]
    Lock(LockArguments),
    /// List the locks of a server, one line for each
    Locks(LocksArguments),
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
    // No `-h`: a job with `-h HOST`, as for redis-cli, would succeed without running.
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    #[command(flatten)]
    pub(super) servers: Servers,
}

#[derive(Debug, Args)]
pub(super) struct LocksArguments {
    /// Only keys that match this pattern, such as 'orders:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pub(super) pattern: Option<OsString>,
    /// Also list each string that SET NX has taken, whatever its name
    #[arg(long)]
    pub(super) with_nx: bool,
    /// Which locks come first
    #[arg(long, alias = "by", value_enum, ignore_case = true, default_value_t = Order::Age)]
    pub(super) order: Order,
    /// List at most N locks [default: as many as the server allows]
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..=LOCKS_COUNT_MAX))]
    pub(super) count: Option<i64>,
    /// Print a JSON array with all fields of each lock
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
#[command(next_help_heading = "Connection (the password is in REDISCLI_AUTH)")]
pub(super) struct Servers {
    #[arg(
        help = "redis://[USER@]HOST[:PORT][/DB], rediss://.. for TLS, or unix://PATH. Repeat it for each node of a \
                  cluster"
    )]
    #[arg(long = "url", value_name = "URL", env = "HOLDFAST_URL", hide_env_values = true, value_delimiter = ',')]
    #[arg(default_value = "redis://127.0.0.1:6379")]
    pub(super) urls: Vec<String>,
    /// The authorities that sign the server's certificate [default: those of the system]
    #[arg(long, value_name = "FILE")]
    pub(super) cacert: Option<PathBuf>,
    /// The certificate of this client
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(super) cert: Option<PathBuf>,
    /// The private key of this client
    #[arg(long, value_name = "FILE", requires = "cert")]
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

impl Subcommand {
    /// `None` for a command line of the server. The error is a usage error, or the help.
    ///
    /// The first argument can also be a config file. If that file exists, only a valid subcommand with further
    /// arguments counts. The server has always refused those, because each has a word that is no setting.
    pub(super) fn parse(args: &[OsString]) -> Option<Result<Self, Outcome>> {
        let (name, rest) = args.split_first()?;
        Self::command().find_subcommand(name)?;
        let parsed = Self::try_parse_from([OsStr::new("holdfast")].into_iter().chain(args.iter().map(AsRef::as_ref)));
        let is_config_file = Path::new(name).metadata().is_ok_and(|file| !file.is_dir());
        let mut flags = rest.iter().filter_map(|word| word.to_str()?.strip_prefix("--"));
        let fits_server = rest.is_empty() || name == "agent" && flags.all(|flag| flag.starts_with(SHARED_FLAGS));
        if is_config_file && (fits_server || parsed.as_ref().is_err_and(clap::Error::use_stderr)) {
            return None;
        }
        Some(parsed.map_err(|error| {
            if error.use_stderr() {
                Outcome { errors: error.to_string(), ..Outcome::silent(Exit::Usage as u8) }
            } else {
                Outcome { output: error.to_string(), ..Outcome::default() }
            }
        }))
    }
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

    #[test]
    fn the_host_flag_of_redis_cli_is_a_usage_error() {
        let args = ["lock", "-h", "127.0.0.1", "job", "--", "true"].map(OsString::from);
        let outcome = Subcommand::parse(&args).expect("a subcommand").expect_err("no such flag");
        assert!(outcome.output.is_empty() && outcome.errors.contains("'-h'"));
    }

    #[test]
    fn no_flag_of_a_subcommand_is_a_setting_of_the_server() {
        Subcommand::command().debug_assert();
        for subcommand in Subcommand::command().get_subcommands() {
            let aliases = subcommand.get_arguments().filter_map(clap::Arg::get_all_aliases).flatten();
            for flag in subcommand.get_arguments().filter_map(clap::Arg::get_long).chain(aliases) {
                if flag == "help" || subcommand.get_name() == "agent" && flag.starts_with(SHARED_FLAGS) {
                    continue;
                }
                let args = [format!("--{flag}").into(), "1".into()];
                let error = crate::config::Invocation::parse(&args, &mut std::io::empty()).expect_err(flag);
                assert!(error.to_string().starts_with("Unknown command-line option"), "{flag}: {error}");
            }
        }
    }
}
