//! CONFIG: reads, changes and saves the settings of the running server.

use crate::config::{Config, ConfigError};
use crate::database::command::{Command, CommandError, Flags, Group, Spec};
use crate::execution::acl::{DEFAULT, Users};
use crate::execution::engine::{DirectoryGuard, Engine, Flow, ListenError, ServerCommand, ServerContext, ServerResult};
use crate::execution::session::SessionFlags;
use crate::protocol::reply::Sink;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

pub(super) const COMMANDS: &[ServerCommand] = &[CONFIG];

const FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE);

const CONFIG: ServerCommand = Command {
    spec: Spec {
        since: "2.0.0",
        summary: "Reads and changes the settings.",
        ..Spec::new("config", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "2.0.0",
                summary: "Lists the settings whose names match some patterns, with their values.",
                syntax: "parameter=<parameter> [parameter=<parameter> ...]",
                history: &[("7.0.0", "Accepts several patterns.")],
                ..Spec::new("get", -3, Group::Server, FLAGS)
            },
            |cx, out| {
                let found = cx.engine.config().query(&cx.args[2..]);
                out.map(found.len());
                for (name, value) in found {
                    out.bulk(&name);
                    out.bulk(&value);
                }
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "2.0.0",
                summary: "Changes settings. If one of them is invalid, changes none.",
                syntax: "parameter value [parameter value ...]",
                tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
                history: &[("7.0.0", "Accepts several settings.")],
                ..Spec::new("set", -4, Group::Server, FLAGS)
            },
            set,
        ),
        ServerCommand::engine(
            Spec {
                since: "2.0.0",
                summary: "Resets the counters of INFO and the histograms of LATENCY to zero.",
                ..Spec::new("resetstat", 2, Group::Server, FLAGS)
            },
            |cx, out| {
                cx.engine.reset_statistics();
                out.status("OK");
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "2.8.0",
                summary: "Writes the settings to the configuration file that the server was started with.",
                ..Spec::new("rewrite", 2, Group::Server, FLAGS)
            },
            rewrite,
        ),
        ServerCommand::engine(
            Spec {
                since: "5.0.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::Server, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

fn set(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let args = &cx.args[2..];
    if !args.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    cx.engine.check_cluster_settings(|| args.iter().map(|word| word.len()).sum())?;
    let pairs: Vec<(&[u8], &[u8])> = args.chunks(2).map(|pair| (pair[0], pair[1])).collect();
    pairs.iter().try_for_each(|(name, _)| cx.engine.check_setting_level(name))?;
    let is_local = cx.client.session.has(SessionFlags::LOCAL);
    let command_error = |error| match error {
        ConfigError::UnknownName(text) => text.into(),
        other => CommandError::Owned(other.to_string()),
    };
    let mut config = cx.engine.config().clone();
    let changed = config.set(&pairs, is_local).map_err(command_error)?;
    let prepared = prepare_changes(cx.engine, &changed, &config);
    if prepared.is_ok() {
        cx.engine.change_settings(config, &pairs.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        complete_changes(cx.engine, &changed);
    } else if changed.contains(&"dir") {
        // The server needs no working directory: it writes to absolute paths.
        let _ = std::env::set_current_dir(&cx.engine.config().dir);
    }
    cx.engine.release_unused_directories();
    prepared.map_err(command_error)?;
    if cx.engine.persistence().is_starting_journal()
        && pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(b"appendonly"))
    {
        return cx.await_journal_start(out);
    }
    out.status("OK");
    Ok(Flow::Next)
}

fn rewrite(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    rewrite_file(cx, false)?;
    out.status("OK");
    Ok(Flow::Next)
}

/// CONFIG REWRITE, and DEBUG CONFIG-REWRITE-FORCE-ALL with `all`.
pub(super) fn rewrite_file(cx: &mut ServerContext<'_>, all: bool) -> Result<(), CommandError> {
    let config = cx.engine.config();
    if config.file().is_none() {
        return Err(CommandError::Text("ERR The server is running without a config file"));
    }

    // ACL may have replaced the password, and a server does not start with a `requirepass` that contradicts its users.
    let (users, mut written) = (cx.engine.users(), Config::clone(config));
    if users.default_user().has_no_password() || !users.authenticate(DEFAULT, &config.requirepass) {
        written.forget_password();
    }

    written.rewrite_file(all, &users.lines_for_file()).map_err(|why| {
        tracing::warn!("CONFIG REWRITE failed: {why}");
        CommandError::Owned(format!("ERR Rewriting config file: {why}"))
    })?;
    tracing::info!("CONFIG REWRITE executed with success.");
    for name in config.unwritten_changes() {
        tracing::warn!("CONFIG REWRITE has not written `{name}`: change its variable or secret file, too");
    }
    if config.aclfile.is_none() {
        cx.engine.note_users_in_files();
    }
    Ok(())
}

/// The steps for a new `config` that can fail: files, directories and sockets. The engine still has the old settings.
fn prepare_changes(engine: &mut Engine, changed: &[&'static str], config: &Config) -> Result<(), ConfigError> {
    if config.files_needed() > engine.config().files_needed() {
        raise_file_limit(config).map_err(|why| ConfigError::not_applied("maxclients", &why))?;
    }
    let guard = lock_directories(engine, changed, config)?;
    if changed.contains(&"dir") {
        std::env::set_current_dir(&config.dir)
            .map_err(|error| ConfigError::not_applied("dir", &ConfigError::reason(&error)))?;
    }
    listen(engine, changed, config)?;
    guard.into_iter().for_each(|guard| engine.keep_directories(guard));
    Ok(())
}

/// The steps that cannot be undone: applies the new settings of the engine to the log, the users and the process.
fn complete_changes(engine: &mut Engine, changed: &[&'static str]) {
    if changed.contains(&"appendonly") {
        if engine.config().appendonly { engine.start_journal() } else { engine.stop_journal() }
    } else if changed.contains(&"appendfsync") {
        engine.apply_fsync();
    }
    if changed.contains(&"requirepass") {
        let mut users = Users::clone(engine.users());
        users.set_default_password(&engine.config().requirepass);
        engine.set_users(users);
    }
    let config = engine.config();
    if let Some(warning) = config.memory_warning().filter(|_| changed.contains(&"maxmemory")) {
        tracing::warn!("{warning}");
    }
    if changed.contains(&"loglevel") {
        engine.environment().set_log_level(config.loglevel);
    }
    if changed.contains(&"proc-title-template") {
        engine.environment().set_title(config);
    }
}

/// Locks the directories that the server writes to with the changed settings.
fn lock_directories(
    engine: &mut Engine,
    changed: &[&'static str],
    config: &Config,
) -> Result<Option<DirectoryGuard>, ConfigError> {
    let Some(name) = ["dir", "appendonly", "save"].into_iter().find(|name| changed.contains(name)) else {
        return Ok(None);
    };
    if name == "dir" && engine.config().appendonly && config.appendonly {
        return Err(ConfigError::not_applied(name, "the journal cannot be moved while appendonly is yes"));
    }
    engine
        .lock_directories(config)
        .map(Some)
        .map_err(|error| ConfigError::not_applied(name, &ConfigError::reason(&error)))
}

/// Opens other listening sockets, or loads other TLS files, if a setting for them has changed.
fn listen(engine: &Engine, changed: &[&'static str], config: &Config) -> Result<(), ConfigError> {
    let is_address = |name: &&str| matches!(*name, "port" | "bind" | "tls-port" | "http-port" | "http-bind");
    let tls = changed.iter().copied().find(|name| name.starts_with("tls-"));
    let address = changed.iter().copied().find(is_address);
    if tls.or(address).is_none() {
        return Ok(());
    }
    engine.environment().listen(config, tls.is_some()).map_err(|error| {
        match (error, tls.unwrap_or_default(), address.unwrap_or_default()) {
            (ListenError::Tls, name, _) => {
                ConfigError::not_applied(name, "Unable to update TLS configuration. Check server logs.")
            }
            (ListenError::Address, _, name @ ("bind" | "http-bind")) => {
                ConfigError::not_applied(name, "Failed to bind to specified addresses.")
            }
            (ListenError::Address, _, name) => {
                ConfigError::not_applied(name, "Unable to listen on this port. Check server logs.")
            }
        }
    })
}

/// Raises the limit on open files if `maxclients` connections need more.
fn raise_file_limit(config: &Config) -> Result<(), String> {
    let needed = config.files_needed();
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).map_err(|error| error.desc().to_owned())?;
    if soft >= needed || (hard >= needed && setrlimit(Resource::RLIMIT_NOFILE, needed, hard).is_ok()) {
        return Ok(());
    }
    Err(format!(
        "The operating system is not able to handle the specified number of clients, try with {}",
        config.clients_for(soft)
    ))
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::check;

    #[test]
    fn settings_are_read_and_changed() {
        check(
            r#"
            A: CONFIG GET maxmemory timeou[t]
            A= ["maxmemory", "0", "timeout", "0"]
            A: CONFIG GET nosuch
            A= []
            A: CONFIG SET maxmemory 100mb timeout 7
            A= +OK
            A: CONFIG GET maxmemory timeout
            A= ["maxmemory", "104857600", "timeout", "7"]
            A: CONFIG SET maxmemory 1gb timeout x
            A= -ERR CONFIG SET failed (possibly related to argument 'timeout') - argument couldn't be parsed into an integer
            A: CONFIG GET maxmemory
            A= ["maxmemory", "104857600"]
            A: CONFIG SET a
            A= -ERR wrong number of arguments for 'config|set' command
            A: CONFIG SET a b c
            A= -ERR syntax error
            A: CONFIG FOO
            A= -ERR unknown subcommand 'FOO'. Try CONFIG HELP.
            A: CONFIG SET masteruser "\xff\x00x" requirepass "\xff\x00x" proc-title-template "\xff"
            A= +OK
            A: CONFIG GET masteruser requirepass proc-title-template
            A= ["masteruser", "\xff", "requirepass", "\xff\x00x", "proc-title-template", "\xff"]
            A: CONFIG REWRITE
            A= -ERR The server is running without a config file
            A: CONFIG RESETSTAT
            A= +OK
            A: HELLO 3
            A~ {.*
            A: CONFIG GET timeout
            A= {"timeout": "7"}
            "#,
        );
    }

    #[test]
    fn failed_config_set_changes_no_setting() {
        check(
            r#"
            A: CONFIG SET timeout 5 port 1
            A~ -ERR CONFIG SET failed (possibly related to argument 'port') - .*
            A: CONFIG SET maxclients 4000000000
            A~ -ERR CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is not able .*
            A: CONFIG GET timeout port maxclients
            A= ["timeout", "0", "port", "6379", "maxclients", "10000"]
            A: CONFIG SET port 6379 timeout 5
            A= +OK
            "#,
        );
    }

    #[test]
    fn changed_settings_take_effect_at_once() {
        check(
            r#"
            A: CONFIG SET requirepass secret
            A= +OK
            A: PING
            A= +PONG
            A: AUTH wrong
            A= -WRONGPASS invalid username-password pair or user is disabled.
            A: CONFIG SET notify-keyspace-events KEA latency-tracking no
            A= +OK
            A: CONFIG GET notify-keyspace-events
            A= ["notify-keyspace-events", "AKE"]
            "#,
        );
    }
}
