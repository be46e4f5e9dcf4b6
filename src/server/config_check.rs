//! Checks all settings before the server starts, and for `--check-config`.

use crate::config::{Config, ConfigError, Invocation};
use crate::engine;
use crate::server_commands::FAMILIES;
use std::ffi::OsString;
use std::io::Read;

const ALONE: &str = "`cluster-enabled yes` without `cluster-nodes`: this server has all slots, and shares no locks \
                     with other servers. To form a cluster, set `cluster-nodes`";

/// Like [`Invocation::parse`], but also checks `rename-command`, the users and the ACL file.
///
/// # Errors
/// All errors in the settings, one in each line.
pub fn read_command_line(args: &[OsString], stdin: &mut dyn Read) -> Result<Invocation, ConfigError> {
    Invocation::parse_with(args, stdin, |config| engine::config_errors(config, FAMILIES))
}

/// `--check-config`: the report on valid settings, or all their errors. It changes no file and opens no port. `None` if
/// the arguments lack this option.
pub fn check_config(args: &[OsString], stdin: &mut dyn Read) -> Option<Result<String, ConfigError>> {
    let others: Vec<_> = args.iter().filter(|arg| *arg != "--check-config").cloned().collect();
    (others.len() < args.len()).then(|| {
        let config = Config::read(&others, stdin, |config| engine::config_errors(config, FAMILIES))?;
        let mut lines = config_warnings(&config);
        lines.push("The settings are valid".to_owned());
        Ok(lines.join("\n"))
    })
}

/// What the administrator must know about valid settings. The server logs each line at its start.
pub fn config_warnings(config: &Config) -> Vec<String> {
    let names = config.ineffective();
    let ineffective =
        (!names.is_empty()).then(|| format!("These settings are accepted but have no effect: {}", names.join(", ")));
    let alone = (config.is_cluster_enabled() && !config.is_clustered()).then(|| ALONE.to_owned());
    [ineffective, engine::password_warning(config, FAMILIES), alone].into_iter().flatten().collect()
}
