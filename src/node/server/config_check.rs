//! Checks all settings before the server starts, and for `--check-config`.

use super::directory_check::{check_restart, explain_failure, find_origin};
use super::listener::load_tls;
use super::process::{StartError, enter_dir, fit_to_machine};
use super::with_large_stack;
use crate::config::{Config, ConfigError, Invocation, Variable};
use crate::execution::engine;
use crate::execution::server_commands::FAMILIES;
use crate::node::cluster;
use std::ffi::OsString;
use std::io::Read;

const ALONE: &str = "`cluster-enabled yes` without `cluster-nodes`: this server has all slots, and shares no locks \
                     with other servers. To form a cluster, set `cluster-nodes`";
const NO_REPLICAS: &str = "`min-replicas-to-write` makes this server refuse all writes and locks with NOREPLICAS, \
                           because a single server has no replicas. Remove the option, or form a cluster";
const PROTECTED: &str = "This server refuses clients in other containers and on the host while the user `default` has \
                         no password. Set HOLDFAST_REQUIREPASS, or HOLDFAST_PROTECTED_MODE=no if only trusted clients \
                         can reach it";
/// From this `lock-session-timeout` on, the administrator has probably meant milliseconds.
const LONG_SESSION_TIMEOUT_S: i64 = 1000;

/// Like [`Invocation::parse_with`], but also reads the variables `HOLDFAST_*`, and checks `rename-command`, the users
/// and the ACL file.
///
/// # Errors
/// All errors in the settings, one in each line.
pub(crate) fn read_command_line(args: &[OsString], stdin: &mut dyn Read) -> Result<Invocation, ConfigError> {
    Invocation::parse_with(args, stdin, &variables(), engine_errors, find_origin)
}

fn engine_errors(config: &Config) -> Vec<String> {
    engine::config_errors(config, FAMILIES)
}

fn variables() -> Vec<Variable> {
    std::env::vars_os().collect()
}

/// `--check-config`: the report on valid settings, or all their errors, or why a start would refuse its files. It
/// changes no file and opens no port. `None` if the arguments lack this option.
pub(crate) fn check_config(args: &[OsString], stdin: &mut dyn Read) -> Option<Result<String, ConfigError>> {
    let others: Vec<_> = args.iter().filter(|arg| *arg != "--check-config").cloned().collect();
    (others.len() < args.len()).then(|| {
        let mut config = Config::read_with(&others, stdin, &variables(), engine_errors, find_origin)?;
        with_large_stack(|| check_files(&config))
            .map_err(|error| ConfigError::Other(explain_failure(&config, &error)))?;

        let mut lines: Vec<_> = config.variables_line().into_iter().chain(config_warnings(&config)).collect();
        lines.extend(fit_to_machine(&mut config));
        lines.push("The settings are valid".to_owned());
        Ok(lines.join("\n"))
    })
}

fn check_files(config: &Config) -> Result<(), StartError> {
    // The paths of certificates can be relative.
    enter_dir(config)?;
    check_restart(config).map_err(StartError::Other)?;
    cluster::check_node_files(config).map_err(StartError::Other)?;
    load_tls(config).map(drop)
}

/// What the administrator must know about valid settings. The server logs each line at its start.
pub(crate) fn config_warnings(config: &Config) -> Vec<String> {
    let names = config.ineffective();
    let ineffective =
        (!names.is_empty()).then(|| format!("These settings are accepted but have no effect: {}", names.join(", ")));
    let alone = (config.is_cluster_enabled() && !config.is_clustered()).then(|| ALONE.to_owned());
    let timeout_s = config.lock_session_timeout_ms / 1000;
    let slow_release = (timeout_s >= LONG_SESSION_TIMEOUT_S).then(|| {
        format!(
            "`lock-session-timeout` is in seconds: a machine that disappears keeps its locks for {} minutes",
            timeout_s / 60
        )
    });
    let no_writes = (config.requires_replicas() && !config.is_clustered()).then(|| NO_REPLICAS.to_owned());
    let warnings = [ineffective, config.eviction_warning(), config.bind_warning(), alone, no_writes, slow_release];
    // The health check of the image comes from the loopback interface, so it does not notice this.
    let is_closed = config.is_in_image() && config.protected_mode && engine::lacks_password(config, FAMILIES);
    warnings
        .into_iter()
        .flatten()
        .chain(is_closed.then(|| PROTECTED.to_owned()))
        .chain(config.unused_dir_warning())
        .chain(config.list_warnings())
        .chain(config.lock_names_warning())
        .collect()
}
