//! From the command line to the server or a subcommand. Only this file prints results and exits.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "only this file prints")]

use crate::REDIS_VERSION;
use crate::config::{Config, Fsync, Invocation};
use crate::node::server;
use crate::tools::cli;
use std::ffi::OsString;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;

/// As in sysexits.h.
const EXIT_USAGE: u8 = 64;

const HELP: &str = "\
holdfast: a lock server that speaks the Redis protocol

Usage: holdfast [CONFIG_FILE] [--NAME VALUE ...] [--check-config] [--repair] [--restore-users] [-]
       holdfast lock [OPTIONS] KEY [KEY ...] -- COMMAND [ARG ...]
       holdfast locks [OPTIONS] [KEY]
       holdfast unlock [OPTIONS] KEY
       holdfast members [OPTIONS] [set ADDRESS,... | add ADDRESS | remove ADDRESS-OR-ID | bootstrap | reset]
       holdfast failover [OPTIONS] [ADDRESS-OR-ID]
       holdfast backup [OPTIONS] FILE
       holdfast status [OPTIONS]
       holdfast audit [OPTIONS]
       holdfast migrate [OPTIONS] proxy --from URL | switch | forget NAME
       holdfast agent [--listen ADDRESS] --url URL,URL,...
       holdfast export-aof DIR [CONFIG_FILE] [--NAME VALUE ...] [--allow-stale]

  CONFIG_FILE       a config file in the format of redis.conf
  --NAME VALUE      set any option of the config file, such as --port 6380, --bind 127.0.0.1 or
                    --unixsocket /tmp/holdfast.sock. You can also write --NAME=VALUE
  --requirepass-file PATH, --masterauth-file PATH, ...
                    read a secret from a file, so that it does not appear on the command line
  -                 read the config file from standard input
  --check-config    check the configuration, the ACL file and the data directory as a start would, print all errors
                    and warnings, and exit without changing anything. The server may be running
  --repair          start even if the journal is damaged. All data after the damage is lost: the damaged file is
                    truncated, and later files get the suffix .lost. Back up the data directory first
  --restore-users   regain access to a cluster in which no user may run ACL: replace the users of all nodes with those
                    in this node's config file or ACL file. Use it for one start only

  lock              run COMMAND while holding a distributed lock, like flock(1) across machines
  locks             list locks, their history or deadlocks, or show the holders and waiters of one lock
  unlock            revoke a stuck lock or release it by force, after showing its holder
  members           list, add or remove the nodes of a cluster
  failover          hand over the leadership to another node (a planned failover)
  backup            download a backup of all data to FILE, and verify it
  status            show the health of a cluster, with the role, version and lag of each node
  audit             find unsafe locks in the traffic of a Redis, Valkey or holdfast server
  migrate           move a running application from Redis, with its keys, locks and connections
  agent             run a local proxy that keeps connections open through a failover
  export-aof        export the data of a server as an append-only file for redis-server 7
  completions SHELL print the completion script for bash, zsh, fish, elvish or powershell
  help [SUBCOMMAND] print this help, or the options and exit codes of a subcommand

  -h, --help        print this help and exit
  -v, --version     print the version and exit

Common options (docs/reference/options.md in the manual lists all):
  --port PORT               the port for clients [default: 6379]
  --bind ADDRESS ...        the addresses to listen on [default: all]
  --dir PATH                the data directory [default: the current one]. Each change is written to the journal
                            there before the reply, so locks survive a crash
  --save \"\"                 keep the data only in memory, so that a restart loses all locks
  --http-port PORT          serve the dashboard, the metrics and the health checks
  --cluster-nodes A,B,C     form a Raft cluster of the nodes at these addresses (HOST:PORT)
  --tls-port PORT           the port for TLS; needs --tls-cert-file and --tls-key-file
  --maxmemory BYTES         refuse new data above this size, such as 2gb
  --maxmemory-policy NAME   with allkeys-lru, evict cache entries instead, but no known lock
  --maxclients COUNT        the maximum number of connections [default: 10000]
  --logfile PATH            the log file [default: standard output]

You can also set each option with an environment variable, such as HOLDFAST_HTTP_PORT or HOLDFAST_REQUIREPASS_FILE.
Environment variables override the config file, and the command line overrides both.

Examples:
  holdfast
  holdfast /etc/holdfast.conf --port 7777
  holdfast lock -n nightly-backup -- ./backup.sh
  echo 'maxclients 100' | holdfast -
";

const EXPORT_HELP: &str = "\
Export the data of a server to DIR, as an append-only file for redis-server 7

Usage: holdfast export-aof DIR [CONFIG_FILE] [--NAME VALUE ...] [--allow-stale]

  DIR               the directory for the export. It must not contain an append-only file yet
  CONFIG_FILE, --NAME VALUE
                    the configuration of the server, of which --dir is usually enough
  --allow-stale     also export the files of a cluster node, which lack the newest changes unless it is the leader

The server may be running, and its own files are not changed.

The exit code is 0 on success, and otherwise 1.

Example:
  holdfast export-aof /var/lib/redis/appendonlydir /etc/holdfast.conf
";

