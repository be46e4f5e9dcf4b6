//! The `holdfast` binary: starts the server or a subcommand. Only this file prints results and exits.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "only this file prints")]

use holdfast::REDIS_VERSION;
use holdfast::config::{Config, Invocation};
use holdfast::{cli, server};
use std::ffi::OsString;
use std::io::{ErrorKind, Write};
use std::path::Path;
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
       holdfast agent [--listen ADDRESS] --url URL,URL,...
       holdfast export-aof DIR [CONFIG_FILE] [--NAME VALUE ...]

  CONFIG_FILE       settings in the format of redis.conf
  --NAME VALUE      any setting of redis.conf, such as --port 6380, --bind 127.0.0.1, --unixsocket /tmp/holdfast.sock,
                    --requirepass secret, --notify-keyspace-events Egx. --NAME=VALUE is the same
  --requirepass-file PATH, --masterauth-file PATH, ...
                    read a secret from a file
  -                 read settings from standard input
  --check-config    check the settings and the ACL file, print all errors, and exit. Nothing is changed
  --repair          start although the journal is damaged. Everything after the damage is lost: the rest of the damaged
                    file is removed, and later files are renamed to end with .lost. Copy the directory first
  --restore-users   for a node of a cluster in which no user may run ACL any more: all nodes get the users in the config
                    file or ACL file of this one. Use it for one start only

  lock              run COMMAND while holding a lock of a server, as flock(1) does on one machine
  locks             list locks, earlier holds or deadlocks, or show one lock with its holders and its queue
  unlock            show the holder of a lock, ask, and release its hold by force
  members           list, add or remove the nodes of a cluster
  failover          make another node the leader
  backup            download all data into FILE, and check it
  status            show each node of a cluster with its role, version and lag
  agent             be one Redis server for an application beside it, which then notices no crash of a node
  export-aof DIR    write the data of a server with these settings into the directory DIR, as an append-only file for
                    redis-server 7. DIR must not contain one yet. Nothing else is changed
  completions SHELL print the completion script for bash, zsh, fish, elvish or powershell
  help [SUBCOMMAND] print this, or the options and exit codes of a subcommand

  -h, --help        print this and exit
  -v, --version     print the version and exit

Each setting can also come from a variable HOLDFAST_NAME, such as HOLDFAST_HTTP_PORT or HOLDFAST_REQUIREPASS_FILE.
Variables override the config file, and options override both.

Examples:
  holdfast
  holdfast /etc/holdfast.conf --port 7777
  holdfast lock -n nightly-backup -- ./backup.sh
  holdfast export-aof /var/lib/redis/appendonlydir /etc/holdfast.conf
  echo 'maxclients 100' | holdfast -
";

fn main() -> ExitCode {
    let mut args: Vec<OsString> = std::env::args_os().skip(1).collect();
    if args == ["help"] && !Path::new("help").is_file() || args == ["help", "export-aof"] {
        args = vec!["--help".into()];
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
        Ok(Invocation::ExportAof(config, dir)) => match server::export_aof(&config, &dir) {
            Ok(keys) => {
                println!("{keys} keys written to {}", dir.display());
                ExitCode::SUCCESS
            }
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        },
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
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    let log_shows_errors = config.logfile.is_none() && server::has_one_output();
    server::crash_on_panic();
    log_start(&config);
    let status = match server::run(config) {
        Ok(status) => ExitCode::from(u8::try_from(status).unwrap_or(1)),
        Err(error) => {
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
    for warning in server::config_warnings(config) {
        tracing::warn!("{warning}");
    }
}