/// Does what the arguments of this process ask for, and returns its exit status.
pub fn main() -> ExitCode {
    let mut args: Vec<OsString> = std::env::args_os().skip(1).collect();
    let asks_about_export =
        [["help", "export-aof"], ["export-aof", "-h"], ["export-aof", "--help"]].iter().any(|words| args == words);
    if asks_about_export {
        print!("{EXPORT_HELP}");
        return ExitCode::SUCCESS;
    }
    if args == ["help"] {
        args = vec!["--help".into()];
    }
    if args == ["version"] {
        args = vec!["--version".into()];
    }
    // A job with `-h HOST`, as for redis-cli, must not succeed without running.
    if args.len() > 2 && args[0] == "-h" {
        eprintln!("holdfast: -h is no host: give the server with --url after the subcommand. See `holdfast help`");
        return ExitCode::from(EXIT_USAGE);
    }
    if let Some(outcome) = cli::run(&args) {
        return report(&outcome);
    }
    if let Some(checked) = server::check_config(&args, &mut std::io::stdin()) {
        let printed = checked.map(|report| println!("{report}")).map_err(|error| eprintln!("{error}"));
        return printed.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    match server::read_command_line(&args, &mut std::io::stdin()) {
        Ok(Invocation::Help) => {
            print!("{HELP}");
            ExitCode::SUCCESS
        }
        Ok(Invocation::Version) => {
            println!(
                "holdfast server v={REDIS_VERSION} holdfast_version={} bits={}",
                env!("CARGO_PKG_VERSION"),
                usize::BITS
            );
            ExitCode::SUCCESS
        }
        Ok(Invocation::Serve(config)) => serve(*config),
        Ok(Invocation::ExportAof { config, dir, allows_stale }) => {
            match server::export_aof(&config, &dir, allows_stale) {
                Ok(keys) => {
                    println!("{keys} keys written to {}", dir.display());
                    ExitCode::SUCCESS
                }
                Err(error) => {
                    eprintln!("{error}");
                    ExitCode::FAILURE
                }
            }
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn report(outcome: &cli::Outcome) -> ExitCode {
    let written = std::io::stdout().write_all(outcome.output.as_bytes());
    // Unlike `eprint!`, this keeps the exit code if the terminal has hung up.
    let _ = std::io::stderr().write_all(outcome.errors.as_bytes());
    match written {
        // A reader such as head(1) may close the pipe.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("holdfast: cannot write the output: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::from(outcome.code),
    }
}

fn serve(config: Config) -> ExitCode {
    if let Err(error) = server::prepare(&config).and_then(|()| server::start_log(&config)) {
        eprintln!("{}", server::explain_failure(&config, &error));
        return ExitCode::FAILURE;
    }
    let log_shows_errors = config.logfile.is_none() && server::has_one_output();
    server::crash_on_panic();
    log_start(&config);
    let status = match server::run(config.clone()) {
        Ok(status) => ExitCode::from(u8::try_from(status).unwrap_or(1)),
        Err(error) => {
            let error = server::explain_failure(&config, &error);
            tracing::error!("{error}");
            if !log_shows_errors {
                eprintln!("{error}");
            }
            ExitCode::FAILURE
        }
    };
    server::flush_log();
    status
}

/// Logs the lines of redis-server, because some programs that start a server wait for them.
fn log_start(config: &Config) {
    let pid = std::process::id();
    tracing::info!("oO0OoO0OoO0Oo holdfast is starting oO0OoO0OoO0Oo");
    tracing::info!(
        "holdfast {} (Redis version={REDIS_VERSION}), bits={}, pid={pid}, just started",
        env!("CARGO_PKG_VERSION"),
        usize::BITS
    );
    let variables = config.variables_line();
    if std::env::args_os().len() > 1 || variables.is_some() {
        tracing::info!("Configuration loaded");
    } else {
        tracing::warn!("No config file specified, using the default config.");
    }
    if let Some(line) = variables {
        tracing::info!("{line}");
    }
    tracing::info!("Running mode={}, port={}. PID: {pid}", config.mode(), config.main_port());
    tracing::info!("{}. {}", role_and_durability(config), dashboard(config));
    for warning in server::config_warnings(config) {
        tracing::warn!("{warning}");
    }
}

fn role_and_durability(config: &Config) -> &'static str {
    match (config.appendonly, config.appendfsync) {
        _ if config.is_clustered() => {
            "This is a node of a Raft cluster: a quorum has each lock on disk before the reply"
        }
        (true, Fsync::Always) => "This is a single server: each lock is on disk before the reply",
        (true, _) => "This is a single server: a power failure can lose locks, unless you set `appendfsync always`",
        (false, _) if config.save.is_empty() => {
            "This is a single server in memory: a restart loses its locks, unless you set `appendonly yes`"
        }
        (false, _) => "This is a single server without a journal: a crash loses locks, unless you set `appendonly yes`",
    }
}

fn dashboard(config: &Config) -> String {
    let Some(address) = config.http_bind.first().filter(|_| config.http_port != 0) else {
        return "Set `http-port` for the dashboard".to_owned();
    };
    let host = match address.trim_start_matches('-') {
        "*" | "0.0.0.0" | "::*" | "::" => "localhost".to_owned(),
        host if host.contains(':') => format!("[{host}]"),
        host => host.to_owned(),
    };
    format!("The dashboard is at {}://{host}:{}", if config.tls.port == 0 { "http" } else { "https" }, config.http_port)
}
